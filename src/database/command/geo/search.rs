//! GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS commands: find the members within an area.

use super::query::{Form, Options, Order, Query};
use super::{READ, READ_KEY, WRITE, cell, write_distance, write_point};
use crate::base::event::EventClasses;
use crate::data_types::value::{SortedSet, Value};
use crate::database::command::cost::{Added, Cost, CostContext, Purpose};
use crate::database::command::growth::SCORE_BYTES_MAX;
use crate::database::command::snapshot::push_value;
use crate::database::command::spec::Begin;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
    keys_with_access,
};
use crate::database::keyspace::{DbHandle, Event, NewDeadline};
use crate::lock::StringOrigin;
use crate::protocol::reply::Sink;
use std::ops::Bound;

const STORE: Access = Access::OW.union(Access::UPDATE);
const ANY_CASE: (&str, &str) = ("7.0.0", "Accepts units in upper case.");
const ANY: (&str, &str) = ("6.2.0", "Accepts `ANY`.");
const POLYGON: (&str, &str) = (
    "9.0.0",
    "Accepts `BYPOLYGON count longitude latitude [longitude latitude ...]` instead of the center and the shape, as \
     Valkey does.",
);

/// The key after `word`, which is searched from argument `from` on.
const fn destination(word: &'static str, from: i32) -> KeySpec {
    KeySpec { begin: Begin::Keyword(word, from), ..KeySpec::one(0, STORE) }
}

/// The notation of GEOSEARCH between these two parts.
macro_rules! search_syntax {
    ($keys:literal, $options:literal) => {
        concat!(
            $keys,
            " from=<FROMMEMBER member | FROMLONLAT longitude latitude> \
             by=<circle=<BYRADIUS radius unit=<M | KM | FT | MI>> | \
             box=<BYBOX width <height> unit=<M | KM | FT | MI>>> order=[ASC | DESC] count=[COUNT count [ANY]] ",
            $options
        )
    };
}

/// The notation of GEORADIUS with this center and these further options.
macro_rules! radius_syntax {
    ($center:literal, $options:literal) => {
        concat!(
            "key ",
            $center,
            " radius unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] count=[COUNT count [ANY]] \
             order=[ASC | DESC]",
            $options
        )
    };
}

pub(super) const GEOSEARCH: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "6.2.0",
        summary: "Returns the members within a circle or a box.",
        syntax: search_syntax!("key", "[WITHCOORD] [WITHDIST] [WITHHASH]"),
        history: &[ANY_CASE, POLYGON],
        ..Spec::new("geosearch", -7, Group::Geo, Flags::READONLY)
    },
    |cx, out| search(cx, &GEOSEARCH.spec, Form::Search, out),
);

pub(super) const GEOSEARCHSTORE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, STORE), KeySpec::one(2, READ)],
        logs_data: true,
        since: "6.2.0",
        summary: "Stores the members within a circle or a box in a sorted set, and returns their number.",
        syntax: search_syntax!("destination source", "[STOREDIST]"),
        history: &[ANY_CASE, POLYGON],
        cost: Some(|cx| cost(cx, Form::SearchAndStore)),
        ..Spec::new("geosearchstore", -8, Group::Geo, WRITE)
    },
    |cx, out| search(cx, &GEOSEARCHSTORE.spec, Form::SearchAndStore, out),
);

pub(super) const GEORADIUS: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, READ), destination("STORE", 6), destination("STOREDIST", 6)],
        logs_data: true,
        since: "3.2.0",
        summary: "Returns or stores the members within a distance from a point.",
        syntax: radius_syntax!("longitude latitude", " [STORE key] [STOREDIST key]"),
        history: &[ANY, ANY_CASE],
        replaced_by: Some(("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE`")),
        cost: Some(|cx| cost(cx, Form::Radius { by_member: false, may_store: true })),
        ..Spec::new("georadius", -6, Group::Geo, WRITE.union(Flags::MOVABLEKEYS))
    },
    |cx, out| search(cx, &GEORADIUS.spec, Form::Radius { by_member: false, may_store: true }, out),
);

pub(super) const GEORADIUSBYMEMBER: DataCommand = Command::new(
    Spec {
        name: "georadiusbymember",
        arity: -5,
        keys: &[KeySpec::one(1, READ), destination("STORE", 5), destination("STOREDIST", 5)],
        summary: "Returns or stores the members within a distance from a member.",
        syntax: radius_syntax!("member", " [STORE key] [STOREDIST key]"),
        history: &[ANY_CASE],
        cost: Some(|cx| cost(cx, Form::Radius { by_member: true, may_store: true })),
        ..GEORADIUS.spec
    },
    |cx, out| search(cx, &GEORADIUSBYMEMBER.spec, Form::Radius { by_member: true, may_store: true }, out),
);

pub(super) const GEORADIUS_RO: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "3.2.10",
        summary: "Returns the members within a distance from a point.",
        syntax: radius_syntax!("longitude latitude", ""),
        history: &[ANY],
        replaced_by: Some(("6.2.0", "`GEOSEARCH`")),
        ..Spec::new("georadius_ro", -6, Group::Geo, Flags::READONLY)
    },
    |cx, out| search(cx, &GEORADIUS_RO.spec, Form::Radius { by_member: false, may_store: false }, out),
);

pub(super) const GEORADIUSBYMEMBER_RO: DataCommand = Command::new(
    Spec {
        name: "georadiusbymember_ro",
        arity: -5,
        summary: "Returns the members within a distance from a member.",
        syntax: radius_syntax!("member", ""),
        history: &[],
        ..GEORADIUS_RO.spec
    },
    |cx, out| search(cx, &GEORADIUSBYMEMBER_RO.spec, Form::Radius { by_member: true, may_store: false }, out),
);

/// A member within the area.
struct Found<'a> {
    member: &'a [u8],
    score: f64,
    /// From the center, in the unit of the query.
    distance: f64,
}

/// The result of the query, in its order.
fn find<'a>(set: Option<&'a SortedSet>, Query { area, unit_m, options }: &Query) -> Vec<Found<'a>> {
    let Some(set) = set else { return Vec::new() };
    let count = options.count.unwrap_or(usize::MAX);
    let mut found: Vec<Found<'_>> = cell::covering_scores(area)
        .flat_map(|scores| set.range(set.ranks_by_score(Bound::Included(scores.start), Bound::Excluded(scores.end))))
        .filter_map(|(member, score)| {
            Some(Found { member, score, distance: area.distance_within_m(cell::point_of(score))? / unit_m })
        })
        .take(if options.any { count } else { usize::MAX })
        .collect();
    match options.order {
        Some(Order::NearestFirst) => found.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
        Some(Order::FarthestFirst) => found.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
        None => {}
    }
    found.truncate(count);
    found
}

fn search(cx: &mut DataContext<'_>, spec: &Spec, form: Form, out: &mut dyn Sink) -> CommandResult {
    let is_request = !cx.keys.recorder.is_applying();
    let set = cx.keys.read_as(cx.args[form.source_at()])?;
    let query = Query::parse(form, cx.args, set)?;
    let found = find(set, &query);
    let Some(destination_at) = query.options.destination_at else {
        write_found(&found, &query.options, out);
        return Ok(());
    };
    // The key specifications find only the first STORE, so no right has been checked for a second one.
    if is_request && !keys_with_access(spec, cx.args).contains(&(destination_at, STORE)) {
        return Err(CommandError::Syntax);
    }
    let mut result = SortedSet::new();
    result.fill(cx.limits, |result| {
        for one in &found {
            result.insert(one.member, if query.options.stores_distance { one.distance } else { one.score });
        }
    });
    out.int(result.len() as i64);
    let event_name = if form == Form::SearchAndStore { "geosearchstore" } else { "georadiusstore" };
    store(&mut cx.keys, cx.args[destination_at], Value::SortedSet(result), event_name);
    Ok(())
}

fn write_found(found: &[Found<'_>], options: &Options, out: &mut dyn Sink) {
    out.array(found.len());
    for one in found {
        if options.detail_count() > 0 {
            out.array(1 + options.detail_count());
        }
        out.bulk(one.member);
        if options.with_distance {
            write_distance(one.distance, out);
        }
        if options.with_hash {
            out.int(one.score as i64);
        }
        if options.with_point {
            write_point(cell::point_of(one.score), out);
        }
    }
}

/// Replaces the value of `key`. It logs the result, because another machine might find other members at the border of
/// the area.
fn store(keys: &mut DbHandle<'_>, key: &[u8], result: Value, event_name: &'static str) {
    if keys.exists(key) {
        keys.log(&[b"DEL", key]);
    }
    if result.is_empty() {
        keys.delete(key);
        return;
    }
    if keys.recorder.is_logging() {
        push_value(key, &result, StringOrigin::Unknown, |effect| keys.log_effect(effect));
    }
    keys.put(key, result, NewDeadline::None);
    keys.changed(key, Event::new(EventClasses::SORTED_SET, event_name));
}

fn cost(cx: &mut CostContext<'_>, form: Form) -> Cost {
    /// The lengths of a member and of its score in an entry.
    const LENGTH_BYTES: usize = 8;
    let set = cx.keys.peek_as(cx.args[form.source_at()]).ok().flatten();
    match Query::parse(form, cx.args, set) {
        Ok(query) if query.options.destination_at.is_some() => {
            let found = find(set, &query);
            Cost::GROWTH.logging(found.iter().map(|one| one.member.len() + SCORE_BYTES_MAX + LENGTH_BYTES).sum())
        }
        _ => Cost::new(Purpose::Growth, Added::Nothing),
    }
}
