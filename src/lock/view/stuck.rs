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
    /// Redisson renews a forgotten lock for as long as its process runs. Long work looks the same, so this
    /// applies only once the hold has kept a caller out. That caller may not wait, as with `tryLock()`.
    RefusesPastLease,
}

impl Stuck {
    /// `slow_ms` is `lock-log-slower-than`. `has_refused_past_lease` may cost a lookup.
    pub(crate) fn of(
        value: &Value,
        held_ms: i64,
        has_ttl: bool,
        waiters: usize,
        slow_ms: i64,
        has_refused_past_lease: impl FnOnce() -> bool,
    ) -> Option<Self> {
        let kind = if let Value::Hash(hash) = value { kind_of(hash) } else { None };
        match kind {
            _ if !has_ttl => (held_ms >= WITHOUT_TTL_MS_MIN).then_some(Self::NeverExpires),
            _ if held_ms < slow_ms => None,
            // The key of a busy group is old, however short each hold is.
            Some(LockKind::Multi) => None,
            _ if waiters > 0 => Some(Self::Awaited),
            Some(LockKind::Redisson | LockKind::Read | LockKind::Write) => {
                has_refused_past_lease().then_some(Self::RefusesPastLease)
            }
            _ => None,
        }
    }

    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::NeverExpires => "it never expires",
            Self::Awaited => "others are waiting for it",
            Self::RefusesPastLease => "its lease has been extended, and another caller was refused",
        }
    }
}
