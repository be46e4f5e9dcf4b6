//! A planned failover: this server ends its leadership without losing anything, and another node leads.
//!
//! 1. [`Engine::hold_requests`]: requests wait, as during CLIENT PAUSE. Nothing changes State any more.
//! 2. [`Engine::export_clients`]: once all entries are committed, the caller sends the result to the other node, unless
//!    that one is too old.
//! 3. [`Engine::transfer_leadership`]: once every reply can be sent, this server follows.
//! 4. [`Engine::end_transfer`]: the connections leave for the new leader, with the requests that wait. Without step 2
//!    they close after their replies, and these requests never run. If no other node leads, this server leads again and
//!    runs them.
//!
//! The *handover* of step 2 is all that a leader knows about its clients. The new leader takes it over before it runs
//! its first command. So no message is lost, no change of a watched key is missed, and no client overtakes a waiter, in
//! whatever order the connections arrive. A handover is not part of the log. Without it, the connections close, as
//! after a crash.

use super::CopiedSession;
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::engine::clients::HandedSession;
use crate::execution::engine::waiters::HandedWait;
use crate::execution::session::{Client, HandedLink, HandoverId, Muted, Session, SessionFlags, WatchedKey};
use crate::lock::queue::{HandedClaim, HandedPlace};
use crate::lock::sessions::HandedLock;
use crate::lock::view::clients::HandedHolds;
use crate::protocol::request::{Argv, ClientId};
use crate::storage::journal::{Journal, NodeId, WriteClass};
use crate::storage::replication::FeatureLevel;
use crate::storage::replication::mistake::{Mistake, is_made};
use borsh::{BorshDeserialize, BorshSerialize};
use rand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The clients of a leader. Nodes of different versions exchange it, so a change of it or of its parts needs a new
/// feature level.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct Handover {
    /// The term of the old leader, and its newest entry in a [`Numbering`]. The handover fits only the State after it.
    term: u64,
    entry: u64,
    sessions: Vec<HandedSession>,
    session_locks: Vec<HandedLock>,
    /// Below feature level 2: the places in the queues of all locks, first to last.
    plain_places: Vec<HandedPlace>,
    /// The blocked commands, oldest first.
    waits: Vec<HandedWait>,
    additions: Additions,
    /// On the successor: the idle sessions that have arrived before, in order.
    #[borsh(skip)]
    pub(crate) copies: Vec<Arc<Session>>,
}

/// What later feature levels have added. A handover is the end of its message, so empty lists at its end are omitted.
struct Additions {
    /// From feature level 2 on.
    places: Vec<HandedClaim>,
    /// From feature level 3 on.
    holds: Vec<HandedHolds>,
    /// From feature level 4 on: what the sessions of links have in addition.
    links: Vec<(ClientId, HandedLink)>,
    /// From feature level 5 on: the keys of the clients whose watches are all unbroken.
    watches: Vec<(ClientId, Vec<WatchedKey>)>,
    /// From feature level 7 on: the result of [`CopiedSession::confirm`] for each of [`Handover::copies`].
    confirmations: Vec<Option<HandoverId>>,
}

impl BorshSerialize for Additions {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        match (&self.places[..], &self.holds[..], &self.links[..], &self.watches[..], &self.confirmations[..]) {
            ([], [], [], [], []) => Ok(()),
            (places, [], [], [], []) => places.serialize(writer),
            (places, holds, [], [], []) => (places, holds).serialize(writer),
            (places, holds, links, [], []) => (places, holds, links).serialize(writer),
            (places, holds, links, watches, []) => (places, holds, links, watches).serialize(writer),
            all => all.serialize(writer),
        }
    }
}

impl BorshDeserialize for Additions {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        Ok(Self {
            places: read_unless_missing(reader)?,
            holds: read_unless_missing(reader)?,
            links: read_unless_missing(reader)?,
            watches: read_unless_missing(reader)?,
            confirmations: read_unless_missing(reader)?,
        })
    }
}

fn read_unless_missing<T: BorshDeserialize>(reader: &mut impl Read) -> io::Result<Vec<T>> {
    let mut first = [0];
    if reader.read(&mut first)? == 0 { Ok(Vec::new()) } else { Vec::deserialize_reader(&mut first.chain(reader)) }
}

/// How two nodes name an entry.
#[derive(Clone, Copy)]
enum Numbering {
    /// By its number in the Raft log.
    Raft,
    /// By its position in their own journals. These agree only until a node loses an entry or gets a snapshot, but
    /// programs below level 3 know nothing else.
    Positions,
}

impl Numbering {
    /// The one to use with a program that supports `level`. The level of the cluster does not matter.
    fn with_peer(level: FeatureLevel) -> Self {
        if level < FeatureLevel::THREE || is_made(Mistake::CompareOwnPositions) { Self::Positions } else { Self::Raft }
    }

    /// The entries after each of which State is the same as after the newest one.
    fn current_entries(self, journal: &dyn Journal) -> RangeInclusive<u64> {
        match (self, journal.current_entries()) {
            (Self::Raft, Some(entries)) => entries,
            _ => journal.last().index..=journal.last().index,
        }
    }
}

/// The handovers that concern this server.
#[derive(Default)]
pub(in crate::execution::engine) struct Handovers {
    /// This server has made one, and its transfer has not ended.
    is_exported: bool,
    /// That of the leader, which is about to make this server its successor.
    expected: Option<(Handover, Numbering)>,
    /// See [`Engine::dropped_handovers`].
    dropped: u64,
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
        let Some((Handover { term, sessions, additions, .. }, _)) = self.expected.take() else { return };
        self.dropped += 1;
        tracing::warn!(
            "Dropped the handover of {} connections from the leader of term {term}: {why}. They close, unless that \
             leader continues",
            sessions.len() + additions.confirmations.iter().flatten().count()
        );
    }
}

/// The old leader.
impl Engine {
    /// Whether this server leads, and no transfer is under way.
    pub(crate) fn runs_requests(&self) -> bool {
        self.leads() && !self.local.pause.is_transferring()
    }

    /// Makes all requests wait until [`Engine::end_transfer`].
    pub fn hold_requests(&mut self) {
        self.local.pause.set_transferring(true);
        if self.leads() {
            self.log_transfer_time();
            // Once the other nodes have confirmed this, no reply waits for an earlier confirmation.
            self.journal.confirm_leadership();
        }
    }

    /// The next leader continues from this time. Logged even if no key has a deadline: this node keeps its timer
    /// wheels, and no key would expire if it led again at an earlier time.
    fn log_transfer_time(&mut self) {
        self.replica.read_clock();
        if self.journal.check_space(WriteClass::Release).is_ok() {
            self.log_clock();
        }
    }

    /// Whether no entry of this server waits for a majority.
    pub(crate) fn has_committed_all(&self) -> bool {
        self.committed() == self.journal.last()
    }

    /// Describes all clients for the next leader, whose program supports `level`. Their connections then stay open
    /// until [`Engine::end_transfer`]. `None` if this server has lost its leadership since [`Engine::hold_requests`].
    /// The next leader already has the sessions that were `copied`.
    pub(crate) fn export_clients(&mut self, level: FeatureLevel, copied: &[CopiedSession]) -> Option<Handover> {
        if !self.leads() || !self.local.pause.is_transferring() {
            return None;
        }
        self.local.handovers.is_exported = true;

        let id = self.local.random.random();
        let waiters = &self.local.waiters;
        let confirmations = copied.iter().map(|session| session.confirm(id)).collect();
        let sessions = self.local.clients.export(id, waiters, self.replica.state.feature_level >= FeatureLevel::FOUR);
        let links = sessions.iter().filter_map(|(session, _)| Some((session.id, session.export_link()?))).collect();

        let has_claims = self.replica.state.feature_level >= FeatureLevel::TWO;
        let has_watches = self.replica.state.feature_level >= FeatureLevel::FIVE;
        let holds = self.local.observers.iter().flat_map(|observer| observer.export_holds(self));
        Some(Handover {
            term: self.replica.term(),
            entry: *Numbering::with_peer(level).current_entries(&*self.journal).end(),
            sessions: sessions.into_iter().map(|(_, handed)| handed).collect(),
            session_locks: self.replica.state.export_session_locks(),
            plain_places: if has_claims { Vec::new() } else { waiters.locks().export_plain() },
            waits: waiters.export(),
            additions: Additions {
                places: if has_claims { waiters.locks().export() } else { Vec::new() },
                holds: if self.replica.state.feature_level >= FeatureLevel::THREE {
                    holds.collect()
                } else {
                    Vec::new()
                },
                links,
                watches: if has_watches { self.local.clients.export_watches() } else { Vec::new() },
                confirmations,
            },
            copies: Vec::new(),
        })
    }

    /// Ends the leadership of this server in favour of another node. Returns false if it does not lead, or if replies
    /// still wait for the journal: then the caller must try again.
    pub fn transfer_leadership(&mut self, to: NodeId) -> bool {
        let is_started = self.local.pause.is_transferring() && self.leads() && self.journal.transfer_leadership(to);
        if is_started {
            self.storage().restart_snapshot();
            self.replica.resign();
        }
        is_started
    }

    /// Runs the requests that wait, or releases all connections if another node leads. This ends
    /// [`Engine::hold_requests`], whatever has happened since.
    pub fn end_transfer(&mut self) {
        self.recover_if_lost();
        let waiting = self.local.pause.set_transferring(false);
        if !self.leads() {
            self.release_clients();
            // The connections whose clients wait for a reply leave first.
            self.local.clients.flush_first(waiting);
            return;
        }

        waiting.iter().for_each(|session| self.wake(session));
        if std::mem::take(&mut self.local.handovers.is_exported) {
            self.local.clients.cancel_export(self.replica.now);
            // The other node still has the handover. After this entry, it does not fit any more.
            self.log_transfer_time();
        }
        self.local.timer.request(self.replica.now);
    }

    /// Makes the connections of the handover leave for the next leader. All others close after their replies.
    pub(in crate::execution::engine) fn release_clients(&mut self) {
        // A server that halts has not waited until all replies were safe.
        if std::mem::take(&mut self.local.handovers.is_exported) && !self.replica.leads() {
            self.local.clients.complete_export();
        }
        self.close_connections(true);
    }
}

/// The new leader.
impl Engine {
    /// Keeps the handover of the leader, whose program supports `level`, until this server leads.
    pub(crate) fn expect_clients(&mut self, handover: Handover, level: FeatureLevel) {
        self.local.handovers.expected = Some((handover, Numbering::with_peer(level)));
    }

    /// How many handovers this server has got and not used.
    pub(crate) fn dropped_handovers(&self) -> u64 {
        self.local.handovers.dropped
    }

    /// Takes over the clients of the leader before this one. No request may have run yet, and no key may have expired.
    pub(in crate::execution::engine) fn import_clients(&mut self, handover: Handover) {
        let prepared = self.prepare_sessions(handover.sessions, handover.additions.watches);
        let mut links: BTreeMap<_, _> = handover.additions.links.into_iter().collect();
        let imported =
            prepared.into_iter().filter_map(|(it, handed)| self.import_session(it, links.remove(&handed.id()), handed));
        let sessions: BTreeMap<ClientId, _> = imported.map(|session| (session.id, session)).collect();
        self.import_idle_sessions(handover.copies, handover.additions.confirmations);
        // This server does not know which keys the clients cache.
        self.local.clients.invalidate_all();
        self.finish_command();
        self.notify(|observer, engine| observer.import_holds(engine, &handover.additions.holds));
        for lock in &handover.session_locks {
            self.replica.state.import_session_lock(lock, |client| sessions.contains_key(&client), self.replica.now);
        }
        let (queues, now) = (self.local.waiters.locks_mut(), self.replica.now);
        handover.plain_places.into_iter().for_each(|place| queues.import_plain(place, now));
        handover.additions.places.iter().for_each(|place| queues.import(place, now));
        // The agent of a link that was not handed over sends its wait again, in any order.
        let waiting = handover.waits.iter().map(|wait| wait.client);
        let absent: BTreeSet<_> = waiting.filter(|client| !sessions.contains_key(client)).collect();
        queues.await_owners(|client| absent.contains(&client), now, self.local.config.lock_session_timeout_ms);
        self.resume_queued_places();
        for wait in handover.waits {
            let Some(session) = sessions.get(&wait.client) else { continue };
            self.run_again(
                Client { db: wait.db, ..Client::of(Arc::clone(session)) },
                wait.silent,
                &wait.request.argv(),
            );
            if let Some(deadline_ms) = wait.deadline_ms {
                self.local.waiters.set_deadline(wait.client, Millis(deadline_ms));
            }
        }
    }

    /// Ends the detached sessions whose connection does not arrive. An agent can still restore its connections, so
    /// their places wait as after a crash.
    pub(in crate::execution::engine) fn drop_abandoned_sessions(&mut self) {
        let (now, kept_ms) = (self.replica.now, self.local.config.lock_session_timeout_ms);
        let abandoned = self.local.clients.take_abandoned(now);
        let links: BTreeSet<_> = abandoned.iter().filter(|it| it.is_link()).map(|it| it.id).collect();
        abandoned.into_iter().for_each(|session| self.disconnect(&mut Client::of(session)));
        if !links.is_empty() {
            self.local.waiters.locks_mut().await_owners(|client| links.contains(&client), now, kept_ms);
        }
    }

    /// Creates the sessions with their watches. This comes first, because each later step can change a key.
    ///
    /// Unlike WATCH, it does not delete the keys whose deadline has passed: their expiry must break the watch.
    fn prepare_sessions(
        &mut self,
        sessions: Vec<HandedSession>,
        watches: Vec<(ClientId, Vec<WatchedKey>)>,
    ) -> Vec<(Arc<Session>, HandedSession)> {
        if is_made(Mistake::ExpireBeforeWatch) {
            self.expire_due(self.replica.clock.now_us(), i64::MAX);
        }
        let (local, mut watches) = (&mut self.local, BTreeMap::from_iter(watches));
        let prepare = |handed: HandedSession| {
            let session = local.clients.prepare_import(&handed, &local.permissions.users, local.config.io_threads)?;
            if let Some(keys) = watches.remove(&session.id) {
                local.clients.import_watches(&session, keys);
            }
            Some((session, handed))
        };
        let prepared = sessions.into_iter().filter_map(prepare).collect();
        self.update_has_listeners();
        prepared
    }

    fn import_session(
        &mut self,
        session: Arc<Session>,
        link: Option<HandedLink>,
        handed: HandedSession,
    ) -> Option<Arc<Session>> {
        if handed.monitors() {
            self.run_again(Client::of(Arc::clone(&session)), true, &[b"MONITOR"]);
            if !session.has(SessionFlags::MONITOR) {
                self.local.clients.drop_kept_watches(&session);
                return None;
            }
        }
        if let Some(link) = link {
            session.import_link(link);
            self.add_link(Arc::clone(&session));
        }
        self.local.clients.import(&session, handed, self.replica.now);
        Some(session)
    }

    /// Runs a request of a detached session, with all checks.
    fn run_again(&mut self, mut client: Client, is_silent: bool, argv: Argv<'_>) {
        client.muted.set(Muted::THIS, is_silent);
        self.execute(&mut client, argv);
        self.finish_turn(&mut client);
    }
}

#[cfg(test)]
mod tests {
    use crate::base::time::Millis;
    use crate::execution::engine::Flow;
    use crate::execution::session::{Client, ClientInfo, Session};
    use crate::protocol::resp::ProtocolError;
    use crate::testing::transcript::Stage;

    #[test]
    fn protocol_error_gets_its_reply_after_the_transfer() {
        let mut engine = Stage::new().engine;
        let mut client = Client::new(Session::new(1, 0, Millis(0), ClientInfo::default()), true);
        engine.hold_requests();
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Paused);
        assert_eq!(engine.finish_turn(&mut client), 0);
        engine.end_transfer();
        assert_eq!(engine.take_ready().len(), 1, "the engine wakes the connection");
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Close);
        assert_eq!(engine.finish_turn(&mut client), "-ERR Protocol error: invalid bulk length\r\n".len());
    }
}
