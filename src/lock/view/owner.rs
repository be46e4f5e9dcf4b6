//! [`OwnerSource`]: who may see the owner of a key that may be data.

use crate::base::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::lock::format::redisson::is_redisson_owner;
use crate::lock::format::{Content, Lock};
use crate::lock::{LockNames, NameRule, StringOrigin, Verdict, mentions_lock};

/// Where the name of an owner comes from. The log and the metrics show only [`OwnerSource::Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerSource {
    /// A request or a format that only locks have.
    Lock,
    /// The value of a string with this origin.
    String(StringOrigin),
    /// An element of a collection that may be data.
    Element,
}

impl OwnerSource {
    pub(crate) fn of(lock: Lock<'_>) -> Self {
        match lock.format().map_or(Content::OnlyLocks, |format| format.content) {
            Content::OnlyLocks => Self::Lock,
            Content::MaybeCollection => Self::Element,
            // Only its name makes this string a lock, as after a plain SET.
            Content::MaybeString | Content::Count if !lock.item.was_taken() => Self::String(StringOrigin::Plain),
            Content::MaybeString | Content::Count => Self::String(lock.item.lease.origin()),
        }
    }

    /// Whether a user who may not read `key` may see its `owner`. Any client can make a string look awaited, so only
    /// its name counts.
    pub(crate) fn is_public(self, key: &[u8], owner: &[u8], names: &LockNames) -> bool {
        match self {
            Self::Lock => true,
            Self::String(origin) => {
                let is_named_lock = origin != StringOrigin::Plain && mentions_lock(key);
                let rule = if is_named_lock { NameRule::Compound } else { NameRule::OwnPattern };
                owner.len() <= STRING_LOCK_OWNER_BYTES_MAX
                    && names.judge(key, rule) == Verdict::Declared
                    && !names.excludes(key)
            }
            Self::Element => false,
        }
    }
}

/// Whether `owner` may release its own lock with a script that does not name it. Some frameworks release each lock with
/// Redisson's `forceUnlock`, on any connection of the pool.
pub(crate) fn may_release_unnamed(owner: &[u8]) -> bool {
    is_redisson_owner(owner)
}
