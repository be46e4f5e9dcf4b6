//! LOCKS: shows who holds which lock, for how long, and who waits for it. This module parses the requests, and writes
//! the replies from what the [view](crate::execution::engine::LockView) knows.

mod after_outage;
mod blocker;
mod cursor;
mod deadlocks;
mod fields;
mod held;
mod history;
mod list;
mod metrics;
mod readable;
mod report;
mod search;
mod slow_reply;
mod stats;
#[cfg(test)]
mod tests;

pub(crate) use crate::lock::view::deadlocks::DeadlockCounts;
pub(super) use list::ListRequests;
pub(crate) use metrics::{LockMetrics, lock_metrics};
pub(crate) use metrics::{deadlock_counts, lock_totals};

use crate::base::limits::LOCKS_COUNT_MAX;
use crate::base::number;
use crate::database::command::args::{self, is};
use crate::database::command::{Access, Command, CommandError, Flags, Group, KeySpec, Spec};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::{Reply, Sink};
use cursor::{HistoryCursor, ListCursor};
use history::HistoryOptions;
use list::{ListOptions, ListRequest, Selection};
use readable::ReadableKeys;
use search::Search;

pub(crate) const COMMANDS: &[ServerCommand] = &[LOCKS];

const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);
/// For LIST, which blocks the client until its scan is complete.
const ADMIN_BLOCKING: Flags = ADMIN.union(Flags::NO_MULTI);

const GET_SPEC: Spec = Spec {
    since: "7.0.0",
    summary: "Shows who holds a lock and who waits for it. Gives each hold an identity for UNLOCK and LOCKREVOKE. \
              FROM skips so many owners of a lock that has more than 1,000.",
    syntax: "key [FROM count]",
    keys: &[KeySpec::one(2, Access::RO.union(Access::ACCESS))],
    tips: &["nondeterministic_output"],
    ..Spec::new("get", -3, Group::Server, Flags::READONLY)
};

const LOCKS: ServerCommand = Command {
    spec: Spec {
        since: "7.0.0",
        summary: "A container for commands that show locks.",
        ..Spec::new("locks", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists the locks that are held longest, or that have the most waiters, or with CURSOR all \
                          in pages. OWNER and CLIENT select them by a holder, or with WITHWAITERS by a waiter too. \
                          NAME selects the keys of one name of LOCKS STATS. WITHNX adds all strings that SET NX \
                          created, and WITHTOTALS the numbers of all locks and waiters.",
                syntax: "[MATCH pattern] [NAME name] [OWNER pattern] [CLIENT pattern] [BY order=<AGE | WAITERS>] \
                         [CURSOR cursor] [COUNT count] [WITHNX] [WITHTOTALS] [WITHWAITERS]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("list", -2, Group::Server, ADMIN_BLOCKING)
            },
            list,
        ),
        ServerCommand::engine(GET_SPEC, get),
        ServerCommand::engine(
            Spec {
                since: "7.2.4",
                summary: "Lists the holds that have ended, newest first, of the keys that the user may read. \
                          OVERLAPS selects those that had not been released when the next holder entered.",
                syntax: "[MATCH pattern] [NAME name] [OWNER pattern] [CLIENT pattern] [CURSOR cursor] [COUNT count] \
                         [OVERLAPS]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("history", -2, Group::Server, ADMIN)
            },
            history,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists holds and waits that are longer than lock-log-slower-than. First come locks for which \
                          others wait. REDACT hides the keys and values that may be secret, as the log does.",
                syntax: "[MATCH pattern] [OWNER pattern] [CLIENT pattern] [COUNT count] [REDACT] [WITHTOTALS]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("slow", -2, Group::Server, ADMIN)
            },
            slow,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.2.4",
                summary: "Lists the cycles of owners that wait for each other, also those that NODEADLOCK has ended.",
                syntax: "[COUNT count]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("deadlocks", -2, Group::Server, ADMIN)
            },
            deadlocks,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.2.4",
                summary: "Shows the grants, waits and holds of the last hour for each name, such as orders:*, whose \
                          keys the user may read. The name with the longest total wait comes first.",
                syntax: "[MATCH pattern] [MINUTES minutes] [COUNT count] [WITHMINUTES]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("stats", -2, Group::Server, ADMIN)
            },
            stats::stats,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

const DEFAULT_COUNT: usize = 20;

fn count(arg: &[u8]) -> Result<usize, CommandError> {
    let count = number::parse_int(arg).filter(|count| (1..=LOCKS_COUNT_MAX).contains(count));
    count.map(|count| count as usize).ok_or(CommandError::Text("ERR COUNT must be between 1 and 500"))
}

fn list(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mut options = ListOptions { readable: ReadableKeys::new(cx, "locks|list"), ..ListOptions::default() };
    let (mut max_count, mut order, mut page) = (DEFAULT_COUNT, None, None);
    let mut words = cx.args[2..].iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(CommandError::Syntax);
        match word {
            _ if is(word, "cursor") && order.is_none() => {
                page = Some(Selection::Page(ListCursor::parse(value()?, cx.engine.term())?));
            }
            _ if is(word, "by") && page.is_none() => match value()? {
                name if is(name, "age") => order = Some(Selection::Oldest),
                name if is(name, "waiters") => order = Some(Selection::MostAwaited),
                _ => return Err(CommandError::Syntax),
            },
            _ if is(word, "count") => max_count = count(value()?)?,
            _ if is(word, "name") => options.search.name = Some(value()?.to_vec()),
            _ if is(word, "withnx") => options.with_nx = true,
            _ if is(word, "withtotals") => options.with_totals = true,
            _ if is(word, "withwaiters") => options.with_waiters = true,
            _ => options.search.set(word, value()?)?,
        }
    }
    options.selection = page.or(order).unwrap_or_default();
    // The reply depends on all keys.
    cx.engine.depend_on_all_keys();
    cx.engine.view_mut().find_connected_processes();
    let mut request = ListRequest::new(options, max_count);
    let is_first = cx.engine.observer::<ListRequests>().waiting.is_empty();
    if is_first && let Some(reply) = request.advance(cx.engine) {
        reply.replay(out);
        return Ok(Flow::Next);
    }
    request.wait = cx.wait_for_reply(Reply::Array(Vec::new()));
    cx.engine.observer::<ListRequests>().waiting.push(request);
    cx.engine.request_timer(cx.engine.now());
    Ok(Flow::Blocked)
}

fn get(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (db, key) = (cx.client.db, cx.args[2]);
    let skipped = match cx.args[3..] {
        [] => 0,
        [word, count] if is(word, "from") => args::count(count)?,
        _ => return Err(CommandError::Syntax),
    };
    cx.keys().depend_on(key);
    let issuer = cx.engine.identify_holds(db, key, skipped);
    cx.engine.view_mut().find_connected_processes();

    // The key is an argument, so the user may read it.
    let report = cx.engine.view().report(db, key, Some((skipped, &issuer)), true);
    report.unwrap_or(Reply::Nil).replay(out);
    Ok(Flow::Next)
}

fn slow(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (mut max_count, mut redacts, mut with_totals) = (DEFAULT_COUNT, false, false);
    let (mut search, mut words) = (Search::default(), cx.args[2..].iter().copied());
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(CommandError::Syntax);
        match word {
            _ if is(word, "count") => max_count = count(value()?)?,
            _ if is(word, "redact") => redacts = true,
            _ if is(word, "withtotals") => with_totals = true,
            _ => search.set(word, value()?)?,
        }
    }
    cx.engine.depend_on_all_keys();
    let readable = ReadableKeys::new(cx, "locks|slow");
    cx.engine.find_locks();
    let view = cx.engine.view();
    let found = slow_reply::reply(view, max_count, &search, redacts, readable.filter(cx.engine));
    let reply = if with_totals { metrics::with_totals(cx.engine, view.waiter_count(), found) } else { found };
    reply.replay(out);
    Ok(Flow::Next)
}

fn history(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mut options = HistoryOptions { count: DEFAULT_COUNT, ..HistoryOptions::default() };
    let mut words = cx.args[2..].iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(CommandError::Syntax);
        match word {
            _ if is(word, "count") => options.count = count(value()?)?,
            _ if is(word, "cursor") => options.cursor = Some(HistoryCursor::parse(value()?)?),
            _ if is(word, "name") => options.search.name = Some(value()?.to_vec()),
            _ if is(word, "overlaps") => options.only_overlaps = true,
            _ => options.search.set(word, value()?)?,
        }
    }
    cx.engine.depend_on_all_keys();
    let readable = ReadableKeys::new(cx, "locks|history");
    history::reply(cx.engine.view(), &options, readable.filter(cx.engine)).replay(out);
    Ok(Flow::Next)
}

fn deadlocks(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let max_count = match cx.args[2..] {
        [] => DEFAULT_COUNT,
        [word, value] if is(word, "count") => count(value)?,
        _ => return Err(CommandError::Syntax),
    };
    cx.engine.depend_on_all_keys();
    let readable = ReadableKeys::new(cx, "locks|deadlocks");
    deadlocks::reply(cx.engine, max_count, readable.filter(cx.engine)).replay(out);
    Ok(Flow::Next)
}
