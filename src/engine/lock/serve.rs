//! Gives a free lock to the next owner in its queue, or leaves it free for Redisson's clients.

use super::LockRequest;
use super::redisson::notifies_of;
use crate::engine::Engine;
use crate::engine::blocked_clients::MISSING;
use crate::journal::WriteClass;
use crate::keyspace::Change;
use crate::lock::NAME_BYTES_MAX;
use crate::reply::Sink;
use crate::request::ClientId;
use crate::resp::Encoder;
use crate::session::SessionFlags;
use crate::time::Millis;
use indexmap::IndexSet;

/// The longest time that a request waits while the engine deletes expired keys.
const EXPIRY_BUDGET_US: i64 = 1000;

impl Engine {
    /// Must be called before a request runs, if a client waits in LOCK or a lock lasts as long as a connection. Deletes
    /// expired locks and gives them to the next owners, so that the request does not overtake them. A command other
    /// than LOCK can still do that if very many keys expire at once.
    #[cold]
    pub(in crate::engine) fn serve_expired_locks(&mut self) {
        self.extend_session_locks();
        // Only the timer continues an unfinished expiry. Otherwise each renewal would use the whole budget.
        if self.local.blocked_clients.lock_calls > 0
            && !self.local.is_expiry_unfinished
            && self.replica.state.next_deadline().is_some_and(|at| at <= self.replica.now)
        {
            self.replica.recorder.has_listeners = self.local.has_listeners();
            self.expire_due(self.read_us, EXPIRY_BUDGET_US);
            // Expiry has read the clock again. The request runs at the time up to which all owners have been served.
            self.replica.now = Millis(self.read_us.div_euclid(1000));
        }
    }

    /// Gives a free lock to the next owner in its queue, or starts a turn of Redisson's clients if they are next.
    pub(in crate::engine) fn serve_lock(&mut self, db: usize, key: &[u8]) {
        let blocked_clients = &self.local.blocked_clients;
        if !blocked_clients.has_lock_queue(db, key) || blocked_clients.is_redisson_turn(db, key) {
            return;
        }
        let no_owner_waits = !blocked_clients.any_lock_call(db, key);
        let channels = self.redisson_channels(db, key);
        if !channels.is_empty() && (no_owner_waits || self.local.blocked_clients.is_redisson_next(db, key)) {
            self.notify_redisson(&channels);
            if let Some(end) = self.local.blocked_clients.begin_redisson_turn(db, key, self.replica.now) {
                self.local.request_timer(end);
            }
        } else if !self.grant_lock(db, key) {
            self.local.blocked_clients.drop_lock_queue_if_empty(db, key);
        }
    }

    /// Gives a free lock to the first owner in the queue for which an open connection waits; false if there is none.
    /// While the server cannot write, remembers the lock for [`Engine::resume_postponed_locks`].
    fn grant_lock(&mut self, db: usize, key: &[u8]) -> bool {
        let mut after = 0;
        while let Some((order, _)) = self.local.blocked_clients.next_waiting(db, key, MISSING, after) {
            let mut calls = self.local.blocked_clients.lock_calls_at(db, key, order);
            calls.retain(|id| !self.local.blocked_clients.by_client[id].session.has(SessionFlags::KILLED));
            if !calls.is_empty() {
                if self.may_grant_locks() {
                    self.local.blocked_clients.count_lock_grant(db, key);
                    calls.into_iter().for_each(|id| self.grant_lock_to(id, db, key));
                    if self.replica.db_handle(db).peek(key).is_none() {
                        // The owner got an error, so the lock is still free for the next one.
                        self.local.blocked_clients.signal(db, key);
                    }
                } else {
                    self.local.blocked_clients.postponed_locks.insert((db, key.into()));
                }
                return true;
            }
            after = order;
        }
        false
    }

    /// Whether the server can write a lock that it grants: clients are not paused, and the disk has enough space.
    fn may_grant_locks(&self) -> bool {
        !self.local.pause.may_delay() && self.check_journal(WriteClass::Growth).is_ok()
    }

    /// Gives the lock to a client that waits for it. If another client with the same owner has just got it, renews it.
    fn grant_lock_to(&mut self, id: ClientId, db: usize, key: &[u8]) {
        let Some(blocked) = self.local.blocked_clients.by_client.get_mut(&id) else { return };
        self.replica.recorder.author = id;
        let (resp3, request) = (blocked.resp3, std::mem::take(&mut blocked.request));
        let argv = request.argv();
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, resp3);
        let lock = LockRequest::parse(&argv);
        match lock.and_then(|lock| {
            self.local.blocked_clients.leave_lock_queue(db, key, lock.owner);
            // Each of the owner's calls causes an entry.
            self.check_journal(WriteClass::Release)?;
            self.take_or_renew_lock(id, db, &lock, true)
        }) {
            Ok(Some(token)) => out.int(token as i64),
            Ok(None) => out.nil(),
            Err(error) => out.error(&error.wire_text()),
        }
        self.end_wait_with_messages(id, &reply);
    }

    /// Must be called when clients wait for a key that exists. If another command than LOCK has taken the lock, the
    /// next grant goes to the queue, and not to Redisson's clients again.
    pub(in crate::engine) fn note_lock_held(&mut self, db: usize, key: &[u8]) {
        if self.local.blocked_clients.has_lock_queue(db, key) && self.replica.state.token(db, key).is_none() {
            self.local.blocked_clients.lock_taken_by_other_command(db, key);
        }
    }

    /// Ends the places in queues and the turns of Redisson's clients whose time has passed, and serves the next owners.
    pub(in crate::engine) fn end_lock_turns(&mut self) {
        self.resume_postponed_locks();
        while let Some((db, key)) = self.local.blocked_clients.end_lock_timer(self.replica.now) {
            if self.replica.db_handle(db).peek(&key).is_some() {
                continue;
            }
            if self.local.blocked_clients.any_lock_call(db, &key) {
                self.local.blocked_clients.signal(db, &key);
            } else {
                self.local.blocked_clients.drop_lock_queue_if_empty(db, &key);
            }
        }
        if self.local.blocked_clients.any_signalled() || self.local.session_locks.any_ended() {
            self.finish_command();
        }
    }

    /// Grants the locks that [`Engine::serve_lock`] could not grant before, if the server can write again.
    pub(in crate::engine) fn resume_postponed_locks(&mut self) {
        if !self.local.blocked_clients.postponed_locks.is_empty() && self.may_grant_locks() {
            for (db, key) in std::mem::take(&mut self.local.blocked_clients.postponed_locks) {
                self.local.blocked_clients.signal(db, &key);
            }
        }
    }

    /// If `change` has deleted a key without a queue, remembers the key for [`Engine::report_freed_locks`].
    pub(in crate::engine) fn note_freed_lock(&mut self, change: &Change) {
        let (db, key) = (change.db, &change.key);
        let is_deleted = key.len() <= NAME_BYTES_MAX && self.replica.db_handle(db).peek(key).is_none();
        if is_deleted && !self.local.blocked_clients.has_lock_queue(db, key) {
            self.local.blocked_clients.freed_locks.push((db, key.clone()));
        }
    }

    /// Notifies Redisson's clients of free locks for which no client waits in LOCK, except if a client has done so.
    pub(in crate::engine) fn report_freed_locks(&mut self) {
        let published = std::mem::take(&mut self.local.blocked_clients.published);
        let freed: IndexSet<_, ahash::RandomState> =
            std::mem::take(&mut self.local.blocked_clients.freed_locks).into_iter().collect();
        for (db, key) in freed {
            if self.replica.db_handle(db).peek(&key).is_none() && !notifies_of(&published, &key) {
                let channels = self.redisson_channels(db, &key);
                self.notify_redisson(&channels);
            }
        }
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
