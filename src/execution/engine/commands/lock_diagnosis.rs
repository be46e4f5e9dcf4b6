//! What LOCKS and the metrics may read and note. Diagnosis never changes a reply to another command, so nothing here
//! changes a key, a deadline or a queue.

use crate::database::keyspace::{LockCursor, State};
use crate::execution::engine::Engine;
use crate::execution::pubsub::PubSub;
use crate::execution::session::Session;
use crate::lock::learned::KnownLocks;
use crate::lock::marks::HoldNote;
use crate::lock::queue::Queues;
use crate::lock::usage::Evidence;
use crate::lock::view::observation::Observation;
use crate::lock::watchdog::Rules;
use crate::protocol::request::ClientId;
use std::sync::Arc;

/// The records of the diagnosis, together with what it may read while it writes them.
pub(crate) struct LockDiagnosis<'a> {
    pub(crate) observation: &'a mut Observation,
    pub(crate) state: &'a State,
    pub(crate) queues: &'a Queues,
    pub(crate) pubsub: &'a PubSub<Arc<Session>>,
}

/// Reading.
impl Engine {
    pub(crate) fn lock_observation(&self) -> &Observation {
        self.replica.recorder.observed()
    }

    pub(crate) fn known_locks(&self) -> &KnownLocks {
        &self.replica.recorder.locks
    }

    /// The setting `lock-watchdog`.
    pub(crate) fn watchdog_rules(&self) -> &Rules {
        &self.replica.watchdog
    }

    /// See [`State::evidence`].
    pub(crate) fn lock_evidence(&self, db: usize, key: &[u8]) -> Evidence {
        self.replica.state.evidence(db, key, &self.replica.recorder)
    }

    /// See [`State::is_unconfirmed_lock`].
    pub(crate) fn is_unconfirmed_lock(&self, db: usize, key: &[u8]) -> bool {
        self.replica.state.is_unconfirmed_lock(db, key, &self.replica.recorder, self.replica.now)
    }
}

/// Noting.
impl Engine {
    pub(crate) fn diagnose_locks(&mut self) -> LockDiagnosis<'_> {
        LockDiagnosis {
            observation: self.replica.recorder.observed_mut(),
            state: &self.replica.state,
            queues: self.local.waiters.locks(),
            pubsub: self.local.clients.pubsub(),
        }
    }

    /// A reader has joined the lock `key`, although its attempt was counted as refused.
    pub(crate) fn count_joined_reader(&mut self, db: usize, key: &[u8]) {
        self.replica.recorder.observed_mut().totals.refused -= 1;
        self.replica.db_handle(db).report(|events| events.joined(key));
    }

    /// See [`State::note_contention`].
    pub(crate) fn note_contention(&mut self, db: usize, key: &[u8], change: impl FnOnce(&mut HoldNote)) {
        self.replica.state.note_contention(db, key, change);
    }

    /// See [`State::note_hold`].
    pub(crate) fn note_hold(&mut self, db: usize, key: &[u8], change: impl FnOnce(&mut HoldNote)) {
        self.replica.state.note_hold(db, key, change);
    }

    /// See [`State::set_client`].
    pub(crate) fn note_client_of_hold(&mut self, db: usize, key: &[u8], client: ClientId) {
        self.replica.state.set_client(db, key, client);
    }

    /// See [`State::identify`].
    pub(crate) fn identify_hold(&mut self, db: usize, key: &[u8], owner: &[u8], number: u64) {
        self.replica.state.identify(db, key, owner, number);
    }

    /// See [`State::judge_new_keys`].
    pub(crate) fn judge_new_keys(&mut self) {
        self.replica.state.judge_new_keys(&self.replica.recorder.locks.names);
    }

    /// Whether the use of a name has made it a lock, or no lock any more, since the last call.
    pub(crate) fn take_verdict_change(&mut self) -> bool {
        self.replica.recorder.locks.learned.take_change()
    }

    /// See [`State::demote_lock`].
    pub(crate) fn demote_lock(&mut self, db: usize, key: &[u8]) {
        self.replica.state.demote_lock(db, key, &self.replica.recorder, self.replica.now);
    }

    /// Decides again whether `key` is a lock.
    pub(crate) fn recheck_lock(&mut self, db: usize, key: &[u8]) {
        self.replica.state.recheck_lock(db, key, &self.replica.recorder, self.replica.now);
    }

    /// Does that for the next `count` keys. Returns false after the last one.
    pub(crate) fn recheck_locks(&mut self, cursor: &mut LockCursor, count: usize) -> bool {
        self.replica.state.recheck_locks(cursor, count, &self.replica.recorder, self.replica.now)
    }
}
