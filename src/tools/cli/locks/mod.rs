//! `holdfast locks`: asks for the list, one lock, the history, the overlaps or the deadlocks. `lookup` finds one key,
//! `tables` formats the replies, and `unlock` is `holdfast unlock`.

mod lookup;
mod stats;
mod tables;
pub(super) mod unlock;

use super::arguments::{LocksArguments, Order};
use super::client::{Client, ClientError, Timing};
use super::connection::Request;
use super::entry::{Entry, duration, json_text, meanings_of, printable_json, shown};
use super::outcome::Outcome;
use super::survey::checked_client;
use crate::agent_protocol::newcomer::LOCKS_CLIENT_NAME;
use crate::base::limits::LOCKS_COUNT_MAX;
use crate::lock::recognition::naming::{JAVA_REMARK, has_own_word, name_of};
use indexmap::IndexSet;
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;

/// The earlier holds that one lock shows without `--count`.
const EARLIER_HOLDS: i64 = 10;
const NOT_IN_HISTORY: &str = "the history lacks keys that you may not read, keys that the server did not know to be \
                              locks, and holds from before a restart or from another leader";

pub(super) async fn run(arguments: LocksArguments) -> Result<Outcome, Outcome> {
    let outcome = show(&arguments).await?;
    Ok(if arguments.json { Outcome { output: printable_json(&outcome.output), ..outcome } } else { outcome })
}

async fn show(arguments: &LocksArguments) -> Result<Outcome, Outcome> {
    let mut client = checked_client(&arguments.servers, Some(LOCKS_CLIENT_NAME)).await?;
    if arguments.stats {
        return stats::show(client, arguments).await;
    }
    let key = match &arguments.lock {
        Some(name) => Some(lookup::reveal(&mut client, name.as_bytes()).await?),
        None => None,
    };
    let mut query = Query { client, arguments, key: key.as_deref().map(likely_key) };
    let is_past = arguments.history || arguments.overlaps;
    let is_search = is_past || arguments.owner.is_some() || arguments.client.is_some();
    if let Some(key) = key.filter(|_| !is_search) {
        return query.show_lock(&key).await;
    }
    let count = arguments.count.unwrap_or(LOCKS_COUNT_MAX);
    let (rows, table): (_, fn(&[Entry<'_>]) -> String) = if arguments.deadlocks {
        (query.rows(&["DEADLOCKS"], count).await?, tables::deadlocks)
    } else if arguments.overlaps {
        (query.rows(&["HISTORY", "OVERLAPS"], count).await?, tables::overlaps)
    } else if arguments.history {
        (query.rows(&["HISTORY"], count).await?, tables::history)
    } else if arguments.all {
        (query.all_locks().await?, tables::locks)
    } else {
        (query.rows(&["LIST", "BY", order_words(arguments.order).0], count).await?, tables::locks)
    };
    let rows = Entry::all(&rows);
    let outcome = Outcome::with_output(if arguments.json { tables::json(&rows) } else { table(&rows) });
    let outcome = with_remarks(outcome, &rows);
    let may_have_more = arguments.count.is_none() && !arguments.all && rows.len() as i64 == count;
    Ok(match (may_have_more && !arguments.deadlocks, is_past) {
        (false, _) if rows.is_empty() && !(arguments.deadlocks || arguments.json) => {
            outcome.with_message(blind_spots(arguments))
        }
        (false, _) => outcome,
        (true, true) => outcome.with_message(format_args!("these are the newest {count} holds; use --match")),
        (true, false) => outcome.with_message(format_args!("these are the first {count} locks; use --all or --match")),
    })
}

/// What an empty table cannot have.
fn blind_spots(arguments: &LocksArguments) -> &'static str {
    if arguments.history || arguments.overlaps {
        NOT_IN_HISTORY
    } else if arguments.with_nx {
        "strings that you may not read are missing, and so are locks in other formats unless they match the option \
         lock-names"
    } else {
        "a key of SET NX is listed only once it is known to be a lock; --with-nx lists all of them"
    }
}

/// Says which of these locks or names may be stuck, are ended by a rule, have lost their client, are past their lease,
/// or may be data. These are messages, so that the columns stay the same for scripts.
fn with_remarks(mut outcome: Outcome, rows: &[Entry<'_>]) -> Outcome {
    const LISTED_MAX: usize = 5;
    let list = |mark: &str, describe: fn(&Entry<'_>) -> Option<String>| {
        let all: IndexSet<_> = rows.iter().filter(|row| row.number(mark) > Some(0)).filter_map(describe).collect();
        let rest = (all.len() > LISTED_MAX).then(|| format!("and {} more", all.len() - LISTED_MAX));
        (!all.is_empty()).then(|| all.into_iter().take(LISTED_MAX).chain(rest).collect::<Vec<_>>().join(", "))
    };

    if let Some(keys) = list("stuck", |row| row.text("key")) {
        outcome = outcome.with_message(format_args!("possibly stuck: {keys}"));
    }
    if let Some(keys) = list("max-hold", with_last_lease) {
        outcome = outcome.with_message(format_args!("past lock-max-hold, so the server ends the hold: {keys}"));
    }
    if let Some(names) = list("max-hold", |row| Some(format!("{} of {}", row.number("max-hold")?, row.text("name")?))) {
        outcome = outcome.with_message(format_args!("holds that lock-max-hold has ended: {names}"));
    }
    if let Some(keys) = list("disconnected-ms", with_absence) {
        outcome = outcome.with_message(format_args!("the holder's client has no connection: {keys}"));
    }
    if let Some(keys) = list("past-lease-ms", with_maximum) {
        outcome = outcome.with_message(format_args!("past the lease, and kept by the watchdog: {keys}"));
    }
    if rows.iter().filter_map(|row| row.bytes("watchdog-command")).collect::<IndexSet<_>>().len() > 1 {
        outcome = outcome.with_message("each command sets all rules, so get a new report after you have run one");
    }
    if let Some(names) = list("likely", |row| row.bytes("key").map(name_to_confirm).or(row.text("name"))) {
        outcome = outcome.with_message(format_args!(
            "only likely locks, which raise no alert: {names}; to confirm one, add it to the option lock-names"
        ));
    }
    if let Some(keys) = list("unconfirmed", |row| row.text("key")) {
        outcome = outcome.with_message(format_args!("not known to be locks, and may be data: {keys}"));
    }
    outcome
}

/// The pattern for `lock-names`. A name such as `*` would confirm all keys.
fn name_to_confirm(key: &[u8]) -> String {
    let name = name_of(key);
    shown(if has_own_word(&name) { &name } else { key })
}

fn with_last_lease(lock: &Entry<'_>) -> Option<String> {
    let left_ms = lock.number("watchdog-left-ms").or(lock.number("left-ms"))?;
    Some(format!("{} (within {})", lock.text("key")?, duration(left_ms)))
}

fn with_absence(lock: &Entry<'_>) -> Option<String> {
    Some(format!("{} (for {})", lock.text("key")?, duration(lock.number("disconnected-ms")?)))
}

fn with_maximum(lock: &Entry<'_>) -> Option<String> {
    Some(format!("{} (for up to {} more)", lock.text("key")?, duration(lock.number("watchdog-left-ms")?)))
}

/// The word after BY, and the field that it sorts by.
fn order_words(order: Order) -> (&'static str, &'static str) {
    match order {
        Order::Age => ("AGE", "held-ms"),
        Order::Waiters => ("WAITERS", "waiters"),
    }
}

struct Query<'a> {
    client: Client,
    arguments: &'a LocksArguments,
    /// The key that the argument KEY stands for.
    key: Option<Vec<u8>>,
}

impl Query<'_> {
    /// Sends LOCKS with these words and with the user's filters, and returns the elements of the reply.
    async fn rows(&mut self, words: &[&str], count: i64) -> Result<Vec<OwnedFrame>, ClientError> {
        let LocksArguments { pattern, owner, client, with_nx, .. } = self.arguments;
        let mut request: Request = ["LOCKS"].iter().chain(words).copied().map(Vec::from).collect();
        request.extend([b"COUNT".into(), count.to_string().into()]);
        request.extend(self.key.iter().flat_map(|key| [b"MATCH".into(), literal_pattern(key)]));
        for (option, pattern) in [("MATCH", pattern), ("OWNER", owner), ("CLIENT", client)] {
            request.extend(pattern.iter().flat_map(|pattern| [option.into(), pattern.as_bytes().into()]));
        }
        request.extend(with_nx.then(|| b"WITHNX".into()));
        match self.client.ask(|| request.clone(), Timing::of_operator()).await?.reply {
            OwnedFrame::Array(rows) => Ok(rows),
            _ => Err(no_list()),
        }
    }

    async fn all_locks(&mut self) -> Result<Vec<OwnedFrame>, ClientError> {
        const START: &str = "0";
        // By database and key, because a lock can be on two pages.
        let (mut locks, mut cursor) = (BTreeMap::new(), START.to_owned());
        loop {
            let page = match self.rows(&["LIST", "CURSOR", &cursor], LOCKS_COUNT_MAX).await {
                // The leader has changed.
                Err(ClientError::Refused(error)) if error.starts_with("ERR invalid cursor") && cursor != START => {
                    (locks, cursor) = (BTreeMap::new(), START.to_owned());
                    continue;
                }
                page => <[_; 2]>::try_from(page?),
            };
            let Ok([OwnedFrame::BulkString(next), OwnedFrame::Array(rows)]) = page else { return Err(no_list()) };
            for row in rows {
                locks.insert(Entry::of(&row).map(|lock| (lock.number("db"), lock.bytes("key").map(Vec::from))), row);
            }
            cursor = String::from_utf8_lossy(&next).into_owned();
            if cursor == START {
                break;
            }
        }
        let (mut locks, field) = (locks.into_values().collect::<Vec<_>>(), order_words(self.arguments.order).1);
        locks
            .sort_by_cached_key(|row| Reverse(Entry::of(row).map(|lock| (lock.number(field), lock.number("held-ms")))));
        Ok(locks)
    }

    /// The holders, the queue and the earlier holds of one lock.
    async fn show_lock(&mut self, key: &[u8]) -> Result<Outcome, Outcome> {
        let (found, db) = (lookup::find(&mut self.client, key).await?, i64::from(self.client.db()));
        let (lock, mut outcome) = match found.lock(key, self.client.db()) {
            Ok(lock) => (Some(lock), Outcome::default()),
            Err(why) => (None, why),
        };
        let key = lock.and_then(|lock| lock.bytes("key")).map_or_else(|| likely_key(key), Vec::from);
        self.key = Some(key.clone());
        let history = match self.rows(&["HISTORY"], LOCKS_COUNT_MAX).await {
            Err(ClientError::Refused(why)) => {
                outcome = outcome.with_message(format_args!("cannot show earlier holds: {why}"));
                Vec::new()
            }
            history => history?,
        };
        let mut history = Entry::all(&history);
        history.retain(|hold| hold.number("db") == Some(db));
        if history.is_empty() && lock.is_none() && !self.arguments.json {
            outcome = outcome.with_message(NOT_IN_HISTORY);
        }
        history.truncate(self.arguments.count.unwrap_or(EARLIER_HOLDS) as usize);
        outcome.output = if self.arguments.json {
            let history: Vec<_> = history.into_iter().map(Entry::to_json).collect();
            let (key, lock) = (json_text(&key), lock.map(Entry::to_json));
            format!("{:#}\n", json!({ "key": key, "lock": lock, "type": found.other_type(), "history": history }))
        } else {
            tables::details(lock, &history)
        };
        Ok(with_remarks(outcome, lock.as_slice()))
    }
}

fn no_list() -> ClientError {
    ClientError::Refused("the reply of the server is no list of locks".to_owned())
}

/// What a name stands for if no lock is there to show it.
fn likely_key(name: &[u8]) -> Vec<u8> {
    meanings_of(name).pop().filter(|_| name.ends_with(JAVA_REMARK)).unwrap_or_else(|| name.to_vec())
}

/// The pattern that matches only `key`.
fn literal_pattern(key: &[u8]) -> Vec<u8> {
    key.iter().flat_map(|byte| br"\*?[".contains(byte).then_some(b'\\').into_iter().chain([*byte])).collect()
}
