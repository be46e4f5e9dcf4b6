//! Passes events to [`lock`](crate::lock), and carries out its decisions: changes keys, and replies to waiting clients.

use crate::command::{CommandError, lock};
use crate::engine::Engine;
use crate::engine::quota::LockChange;
use crate::journal::WriteClass;
use crate::lock::queue::{Conditions, Next};
use crate::lock::request::{Acquire, Action, Lease, LockRequest};
use crate::lock::wakeups::{Wakeup, redisson_wakeups};
use crate::replica::Replica;
use crate::reply::Sink;
use crate::request::ClientId;
use crate::resp::Encoder;
use crate::time::Millis;

/// The longest time that a request waits while the engine deletes expired keys.
const EXPIRY_BUDGET_US: i64 = 1000;

impl Engine {
    /// Runs a request of `client`. Returns the fencing token; `None` if the lock is busy.
    ///
    /// # Errors
    /// If the key holds data, the deadline is out of range, or the memory or the disk is full.
    pub(super) fn take_or_renew_lock(
        &mut self,
        client: ClientId,
        request: &LockRequest<'_>,
    ) -> Result<Option<u64>, CommandError> {
        let LockRequest { db, key, owner, lease, .. } = *request;
        let is_session = lease == Lease::Session;
        let lease_ms = if let Lease::Ms(ms) = lease { ms } else { self.local.config.lock_session_timeout_ms };
        let mut keys = self.replica.db_handle(db);
        let deadline = keys.deadline_after(lease_ms).ok_or(CommandError::InvalidExpire("lock"))?;
        let holder = lock::holder(&mut keys, key, owner)?;
        let Some(action) = request.decide(holder, || self.local.waiters.locks().is_reserved(db, key)) else {
            return Ok(None);
        };
        let state = &self.replica.state;
        let hold = (is_session && action == Action::Renew).then(|| state.session_hold(db, key)).flatten();
        let change = match action {
            Action::Take if request.acquire == Acquire::Granted => LockChange::Grant,
            Action::Take => LockChange::Take,
            Action::Renew => LockChange::Renew {
                adds_connection: hold.is_some_and(|hold| state.sessions.is_crowded_without(hold, client)),
            },
        };
        self.check_lock_change(change, db, key, owner)?;
        let Replica { state, recorder, limits, now, .. } = &mut self.replica;
        recorder.begin_command();
        let mut keys = state.db_handle(recorder, db, *now);
        let token = match action {
            Action::Take => {
                // If the owner waits for this lock again, its place is the last one.
                let calls = self.local.waiters.locks_mut().leave(db, key, owner);
                debug_assert!(calls.is_empty(), "a call reserves the lock");
                lock::take(&mut keys, (key, owner), deadline, is_session, limits)
            }
            Action::Renew => {
                if let Some(hold) = hold
                    && let Some(Some(old)) = keys.deadline(key)
                {
                    keys.state.sessions.adopt(hold, old, *now);
                }
                lock::renew(&mut keys, key, deadline, is_session)
            }
        };
        if is_session {
            let hold = state.session_hold(db, key).expect("the lock has just got such a token");
            state.sessions.add_hold(hold, client, *now);
            self.local.timer.request_any(state.sessions.next_timer());
        }
        Ok(Some(token.number))
    }

    /// Releases a lock. If Redisson's clients wait for it, they get the next turn.
    pub(super) fn release_lock(&mut self, db: usize, key: &[u8]) {
        if !self.redisson_wakeups(db, key).is_empty() {
            self.local.waiters.locks_mut().releasing_for_redisson(db, key);
        }
        self.replica.recorder.begin_command();
        lock::release(&mut self.replica.db_handle(db), key);
    }

    /// Releases some locks of connections that have ended. Postpones this during a pause, and while the disk is full or
    /// does not keep up. Like an expiry, it leaves space for the renewals of other clients.
    pub(in crate::engine) fn release_ended_locks(&mut self) {
        let must_wait = self.local.pause.may_delay() || self.local.persistence.throttles_cleanup();
        if self.is_stale() || must_wait || self.journal.check_space(WriteClass::Expiry).is_err() {
            return;
        }
        let Replica { state, recorder, now, .. } = &mut self.replica;
        let before_bytes = recorder.effects.as_bytes().len();
        recorder.has_listeners = self.local.has_listeners();
        let locks = state.take_ended_holds(recorder, *now);
        if state.sessions.has_ended() {
            self.local.timer.request(*now);
        }
        for (db, key) in locks {
            self.release_lock(db, &key);
        }
        let bytes = self.replica.recorder.effects.as_bytes().len() - before_bytes;
        self.storage().throttle_cleanup(bytes);
        self.notify_of_changes(None);
    }

    /// Deletes expired locks and gives them to the next owners, so that the next request does not overtake these. A
    /// command other than LOCK can still do that if very many keys expire at once.
    #[cold]
    pub(in crate::engine) fn serve_expired_locks(&mut self) {
        // Only the timer continues an unfinished expiry. Otherwise each renewal would use the whole budget.
        if !self.local.timer.is_expiry_unfinished && self.replica.is_expiry_due() {
            self.replica.recorder.has_listeners = self.local.has_listeners();
            self.expire_due(self.read_us, EXPIRY_BUDGET_US);
            // Expiry has read the clock again. The request runs at the time up to which all owners have been served.
            self.replica.now = Millis(self.read_us.div_euclid(1000));
        }
    }

    /// Serves the queue of a lock whose key has changed.
    pub(in crate::engine) fn serve_lock(&mut self, db: usize, key: &[u8]) {
        // Deletes the key if it has expired.
        if self.replica.db_handle(db).exists(key) {
            if self.replica.state.token(db, key).is_none() {
                self.local.waiters.locks_mut().taken_by_other_command(db, key);
            }
            return;
        }
        let wakeups = self.redisson_wakeups(db, key);
        let (now, may_grant) = (self.replica.now, self.may_grant_locks());
        match self
            .local
            .waiters
            .serve_lock((db, key), Conditions { now, redisson_waits: !wakeups.is_empty(), may_grant })
        {
            Some(Next::Owner(owner, calls)) => {
                for (client, lease) in calls {
                    self.grant_lock(client, &LockRequest { db, key, owner: &owner, lease, acquire: Acquire::Granted });
                }
                if self.replica.db_handle(db).peek(key).is_none() {
                    // The owner got an error, so the lock is still free for the next one.
                    self.local.waiters.locks_mut().key_changed(db, key);
                }
            }
            Some(Next::Redisson) => {
                self.local.send_wakeups(&wakeups);
                self.local.timer.request_any(self.local.waiters.locks().next_timer());
            }
            None => {}
        }
    }

    /// Whether the server can write a lock that it grants: clients are not paused, and the disk has enough space.
    fn may_grant_locks(&self) -> bool {
        !self.local.pause.may_delay() && self.check_journal(WriteClass::Growth).is_ok()
    }

    /// Gives the lock to a client that waits for it. If another client with the same owner has just got it, renews it.
    fn grant_lock(&mut self, client: ClientId, request: &LockRequest<'_>) {
        let Some(blocked) = self.local.waiters.get(client) else { return };
        self.replica.recorder.author = client;
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, blocked.resp3);
        // Each of the owner's calls causes an entry.
        match self.check_journal(WriteClass::Release).and_then(|()| self.take_or_renew_lock(client, request)) {
            Ok(Some(token)) => out.int(token as i64),
            Ok(None) => out.nil(),
            Err(error) => out.error(&error.wire_text()),
        }
        self.end_wait_with_messages(client, &reply);
    }

    /// Ends the sessions, places and turns whose time has passed, and serves the next owners.
    pub(in crate::engine) fn run_lock_timers(&mut self) {
        let (now, has_resumed) = (self.replica.now, self.local.pause.take_has_resumed());
        let replica = &mut self.replica;
        replica.state.sessions.run_timers(now, has_resumed || self.local.pause.runs(now));
        self.local.waiters.locks_mut().run_timers(now, |db, key| replica.db_handle(db).peek(key).is_none());
        self.resume_locks();
    }

    /// Grants and releases the locks that had to wait, if the server can write again.
    pub(in crate::engine) fn resume_locks(&mut self) {
        if self.local.waiters.locks().has_postponed() && self.may_grant_locks() {
            self.local.waiters.locks_mut().resume();
        }
        if self.local.waiters.any_signalled() || self.replica.state.sessions.has_ended() {
            self.finish_command();
        }
    }

    /// Tells Redisson's clients of the free locks without a queue, unless a client has done so.
    pub(in crate::engine) fn announce_freed_locks(&mut self) {
        for (db, key) in self.local.waiters.wakeups_mut().take_unannounced() {
            if self.replica.db_handle(db).peek(&key).is_none() {
                let wakeups = self.redisson_wakeups(db, &key);
                self.local.send_wakeups(&wakeups);
            }
        }
    }

    /// The messages for the clients of Redisson that wait for the lock `key`. O(1) while they wait for no lock at all.
    fn redisson_wakeups(&mut self, db: usize, key: &[u8]) -> Vec<Wakeup> {
        if !self.local.clients.pubsub().has_lock_channels() {
            return Vec::new();
        }
        let keys = self.replica.db_handle(db);
        let mut wakeups = redisson_wakeups(key, |key| keys.peek(key));
        wakeups.retain(|(channel, _)| self.local.clients.pubsub().has_receivers(channel));
        wakeups
    }
}

#[cfg(test)]
mod tests {
    use crate::transcript::Stage;

    #[test]
    fn requests_do_not_continue_an_unfinished_expiry() {
        let mut stage = Stage::new();
        stage.play("A: LOCK lock a PX 60000\nA~ :\nB: LOCK lock b PX 1000 BLOCK 0");
        (0..100).for_each(|nth| stage.play(&format!("A: SET {nth} 1 PX 10\nA= +OK")));
        stage.clock.advance_us(20_000);
        stage.engine.run_timers(-1);
        let keys = stage.engine.replica.state.key_count();
        stage.play(&format!("A: DBSIZE\nA= :{keys}"));
        stage.run_due_timers();
        stage.play("A: SET other 1 PX 10\nA= +OK");
        stage.clock.advance_us(20_000);
        stage.play("A: DBSIZE\nA= :1");
    }
}
