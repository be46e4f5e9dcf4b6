//! LOCKS STATS: what has happened to the locks of each name in the last hour.

use super::blocker;
use super::readable::ReadableKeys;
use super::search::Search;
use super::{DEFAULT_COUNT, count};
use crate::base::limits::{STATS_MINUTES_MAX, STATS_NAME_BYTES_MAX};
use crate::base::number;
use crate::database::command::CommandError;
use crate::database::command::args::is;
use crate::execution::engine::{Engine, Flow, LockView, ServerContext, ServerResult};
use crate::lock::format::readers::as_shared;
use crate::lock::view::slow::SlowKind;
use crate::lock::view::stats::{Counts, MINUTE_MS, Period};
use crate::lock::{LockName, shorten_owner};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use ahash::AHashMap;
use std::cmp::Reverse;

/// The number of fields that [`write_period`] writes.
const PERIOD_FIELDS: usize = 11;
/// The number of fields that [`write_findings`] writes.
const FINDING_FIELDS: usize = 5;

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
    cx.engine.depend_on_all_keys();
    let readable = ReadableKeys::new(cx, "locks|stats");
    cx.engine.find_locks();
    cx.engine.view_mut().find_connected_processes();
    let running = running_by_name(cx.engine);
    write_stats(out, cx.engine.view(), &options, &running, readable.filter(cx.engine));
    Ok(Flow::Next)
}

fn write_stats(
    out: &mut dyn Sink,
    view: LockView<'_>,
    options: &Options,
    running: &AHashMap<Vec<u8>, Running>,
    may_read: impl Fn(&[u8]) -> bool,
) {
    let observation = view.observation;
    let wall_offset_ms = view.state.wall_offset_ms();
    let names = observation.minutes_by_name(options.minutes);
    let mut found = Vec::new();
    for (name, is_guess, minutes) in
        names.filter(|(name, ..)| options.search.matches_key(name) && may_read(&any_key(name)))
    {
        let sum = Period::sum(minutes.clone().map(|(_, period)| period));
        let running = running.get(name).cloned();
        found.extend(
            (running.is_some() || !sum.is_empty()).then(|| (name, running.unwrap_or_default(), sum, minutes, is_guess)),
        );
    }
    found.sort_by_key(|(name, running, Period { counts, .. }, _, is_guess)| {
        let wait_ms = counts.wait_ms as i64 + running.waiting_ms;
        (Reverse((wait_ms, running.waiters, counts.overlaps, counts.unknown_waits, !is_guess, counts.callers())), *name)
    });
    found.truncate(options.count);
    out.map(3);
    write_number(out, "since", observation.start_of_minutes(options.minutes).0 + wall_offset_ms);
    write_number(out, "now", view.now.0 + wall_offset_ms);
    out.bulk(b"found");
    out.array(found.len());
    for (name, running, sum, minutes, is_guess) in found {
        // The callers of the busiest key may all have given up, although its hold goes on.
        let last_waits = minutes.clone().map(|(_, period)| period).filter(|period| period.counts.wait_ms > 0).last();
        let blocker = blocker::report(view, &running.awaited, last_waits.map(|period| &*period.busiest_key), &may_read);
        let busiest = (0..view.state.databases()).filter_map(|db| RunningHold::of(view, db, &sum.busiest_key));
        let longest = busiest.chain(running.longest).max();
        let holder = longest.as_ref().filter(|hold| may_read(&hold.lock.1)).and_then(|hold| hold.fields(view));

        let optional = usize::from(options.with_minutes) + usize::from(is_guess) + holder.iter().flatten().count();
        out.map(6 + PERIOD_FIELDS + FINDING_FIELDS + optional + usize::from(blocker.is_some()));
        out.bulk(b"name");
        out.bulk(name);
        write_number(out, "waiters", running.waiters as i64);
        write_period(out, &sum, &may_read);
        if options.with_minutes {
            out.bulk(b"minutes");
            out.array(minutes.clone().count());
            for (number, period) in minutes {
                out.map(1 + PERIOD_FIELDS + FINDING_FIELDS);
                write_number(out, "at", number * MINUTE_MS + wall_offset_ms);
                write_period(out, period, &may_read);
                write_findings(out, period, view, &may_read);
            }
        }
        write_findings(out, &sum, view, &may_read);
        write_number(out, "waiting-ms", running.waiting_ms);
        write_number(out, "holding-ms", longest.map_or(0, |hold| hold.ms));
        write_number(out, "forced", sum.counts.forced as i64);
        write_number(out, "max-hold", sum.counts.overdue as i64);
        if is_guess {
            write_number(out, "likely", 1);
        }
        for (field, text) in holder.into_iter().flatten() {
            out.bulk(field.as_bytes());
            out.bulk(&text);
        }
        if let Some(report) = blocker {
            out.bulk(b"blocker");
            report.replay(out);
        }
    }
}

/// The waits and holds of one name that have not ended.
#[derive(Clone, Default)]
struct Running {
    waiters: usize,
    /// The sum of their waits so far.
    waiting_ms: i64,
    /// The longest of the holds that are slow or have waiters. Finding the others would take a scan.
    longest: Option<RunningHold>,
    /// The keys that have waiters, each with their number.
    awaited: Vec<(LockName, usize)>,
}

/// The greater one has lasted longer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RunningHold {
    ms: i64,
    lock: LockName,
}

/// Each of these names has a row afterwards.
fn running_by_name(engine: &mut Engine) -> AHashMap<Vec<u8>, Running> {
    let view = engine.view();
    let slow = view.own.slow.ongoing.iter().map(|it| ((it.db, it.key.clone()), 0));
    let mut locks: AHashMap<LockName, usize> = slow.chain(view.awaited()).collect();
    locks.retain(|(db, key), _| !view.is_unconfirmed(*db, key));

    let (now, observation) = (engine.now(), engine.view_mut().observation);
    observation.stats.advance(now);
    let mut by_name = AHashMap::<_, Vec<_>>::new();
    for (lock, waiters) in locks {
        by_name.entry(observation.stats.name(&lock.1, now).to_vec()).or_default().push((lock, waiters));
    }
    by_name.into_iter().map(|(name, locks)| (name, Running::of(engine.view(), &locks))).collect()
}

impl Running {
    /// For these keys, each with the number of its waiters.
    fn of(view: LockView<'_>, locks: &[(LockName, usize)]) -> Self {
        let awaited = locks.iter().filter(|(_, waiters)| *waiters > 0).cloned().collect();
        let mut running = Self { waiters: view.count_once(locks), awaited, ..Self::default() };
        for ((db, key), waiters) in locks {
            let waits = view.attempts().of(*db, key).filter(|(_, attempts)| attempts.is_measured_wait());
            running.waiting_ms += waits.take(*waiters).map(|(_, attempts)| view.now.since(attempts.first)).sum::<i64>();
            running.longest = running.longest.take().max(RunningHold::of(view, *db, key));
        }
        running
    }
}

impl RunningHold {
    /// The oldest hold of a key; `None` if nobody holds it.
    fn of(view: LockView<'_>, db: usize, key: &[u8]) -> Option<Self> {
        let item = view.lock(db, key).filter(|item| !view.read(*item).is_counter() && !view.is_unconfirmed(db, key))?;
        let ms = if as_shared(item.value).is_none() {
            item.lease.age_ms(view.now)
        } else {
            // Finding the oldest reader takes long, so only the scan for slow holds does that.
            let mut slow = view.own.slow.ongoing.iter();
            slow.find(|it| (it.kind, it.db, &*it.key) == (SlowKind::Hold, db, key))?.ms(view.now)
        };
        Some(Self { ms, lock: (db, key.into()) })
    }

    /// The fields that say whose hold it is.
    fn fields(&self, view: LockView<'_>) -> Option<[(&'static str, Vec<u8>); 4]> {
        let (db, key) = &self.lock;
        let lock = view.read(view.lock(*db, key)?);
        let oldest = lock.holds().into_iter().next();
        let client = view.client(oldest.as_ref().map_or(lock.item, |hold| hold.item)).unwrap_or_default();
        Some([
            ("holding-key", key.to_vec()),
            ("holding-owner", oldest.map_or(Vec::new(), |hold| shorten_owner(&hold.owner))),
            ("holding-client-addr", client.addr.into_bytes()),
            ("holding-client-name", client.name),
        ])
    }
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
    let Counts { granted, gave_up, refused, holds, expired, wait_ms, hold_ms, .. } = *counts;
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

/// These fields come last, so that the others keep their positions in RESP2.
fn write_findings(out: &mut dyn Sink, period: &Period, view: LockView<'_>, may_read: impl Fn(&[u8]) -> bool) {
    let Period { counts, longest, .. } = period;
    write_number(out, "overlaps", counts.overlaps as i64);
    write_number(out, "outlived", counts.outlived as i64);
    write_number(out, "unknown-waits", counts.unknown_waits as i64);
    let client = view.find_label(longest.client).filter(|_| may_read(&longest.key));
    let client = client.unwrap_or_default();
    for text in [b"longest-hold-client-addr", client.addr.as_bytes(), b"longest-hold-client-name", &client.name] {
        out.bulk(text);
    }
}
