//! Ends a hold for UNLOCK. For a hold of another library, its [format](crate::lock::format) says what to change.

use super::{FIELDS_SET, Holder, current_holds, delete, set_deadline, shared};
use crate::base::event::EventClasses;
use crate::base::time::Millis;
use crate::data_types::value::{EncodingLimits, Hash, List, SortedSet};
use crate::database::command::CommandError;
use crate::database::keyspace::{DbHandle, Event, Renewer, Token};
use crate::lock::format::{Change, Release};
use crate::lock::native::request::Occupancy;
use crate::lock::recognition::judge::may_have_owner;

const FIELDS_REMOVED: Event = Event::new(EventClasses::HASH, "hdel");

/// How long the list of a [`Change::Signal`] lasts, as in the library.
const SIGNAL_MS: i64 = 1000;

/// A hold that UNLOCK can release.
pub(crate) enum Releasable {
    /// The owner has taken the lock with LOCK.
    Lock,
    SharedHold,
    OtherFormat(Release),
}

impl Releasable {
    /// Whether the caller must wake the clients that wait on a channel, because the key of the lock remains.
    pub(crate) fn needs_wakeups(&self) -> bool {
        matches!(self, Self::OtherFormat(release) if release.changes.contains(&Change::Wake))
    }
}

/// What UNLOCK would release; `None` if `owner` does not hold the lock `key`.
///
/// # Errors
/// As [`occupancy`](super::occupancy), except for a lock in another format.
#[inline]
pub(crate) fn releasable(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    owner: &[u8],
) -> Result<Option<Releasable>, CommandError> {
    match current_holds(keys, key, owner) {
        Ok((Holder::None, _)) => Ok(None),
        Ok((Holder::Owner, _)) => Ok(Some(Releasable::Lock)),
        Ok((_, Occupancy::Own { is_shared: true })) => Ok(Some(Releasable::SharedHold)),
        other => releasable_in_other_format(keys, key, owner, other.err()),
    }
}

#[inline(never)]
fn releasable_in_other_format(
    keys: &DbHandle<'_>,
    key: &[u8],
    owner: &[u8],
    error: Option<CommandError>,
) -> Result<Option<Releasable>, CommandError> {
    let Some(lock) = keys.peek_lock(key) else { return Ok(None) };
    if !may_have_owner(lock, keys.recorder.locks.names()) {
        return error.map_or(Ok(None), Err);
    }
    Ok(lock.release(owner).map(Releasable::OtherFormat))
}

/// Releases the hold of `owner` on the lock `key`.
#[inline]
pub(crate) fn release(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8], hold: Releasable) {
    match hold {
        Releasable::Lock => delete(keys, key),
        Releasable::SharedHold => shared::release(keys, key, owner),
        Releasable::OtherFormat(Release { changes, deletes_hold }) => {
            if !deletes_hold {
                keys.report(|events| events.owner_removed(key, owner));
            }
            apply(keys, key, changes);
        }
    }
}

/// Makes these changes to the lock `key`, and logs them as the commands that every release knows.
pub(crate) fn apply(keys: &mut DbHandle<'_>, key: &[u8], changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::DeleteLock => delete(keys, key),
            Change::DeleteHoldKey(name) => delete(keys, &name),
            Change::RemoveFields(fields) => remove_fields(keys, key, &fields),
            Change::SetField([field, value]) => {
                let Ok(Some(hash)) = keys.write_as::<Hash>(key) else { continue };
                hash.insert(field, value, &EncodingLimits::default());
                keys.changed(key, FIELDS_SET);
                keys.log(&[b"HSET", key, field, value]);
            }
            Change::ExpireAt(end) => {
                // No hold of LOCK remains, so no session keeps the hash any more.
                set_deadline(keys, key, shared::server_deadline(end), Renewer::Anyone);
                if let Some(token) = keys.state.token(keys.db, key).filter(|token| token.session) {
                    keys.set_token(key, Token { session: false, ..token });
                }
            }
            Change::RemoveMember { key, member } => {
                if keys.write_as::<SortedSet>(&key).is_ok_and(|set| set.is_some_and(|set| set.remove(&member))) {
                    log_removal(keys, Event::new(EventClasses::SORTED_SET, "zrem"), &[b"ZREM", &key, &member]);
                }
            }
            Change::RemoveElement { key, element } => {
                let Ok(Some(list)) = keys.write_as::<List>(&key) else { continue };
                if list.remove_from_front(&element, 1) > 0 {
                    log_removal(keys, Event::new(EventClasses::LIST, "lrem"), &[b"LREM", &key, b"1", &element]);
                }
            }
            Change::Signal(key) if !keys.exists(&key) => {
                keys.write_or_create::<List>(&key).expect("the key is missing").push_front(b"1");
                keys.changed(&key, Event::new(EventClasses::LIST, "lpush"));
                keys.log(&[b"LPUSH", &key, b"1"]);
                set_deadline(keys, &key, shared::server_deadline(Millis(keys.now.0 + SIGNAL_MS)), Renewer::Anyone);
            }
            Change::Signal(_) | Change::Wake => {}
        }
    }
}

fn remove_fields(keys: &mut DbHandle<'_>, key: &[u8], fields: &[Vec<u8>]) {
    let Ok(Some(hash)) = keys.write_as::<Hash>(key) else { return };
    let removed: Vec<_> = fields.iter().map(Vec::as_slice).filter(|field| hash.remove(field)).collect();
    if !removed.is_empty() {
        keys.fields_removed(key, &removed);
        log_removal(keys, FIELDS_REMOVED, &[&[b"HDEL", key], &removed[..]].concat());
    }
}

/// Finishes a removal of elements, which `effect` repeats.
fn log_removal(keys: &mut DbHandle<'_>, event: Event, effect: &[&[u8]]) {
    keys.changed(effect[1], event);
    keys.log(effect);
    keys.remove_if_empty(effect[1]);
}
