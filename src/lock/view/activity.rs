//! What has happened to locks: counters for metrics, and events for the view of single locks (LOCKS).
//!
//! Taking and releasing a lock usually only changes counters, which is cheap. There are events for what is rare: failed
//! attempts, locks that clients have waited for, and holds that are long or that their holder may not have ended.

use super::history::{EndedHold, Outcome};
use super::owner::OwnerSource;
use crate::base::histogram::Histogram;
use crate::lock::Verdict;
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::hold_end::HoldEnd;

/// Something that happened to one lock.
pub(crate) struct KeyEvent {
    pub(crate) key: Box<[u8]>,
    /// Empty if it is unknown, as for the attempt of a script, or if a library has removed it before the key.
    pub(crate) owner: Box<[u8]>,
    pub(crate) what: LockEvent,
}

pub(crate) enum LockEvent {
    /// A client tried to take the lock, but another owner holds it.
    Refused { db: usize },
    /// The hold of the key has begun, and somebody may have waited for it.
    Taken { db: usize },
    /// The owner has got a lock of a group.
    Joined { db: usize },
    /// A hold ended that was long or had waiters, that expired, or that another client ended.
    Ended(HoldEnd, EndDetails),
    /// A database was emptied, with so many locks and other strings that `SET .. NX` created. This event has no key.
    Flushed { db: usize, count: usize },
}

/// How a hold that has ended was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stored {
    /// In a format that only locks have. Their libraries name the owner when they release it.
    Lock,
    /// As the hash of several readers, which was deleted before the hold key of this one.
    SharedLock,
    /// As a string, whose value is the owner.
    String,
    /// As a string that did not count as a lock at that moment.
    UnlistedString,
    /// In a form in which programs also store data: as another collection, or by a plain SET.
    Other,
}

/// A hold that has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndDetails {
    pub(crate) hold: EndedHold,
    pub(crate) note: Option<HoldNote>,
    pub(crate) stored: Stored,
    pub(crate) source: OwnerSource,
    pub(crate) verdict: Verdict,
    /// Whether it is certain that no other program than the holder has ended the hold.
    pub(crate) is_by_holder: bool,
    /// Whether the key was listed only because clients waited for it.
    pub(crate) is_awaited_string: bool,
}

impl EndDetails {
    /// Whether the key was only created like a lock, as an idempotency record is too.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.was_unknown() && !self.verdict.is_listed()
    }

    /// Whether the key did not count as a lock when it was taken, so that its grant was not counted.
    pub(super) fn was_unknown(&self) -> bool {
        self.stored == Stored::UnlistedString || self.is_awaited_string
    }
}

/// What has happened to locks since the server started.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The number of successful attempts to take a lock.
    pub(crate) taken: u64,
    /// The number of failed attempts.
    pub(crate) refused: u64,
    /// The number of expired leases of LOCK and Redisson. A client may let other keys expire on purpose.
    pub(crate) expired: u64,
    /// Those of them that have ended because their thread had forgotten them.
    pub(crate) forgotten: u64,
    /// The number of holds that `lock-max-hold` has ended.
    pub(crate) overdue: u64,
    /// The durations of the holds that have ended.
    pub(crate) holds: Histogram,
    /// The durations of the waits after which a client got the lock.
    pub(crate) waits: Histogram,
}

impl Totals {
    /// Only the expiry of a hold that `has_lease` counts. A client may let a string expire on purpose.
    pub(super) fn count_end(&mut self, held_ms: i64, outcome: Outcome, has_lease: bool) {
        self.holds.record(held_ms);
        self.expired += u64::from(outcome.is_expiry() && has_lease);
        self.forgotten += u64::from(outcome == Outcome::Forgotten);
    }
}
