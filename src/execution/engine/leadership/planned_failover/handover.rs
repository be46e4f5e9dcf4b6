//! [`Handover`]: all that a leader knows about its clients.
//!
//! The new leader takes it over before it runs its first command. So no message is lost, no change of a watched key is
//! missed, and no client overtakes a waiter, in whatever order the connections arrive. A handover is not part of the
//! log. Without it, the connections close, as after a crash.
//!
//! It names the old leader's term and its last Raft entry. The successor uses it only if it is elected in the next
//! term, and no later entry has changed the data. Otherwise it drops the handover, and logs and counts that.

use crate::base::mistake::{Mistake, is_made};
use crate::execution::engine::clients::HandedSession;
use crate::execution::engine::waiters::HandedWait;
use crate::execution::session::{HandedLink, HandoverId, Session, WatchedKey};
use crate::lock::leases::clients::HandedHolds;
use crate::lock::native::queue::HandedClaim;
use crate::lock::native::sessions::HandedLock;
use crate::protocol::request::ClientId;
use crate::storage::journal::Journal;
use borsh::{BorshDeserialize, BorshSerialize};
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The clients of a leader. Nodes of different versions exchange it, so a change of it or of its parts needs a new
/// feature level.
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

    /// The blocked commands, oldest first.
    pub(super) waits: Vec<HandedWait>,
}

/// Four bytes of the encoding that mean nothing. The previous release sends and expects them.
const RESERVED: u32 = 0;

impl BorshSerialize for Handover {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        (self.term, self.entry, &self.sessions, &self.session_locks, RESERVED, &self.waits).serialize(writer)?;
        (&self.places, &self.holds, &self.links, &self.watches, &self.confirmations).serialize(writer)
    }
}

impl BorshDeserialize for Handover {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (term, entry, sessions, session_locks, RESERVED) = BorshDeserialize::deserialize_reader(reader)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(Self {
            term,
            entry,
            sessions,
            session_locks,
            waits: Vec::deserialize_reader(reader)?,
            places: Vec::deserialize_reader(reader)?,
            holds: Vec::deserialize_reader(reader)?,
            links: Vec::deserialize_reader(reader)?,
            watches: Vec::deserialize_reader(reader)?,
            confirmations: Vec::deserialize_reader(reader)?,
            copies: Vec::new(),
        })
    }
}

/// The entries after each of which State is the same as after the newest one. They have their numbers in the Raft log,
/// because the positions in two journals agree only until a node loses an entry or gets a snapshot.
pub(super) fn current_entries(journal: &dyn Journal) -> RangeInclusive<u64> {
    let in_raft_log = journal.current_entries().filter(|_| !is_made(Mistake::CompareOwnPositions));
    in_raft_log.unwrap_or(journal.last().index..=journal.last().index)
}

/// The handovers that concern this server.
#[derive(Default)]
pub(in crate::execution::engine) struct Handovers {
    /// This server has made one, and its transfer has not ended.
    pub(super) is_exported: bool,
    /// That of the leader, which is about to make this server its successor.
    pub(super) expected: Option<Handover>,
    /// See [`Engine::dropped_handovers`](crate::execution::engine::Engine::dropped_handovers).
    pub(super) dropped: u64,
}

impl Handovers {
    /// Drops the expected handover if State has changed after it.
    pub(in crate::execution::engine) fn drop_outdated(&mut self, journal: &dyn Journal) {
        if let Some(handover) = &self.expected
            && handover.entry < *current_entries(journal).start()
        {
            self.drop_expected("it does not fit the journal of this node");
        }
    }

    /// The handover with which this server begins to lead in `term`. It must not have logged anything in that term.
    pub(in crate::execution::engine) fn take_fitting(&mut self, term: u64, journal: &dyn Journal) -> Option<Handover> {
        let handover = self.expected.as_ref()?;
        if handover.term + 1 != term {
            self.drop_expected("another election came between");
        } else if !current_entries(journal).contains(&handover.entry) {
            self.drop_expected("it does not fit the journal of this node");
        }
        self.expected.take()
    }

    fn drop_expected(&mut self, why: &str) {
        let Some(Handover { term, sessions, confirmations, .. }) = self.expected.take() else { return };
        self.dropped += 1;
        tracing::warn!(
            "Dropped the handover of {} connections from the leader of term {term}: {why}. They close, unless that \
             leader continues",
            sessions.len() + confirmations.iter().flatten().count()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_has_the_reserved_bytes_and_all_lists() {
        // Seven empty lists, and the reserved bytes among them.
        let complete = borsh::to_vec(&(7_u64, 9_u64, [0_u32; 8], vec![Some(5_u64)])).expect("in memory");
        let handover: Handover = borsh::from_slice(&complete).expect("a handover");
        assert_eq!((handover.term, handover.entry, &*handover.confirmations), (7, 9, &[Some(5)][..]));
        assert_eq!(borsh::to_vec(&handover).expect("in memory"), complete);
    }
}
