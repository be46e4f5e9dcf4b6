//! Shares a lock between its queue and Redisson's clients.
//!
//! Redisson's clients have no places. They share one *turn*: for a moment, the lock is left free for them. Their turn
//! alternates with grants to the queue. If they miss it, the next one comes after twice as many grants.

use crate::base::limits::LOCK_PLACE_KEPT_MS;
use crate::base::time::Millis;

/// A lock stays free for this time, because the clients must first get a message. Then the queue gets it.
const TURN_MS: i64 = 20;
const _: () = assert!(TURN_MS < LOCK_PLACE_KEPT_MS, "a place outlasts a turn");

/// At most 2^10 grants lie between two turns.
const MISSED_MAX: u32 = 10;

/// When Redisson's clients get a chance to take one lock.
pub(in crate::lock) struct Turns {
    /// The end of the present turn.
    end: Option<Millis>,
    grants_before_next: u32,
    /// The number of turns in a row in which no client took the lock.
    missed: u32,
}

impl Turns {
    /// The first turn comes after this number of grants.
    pub(in crate::lock) fn after_grants(grants: u32) -> Self {
        Self { end: None, grants_before_next: grants, missed: 0 }
    }

    pub(in crate::lock) fn is_running(&self) -> bool {
        self.end.is_some()
    }

    /// Whether a turn comes before the next grant.
    pub(in crate::lock) fn is_due(&self) -> bool {
        self.grants_before_next == 0
    }

    /// Begins a turn, and returns its end.
    pub(in crate::lock) fn begin(&mut self, now: Millis) -> Millis {
        *self.end.insert(Millis(now.0 + TURN_MS))
    }

    /// Event: the queue has granted the lock.
    pub(in crate::lock) fn granted(&mut self) {
        self.grants_before_next = self.grants_before_next.saturating_sub(1);
    }

    /// Event: a client has taken the lock without LOCK. The next grant goes to the queue. Returns the time at which the
    /// present turn would have ended.
    pub(in crate::lock) fn used(&mut self) -> Option<Millis> {
        if self.is_running() {
            (self.missed, self.grants_before_next) = (0, 1);
        }
        self.grants_before_next = self.grants_before_next.max(1);
        self.end.take()
    }

    /// Event: a timer for a turn that ends `at` is due. No effect on a later turn.
    pub(in crate::lock) fn timed_out(&mut self, at: Millis) {
        if self.end.take_if(|end| *end == at).is_some() {
            self.missed = (self.missed + 1).min(MISSED_MAX);
            self.grants_before_next = 1 << self.missed;
        }
    }
}
