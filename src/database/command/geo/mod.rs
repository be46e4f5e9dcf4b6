//! Geo commands. The places are members of a sorted set, and their scores are geohashes (`cell`). This file has the
//! list and the commands for single members; `query` parses a search, and `search` runs it. `sphere` has the geometry.

mod cell;
mod query;
mod search;
mod sphere;
#[cfg(test)]
mod tests;

use super::args::{self, is};
use super::cost::{Added, Cost, CostContext, Purpose};
use super::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, sorted_set,
};
use crate::data_types::value::SortedSet;
use crate::protocol::reply::Sink;
use sphere::Point;

pub(super) const COMMANDS: &[DataCommand] = &[
    GEOADD,
    GEOPOS,
    GEOHASH,
    GEODIST,
    search::GEOSEARCH,
    search::GEOSEARCHSTORE,
    search::GEORADIUS,
    search::GEORADIUS_RO,
    search::GEORADIUSBYMEMBER,
    search::GEORADIUSBYMEMBER_RO,
];

const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);
const READ: Access = Access::RO.union(Access::ACCESS);
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, READ)];

fn parse_point(longitude: &[u8], latitude: &[u8]) -> Result<Point, CommandError> {
    let (longitude, latitude) = (args::float(longitude)?, args::float(latitude)?);
    if longitude.abs() > cell::LONGITUDE_MAX || latitude.abs() > cell::LATITUDE_MAX {
        return Err(CommandError::Owned(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}")));
    }
    Ok(Point { longitude, latitude })
}

/// The length of a unit in metres.
fn parse_unit_m(word: &[u8]) -> Result<f64, CommandError> {
    const UNKNOWN: &str = "ERR unsupported unit provided. please use M, KM, FT, MI";
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    units.into_iter().find(|(name, _)| is(word, name)).map(|(_, unit_m)| unit_m).ok_or(CommandError::Text(UNKNOWN))
}

fn point_of_member(set: Option<&SortedSet>, member: &[u8]) -> Option<Point> {
    set?.score(member).map(cell::point_of)
}

/// Writes the coordinates with up to 17 decimal places, as Redis 7.0 does.
fn write_point(point: Point, out: &mut dyn Sink) {
    out.array(2);
    for angle in [point.longitude, point.latitude] {
        out.decimal(angle, format!("{angle:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn write_distance(distance: f64, out: &mut dyn Sink) {
    out.bulk(format!("{distance:.4}").as_bytes());
}

const GEOADD: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::UPDATE))],
        since: "3.2.0",
        summary: "Adds members with their coordinates to a sorted set, or moves them.",
        syntax: "key condition=[NX | XX] change=[CH] longitude latitude member [longitude latitude member ...]",
        history: &[("6.2.0", "Accepts a `condition` and `CH`.")],
        cost: Some(geoadd_cost),
        ..Spec::new("geoadd", -5, Group::Geo, WRITE)
    },
    geoadd,
);

/// Runs and logs the equivalent ZADD.
fn geoadd(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let option_count = cx.args[2..].iter().take_while(|word| args::has_option(&[word], &["nx", "xx", "ch"])).count();
    let (options, places) = cx.args[2..].split_at(option_count);
    let (places, rest) = places.as_chunks();
    if !rest.is_empty() || args::has_option(options, &["nx"]) && args::has_option(options, &["xx"]) {
        return Err(CommandError::Syntax);
    }
    let score =
        |[longitude, latitude, _]: &[&[u8]; 3]| Ok(cell::score_of(parse_point(longitude, latitude)?).to_string());
    let scores: Vec<String> = places.iter().map(score).collect::<Result<_, CommandError>>()?;
    let mut zadd = [&[b"ZADD", cx.args[1]], options].concat();
    zadd.extend(scores.iter().zip(places).flat_map(|(score, [.., member])| [score.as_bytes(), member]));
    let dirty_before = cx.keys.recorder.dirty;
    sorted_set::add(&mut cx.keys, &zadd, cx.limits, false, out)?;
    if cx.keys.recorder.dirty != dirty_before {
        cx.keys.log(&zadd);
    }
    Ok(())
}

fn geoadd_cost(_: &mut CostContext<'_>) -> Cost {
    Cost::new(Purpose::Growth, Added::Arguments)
}

const GEOPOS: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "3.2.0",
        summary: "Returns the longitude and the latitude of members.",
        syntax: "key member [member ...]",
        ..Spec::new("geopos", -2, Group::Geo, Flags::READONLY)
    },
    |cx, out| {
        for_each_member(cx, out, |point, out| match point {
            Some(point) => write_point(point, out),
            None => out.nil_array(),
        })
    },
);

const GEOHASH: DataCommand = Command::new(
    Spec { name: "geohash", summary: "Returns the standard geohashes of members, with 11 characters.", ..GEOPOS.spec },
    |cx, out| {
        for_each_member(cx, out, |point, out| match point {
            Some(point) => out.bulk(&cell::geohash_text(point)),
            None => out.nil(),
        })
    },
);

/// Replies with an item for each member in the request.
fn for_each_member(
    cx: &mut DataContext<'_>,
    out: &mut dyn Sink,
    write: impl Fn(Option<Point>, &mut dyn Sink),
) -> CommandResult {
    let set = cx.keys.read_as(cx.args[1])?;
    out.array(cx.args.len() - 2);
    cx.args[2..].iter().for_each(|member| write(point_of_member(set, member), out));
    Ok(())
}

const GEODIST: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "3.2.0",
        summary: "Returns the distance between two members, by default in metres; nil if one is missing.",
        syntax: "key member1 member2 unit=[M | KM | FT | MI]",
        ..Spec::new("geodist", -4, Group::Geo, Flags::READONLY)
    },
    geodist,
);

fn geodist(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let unit_m = match cx.args[4..] {
        [] => 1.0,
        [unit] => parse_unit_m(unit)?,
        _ => return Err(CommandError::Syntax),
    };
    let set = cx.keys.read_as(cx.args[1])?;
    match point_of_member(set, cx.args[2]).zip(point_of_member(set, cx.args[3])) {
        Some((one, other)) => write_distance(one.distance_m(other) / unit_m, out),
        None => out.nil(),
    }
    Ok(())
}
