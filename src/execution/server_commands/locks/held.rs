//! [`Held`]: the holds of a key, without the names that a user may not see.

use crate::lock::format::{Hold, Lock};
use crate::lock::view::digest::digest;
use crate::lock::{is_revoked, shorten_owner};

/// A key that counts as a lock, as one user may see it.
pub(super) struct Held<'a> {
    pub(super) lock: Lock<'a>,
    pub(super) kind: &'static str,
    /// Oldest first. Empty if the format names no owner.
    pub(super) holds: Vec<Hold<'a>>,
    hides_owners: bool,
}

impl<'a> Held<'a> {
    /// `None` if the key is data.
    pub(super) fn of(lock: Lock<'a>, may_read: bool) -> Option<Self> {
        let kind = lock.shown_format()?.name(lock.item.value);
        Some(Self { lock, kind, holds: lock.holds(), hides_owners: !may_read })
    }

    /// `None` for a revoked hold, whose placeholder has a token that no client has ever got.
    pub(super) fn token(&self, hold: &Hold<'_>) -> Option<i64> {
        self.lock.token(&hold.owner).filter(|_| !is_revoked(&hold.owner))
    }

    pub(super) fn shown_owner(&self, hold: &Hold<'_>) -> Vec<u8> {
        let owner = shorten_owner(&hold.owner);
        if self.hides_owners { digest(&owner).into_bytes() } else { owner }
    }
}
