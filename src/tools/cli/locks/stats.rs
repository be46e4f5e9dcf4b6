//! `holdfast locks --stats`.

use super::tables;
use crate::base::limits::LOCKS_COUNT_MAX;
use crate::base::time::local_date;
use crate::tools::cli::arguments::LocksArguments;
use crate::tools::cli::client::{Client, Timing};
use crate::tools::cli::connection::Request;
use crate::tools::cli::entry::{Entry, duration};
use crate::tools::cli::outcome::Outcome;
use std::os::unix::ffi::OsStrExt;

/// The names with the longest waits come first.
const BLOCKERS_MAX: usize = 5;
const HIDDEN_NAMES: &str = "you see a name only if you may read all of its keys. If your prefix has a digit, as in \
                            app1:*, add it to the option lock-names";

pub(super) async fn show(mut client: Client, arguments: &LocksArguments) -> Result<Outcome, Outcome> {
    let count = arguments.count.unwrap_or(LOCKS_COUNT_MAX).to_string();
    let mut request: Request = ["LOCKS", "STATS", "COUNT", &count].map(Vec::from).into();
    request.extend(arguments.pattern.iter().flat_map(|pattern| [b"MATCH".into(), pattern.as_bytes().into()]));
    request.extend(arguments.minutes.iter().flat_map(|minutes| [b"MINUTES".into(), minutes.to_string().into()]));
    request.extend(arguments.json.then(|| b"WITHMINUTES".into()));
    let reply = client.ask(|| request.clone(), Timing::of_operator()).await?.reply;
    let stats = Entry::of(&reply).ok_or_else(super::no_list)?;
    if arguments.json {
        return Ok(Outcome::with_output(format!("{}\n", stats.to_json())));
    }
    let since = stats.number("since").and_then(local_date).unwrap_or_default();
    let names = stats.list("found");
    let outcome = Outcome::with_output(tables::stats(&names)).with_message(format_args!("data since {since}"));
    if names.is_empty() {
        return Ok(outcome.with_message(HIDDEN_NAMES));
    }

    let blockers = names.iter().filter_map(|name| blocked_by(Entry::of(name.field("blocker")?)?)).take(BLOCKERS_MAX);
    Ok(super::with_remarks(blockers.fold(outcome, Outcome::with_message), &names))
}

/// The sentence of the dashboard's card about the lock that keeps callers out.
fn blocked_by(lock: Entry<'_>) -> Option<String> {
    let (key, held, waiters) = (lock.text("key")?, duration(lock.number("held-ms")?), lock.number("waiters")?);
    let db = lock.number("db").filter(|db| *db != 0).map_or(String::new(), |db| format!(" in database {db}"));
    let owner = lock.owner().unwrap_or("an unnamed owner".into());
    let client = lock.client().map_or(String::new(), |client| format!(" at {client}"));
    Some(format!("{key}{db} is blocked by {owner}{client}, held for {held}, {waiters} waiting now"))
}
