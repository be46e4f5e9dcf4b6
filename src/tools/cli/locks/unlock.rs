//! `holdfast unlock`: revokes or releases the hold that the user has seen, and no other.

use super::lookup::{self, Found};
use super::tables;
use crate::lock::clients::UNLOCK_CLIENT_NAME;
use crate::lock::format::release_command;
use crate::lock::revocation::{NOT_REVOCABLE, is_revoked};
use crate::tools::cli::arguments::UnlockArguments;
use crate::tools::cli::client::{Client, ClientError, Timing};
use crate::tools::cli::console;
use crate::tools::cli::entry::{Entry, duration, json_text, shown};
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::survey::checked_client;
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::json;
use std::os::unix::ffi::OsStrExt;

const REVOCATION: &str =
    "The holder finds out at its next renewal, and the next owner gets the lock when the lease expires.";

pub(in crate::tools::cli) async fn run(arguments: UnlockArguments) -> Result<Outcome, Outcome> {
    let key = arguments.lock.as_bytes();
    let mut client = checked_client(&arguments.servers, Some(UNLOCK_CLIENT_NAME)).await?;
    let found = lookup::find(&mut client, key).await?;
    let lock = found.lock(key, client.db())?;
    if !arguments.yes {
        console::write(&format!("{}\n", tables::details(Some(lock), &[])));
    }
    let hold = choose(lock, arguments.owner.as_deref().map(OsStrExt::as_bytes))?;
    if arguments.revoke && hold.is_revocable == Some(false) {
        return Err(not_revocable());
    }
    let name = format!("the hold of {} on {}", shown(hold.owner), shown(key));
    let has_ended = || Exit::NOT_DONE.because(format_args!("{name} has ended meanwhile. Nothing was changed"));
    if !arguments.yes {
        console::confirm(&question(hold, &name, arguments.revoke))?;
        // While the user was reading, the same owner may have taken the lock again.
        if !is_listed(&mut client, key, hold).await? {
            return Err(has_ended());
        }
    }
    let kind = lock.bytes("kind").unwrap_or_default();
    let command: &[&[u8]] = if arguments.revoke { &[b"LOCKREVOKE"] } else { release_command(kind) };
    let request = || command.iter().chain(&[key, hold.owner]).map(|word| word.to_vec()).collect();
    let answer = client.ask(request, Timing::of_operator()).await.map_err(|error| match error {
        ClientError::Refused(why) if why == NOT_REVOCABLE => not_revocable(),
        ClientError::Refused(why) if why.starts_with("WRONGTYPE") => not_releasable(&name),
        ClientError::Refused(why) if arguments.revoke && why.starts_with("ERR unknown command") => {
            Exit::Unavailable.because("--revoke needs a server of version 0.4.0")
        }
        error => error.into(),
    })?;
    let mut result =
        json!({ "key": json_text(key), "db": client.db(), "owner": json_text(hold.owner), "token": hold.token });
    let text = match answer.reply {
        OwnedFrame::Integer(left_ms) if arguments.revoke => {
            result["left-ms"] = left_ms.into();
            format!("Revoked {name}. Its lease ends in {}.", duration(left_ms))
        }
        _ if arguments.revoke => return Err(has_ended()),
        OwnedFrame::Integer(0) if is_listed(&mut client, key, hold).await? => return Err(not_releasable(&name)),
        // The first of several attempts may have released it.
        OwnedFrame::Integer(0) if !answer.is_repeated => return Err(has_ended()),
        _ => format!("Released {name}."),
    };
    Ok(Outcome::done(arguments.json, &result, format_args!("{text}")))
}

async fn is_listed(client: &mut Client, key: &[u8], hold: Hold<'_>) -> Result<bool, ClientError> {
    Ok(matches!(lookup::find(client, key).await?, Found::Lock(lock) if holds(Entry(&lock)).contains(&hold)))
}

/// Servers before 0.9.0 cannot release readers and groups, and none can release a hash whose fields have TTLs.
fn not_releasable(name: &str) -> Outcome {
    Exit::NOT_DONE.because(format_args!(
        "{name} is still listed, but the server cannot release a lock in this form. Release it with the library that \
         took it, or delete the key"
    ))
}

fn not_revocable() -> Outcome {
    Exit::NOT_DONE.because(NOT_REVOCABLE.trim_start_matches("ERR "))
}

/// The prompt. That of a release says what is safe for this kind of lock.
fn question(hold: Hold<'_>, name: &str, revokes: bool) -> String {
    if revokes {
        return format!("{REVOCATION}\nRevoke {name}?");
    }
    let advice = match hold.is_revocable {
        _ if is_revoked(hold.owner) => "This hold is revoked, and ends with its lease.\n",
        Some(true) => &format!("It is safer to answer no, and to add --revoke. {REVOCATION}\n"),
        Some(false) => "The holder of this kind of lock is not notified, so stop it first.\n",
        None => "",
    };
    format!("{advice}If the holder is still running, two clients may do the same work at once. Release {name}?")
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Hold<'a> {
    owner: &'a [u8],
    token: Option<i64>,
    /// `None` if the server is older than LOCKREVOKE.
    is_revocable: Option<bool>,
}

fn holds<'a>(lock: Entry<'a>) -> Vec<Hold<'a>> {
    let hold = |holder: Entry<'a>| {
        let is_revocable = holder.number("revocable").map(|flag| flag == 1);
        Some(Hold { owner: holder.bytes("owner")?, token: holder.number("token"), is_revocable })
    };
    lock.list("holders").into_iter().filter_map(hold).collect()
}

/// The hold of `owner`, or the only one.
fn choose<'a>(lock: Entry<'a>, owner: Option<&[u8]>) -> Result<Hold<'a>, Outcome> {
    let key = lock.text("key").unwrap_or_default();
    match (&holds(lock)[..], owner) {
        ([], _) => {
            let why = match lock.bytes("kind") {
                Some(b"redisson-semaphore" | b"redisson-latch") => ", because a semaphore or latch stores only a count",
                Some(b"string") => ", because it stores a count or other data, and no owner",
                _ => "",
            };
            Err(Exit::NOT_DONE.because(format_args!(
                "the server knows no holder of {key}{why}. Release it with the library that took it, or delete the key"
            )))
        }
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
