//! An *outage* is a time in which no server could renew a lock: a restart, a reboot, a cluster without a leader, a
//! [stall](super::stall), or the replacement of a deleted journal.
//!
//! 1. It counts for each key, as on Redis. So a session or a one-time code does not outlive its TTL. Only a new leader
//!    stops its clock for a [short](Outage::is_short) outage, so that an ordinary failover visits no key.
//! 2. No holder could renew its lock meanwhile. So a lock gets back the lease that it had left when the outage began,
//!    up to [`RENEWAL_MS_MAX`] from its end.
//! 3. After a reboot only the wall clock knows the length, and that may be wrong. A lock then keeps all that it had
//!    left.
//!
//! The [judge](crate::lock::recognition::judge::judge_for_outage) says which keys are locks.

use crate::base::mistake::Mistake;
use crate::base::time::Millis;

/// A holder that lives has renewed its lock by then, and a long lease, such as that of a nightly job, should end when
/// its holder has planned.
const RENEWAL_MS_MAX: i64 = 60_000;
/// The longest outage for which a cluster stops its clock.
const SHORT_MS_MAX: i64 = 10_000;

/// What an outage has done to the connections that hold session locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sessions {
    /// Their locks get a whole lease in any case, and must not get the outage on top of that.
    Lost,
    Kept,
}

/// One outage, in server time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outage {
    /// For a restart, the time of the newest entry. A server with leases logs one each second.
    pub(crate) began: Millis,
    pub(crate) ended: Millis,
    /// Whether a monotonic clock has run all the time.
    is_measured: bool,
}

impl Outage {
    /// `measured_end` comes from a monotonic clock. A wall clock that has gone back counts as no time.
    pub(crate) fn new(began: Millis, measured_end: Option<Millis>, end_by_wall: Millis) -> Self {
        let mut is_measured = measured_end.is_some();
        Mistake::TrustWallClock.replace(&mut is_measured, true);
        Self { began, ended: measured_end.unwrap_or(end_by_wall).max(began), is_measured }
    }

    /// An outage during which this process has lived.
    pub(crate) fn measured(began: Millis, ended: Millis) -> Self {
        Self::new(began, Some(ended), ended)
    }

    pub(crate) fn ms(self) -> i64 {
        self.ended.since(self.began)
    }

    pub(crate) fn is_short(self) -> bool {
        self.ms() <= SHORT_MS_MAX
    }

    /// The time to add to a lock that would last until `end`; `None` if it needs none, or had ended before.
    pub(crate) fn extension_ms(self, end: Millis) -> Option<i64> {
        let left_ms = Some(end.since(self.began)).filter(|ms| *ms >= 0)?;
        let kept_ms = if self.is_measured { left_ms.min(RENEWAL_MS_MAX) } else { left_ms };
        Some(self.ended.checked_add(kept_ms)?.since(end)).filter(|ms| *ms > 0)
    }

    /// Whether holders may not have renewed their locks yet.
    pub(crate) fn may_matter_at(self, now: Millis) -> bool {
        now.since(self.ended) < RENEWAL_MS_MAX
    }

    /// A lock that lasts beyond this time needs no more.
    pub(crate) fn horizon(self) -> Millis {
        Millis(if self.is_measured { self.ended.0 + RENEWAL_MS_MAX } else { i64::MAX })
    }
}
