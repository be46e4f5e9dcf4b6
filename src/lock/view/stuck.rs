//! [`Stuck`]: the one rule by which the dashboard, the log and the alert say that a lock may be stuck.
//!
//! A long hold alone is normal: a leader keeps its lock for days, and a scheduled job leaves it to expire.

use crate::lock::format::{Content, Hold, Lock, Renewal, Sharing};
use crate::lock::is_revoked;
use crate::lock::leases::lease_info::NEVER;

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
    /// One of these two, and only reentries keep the hold.
    OnlyReentered,
}

impl Stuck {
    /// Judges the `oldest` hold of a lock with so many waiters. `slow_ms` is `lock-log-slower-than`.
    pub(crate) fn of(lock: Lock<'_>, oldest: Option<&Hold<'_>>, waiters: usize, slow_ms: i64) -> Option<Self> {
        let format = lock.format().filter(|format| format.content != Content::Count)?;
        if lock.item.deadline == NEVER {
            return (lock.item.lease.age_ms(lock.now) >= WITHOUT_TTL_MS_MIN).then_some(Self::NeverExpires);
        }

        // An operator has dealt with it, and nothing can renew it.
        if oldest.is_some_and(|hold| is_revoked(&hold.owner)) {
            return None;
        }

        // The key of a busy lock with several holders is old, however short each hold is.
        let lease = oldest.map_or(lock.item.lease, |hold| hold.item.lease);
        let age_ms = lease.age_ms(lock.now);
        if age_ms < slow_ms || oldest.map_or(format.sharing == Sharing::Group, |hold| !hold.is_exact) {
            return None;
        }

        let note = lock.keys.note(lock.item.db, lock.item.key);
        let has_refused_past_lease = note.is_some_and(|it| age_ms - lock.now.since(it.refused_at) > lease.lease_ms());
        let own_lease = lock.keys.own_lease(lock.item.db, lock.item.key);
        if (waiters > 0 || has_refused_past_lease) && own_lease.is_some_and(|it| it.overdue_ms(lock.now).is_some()) {
            Some(Self::OnlyReentered)
        } else if waiters > 0 {
            Some(Self::Awaited)
        } else {
            (format.renewal == Renewal::InBackground && has_refused_past_lease).then_some(Self::RefusesPastLease)
        }
    }

    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::NeverExpires => "it never expires",
            Self::OnlyReentered => {
                "it has only been reentered since its lease ended. If its thread has forgotten it, run `holdfast unlock`"
            }
            Self::Awaited => "others are waiting for it",
            Self::RefusesPastLease => "its lease has been extended, and another caller was refused",
        }
    }
}
