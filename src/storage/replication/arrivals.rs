//! [`Arrivals`]: when entries have arrived at this node. A new leader learns from that how long the cluster had none,
//! without a wall clock. An entry arrives after it was made, so the result is never too long.

use crate::base::time::{Clock, ClockAnchor, Millis};

/// The stored anchor stays behind the leader's time by this much, so that a late entry need not change it.
const MARGIN_US: i64 = 250_000;
/// An anchor is stored only after it has been wrong for so long. So it delays no entry of a failover.
const SETTLING_US: i64 = 1_000_000;

#[derive(Clone, Copy)]
struct Arrival {
    term: u64,
    at: Millis,
    /// By the clock of this node.
    arrived_us: i64,
}

/// The newest arrival, and the anchor that lets a restart within the same boot continue from it.
#[derive(Default)]
pub(super) struct Arrivals {
    newest: Option<Arrival>,
    stored_ahead_us: Option<i64>,
    is_wrong_since_us: Option<i64>,
}

impl Arrivals {
    /// An entry of `term` with the time `at` arrives during `present_term`. Returns an anchor if that must be stored.
    pub(super) fn note(&mut self, term: u64, at: Millis, present_term: u64, clock: &Clock) -> Option<ClockAnchor> {
        // A later leader passes on what this node has missed. That is old, and the clock of its term is known already.
        if term < present_term && self.newest.is_some_and(|newest| newest.term == term) {
            return None;
        }
        let arrived_us = clock.now_us();
        self.newest = Some(Arrival { term, at, arrived_us });

        let own = clock.anchor();
        let ahead_us = own.ahead_us + at.0.saturating_mul(1000) - arrived_us;
        if self.stored_ahead_us.is_some_and(|stored| (0..=2 * MARGIN_US).contains(&(ahead_us - stored))) {
            self.is_wrong_since_us = None;
            return None;
        }
        if arrived_us - *self.is_wrong_since_us.get_or_insert(arrived_us) < SETTLING_US {
            return None;
        }

        (self.stored_ahead_us, self.is_wrong_since_us) = (Some(ahead_us - MARGIN_US), None);
        Some(ClockAnchor { ahead_us: ahead_us - MARGIN_US, ..own })
    }

    /// The time of the newest entry, and the milliseconds since it has arrived.
    pub(super) fn newest(&self, clock: &Clock) -> Option<(Millis, i64)> {
        self.newest.map(|newest| (newest.at, (clock.now_us() - newest.arrived_us) / 1000))
    }
}
