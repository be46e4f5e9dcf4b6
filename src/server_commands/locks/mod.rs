//! LOCKS: shows who holds which lock, for how long, and who waits for it. It recognizes the locks of all client
//! libraries.

mod clients;
mod deadlocks;
mod digest;
mod list;
mod metrics;
mod monitor;
mod report;
mod slow;
#[cfg(test)]
mod tests;
mod top_locks;

pub(crate) use deadlocks::{DeadlockCounts, deadlock_counts};
pub use metrics::{LockMetrics, lock_metrics};
pub(super) use monitor::LockMonitor;

use crate::command::args::is;
use crate::command::{Access, Command, CommandError, Flags, Group, KeySpec, Spec};
use crate::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::limits::LOCKS_COUNT_MAX;
use crate::number;
use crate::reply::{Reply, Sink};
use list::{ListOrder, ListRequest};
use report::LockView;

pub(crate) const COMMANDS: &[ServerCommand] = &[LOCKS];

const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);
/// For LIST, which blocks the client until its scan is complete.
const ADMIN_BLOCKING: Flags = ADMIN.union(Flags::NO_MULTI);

const LOCKS: ServerCommand = Command {
    spec: Spec {
        since: "7.0.0",
        summary: "A container for commands that show locks.",
        complexity: "Depends on subcommand.",
        ..Spec::new("locks", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists the locks that are held longest, or that have the most waiters.",
                complexity: "O(N) where N is the number of keys. The server serves other clients meanwhile.",
                syntax: "[MATCH pattern] [BY order=<AGE | WAITERS>] [COUNT count]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("list", -2, Group::Server, ADMIN_BLOCKING)
            },
            list,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Shows who holds a lock and who waits for it.",
                complexity: "O(N) where N is the number of owners that wait for the lock",
                syntax: "key",
                keys: &[KeySpec::one(2, Access::RO.union(Access::ACCESS))],
                tips: &["nondeterministic_output"],
                ..Spec::new("get", 3, Group::Server, Flags::READONLY)
            },
            get,
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists holds and waits that are longer than lock-log-slower-than. First come locks for which \
                          others wait. REDACT replaces the values of strings by the digests that the log shows.",
                complexity: "O(N) where N is the number of entries returned",
                syntax: "[COUNT count] [REDACT]",
                tips: &["nondeterministic_output", "request_policy:all_shards"],
                ..Spec::new("slow", -2, Group::Server, ADMIN)
            },
            slow,
        ),
        deadlocks::DEADLOCKS,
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

/// Calls `run` with the engine and its monitor. The monitor is part of the engine, so it is moved out meanwhile.
fn with_monitor<T>(engine: &mut Engine, run: impl FnOnce(&mut Engine, &LockMonitor) -> T) -> T {
    let monitor = std::mem::take(engine.local.observer::<LockMonitor>());
    let outcome = run(engine, &monitor);
    *engine.local.observer::<LockMonitor>() = monitor;
    outcome
}

fn list(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (mut order, mut pattern, mut max_count) = (ListOrder::Age, None, DEFAULT_COUNT);
    let options = cx.args[2..].chunks(2);
    for option in options {
        match option {
            [word, value] if is(word, "match") && value.len() > crate::lock::NAME_BYTES_MAX => {
                return Err(CommandError::Text("ERR the pattern is longer than 4096 bytes"));
            }
            [word, value] if is(word, "match") => pattern = Some(*value),
            [word, value] if is(word, "by") && is(value, "age") => order = ListOrder::Age,
            [word, value] if is(word, "by") && is(value, "waiters") => order = ListOrder::Waiters,
            [word, value] if is(word, "count") => max_count = count(value)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    // The reply depends on all keys.
    cx.engine.replica.recorder.touch_all();
    let mut request = ListRequest::new(order, pattern, max_count);
    // Only one request at a time collects keys, however many clients wait.
    let is_first = cx.engine.local.observer::<LockMonitor>().list_requests.is_empty();
    if is_first && with_monitor(cx.engine, |engine, monitor| request.scan(engine, monitor)) {
        with_monitor(cx.engine, |engine, monitor| request.into_reply(engine, monitor)).replay(out);
        return Ok(Flow::Next);
    }
    request.wait = cx.wait_for_reply(Reply::Array(Vec::new()));
    let now = cx.engine.replica.now;
    cx.engine.local.observer::<LockMonitor>().add_list_request(request, now);
    cx.engine.local.timer.request(now);
    Ok(Flow::Blocked)
}

fn get(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (db, key, now) = (cx.client.db, cx.args[2], cx.engine.replica.now);
    // Deletes the key if it has expired, and makes the reply wait for the last change of the key.
    cx.engine.replica.state.db_handle(&mut cx.engine.replica.recorder, db, now).exists(key);
    let report = with_monitor(cx.engine, |engine, monitor| {
        let lock = engine.replica.state.lock(db, key)?;
        LockView { engine, monitor }.report(lock, true)
    });
    report.unwrap_or(Reply::Nil).replay(out);
    Ok(Flow::Next)
}

fn slow(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (mut max_count, mut redacts) = (DEFAULT_COUNT, false);
    let mut options = cx.args[2..].iter();
    while let Some(word) = options.next() {
        match word {
            _ if is(word, "count") => max_count = count(options.next().ok_or(CommandError::Syntax)?)?,
            _ if is(word, "redact") => redacts = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    cx.engine.replica.recorder.touch_all();
    let now = cx.engine.replica.now;
    let monitor = cx.engine.local.observer::<LockMonitor>();
    monitor.slow.reply(max_count, redacts, now, &monitor.attempts).replay(out);
    Ok(Flow::Next)
}
