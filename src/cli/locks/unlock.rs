//! `holdfast unlock`: releases the hold that the user has seen, and no other.

use super::{not_held, read_lock, tables};
use crate::cli::arguments::UnlockArguments;
use crate::cli::client::Timing;
use crate::cli::console;
use crate::cli::entry::{Entry, json_text, shown};
use crate::cli::outcome::{Exit, Outcome};
use crate::cli::survey::checked_client;
use crate::lock::libraries::symfony;
use crate::lock::view::history::UNLOCK_CLIENT_NAME;
use crate::lock::view::shown::ShownKind;
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::json;
use std::os::unix::ffi::OsStrExt;

pub(in crate::cli) async fn run(arguments: UnlockArguments) -> Result<Outcome, Outcome> {
    let key = arguments.lock.as_bytes();
    let mut client = checked_client(&arguments.servers).await?.named(UNLOCK_CLIENT_NAME);
    let reply = read_lock(&mut client, key).await?;
    let lock = Entry::of(&reply).ok_or_else(|| not_held(&client, key))?;
    if !arguments.yes {
        console::write(&format!("{}\n", tables::details(Some(lock), &[])));
    }
    let hold = choose(lock, arguments.owner.as_deref().map(OsStrExt::as_bytes))?;
    let name = format!("the hold of {} on {}", shown(hold.owner), shown(key));
    let has_ended = || Exit::NOT_DONE.because(format_args!("{name} has ended meanwhile. Nothing was released"));
    if !arguments.yes {
        console::confirm(&format!("If the holder still works, two will work at once. Release {name}?"))?;
        // While the user was reading, the same owner may have taken the lock again.
        if !Entry::of(&read_lock(&mut client, key).await?).is_some_and(|lock| holds(lock).contains(&hold)) {
            return Err(has_ended());
        }
    }
    let is_symfony = lock.bytes("kind") == Some(ShownKind::Symfony.name().as_bytes());
    let command: &[&[u8]] = if is_symfony { &[b"EVAL", symfony::RELEASE_SCRIPT, b"1"] } else { &[b"UNLOCK"] };
    let request = || command.iter().chain(&[key, hold.owner]).map(|word| word.to_vec()).collect();
    let answer = client.ask(request, Timing::of_operator()).await?;
    // The first of several attempts may have released it.
    if answer.reply == OwnedFrame::Integer(0) && !answer.is_repeated {
        return Err(has_ended());
    }
    let result =
        json!({ "key": json_text(key), "db": client.db(), "owner": json_text(hold.owner), "token": hold.token });
    Ok(Outcome::done(arguments.json, &result, format_args!("Released {name}.")))
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Hold<'a> {
    owner: &'a [u8],
    token: Option<i64>,
}

fn holds(lock: Entry<'_>) -> Vec<Hold<'_>> {
    let holders = lock.list("holders").into_iter();
    holders.filter_map(|holder| Some(Hold { owner: holder.bytes("owner")?, token: holder.number("token") })).collect()
}

/// The hold of `owner`, or the only one.
fn choose<'a>(lock: Entry<'a>, owner: Option<&[u8]>) -> Result<Hold<'a>, Outcome> {
    let key = lock.text("key").unwrap_or_default();
    match (&holds(lock)[..], owner) {
        ([], _) => Err(Exit::NOT_DONE.because(format_args!(
            "the server knows no holder of {key}. Release it with the library that took it, or delete the key"
        ))),
        ([only], None) => Ok(*only),
        (all, None) => {
            Err(Exit::Usage.because(format_args!("{key} has {} holders: choose one with --owner", all.len())))
        }
        (all, Some(owner)) => all.iter().copied().find(|hold| hold.owner == owner).ok_or_else(|| {
            Exit::NOT_DONE
                .because(format_args!("{} is not among the holders that `holdfast locks {key}` shows", shown(owner)))
        }),
    }
}
