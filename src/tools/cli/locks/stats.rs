//! `holdfast locks --stats`.

use super::tables;
use crate::base::limits::LOCKS_COUNT_MAX;
use crate::base::time::local_date;
use crate::tools::cli::arguments::LocksArguments;
use crate::tools::cli::client::{Client, Timing};
use crate::tools::cli::connection::Request;
use crate::tools::cli::entry::Entry;
use crate::tools::cli::outcome::Outcome;
use std::os::unix::ffi::OsStrExt;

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
    Ok(if names.is_empty() { outcome.with_message(HIDDEN_NAMES) } else { super::with_remarks(outcome, &names) })
}
