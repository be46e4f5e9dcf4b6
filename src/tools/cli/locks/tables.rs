//! The replies of LOCKS as tables, or as JSON.

use crate::base::time::local_date;
use crate::lock::leases::watchdog::COSTS;
use crate::tools::cli::columns::Align::{Left, Right};
use crate::tools::cli::columns::{self, table};
use crate::tools::cli::entry::{Entry, duration, exact_duration};

type Column = columns::Column<fn(Entry<'_>) -> Option<String>>;

const KEY: Column = ("KEY", Left, |row| row.text("key").or(row.bytes("key").map(|_| "\"\"".to_owned())));
const DB: Column = ("DB", Right, |row| Some(row.number("db")?.to_string()));
const KIND: Column = ("KIND", Left, |row| row.text("kind"));
const OWNER: Column = ("OWNER", Left, |row| row.owner());
const TOKEN: Column = ("TOKEN", Right, |row| Some(row.number("token")?.to_string()));
const HELD: Column = ("HELD", Right, |row| time_of_hold(row, "held-ms"));
const RENEWED: Column =
    ("RENEWED", Right, |row| row.number("session").is_none().then_some(time_of_hold(row, "renewed-ms")? + " ago"));
const LEFT: Column = ("LEFT", Right, |row| match row.number("session") {
    Some(_) => Some("session".to_owned()),
    None => row.number("watchdog-left-ms").map(duration).or(time_of_hold(row, "left-ms")),
});
const HOLD_COUNT: Column = ("HOLD-COUNT", Right, |row| Some(row.number("holds")?.to_string()));
const WAITERS: Column = ("WAITERS", Right, |row| Some(row.number("waiters")?.to_string()));
const WAITED: Column = ("WAITED", Right, |row| row.number("waited-ms").map(duration));
const CLIENT: Column = ("CLIENT", Left, |row| row.number("absent").map(|_| "nobody listens".into()).or(row.client()));
const HOLDER: Column = ("HELD BY", Left, |row| row.text("holder"));
const ENDED: Column = ("ENDED", Left, |row| local_date(row.number("ended-at")?));
const END: Column = ("END", Left, |row| match (row.text("end")?, row.text("by-user"), row.text("by-addr")) {
    (end, Some(user), Some(address)) if end == "forced" || end == "revoked" => {
        Some(format!("{end} by user \"{user}\" from {address}"))
    }
    (end, ..) => Some(match (row.number("took-ms").map(duration), row.number("overlap-ms").map(duration)) {
        (Some(took), Some(overlap)) => format!("{end}, returned after {took}, overlap of {overlap}"),
        (Some(took), None) => format!("{end}, outlived its lease and returned after {took}"),
        (None, _) => end,
    }),
});

/// `None` for a key that only has waiters. A lock in an unknown format has a lease, but no known owner.
fn time_of_hold(row: Entry<'_>, name: &str) -> Option<String> {
    row.number(name).filter(|_| row.number("owners") != Some(0) || row.number("left-ms") > Some(0)).map(duration)
}

pub(super) fn locks(locks: &[Entry<'_>]) -> String {
    table(&[KEY, DB, KIND, OWNER, TOKEN, HELD, LEFT, WAITERS, CLIENT], locks)
}

pub(super) fn history(holds: &[Entry<'_>]) -> String {
    table(&[ENDED, KEY, DB, OWNER, HELD, WAITED, CLIENT, END], holds)
}

/// The clients of an overlap. The threads of a pool share its connections, so their owners must tell them apart.
fn both_holders(hold: Entry<'_>) -> [String; 2] {
    match ["client", "next-client"].map(|prefix| hold.client_in(prefix)) {
        [Some(first), Some(next)] if first == next => {
            ["owner", "next-owner"].map(|owner| format!("{} at {first}", hold.text(owner).unwrap_or_default()))
        }
        clients => clients.map(|client| client.unwrap_or("another client".into())),
    }
}

pub(super) fn overlaps(holds: &[Entry<'_>]) -> String {
    let describe = |hold: &Entry<'_>| {
        let [overlap, lease, took] =
            ["overlap-ms", "lease-ms", "took-ms"].map(|name| exact_duration(hold.number(name).unwrap_or(0)));
        let [first, next] = both_holders(*hold);
        let [time, key, remedy] = [hold.number("returned-at").and_then(local_date), KEY.2(*hold), hold.text("remedy")]
            .map(Option::unwrap_or_default);
        let db = hold.number("db").filter(|db| *db != 0).map_or(String::new(), |db| format!(" in database {db}"));
        // The server has quoted the command, and further escapes would change it.
        let command =
            hold.bytes("watchdog-command").map(|it| String::from_utf8_lossy(it).replace(char::is_control, "?"));
        let offer =
            command.map_or(String::new(), |command| format!("  Or let the server extend it: {command}\n  {COSTS}.\n"));
        format!(
            "{time}  {key}{db} had an overlap of {overlap}\n  {first} had not released it when {next} acquired it.\n  \
             The lease was {lease}, and the first holder returned after {took}.\n  {remedy}.\n{offer}"
        )
    };
    if holds.is_empty() {
        "No overlaps.\n".to_owned()
    } else {
        holds.iter().map(describe).collect::<Vec<_>>().join("\n")
    }
}

pub(super) fn stats(names: &[Entry<'_>]) -> String {
    fn number(row: Entry<'_>, name: &str) -> Option<String> {
        Some(row.number(name)?.to_string())
    }
    fn waited(row: Entry<'_>) -> Option<String> {
        let ms = row.number("wait-ms")? + row.number("waiting-ms").unwrap_or(0);
        Some(if ms == 0 && row.number("unknown-waits") > Some(0) { "unknown".to_owned() } else { exact_duration(ms) })
    }
    let columns: [Column; 11] = [
        ("NAME", Left, |row| row.text("name")),
        ("GRANTED", Right, |row| number(row, "granted")),
        ("GAVE-UP", Right, |row| number(row, "gave-up")),
        ("REFUSED", Right, |row| number(row, "refused")),
        ("EXPIRED", Right, |row| number(row, "expired")),
        ("WAITED", Right, waited),
        WAITERS,
        ("MEAN-HOLD", Right, |row| row.number("mean-hold-ms").map(exact_duration)),
        ("LONGEST-HOLD", Right, |row| row.number("longest-hold-ms").max(row.number("holding-ms")).map(exact_duration)),
        ("BUSIEST-KEY", Left, |row| row.text("busiest-key")),
        ("OVERLAPS", Right, |row| number(row, "overlaps")),
    ];
    table(&columns, names)
}

pub(super) fn deadlocks(cycles: &[Entry<'_>]) -> String {
    let describe = |cycle: &Entry<'_>| {
        let age = duration(cycle.number("age-ms").unwrap_or(0));
        let end = if cycle.number("certain") == Some(1) { ", and ended by an error for the first wait" } else { "" };
        let waits = table(&[OWNER, ("WAITS FOR", Left, KEY.2), DB, HOLDER, WAITED, CLIENT], &cycle.list("waits"));
        format!("Deadlock found {age} ago{end}:\n{waits}")
    };
    if cycles.is_empty() {
        "No deadlocks.\n".to_owned()
    } else {
        cycles.iter().map(describe).collect::<Vec<_>>().join("\n")
    }
}

/// A reply of LOCKS GET, and earlier holds of that key. It omits empty tables.
pub(super) fn details(lock: Option<Entry<'_>>, history: &[Entry<'_>]) -> String {
    let list = |name| lock.map(|lock| lock.list(name)).unwrap_or_default();
    let mut columns = vec![KEY, DB, KIND, HELD, RENEWED, LEFT, WAITERS, CLIENT];
    // Only a reentrant lock counts its holds.
    let is_counted = |lock: &Entry<'_>| lock.bytes("kind").is_some_and(|kind| kind.starts_with(b"redisson"));
    columns.extend(lock.filter(is_counted).map(|_| HOLD_COUNT));
    let sections: [(&str, &[Column], &[Entry<'_>]); 4] = [
        ("", &columns, lock.as_slice()),
        ("Holders:\n", &[OWNER, TOKEN, LEFT, CLIENT], &list("holders")),
        ("Queue:\n", &[OWNER, WAITED, CLIENT], &list("waiting")),
        ("Earlier holds:\n", &[ENDED, OWNER, HELD, WAITED, CLIENT, END], history),
    ];
    let filled = sections.into_iter().filter(|(.., rows)| !rows.is_empty());
    let tables = filled.map(|(title, columns, rows)| format!("{title}{}", table(columns, rows)));
    let advice = lock.into_iter().flat_map(|lock| [reentry_advice(lock), outage_advice(lock)]).flatten();
    tables.chain(advice).collect::<Vec<_>>().join("\n")
}

/// Whether the lock gets time after an outage; `None` if it has no deadline.
fn outage_advice(lock: Entry<'_>) -> Option<String> {
    if lock.bytes("outage")? == b"extended" {
        return Some("After an outage, this lock gets time to renew.\n".to_owned());
    }
    let pattern = lock.text("outage-pattern").map_or(String::new(), |pattern| format!(", such as '{pattern}'"));
    Some(format!("After an outage, this lock gets no time to renew.\n{}{pattern}.\n", lock.text("outage-hint")?))
}

/// What to do about a hold that only its reentries keep.
fn reentry_advice(lock: Entry<'_>) -> Option<String> {
    let past = duration(lock.number("reentered-ms")?);
    Some(format!(
        "The lease of this hold ended {past} ago, and only reentries have kept it since.\n\
         Unless a long job relies on that, its thread has forgotten it. Release it with `holdfast unlock`.\n"
    ))
}

/// An array with one line for each row.
pub(super) fn json(rows: &[Entry<'_>]) -> String {
    let objects = rows.iter().map(|row| format!("\n  {}", row.to_json())).collect::<Vec<_>>().join(",");
    if rows.is_empty() { "[]\n".to_owned() } else { format!("[{objects}\n]\n") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_protocol::resp2::types::OwnedFrame;

    fn entry(key: &[u8], owner: &str, [owners, held_ms, left_ms]: [i64; 3]) -> Vec<OwnedFrame> {
        let text = |text: &[u8]| OwnedFrame::BulkString(text.to_vec());
        let numbers = [("owners", owners), ("held-ms", held_ms), ("left-ms", left_ms)];
        let numbers = numbers.into_iter().flat_map(|(name, it)| [text(name.as_bytes()), OwnedFrame::Integer(it)]);
        [text(b"key"), text(key), text(b"owner"), text(owner.as_bytes())].into_iter().chain(numbers).collect()
    }

    #[test]
    fn owners_tell_apart_two_holders_on_one_connection() {
        for (next, expected) in [("h:1", ["a at h:1", "b at h:1"]), ("h:2", ["h:1", "h:2"])] {
            let fields = ["owner", "a", "next-owner", "b", "client-addr", "h:1", "next-client-addr", next];
            assert_eq!(both_holders(Entry(&fields.map(|it| OwnedFrame::BulkString(it.into())))), expected);
        }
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
        assert_eq!(super::locks(&locks.each_ref().map(|lock| Entry(lock))), expected);
        assert_eq!(duration(90_000_000), "1d01h");
    }
}
