//! What server commands and the cluster may ask the engine to do. Each operation leaves all parts of the engine
//! consistent, so the caller needs to know none of them. `local/inspection.rs` has what they may read.

use super::ServerContext;
use crate::agent_protocol::frame::Member;
use crate::base::time::Millis;
use crate::config::Config;
use crate::database::keyspace::{DbHandle, KeyspaceStats, State};
use crate::execution::engine::local::random_hex_id;
use crate::execution::engine::persistence::WriteSnapshot;
use crate::execution::engine::{DirectoryGuard, Engine, Observer, PauseMode, SnapshotKind};
use crate::execution::session::Session;
use crate::execution::tracking::{TrackingError, TrackingOptions};
use crate::protocol::reply::Sink;
use crate::protocol::request::ClientId;
use crate::storage::journal::{Position, Ticket};
use std::io;
use std::sync::Arc;

/// What DEBUG can turn on and off for tests.
#[derive(Clone, Copy)]
pub(crate) enum DebugSwitch {
    ActiveExpire,
    PauseTick,
    ScriptsCallAll,
}

impl ServerContext<'_> {
    /// The keys of the database that the client has selected.
    pub(crate) fn keys(&mut self) -> DbHandle<'_> {
        self.engine.dataset.db_handle(self.client.db)
    }

    /// Like [`ServerContext::keys`], but expired keys count as present until they are deleted.
    pub(crate) fn keys_with_expired(&mut self) -> DbHandle<'_> {
        let dataset = &mut self.engine.dataset;
        dataset.state.db_handle(&mut dataset.recorder, self.client.db, Millis(i64::MIN))
    }
}

/// Replies and timers.
impl Engine {
    /// Makes the reply wait for the newest change of any key.
    pub(crate) fn depend_on_all_keys(&mut self) {
        self.dataset.recorder.touch_all();
    }

    /// The newest entry on which the keys depend that were read since the last request began.
    pub(crate) fn read_position(&self) -> Position {
        self.dataset.recorder.ticket()
    }

    /// What output must wait for that shows all data.
    pub(crate) fn ticket_for_all_keys(&mut self) -> Option<Ticket> {
        self.depend_on_all_keys();
        self.pending_ticket(self.read_position())
    }

    /// Makes the engine run its timers, and so [`Observer::timers_run`], at this time or earlier.
    pub(crate) fn request_timer(&mut self, at: Millis) {
        self.local.timer.request(at);
    }

    /// The state that a family of server commands keeps in the engine.
    pub(crate) fn observer<T: Observer>(&mut self) -> &mut T {
        self.local.observer()
    }
}

/// Clients.
impl Engine {
    /// CLIENT PAUSE.
    pub(crate) fn pause_clients(&mut self, mode: PauseMode, until: Millis) {
        self.end_turns();
        self.local.pause.start(mode, until, self.dataset.now);
        self.request_timer(until);
    }

    /// Delays all commands that may write, until [`Engine::end_migration`].
    pub(crate) fn begin_migration(&mut self) {
        self.local.pause.set_migrating(true);
    }

    /// Returns the clients that were delayed, which the caller must wake.
    pub(crate) fn end_migration(&mut self) -> Vec<Arc<Session>> {
        self.local.pause.set_migrating(false)
    }

    /// CLIENT TRACKING ON.
    pub(crate) fn start_tracking(&mut self, id: ClientId, options: &TrackingOptions<'_>) -> Result<(), TrackingError> {
        self.local.clients.tracking_mut().start(id, options)
    }

    /// CLIENT TRACKING OFF.
    pub(crate) fn stop_tracking(&mut self, id: ClientId) {
        self.local.clients.tracking_mut().stop(id);
    }

    /// CLIENT CACHING.
    pub(crate) fn track_next_command(&mut self, id: ClientId, yes: bool) -> Result<(), TrackingError> {
        self.local.clients.tracking_mut().cache_next(id, yes)
    }

    /// Tells all clients that cache keys to drop them.
    pub(crate) fn invalidate_client_caches(&mut self) {
        self.local.clients.invalidate_all();
    }

    /// Lets the engine tell agents the id and the members of the cluster.
    pub(crate) fn describe_cluster_to_agents(
        &mut self,
        describe: impl Fn() -> Option<(u64, Vec<Member>)> + Send + 'static,
    ) {
        self.local.links.describe_cluster_with(describe);
    }

    /// Sends a line of MONITOR.
    pub(crate) fn send_to_monitors(&mut self, monitors: &[Arc<Session>], line: &str) {
        self.local.clients.send_to_monitors(monitors, line);
    }

    /// Sends what `write` writes to `sessions`, once the entry of the running command is committed. Returns these
    /// bytes.
    pub(crate) fn send_after_commit(
        &mut self,
        sessions: &[Arc<Session>],
        write: impl FnOnce(&State, &mut dyn Sink),
    ) -> &[u8] {
        let messages = self.local.clients.messages_mut();
        let text = messages.write(false, |out| write(&self.dataset.state, out));
        if !text.is_empty() {
            sessions.iter().for_each(|session| messages.address(session, text.clone()));
        }
        messages.text(text)
    }

    /// Closes a connection because its output takes too much memory.
    pub(crate) fn close_for_output(&mut self, session: &Arc<Session>) {
        self.local.clients.close_for_output(session);
        self.wake(session);
    }
}

/// Files.
impl Engine {
    /// Begins the snapshot for SYNC. Returns false if another snapshot runs.
    pub(crate) fn begin_sync_snapshot(&mut self, write: WriteSnapshot) -> io::Result<bool> {
        self.storage().begin_snapshot(SnapshotKind::SyncStream, write)
    }

    /// No effect on another kind of snapshot.
    pub(crate) fn cancel_sync_snapshot(&mut self) {
        if self.local.persistence.running_snapshot() == Some(SnapshotKind::SyncStream) {
            self.storage().cancel_snapshot();
        }
    }

    /// Builds entries even without a journal, for an observer that now [wants them](Observer::wants_entries).
    pub(crate) fn start_recording(&mut self) {
        self.dataset.recorder.set_recording(true);
    }

    /// Locks the directories that the server would write to with `config`.
    pub(crate) fn lock_directories(&mut self, config: &Config) -> io::Result<DirectoryGuard> {
        self.storage().lock_directories(config)
    }

    /// Keeps these directories locked, instead of the present ones.
    pub(crate) fn keep_directories(&mut self, guard: DirectoryGuard) {
        self.storage().keep_directories(guard);
    }

    pub(crate) fn release_unused_directories(&mut self) {
        self.storage().release_unused_directories();
    }
}

/// Statistics and debugging.
impl Engine {
    /// Counts the error with which a call of the command `row` ends after a wait.
    pub(crate) fn count_late_error(&mut self, row: usize, error: &[u8]) {
        self.local.stats.error(error);
        self.local.stats.calls[row].failed += 1;
    }

    /// Adds a sample for the rates of INFO.
    pub(crate) fn sample_rates(&mut self) {
        self.local.stats.sample_rates(&self.local.atomics, self.dataset.clock.now_us());
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset_statistics(&mut self) {
        self.local.stats.reset();
        self.local.atomics.reset_counters();
        self.local.clients.reset_counters();
        self.local.persistence.reset_counters();
        self.local.quota.eviction.evicted_keys = 0;
        self.dataset.recorder.stats = KeyspaceStats::default();
    }

    pub(crate) fn clear_acl_log(&mut self) {
        self.local.permissions.log.clear();
    }

    pub(crate) fn change_replication_id(&mut self) {
        self.local.identity.replid = random_hex_id(&mut self.local.random);
    }

    /// Returns whether the switch was on.
    pub(crate) fn set_debug_switch(&mut self, switch: DebugSwitch, is_on: bool) -> bool {
        let value = match switch {
            DebugSwitch::ActiveExpire => {
                // The timer deletes the keys that have expired while it was off.
                self.local.timer.request(self.dataset.now);
                &mut self.local.debug.active_expire
            }
            DebugSwitch::PauseTick => &mut self.local.debug.tick_paused,
            DebugSwitch::ScriptsCallAll => &mut self.local.debug.scripts_call_all,
        };
        std::mem::replace(value, is_on)
    }
}
