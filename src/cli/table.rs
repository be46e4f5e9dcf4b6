//! `holdfast locks`: the reply of LOCKS LIST as a table or as JSON.

use super::arguments::{LocksArguments, Order};
use super::client::{Client, Timing};
use super::columns::{Align, Column, table};
use super::connection::Request;
use super::outcome::{Exit, Outcome};
use super::system::now;
use crate::limits::{CLI_LIST_TIMEOUT, LOCKS_COUNT_MAX};
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::{Map, Value};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// Longer than most scans take, because each further attempt makes the leader scan all keys again.
const PATIENCE: Duration = Duration::from_secs(3);

/// The entry of one lock: names and values, alternating.
#[derive(Clone, Copy)]
struct Entry<'a>(&'a [OwnedFrame]);

type Cell = fn(Entry<'_>) -> Option<String>;

const COLUMNS: &[Column<Cell>] = &[
    ("KEY", Align::Left, |lock| Some(lock.text("key").unwrap_or_else(|| "\"\"".to_owned()))),
    ("DB", Align::Right, |lock| Some(lock.number("db")?.to_string())),
    ("KIND", Align::Left, |lock| lock.text("kind")),
    ("OWNER", Align::Left, owner),
    ("TOKEN", Align::Right, |lock| Some(lock.number("token")?.to_string())),
    ("HELD", Align::Right, |lock| Some(duration(lock.held_number("held-ms")?))),
    ("LEFT", Align::Right, |lock| Some(duration(lock.held_number("left-ms")?))),
    ("WAITERS", Align::Right, |lock| Some(lock.number("waiters")?.to_string())),
    ("CLIENT", Align::Left, client),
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

impl<'a> Entry<'a> {
    fn fields(self) -> impl Iterator<Item = (&'a [u8], &'a OwnedFrame)> {
        self.0.chunks_exact(2).filter_map(|pair| match &pair[0] {
            OwnedFrame::BulkString(name) => Some((&name[..], &pair[1])),
            _ => None,
        })
    }

    fn field(self, name: &str) -> Option<&'a OwnedFrame> {
        self.fields().find(|(found, _)| *found == name.as_bytes()).map(|(_, value)| value)
    }

    fn number(self, name: &str) -> Option<i64> {
        if let OwnedFrame::Integer(number) = self.field(name)? { Some(*number) } else { None }
    }

    /// A number that has a meaning only if the lock has a holder.
    fn held_number(self, name: &str) -> Option<i64> {
        self.number(name).filter(|_| self.number("owners") != Some(0))
    }

    /// A string that is safe to print; `None` if it is empty.
    fn text(self, name: &str) -> Option<String> {
        match self.field(name)? {
            OwnedFrame::BulkString(bytes) if !bytes.is_empty() => Some(decode(bytes, printable)),
            _ => None,
        }
    }
}

fn owner(lock: Entry<'_>) -> Option<String> {
    let owner = lock.text("owner")?;
    Some(match lock.number("owners") {
        Some(count @ 2..) => format!("{owner} (+{})", count - 1),
        _ => owner,
    })
}

fn client(lock: Entry<'_>) -> Option<String> {
    match (lock.text("client-addr"), lock.text("client-name")) {
        (Some(address), Some(name)) => Some(format!("{address} ({name})")),
        (address, name) => address.or(name),
    }
}

/// A negative time is the lease of a lock without a TTL.
fn duration(ms: i64) -> String {
    let (seconds, minutes, hours) = (ms / 1000, ms / 60_000, ms / 3_600_000);
    match ms {
        ..0 => "never expires".to_owned(),
        0..60_000 => format!("{seconds}.{}s", ms % 1000 / 100),
        60_000..3_600_000 => format!("{minutes}m{:02}s", seconds % 60),
        3_600_000..86_400_000 => format!("{hours}h{:02}m", minutes % 60),
        _ => format!("{}d{:02}h", hours / 24, hours % 24),
    }
}

/// Passes the valid UTF-8 in `bytes` through `convert`, and writes each other byte as `\xff`.
fn decode(bytes: &[u8], convert: fn(&str) -> String) -> String {
    bytes.utf8_chunks().map(|chunk| format!("{}{}", convert(chunk.valid()), chunk.invalid().escape_ascii())).collect()
}

/// Escapes backslashes, and characters that are invisible or that control a terminal.
fn printable(text: &str) -> String {
    text.escape_debug().to_string().replace("\\'", "'").replace("\\\"", "\"")
}

/// An array with one line for each lock.
fn json(locks: &[Entry<'_>]) -> String {
    let object = |lock: &Entry<'_>| {
        let fields = lock.fields().map(|(name, value)| (decode(name, str::to_owned), json_value(value)));
        format!("\n  {}", Value::Object(fields.collect::<Map<_, _>>()))
    };
    let objects = locks.iter().map(object).collect::<Vec<_>>().join(",");
    if locks.is_empty() { "[]\n".to_owned() } else { format!("[{objects}\n]\n") }
}

fn json_value(frame: &OwnedFrame) -> Value {
    match frame {
        OwnedFrame::BulkString(bytes) | OwnedFrame::SimpleString(bytes) => decode(bytes, str::to_owned).into(),
        OwnedFrame::Integer(number) => (*number).into(),
        OwnedFrame::Array(elements) => elements.iter().map(json_value).collect(),
        OwnedFrame::Null | OwnedFrame::Error(_) => Value::Null,
    }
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

    #[test]
    fn no_name_can_control_the_terminal() {
        assert_eq!(printable("\x1b[2J\r\t\u{9b}\u{202e}\\'\""), r#"\u{1b}[2J\r\t\u{9b}\u{202e}\\'""#);
        assert_eq!(printable("ключ ล็อก ताला"), "ключ ล็อก ताला");
    }
}
