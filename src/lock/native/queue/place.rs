//! [`Place`]: one request in the queues of its keys, and whom it keeps waiting while its owner has no call.
//!
//! ```text
//! Awaited ── 2 s ──> Absent ── lock-session-timeout ──> removed
//!    └───── call ──────┴──> Calling <──> BetweenCalls ── 1 s ──> removed
//!
//! QUEUE ──> Queued ── its turn ──> Invited ── 1 s ──> Suspended, with all places of its channel
//!             └── no subscriber ──────┴──> BetweenCalls ── a subscriber ──> Queued
//! ```

use crate::base::limits::{LOCK_PLACE_AWAITED_MS, LOCK_PLACE_KEPT_MS};
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::native::claim::Claim;
use crate::lock::native::deadlock::Edge;
use crate::lock::native::request::Mode;
use crate::protocol::request::ClientId;
use std::collections::BTreeSet;

/// Whether the owner of a place can get its locks now, and if not, how long the server waits for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// A connection waits for the reply.
    Calling,
    /// The last call has ended. The owner is probably sending the next one.
    BetweenCalls { until: Millis },
    /// The place comes from the journal, or an agent must repeat its call. The owner is probably connecting.
    Awaited { until: Millis, kept_until: Millis },
    /// The owner has not come in time. It may still come.
    Absent { until: Millis },
    /// The owner listens on its channel.
    Queued,
    /// The owner has got a message, and its locks stay free for its next request.
    Invited { until: Millis },
    /// An owner of its channel has missed a turn, or this wait was refused. It gets no turn until its next request.
    Suspended,
}

impl Presence {
    pub(super) fn between_calls(now: Millis) -> Self {
        Self::BetweenCalls { until: Millis(now.0 + LOCK_PLACE_KEPT_MS) }
    }

    /// For [`LOCK_PLACE_AWAITED_MS`] no later request gets the locks, and for `kept_ms` the owner keeps its position.
    pub(super) fn awaited(now: Millis, kept_ms: i64) -> Self {
        Self::Awaited { until: Millis(now.0 + LOCK_PLACE_AWAITED_MS), kept_until: Millis(now.0 + kept_ms) }
    }
}

/// Where an owner without a call learns of its turn, and until when it waits for that.
pub(crate) struct Contact {
    pub(crate) channel: Name,
    /// `None` for no limit.
    pub(crate) until: Option<Millis>,
}

/// Which later requests a place keeps from its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocks {
    All,
    /// All except [`Class::Plain`].
    NonPlain,
    /// All except [`Class::Reader`].
    NonReaders,
    Nobody,
}

/// The requests that may pass a place of their own class, because that costs the place little or nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// Exclusive and for one key. Such a request gets its lock at the first release after its next call, so another one
    /// may use the time between its calls. All others need a moment at which several holds have ended, which may never
    /// come unless later requests wait.
    Plain,
    /// Shared without a limit, and for one key. An invited reader still fits after any number of other readers.
    Reader,
    Other,
}

impl Class {
    pub(super) fn of(mode: Mode, key_count: usize) -> Self {
        match (mode, key_count) {
            (Mode::Exclusive, 1) => Self::Plain,
            (Mode::SHARED, 1) => Self::Reader,
            _ => Self::Other,
        }
    }
}

pub(crate) struct Place {
    pub(crate) claim: Claim,
    /// The client that sent the latest call; 0 if there was none on this server.
    pub(crate) client: ClientId,
    /// Invariant: it is empty unless the presence is [`Presence::Calling`].
    pub(super) calls: BTreeSet<ClientId>,
    pub(super) presence: Presence,
    /// Set if the latest request has the option QUEUE.
    pub(super) contact: Option<Contact>,
    /// The deadlock with which the next request of a queued owner is refused.
    pub(super) refusal: Option<Box<[Edge]>>,
    /// Whether the latest request has the option NODEADLOCK.
    pub(super) refuses_deadlock: bool,
    /// Whether it need not be first, because the places before it wait for its owner.
    pub(super) overtakes: bool,
    /// Whether the journal should have it.
    pub(super) is_durable: bool,
}

impl Place {
    pub(super) fn new(claim: Claim, client: ClientId, presence: Presence) -> Self {
        Self {
            claim,
            client,
            calls: BTreeSet::new(),
            presence,
            contact: None,
            refusal: None,
            refuses_deadlock: false,
            overtakes: false,
            is_durable: false,
        }
    }

    pub(super) fn class(&self) -> Class {
        Class::of(self.claim.mode, self.claim.keys.len())
    }

    pub(super) fn channel(&self) -> Option<&Name> {
        self.contact.as_ref().map(|contact| &contact.channel)
    }

    pub(super) fn blocks(&self) -> Blocks {
        match self.presence {
            Presence::BetweenCalls { .. } if self.class() == Class::Plain => Blocks::NonPlain,
            Presence::Invited { .. } if self.class() == Class::Reader => Blocks::NonReaders,
            Presence::Calling
            | Presence::BetweenCalls { .. }
            | Presence::Awaited { .. }
            | Presence::Queued
            | Presence::Invited { .. } => Blocks::All,
            Presence::Absent { .. } | Presence::Suspended => Blocks::Nobody,
        }
    }

    /// When the presence changes unless a call arrives.
    pub(super) fn timer(&self) -> Option<Millis> {
        match self.presence {
            Presence::Calling => None,
            Presence::Queued | Presence::Suspended => self.contact.as_ref()?.until,
            Presence::BetweenCalls { until }
            | Presence::Awaited { until, .. }
            | Presence::Absent { until }
            | Presence::Invited { until } => Some(until),
        }
    }

    /// Whether the owner would learn of its turn now: by the reply to a call, or by a message.
    pub(crate) fn is_reachable(&self) -> bool {
        matches!(self.presence, Presence::Calling | Presence::Queued | Presence::Invited { .. })
    }

    /// Whether a connection waits for the reply.
    pub(crate) fn is_calling(&self) -> bool {
        self.presence == Presence::Calling
    }

    /// When the last call ended, if the place is only kept for the next one.
    pub(crate) fn idle_since(&self) -> Option<Millis> {
        let Presence::BetweenCalls { until } = self.presence else { return None };
        Some(Millis(until.0 - LOCK_PLACE_KEPT_MS))
    }

    /// Whether the owner has asked this server for the locks, and has not given up as far as the server knows.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_reachable() || matches!(self.presence, Presence::BetweenCalls { .. })
    }

    /// Whether the owner has promised to release nothing now.
    pub(crate) fn is_promised(&self) -> bool {
        self.refuses_deadlock && self.is_reachable()
    }
}
