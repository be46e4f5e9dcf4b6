//! [`OwnerSource`]: whether the owner of a key may be data.

use crate::lock::format::redisson::is_redisson_owner;
use crate::lock::format::{Content, Lock};

/// Where the name of an owner comes from. The log and the metrics show only [`OwnerSource::Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerSource {
    /// A request or a format that only locks have.
    Lock,
    /// The value of a string, or an element of a collection that may be data.
    Value,
}

impl OwnerSource {
    pub(crate) fn of(lock: Lock<'_>) -> Self {
        if lock.format().is_none_or(|format| matches!(format.content, Content::OnlyLocks)) {
            Self::Lock
        } else {
            Self::Value
        }
    }
}

/// Whether `owner` may release its own lock with a script that does not name it. Some frameworks release each lock with
/// Redisson's `forceUnlock`, on any connection of the pool.
pub(crate) fn may_release_unnamed(owner: &[u8]) -> bool {
    is_redisson_owner(owner)
}
