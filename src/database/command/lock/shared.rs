//! Stores [shared holds](crate::lock::format::readers), and keeps the hash of a lock and its hold keys in agreement.
//!
//! A hold has two parts: a field in the hash of the lock, and a *hold key* with its lease. An expiry or any command can
//! remove one of them. The keyspace then reports a [`BrokenHold`], and [`repair_holds`] removes the other part.
//!
//! Invariant: the hash does not expire before a hold of LOCK. Its deadline is at least that of each such hold, and each
//! session that keeps a hold keeps the hash, too. The deadline may be later: the end of the last hold deletes the hash.

use super::release::apply;
use super::{FIELDS_SET, Terms, add_to_session, delete, set_deadline, set_lease};
use crate::base::event::EventClasses;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{EncodingLimits, Hash, StringValue, Value};
use crate::database::command::CommandError;
use crate::database::keyspace::{BrokenHold, DbHandle, Event, HoldPart, NewDeadline, Renewer, Token};
use crate::lock::format::hold_key::{SharedHolder, hold_key};
use crate::lock::format::readers::{self, SHARED_MODE, admits_readers, as_shared};
use crate::lock::native::request::{Action, Occupancy};

/// What has the name of a hold key.
#[derive(PartialEq, Eq)]
enum HoldKey {
    Missing,
    /// A string with a deadline that names the lock.
    Ours,
    Foreign,
}

fn find_hold_key(keys: &DbHandle<'_>, key: &[u8], owner: &[u8]) -> HoldKey {
    let name = hold_key(key, owner);
    let Some(value) = keys.peek(&name) else { return HoldKey::Missing };
    let is_ours = SharedHolder::ours(&name, value).is_some_and(|reader| reader.key == key);
    if is_ours && keys.state.deadline_of(keys.db, &name).is_some() { HoldKey::Ours } else { HoldKey::Foreign }
}

/// The holds of a lock that exists, and that `owner` has not taken exclusively with LOCK.
pub(super) fn occupancy(keys: &DbHandle<'_>, key: &[u8], owner: &[u8]) -> Occupancy {
    // The deadline of a field could end a hold before its lease.
    let shared = keys.peek(key).and_then(as_shared).filter(|hash| !hash.has_deadlines());
    let Some(hash) = shared else { return Occupancy::Exclusive };
    let has_field = hash.contains(owner);
    if has_field && find_hold_key(keys, key, owner) == HoldKey::Ours {
        Occupancy::Own { is_shared: true }
    } else if keys.peek(key).is_some_and(admits_readers) {
        Occupancy::Shared(hash.len() - 1 - usize::from(has_field))
    } else {
        Occupancy::Exclusive
    }
}

/// Checks that `owner` can have a hold key for the lock `key`.
///
/// # Errors
/// Another key has that name.
pub(crate) fn check_hold_key(keys: &DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<(), CommandError> {
    const FOREIGN: &str = "ERR another key has the name that this shared hold needs; use another owner";
    if find_hold_key(keys, key, owner) == HoldKey::Foreign { Err(CommandError::Text(FOREIGN)) } else { Ok(()) }
}

/// Takes or renews a shared hold; returns its token.
pub(super) fn store(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    action: Action,
    terms: &Terms<'_>,
    limits: &EncodingLimits,
) -> u64 {
    let name = hold_key(key, terms.owner);
    if action == Action::Take {
        create_hold(keys, key, &name, terms, limits);
    }
    let number = set_lease(keys, &name, key, terms);

    // The hash must last as long as its longest hold.
    let old = keys.deadline(key).flatten().map_or(terms.deadline.at, |old| old.at);
    set_deadline(keys, key, server_deadline(old.max(terms.deadline.at)), terms.by);

    // The token of the hash is no fencing token. It marks the hash, and lets sessions keep it.
    let old = keys.state.token(keys.db, key);
    let is_first_session = terms.session.is_some() && old.is_some_and(|old| !old.session);
    if old.is_none() || is_first_session {
        keys.set_token(key, Token { number: old.map_or(number, |old| old.number), session: terms.session.is_some() });
    }
    if let Some(client) = terms.session {
        add_to_session(keys, key, client);
    }
    number
}

/// Stores the two parts of a hold, still without a lease: its field in the hash `key`, and the hold key `name`.
fn create_hold(keys: &mut DbHandle<'_>, key: &[u8], name: &[u8], terms: &Terms<'_>, limits: &EncodingLimits) {
    // A hold key without a field may be left from a backup. The new hold must not get its token. The deletion reports a
    // broken hold, whose repair would remove the new field if it came later.
    delete(keys, name);
    repair_holds(keys);

    let [mode, read] = SHARED_MODE;
    let hash = keys.write_or_create::<Hash>(key).expect("the hold fits the lock");
    let is_first = hash.insert(mode, read, limits);
    hash.insert(terms.owner, b"1", limits);
    keys.changed(key, FIELDS_SET);
    keys.log(&[b"HSET", key, mode, read, terms.owner, b"1"]);

    // The keyspace counts only the first grant, which creates the lock.
    if !is_first && matches!(terms.by, Renewer::Lock) {
        keys.report(|events| events.joined(key));
    }

    keys.put(name, Value::String(StringValue::new(key)), NewDeadline::None);
    keys.changed(name, Event::new(EventClasses::STRING, "set"));
    keys.log(&[b"SET", name, key]);
}

/// A deadline that a step of the wall clock does not move, like those of the holds.
pub(super) fn server_deadline(at: Millis) -> Deadline {
    Deadline { at, wall: false }
}

/// Removes both parts of a hold.
pub(super) fn release(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) {
    delete(keys, &hold_key(key, owner));
    remove_field(keys, key, owner);

    // The keyspace has reported the hold as broken when its first part went, but nothing is left to repair.
    let db = keys.db;
    keys.recorder
        .output
        .locks
        .broken_holds_mut()
        .retain(|hold| (hold.db, &*hold.key, &*hold.owner) != (db, key, owner));
}

/// Removes the other part of each hold that has lost its field or its hold key.
#[cold]
pub(crate) fn repair_holds(keys: &mut DbHandle<'_>) {
    let selected = keys.db;
    while let Some(BrokenHold { db, key, owner, lost }) = keys.recorder.output.locks.broken_holds_mut().pop() {
        keys.db = db;
        let has_field = keys.peek(&key).and_then(as_shared).is_some_and(|hash| hash.contains(&owner));
        match lost {
            HoldPart::HoldKey => remove_field(keys, &key, &owner),
            // That reports the hold again, without its hold key.
            HoldPart::Field if !has_field && keys.state.shared_hold(db, &key, &owner).is_some() => {
                delete(keys, &hold_key(&key, &owner));
            }
            HoldPart::Field => {}
        }
    }
    keys.db = selected;
}

/// Removes the field of a hold that has ended. The remaining holds decide when the hash ends.
fn remove_field(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) {
    keys.depend_on(key);
    if let Some(lock) = keys.peek_lock(key).filter(|lock| as_shared(lock.item.value).is_some()) {
        let changes = readers::leave(lock, owner);
        apply(keys, key, changes);
    }
}

/// Whether the key has the lease of a hold of LOCK .. SHARED. Only LOCK changes that lease: Redisson's watchdog would
/// shorten it, or keep the hold of a dead owner.
pub(crate) fn is_shared_hold_key(keys: &DbHandle<'_>, key: &[u8]) -> bool {
    keys.state.lock_of_hold_key(keys.db, key).is_some()
}

/// The deadline that EXPIRE gives to a key instead of `wanted`, so that it changes no shared hold; `None` if it must
/// leave the key as it is.
#[cold]
pub(crate) fn allowed_deadline(keys: &DbHandle<'_>, key: &[u8], wanted: Deadline) -> Option<Deadline> {
    if keys.state.token(keys.db, key).is_none() {
        return Some(wanted);
    }
    if is_shared_hold_key(keys, key) {
        return None;
    }
    let longest = keys.state.shared_holds(keys.db, key).map(|hold| hold.deadline.at).max();
    // A hold lasts through the millisecond of its deadline, but EXPIRE deletes a key with that deadline.
    Some(longest.map_or(wanted, |longest| server_deadline(wanted.at.max(longest).max(Millis(keys.now.0 + 1)))))
}
