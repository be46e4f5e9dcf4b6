//! LOCK, UNLOCK and their forms for several keys. [`lock`](crate::lock) has their rules; `driver.rs` passes events to
//! it and carries out its decisions, and `wakeups.rs` sends its messages to the clients of other libraries.
//! `deadlocks.rs` runs the search for deadlocks, `places.rs` logs long waits, `invitations.rs` serves the channels of
//! QUEUE, `revoke.rs` has LOCKREVOKE, `forced.rs` has the releases of operators, and `check.rs` has the commands that
//! only read. `turns.rs` orders the attempts on a hot lock of Redisson, `sweep.rs` judges all keys again, and
//! `breaks.rs` reports when requests or replies may have been lost. `dead_waiters.rs` tends fair locks.

mod breaks;
mod check;
mod dead_waiters;
mod deadlocks;
mod driver;
mod forced;
#[cfg(test)]
pub(super) mod invariants;
mod invitations;
mod parse;
mod places;
mod revoke;
mod sweep;
#[cfg(test)]
mod tests;
mod turns;
mod wakeups;
mod watchdog;

pub(super) use check::check_queued_locks;
pub(super) use dead_waiters::DeadWaiterSearch;
pub(super) use deadlocks::DeadlockSearch;
pub(super) use sweep::Sweep;
pub(crate) use sweep::{SCAN_PAUSE_MS, scan_slice};

use super::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::database::command::cost::{Added, Cost, CostContext};
use crate::database::command::lock::Releasable;
use crate::database::command::{Access, Flags, Group, KeySpec, Spec, lock};
use crate::execution::session::SessionFlags;
use crate::lock::format::hold_key::hold_key;
use crate::lock::is_valid_owner;
use crate::lock::native::request::{Acquire, Action, Lease, LockRequest, Occupancy};
use crate::protocol::reply::Sink;
use parse::Form;

pub(crate) const COMMANDS: &[ServerCommand] =
    &[LOCK, UNLOCK, MLOCK, MUNLOCK, revoke::LOCKREVOKE, check::LOCKCHECK, check::LOCKWATCH];

const TAKES: Access = Access::RW.union(Access::ACCESS).union(Access::UPDATE);
const RELEASES: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);

const LOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, TAKES)],
        since: "7.2.4",
        summary: "Takes or renews a lock, and returns its fencing token. With BLOCK, waits until the lock is free. \
                  With QUEUE, a message announces the turn of the owner.",
        syntax: "key owner lease=<PX milliseconds | EX seconds | SESSION> \
                 condition=[XX | BLOCK milliseconds | QUEUE milliseconds channel] \
                 sharing=[SHARED [LIMIT count]] [NODEADLOCK] [FINAL]",
        cost: Some(|cx| lock_cost(cx, Form::OneKey)),
        ..Spec::new("lock", -4, Group::Generic, Flags::WRITE.union(Flags::BLOCKING))
    },
    |cx, out| take_locks(cx, out, Form::OneKey),
);

const MLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::counted(1, TAKES)],
        since: "7.2.4",
        summary: "Takes or renews several locks, all or none, and returns their fencing tokens.",
        syntax: "numkeys key [key ...] owner lease=<PX milliseconds | EX seconds | SESSION> \
                 condition=[XX | BLOCK milliseconds | QUEUE milliseconds channel] \
                 sharing=[SHARED [LIMIT count]] [NODEADLOCK] [FINAL]",
        cost: Some(|cx| lock_cost(cx, Form::CountedKeys)),
        ..Spec::new("mlock", -5, Group::Generic, Flags::WRITE.union(Flags::BLOCKING).union(Flags::MOVABLEKEYS))
    },
    |cx, out| take_locks(cx, out, Form::CountedKeys),
);

fn take_locks(cx: &mut ServerContext<'_>, out: &mut dyn Sink, form: Form) -> ServerResult {
    let request = parse::request(form, cx.client.db, cx.args)?;
    if request.lease == Lease::Session {
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE | SessionFlags::SESSION_LOCK);
    }
    if matches!(request.acquire, Acquire::Block(_)) {
        // Otherwise clients whose machine has disappeared get the lock for a whole lease, one after the other.
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE);
    }
    // With FINAL, the holder has finished.
    if !cx.engine.local.config.lock_max_hold.is_empty() && !parse::is_final(&request, cx.args) {
        revoke::revoke_overdue_holds(cx, &request)?;
    }
    if cx.engine.take_or_renew_locks(cx.client.session.id, &request, form, out)? {
        if parse::is_final(&request, cx.args) {
            note_final_leases(cx, &request);
        }
        return Ok(Flow::Next);
    }
    let mut database = cx.engine.dataset.db_handle(request.db);
    if request.acquire == Acquire::Never {
        request.keys.iter().for_each(|key| database.report(|events| events.owner_missing(key, request.owner)));
    } else {
        request.keys.iter().for_each(|key| database.report(|events| events.attempted(key, request.owner)));
        cx.engine.check_refusal(cx.client, cx.args, &request)?;
        count_refusal(cx, &request);
    }
    match request.acquire {
        Acquire::Block(ttl_ms) if cx.context == Context::Direct => {
            cx.wait_for_locks(&request, ttl_ms);
            return Ok(Flow::Blocked);
        }
        Acquire::Queue { ttl_ms, channel } => cx.engine.enqueue(cx.client.session.id, &request, channel, ttl_ms)?,
        _ => {}
    }
    out.nil();
    Ok(Flow::Next)
}

#[cold]
fn note_final_leases(cx: &mut ServerContext<'_>, request: &LockRequest<'_>) {
    let mut database = cx.engine.dataset.db_handle(request.db);
    for key in request.keys {
        database.note_final_lease(key);
        if request.mode.is_shared() {
            database.note_final_lease(&hold_key(key, request.owner));
        }
    }
}

fn count_refusal(cx: &mut ServerContext<'_>, &LockRequest { db, keys, owner, .. }: &LockRequest<'_>) {
    let mut database = cx.engine.dataset.db_handle(db);
    for key in keys {
        if keys.len() == 1 || !matches!(lock::peek_occupancy(&mut database, key, owner), Occupancy::Own { .. }) {
            database.count_refused_owner(key, owner);
        }
    }
}

/// A request adds data if it may create a hold now. One that waits for a lock is checked when it gets it.
fn lock_cost(cx: &mut CostContext<'_>, form: Form) -> Cost {
    let Ok(LockRequest { db, keys, owner, mode, acquire, .. }) = parse::request(form, cx.keys.db, cx.args) else {
        return Cost::RELEASE;
    };
    let mut adds_token = false;
    for key in keys {
        match mode.action(lock::peek_occupancy(&mut cx.keys, key, owner)) {
            Some(Action::Take) if acquire != Acquire::Never => return Cost::GROWTH,
            // A lock from a backup has no token yet. As the first write, LOCK checks the space for that itself, so
            // that the other renewals of a transaction still run.
            Some(Action::Renew) if cx.has_changed_data => {
                adds_token |= cx.keys.state.token(db, key).is_none()
                    || mode.is_shared() && cx.keys.state.token(db, &hold_key(key, owner)).is_none();
            }
            _ => {}
        }
    }
    Cost::RELEASE.adding_if(adds_token, Added::Attribute)
}

const UNLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, RELEASES)],
        since: "7.2.4",
        summary: "Releases a lock, or removes an owner from its queue. Returns whether the owner held the lock. \
                  With HOLD, releases only the hold to which LOCKS GET has given this identity. With ABSENT, removes \
                  only a waiter of a fair lock for which nobody listens.",
        syntax: "key owner condition=[HOLD identity | ABSENT]",
        ..Spec::new("unlock", -3, Group::Generic, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| if cx.args.len() == 3 { unlock(cx, out, Form::OneKey) } else { forced::unlock(cx, out) },
);

const MUNLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::counted(1, RELEASES)],
        since: "7.2.4",
        summary: "Releases several locks, or removes an owner from their queues. Returns how many the owner held.",
        syntax: "numkeys key [key ...] owner",
        ..Spec::new("munlock", -4, Group::Generic, Flags::WRITE.union(Flags::MOVABLEKEYS))
    },
    |cx, out| unlock(cx, out, Form::CountedKeys),
);

fn unlock(cx: &mut ServerContext<'_>, out: &mut dyn Sink, form: Form) -> ServerResult {
    let (keys, owner) = parse::release(form, cx.args)?;
    let (db, engine) = (cx.client.db, &mut *cx.engine);
    if keys.len() > 1 {
        // After an error, nothing may have changed.
        keys.iter().try_for_each(|key| lock::releasable(&mut engine.dataset.db_handle(db), key, owner).map(drop))?;
    }
    let mut released = 0;
    for key in keys {
        if let Some(calls) = engine.local.waiters.locks_mut().leave(db, key, owner) {
            calls.into_iter().for_each(|call| engine.end_wait_with(call, |_, out| out.nil()));
            engine.view_mut().queue_left(db, key, owner);
        }
        let hold = lock::releasable(&mut engine.dataset.db_handle(db), key, owner)?;
        released += i64::from(hold.is_some());
        match hold {
            Some(hold @ Releasable::OtherFormat(_)) => engine.force_release(db, key, owner, hold),
            Some(hold) => lock::release(&mut engine.begin_release(db, key), key, owner, hold),
            None if !is_valid_owner(owner) => return Err(parse::INVALID_OWNER),
            None => engine.dataset.db_handle(db).report(|events| events.owner_missing(key, owner)),
        }
    }
    out.int(released);
    Ok(Flow::Next)
}
