//! Shutdown by the command SHUTDOWN or a signal: saves the data if necessary, then ends the server.

use crate::config::{Config, ShutdownOptions};
use crate::execution::engine::Engine;
use std::sync::atomic::Ordering;

/// The result of [`Engine::run_scheduled_shutdown`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShutdownResult {
    /// The engine has called [`Environment::shut_down`](crate::execution::engine::Environment::shut_down), and runs no
    /// more commands.
    Done,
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
        !self.local.scheduled_shutdown.get_or_insert(options).contains(ShutdownOptions::NOW)
    }

    /// SHUTDOWN. If this server leads a cluster, another node leads before the server ends, unless the options contain
    /// NOW. Returns false, and keeps the server running, if the data cannot be saved.
    pub(crate) fn shut_down_on_request(&mut self, options: ShutdownOptions) -> bool {
        if self.replica.term() == 0 || options.contains(ShutdownOptions::NOW) {
            return self.save_and_shut_down(options);
        }
        self.local.scheduled_shutdown = Some(options);
        self.local.env.begin_shutdown();
        true
    }

    /// Shuts down after a signal, with the options of `shutdown-on-sigterm` or `shutdown-on-sigint`.
    pub(crate) fn run_scheduled_shutdown(&mut self) -> ShutdownResult {
        if self.recover_if_lost() && self.is_halted() {
            return ShutdownResult::Done;
        }
        if self.local.scheduled_shutdown.is_none() {
            return ShutdownResult::Aborted;
        }
        self.check_journal_files();
        let forced = self.local.scheduled_shutdown.is_some_and(|options| options.contains(ShutdownOptions::FORCE));
        if self.local.debug.tick_paused || (self.local.persistence.is_starting_journal() && !forced) {
            // Redis checks for signals once a tick. A log that is being started does not contain all data yet.
            return ShutdownResult::Retry;
        }
        let options = self.local.scheduled_shutdown.take().unwrap_or_default();
        if self.save_and_shut_down(options) {
            return ShutdownResult::Done;
        }
        self.local.atomics.shutting_down.store(false, Ordering::Relaxed);
        ShutdownResult::Failed
    }

    /// SHUTDOWN ABORT. Returns false if no shutdown is scheduled.
    pub(crate) fn abort_shutdown(&mut self) -> bool {
        let aborted = self.local.scheduled_shutdown.take().is_some();
        if aborted {
            self.local.atomics.shutting_down.store(false, Ordering::Relaxed);
            tracing::warn!("Shutdown manually aborted");
        }
        aborted
    }

    /// Saves the data if the options or the save points demand it, and ends the server. Returns false, and keeps the
    /// server running, if saving fails or a log is being started; [`ShutdownOptions::FORCE`] ends the server anyway.
    pub(crate) fn save_and_shut_down(&mut self, options: ShutdownOptions) -> bool {
        self.check_journal_files();
        if self.local.persistence.is_journal_incomplete() {
            if !options.contains(ShutdownOptions::FORCE) {
                tracing::warn!("Writing initial AOF, can't exit.");
                return false;
            }
            tracing::warn!("Writing initial AOF. Exit anyway.");
        }
        self.storage().cancel_snapshot();
        let mut is_saved = self.journal.records();
        // A server that waits for its cluster has not loaded its data, and must not replace them.
        let has_data = self.replica.leads() || is_saved;
        if has_data && wants_save(&self.local.config, options) {
            tracing::info!("Saving the final RDB snapshot before exiting.");
            if self.storage().save_image().is_ok() {
                is_saved = true;
            } else {
                if !options.contains(ShutdownOptions::FORCE) {
                    tracing::warn!("Error trying to save the DB, can't exit.");
                    return false;
                }
                tracing::warn!("Error trying to save the DB, exit anyway.");
            }
        }
        if !is_saved {
            self.log_discarded_locks();
        }
        // A later change would be lost.
        self.replica.halt();
        self.shut_down(0);
        true
    }

    /// Logs the number of keys with a deadline, which are probably locks.
    fn log_discarded_locks(&self) {
        match (0..self.replica.state.databases()).map(|db| self.replica.state.db(db).volatile()).sum::<usize>() {
            0 => {}
            1 => tracing::warn!("1 lock is discarded: appendonly is no"),
            locks => tracing::warn!("{locks} locks are discarded: appendonly is no"),
        }
    }
}
