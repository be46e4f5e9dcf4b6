//! Starts, compacts, replaces and closes the journal while the server runs: CONFIG SET appendonly, and a new journal
//! after someone has deleted files of the old one.
//!
//! A thread opens the journal. Then the journal receives all entries, and a thread writes a first snapshot of the data
//! while commands run. A restart ignores the journal until this snapshot is complete, so until then replies do not wait
//! for the disk, and the client of CONFIG SET gets no reply. With its reply, the journal contains the effects of all
//! earlier replies, and each later reply waits for the disk.
//!
//! If the journal of a single server is deleted or moved, the old files lack all later changes, so the server writes a
//! new journal in the same way. Until that is complete, it refuses new locks and delays other writes, and that
//! time counts as an outage. A crash in this time needs `--repair`, and so does the moved journal. A node of a
//! cluster stops instead, because the other nodes rely on its journal and its vote.

use super::compaction::Situation;
use super::directory::{DirectoryGuard, DirectoryLocks};
use super::lineage::Lineage;
use super::opening::{fsync_policy, open_wal, warn_of_early_replies};
use super::{Persistence, SnapshotKind, StoredData};
use crate::base::time::Millis;
use crate::config::Config;
use crate::database::dataset::Role;
use crate::execution::engine::commands::{Context, Flow, ServerContext};
use crate::execution::engine::local::Local;
use crate::execution::engine::{Engine, ServerResult, WaitId};
use crate::lock::leases::outage::Outage;
use crate::protocol::reply::{Reply, Sink};
use crate::storage::journal::{Callback, Journal, Memory, Progress, Wal, WriteClass};
use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// How often the timer checks the thread that opens the journal.
const POLL_INTERVAL_MS: i64 = 1;

/// A journal that is being started.
pub(super) struct JournalStart {
    phase: Phase,
    /// The clients that wait for the reply of CONFIG SET.
    clients: Vec<WaitId>,
    next_poll: Millis,
}

enum Phase {
    /// The thread of a cancelled start has not ended yet.
    Waiting,
    /// A thread opens the journal.
    Opening(Receiver<Result<Wal, String>>),
    /// The journal is open, and waits until another snapshot has ended.
    Open(Box<Wal>),
    /// The journal receives the entries, and a thread writes its first snapshot.
    Snapshot,
}

impl JournalStart {
    /// When [`Engine::continue_journal_start`] has work.
    pub(super) fn next(&self) -> Millis {
        self.next_poll
    }
}

impl ServerContext<'_> {
    /// Blocks the client of CONFIG SET until the journal has all data, or cannot be started. In a transaction it gets
    /// its reply at once, as in Redis.
    pub(crate) fn await_journal_start(&mut self, out: &mut dyn Sink) -> ServerResult {
        if self.context != Context::Direct {
            tracing::info!(
                "AOF was enabled during a transaction. An AOF background was scheduled to start when possible"
            );
            out.status("OK");
            return Ok(Flow::Next);
        }
        let wait = self.wait_for_reply(Reply::Error("ERR The journal is still being started".to_owned()));
        if let Some(start) = &mut self.engine.local.persistence.journal_start {
            start.clients.push(wait);
        }
        Ok(Flow::Blocked)
    }
}

impl Engine {
    /// Starts the journal at the place that is configured.
    pub(crate) fn start_journal(&mut self) {
        self.local.timer.request(self.dataset.now);
        self.local.persistence.journal_start =
            Some(JournalStart { phase: Phase::Waiting, clients: Vec::new(), next_poll: self.dataset.now });
        self.open_journal_in_background();
    }

    /// Ends [`Phase::Waiting`] if no other thread opens a journal. So starts that are cancelled at once leave one
    /// thread.
    fn open_journal_in_background(&mut self) {
        let replaces_deleted = self.local.persistence.journal_is_deleted;
        let Local { persistence, config, env, .. } = &mut self.local;
        let Persistence { journal_start: Some(start), journal_opener, directory_guard, lineage, .. } = persistence
        else {
            return;
        };
        let Phase::Waiting = start.phase else { return };
        let Some(opener) = journal_opener.try_lock_arc() else { return };
        let (config, guard, epoch) = (Config::clone(config), directory_guard.clone(), self.journal.last().epoch + 1);
        let (lineage, (sender, opened)) = (lineage.clone(), channel());
        let spawned = env.run_in_background(Box::new(move || {
            let _opener = opener;
            let journal = open_wal(&config, &guard, epoch, replaces_deleted);
            if let Some(lineage) = lineage.filter(|_| journal.is_ok()) {
                // The data in memory replace all files that are there now.
                StoredData::with_journal(&config, true).replaced_by(lineage).store(&config);
            }
            // An error means that the start was cancelled; then this closes the journal again.
            let _ = sender.send(journal);
        }));
        if let Err(error) = spawned {
            // `continue_journal_start` sees the closed channel and ends the start.
            tracing::warn!("Cannot start a thread to open the journal: {error}");
        }
        start.phase = Phase::Opening(opened);
    }

    /// If someone has deleted or replaced files that a restart needs, starts a new journal. All data are in memory, so
    /// nothing is lost. If there can be no new journal, refuses all writes and tries again with the next call. In a
    /// cluster the journal fails instead.
    pub(in crate::execution::engine) fn replace_deleted_journal(&mut self) {
        if self.local.persistence.is_starting_journal() {
            return;
        }
        if !self.local.persistence.journal_is_deleted {
            let Some(file) = self.journal.deleted_file() else { return };
            tracing::error!(
                "{file} was deleted or replaced. The server writes a new journal; until that is complete, a crash \
                 loses locks"
            );
            self.local.persistence.journal_is_deleted = true;
            self.drop_journal(None);
        }
        // If this fails, the journal cannot be started, which reports the error.
        let _ = std::fs::create_dir_all(self.local.config.journal_dir());
        match self.storage().use_directories().and_then(|()| self.local.persistence.directory_guard.lock_files()) {
            Ok(()) => {
                self.local.pause.start_for_new_journal(self.dataset.now);
                self.start_journal();
            }
            Err(error) => {
                self.fail_journal_start(&error.to_string());
                // Another attempt would overwrite the journal of the other server as soon as that server stops.
                self.local.persistence.journal_is_deleted = error.kind() != io::ErrorKind::ResourceBusy;
            }
        }
    }

    /// Whether the engine may make a change that no write command has asked for: the server is not shutting down,
    /// the disk has space for the change, and no deleted journal is being replaced.
    pub(in crate::execution::engine) fn can_log(&self, class: WriteClass) -> bool {
        !self.is_halted() && self.local.pause.new_journal_since().is_none() && self.journal.check_space(class).is_ok()
    }

    /// Stops the journal, or cancels its start. All entries for which the disk had space are on it then.
    pub(crate) fn stop_journal(&mut self) {
        self.extend_delayed_leases();
        self.end_journal_start(&Reply::Error(
            "ERR appendonly was set to no while the journal was being started".to_owned(),
        ));
        self.drop_journal(None);
        self.local.persistence.journal_is_deleted = false;
        self.serve_disk_waits();
    }

    /// Continues without a journal. Refuses all writes if there is a `refusal`.
    fn drop_journal(&mut self, refusal: Option<String>) {
        if self.journal.records() || refusal.is_some() || self.journal.check_space(WriteClass::Release).is_err() {
            if self.local.persistence.running_snapshot() == Some(SnapshotKind::Journal) {
                self.storage().cancel_snapshot();
            }
            let epoch = self.journal.last().epoch + 1;
            let journal = refusal.map_or_else(|| Memory::of_epoch(epoch), |error| Memory::refusing(epoch, error));
            let before = self.replace_journal(Box::new(journal));
            self.close_outdated_journal(before);
        }
    }

    /// Notes where `journal` ends, so that the next start can tell that a later dump is newer.
    fn close_outdated_journal(&mut self, mut journal: Box<dyn Journal>) {
        // Its thread has logged an error.
        let _ = journal.close();
        let lineage = self.local.persistence.lineage.as_mut().filter(|_| journal.records());
        let Some(Lineage { journal_end, .. }) = lineage else { return };

        // If the journal still lacks its first snapshot, a restart finds the one before it, whose end is known.
        match journal.progress() {
            Progress::Good { durable, .. } if durable.epoch < journal.last().epoch => {}
            Progress::Good { durable, .. } => *journal_end = Some(durable.index),
            Progress::Lost { after } => *journal_end = journal_end.or(Some(after.index)),
        }
    }

    /// Continues the start of a journal when its thread or another snapshot has ended.
    pub(in crate::execution::engine) fn continue_journal_start(&mut self) {
        self.open_journal_in_background();
        let Some(start) = &mut self.local.persistence.journal_start else { return };
        start.next_poll = Millis(self.dataset.now.0 + POLL_INTERVAL_MS);
        if let Phase::Opening(opened) = &start.phase {
            match opened.try_recv() {
                Ok(Ok(journal)) => start.phase = Phase::Open(Box::new(journal)),
                Ok(Err(error)) => return self.fail_journal_start(&error),
                Err(TryRecvError::Disconnected) => {
                    return self.fail_journal_start("the thread that opens it ended without a result");
                }
                Err(TryRecvError::Empty) => {}
            }
        }
        if self.local.persistence.snapshot.is_none()
            && let Phase::Open(_) = start.phase
            && let Phase::Open(mut journal) = std::mem::replace(&mut start.phase, Phase::Snapshot)
        {
            journal.set_fsync(fsync_policy(self.local.config.appendfsync));
            self.replace_journal(journal);
            if let Err(error) = self.compact() {
                self.fail_journal_start(&error.to_string());
            }
        }
    }

    /// If the snapshot that has ended is the first one of a journal, finishes the start of the journal.
    pub(in crate::execution::engine) fn first_snapshot_ended(&mut self, outcome: &io::Result<()>) {
        match outcome {
            _ if !self.writes_first_snapshot() => {}
            Ok(()) => {
                self.local.persistence.journal_is_deleted = false;
                self.local.persistence.lineage.iter_mut().for_each(|lineage| lineage.journal_end = None);
                let was_paused = self.extend_delayed_leases();
                self.end_journal_start(&Reply::Status("OK".to_owned()));
                if was_paused {
                    self.resume_deferred();
                }
            }
            Err(error) => self.fail_journal_start(&error.to_string()),
        }
    }

    /// If writes have waited for the replacement of a deleted journal, that time was an outage, because no
    /// holder could renew its lock. Returns whether writes have waited.
    fn extend_delayed_leases(&mut self) -> bool {
        let Some(since) = self.local.pause.new_journal_since() else { return false };
        self.give_time_back(Outage::measured(since, self.dataset.now));
        true
    }

    /// The error after which the journal can commit nothing more. The server must then end at once. If a journal fails
    /// that is still being started, the server continues without it, and this returns `None`.
    pub(crate) fn journal_failure(&mut self) -> Option<String> {
        let failure = self.journal.failure()?;
        if !self.writes_first_snapshot() {
            return Some(failure);
        }
        self.fail_journal_start(&failure);
        None
    }

    /// Sets `appendonly` to no again, because the journal cannot be started. If it was to replace a deleted one,
    /// refuses all writes instead: clients expect that their locks are on disk.
    fn fail_journal_start(&mut self, error: &str) {
        if self.local.persistence.journal_is_deleted {
            tracing::warn!(
                limited = true,
                "The deleted journal cannot be replaced, so all writes are refused: {error}"
            );
            self.drop_journal(Some(error.to_owned()));
            return self.end_journal_start(&Reply::Error("ERR Unable to turn on AOF. Check server logs.".to_owned()));
        }
        tracing::warn!("The journal cannot be started, so appendonly is no again: {error}");
        self.drop_journal(None);
        let mut config = self.config().clone();
        config.set(&[(b"appendonly", b"no")], false).expect("a value of the setting");
        self.set_config(config);
        // Releases the directory of the journal. If this fails, the next save reports the error.
        let _ = self.storage().use_directories();
        let text = "ERR Unable to turn on AOF, so appendonly is no again. Check server logs.";
        self.end_journal_start(&Reply::Error(text.to_owned()));
        self.serve_disk_waits();
    }

    fn writes_first_snapshot(&self) -> bool {
        let writes = matches!(&self.local.persistence.journal_start, Some(JournalStart { phase: Phase::Snapshot, .. }));
        debug_assert!(!writes || self.journal.records(), "the journal that is being started receives the entries");
        writes
    }

    fn end_journal_start(&mut self, reply: &Reply) {
        let clients = self.local.persistence.journal_start.take().map_or(Vec::new(), |start| start.clients);
        for wait in clients {
            self.reply_to_blocked_client(wait, reply);
        }
        if let Some(delayed) = self.local.pause.end_for_new_journal() {
            for session in delayed {
                self.wake(&session);
            }
            self.local.timer.request(self.dataset.now);
        }
    }

    /// Starts a new journal if someone has just deleted files of the present one.
    pub(in crate::execution::engine) fn check_journal_files(&mut self) {
        if self.journal.records() {
            self.journal.check_files();
            self.replace_deleted_journal();
        }
    }
}

/// Compactions.
impl Engine {
    /// Starts to compact the journal.
    pub(in crate::execution::engine) fn compact(&mut self) -> io::Result<()> {
        self.report_used_memory();
        let is_full = self.journal.check_space(WriteClass::Growth).is_err() && self.defers_expiry();
        let omits_expired_keys = is_full && self.dataset.has_expired_keys();
        self.storage().compact(omits_expired_keys)
    }

    /// Starts to compact the journal if that is [due](super::compaction::Compactions::is_due).
    pub(in crate::execution::engine) fn compact_if_due(&mut self) {
        self.report_used_memory();
        let (dataset, Persistence { compactions, snapshot, .. }) = (&self.dataset, &mut self.local.persistence);
        let keys = dataset.state.key_count();
        compactions.note_check(keys, snapshot.is_some());
        if snapshot.is_some() {
            return;
        }
        let status = self.journal.status();
        let journal = status.as_ref();
        if journal.is_some_and(|journal| journal.has_snapshot_under_way) {
            return;
        }
        // Only a single server omits expired keys from its snapshots.
        let omits_keys = dataset.has_expired_keys() && dataset.role() == Role::Single;
        let (config, leads, now) = (&*self.local.config, dataset.leads(), dataset.clock.now());
        if compactions.is_due(&Situation { journal, config, keys, leads, omits_keys, now }) {
            // After an error, which is logged, the next tick tries again.
            let _ = self.compact();
        }
    }

    /// Continues the running snapshot for about `budget_us`.
    pub(in crate::execution::engine) fn snapshot_slice(&mut self, budget_us: i64) {
        let Some((kind, outcome)) = self.storage().continue_snapshot(budget_us) else { return };
        self.adopt_eviction_setting();
        if kind == SnapshotKind::Journal {
            return self.first_snapshot_ended(&outcome);
        }
        // At once, so that clients which repeat BGSAVE or SYNC cannot prevent the snapshots of the journal.
        self.continue_journal_start();
        self.compact_if_due();
    }
}

/// The journal itself.
impl Engine {
    /// Keeps the locks that the process has taken at startup. `guard` is the one for the settings.
    pub(crate) fn keep_locks(&mut self, locks: DirectoryLocks, guard: DirectoryGuard) {
        (self.local.persistence.directory_locks, self.local.persistence.directory_guard) = (locks, guard);
    }

    /// Calls `on_progress` after each advance of the commit position, also if the journal is replaced. The callback
    /// runs on a thread of the journal and must not lock the engine.
    pub(crate) fn set_on_progress(&mut self, on_progress: Callback) {
        self.journal.set_on_progress(Callback::clone(&on_progress));
        self.local.persistence.on_progress = Some(on_progress);
    }

    /// A function that reads the greatest ticket whose output can be sent, without the engine; `None` if the journal
    /// commits every entry at once.
    pub(crate) fn read_committed(&self) -> Option<crate::storage::journal::ReadCommitted> {
        self.journal.read_committed()
    }

    /// A function that makes the journal write appended entries, without the engine; `None` if the journal always does
    /// so itself.
    pub(crate) fn journal_flush(&self) -> Option<crate::storage::journal::Flush> {
        self.journal.flush()
    }

    /// Whether the engine has appended entries, or made a ReadIndex request, since the last call. If so, the caller
    /// must call [`Engine::journal_flush`] soon; it may collect more entries before.
    pub(crate) fn take_appended(&mut self) -> bool {
        std::mem::take(&mut self.local.persistence.appended) | self.take_read_request()
    }

    /// The part of [`Engine::take_appended`] that concerns ReadIndex requests.
    pub(crate) fn take_read_request(&mut self) -> bool {
        self.local.persistence.has_read_request.take()
    }

    /// Replaces the journal, and returns the old one.
    pub(crate) fn replace_journal(&mut self, mut journal: Box<dyn Journal>) -> Box<dyn Journal> {
        if let Some(on_progress) = &self.local.persistence.on_progress {
            journal.set_on_progress(Callback::clone(on_progress));
        }
        journal.keep_anchor(self.dataset.clock.anchor());
        let before = std::mem::replace(&mut self.journal, journal);
        self.local.persistence.journals_changed += 1;
        self.dataset.recorder.set_recording(self.wants_entries());
        debug_assert!(!self.journal.records() || self.dataset.recorder.is_recording(), "the journal gets all changes");
        before
    }

    /// This server has become a node of a cluster: uses the journal that `open` returns from now on.
    ///
    /// # Errors
    /// The error of `open`, or the journal cannot be read.
    pub(crate) fn join_cluster(
        &mut self,
        open: impl FnOnce(&Config, &DirectoryGuard) -> Result<Wal, String>,
    ) -> Result<(), String> {
        let journal = open(&self.local.config, &self.local.persistence.directory_guard)?;
        drop(self.replace_journal(Box::new(journal)));
        self.load()
    }

    /// CONFIG SET appendfsync.
    pub(crate) fn apply_fsync(&mut self) {
        if self.journal.status().is_some() {
            warn_of_early_replies(&self.local.config);
        }
        self.journal.set_fsync(fsync_policy(self.local.config.appendfsync));
    }

    /// Writes and syncs all entries, closes the journal and releases the locks on the directories. No command runs
    /// after that.
    ///
    /// # Errors
    /// Why the newest entries may not be on the disk. Replies that wait for them are not sent, and the
    /// directories stay locked.
    pub(crate) fn close_journal(&mut self) -> Result<(), String> {
        self.dataset.halt();
        // The entry of a clean stop has the time too, and counts only as the last one.
        if self.dataset.state.locks.stopped_at().is_none() {
            self.log_time();
        }
        self.local.persistence.journal_start = None;
        self.journal.close()?;
        self.journal = Box::new(Memory::refusing(self.journal.last().epoch, "the server ends".to_owned()));
        self.local.persistence.directory_guard = DirectoryGuard::default();
        self.storage().release_unused_directories();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
