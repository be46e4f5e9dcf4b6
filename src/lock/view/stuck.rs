//! [`Stuck`]: the one rule by which the dashboard, the log and the alert say that a lock may be stuck.
//!
//! A long hold alone is normal: a leader keeps its lock for days, and a scheduled job leaves it to expire.

use crate::data_types::value::Value;
use crate::lock::format::{LockKind, kind_of};

/// A lock that gets its TTL in a second command has none for a moment.
const WITHOUT_TTL_MS_MIN: i64 = 2000;

/// Why a lock may be stuck.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stuck {
    NeverExpires,
    Awaited,
    /// Redisson renews a forgotten lock for as long as its process runs.
    OfRedisson,
}

impl Stuck {
    /// `slow_ms` is `lock-log-slower-than`.
    pub(crate) fn of(value: &Value, held_ms: i64, has_ttl: bool, waiters: usize, slow_ms: i64) -> Option<Self> {
        let is_of_redisson = |kind| !matches!(kind, LockKind::Lock | LockKind::Shared);
        match value {
            _ if !has_ttl => (held_ms >= WITHOUT_TTL_MS_MIN).then_some(Self::NeverExpires),
            _ if held_ms < slow_ms => None,
            _ if waiters > 0 => Some(Self::Awaited),
            Value::Hash(hash) if kind_of(hash).is_some_and(is_of_redisson) => Some(Self::OfRedisson),
            _ => None,
        }
    }

    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::NeverExpires => "it never expires",
            Self::Awaited => "others are waiting for it",
            Self::OfRedisson => "Redisson keeps renewing a lock that a thread has forgotten to unlock",
        }
    }
}
