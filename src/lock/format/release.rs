//! [`Release`]: what ending one hold changes.

use super::{Lock, hold_key, readers};
use crate::base::time::Millis;

/// One step of a release.
#[derive(PartialEq, Eq)]
pub(crate) enum Change {
    /// Deletes the key of the lock, which wakes all who wait for it.
    DeleteLock,
    DeleteHoldKey(Vec<u8>),
    /// Removes these fields from the hash of the lock. Others remain.
    RemoveFields(Vec<Vec<u8>>),
    SetField([&'static [u8]; 2]),
    /// Lets the lock end with the longest of the remaining leases.
    ExpireAt(Millis),
    /// Removes a member from a sorted set.
    RemoveMember {
        key: Vec<u8>,
        member: Vec<u8>,
    },
    /// Removes the first such element from a list.
    RemoveElement {
        key: Vec<u8>,
        element: Vec<u8>,
    },
    /// Pushes an element onto a new list that soon expires, for a waiter that is blocked on it.
    Signal(Vec<u8>),
    /// Wakes the waiters although the key remains, because some of them can enter now.
    Wake,
}

pub(crate) struct Release {
    /// In the order in which they must be made.
    pub(crate) changes: Vec<Change>,
    /// False if no key that stands for the hold is deleted, so that only the caller can report its end.
    pub(crate) deletes_hold: bool,
}

impl Release {
    pub(crate) fn new(lock: Lock<'_>, changes: Vec<Change>) -> Self {
        let is_hold = lock.item.lease.has_begun() && readers::as_shared(lock.item.value).is_none();
        let deletes_hold = changes.iter().any(|change| match change {
            Change::DeleteLock => is_hold,
            Change::RemoveMember { .. } => is_hold && lock.item.value.len() == 1,
            Change::DeleteHoldKey(name) => hold_key::is_hold_key(name),
            _ => false,
        });
        Self { changes, deletes_hold }
    }
}
