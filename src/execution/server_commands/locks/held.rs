//! [`Held`]: the holders of a key, without the names that a user may not see.

use super::readable::ShowsOwner;
use crate::database::keyspace::HeldLock;
use crate::lock::view::digest::digest;
use crate::lock::view::shown::ShownHolders;

/// A key that has holders, as one user may see it.
pub(super) struct Held<'a> {
    pub(super) lock: HeldLock<'a>,
    pub(super) holders: ShownHolders,
}

impl<'a> Held<'a> {
    /// `None` if the key is data.
    pub(super) fn of(lock: HeldLock<'a>, shows_owner: impl ShowsOwner) -> Option<Self> {
        let mut holders = lock.holders()?;
        if !shows_owner(lock.key, holders.first_owner(), holders.source) {
            holders.owners.iter_mut().for_each(|(owner, _)| *owner = digest(owner).into_bytes());
        }
        Some(Self { lock, holders })
    }
}
