//! Blocks clients in blocking commands, and serves them.
//!
//! A blocking command first tries each of its keys. If none can serve it, the client becomes a [`BlockedClient`]. After
//! each command, script or transaction that has changed one of the keys, the engine tries again, for the oldest client
//! first. As in Redis 7.0, the key that changed first serves the client, not the first one in the request. Serving one
//! client costs O(log n) for n blocked clients. The queues of LOCK come before all others.

use super::acknowledgements::{Acknowledgements, Outcome};
use super::{ANY_STATE, Attempt, BlockedClient, Wait, WaitId, Waiters};
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::database::command::CommandError;
use crate::database::keyspace::{Caller, DbHandle};
use crate::execution::acl::AclRequest;
use crate::execution::engine::commands::{Context, Flow, ServerContext};
use crate::execution::engine::request::permissions::client_refusal;
use crate::execution::engine::{Engine, ServerResult};
use crate::execution::session::{Session, SessionFlags};
use crate::lock::native::request::LockRequest;
use crate::protocol::reply::{Reply, Sink};
use crate::protocol::request::{Argv, ClientId, Owned};
use crate::protocol::resp::Encoder;
use crate::storage::journal::{Position, WriteClass};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ServerContext<'_> {
    /// Tries each key in order. If none can serve the request, blocks the client. Inside a script or transaction, which
    /// cannot block, writes the reply for a timeout instead.
    pub(in crate::execution::engine) fn serve_or_wait(&mut self, wait: Wait, out: &mut dyn Sink) -> ServerResult {
        if let Some(attempt) = wait.attempt {
            for key in &wait.keys {
                if self.engine.attempt(self.client.db, self.args, attempt, key, out)? {
                    return Ok(Flow::Next);
                }
            }
        }
        if self.context != Context::Direct {
            wait.on_timeout.replay(out);
            return Ok(Flow::Next);
        }
        self.wait(wait);
        Ok(Flow::Blocked)
    }

    /// Blocks the client until [`Engine::reply_to_blocked_client`]. CLIENT UNBLOCK sends `on_timeout` instead.
    pub(crate) fn wait_for_reply(&mut self, on_timeout: Reply) -> WaitId {
        debug_assert_eq!(self.context, Context::Direct, "scripts and transactions cannot wait");
        self.wait(Wait { keys: Vec::new(), attempt: None, wanted_type: "", ttl_ms: None, on_timeout })
    }

    /// Blocks the client until the queues of the locks serve it.
    pub(in crate::execution::engine) fn wait_for_locks(&mut self, request: &LockRequest<'_>, ttl_ms: Option<i64>) {
        let local = &mut self.engine.local;
        local.waiters.locks.begin_call(self.client.session.id, request, self.engine.dataset.now);
        local.timer.request_any(local.waiters.locks.next_timer());
        self.engine.expect_long_wait();
        let keys = request.keys.iter().map(|key| Box::from(*key)).collect();
        self.wait(Wait { keys, attempt: None, wanted_type: "", ttl_ms, on_timeout: Reply::Nil });
    }

    /// Blocks the client. Each attempt, and the next leader after a handover, gets `self.args` as the request.
    pub(in crate::execution::engine) fn wait(&mut self, wait: Wait) -> WaitId {
        self.client.session.set_blocked(crate::execution::engine::quota::request_bytes(self.args), &wait.keys);
        let local = &mut self.engine.local;
        let deadline = wait.ttl_ms.and_then(|ttl_ms| self.engine.dataset.now.checked_add(ttl_ms));
        if let Some(deadline) = deadline {
            local.timer.request(deadline);
        }
        local.waiters.last_order += 1;
        local.waiters.add(BlockedClient {
            session: Arc::clone(&self.client.session),
            order: local.waiters.last_order,
            db: self.client.db,
            resp3: self.client.resp3,
            silent: self.client.is_muted(),
            request: Owned::new(self.args),
            keys: wait.keys,
            attempt: wait.attempt,
            wanted_type: wait.wanted_type,
            deadline,
            on_timeout: wait.on_timeout,
            seen: self.engine.dataset.recorder.ticket(),
        });
        WaitId { client: self.client.session.id, order: local.waiters.last_order }
    }
}

impl Engine {
    /// Tries to serve a request with one key; see [`Attempt`].
    fn attempt(
        &mut self,
        db: usize,
        args: Argv<'_>,
        attempt: Attempt,
        key: &[u8],
        out: &mut dyn Sink,
    ) -> Result<bool, CommandError> {
        let dirty = self.dataset.recorder.begin_command();
        let served = attempt(&mut self.data_context(db, args, true), key, out);
        debug_assert!(
            self.dataset.recorder.is_recorded(dirty) || !self.dataset.recorder.is_recording(),
            "a blocking command logs its effects itself"
        );
        served
    }

    /// Serves the clients that wait for changed keys, and then those that wait for keys changed by that, until no key
    /// can serve a client. If the disk is full, stops; [`Engine::tick`] tries again.
    pub(in crate::execution::engine) fn serve_blocked_clients(&mut self) {
        // A key that has expired while the command ran serves no client (Redis 7.0).
        self.read_clock();
        self.local.clients.serve(Some(0));
        self.change_data(Caller::SERVER, |engine| {
            while engine.can_log(WriteClass::Release) {
                if let Some((db, key)) = engine.local.waiters.locks_mut().next_changed() {
                    engine.serve_lock(db, &key);
                } else if let Some((db, key)) = engine.local.waiters.next_signalled() {
                    engine.serve_queue(db, &key);
                } else {
                    break;
                }
            }
            engine.announce_freed_locks();
            engine.local.publish_invitations();
            engine.finish_turns();
        });
        self.finish_changes();
        self.local.clients.serve(None);
        if self.dataset.recorder.has_lock_events() {
            self.report_lock_events(None);
        }
    }

    /// Serves the clients that wait for `key`, oldest first: those that wait for any change, and those that wait for
    /// the type that it has.
    fn serve_queue(&mut self, db: usize, key: &[u8]) {
        let mut after = 0;
        // Deletes the key if it has expired.
        self.dataset.db_handle(db).exists(key);
        loop {
            let kinds = self.dataset.db_handle(db).peek(key).map(Value::type_name).into_iter().chain([ANY_STATE]);
            let waiting = kinds.filter_map(|kind| self.local.waiters.next_waiting(db, key, kind, after));
            let Some((order, id)) = waiting.min() else { return };
            if self.journal.check_space(WriteClass::Release).is_err() {
                self.local.waiters.signal(db, key);
                return;
            }
            self.serve(id, key);
            after = order;
        }
    }

    /// Tries to serve a client from `key`. An error ends the wait too, for example if BLMOVE moves to a key of another
    /// type.
    fn serve(&mut self, id: ClientId, key: &[u8]) {
        let Some(blocked) = self.local.waiters.get(id) else { return };
        // A client that is being closed must not take an element.
        let Some(attempt) = blocked.attempt.filter(|_| !blocked.session.has(SessionFlags::KILLED)) else { return };
        let request_bytes = blocked.request.memory_usage();
        self.retry_blocked(id, |engine, db, argv, out| {
            let fits = engine
                .check_entry_size(request_bytes)
                .and_then(|()| engine.check_destination(db, argv))
                .and_then(|()| engine.check_deliveries(db, argv, key));
            fits.and_then(|()| engine.attempt(db, argv, attempt, key, out)).unwrap_or_else(|error| {
                let text = error.wire_text();
                engine.local.stats.error(&text);
                if let Ok(row) = engine.lookup(argv) {
                    engine.local.stats.calls[row.id].failed += 1;
                }
                out.error(&text);
                true
            })
        });
    }

    /// Lets `attempt` run the request of a blocked client in its database. If that returns true, the wait ends: this
    /// appends the effects to the journal, and sends the reply and all messages that the changes cause.
    pub(in crate::execution::engine) fn retry_blocked(
        &mut self,
        id: ClientId,
        attempt: impl FnOnce(&mut Self, usize, Argv<'_>, &mut dyn Sink) -> bool,
    ) {
        let Some(blocked) = self.local.waiters.by_client.get_mut(&id) else { return };
        let BlockedClient { db, resp3, silent, .. } = *blocked;
        let session = Arc::clone(&blocked.session);
        // Moved out, because the attempt borrows the engine.
        let request = std::mem::take(&mut blocked.request);

        let caller = Caller { no_touch: session.has(SessionFlags::NO_TOUCH), ..Caller::client(id) };
        let reply = self.change_data(caller, |engine| {
            let mut reply = Vec::new();
            attempt(engine, db, &request.argv(), &mut Encoder::new(&mut reply, resp3)).then(|| {
                // The messages about the changes surround the reply, as for a command that has not waited.
                engine.local.clients.serve(Some(id));
                engine.late_reply(&session, if silent { Vec::new() } else { reply }, true)
            })
        });
        let Some(reply) = reply else {
            if let Some(blocked) = self.local.waiters.by_client.get_mut(&id) {
                blocked.request = request;
            }
            return;
        };

        self.finish_changes();
        let ticket = self.dataset.recorder.ticket();
        let served = self.local.clients.serve(Some(0));
        self.send_to_blocked_client(&session, &served.before_reply, ticket);
        self.end_wait(id, &reply, ticket);
        self.send_to_blocked_client(&session, &served.after_reply, ticket);
    }

    /// Ends a command that has blocked its client without a place in a queue, as MIGRATE does. `work` changes the keys
    /// of `db`, and returns the reply. The caller must wake the session.
    pub(crate) fn complete_command(
        &mut self,
        session: &Session,
        db: usize,
        work: impl FnOnce(DbHandle<'_>) -> Vec<u8>,
    ) {
        let reply = self.change_data(Caller::client(session.id), |engine| {
            let reply = work(engine.dataset.db_handle(db));
            engine.late_reply(session, reply, true)
        });
        self.finish_command();
        if !reply.is_empty() {
            let ticket = self.pending_ticket(self.dataset.recorder.ticket());
            session.outbox.lock().push_raw(&reply, ticket);
        }
        session.clear_flags(SessionFlags::BLOCKED);
    }

    /// Sends output that waits for `ticket`.
    fn send_to_blocked_client(&mut self, session: &Session, output: &[u8], ticket: Position) {
        if !output.is_empty() {
            let is_running = session.id == self.local.clients.running();
            debug_assert!(!is_running || ticket <= self.dataset.recorder.ticket(), "its batch waits for this ticket");
            let ticket = if is_running { None } else { self.pending_ticket(ticket) };
            self.local.clients.send_to_blocked(session, output, ticket);
        }
    }

    /// Ends a wait and sends the result of [`Engine::late_reply`], which waits for `ticket`.
    fn end_wait(&mut self, id: ClientId, reply: &[u8], ticket: Position) {
        let Some(blocked) = self.local.waiters.remove(id, self.dataset.now, &mut self.local.timer) else {
            return;
        };
        self.send_to_blocked_client(&blocked.session, reply, ticket);
        blocked.session.clear_flags(SessionFlags::BLOCKED);
        self.wake(&blocked.session);
        if self.local.clients.count_late_reply(&blocked.session, reply.len()) {
            self.evict_clients(None);
        }
    }

    /// Ends a wait with `reply`. No effect if it has ended.
    pub(crate) fn reply_to_blocked_client(&mut self, wait: WaitId, reply: &Reply) {
        if self.local.waiters.wait_of(wait.client) == Some(wait) {
            if let Reply::Error(text) = reply {
                self.local.stats.error(text.as_bytes());
            }
            self.end_wait_with(wait.client, |_, out| reply.replay(out));
        }
    }

    /// Ends the wait of a client with the reply that `write` writes. No effect if the client is not blocked.
    pub(in crate::execution::engine) fn end_wait_with(
        &mut self,
        id: ClientId,
        write: impl FnOnce(&BlockedClient, &mut dyn Sink),
    ) {
        let Some(blocked) = self.local.waiters.by_client.get(&id) else {
            return;
        };
        let mut reply = Vec::new();
        if !blocked.silent {
            write(blocked, &mut Encoder::new(&mut reply, blocked.resp3));
        }
        let (session, seen) = (Arc::clone(&blocked.session), blocked.seen);
        let reply = self.late_reply(&session, reply, false);
        self.end_wait(id, &reply, seen);
    }

    /// The users have changed. Ends with an error each wait for keys whose request its user may no longer send.
    pub(in crate::execution::engine) fn end_forbidden_waits(&mut self) {
        let refusal = |blocked: &BlockedClient| {
            let argv = blocked.request.argv();
            let row = self.lookup(&argv).ok()?;
            // The connections of a deleted user are closed instead.
            let user = self.local.permissions.users.of(blocked.session.info.lock().user.as_deref())?;
            let denied = user.check(&AclRequest::new(row.id, row.spec, &argv)).err()?;
            Some((blocked.session.id, client_refusal(denied, row).wire_text().to_vec()))
        };
        let waits = self.local.waiters.by_client.values().filter(|blocked| !blocked.keys.is_empty());
        let refusals: BTreeMap<_, _> = waits.filter_map(refusal).collect();

        for (id, error) in refusals {
            self.local.stats.error(&error);
            self.end_wait_with(id, |_, out| out.error(&error));
        }
    }

    /// Sends the replies of all waits that have timed out, and ends the pauses that have timed out.
    pub(in crate::execution::engine) fn end_expired_waits(&mut self) {
        let now = self.running_time();
        while let Some(&(at, id)) = self.local.waiters.timeouts.first() {
            if at > now {
                break;
            }
            self.end_wait_with(id, |blocked, out| blocked.on_timeout.replay(out));
        }
        if self.local.pause.until().is_some_and(|until| until <= now) {
            self.end_pause();
        }
        if self.local.drains.end_due_delays(now) {
            let delayed = self.local.pause.unmark_clients();
            self.resume_paused(&delayed);
        }
    }

    /// Ends the waits for entries that are on disk now: those of WAIT and WAITAOF, of throttled clients and of the
    /// cleanup. The server calls this after each progress of the journal.
    pub(crate) fn serve_disk_waits(&mut self) {
        for session in self.storage().resume_throttled() {
            self.wake(&session);
        }
        if self.local.waiters.disk_waits.is_empty() || self.local.pause.is_transferring() {
            return;
        }
        for wait in std::mem::take(&mut self.local.waiters.disk_waits) {
            let outcome = Acknowledgements::of(self).outcome(&wait);
            let Waiters { by_client, disk_waits, .. } = &mut self.local.waiters;
            let Some(blocked) = by_client.get_mut(&wait.id.client).filter(|it| it.order == wait.id.order) else {
                continue;
            };
            match outcome {
                Outcome::Ended(reply) => self.reply_to_blocked_client(wait.id, &reply),
                Outcome::Stalled(reply) => blocked.on_timeout = reply,
                Outcome::Open(reply) => {
                    blocked.on_timeout = reply;
                    disk_waits.push(wait);
                }
            }
        }
    }

    /// Ends CLIENT PAUSE, and wakes all paused clients.
    pub(crate) fn end_pause(&mut self) {
        let paused = self.local.pause.end();
        self.resume_paused(&paused);
    }

    fn resume_paused(&mut self, sessions: &[Arc<Session>]) {
        sessions.iter().for_each(|session| self.wake(session));
        self.local.timer.request(self.dataset.now);
    }

    /// CLIENT UNBLOCK: ends the wait of another client with the reply for a timeout, or with an error. Returns false if
    /// the client is not blocked.
    pub(crate) fn unblock(&mut self, id: ClientId, with_error: bool) -> bool {
        const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
        let blocked = self.local.waiters.by_client.get(&id);
        let waits = blocked.is_some();
        if let Some(blocked) = blocked.filter(|_| with_error) {
            let row = self.lookup(&blocked.request.argv()).ok();
            self.local.stats.error(UNBLOCKED.as_bytes());
            if let Some(row) = row {
                self.local.stats.calls[row.id].failed += 1;
            }
        }
        self.end_wait_with(id, |blocked, out| {
            if with_error {
                out.error(UNBLOCKED.as_bytes());
            } else {
                blocked.on_timeout.replay(out);
            }
        });
        waits
    }

    /// The next time when a wait, CLIENT PAUSE or the delay of a drain times out.
    pub(in crate::execution::engine) fn next_wait_timeout(&self) -> Option<Millis> {
        [self.local.waiters.next_timeout(), self.local.pause.until(), self.local.drains.next_timer()]
            .into_iter()
            .flatten()
            .min()
    }
}
