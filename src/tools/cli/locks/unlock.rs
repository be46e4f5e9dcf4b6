//! `holdfast unlock`: revokes or releases the hold that the user has seen, and no other. For a free fair lock, it
//! removes the waiters for whom nobody listens.

use super::{lookup, tables};
use crate::lock::leases::clients::UNLOCK_CLIENT_NAME;
use crate::lock::leases::identity::{HAS_ENDED, IS_UNKNOWN, WAS_REVOKED};
use crate::lock::native::revocation::NOT_REVOCABLE;
use crate::tools::cli::arguments::UnlockArguments;
use crate::tools::cli::client::{Client, ClientError};
use crate::tools::cli::console;
use crate::tools::cli::entry::{Entry, duration, json_text, meanings_of, shown};
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::survey::checked_client;
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::json;
use std::os::unix::ffi::OsStrExt;

pub(in crate::tools::cli) async fn run(arguments: UnlockArguments) -> Result<Outcome, Outcome> {
    let mut client = checked_client(&arguments.servers, Some(UNLOCK_CLIENT_NAME)).await?;
    let name = lookup::reveal(&mut client, arguments.lock.as_bytes()).await?;
    let found = lookup::find(&mut client, &name).await?;
    let lock = found.lock(&name, client.db())?;
    if !arguments.yes {
        console::write(&format!("{}\n", tables::details(Some(lock), &[])));
    }

    let key = lock.bytes("key").unwrap_or_default();
    let holders = lock.list("holders");
    if holders.is_empty() {
        return remove_absent_waiters(&mut client, lock, &arguments).await;
    }
    let holder = choose(key, &holders, arguments.owner.as_deref().map(OsStrExt::as_bytes))?;
    let hold = Hold::of(lock, holder, holders.len() - 1);
    if arguments.revoke && !hold.is_revocable {
        return Err(Exit::NOT_DONE.because(NOT_REVOCABLE.trim_start_matches("ERR ")));
    }

    // Whoever names the owner knows the value, and so knows what the key is.
    if let Some(doubt) = hold.doubt() {
        if hold.is_unconfirmed && arguments.yes && arguments.owner.is_none() && !arguments.delete {
            return Err(Exit::Usage.because(format_args!("{doubt}. To confirm that, add --owner VALUE or --delete")));
        }
        console::note(doubt);
    }

    // A hold that is revoked already stays as it is, so nothing needs a confirmation.
    let revokes = hold.is_revocable && !arguments.now;
    if !(arguments.yes || revokes && hold.is_revoked) {
        console::confirm(&hold.question(revokes))?;
    }
    let reply = hold.end(&mut client, revokes).await?;

    let (owner, token) = (json_text(hold.owner), holder.number("token"));
    let mut result = json!({ "key": json_text(key), "db": client.db(), "owner": owner, "token": token });
    let text = match reply {
        OwnedFrame::Integer(left_ms) if revokes => {
            result["left-ms"] = left_ms.into();
            hold.describe_revocation(left_ms)
        }
        _ if hold.is_unconfirmed => format!("Deleted {}.", shown(key)),
        _ => format!("Released {}.", hold.name),
    };
    Ok(Outcome::done(arguments.json, &result, text))
}

/// The holder with this `owner`, or the only one.
fn choose<'a>(key: &[u8], holders: &[Entry<'a>], owner: Option<&[u8]>) -> Result<Entry<'a>, Outcome> {
    let key = shown(key);
    match (holders, owner) {
        ([only], None) => Ok(*only),
        (all, None) => {
            Err(Exit::Usage.because(format_args!("{key} has {} holders: choose one with --owner", all.len())))
        }
        (all, Some(owner)) => {
            let find = |owner: &Vec<u8>| all.iter().copied().find(|holder| holder.bytes("owner") == Some(owner));
            meanings_of(owner).iter().find_map(find).ok_or_else(|| {
                let owner = shown(owner);
                Exit::NOT_DONE
                    .because(format_args!("{owner} is not among the holders that `holdfast locks {key}` shows"))
            })
        }
    }
}

/// A hold as the server has shown it.
struct Hold<'a> {
    key: &'a [u8],
    owner: &'a [u8],
    identity: &'a [u8],
    /// For messages.
    name: String,
    is_revocable: bool,
    is_revoked: bool,
    /// Nothing but its creation by `SET .. NX` suggests that the key is a lock.
    is_unconfirmed: bool,
    is_only_likely: bool,
    other_holders: usize,
}

impl<'a> Hold<'a> {
    fn of(lock: Entry<'a>, holder: Entry<'a>, other_holders: usize) -> Self {
        let key = lock.bytes("key").unwrap_or_default();
        let name = match holder.text("owner") {
            Some(owner) => format!("the hold of {owner} on {}", shown(key)),
            None => format!("the lock {}", shown(key)),
        };
        let [is_revocable, is_revoked] = ["revocable", "revoked"].map(|flag| holder.number(flag) == Some(1));
        let [owner, identity] = ["owner", "hold"].map(|field| holder.bytes(field).unwrap_or_default());
        let [is_unconfirmed, is_only_likely] = ["unconfirmed", "likely"].map(|flag| lock.number(flag) == Some(1));
        Self { key, owner, identity, name, is_revocable, is_revoked, is_unconfirmed, is_only_likely, other_holders }
    }

    /// The warning for a key that may be data.
    fn doubt(&self) -> Option<String> {
        let what = match (self.is_unconfirmed, self.is_only_likely) {
            (true, _) => "is not known to be a lock",
            (false, true) => "is only likely a lock",
            (false, false) => return None,
        };
        let part = if self.other_holders == 0 { "Its value" } else { "This part of its value" };
        Some(format!(
            "{} {what}, and may be data such as an idempotency record. {part} will be deleted",
            shown(self.key)
        ))
    }

    fn question(&self, revokes: bool) -> String {
        let name = &self.name;
        if revokes {
            return format!(
                "The holder finds out at its next renewal, and has the rest of its lease to stop.\nRevoke {name}?"
            );
        }
        if self.is_unconfirmed {
            return format!("If it is a lock, stop its holder first, who is not notified. Delete {}?", shown(self.key));
        }
        let advice = match (self.is_revocable, self.owner) {
            (true, _) => "",
            (false, b"") => "The server knows no owner, and will delete the key. Stop the holder first.\n",
            (false, _) => "The holder of this kind of lock is not notified, so stop it first.\n",
        };
        format!("{advice}If the holder is still running, two clients may do the same work at once. Release {name}?")
    }

    /// Sends the request, which the server refuses if this hold has ended.
    async fn end(&self, client: &mut Client, revokes: bool) -> Result<OwnedFrame, Outcome> {
        let command: &[u8] = if revokes { b"LOCKREVOKE" } else { b"UNLOCK" };
        let reply = lookup::ask(client, &[command, self.key, self.owner, b"HOLD", self.identity]).await;

        // If a reply was lost, an earlier attempt may have ended the hold. So no message says that nothing has changed.
        reply.map_err(|error| match &error {
            ClientError::Refused(why) if why == HAS_ENDED => {
                Exit::NOT_DONE.because(format_args!("{} has ended meanwhile. No later hold was touched", self.name))
            }
            ClientError::Refused(why) if why == WAS_REVOKED => Exit::NOT_DONE.because(format_args!(
                "{} was revoked meanwhile, and keeps the lock until its lease ends. To end it at once, stop the \
                 holder and run the command again with --now",
                self.name
            )),
            ClientError::Refused(why) if why == IS_UNKNOWN => {
                Exit::NOT_DONE.because("the server has restarted or the leader has changed, so run the command again")
            }
            ClientError::Refused(why) if revokes && why.starts_with("NOPERM") => {
                Outcome::from(error).with_message("or stop the holder, and free the lock with --now")
            }
            _ => error.into(),
        })
    }

    fn describe_revocation(&self, left_ms: i64) -> String {
        let left = duration(left_ms);
        let next = match self.other_holders {
            0 => format!("The next owner can get the lock in {left}."),
            1 => format!("Its lease ends in {left}, and another owner still holds the lock."),
            count => format!("Its lease ends in {left}, and {count} other owners still hold the lock."),
        };
        let advice = if self.is_revoked { " To end it at once, stop the holder and add --now." } else { "" };
        format!("Revoked {}. {next}{advice}", self.name)
    }
}

/// For a key without a holder.
async fn remove_absent_waiters(
    client: &mut Client,
    lock: Entry<'_>,
    arguments: &UnlockArguments,
) -> Result<Outcome, Outcome> {
    let (key, mut absent) = (lock.bytes("key").unwrap_or_default(), lock.list("waiting"));
    absent.retain(|waiter| waiter.number("absent") == Some(1));
    let name = shown(key);
    if absent.is_empty() || arguments.owner.is_some() {
        return Err(Exit::NOT_DONE.because(match lock.number("left-ms") {
            Some(0) => format!("{name} is free, so there is no hold to release"),
            _ => {
                format!("{name} stores a count or other data, and no owner. Correct it with the library that wrote it")
            }
        }));
    }

    let waiters = |count: usize| format!("{count} {}", if count == 1 { "waiter" } else { "waiters" });
    if !arguments.yes {
        let absent = waiters(absent.len());
        console::confirm(&format!("{name} is free, but nobody listens for {absent} in its queue. Remove them?"))?;
    }

    // The server checks each one again, because it may have reconnected.
    let mut removed = 0;
    for owner in absent.iter().filter_map(|waiter| waiter.bytes("owner")) {
        let reply = lookup::ask(client, &[b"UNLOCK", key, owner, b"ABSENT"]).await?;
        removed += usize::from(reply == OwnedFrame::Integer(1));
    }
    let result = json!({ "key": json_text(key), "db": client.db(), "removed-waiters": removed });
    Ok(Outcome::done(arguments.json, &result, format_args!("Removed {} from the queue of {name}.", waiters(removed))))
}
