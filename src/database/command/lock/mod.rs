//! Reads the holds of a lock, and stores what [`lock`](crate::lock) has decided: changes the keys, and records the
//! events and the effects for the journal. `shared.rs` has what only shared holds need, and `release.rs` ends a hold.

mod release;
mod shared;

pub(crate) use release::{Releasable, apply, releasable, release};
pub(crate) use shared::{allowed_deadline, check_hold_key, is_shared_hold_key, repair_holds};

use crate::base::event::EventClasses;
use crate::base::time::Deadline;
use crate::data_types::value::{EncodingLimits, Hash, Value};
use crate::database::keyspace::{DbHandle, Event, NewDeadline, Renewer, Token};
use crate::lock::format::hold_key::hold_key;
use crate::lock::native::request::{Action, Occupancy};
use crate::lock::{exclusive_owner, fields, has_fields_of};
use crate::protocol::request::ClientId;

use super::CommandError;
use super::args::log_words;

const FIELDS_SET: Event = Event::new(EventClasses::HASH, "hset");

/// The hold that a request wants on each of its keys.
#[derive(Clone, Copy)]
pub(crate) struct Terms<'a> {
    pub(crate) owner: &'a [u8],
    pub(crate) is_shared: bool,
    pub(crate) deadline: Deadline,
    /// The client whose connection keeps the hold.
    pub(crate) session: Option<ClientId>,
    /// [`Renewer::Lock`] or [`Renewer::Placeholder`].
    pub(crate) by: Renewer,
}

/// The holder of a lock, seen from one owner.
#[derive(Clone, Copy)]
enum Holder {
    /// The lock is free: the key is missing.
    None,
    /// This owner, which took the lock exclusively with LOCK.
    Owner,
    /// Anybody else, readers, or this owner in another format.
    Other,
}

/// Compares the holder of the lock `key` with `owner`. Deletes the key if it has expired.
fn holder(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<Holder, CommandError> {
    let Some((value, has_deadline)) = keys.find_value(key) else { return Ok(Holder::None) };
    match value {
        Value::Hash(_) if has_deadline && exclusive_owner(value) == Some(owner) => Ok(Holder::Owner),
        // A client has added a field. The holder must still renew and release, and only a lock of LOCK has a token.
        Value::Hash(_) if has_deadline && has_fields_of(value, owner) => {
            Ok(keys.state.token(keys.db, key).map_or(Holder::Other, |_| Holder::Owner))
        }
        Value::Hash(_) | Value::String(_) if has_deadline => Ok(Holder::Other),
        _ => Err(CommandError::WrongType),
    }
}

#[inline]
fn occupancy_of(holder: Holder, keys: &DbHandle<'_>, key: &[u8], owner: &[u8]) -> Occupancy {
    match holder {
        Holder::None => Occupancy::Free,
        Holder::Owner => Occupancy::Own { is_shared: false },
        Holder::Other => shared::occupancy(keys, key, owner),
    }
}

/// The holds of the lock `key`, seen from `owner`. Deletes the lock, or the hold of `owner`, if it has expired.
///
/// # Errors
/// [`CommandError::WrongType`] if the key holds data: it has no deadline, or is neither a hash nor a string.
#[inline]
pub(crate) fn occupancy(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<Occupancy, CommandError> {
    Ok(current_holds(keys, key, owner)?.1)
}

#[inline]
fn current_holds(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<(Holder, Occupancy), CommandError> {
    loop {
        let holder = holder(keys, key, owner)?;
        let occupancy = occupancy_of(holder, keys, key, owner);
        if matches!(occupancy, Occupancy::Shared(_)) {
            keys.depend_on(&hold_key(key, owner));
        }
        if keys.recorder.output.locks.broken_holds_mut().is_empty() {
            return Ok((holder, occupancy));
        }
        repair_holds(keys);
    }
}

/// Like [`occupancy`], but changes nothing. Data count as an exclusive hold.
pub(crate) fn peek_occupancy(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Occupancy {
    if keys.peek(key).is_none() {
        return Occupancy::Free;
    }
    holder(keys, key, owner).map_or(Occupancy::Exclusive, |holder| occupancy_of(holder, keys, key, owner))
}

/// Takes or renews a hold on the lock `key`; returns its token. The hold must fit.
#[inline]
pub(crate) fn store(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    action: Action,
    terms: &Terms<'_>,
    limits: &EncodingLimits,
) -> u64 {
    if terms.is_shared {
        return shared::store(keys, key, action, terms, limits);
    }
    if action == Action::Take {
        let mut hash = Hash::new();
        let [[owner, count], [mode, kind]] = fields(terms.owner);
        hash.insert(owner, count, limits);
        hash.insert(mode, kind, limits);
        let len = keys.state.db(keys.db).len();
        keys.put(key, Value::Hash(hash), NewDeadline::None);
        assert_eq!(keys.state.db(keys.db).len(), len + 1, "a lock is free before an owner takes it");
        keys.changed(key, FIELDS_SET);
        keys.log(&[b"HSET", key, owner, count, mode, kind]);
    }
    set_lease(keys, key, key, terms)
}

/// Sets the lease of a hold on the lock `key`; returns its token. `lease_key` is the key that has both. If it has no
/// token, for example after RENAME, it gets a new one.
fn set_lease(keys: &mut DbHandle<'_>, lease_key: &[u8], key: &[u8], terms: &Terms<'_>) -> u64 {
    let old = keys.state.token(keys.db, lease_key);
    if terms.session.is_some()
        && old.is_some_and(|token| token.session)
        && let Some(hold) = keys.state.session_hold(keys.db, lease_key)
        && let Some(Some(deadline)) = keys.deadline(lease_key)
    {
        keys.state.locks.sessions_mut().adopt(hold, deadline, keys.now);
    }
    set_deadline(keys, lease_key, terms.deadline, if terms.is_shared { Renewer::Holder } else { terms.by });
    let number = old.map_or_else(|| keys.next_lock_token(key), |token| token.number);
    let token = Token { number, session: terms.session.is_some() };
    if old != Some(token) {
        keys.set_token(lease_key, token);
    }
    if let Some(client) = terms.session {
        add_to_session(keys, lease_key, client);
    }
    number
}

fn set_deadline(keys: &mut DbHandle<'_>, key: &[u8], deadline: Deadline, by: Renewer) {
    keys.set_deadline_by(key, deadline, by);
    keys.changed(key, Event::new(EventClasses::GENERIC, "expire"));
    if keys.recorder.is_recording() {
        log_words(&[b"PEXPIREAT", key], deadline, |words| keys.log(words));
    }
}

fn add_to_session(keys: &mut DbHandle<'_>, key: &[u8], client: ClientId) {
    let hold = keys.state.session_hold(keys.db, key).expect("the key has just got such a token");
    keys.state.locks.sessions_mut().add_hold(hold, client, keys.now);
}

/// Deletes a lock or a hold key, if it exists.
pub(crate) fn delete(keys: &mut DbHandle<'_>, key: &[u8]) {
    if keys.delete(key) {
        keys.log(&[b"DEL", key]);
    }
}

/// Logs the present lease of a session lock, for a command that is about to pass it to another key or to remove the
/// token. A session extends its locks without entries, so the log has an older deadline.
pub(super) fn log_session_lease(keys: &mut DbHandle<'_>, key: &[u8]) {
    if keys.state.token(keys.db, key).is_some_and(|token| token.session)
        && let Some(Some(deadline)) = keys.deadline(key)
    {
        log_words(&[b"PEXPIREAT", key], deadline, |words| keys.recorder.log_before_command(keys.db, words));
    }
}
