//! CONFIG SET appendonly while the server runs, and a new log after someone has deleted files of the old one.
//!
//! A thread opens the log. Then the log receives all entries, and a thread writes a first snapshot of the data while
//! commands run. A restart ignores the log until this snapshot is complete, so until then replies do not wait for the
//! disk, and the client of CONFIG SET gets no reply. With its reply, the log contains the effects of all earlier
//! replies, and each later reply waits for the disk.

use super::blocked_clients::Wait;
use super::commands::{Context, Flow, ServerContext};
use super::durability::{fsync_policy, open_log};
use super::local::Local;
use super::{Engine, Purpose, ServerResult};
use crate::journal::{Journal, Memory, Wal, WriteClass};
use crate::reply::{Reply, Sink};
use crate::request::ClientId;
use crate::time::Millis;
use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// How often the timer checks the thread that opens the log.
const POLL_INTERVAL_MS: i64 = 1;

/// A log that is being started.
pub(crate) struct LogStart {
    phase: Phase,
    /// Clients that wait for the reply of CONFIG SET, each with the
    /// [order](super::blocked_clients::BlockedClient::order) of its wait.
    clients: Vec<(ClientId, u64)>,
    next_poll: Millis,
}

enum Phase {
    /// The thread of a cancelled start has not ended yet.
    Waiting,
    /// A thread opens the log.
    Opening(Receiver<Result<Wal, String>>),
    /// The log is open, and waits until another snapshot has ended.
    Open(Box<Wal>),
    /// The log receives the entries, and a thread writes its first snapshot.
    Snapshot,
}

impl LogStart {
    /// When [`Engine::continue_log_start`] has work.
    pub(super) fn next(&self) -> Millis {
        self.next_poll
    }
}

impl ServerContext<'_> {
    /// Blocks the client of CONFIG SET until the log has all data, or cannot be started. In a transaction it gets its
    /// reply at once, as in Redis.
    pub(crate) fn await_log_start(&mut self, out: &mut dyn Sink) -> ServerResult {
        if self.context != Context::Direct {
            tracing::info!(
                "AOF was enabled during a transaction. An AOF background was scheduled to start when possible"
            );
            out.status("OK");
            return Ok(Flow::Next);
        }
        let on_timeout = Reply::Error("ERR The log is still being started".to_owned());
        let flow = self
            .serve_or_wait(Wait { keys: Vec::new(), attempt: None, wanted_type: "", ttl_ms: None, on_timeout }, out)?;
        let Local { log_start, blocked_clients, .. } = &mut self.engine.local;
        if let Some(start) = log_start {
            start.clients.push((self.client.session.id, blocked_clients.last_order));
        }
        Ok(flow)
    }
}

impl Engine {
    /// Starts the log at the place that is configured.
    pub(crate) fn start_log(&mut self) {
        self.local.request_timer(self.replica.now);
        self.local.log_start =
            Some(LogStart { phase: Phase::Waiting, clients: Vec::new(), next_poll: self.replica.now });
        self.open_log_in_background();
    }

    /// Ends [`Phase::Waiting`] if no other thread opens a log. So starts that are cancelled at once leave one thread.
    fn open_log_in_background(&mut self) {
        let replaces_deleted = self.local.log_is_deleted;
        let Local { log_start: Some(start), log_opener, config, directory_guard, env, .. } = &mut self.local else {
            return;
        };
        let Phase::Waiting = start.phase else { return };
        let Some(opener) = log_opener.try_lock_arc() else { return };
        let (config, guard, term) = (config.clone(), directory_guard.clone(), self.journal.last().term + 1);
        let (sender, opened) = channel();
        let spawned = env.run_in_background(Box::new(move || {
            let _opener = opener;
            // An error means that the start was cancelled; then this closes the log again.
            let _ = sender.send(open_log(&config, &guard, term, replaces_deleted));
        }));
        if let Err(error) = spawned {
            // `continue_log_start` sees the closed channel and ends the start.
            tracing::warn!("Cannot start a thread to open the log: {error}");
        }
        start.phase = Phase::Opening(opened);
    }

    /// If someone has deleted or replaced files that a restart needs, starts a new log. All data are in memory, so
    /// nothing is lost. If there can be no new log, refuses all writes and tries again with the next call. In a cluster
    /// the journal fails instead.
    pub(super) fn replace_deleted_log(&mut self) {
        if self.local.log_start.is_some() {
            return;
        }
        if !self.local.log_is_deleted {
            let Some(file) = self.journal.deleted_file() else { return };
            tracing::error!(
                "{file} was deleted or replaced. The server writes a new log; until that is complete, a crash loses locks"
            );
            self.local.log_is_deleted = true;
            self.drop_log(None);
        }
        // If this fails, the log cannot be started, which reports the error.
        let _ = std::fs::create_dir_all(self.local.config.log_dir());
        match self.lock_directories().and_then(|()| self.local.directory_guard.lock_files()) {
            Ok(()) => {
                self.local.pause.replacing_log_since = Some(self.replica.now);
                self.start_log();
            }
            Err(error) => {
                self.fail_log_start(&error.to_string());
                // Another attempt would overwrite the log of the other server as soon as that server stops.
                self.local.log_is_deleted = error.kind() != io::ErrorKind::ResourceBusy;
            }
        }
    }

    /// Whether the engine may make a change that no write command has asked for: the server is not shutting down,
    /// the disk has space for the change, and no deleted log is being replaced.
    pub(super) fn can_log(&self, class: WriteClass) -> bool {
        !self.halted && self.local.pause.replacing_log_since.is_none() && self.journal.check_space(class).is_ok()
    }

    /// Stops the log, or cancels its start. All entries for which the disk had space are on it then.
    pub(crate) fn stop_log(&mut self) {
        self.extend_delayed_leases();
        self.end_log_start(&Reply::Error("ERR appendonly was set to no while the log was being started".to_owned()));
        self.drop_log(None);
        self.local.log_is_deleted = false;
        self.serve_disk_waits();
    }

    /// Continues without a log. Refuses all writes if there is a `refusal`.
    fn drop_log(&mut self, refusal: Option<String>) {
        if self.journal.records() || refusal.is_some() || self.journal.check_space(WriteClass::Release).is_err() {
            if self.running_snapshot() == Some(Purpose::Journal) {
                self.cancel_snapshot();
            }
            let term = self.journal.last().term + 1;
            let journal = refusal.map_or_else(|| Memory::of_term(term), |error| Memory::refusing(term, error));
            drop(self.replace_journal(Box::new(journal)));
        }
    }

    /// Continues the start of a log when its thread or another snapshot has ended.
    pub(super) fn continue_log_start(&mut self) {
        self.open_log_in_background();
        let Some(start) = &mut self.local.log_start else { return };
        start.next_poll = Millis(self.replica.now.0 + POLL_INTERVAL_MS);
        if let Phase::Opening(opened) = &start.phase {
            match opened.try_recv() {
                Ok(Ok(log)) => start.phase = Phase::Open(Box::new(log)),
                Ok(Err(error)) => return self.fail_log_start(&error),
                Err(TryRecvError::Disconnected) => {
                    return self.fail_log_start("the thread that opens it ended without a result");
                }
                Err(TryRecvError::Empty) => {}
            }
        }
        if self.local.snapshot.is_none()
            && let Phase::Open(_) = start.phase
            && let Phase::Open(mut log) = std::mem::replace(&mut start.phase, Phase::Snapshot)
        {
            log.set_fsync(fsync_policy(self.local.config.appendfsync));
            self.replace_journal(log);
            if let Err(error) = self.compact() {
                self.fail_log_start(&error.to_string());
            }
        }
    }

    /// If the snapshot that has ended is the first one of a log, finishes the start of the log.
    pub(super) fn first_snapshot_ended(&mut self, outcome: &io::Result<()>) {
        match outcome {
            _ if !self.writes_first_snapshot() => {}
            Ok(()) => {
                self.local.log_is_deleted = false;
                let was_paused = self.extend_delayed_leases();
                self.end_log_start(&Reply::Status("OK".to_owned()));
                if was_paused {
                    self.resume_deferred();
                }
            }
            Err(error) => self.fail_log_start(&error.to_string()),
        }
    }

    /// If writes have waited for the replacement of a deleted log, extends the leases by that time, because no holder
    /// could renew them. Returns whether writes have waited.
    fn extend_delayed_leases(&mut self) -> bool {
        let Some(since) = self.local.pause.replacing_log_since else { return false };
        self.extend_leases(self.replica.now.since(since));
        true
    }

    /// The error after which the journal can commit nothing more. The server must then end at once. If a log fails that
    /// is still being started, the server continues without it, and this returns `None`.
    pub fn journal_failure(&mut self) -> Option<String> {
        let failure = self.journal.failure()?;
        if !self.writes_first_snapshot() {
            return Some(failure);
        }
        self.fail_log_start(&failure);
        None
    }

    /// Sets `appendonly` to no again, because the log cannot be started. If it was to replace a deleted one, refuses
    /// all writes instead: clients expect that their locks are on disk.
    fn fail_log_start(&mut self, error: &str) {
        if self.local.log_is_deleted {
            tracing::warn!(limited = true, "The deleted log cannot be replaced, so all writes are refused: {error}");
            self.drop_log(Some(error.to_owned()));
            return self.end_log_start(&Reply::Error("ERR Unable to turn on AOF. Check server logs.".to_owned()));
        }
        tracing::warn!("The log cannot be started, so appendonly is no again: {error}");
        self.drop_log(None);
        self.local.config.set(&[(b"appendonly", b"no")], false).expect("a value of the setting");
        // Releases the directory of the log. If this fails, the next save reports the error.
        let _ = self.lock_directories();
        self.apply_config();
        let text = "ERR Unable to turn on AOF, so appendonly is no again. Check server logs.";
        self.end_log_start(&Reply::Error(text.to_owned()));
        self.serve_disk_waits();
    }

    fn writes_first_snapshot(&self) -> bool {
        let writes = matches!(&self.local.log_start, Some(LogStart { phase: Phase::Snapshot, .. }));
        debug_assert!(!writes || self.journal.records(), "the log that is being started receives the entries");
        writes
    }

    fn end_log_start(&mut self, reply: &Reply) {
        let clients = self.local.log_start.take().map_or(Vec::new(), |start| start.clients);
        for (client, order) in clients {
            self.reply_to_blocked_client(client, order, reply);
        }
        if self.local.pause.replacing_log_since.take().is_some() {
            for session in self.local.pause.take_clients() {
                self.wake(&session);
            }
            self.local.request_timer(self.replica.now);
        }
    }
}

#[cfg(test)]
mod tests;
