//! `holdfast locks`: the reply of LOCKS LIST as a table or as JSON.

use super::arguments::{LocksArguments, Order};
use super::client::{Client, Timing};
use super::columns::{Align, Column, table};
use super::connection::Request;
use super::entry::{Entry, duration};
use super::outcome::{Exit, Outcome};
use super::system::now;
use crate::limits::{CLI_LIST_TIMEOUT, LOCKS_COUNT_MAX};
use redis_protocol::resp2::types::OwnedFrame;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// Longer than most scans take, because each further attempt makes the leader scan all keys again.
const PATIENCE: Duration = Duration::from_secs(3);

type Cell = fn(Entry<'_>) -> Option<String>;

const COLUMNS: &[Column<Cell>] = &[
    ("KEY", Align::Left, |lock| Some(lock.text("key").unwrap_or_else(|| "\"\"".to_owned()))),
    ("DB", Align::Right, |lock| Some(lock.number("db")?.to_string())),
    ("KIND", Align::Left, |lock| lock.text("kind")),
    ("OWNER", Align::Left, |lock| lock.owner()),
    ("TOKEN", Align::Right, |lock| Some(lock.number("token")?.to_string())),
    ("HELD", Align::Right, |lock| held_time(lock, "held-ms")),
    ("LEFT", Align::Right, |lock| held_time(lock, "left-ms")),
    ("WAITERS", Align::Right, |lock| Some(lock.number("waiters")?.to_string())),
    ("CLIENT", Align::Left, |lock| lock.client()),
];

pub(super) async fn run(arguments: LocksArguments) -> Result<Outcome, Outcome> {
    let timing = Timing { blocks_for: Duration::ZERO, patience: PATIENCE, give_up_at: now() + CLI_LIST_TIMEOUT };
    let reply = Client::new(&arguments.servers)?.ask(|| request(&arguments), timing).await?.reply;
    let locks: Option<Vec<_>> = elements(&reply).and_then(|all| all.iter().map(|it| elements(it).map(Entry)).collect());
    let locks = locks.ok_or_else(|| Exit::Unavailable.because("the reply of the server is no list of locks"))?;
    let output = if arguments.json { json(&locks) } else { table(COLUMNS, &locks) };
    let outcome = Outcome { output, ..Outcome::default() };
    if arguments.count.is_none() && locks.len() as i64 == LOCKS_COUNT_MAX {
        return Ok(outcome.with_message(format_args!("these are the first {LOCKS_COUNT_MAX} locks; use --match")));
    }
    Ok(outcome)
}

fn request(arguments: &LocksArguments) -> Request {
    let order = match arguments.order {
        Order::Age => "AGE",
        Order::Waiters => "WAITERS",
    };
    let count = arguments.count.unwrap_or(LOCKS_COUNT_MAX).to_string();
    let mut request: Request = ["LOCKS", "LIST", "BY", order, "COUNT", &count].map(Vec::from).into();
    if let Some(pattern) = &arguments.pattern {
        request.extend([b"MATCH".into(), pattern.as_bytes().into()]);
    }
    request.extend(arguments.with_nx.then(|| b"WITHNX".into()));
    request
}

fn elements(frame: &OwnedFrame) -> Option<&[OwnedFrame]> {
    if let OwnedFrame::Array(elements) = frame { Some(elements) } else { None }
}

/// A time that has a meaning only if the lock has a holder.
fn held_time(lock: Entry<'_>, name: &str) -> Option<String> {
    lock.number(name).filter(|_| lock.number("owners") != Some(0)).map(duration)
}

/// An array with one line for each lock.
fn json(locks: &[Entry<'_>]) -> String {
    let objects = locks.iter().map(|lock| format!("\n  {}", lock.to_json())).collect::<Vec<_>>().join(",");
    if locks.is_empty() { "[]\n".to_owned() } else { format!("[{objects}\n]\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &[u8], owner: &str, [owners, held_ms, left_ms]: [i64; 3]) -> Vec<OwnedFrame> {
        let text = |text: &[u8]| OwnedFrame::BulkString(text.to_vec());
        let numbers = [("owners", owners), ("held-ms", held_ms), ("left-ms", left_ms)];
        let numbers = numbers.into_iter().flat_map(|(name, it)| [text(name.as_bytes()), OwnedFrame::Integer(it)]);
        [text(b"key"), text(key), text(b"owner"), text(owner.as_bytes())].into_iter().chain(numbers).collect()
    }

    #[test]
    fn columns_are_aligned_by_the_width_on_a_terminal() {
        let locks = [
            entry("订单:42".as_bytes(), "e\u{301}", [3, 1_250, 61_000]),
            entry(b"a\n\xff", "it's", [1, 3_660_000, -1]),
            entry(b"", "", [0, 0, 0]),
        ];
        let expected = "\
KEY      DB  KIND  OWNER   TOKEN   HELD           LEFT  WAITERS  CLIENT
订单:42   -  -     e\u{301} (+2)      -   1.2s          1m01s        -  -
a\\n\\xff   -  -     it's        -  1h01m  never expires        -  -
\"\"        -  -     -           -      -              -        -  -
";
        assert_eq!(table(COLUMNS, &locks.each_ref().map(|lock| Entry(lock))), expected);
        assert_eq!(duration(90_000_000), "1d01h");
    }
}
