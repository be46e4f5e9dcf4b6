//! LOCK and UNLOCK. [`lock`](crate::lock) has their rules; `driver.rs` passes events to it and carries out its
//! decisions, and `wakeups.rs` sends its messages to the clients of other libraries.

mod driver;
#[cfg(test)]
mod tests;
mod wakeups;

use super::blocking::timeout_ms;
use super::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::command::args::{self, has_option, is};
use crate::command::cost::{Added, Cost, CostContext, DeclaredCost};
use crate::command::lock::holder;
use crate::command::{Access, CommandError, Flags, Group, KeySpec, Spec};
use crate::limits::LOCK_ARGUMENT_BYTES_MAX;
use crate::lock::request::{Acquire, Lease, LockRequest};
use crate::lock::{Holder, NAME_BYTES_MAX, is_valid_owner};
use crate::reply::Sink;
use crate::request::Argv;
use crate::session::SessionFlags;

pub(crate) const COMMANDS: &[ServerCommand] = &[LOCK, UNLOCK];
pub(super) const COSTS: &[DeclaredCost] = &[LOCK.costs(lock_cost)];

const INVALID_OWNER: CommandError = CommandError::Text("ERR invalid owner");

fn parse(db: usize, argv: Argv<'_>) -> Result<LockRequest<'_>, CommandError> {
    let [_, key, owner, options @ ..] = argv else { return Err(CommandError::Syntax) };
    let (mut lease, mut mode) = (None, None);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        let mut number = || options.next().copied().ok_or(CommandError::Syntax);
        let is_invalid = if is(option, "px") {
            lease.replace(Lease::Ms(lease_ms(number()?, 1)?)).is_some()
        } else if is(option, "ex") {
            lease.replace(Lease::Ms(lease_ms(number()?, 1000)?)).is_some()
        } else if is(option, "session") {
            lease.replace(Lease::Session).is_some()
        } else if is(option, "xx") {
            mode.replace(Acquire::Never).is_some()
        } else if is(option, "block") {
            mode.replace(Acquire::Block(timeout_ms(number()?)?)).is_some()
        } else {
            true
        };
        if is_invalid {
            return Err(CommandError::Syntax);
        }
    }
    let lease = lease.ok_or(CommandError::Syntax)?;
    if !is_valid_owner(owner) {
        return Err(INVALID_OWNER);
    }
    if key.len().max(owner.len()) > LOCK_ARGUMENT_BYTES_MAX {
        return Err(CommandError::Text("ERR the key or the owner of the lock is longer than 1 MB"));
    }
    if lease == Lease::Session && key.len() > NAME_BYTES_MAX {
        return Err(CommandError::Text("ERR the key of a session lock is longer than 4096 bytes"));
    }
    Ok(LockRequest { db, key, owner, lease, acquire: mode.unwrap_or(Acquire::Try) })
}

/// Parses the length of a lease, in units of `unit_ms` milliseconds.
fn lease_ms(arg: &[u8], unit_ms: i64) -> Result<i64, CommandError> {
    let ms = args::int(arg)?.checked_mul(unit_ms).filter(|ms| *ms > 0);
    ms.ok_or(CommandError::InvalidExpire("lock"))
}

const LOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))],
        since: "7.2.4",
        summary: "Takes or renews a lock, and returns its fencing token. With BLOCK, waits until the lock is free.",
        complexity: "O(log(N)) where N is the number of clients that wait for the lock.",
        syntax: "key owner lease=<PX milliseconds | EX seconds | SESSION> condition=[XX | BLOCK milliseconds]",
        ..Spec::new("lock", -4, Group::Generic, Flags::WRITE.union(Flags::BLOCKING))
    },
    take_lock,
);

fn take_lock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let request = parse(cx.client.db, cx.args)?;
    if request.lease == Lease::Session {
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE | SessionFlags::SESSION_LOCK);
    }
    if matches!(request.acquire, Acquire::Block(_)) {
        // Otherwise clients whose machine has disappeared get the lock for a whole lease, one after the other.
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE);
    }
    if let Some(token) = cx.engine.take_or_renew_lock(cx.client.session.id, &request)? {
        out.int(token as i64);
        return Ok(Flow::Next);
    }
    if request.acquire != Acquire::Never {
        cx.engine.replica.db_handle(request.db).count_refused_owner(request.key, request.owner);
    }
    match request.acquire {
        Acquire::Block(ttl_ms) if cx.context == Context::Direct => {
            cx.wait_for_lock(&request, ttl_ms);
            Ok(Flow::Blocked)
        }
        _ => {
            out.nil();
            Ok(Flow::Next)
        }
    }
}

/// LOCK renews or waits for a lock that exists. UNLOCK has the default cost.
fn lock_cost(cx: &mut CostContext<'_>) -> Cost {
    let (key, owner) = (cx.args[1], cx.args[2]);
    if !cx.exists(1) {
        return if has_option(&cx.args[3..], &["xx"]) { Cost::RELEASE } else { Cost::GROWTH };
    }
    // A lock from a backup has no token yet. As the first write, LOCK checks the space for that itself, so that the
    // other renewals of a transaction still run.
    let adds_token = cx.has_changed_data
        && cx.keys.state.token(cx.keys.db, key).is_none()
        && holder(&mut cx.keys, key, owner).is_ok_and(|holder| holder == Holder::Owner);
    Cost::RELEASE.adding_if(adds_token, Added::Attribute)
}

const UNLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::DELETE))],
        since: "7.2.4",
        summary: "Releases a lock, or removes an owner from its queue. Returns whether the owner held the lock.",
        syntax: "key owner",
        ..Spec::new("unlock", 3, Group::Generic, Flags::WRITE.union(Flags::FAST))
    },
    unlock,
);

fn unlock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let [_, key, owner] = cx.args[..] else { return Err(cx.arity()) };
    if !is_valid_owner(owner) {
        return Err(INVALID_OWNER);
    }
    let (db, engine) = (cx.client.db, &mut *cx.engine);
    for (call, _) in engine.local.waiters.locks_mut().leave(db, key, owner) {
        engine.end_wait_with(call, |_, out| out.nil());
    }
    let mut keys = engine.replica.db_handle(db);
    let held = matches!(holder(&mut keys, key, owner)?, Holder::Owner | Holder::OwnerInOtherFormat);
    if held {
        engine.release_lock(db, key);
    }
    out.int(held.into());
    Ok(Flow::Next)
}
