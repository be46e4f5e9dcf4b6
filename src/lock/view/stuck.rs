//! [`Stuck`]: the one rule by which the dashboard, the log and the alert say that a lock may be stuck.
//!
//! A long hold alone is normal: a leader keeps its lock for days, and a scheduled job leaves it to expire.

use crate::lock::format::{Content, HeldLock, Lock, Renewal};
use crate::lock::lease_info::NEVER;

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
    /// Judges the oldest hold of a lock with so many waiters. `slow_ms` is `lock-log-slower-than`.
    pub(crate) fn of(lock: Lock<'_>, waiters: usize, slow_ms: i64) -> Option<Self> {
        let key_age_ms = lock.item.lease.age_ms(lock.now);
        if lock.item.deadline == NEVER {
            return (key_age_ms >= WITHOUT_TTL_MS_MIN).then_some(Self::NeverExpires);
        }

        // No hold is older than its key, so most locks need no further lookup.
        let format = (key_age_ms >= slow_ms).then(|| lock.format())??;
        let oldest = lock.oldest();
        let has_refused = || lock.keys.note(oldest.db, oldest.key).is_some_and(|note| note.has_refused_past_lease);
        let reason = if format.content == Content::Count || oldest.lease.age_ms(lock.now) < slow_ms {
            return None;
        } else if waiters > 0 {
            Self::Awaited
        } else if format.renewal == Renewal::InBackground && has_refused() {
            Self::RefusesPastLease
        } else {
            return None;
        };

        // The key of a busy lock with several holders is old, however short each hold is.
        lock.holds().first().is_none_or(|hold| hold.is_exact).then_some(reason)
    }

    /// The key of the hold for which a refusal at this moment means [`Stuck::RefusesPastLease`].
    pub(crate) fn hold_past_lease(lock: Lock<'_>) -> Option<HeldLock<'_>> {
        let is_past_lease = |item: &HeldLock<'_>| item.lease.age_ms(lock.now) > item.lease.lease_ms();
        let may_be_forgotten = is_past_lease(&lock.item) && lock.format()?.renewal == Renewal::InBackground;
        may_be_forgotten.then(|| lock.oldest()).filter(is_past_lease)
    }

    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::NeverExpires => "it never expires",
            Self::Awaited => "others are waiting for it",
            Self::RefusesPastLease => "its lease has been extended, and another caller was refused",
        }
    }
}
