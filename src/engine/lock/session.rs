//! Locks that last as long as a connection (LOCK .. SESSION).
//!
//! Such a lock has a deadline like all others. While the connection is open, the server extends the deadline. It writes
//! no journal entry for that: after a restart, each of these locks gets a whole new lease, in which its owner can take
//! it again. When a connection ends, the engine releases its locks as soon as no command runs. If there are
//! thousands, it releases a part after each run of the timer.
//!
//! If the connection was [interrupted](crate::session::SessionFlags::INTERRUPTED), the client may still work. Then the
//! engine releases the locks after `lock-session-timeout`. If the client was unreachable, this time counts from its
//! last LOCK.
//!
//! A lock that its owner has renewed on other connections lasts until the last of them ends. The connections before a
//! restart count as an interrupted session that ends with the lease.

use crate::command::lock;
use crate::engine::Engine;
use crate::journal::WriteClass;
use crate::keyspace::Token;
use crate::request::ClientId;
use crate::shrink::Shrink;
use crate::time::{Deadline, Millis};
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;

/// The engine extends a lock when this fraction of its lease has passed: one third.
const EXTENSIONS_PER_LEASE: i64 = 3;
/// The number of locks that the engine extends or releases at once. Other clients wait meanwhile.
const LOCKS_AT_ONCE: usize = 1000;
/// For each new lock, the engine checks whether this many older ones still exist.
const LOCKS_CHECKED: usize = 3;
/// The bytes of the keys that the engine releases at once. Their entry must fit into the reserve of a full disk.
const RELEASED_KEY_BYTES_MAX: usize = 256 << 10;
/// Extensions that are late by more than this do not wait for the next time: leases may have ended already. The
/// shortest lease is one second, of which two thirds are left when its extension is due.
const EXTENSION_DELAY_MAX_MS: i64 = 300;

/// Identifies a client from its first session lock until its connection ends or it sends RESET.
type LockSessionId = u64;

/// A lock that lasts as long as a connection.
pub(super) struct SessionLock {
    /// The sessions that took or renewed it.
    sessions: BTreeSet<LockSessionId>,
    db: usize,
    key: Box<[u8]>,
    /// When the engine extends the lease next.
    extend_at: Millis,
}

/// A session lock, for the next leader.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedLock {
    db: usize,
    key: Box<[u8]>,
    token: u64,
    /// The client of each session that has not ended; `None` if its connection was interrupted.
    clients: Vec<Option<ClientId>>,
}

/// When a client has last taken or renewed a session lock, and `lock-session-timeout` at that time.
#[derive(Clone, Copy, Default)]
struct LastLock {
    at: Millis,
    timeout_ms: i64,
}

/// The locks of all connections, by fencing token.
#[derive(Default)]
pub(crate) struct SessionLocks {
    by_token: AHashMap<u64, SessionLock>,
    by_session: BTreeSet<(LockSessionId, u64)>,
    /// The time of the next extension and the token of each lock.
    extensions: BTreeSet<(Millis, u64)>,
    /// The item of `by_session` that [`Engine::forget_deleted_locks`] has checked last.
    checked: (LockSessionId, u64),
    /// The current session of each client that has one, and its last LOCK.
    open: AHashMap<ClientId, (LockSessionId, LastLock)>,
    /// Sessions whose connection was interrupted, each with the time at which it ends.
    interrupted: BTreeSet<(Millis, LockSessionId)>,
    /// Sessions that have ended, until the engine has released their locks.
    ended: BTreeSet<LockSessionId>,
    /// The items of `ended`. The engine releases one lock of each in turn, because a session may have millions.
    release_queue: VecDeque<LockSessionId>,
    /// The engine has released only some locks of `ended`. It continues after the timer has run, so that commands stay
    /// fast.
    is_release_unfinished: bool,
    last_session: LockSessionId,
}

impl SessionLocks {
    /// Whether there are locks that last as long as a connection.
    #[inline]
    pub(in crate::engine) fn any_held(&self) -> bool {
        !self.by_token.is_empty()
    }

    /// Whether this client has such locks.
    pub(crate) fn any_held_by(&self, client: ClientId) -> bool {
        self.open.get(&client).is_some_and(|(session, _)| self.first_token(*session).is_some())
    }

    fn first_token(&self, session: LockSessionId) -> Option<u64> {
        self.by_session.range((session, 0)..=(session, u64::MAX)).next().map(|(_, token)| *token)
    }

    /// Whether many connections hold the lock with this token, and that of `client` is none of them. An owner may
    /// need several connections, because an interrupted connection counts until its timeout.
    pub(super) fn is_shared_without(&self, token: u64, client: ClientId) -> bool {
        const MANY_SESSIONS: usize = 8;
        self.by_token.get(&token).is_some_and(|lock| lock.sessions.len() >= MANY_SESSIONS)
            && self.open.get(&client).is_none_or(|(session, _)| !self.by_session.contains(&(*session, token)))
    }

    /// Whether locks must be released because their connection has ended.
    #[inline]
    pub(in crate::engine) fn any_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    /// The tokens of the locks whose leases the engine still extends.
    pub(in crate::engine) fn extended_tokens(&self) -> impl Iterator<Item = u64> {
        self.by_token.iter().filter(|(_, lock)| !lock.sessions.is_subset(&self.ended)).map(|(token, _)| *token)
    }

    /// All locks, for the next leader.
    pub(in crate::engine) fn export(&self) -> Vec<HandedLock> {
        let clients: AHashMap<_, _> = self.open.iter().map(|(client, (session, _))| (*session, *client)).collect();
        let locks = self.by_token.iter().map(|(token, lock)| HandedLock {
            db: lock.db,
            key: lock.key.clone(),
            token: *token,
            clients: lock.sessions.difference(&self.ended).map(|session| clients.get(session).copied()).collect(),
        });
        locks.collect()
    }

    /// When the next lease must be extended, or the next interrupted session ends.
    pub(in crate::engine) fn next_timer(&self) -> Option<Millis> {
        self.extensions.first().into_iter().chain(self.interrupted.first()).map(|(at, _)| *at).min()
    }

    fn add(&mut self, token: u64, lock: SessionLock) {
        self.by_session.extend(lock.sessions.iter().map(|session| (*session, token)));
        self.extensions.insert((lock.extend_at, token));
        self.by_token.insert(token, lock);
        debug_assert!(self.by_token.len() == self.extensions.len(), "both contain each lock");
    }

    /// The session of `client`. Begins one if it has none.
    fn session_of(&mut self, client: ClientId, lock: LastLock) -> LockSessionId {
        let (session, last_lock) = self.open.entry(client).or_insert_with(|| {
            self.last_session += 1;
            (self.last_session, lock)
        });
        *last_lock = lock;
        *session
    }

    /// An interrupted session that ends at `end`. Begins one if there is none.
    fn session_until(&mut self, end: Millis) -> LockSessionId {
        if let Some((_, session)) = self.interrupted.range((end, 0)..=(end, LockSessionId::MAX)).next() {
            return *session;
        }
        self.last_session += 1;
        self.interrupted.insert((end, self.last_session));
        self.last_session
    }

    /// The lock with this token lasts at least as long as `session`. Returns false if the lock is unknown.
    fn add_session(&mut self, token: u64, session: LockSessionId) -> bool {
        let Some(lock) = self.by_token.get_mut(&token) else { return false };
        if self.by_session.insert((session, token)) {
            lock.sessions.insert(session);
        }
        true
    }

    fn postpone_extension(&mut self, token: u64, extend_at: Millis) {
        if let Some(lock) = self.by_token.get_mut(&token) {
            self.extensions.remove(&(lock.extend_at, token));
            self.extensions.insert((extend_at, token));
            lock.extend_at = extend_at;
        }
    }

    /// The engine no longer extends the lock with this token. Nor does it release the lock: its owner may have renewed
    /// it with a lease of its own.
    pub(super) fn remove(&mut self, token: u64) -> Option<SessionLock> {
        let lock = self.by_token.remove(&token)?;
        for session in &lock.sessions {
            self.by_session.remove(&(*session, token));
        }
        self.extensions.remove(&(lock.extend_at, token));
        self.by_token.shrink_if_sparse();
        Some(lock)
    }

    /// When `client` has last taken or renewed a session lock.
    pub(in crate::engine) fn last_lock_time(&self, client: ClientId) -> Option<Millis> {
        self.open.get(&client).map(|(_, lock)| lock.at)
    }

    /// Must be called after a connection has ended, or RESET. The engine then releases the locks that have no other
    /// connection: at once, or if the connection was interrupted, `lock-session-timeout` later. Does not visit them,
    /// because a client may have millions.
    pub(in crate::engine) fn end_client(&mut self, client: ClientId, interrupted_at: Option<Millis>) {
        let open = self.open.remove(&client).filter(|(session, _)| self.first_token(*session).is_some());
        if let Some((session, LastLock { timeout_ms, .. })) = open {
            match interrupted_at.and_then(|at| at.checked_add(timeout_ms)) {
                Some(end) => drop(self.interrupted.insert((end, session))),
                None => self.end_session(session),
            }
        }
        self.open.shrink_if_sparse();
    }

    fn end_session(&mut self, session: LockSessionId) {
        self.ended.insert(session);
        self.release_queue.push_back(session);
    }

    /// Removes and returns some of the locks whose last session has ended, each with its token.
    fn take_ended(&mut self) -> Vec<(u64, SessionLock)> {
        let (mut locks, mut key_bytes) = (Vec::new(), 0);
        for _ in 0..LOCKS_AT_ONCE {
            let Some(session) = self.release_queue.pop_front() else { break };
            let Some(token) = self.first_token(session) else {
                self.ended.remove(&session);
                continue;
            };
            self.release_queue.push_back(session);
            self.by_session.remove(&(session, token));
            let lock = self.by_token.get_mut(&token).expect("a session has only known locks");
            lock.sessions.remove(&session);
            if lock.sessions.is_empty() {
                key_bytes += lock.key.len();
                locks.extend(self.remove(token).map(|lock| (token, lock)));
            }
            if key_bytes >= RELEASED_KEY_BYTES_MAX {
                break;
            }
        }
        self.release_queue.shrink_to(2 * self.ended.len().max(LOCKS_AT_ONCE).next_power_of_two());
        locks
    }
}

impl Engine {
    /// Must be called after `client` has taken or renewed a lock for as long as its connection is open.
    pub(super) fn add_session_lock(&mut self, client: ClientId, token: u64, db: usize, key: &[u8]) {
        let last_lock = LastLock { at: self.replica.now, timeout_ms: self.local.config.lock_session_timeout_ms };
        let session = self.local.session_locks.session_of(client, last_lock);
        if !self.local.session_locks.add_session(token, session) {
            let lock = SessionLock { sessions: [session].into(), db, key: key.into(), extend_at: self.replica.now };
            self.forget_deleted_locks();
            self.local.session_locks.add(token, lock);
        }
        if self.session_lease_ms() > self.local.config.lock_session_timeout_ms {
            // The journal has the shorter lease, so that the locks of dead owners end soon after a restart.
            self.start_session_lease(db, key);
        }
        self.postpone_extension(token);
    }

    /// Must be called before an owner renews a lock with SESSION. If the owner held the lock before a restart, the lock
    /// stays until its old lease ends, even if this connection closes: the owner may have given up this attempt.
    pub(super) fn keep_restarted_lock(&mut self, db: usize, key: &[u8]) {
        let (locks, now) = (&mut self.local.session_locks, self.replica.now);
        if let Some(token) = self.replica.state.token(db, key)
            && token.session
            && !locks.by_token.contains_key(&token.number)
            && let Some(Some(deadline)) = self.replica.db_handle(db).deadline(key)
            && !deadline.is_too_late(now)
        {
            let sessions = [locks.session_until(deadline.at)].into();
            locks.add(token.number, SessionLock { sessions, db, key: key.into(), extend_at: now });
            self.local.request_timer(deadline.at);
        }
    }

    /// Gives a lock of the leader before to those of its clients that have come to this one. For all others the lock
    /// lasts as after a restart.
    pub(in crate::engine) fn import_session_lock(&mut self, lock: HandedLock, has_come: impl Fn(ClientId) -> bool) {
        let HandedLock { db, key, token, clients } = lock;
        if self.replica.state.token(db, &key).is_none_or(|held| held.number != token) {
            return;
        }
        if clients.is_empty() {
            // Its last client has left during the change. No connection has the id 0.
            self.add_session_lock(0, token, db, &key);
            self.local.session_locks.end_client(0, None);
        }
        if !clients.iter().all(|client| client.is_some_and(&has_come)) {
            self.keep_restarted_lock(db, &key);
        }
        for client in clients.into_iter().flatten().filter(|client| has_come(*client)) {
            self.add_session_lock(client, token, db, &key);
        }
    }

    /// Checks the next few locks, and forgets those that another command than UNLOCK has deleted. Their extension does
    /// that too, but a client can take new locks faster.
    fn forget_deleted_locks(&mut self) {
        let locks = &mut self.local.session_locks;
        for _ in 0..LOCKS_CHECKED {
            let later = locks.by_session.range((Bound::Excluded(locks.checked), Bound::Unbounded));
            let Some(&(session, token)) = later.chain(locks.by_session.first()).next() else { return };
            locks.checked = (session, token);
            let SessionLock { db, key, .. } = &locks.by_token[&token];
            if self.replica.state.token(*db, key).is_none_or(|held| held.number != token) {
                locks.remove(token);
            }
        }
    }

    /// The lease of a lock that lasts as long as a connection. With many of these locks it is one millisecond for each,
    /// so that the engine extends only a few thousand in a second. A snapshot contains such a long lease too.
    pub(super) fn session_lease_ms(&self) -> i64 {
        self.local.config.lock_session_timeout_ms.max(self.local.session_locks.by_token.len() as i64)
    }

    /// Must be called when the lock with this token has got a whole lease.
    fn postpone_extension(&mut self, token: u64) {
        let extend_at = Millis(self.replica.now.0 + self.session_lease_ms() / EXTENSIONS_PER_LEASE);
        self.local.session_locks.postpone_extension(token, extend_at);
        self.local.request_timer(extend_at);
    }

    /// Extends the leases that are due. Their connections are open, so the locks are still held even if a deadline has
    /// passed meanwhile, for example because the machine was suspended.
    pub(in crate::engine) fn extend_session_locks(&mut self) {
        for extended in 0.. {
            let locks = &self.local.session_locks;
            let Some(&(at, token)) = locks.extensions.first().filter(|(at, _)| *at <= self.replica.now) else { return };
            if extended >= LOCKS_AT_ONCE && self.replica.now.since(at) <= EXTENSION_DELAY_MAX_MS {
                return;
            }
            let SessionLock { sessions, db, key, .. } = &locks.by_token[&token];
            let (db, key) = (*db, key.clone());
            if self.replica.state.token(db, &key).is_some_and(|held| held.number == token) {
                // The lease of an ended session expires, because a full disk can delay its release.
                if !sessions.is_subset(&locks.ended) {
                    self.start_session_lease(db, &key);
                }
                self.postpone_extension(token);
            } else {
                self.local.session_locks.remove(token);
            }
        }
    }

    /// Must be called by the timer. Allows the next release of locks, and ends the interrupted sessions whose time has
    /// passed. No session ends during a pause other than that of MIGRATE, or shortly after it, because the pause may
    /// have delayed the LOCK of its owner.
    pub(in crate::engine) fn run_session_timer(&mut self) {
        const AFTER_PAUSE_MS: i64 = 1000;
        let (locks, now) = (&mut self.local.session_locks, self.replica.now);
        locks.is_release_unfinished = false;
        if self.local.pause.take_has_resumed() || self.local.pause.runs(now) {
            let end = Millis(now.0 + AFTER_PAUSE_MS);
            let later = locks.interrupted.split_off(&(end, 0));
            let earlier = std::mem::replace(&mut locks.interrupted, later);
            locks.interrupted.extend(earlier.into_iter().map(|(_, session)| (end, session)));
        }
        while let Some(&(at, session)) = locks.interrupted.first().filter(|(at, _)| *at <= now) {
            locks.interrupted.remove(&(at, session));
            locks.end_session(session);
        }
    }

    /// Must be called after SWAPDB, which has removed the tokens of all locks in both databases. Gives session locks
    /// new ones, also those whose owner has not connected since a restart.
    pub(in crate::engine) fn follow_moved_locks(&mut self) {
        for (db, key, token) in std::mem::take(&mut self.replica.recorder.moved_session_locks) {
            let number = self.replica.state.next_token(self.replica.now);
            self.replica.db_handle(db).set_token(&key, Token { number, session: true });
            if let Some(lock) = self.local.session_locks.remove(token) {
                self.local.session_locks.add(number, SessionLock { db, ..lock });
            }
        }
    }

    /// Gives each of these locks a whole lease, in which its owner can take it again. Keeps a longer lease, because
    /// `lock-session-timeout` may have been longer when the owner got its token. Must be called after State was
    /// rebuilt, and when this server has become the leader. No effect on a follower.
    pub(in crate::engine) fn restart_session_locks(&mut self) {
        if !self.replica.leads() {
            return;
        }
        for (db, key, token) in self.replica.state.session_locks() {
            self.start_session_lease(db, &key);
            // Its connection may be open, and the journal has none of the extensions.
            self.postpone_extension(token);
        }
    }

    fn start_session_lease(&mut self, db: usize, key: &[u8]) {
        if let Some(deadline) = Deadline::after(self.replica.now, self.session_lease_ms()) {
            self.replica.db_handle(db).extend_lease(key, deadline);
        }
    }

    /// Releases the locks of connections that have ended. Postpones this during a pause, and while the disk is full or
    /// does not keep up. Like an expiry, it leaves space for the renewals of other clients.
    pub(in crate::engine) fn release_ended_locks(&mut self) {
        let must_wait = self.local.session_locks.is_release_unfinished
            || self.local.pause.may_delay()
            || self.local.backpressure.throttles_cleanup();
        if self.is_stale() || must_wait || self.journal.check_space(WriteClass::Expiry).is_err() {
            return;
        }
        let locks = self.local.session_locks.take_ended();
        let before_bytes = self.replica.recorder.effects.as_bytes().len();
        if self.local.session_locks.any_ended() {
            self.local.session_locks.is_release_unfinished = true;
            self.local.request_timer(self.replica.now);
        }
        self.replica.recorder.has_listeners = self.local.has_listeners();
        for (token, SessionLock { db, key, .. }) in locks {
            if self.replica.state.token(db, &key).is_some_and(|held| held.number == token) {
                self.release_lock(db, &key);
            }
        }
        self.throttle_cleanup(self.replica.recorder.effects.as_bytes().len() - before_bytes);
        self.notify_of_changes(None);
    }

    /// Releases a lock. If Redisson's clients wait for it, they get the next turn.
    pub(super) fn release_lock(&mut self, db: usize, key: &[u8]) {
        if let Some(token) = self.replica.state.token(db, key) {
            self.local.session_locks.remove(token.number);
        }
        if !self.redisson_channels(db, key).is_empty() {
            self.local.blocked_clients.schedule_redisson_turn(db, key);
        }
        self.replica.recorder.begin_command();
        lock::release(&mut self.replica.db_handle(db), key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Clock;

    #[test]
    fn measured_lock_of_many_sessions_is_released_in_linear_time() {
        let (mut locks, clock) = (SessionLocks::default(), Clock::system());
        locks.add(1, SessionLock { sessions: Default::default(), db: 0, key: [].into(), extend_at: Millis(0) });
        for client in 0..100_000 {
            let session = locks.session_of(client, LastLock::default());
            locks.add_session(1, session);
            locks.end_client(client, None);
        }
        let start = clock.now();
        while locks.take_ended().is_empty() {
            assert!(clock.now().since(start) < 10_000);
        }
        assert!(!locks.any_held());
    }

    #[test]
    fn sessions_that_end_later_do_not_delay_a_release() {
        fn take_lock(locks: &mut SessionLocks, client: ClientId) {
            let sessions = [locks.session_of(client, LastLock::default())].into();
            locks.add(client, SessionLock { sessions, db: 0, key: [].into(), extend_at: Millis(0) });
        }
        let mut locks = SessionLocks::default();
        (0..5000).for_each(|client| take_lock(&mut locks, client));
        locks.end_client(1, None);
        locks.take_ended();
        [0].into_iter().chain(2..5000).for_each(|client| locks.end_client(client, None));
        assert_eq!(locks.take_ended()[0].0, 0);
    }
}
