//! [`Handover`]: all that a leader knows about its clients.
//!
//! The new leader takes it over before it runs its first command. So no message is lost, no change of a watched key is
//! missed, and no client overtakes a waiter, in whatever order the connections arrive. A handover is not part of the
//! log. Without it, the connections close, as after a crash.

use super::older_versions::{Numbering, OlderPlaces};
use crate::execution::engine::clients::HandedSession;
use crate::execution::engine::waiters::HandedWait;
use crate::execution::session::{HandedLink, HandoverId, Session, WatchedKey};
use crate::lock::clients::HandedHolds;
use crate::lock::queue::HandedClaim;
use crate::lock::sessions::HandedLock;
use crate::protocol::request::ClientId;
use crate::storage::journal::Journal;
use std::sync::Arc;

/// The clients of a leader. Nodes of different versions exchange it (`older_versions.rs`), so a change of it or of its
/// parts needs a new feature level.
pub(crate) struct Handover {
    /// The term of the old leader, and its newest entry. The handover fits only the State after that entry.
    pub(super) term: u64,
    pub(super) entry: u64,

    // The connections that are in use.
    pub(super) sessions: Vec<HandedSession>,
    /// What a session has in addition if its client is behind an agent.
    pub(super) links: Vec<(ClientId, HandedLink)>,
    /// The keys of the clients whose watches are all unbroken.
    pub(super) watches: Vec<(ClientId, Vec<WatchedKey>)>,

    // The idle connections, whose sessions were copied to the successor before the pause (`idle.rs`).
    /// These copies, in order. They are not sent again: the successor adds them.
    pub(crate) copies: Vec<Arc<Session>>,
    /// For each copy, the handover that its connection will name; `None` if the session has changed since.
    pub(super) confirmations: Vec<Option<HandoverId>>,

    // The locks, as far as State does not have them.
    pub(super) session_locks: Vec<HandedLock>,
    /// Which client holds which lock, for LOCKS.
    pub(super) holds: Vec<HandedHolds>,
    /// The places in the queues of all locks, first to last.
    pub(super) places: Vec<HandedClaim>,
    pub(super) older_places: OlderPlaces,

    /// The blocked commands, oldest first.
    pub(super) waits: Vec<HandedWait>,
}

/// The handovers that concern this server.
#[derive(Default)]
pub(in crate::execution::engine) struct Handovers {
    /// This server has made one, and its transfer has not ended.
    pub(super) is_exported: bool,
    /// That of the leader, which is about to make this server its successor.
    pub(super) expected: Option<(Handover, Numbering)>,
    /// See [`Engine::dropped_handovers`](crate::execution::engine::Engine::dropped_handovers).
    pub(super) dropped: u64,
}

impl Handovers {
    /// Drops the expected handover if State has changed after it.
    pub(in crate::execution::engine) fn drop_outdated(&mut self, journal: &dyn Journal) {
        if let Some((handover, numbering)) = &self.expected
            && handover.entry < *numbering.current_entries(journal).start()
        {
            self.drop_expected("it does not fit the log of this node");
        }
    }

    /// The handover with which this server begins to lead in `term`. It must not have logged anything in that term.
    pub(in crate::execution::engine) fn take_fitting(&mut self, term: u64, journal: &dyn Journal) -> Option<Handover> {
        let (handover, numbering) = self.expected.as_ref()?;
        if handover.term + 1 != term {
            self.drop_expected("another election came between");
        } else if !numbering.current_entries(journal).contains(&handover.entry) {
            self.drop_expected("it does not fit the log of this node");
        }
        self.expected.take().map(|(handover, _)| handover)
    }

    fn drop_expected(&mut self, why: &str) {
        let Some((Handover { term, sessions, confirmations, .. }, _)) = self.expected.take() else { return };
        self.dropped += 1;
        tracing::warn!(
            "Dropped the handover of {} connections from the leader of term {term}: {why}. They close, unless that \
             leader continues",
            sessions.len() + confirmations.iter().flatten().count()
        );
    }
}
