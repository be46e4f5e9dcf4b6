//! The items that [sessions](crate::lock::native::sessions) hold.
//!
//! Such an item stores a deadline like any other, usually that of its last LOCK. All readers see the lease of its
//! sessions if that is longer. When the stored deadline passes, the timer leaves the wheel, and the item stays.
//!
//! Invariant: only an item that a session or the watchdog keeps has a deadline without a linked timer. So an item that
//! leaves its sessions first gets their lease as its own deadline.
//!
//! No journal contains the sessions. They are still in State, because the keyspace asks them before it lets a key
//! expire, so that an idle session lock needs no timer.

use super::clients::Renewer;
use crate::base::time::{Deadline, Millis};
use crate::database::keyspace::{DbHandle, Recorder, State, Token};
use crate::lock::leases::hold_end::EndReason;
use crate::lock::native::sessions::{HandedLock, SessionLocks, longer_of};
use crate::lock::{HoldId, LockName};
use crate::protocol::request::ClientId;

/// The sessions of a State that is being replaced, and the name and token of each of their holds.
pub(crate) struct DetachedSessions(SessionLocks, Vec<(HoldId, LockName, u64)>);

impl State {
    /// The deadline of an item, with the lease of its sessions but without an extension by the watchdog.
    #[inline]
    pub(in crate::database::keyspace) fn deadline(&self, db: usize, handle: u32) -> Option<Deadline> {
        Some(self.locks.sessions.deadline(HoldId::new(db, handle), self.dbs[db].deadline(handle)?))
    }

    /// An estimate of the mean TTL in a database, with the leases of sessions.
    pub(crate) fn mean_ttl_ms(&self, db: usize, now: Millis) -> i64 {
        self.dbs[db].mean_ttl_ms_by(now, |handle| self.deadline(db, handle))
    }

    /// Whether an item counts as missing.
    #[inline]
    pub(in crate::database::keyspace) fn is_expired(&self, db: usize, handle: u32, now: Millis) -> bool {
        self.dbs[db].is_expired(handle, now)
            && !self.locks.sessions.keeps(HoldId::new(db, handle), now)
            && !self.is_extended(db, handle, now)
    }

    /// The database, key and token of each lock that lasts as long as a connection (LOCK .. SESSION), even if its owner
    /// has not connected since a restart.
    pub(crate) fn session_locks(&self) -> Vec<(usize, Box<[u8]>, u64)> {
        let dbs = self.dbs.iter().enumerate();
        dbs.flat_map(|(index, db)| {
            db.locks
                .tokens
                .sessions()
                .map(move |(handle, token)| (index, db.items[handle].key.as_bytes().into(), token))
        })
        .collect()
    }

    /// The hold of the session lock `key`; `None` for other keys.
    pub(crate) fn session_hold(&self, db: usize, key: &[u8]) -> Option<HoldId> {
        let handle = self.dbs[db].find(self.hash(key), key)?;
        self.dbs[db].locks.tokens.get(handle).filter(|token| token.session).map(|_| HoldId::new(db, handle))
    }

    /// Whether a session keeps `key`. After a restart, a session lock has only a lease until its owner takes it again.
    pub(crate) fn has_session(&self, db: usize, key: &[u8], now: Millis) -> bool {
        self.session_hold(db, key).is_some_and(|hold| self.locks.sessions.keeps(hold, now))
    }

    /// Like [`State::session_hold`], if the lock still has this token.
    fn same_hold(&self, db: usize, key: &[u8], token: u64) -> Option<HoldId> {
        self.session_hold(db, key).filter(|_| self.token(db, key).is_some_and(|held| held.number == token))
    }

    fn describe_hold(&self, hold: HoldId) -> (LockName, u64) {
        let (db, key, token) = self.read_hold(hold);
        ((db, key.into()), token)
    }

    #[inline(always)]
    fn read_hold(&self, hold: HoldId) -> (usize, &[u8], u64) {
        let db = &self.dbs[hold.db()];
        let token = db.locks.tokens.get(hold.item()).expect("each hold of a session has a token");
        (hold.db(), db.items[hold.item()].key.as_bytes(), token.number)
    }

    /// Takes some locks from the sessions that have ended. The caller must release them.
    pub(crate) fn take_ended_holds(&mut self, recorder: &mut Recorder, now: Millis) -> Vec<LockName> {
        let dbs = &self.dbs;
        let holds = self.locks.sessions.take_ended(|hold| dbs[hold.db()].items[hold.item()].key.as_bytes().len());
        let take = |(hold, lease): (HoldId, Millis)| {
            self.db_handle(recorder, hold.db(), now).keep_lease(hold.item(), lease);
            self.dbs[hold.db()].locks.unusual.note(hold.item()).end_reason = Some(EndReason::SessionClosed);
            self.describe_hold(hold).0
        };
        holds.into_iter().map(take).collect()
    }

    /// Forgets all sessions. Their locks stay until the end of the lease, as after a restart.
    pub(crate) fn forget_sessions(&mut self, recorder: &mut Recorder, now: Millis) {
        for hold in self.locks.sessions.holds().collect::<Vec<_>>() {
            self.db_handle(recorder, hold.db(), now).leave_sessions(hold.item());
        }
        self.locks.sessions.clear();
    }

    /// Takes the locks of a database that is about to be emptied from their sessions.
    pub(in crate::database::keyspace) fn remove_session_holds(&mut self, index: usize) {
        let db = &mut self.dbs[index];
        for hold in self.locks.sessions.holds_in(index).collect::<Vec<_>>() {
            if let Some(stored) = db.deadline(hold.item()).filter(|_| db.snapshot.is_some()) {
                db.set_deadline(hold.item(), self.locks.sessions.deadline(hold, stored));
            }
            self.locks.sessions.remove_hold(hold);
        }
    }

    /// Gives new tokens to the session locks that SWAPDB has moved: it removes all tokens of both databases.
    pub(crate) fn renew_moved_tokens(&mut self, recorder: &mut Recorder, now: Millis) {
        for (db, key) in std::mem::take(&mut recorder.output.locks.moved_session_locks) {
            let token = Token { number: self.next_token(now), session: true };
            self.db_handle(recorder, db, now).set_token(&key, token);
        }
    }

    /// Removes the sessions from a State that is about to be dropped, for [`State::attach_sessions`].
    pub(crate) fn detach_sessions(&mut self) -> DetachedSessions {
        let describe = |hold| {
            let (name, token) = self.describe_hold(hold);
            (hold, name, token)
        };
        let holds = self.locks.sessions.holds().map(describe).collect();
        DetachedSessions(std::mem::take(&mut self.locks.sessions), holds)
    }

    /// Continues the sessions of the State that this one replaces. They keep the locks that are unchanged.
    pub(crate) fn attach_sessions(&mut self, DetachedSessions(mut sessions, holds): DetachedSessions) {
        let moves = holds.into_iter().map(|(hold, (db, key), token)| (hold, self.same_hold(db, &key, token)));
        sessions.move_holds(moves);
        self.locks.sessions = sessions;
    }

    /// The database, key and token of each session lock of one client, and a number that changes with them.
    #[inline]
    pub(crate) fn session_locks_of(
        &self,
        client: ClientId,
    ) -> (impl ExactSizeIterator<Item = (usize, &[u8], u64)>, u64) {
        let found = self.locks.sessions.holds_of(client).map(|(holds, version)| (holds.iter(), version));
        let (holds, version) = found.unwrap_or_default();
        (holds.map(|hold| self.read_hold(*hold)), version)
    }

    /// The locks of all sessions, for the next leader.
    pub(crate) fn export_session_locks(&self) -> Vec<HandedLock> {
        let export = |hold| {
            let ((db, key), token) = self.describe_hold(hold);
            HandedLock { db, key, token, clients: self.locks.sessions.clients_of(hold) }
        };
        self.locks.sessions.holds().map(export).collect()
    }

    /// Gives a lock of the leader before to those of its clients that have come to this one.
    pub(crate) fn import_session_lock(&mut self, lock: &HandedLock, has_come: impl Fn(ClientId) -> bool, now: Millis) {
        if let Some(hold) = self.same_hold(lock.db, &lock.key, lock.token)
            && let Some(stored) = self.dbs[lock.db].deadline(hold.item())
        {
            // A session lock has no renewal that would name its client.
            if let Some(client) = lock.clients.iter().flatten().find(|client| has_come(**client)) {
                self.dbs[lock.db].items[hold.item()].lease.set_client(*client);
            }
            self.locks.sessions.import(hold, stored, &lock.clients, has_come, now);
        }
    }
}

impl DbHandle<'_> {
    /// SWAPDB is about to exchange these databases, so their session locks will need new tokens.
    pub(in crate::database::keyspace) fn note_swapped_session_locks(&mut self, a: usize, b: usize) {
        let locks = self.state.session_locks().into_iter().filter(|(db, ..)| [a, b].contains(db));
        self.recorder.output.locks.moved_session_locks.extend(locks.map(|(db, key, _)| (a + b - db, key)));
    }

    /// Sets the deadline of all session locks of this database, even if the old one has passed. A later deadline stays.
    /// Logs nothing.
    pub(crate) fn extend_session_leases(&mut self, deadline: Deadline) {
        let handles: Vec<_> = self.state.dbs[self.db].locks.tokens.sessions().map(|(handle, _)| handle).collect();
        handles.into_iter().for_each(|handle| self.extend_item_lease(handle, deadline));
    }

    fn extend_item_lease(&mut self, handle: u32, deadline: Deadline) {
        if self.state.dbs[self.db].deadline(handle).is_none_or(|old| old.at <= deadline.at) {
            self.set_item_deadline(handle, deadline, Renewer::Server);
        }
    }

    /// Takes an item from its sessions, if it has any. It keeps the deadline that readers see.
    pub(super) fn leave_sessions(&mut self, handle: u32) {
        let hold = HoldId::new(self.db, handle);
        if let Some(lease) = self.state.locks.sessions.lease(hold) {
            self.keep_lease(handle, lease);
            self.state.locks.sessions.remove_hold(hold);
        }
    }

    /// Gives a new deadline to a session's item that PERSIST has changed. Only a key with a deadline is a lock.
    pub(in crate::database::keyspace) fn restore_session_lease(&mut self, handle: u32) {
        if let Some(lease) = self.state.locks.sessions.lease(HoldId::new(self.db, handle))
            && lease >= self.now
        {
            self.set_item_deadline(handle, Deadline { at: lease, wall: false }, Renewer::Server);
        }
    }

    /// Links the timer of an item, with a deadline that is not before `lease`.
    fn keep_lease(&mut self, handle: u32, lease: Millis) {
        if let Some(stored) = self.state.dbs[self.db].deadline(handle) {
            self.set_item_deadline(handle, longer_of(stored, lease), Renewer::Server);
        }
    }
}
