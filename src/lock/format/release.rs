//! [`Release`]: what ending one hold changes.

use super::{Kind, Lock, readers, symfony};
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
    pub(super) fn new(lock: Lock<'_>, changes: Vec<Change>) -> Self {
        let is_hold = lock.item.lease.has_begun() && readers::as_shared(lock.item.value).is_none();
        let deletes_hold = changes.iter().any(|change| match change {
            Change::DeleteLock => is_hold,
            Change::DeleteHoldKey(name) => readers::is_hold_key(name),
            _ => false,
        });
        Self { changes, deletes_hold }
    }
}

/// The words before the key and the owner in the request that releases a hold. `kind` is the name of its format in the
/// replies of LOCKS. The reply is 1 if the hold was released, and otherwise 0.
pub(crate) fn release_command(kind: &[u8]) -> &'static [&'static [u8]] {
    match symfony::EXCLUSIVE.kind {
        Kind::Other(name) if name.as_bytes() == kind => &[b"EVAL", symfony::RELEASE_SCRIPT, b"1"],
        _ => &[b"UNLOCK"],
    }
}
