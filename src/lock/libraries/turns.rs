//! A *turn*: for a moment, a free lock is left to clients of Redisson, which must first get a message.
//!
//! These clients have no places in the queue of `LOCK`. So all of them share a turn, which alternates with grants to
//! the queue. On a hot lock, the turn belongs to one subscriber, which [`contention`](super::contention) chooses. A
//! turn ends when a client takes the lock, or after [`TURN_MS`]. Whoever misses a turn gets the next one later.
//!
//! [`Queues`](crate::lock::queue::Queues) begins and ends the turns of all locks.

use crate::base::limits::{LOCK_PLACE_KEPT_MS, TURN_MS};
use crate::base::time::Millis;
use crate::protocol::request::ClientId;

const _: () = assert!(2 * TURN_MS < LOCK_PLACE_KEPT_MS, "a place outlasts the turn of one subscriber, and that of all");

/// At most 2^10 chances pass between two turns.
const MISSED_MAX: u32 = 10;

/// Identifies the subscription of one process to the channel of a lock. Later subscriptions have larger numbers.
pub(crate) type SubscriptionId = u64;

/// Makes turns rare for somebody who misses them: each miss doubles the number of chances that go to others.
#[derive(Default)]
pub(in crate::lock) struct Backoff {
    skips: u32,
    /// The number of missed turns in a row.
    missed: u32,
}

impl Backoff {
    pub(in crate::lock) fn is_due(&self) -> bool {
        self.skips == 0
    }

    /// Event: a chance has gone to somebody else.
    pub(in crate::lock) fn skipped(&mut self) {
        self.skips = self.skips.saturating_sub(1);
    }

    pub(in crate::lock) fn missed(&mut self) {
        self.missed = (self.missed + 1).min(MISSED_MAX);
        self.skips = 1 << self.missed;
    }
}

/// A running turn.
pub(in crate::lock) struct Turn {
    pub(in crate::lock) end: Millis,
    /// The subscription whose turn it is; `None` if all have got the message.
    pub(in crate::lock) chosen: Option<SubscriptionId>,
    /// The clients whose attempts wait until the chosen subscriber has tried.
    pub(in crate::lock) delayed: Vec<ClientId>,
}

/// The turns of one lock.
pub(in crate::lock) struct Turns {
    pub(in crate::lock) running: Option<Turn>,
    /// Counts the grants to the queue before the next turn.
    backoff: Backoff,
}

impl Turns {
    /// The first turn comes after this number of grants.
    pub(in crate::lock) fn after_grants(grants: u32) -> Self {
        Self { running: None, backoff: Backoff { skips: grants, missed: 0 } }
    }

    /// Whether a turn comes before the next grant.
    pub(in crate::lock) fn is_due(&self) -> bool {
        self.backoff.is_due()
    }

    /// Begins a turn, and returns its end.
    pub(in crate::lock) fn begin(&mut self, chosen: Option<SubscriptionId>, now: Millis) -> Millis {
        debug_assert!(self.running.is_none(), "a lock has one turn at a time");
        self.running.insert(Turn { end: Millis(now.0 + TURN_MS), chosen, delayed: Vec::new() }).end
    }

    /// Event: the queue has granted the lock.
    pub(in crate::lock) fn granted(&mut self) {
        self.backoff.skipped();
    }

    /// Event: a client has taken the lock without LOCK. The next grant goes to the queue. Returns the turn that ends.
    pub(in crate::lock) fn used(&mut self) -> Option<Turn> {
        if self.running.is_some() {
            self.backoff = Backoff::default();
        }
        self.backoff.skips = self.backoff.skips.max(1);
        self.running.take()
    }

    /// Event: a timer for a turn that ends `at` is due. Returns that turn. No effect on a later one.
    pub(in crate::lock) fn timed_out(&mut self, at: Millis) -> Option<Turn> {
        let turn = self.running.take_if(|turn| turn.end == at)?;
        // If only one subscriber has missed it, the others have not had their chance yet.
        if turn.chosen.is_none() {
            self.backoff.missed();
        }
        Some(turn)
    }
}
