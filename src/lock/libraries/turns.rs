//! A *turn*: for a moment, a free lock is left to clients of Redisson, which must first get a message.
//!
//! These clients have no places in the queue of `LOCK`. So all of them share a turn, which alternates with grants to
//! the queue. On a hot lock, the turn belongs to one subscriber, which [`contention`](super::contention) chooses.
//! Whoever misses a turn gets the next one later.
//!
//! A turn ends when a client takes the lock. Until then it passes through the [`Stage`]s in their order, and it can
//! begin with any of them. [`Queues`](crate::lock::native::queue::Queues) begins and ends the turns of all locks.

use crate::base::limits::{LOCK_PLACE_KEPT_MS, READER_DELAY_MS, TURN_MS};
use crate::base::time::Millis;
use crate::protocol::request::ClientId;

const _: () = assert!(READER_DELAY_MS + 2 * TURN_MS < LOCK_PLACE_KEPT_MS, "a place outlasts all stages of a turn");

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Stage {
    /// Readers still hold the lock, and new ones wait. If they do not leave in time, no other stage follows.
    Emptying,
    /// The lock is free, one subscriber has got the message, and all newcomers wait.
    Chosen(SubscriptionId),
    /// The lock is free, and all subscribers have got the message.
    All,
}

impl Stage {
    pub(in crate::lock) fn chosen(self) -> Option<SubscriptionId> {
        if let Self::Chosen(subscription) = self { Some(subscription) } else { None }
    }
}

/// A running turn, in one of its stages.
pub(in crate::lock) struct Turn {
    pub(in crate::lock) stage: Stage,
    pub(in crate::lock) start: Millis,
    /// The clients whose attempts wait for its end.
    pub(in crate::lock) delayed: Vec<ClientId>,
}

impl Turn {
    /// When the stage times out.
    pub(in crate::lock) fn end(&self) -> Millis {
        Millis(self.start.0 + if self.stage == Stage::Emptying { READER_DELAY_MS } else { TURN_MS })
    }

    /// Whether it prefers some outsiders to others, and not only all of them to the queue.
    pub(in crate::lock) fn orders_outsiders(&self) -> bool {
        self.stage != Stage::All || !self.delayed.is_empty()
    }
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

    /// Event: the queue has granted the lock.
    pub(in crate::lock) fn granted(&mut self) {
        self.backoff.skipped();
    }

    /// Event: a client has taken the lock without LOCK. The next grant goes to the queue. Returns whether a turn runs.
    pub(in crate::lock) fn used(&mut self) -> bool {
        if self.running.is_some() {
            self.backoff = Backoff::default();
        }
        self.backoff.skips = self.backoff.skips.max(1);
        self.running.is_some()
    }

    /// Event: all subscribers have missed a turn.
    pub(in crate::lock) fn missed(&mut self) {
        self.backoff.missed();
    }
}
