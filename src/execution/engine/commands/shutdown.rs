//! Shutdown by the command SHUTDOWN or a signal: saves the data if necessary, then ends the server.
//!
//! A single server [drains](crate::execution::planned_failover::drain) its connections in between, so that no client is
//! left in doubt about a request. It saves before the drain, because a shutdown that fails must close no connection, as
//! in Redis. It saves again afterwards if the data have changed.

use super::{Flow, ServerContext};
use crate::config::{Config, ShutdownOptions};
use crate::execution::engine::Engine;
use crate::execution::planned_failover::timeline::{DRAIN_MS_MAX, DRAIN_REST_MS};
use crate::protocol::reply::Reply;
use crate::protocol::request::ClientId;
use std::sync::atomic::Ordering;

pub(super) const SHUTDOWN_FAILED: &str = "ERR Errors trying to SHUTDOWN. Check logs.";
/// With one of these options, a single server does not drain.
const AT_ONCE: ShutdownOptions = ShutdownOptions::NOW.union(ShutdownOptions::NOSAVE);

/// A shutdown that has been requested, and is not done yet.
#[derive(Default)]
pub(in crate::execution::engine) struct ScheduledShutdown {
    options: ShutdownOptions,
    /// The value of `Recorder::dirty` when a single server has begun to drain.
    dirty_at_drain: Option<u64>,
    /// The clients that are blocked in SHUTDOWN meanwhile.
    callers: Vec<ClientId>,
}

/// The result of [`Engine::run_scheduled_shutdown`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShutdownResult {
    /// The engine has called [`Environment::shut_down`](crate::execution::engine::Environment::shut_down), and runs no
    /// more commands.
    Done,
    /// The caller must drain the connections of this single server, and then call [`Engine::run_scheduled_shutdown`].
    MustDrain,
    /// The server cannot shut down now. The caller must try again soon.
    Retry,
    /// SHUTDOWN ABORT has cancelled the shutdown.
    Aborted,
    /// The data could not be saved, so the server keeps running.
    Failed,
}

/// Whether a shutdown with these options writes `dump.rdb`.
pub(in crate::execution::engine) fn wants_save(config: &Config, options: ShutdownOptions) -> bool {
    options.contains(ShutdownOptions::SAVE) || !config.save.is_empty() && !options.contains(ShutdownOptions::NOSAVE)
}

impl Engine {
    /// Schedules a shutdown after SIGTERM, or after SIGINT if `is_term` is false, with the options of the settings or
    /// of SHUTDOWN. The caller must then call [`Engine::run_scheduled_shutdown`]. Returns whether a leader must
    /// transfer its leadership to another node first: the option NOW prevents that.
    pub(crate) fn schedule_shutdown(&mut self, is_term: bool) -> bool {
        self.end_turns();
        let config = &self.local.config;
        let options = if is_term { config.shutdown_on_sigterm } else { config.shutdown_on_sigint };
        let scheduled =
            self.local.scheduled_shutdown.get_or_insert(ScheduledShutdown { options, ..Default::default() });
        !scheduled.options.contains(ShutdownOptions::NOW)
    }

    /// SHUTDOWN. Unless the options contain NOW, a leader first hands over to another node, and a single server drains
    /// its connections. The result is [`ShutdownResult::MustDrain`] only in the second case.
    pub(crate) fn shut_down_on_request(&mut self, options: ShutdownOptions) -> ShutdownResult {
        if self.dataset.term() > 0 && !options.contains(ShutdownOptions::NOW) {
            self.local.scheduled_shutdown.get_or_insert_default().options = options;
            self.local.env.begin_shutdown();
            return ShutdownResult::Done;
        }

        let result = self.try_shut_down(options, true);
        if result == ShutdownResult::MustDrain {
            self.local.env.begin_shutdown();
        }
        result
    }

    /// The first step of a scheduled shutdown on a single server. Unless it must drain, this is also the last one.
    pub(crate) fn prepare_scheduled_shutdown(&mut self) -> ShutdownResult {
        match &self.local.scheduled_shutdown {
            Some(ScheduledShutdown { dirty_at_drain: Some(_), .. }) => ShutdownResult::MustDrain,
            _ => self.continue_shutdown(true),
        }
    }

    /// Shuts down after a signal, with the options of `shutdown-on-sigterm` or `shutdown-on-sigint`.
    pub(crate) fn run_scheduled_shutdown(&mut self) -> ShutdownResult {
        self.continue_shutdown(false)
    }

    fn continue_shutdown(&mut self, may_drain: bool) -> ShutdownResult {
        if self.recover_if_lost() && self.is_halted() {
            return ShutdownResult::Done;
        }
        let Some(ScheduledShutdown { options, .. }) = self.local.scheduled_shutdown else {
            return ShutdownResult::Aborted;
        };
        self.check_journal_files();
        let forced = options.contains(ShutdownOptions::FORCE);
        if self.local.debug.tick_paused || (self.local.persistence.is_starting_journal() && !forced) {
            // Redis checks for signals once a tick. A log that is being started does not contain all data yet.
            return ShutdownResult::Retry;
        }

        let result = self.try_shut_down(options, may_drain);
        if result == ShutdownResult::Failed {
            self.cancel_shutdown();
        }
        result
    }

    /// SHUTDOWN ABORT. Returns false if no shutdown is scheduled.
    pub(crate) fn abort_shutdown(&mut self) -> bool {
        let aborted = self.cancel_shutdown();
        if aborted {
            tracing::warn!("Shutdown manually aborted");
        }
        aborted
    }

    /// Returns false if no shutdown is scheduled.
    fn cancel_shutdown(&mut self) -> bool {
        let Some(ScheduledShutdown { callers, .. }) = self.local.scheduled_shutdown.take() else { return false };
        self.local.atomics.shutting_down.store(false, Ordering::Relaxed);
        callers.into_iter().for_each(|id| self.end_wait_with(id, |blocked, out| blocked.on_timeout.replay(out)));
        true
    }

    /// Whether this client has sent SHUTDOWN, and waits for its result.
    pub(in crate::execution::engine) fn awaits_shutdown(&self, client: ClientId) -> bool {
        self.local.scheduled_shutdown.as_ref().is_some_and(|scheduled| scheduled.callers.contains(&client))
    }

    /// Saves the data if the options or the save points demand it. Then ends the server, unless it must drain first.
    /// The server keeps running if saving fails or a log is being started, except with [`ShutdownOptions::FORCE`].
    pub(crate) fn try_shut_down(&mut self, options: ShutdownOptions, may_drain: bool) -> ShutdownResult {
        self.check_journal_files();
        if self.local.persistence.is_journal_incomplete() {
            if !options.contains(ShutdownOptions::FORCE) {
                tracing::warn!("Writing initial AOF, can't exit.");
                return ShutdownResult::Failed;
            }
            tracing::warn!("Writing initial AOF. Exit anyway.");
        }
        self.storage().cancel_snapshot();

        let (start, dirty) = (self.dataset.clock.now(), self.dataset.recorder.dirty);
        let mut is_saved = self.journal.records();
        // A server that waits for its cluster has not loaded its data, and must not replace them.
        let has_data = self.dataset.leads() || is_saved;
        if has_data && wants_save(&self.local.config, options) {
            if self.save_final_image(options) {
                is_saved = true;
            } else if options.contains(ShutdownOptions::FORCE) {
                tracing::warn!("Error trying to save the DB, exit anyway.");
            } else {
                tracing::warn!("Error trying to save the DB, can't exit.");
                return ShutdownResult::Failed;
            }
        }

        // A drain can make a second save necessary, so none follows a long one.
        let is_quick = self.dataset.clock.now().since(start) <= DRAIN_MS_MAX;
        let has_active_clients = self.has_active_clients();
        if may_drain && is_quick && has_active_clients && !options.intersects(AT_ONCE) {
            let scheduled = self.local.scheduled_shutdown.get_or_insert_default();
            (scheduled.options, scheduled.dirty_at_drain) = (options, Some(dirty));
            return ShutdownResult::MustDrain;
        }

        if !has_active_clients && self.leads() && self.dataset.term() == 0 {
            self.stop_serving();
        }
        if is_saved {
            self.leave_stop_mark();
        } else {
            self.log_discarded_locks();
        }
        // A later change would be lost.
        self.dataset.halt();
        self.shut_down(0);
        ShutdownResult::Done
    }

    /// Returns whether the file has the data.
    fn save_final_image(&mut self, options: ShutdownOptions) -> bool {
        // A drain begins only after a successful save, unless FORCE has ignored the error.
        let saved = self.local.scheduled_shutdown.as_ref().filter(|it| it.options == options);
        let is_current = saved.is_some_and(|it| it.dirty_at_drain == Some(self.dataset.recorder.dirty));
        if is_current && !options.contains(ShutdownOptions::FORCE) {
            return true;
        }

        tracing::info!("Saving the final RDB snapshot before exiting.");
        self.storage().save_image().is_ok()
    }

    /// Whether a client, except those that have sent SHUTDOWN, may wait for a reply or be about to release a lock.
    fn has_active_clients(&self) -> bool {
        let (now, has_locks) = (self.dataset.clock.now(), self.dataset.state.lock_count() > 0);
        let is_caller = |id| id == self.local.clients.running() || self.awaits_shutdown(id);
        let mut others = self.open_sessions().into_iter().filter(|it| !is_caller(it.id));
        others.any(|it| has_locks || now.since(it.last_active()) < DRAIN_REST_MS || !it.outbox.lock().is_empty())
    }

    /// Logs the number of keys with a deadline, which are probably locks.
    fn log_discarded_locks(&self) {
        match (0..self.dataset.state.databases()).map(|db| self.dataset.state.db(db).volatile()).sum::<usize>() {
            0 => {}
            1 => tracing::warn!("1 lock is discarded: appendonly is no"),
            locks => tracing::warn!("{locks} locks are discarded: appendonly is no"),
        }
    }
}

impl ServerContext<'_> {
    /// Keeps the client that has sent SHUTDOWN until the drain is over, because scripts take the end of that connection
    /// for the end of the server.
    pub(super) fn await_shutdown(&mut self) -> Flow {
        // An agent would send a blocked request again after the restart.
        if self.client.session.is_link() {
            return Flow::Close;
        }
        let client = self.wait_for_reply(Reply::Error(SHUTDOWN_FAILED.to_owned())).client;
        self.engine.local.scheduled_shutdown.get_or_insert_default().callers.push(client);
        Flow::Blocked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::{Scratch, Stage};

    #[test]
    fn idle_server_does_not_drain() {
        for (history, result) in [
            ("A: SET data 1\nA= +OK\nadvance 200", ShutdownResult::Done),
            ("A: SET data 1\nA= +OK\nadvance 199", ShutdownResult::MustDrain),
            ("A: LOCK job a PX 9000\nA~ :\nadvance 200", ShutdownResult::MustDrain),
            ("A: LOCK job a PX 9000\nA~ :\nA.close", ShutdownResult::Done),
        ] {
            let mut stage = Stage::new();
            stage.play(history);
            stage.engine.schedule_shutdown(true);
            assert_eq!(stage.engine.prepare_scheduled_shutdown(), result, "{history}");
        }
    }

    #[test]
    fn stop_is_clean_only_if_no_client_is_left() {
        const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
        for (end, is_clean) in [("A.close\nB: SHUTDOWN", true), ("B: SHUTDOWN NOW", false)] {
            let mut stage = Stage::new();
            stage.play(&format!("A: HINCRBY k {OWNER} 1\nA= :1\nA: PEXPIRE k 9000\nA= :1\n{end}"));
            assert!(stage.engine.is_halted());
            assert_eq!(stage.engine.state().locks.stopped_at().is_some(), is_clean, "{end}");
        }
    }

    #[test]
    fn caller_gets_the_error_of_a_save_after_the_drain() {
        let dir = Scratch::new();
        let mut stage = Stage::with_options(&["--dir", dir.text()]);
        stage.play("A: PING\nA= +PONG\nB: SHUTDOWN SAVE\nB! nothing\nA: SET data 1\nA= +OK");
        std::fs::remove_file(dir.path().join("dump.rdb")).expect("the first save has written it");
        std::fs::create_dir(dir.path().join("dump.rdb")).expect("no file can replace it");

        assert_eq!(stage.engine.run_scheduled_shutdown(), ShutdownResult::Failed);
        stage.play("B= -ERR Errors trying to SHUTDOWN. Check logs.\nB: GET data\nB= \"1\"");
    }
}
