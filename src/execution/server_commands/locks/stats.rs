//! LOCKS STATS: what has happened to the locks of each name in the last hour.

use super::readable::ReadableKeys;
use super::search::Search;
use super::waits::LockView;
use super::{DEFAULT_COUNT, count, with_monitor};
use crate::base::limits::{STATS_MINUTES_MAX, STATS_NAME_BYTES_MAX};
use crate::base::number;
use crate::database::command::CommandError;
use crate::database::command::args::is;
use crate::execution::engine::{Engine, Flow, ServerContext, ServerResult};
use crate::lock::view::stats::{Counts, MINUTE_MS, Period};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use ahash::AHashMap;
use std::cmp::Reverse;

/// The number of fields that [`write_period`] writes.
const PERIOD_FIELDS: usize = 11;

struct Options {
    search: Search,
    minutes: i64,
    count: usize,
    with_minutes: bool,
}

impl Options {
    fn parse(args: Argv<'_>) -> Result<Self, CommandError> {
        let mut options =
            Self { search: Search::default(), minutes: STATS_MINUTES_MAX, count: DEFAULT_COUNT, with_minutes: false };
        let mut words = args.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(CommandError::Syntax);
            match word {
                _ if is(word, "match") => options.search.set(word, value()?)?,
                _ if is(word, "count") => options.count = count(value()?)?,
                _ if is(word, "minutes") => {
                    let minutes = number::parse_int(value()?).filter(|it| (1..=STATS_MINUTES_MAX).contains(it));
                    options.minutes = minutes.ok_or(CommandError::Text("ERR MINUTES must be between 1 and 60"))?;
                }
                _ if is(word, "withminutes") => options.with_minutes = true,
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }
}

/// Writes straight into the reply, which can have thousands of minutes.
pub(super) fn stats(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let options = Options::parse(&cx.args[2..])?;
    cx.engine.replica.recorder.touch_all();
    let waiters = waiters_by_name(cx.engine);
    let (replica, may_read) = (&cx.engine.replica, ReadableKeys::new(cx, "locks|stats").filter(cx.engine));
    let (stats, wall_offset_ms) = (&replica.recorder.lock_records.stats, replica.state.wall_offset_ms());
    let first_minute = stats.minute() + 1 - options.minutes;
    let mut found = Vec::new();
    for (name, row) in stats.rows().filter(|(name, _)| options.search.matches_key(name) && may_read(&any_key(name))) {
        let minutes = row.minutes(stats.minute()).filter(move |(number, _)| *number >= first_minute);
        let sum = Period::sum(minutes.clone().map(|(_, period)| period));
        let waiters = waiters.get(name).copied().unwrap_or(0);
        found.extend((waiters > 0 || !sum.is_empty()).then_some((name, waiters, sum, minutes)));
    }
    found.sort_by_key(|(name, waiters, sum, _)| (Reverse((sum.counts.wait_ms, *waiters, sum.counts.callers())), *name));
    found.truncate(options.count);
    out.map(3);
    write_number(out, "since", stats.since().0.max(first_minute * MINUTE_MS) + wall_offset_ms);
    write_number(out, "now", replica.now.0 + wall_offset_ms);
    out.bulk(b"found");
    out.array(found.len());
    for (name, waiters, sum, minutes) in found {
        out.map(2 + PERIOD_FIELDS + usize::from(options.with_minutes));
        out.bulk(b"name");
        out.bulk(name);
        write_number(out, "waiters", waiters as i64);
        write_period(out, &sum, &may_read);
        if options.with_minutes {
            out.bulk(b"minutes");
            out.array(minutes.clone().count());
            for (number, period) in minutes {
                out.map(1 + PERIOD_FIELDS);
                write_number(out, "at", number * MINUTE_MS + wall_offset_ms);
                write_period(out, period, &may_read);
            }
        }
    }
    Ok(Flow::Next)
}

/// The number of owners that wait now. Each of these names has a row afterwards.
fn waiters_by_name(engine: &mut Engine) -> AHashMap<Vec<u8>, usize> {
    let awaited: Vec<_> = with_monitor(engine, |engine, monitor| LockView { engine, monitor }.awaited().collect());
    let (stats, now, mut by_name) =
        (&mut engine.replica.recorder.lock_records.stats, engine.replica.now, AHashMap::new());
    stats.advance(now);
    for ((_, key), waiters) in awaited {
        *by_name.entry(stats.name(&key, now).to_vec()).or_default() += waiters;
    }
    by_name
}

/// A key that stands for all keys of a name: an ACL pattern matches it only if it has `*` where the name has one. So
/// `~orders:1*` and `~orders:?` do not show the counts of `orders:*`.
fn any_key(name: &[u8]) -> Vec<u8> {
    name.split(|byte| *byte == b'*').collect::<Vec<_>>().join(&[b'*'; STATS_NAME_BYTES_MAX][..])
}

fn write_number(out: &mut dyn Sink, field: &str, number: i64) {
    out.bulk(field.as_bytes());
    out.int(number);
}

fn write_period(out: &mut dyn Sink, period: &Period, may_read: impl Fn(&[u8]) -> bool) {
    let Period { counts, longest, busiest_key, .. } = period;
    let Counts { granted, gave_up, refused, holds, expired, wait_ms, hold_ms } = *counts;
    let numbers = [
        ("granted", granted),
        ("gave-up", gave_up),
        ("refused", refused),
        ("expired", expired),
        ("wait-ms", wait_ms),
        ("holds", holds),
        ("mean-hold-ms", (hold_ms + holds / 2) / holds.max(1)),
        ("longest-hold-ms", longest.ms),
    ];
    let texts = [
        ("longest-hold-key", &longest.key, &longest.key),
        ("longest-hold-owner", &longest.key, &longest.owner),
        ("busiest-key", busiest_key, busiest_key),
    ];
    debug_assert_eq!(numbers.len() + texts.len(), PERIOD_FIELDS);
    numbers.into_iter().for_each(|(field, number)| write_number(out, field, number as i64));
    for (field, key, text) in texts {
        out.bulk(field.as_bytes());
        out.bulk(if may_read(key) { text } else { b"" });
    }
}
