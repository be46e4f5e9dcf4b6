//! Parses the arguments of the six commands that search. Errors come in the order of Redis 7.0.

use super::sphere::{Area, Point, Shape, centroid};
use super::{parse_point, parse_unit_m, point_of_member};
use crate::base::number::{parse_double, parse_int};
use crate::data_types::value::SortedSet;
use crate::database::command::args::{self, is};
use crate::database::command::{CommandError, CommandResult};
use crate::protocol::request::Argv;

/// The arguments that a command accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// GEORADIUS and its variants: the center and the radius come first.
    Radius { by_member: bool, may_store: bool },
    /// GEOSEARCH: options give the center and the shape.
    Search,
    /// GEOSEARCHSTORE: the destination comes first.
    SearchAndStore,
}

impl Form {
    /// The position of the key that is searched.
    pub(super) fn source_at(self) -> usize {
        if self == Self::SearchAndStore { 2 } else { 1 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    NearestFirst,
    FarthestFirst,
}

/// What a search does with the members that it finds.
#[derive(Default)]
pub(super) struct Options {
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// Whether any `count` members will do, instead of the first in the order.
    pub(super) any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_point: bool,
    /// The position of the key for the result; `None` if the result is the reply.
    pub(super) destination_at: Option<usize>,
    pub(super) stores_distance: bool,
}

impl Options {
    /// The number of items that the reply has for each member, besides its name.
    pub(super) fn detail_count(&self) -> usize {
        usize::from(self.with_distance) + usize::from(self.with_hash) + usize::from(self.with_point)
    }
}

pub(super) struct Query {
    pub(super) area: Area,
    /// The unit of distances in the result.
    pub(super) unit_m: f64,
    pub(super) options: Options,
}

impl Query {
    /// Parses a request that searches `set`. Without a set, the area has no meaning.
    pub(super) fn parse(form: Form, argv: Argv<'_>, set: Option<&SortedSet>) -> Result<Self, CommandError> {
        let mut parser = Parser { form, argv, set, center: None, shape: None, options: Options::default() };
        let mut rest = parser.positional()?;
        while !rest.is_empty() {
            rest = parser.option(rest)?;
        }
        parser.finish()
    }
}

/// The option that has given the center.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CenterOption {
    Member,
    Coordinates,
    Polygon,
}

struct Parser<'a> {
    form: Form,
    argv: Argv<'a>,
    set: Option<&'a SortedSet>,
    center: Option<(CenterOption, Point)>,
    /// With its unit in metres.
    shape: Option<(Shape, f64)>,
    options: Options,
}

impl<'a> Parser<'a> {
    /// Parses the arguments before the options, and returns the options.
    fn positional(&mut self) -> Result<Argv<'a>, CommandError> {
        let argv = self.argv;
        match self.form {
            Form::Radius { by_member: false, .. } => {
                self.center = Some((CenterOption::Coordinates, parse_point(argv[2], argv[3])?));
                self.shape = Some(circle(argv[4], argv[5])?);
                Ok(&argv[6..])
            }
            Form::Radius { by_member: true, .. } => {
                self.center_at_member(argv[2])?;
                // Redis 7.0 does not check the radius if the key is missing.
                self.shape = Some(if self.set.is_some() { circle(argv[3], argv[4])? } else { circle(b"0", b"m")? });
                Ok(&argv[5..])
            }
            Form::Search => Ok(&argv[2..]),
            Form::SearchAndStore => {
                self.options.destination_at = Some(1);
                Ok(&argv[3..])
            }
        }
    }

    fn center_at_member(&mut self, member: &[u8]) -> CommandResult {
        let point = point_of_member(self.set, member).or(self.set.is_none().then(Point::default));
        let point = point.ok_or(CommandError::Text("ERR could not decode requested zset member"))?;
        self.center = Some((CenterOption::Member, point));
        Ok(())
    }

    /// Parses the first option in `words`, and returns the words after it.
    fn option(&mut self, words: Argv<'a>) -> Result<Argv<'a>, CommandError> {
        let (options, may_store) = (&mut self.options, matches!(self.form, Form::Radius { may_store: true, .. }));
        match words {
            [name, ..] if is(name, "withdist") => options.with_distance = true,
            [name, ..] if is(name, "withhash") => options.with_hash = true,
            [name, ..] if is(name, "withcoord") => options.with_point = true,
            [name, ..] if is(name, "any") => options.any = true,
            [name, ..] if is(name, "asc") => options.order = Some(Order::NearestFirst),
            [name, ..] if is(name, "desc") => options.order = Some(Order::FarthestFirst),
            [name, ..] if is(name, "storedist") && self.form == Form::SearchAndStore => options.stores_distance = true,
            [name, count, rest @ ..] if is(name, "count") => {
                let count = usize::try_from(args::int(count)?).ok().filter(|count| *count > 0);
                options.count = Some(count.ok_or(CommandError::Text("ERR COUNT must be > 0"))?);
                return Ok(rest);
            }
            [name, _, rest @ ..] if may_store && (is(name, "store") || is(name, "storedist")) => {
                options.destination_at = Some(self.argv.len() - rest.len() - 1);
                options.stores_distance = is(name, "storedist");
                return Ok(rest);
            }
            _ if matches!(self.form, Form::Radius { .. }) => return Err(CommandError::Syntax),
            _ => return self.area_option(words),
        }
        Ok(&words[1..])
    }

    /// [`Parser::option`] for the center and the shape. An option may be repeated, but excludes its alternatives.
    fn area_option(&mut self, words: Argv<'a>) -> Result<Argv<'a>, CommandError> {
        let allows = |origin| self.center.is_none_or(|(given, _)| given == origin);
        let shape = self.shape.as_ref().map(|(shape, _)| shape);
        match words {
            [name, member, rest @ ..] if is(name, "frommember") && allows(CenterOption::Member) => {
                self.center_at_member(member)?;
                Ok(rest)
            }
            [name, longitude, latitude, rest @ ..] if is(name, "fromlonlat") && allows(CenterOption::Coordinates) => {
                self.center = Some((CenterOption::Coordinates, parse_point(longitude, latitude)?));
                Ok(rest)
            }
            [name, radius, unit, rest @ ..]
                if is(name, "byradius") && matches!(shape, None | Some(Shape::Circle { .. })) =>
            {
                self.shape = Some(circle(radius, unit)?);
                Ok(rest)
            }
            [name, width, height, unit, rest @ ..]
                if is(name, "bybox") && matches!(shape, None | Some(Shape::Box { .. })) =>
            {
                self.shape = Some(rectangle(width, height, unit)?);
                Ok(rest)
            }
            [name, count, rest @ ..]
                if is(name, "bypolygon")
                    && allows(CenterOption::Polygon)
                    && matches!(shape, None | Some(Shape::Polygon(_))) =>
            {
                let vertices = polygon(count, rest)?;
                let rest = &rest[2 * vertices.len()..];
                self.center = Some((CenterOption::Polygon, centroid(&vertices)));
                self.shape = Some((Shape::Polygon(vertices), 1.0));
                Ok(rest)
            }
            _ => Err(CommandError::Syntax),
        }
    }

    fn finish(self) -> Result<Query, CommandError> {
        let Self { form, argv, center, shape, mut options, .. } = self;
        if options.destination_at.is_some() && options.detail_count() > 0 {
            let what = if form == Form::SearchAndStore { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(CommandError::Owned(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let missing =
            |names: &[u8]| CommandError::quoting(&[b"ERR exactly one of ", names, b" can be specified for ", argv[0]]);
        let (_, center) = center.ok_or_else(|| missing(b"FROMMEMBER or FROMLONLAT"))?;
        let (shape, unit_m) = shape.ok_or_else(|| missing(b"BYRADIUS and BYBOX"))?;
        match (options.count, options.any) {
            (None, true) => return Err(CommandError::Text("ERR the ANY argument requires COUNT argument")),
            (Some(_), false) => options.order = options.order.or(Some(Order::NearestFirst)),
            _ => {}
        }
        Ok(Query { area: Area { center, shape }, unit_m, options })
    }
}

fn length(word: &[u8], name: &str) -> Result<f64, CommandError> {
    parse_double(word).ok_or_else(|| CommandError::Owned(format!("ERR need numeric {name}")))
}

fn circle(radius: &[u8], unit: &[u8]) -> Result<(Shape, f64), CommandError> {
    let radius = length(radius, "radius")?;
    if radius < 0.0 {
        return Err(CommandError::Text("ERR radius cannot be negative"));
    }
    let unit_m = parse_unit_m(unit)?;
    Ok((Shape::Circle { radius_m: radius * unit_m }, unit_m))
}

fn rectangle(width: &[u8], height: &[u8], unit: &[u8]) -> Result<(Shape, f64), CommandError> {
    let (width, height) = (length(width, "width")?, length(height, "height")?);
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::Text("ERR height or width cannot be negative"));
    }
    let unit_m = parse_unit_m(unit)?;
    Ok((Shape::Box { width_m: width * unit_m, height_m: height * unit_m }, unit_m))
}

/// Parses the vertices at the beginning of `words`. The errors are those of Valkey 9.
fn polygon(count: &[u8], words: Argv<'_>) -> Result<Vec<Point>, CommandError> {
    let count = parse_int(count).ok_or(CommandError::Text("ERR invalid number of vertices"))?;
    let pairs =
        usize::try_from(count).ok().filter(|count| *count >= 3).and_then(|count| words.as_chunks().0.get(..count));
    let pairs = pairs.ok_or(CommandError::Text("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"))?;
    pairs.iter().map(|[longitude, latitude]| parse_point(longitude, latitude)).collect()
}
