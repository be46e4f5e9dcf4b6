//! Ends connections, in all parts of the engine at once: after a close, CLIENT KILL, RESET, an eviction, or a loss of
//! entries.
//!
//! The state of a connection has two layers. What its commands have set up ends with each of these events, in
//! `remove_client`. What belongs to its socket ends only in [`Engine::disconnect`], which its I/O thread calls last.
//! So a killed connection passes through `remove_client` twice, and each step there must tolerate that.

use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::engine::busy::deferred::Deferred;
use crate::execution::engine::commands::transaction::add_watch;
use crate::execution::engine::local::random_hex_id;
use crate::execution::engine::waiters::Waiters;
use crate::execution::session::{Client, Session, SessionFlags};
use crate::lock::leases::watchdog::ConnectedHolders;
use crate::lock::native::sessions::Ending;
use crate::protocol::request::{Argv, ClientId};
use std::sync::Arc;

impl Engine {
    /// All connections except those that are being closed, oldest first.
    pub(crate) fn open_sessions(&self) -> Vec<Arc<Session>> {
        self.local.clients.open()
    }

    /// The line of a connection in CLIENT LIST. `own` is the client whose request runs, and that request.
    pub(crate) fn describe_session(&self, session: &Session, own: Option<(&Client, Argv<'_>)>) -> Vec<u8> {
        self.local.clients.describe(session, own, self.local.commands, self.dataset.now)
    }

    /// Makes the I/O thread of `session` continue with its requests.
    pub(crate) fn wake(&mut self, session: &Arc<Session>) {
        self.local.clients.wake(session, self.dataset.now);
    }

    /// Removes all state of a closed connection.
    pub(crate) fn disconnect(&mut self, client: &mut Client) {
        // While a session has no socket, it keeps the watched keys of its client.
        client.watched.extend(client.session.take_kept_watches());
        self.local.clients.unwatch(client);

        let session = &client.session;
        self.disconnect_link(session);
        self.disconnect_holder(session, false);
        self.remove_client(session, self.dataset.clock.now());
        session.unaccount(&self.local.atomics.client_bytes);

        // These come last, because they act on what `remove_client` has changed.
        self.release_ended_session_locks();
        self.update_recording();
    }

    /// If the connection came through an agent, its client may have missed replies.
    fn disconnect_link(&mut self, session: &Arc<Session>) {
        if session.is_link() && self.local.links.remove(session) {
            let link = session.link().id;
            self.dataset.recorder.locks.lost_links_mut().add(link, session.id, self.dataset.clock.now());
        }
    }

    /// Lets the next owners have these locks at once. If a request is running, its end does that.
    fn release_ended_session_locks(&mut self) {
        if self.local.clients.running() == 0 && self.dataset.state.locks.sessions().has_ended() && self.leads() {
            self.read_clock();
            self.finish_command();
        }
    }

    /// The last client that wanted entries may have left. But a running script may already have recorded effects.
    fn update_recording(&mut self) {
        let has_effects = !self.dataset.recorder.entry.effects.is_empty();
        self.dataset.recorder.set_recording(self.wants_entries() || has_effects);
    }

    /// Closes another connection. From now on it gets no message and is not served any more, even before its I/O thread
    /// has closed the socket.
    pub(crate) fn kill(&mut self, session: &Arc<Session>) {
        session.set_flags(SessionFlags::KILLED | SessionFlags::DISMISSED);
        self.disconnect_holder(session, true);
        self.remove_client(session, self.dataset.clock.now());
        self.wake(session);
    }

    /// Removes all state of a connection that was closed or reset, except its watched keys and pending messages.
    fn remove_client(&mut self, session: &Arc<Session>, now: Millis) {
        let (local, session_locks) = (&mut self.local, self.dataset.state.locks.sessions_mut());

        // The queues learn from the subscriptions which owners stop listening, so they must come first.
        local.leave_queue_channels(session.id, &[], now);
        local.clients.remove(session.id);

        // It waits no longer, whether for a key or for the end of a pause.
        local.waiters.remove(session.id, now, &mut local.timer);
        local.pause.drop_client(session.id);

        // Its session locks end, or begin their grace. Their release is a write, so it comes later.
        session_locks.end_client(session.id, ending_of(session), now);
        local.timer.request_any(session_locks.next_timer());

        local.view.client_left(session, now);
        local.observers.iter_mut().for_each(|observer| observer.client_left(session));
    }

    /// Closes all connections. Replies that are not sent yet are discarded, or with `after_replies` sent. Session locks
    /// stay for one lease, and the locks of the watchdog are in doubt.
    pub(in crate::execution::engine) fn close_connections(&mut self, after_replies: bool) {
        self.dataset.state.forget_sessions(&mut self.dataset.recorder, self.dataset.now);
        self.dataset
            .recorder
            .locks
            .holders_mut()
            .into_iter()
            .for_each(|holders| *holders = ConnectedHolders::default());
        self.local.waiters = Waiters::default();
        self.local.links.clear();
        for session in self.local.clients.close_all(after_replies) {
            self.remove_client(&session, self.dataset.now);
        }
        // New entries will reuse the replication offsets of lost entries.
        self.local.identity.replid = random_hex_id(&mut self.local.random);
    }

    /// Closes connections until all together are below `maxmemory-clients`. Connections with CLIENT NO-EVICT count, but
    /// stay open. They do not count against holders of session locks. `own` is the client whose batch ends.
    pub(crate) fn evict_clients(&mut self, own: Option<ClientId>) {
        if self.local.atomics.clients_overrun() {
            let has_password = self.local.permissions.users.asks_for_password();
            let evicted = self.local.clients.choose_evicted(own, has_password, self.dataset.state.locks.sessions());
            evicted.iter().for_each(|session| self.kill(session));
            self.local.clients.end_eviction(&evicted);
        }
    }

    /// Applies all changes that were deferred since the last call. The script is still running.
    pub(in crate::execution::engine) fn apply_deferred_changes(&mut self) {
        let deferred = self.local.busy_handler.take_deferred();
        deferred.into_iter().for_each(|change| self.apply_deferred(change));
    }

    /// Applies one change. Also used without a script, for commands that run in the engine and in the busy handler.
    pub(in crate::execution::engine) fn apply_deferred(&mut self, change: Deferred) {
        match change {
            Deferred::Watch(session, key) => add_watch(self, session, key),
            Deferred::Unwatch(session, watched) => self.local.clients.remove_watches(&session, watched),
            Deferred::Reset(session, watched) => {
                self.local.clients.remove_watches(&session, watched);
                self.remove_client(&session, self.dataset.now);
                self.local.clients.messages_mut().drop_receiver(&session);
            }
            Deferred::Link(session) => self.add_link(session),
            Deferred::Denial(denial) => self.log_denial(denial, None),
            Deferred::Disconnect(session, watched) => {
                let mut client = Client::new(session, false);
                client.watched = watched;
                self.disconnect(&mut client);
            }
        }
    }
}

fn ending_of(session: &Session) -> Ending {
    match session.flags() {
        flags if flags.contains(SessionFlags::INTERRUPTED) => Ending::Interrupted,
        flags if flags.contains(SessionFlags::UNREACHABLE) => Ending::Unreachable,
        _ => Ending::Closed,
    }
}
