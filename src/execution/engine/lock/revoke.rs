//! LOCKREVOKE: replaces a hold by a [placeholder](crate::lock::native::revocation) that lasts for the rest of its
//! lease. LOCK does the same to a hold that has reached its [maximum](crate::lock::leases::max_hold).

use super::parse::INVALID_OWNER;
use super::{RELEASES, note_final_leases};
use crate::base::time::Deadline;
use crate::database::command::args::is;
use crate::database::command::cost::{Added, Cost};
use crate::database::command::lock::{self, Releasable, Terms};
use crate::database::command::{CommandError, Flags, Group, KeySpec, Spec};
use crate::database::dataset::Dataset;
use crate::database::keyspace::{DbHandle, Renewer};
use crate::execution::engine::commands::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::engine::quota::LockChange;
use crate::lock::format::Keys;
use crate::lock::format::hold_key::hold_key;
use crate::lock::is_valid_owner;
use crate::lock::leases::hold_end::EndReason;
use crate::lock::native::request::{Acquire, Action, Lease, LockRequest, Mode, Occupancy};
use crate::lock::native::revocation::{NOT_REVOCABLE, is_held_by_others, is_revoked, placeholder};
use crate::protocol::reply::Sink;

pub(super) const LOCKREVOKE: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, RELEASES)],
        since: "7.2.4",
        summary: "Ends the hold of an owner, whose renewals then fail, and keeps the lock taken for the rest of its \
                  lease. Returns that time in milliseconds. With HOLD, revokes only the hold to which LOCKS GET has \
                  given this identity.",
        syntax: "key owner [HOLD identity]",
        // It must run whenever the holder can renew. It adds a few bytes, once for each hold.
        cost: Some(|_| Cost::RELEASE.adding_if(true, Added::Attribute)),
        ..Spec::new("lockrevoke", -3, Group::Generic, Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    },
    revoke,
);

/// A lease of LOCK.
#[derive(Clone, Copy)]
struct Hold {
    deadline: Deadline,
    is_shared: bool,
}

impl Hold {
    /// The key that has the lease of this hold of `owner` on the lock `key`.
    fn item(self, key: &[u8], owner: &[u8]) -> Vec<u8> {
        if self.is_shared { hold_key(key, owner).to_vec() } else { key.to_vec() }
    }
}

fn revoke(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let key = cx.args[1];
    let owner = &match cx.args[2..] {
        [owner] if is_valid_owner(owner) => owner.to_vec(),
        [_] => return Err(INVALID_OWNER),
        [owner, word, id] if is(word, "hold") => cx.engine.owner_of_shown_hold(cx.client.db, key, owner, id)?,
        _ => return Err(CommandError::Syntax),
    };
    match revoke_hold(cx, key, owner, None)? {
        Some(left_ms) => out.int(left_ms),
        None => out.nil(),
    }
    Ok(Flow::Next)
}

/// Revokes the overdue holds that `request` would renew. It then finds them taken, as after LOCKREVOKE.
#[inline(never)]
pub(super) fn revoke_overdue_holds(cx: &mut ServerContext<'_>, request: &LockRequest<'_>) -> Result<(), CommandError> {
    for key in request.keys {
        let mut database = cx.engine.dataset.db_handle(request.db);
        // A session lock cannot be revoked, and LOCK has its own errors for the other keys.
        let Ok(Some(hold)) = find_hold(&mut database, key, request.owner) else { continue };
        if database.is_overdue(key, &hold.item(key, request.owner)) {
            revoke_hold(cx, key, request.owner, Some(EndReason::MaxHold))?;
        }
    }
    Ok(())
}

/// Returns for how long the placeholder keeps the lock taken; `None` if `owner` has neither a hold nor a placeholder.
fn revoke_hold(
    cx: &mut ServerContext<'_>,
    key: &[u8],
    owner: &[u8],
    reason: Option<EndReason>,
) -> Result<Option<i64>, CommandError> {
    let (db, placeholder) = (cx.client.db, placeholder(owner));
    let mut database = cx.engine.dataset.db_handle(db);
    let hold = find_hold(&mut database, key, owner)?.filter(|_| !is_revoked(owner));
    let earlier = find_hold(&mut database, key, &placeholder)?;

    // An owner that has shared the lock again gets one placeholder for both holds.
    let Some(longest) = hold.into_iter().chain(earlier).max_by_key(|hold| hold.deadline.at) else { return Ok(None) };
    let (Hold { deadline, is_shared }, left_ms) = (longest, longest.deadline.at.since(database.now));
    let Some(hold) = hold else { return Ok(Some(left_ms)) };

    if is_shared {
        lock::check_hold_key(&database, key, &placeholder)?;
    }
    let request = LockRequest {
        db,
        keys: &[key],
        owner: &placeholder,
        mode: if is_shared { Mode::SHARED } else { Mode::Exclusive },
        lease: Lease::Ms(left_ms),
        acquire: Acquire::Granted,
        refuses_deadlock: false,
    };
    cx.engine.check_lock_change(LockChange::Renew { adds_connection: false }, &request)?;

    let Dataset { state, recorder, limits, now, .. } = &mut cx.engine.dataset;
    if reason.is_some() {
        state.note_hold(db, &hold.item(key, owner), |note| note.end_reason = reason);
    }
    let lease_of = |key: &[u8]| Some(state.stored(db, key)?.lease);
    let leases = [
        (key, lease_of(key)),
        (&hold_key(key, &placeholder)[..], lease_of(&hold_key(key, owner)).filter(|_| is_shared)),
    ];

    // The queue is served after the command, so it never sees the lock between these two steps.
    let mut database = state.db_handle(recorder, db, *now);
    lock::release(&mut database, key, owner, if is_shared { Releasable::SharedHold } else { Releasable::Lock });
    let action = if earlier.is_some() { Action::Renew } else { Action::Take };
    let terms = Terms { owner: &placeholder, is_shared, deadline, session: None, by: Renewer::Placeholder };
    lock::store(&mut database, key, action, &terms, limits);

    // The view keeps showing the holder, which the operator may have to stop.
    for (key, lease) in leases.into_iter().filter_map(|(key, lease)| Some((key, lease?))) {
        state.inherit_hold(db, key, lease);
    }
    if reason == Some(EndReason::MaxHold) {
        state.note_hold(db, &longest.item(key, &placeholder), |note| note.replaces_overdue_hold = true);
    }
    note_final_leases(cx, &request);
    Ok(Some(left_ms))
}

/// `None` if `owner` certainly does not hold the lock `key`. Deletes its hold if that has expired.
///
/// # Errors
/// The key is no lock of LOCK, or `owner` holds it with a session or with another library.
fn find_hold(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<Option<Hold>, CommandError> {
    let occupancy = lock::occupancy(keys, key, owner).map_err(|_| CommandError::Text(NOT_REVOCABLE))?;
    if let Occupancy::Own { is_shared } = occupancy
        && let Some(deadline) = keys.state.revocable_lease(keys.db, key, owner)
    {
        return Ok(Some(Hold { deadline, is_shared }));
    }
    match keys.peek(key) {
        Some(value) if !is_held_by_others(value, owner) => Err(CommandError::Text(NOT_REVOCABLE)),
        _ => Ok(None),
    }
}
