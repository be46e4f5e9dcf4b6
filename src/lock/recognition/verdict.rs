//! [`Verdict`]: the one scale on which the server says whether a key is a lock.
//!
//! [`judge`](super::judge::judge) has the table for a key, `acquisition.rs` judges a write that is about
//! to create one, and `learned.rs` raises a verdict by what clients do. Each part that asks has its threshold here.

use super::naming::shorten_key;
use std::borrow::Cow;

/// How sure the server is that a key is a lock, least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Data,
    /// Its name or its format resembles a lock, but it is too large, or data look just the same.
    Similar,
    /// It is as small as a lock, and is named or taken like one. So are semaphores, throttles and idempotency keys.
    Possible,
    /// It behaves like a lock, but so do some caches and tokens.
    Likely,
    /// The releases of its name compare an owner. The key may still contain a secret.
    Proven,
    /// It has the format of a lock, or matches `lock-names`.
    Declared,
}

impl Verdict {
    /// Whether eviction must leave the key. This has the lowest threshold, because a mistake gives a lock two holders.
    pub(crate) fn is_kept(self) -> bool {
        self >= Self::Similar
    }

    /// Whether the key may use the reserve for locks. Unless it is certain, it gets only half of that.
    pub(crate) fn may_use_reserve(self) -> bool {
        self >= Self::Possible
    }

    /// Whether the view lists the key.
    pub(crate) fn is_listed(self) -> bool {
        self >= Self::Likely
    }

    /// Whether the lock may reach a log, a metric label, an alert or an exit code.
    pub(crate) fn is_certain(self) -> bool {
        self >= Self::Proven
    }

    /// The key as the audit shows it, except in a proved overlap.
    pub(crate) fn shown_key(self, key: &[u8]) -> Cow<'_, [u8]> {
        if self == Self::Declared { key.into() } else { shorten_key(key).into_vec().into() }
    }
}
