//! What has happened to locks: counters for metrics, and events for the view of single locks (LOCKS).
//!
//! Taking and releasing a lock usually only changes counters, which is cheap. There are events for what is rare: failed
//! attempts, locks that clients have waited for, and holds that are long or that their holder may not have ended.

use super::history::EndedHold;
use super::owner::OwnerSource;
use crate::base::histogram::Histogram;
use crate::base::limits::EVENTS_PER_COMMAND_MAX;
use crate::lock::NAME_BYTES_MAX;
use crate::lock::marks::{HoldEnd, HoldNote};
use crate::lock::names::LockNames;
use crate::lock::usage::Evidence;

/// Something that happened to one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LockEvent {
    /// A client tried to take the lock, but another owner holds it.
    Refused {
        /// Its database.
        db: usize,
        /// Its key.
        key: Box<[u8]>,
        /// The owner for which the client tried. Empty if the client used a script.
        owner: Box<[u8]>,
    },
    /// A client took the lock while [`LockActivity::reports_taken`] was set.
    Taken {
        /// Its database.
        db: usize,
        /// Its key.
        key: Box<[u8]>,
    },
    /// A hold ended that was long or had waiters, that expired, or that another client ended.
    Ended {
        /// Its database.
        db: usize,
        /// Its key.
        key: Box<[u8]>,
        /// The owner that held the lock. Empty if Redisson has removed it before the key.
        owner: Vec<u8>,
        /// [`LeaseInfo::client`](crate::database::keyspace::LeaseInfo::client).
        client: u64,
        /// The duration of the hold.
        held_ms: i64,
        /// How the hold ended.
        end: HoldEnd,
    },
    /// A database with locks was emptied.
    Flushed {
        /// The database.
        db: usize,
        /// The number of its locks, and of the other strings that `SET .. NX` created.
        count: usize,
    },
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

/// What a [`LockEvent::Ended`] lacks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndDetails {
    pub(crate) hold: EndedHold,
    pub(crate) note: Option<HoldNote>,
    pub(crate) stored: Stored,
    pub(crate) source: OwnerSource,
    pub(crate) evidence: Evidence,
    /// Whether it is certain that no other program than the holder has ended the hold.
    pub(crate) is_by_holder: bool,
}

/// What has happened to locks since the server started. The keyspace updates it. The engine removes the events after
/// each command and passes them on.
#[derive(Debug, Default)]
pub(crate) struct LockActivity {
    /// Which names make a key a lock.
    pub(crate) names: LockNames,
    /// The duration from which on a hold or a wait is slow; [`i64::MAX`] if none is.
    pub(crate) slow_ms: i64,
    /// Whether each lock that a client takes causes an event.
    pub(crate) reports_taken: bool,
    /// The number of successful attempts to take a lock.
    pub(crate) taken: u64,
    /// The number of failed attempts.
    pub(crate) refused: u64,
    /// The number of expired leases of LOCK and Redisson. A client may let other keys expire on purpose.
    pub(crate) expired: u64,
    /// The durations of the holds that have ended.
    pub(crate) holds: Histogram,
    /// The durations of the waits after which a client got the lock.
    pub(crate) waits: Histogram,
    /// The events of the running command, in order.
    pub(crate) events: Vec<LockEvent>,
}

impl LockActivity {
    #[cold]
    pub(crate) fn report_taken(&mut self, db: usize, key: &[u8]) {
        if self.accepts(key, b"") {
            self.events.push(LockEvent::Taken { db, key: key.into() });
        }
    }

    pub(crate) fn count_refused(&mut self, db: usize, key: &[u8], owner: &[u8]) {
        self.refused += 1;
        if self.accepts(key, owner) {
            self.events.push(LockEvent::Refused { db, key: key.into(), owner: owner.into() });
        }
    }

    /// Only the expiry of a hold that `has_lease` counts. A client may let a string expire on purpose.
    pub(crate) fn count_end(&mut self, held_ms: i64, end: HoldEnd, has_lease: bool) {
        self.holds.record(held_ms);
        self.expired += u64::from(end == HoldEnd::Expired && has_lease);
    }

    /// Returns false if there is no room for the event.
    pub(crate) fn report_end(&mut self, key: &[u8], owner: Vec<u8>, hold: &EndedHold, end: HoldEnd) -> bool {
        let EndedHold { db, client, held_ms, .. } = *hold;
        let is_accepted = self.accepts(key, &owner);
        if is_accepted {
            self.events.push(LockEvent::Ended { db, key: key.into(), owner, client, held_ms, end });
        }
        is_accepted
    }

    fn accepts(&self, key: &[u8], owner: &[u8]) -> bool {
        self.events.len() < EVENTS_PER_COMMAND_MAX && key.len() + owner.len() <= NAME_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_have_limited_memory() {
        let mut activity = LockActivity::default();
        let long = vec![b'x'; NAME_BYTES_MAX];
        activity.count_refused(0, &long, b"me");
        assert!(activity.events.is_empty() && activity.refused == 1);
        (0..2 * EVENTS_PER_COMMAND_MAX).for_each(|_| activity.count_refused(0, &long, b""));
        assert_eq!(activity.events.len(), EVENTS_PER_COMMAND_MAX);
    }
}
