//! Snapshots of State that are written while commands run: `dump.rdb`, and the beginning of a compacted journal.
//!
//! The timer scans the keys in slices of half a millisecond, and sends copies of them to a thread, which encodes and
//! writes them. Commands that change a key before the scan has reached it make the copy
//! (`database/keyspace/snapshot_scan.rs`). One snapshot runs at a time.

use super::stream::{Batch, SnapshotStream};
use super::{Persistence, Storage};
use crate::base::time::Millis;
use crate::database::command::Packer;
use crate::database::keyspace::{CapturedItem, DetachedSessions, State};
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, channel, sync_channel};

/// How long one slice of the scan may occupy the engine.
pub(crate) const SLICE_US: i64 = 500;
/// The number of keys that are scanned between two readings of the clock.
const KEYS_PER_STEP: usize = 64;
/// The number of keys that are sent to the thread at once.
const KEYS_PER_BATCH: usize = 256;
/// Fewer keys are sent at once if the [lengths](crate::data_types::value::Value::len) of their values exceed this.
const LENGTH_PER_BATCH: usize = 1 << 20;
/// The length of the queue to the thread. The scan pauses while the queue is full.
const WAITING_BATCHES_MAX: usize = 8;
/// The time between two slices.
const SLICE_INTERVAL_MS: i64 = 1;

/// The purpose of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotKind {
    /// An RDB image: `dump.rdb`.
    Image,
    /// Compaction: the snapshot replaces older entries of the journal.
    Journal,
    /// The image that SYNC sends.
    SyncStream,
}

/// Writes a snapshot. Runs on its own thread.
pub(crate) type WriteSnapshot = Box<dyn FnOnce(SnapshotStream) -> io::Result<()> + Send>;

/// The running snapshot.
pub(super) struct RunningSnapshot {
    purpose: SnapshotKind,
    start: Millis,
    /// The queue to the thread; `None` after the last key was sent.
    sender: Option<SyncSender<Batch>>,
    /// Whether there are more keys to scan.
    more: bool,
    /// Copies of scanned keys that were not sent yet.
    captured: Vec<CapturedItem>,
    /// Receives the result of the thread.
    outcome: Receiver<io::Result<()>>,
    /// The number of keys at the start, for INFO.
    keys: usize,
    /// The number of scanned keys, for INFO.
    scanned_keys: usize,
    next_slice: Millis,
}

impl Persistence {
    /// The purpose of the running snapshot; `None` if no snapshot is running.
    pub(crate) fn running_snapshot(&self) -> Option<SnapshotKind> {
        self.snapshot.as_ref().map(|snapshot| snapshot.purpose)
    }

    /// How many keys the running snapshot has scanned; `None` if its thread waits for no further keys.
    pub(crate) fn scanned_keys(&self) -> Option<usize> {
        self.snapshot.as_ref().filter(|snapshot| snapshot.sender.is_some()).map(|snapshot| snapshot.scanned_keys)
    }

    /// The time of the next slice of the running snapshot.
    pub(crate) fn next_slice(&self) -> Option<Millis> {
        self.snapshot.as_ref().map(|snapshot| snapshot.next_slice)
    }

    /// The running snapshot in INFO: its purpose, its start, the number of scanned keys and the number of all keys.
    pub(crate) fn snapshot_progress(&self) -> Option<(SnapshotKind, Millis, usize, usize)> {
        self.snapshot.as_ref().map(|snapshot| (snapshot.purpose, snapshot.start, snapshot.scanned_keys, snapshot.keys))
    }
}

impl Storage<'_> {
    /// Begins the entries of a snapshot of the journal.
    pub(super) fn begin_packer(&self) -> Packer {
        Packer::begin(&self.dataset.state, self.dataset.snapshot_time()).with_records()
    }

    /// Starts a snapshot of the current State. A new thread runs `write`; [`Storage::continue_snapshot`] returns its
    /// result. Returns false, and does nothing, if another snapshot is running.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn begin_snapshot(&mut self, purpose: SnapshotKind, write: WriteSnapshot) -> io::Result<bool> {
        if self.own.snapshot.is_some() {
            return Ok(false);
        }
        self.memory.watch_overhead(&mut self.dataset.state, self.journal);
        let now = self.dataset.clock.now();
        let (sender, batches) = sync_channel(WAITING_BATCHES_MAX);
        let (result, outcome) = channel();
        let stream = SnapshotStream::new(batches, self.begin_packer(), &self.dataset.state, self.own.lineage.clone());
        self.env.run_in_background(Box::new(move || {
            // This fails if the engine has cancelled the snapshot.
            let _ = result.send(write(stream));
        }))?;
        self.dataset.state.begin_snapshot_scan();
        self.own.snapshot = Some(RunningSnapshot {
            purpose,
            start: now,
            sender: Some(sender),
            more: true,
            captured: Vec::new(),
            outcome,
            keys: self.dataset.state.key_count(),
            scanned_keys: 0,
            next_slice: now,
        });
        self.timer.request(now);
        Ok(true)
    }

    /// Starts a snapshot that replaces the current entries of the journal. Returns false if the journal supports no
    /// snapshots, or if another snapshot is running.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(super) fn snapshot_journal(&mut self, omits_expired_keys: bool) -> io::Result<bool> {
        if self.own.snapshot.is_some() {
            return Ok(false);
        }
        let Some(mut snapshot) = self.journal.begin_snapshot() else { return Ok(false) };
        let omitted = (omits_expired_keys && snapshot.try_omit_expired_keys()).then(|| self.omit_expired_keys());
        let write = move |stream: SnapshotStream| {
            stream.entries(omitted.as_ref(), |entry| snapshot.push(entry))?;
            snapshot.finish()
        };
        self.begin_snapshot(SnapshotKind::Journal, Box::new(write))
    }

    /// Cancels the running snapshot. The thread that writes it removes its file.
    pub(crate) fn cancel_snapshot(&mut self) {
        match self.own.snapshot.take() {
            None => return,
            Some(snapshot) if snapshot.purpose == SnapshotKind::Image => self.image_cancelled(),
            Some(_) => {}
        }
        self.dataset.state.end_snapshot_scan(&mut self.dataset.recorder.output.garbage);
    }

    /// Cancels the running snapshot, because it contains lost changes, and schedules it again.
    pub(in crate::execution::engine) fn restart_snapshot(&mut self) {
        match self.own.running_snapshot() {
            Some(SnapshotKind::Image) => self.own.saves.scheduled = true,
            Some(SnapshotKind::Journal) => self.own.schedule_compaction(),
            // The connections are closed.
            Some(SnapshotKind::SyncStream) | None => {}
        }
        self.cancel_snapshot();
    }

    /// Replaces State, and returns the old one. The running snapshot first scans all its remaining keys at once.
    pub(super) fn replace_state(&mut self, state: State) -> State {
        self.finish_snapshot_scan();
        let before = std::mem::replace(&mut self.dataset.state, state);
        self.dataset.update_watchdog();
        before
    }

    /// Drops State, because the journal will rebuild it, and the running snapshot with it. Returns the sessions.
    pub(in crate::execution::engine) fn discard_state(&mut self) -> DetachedSessions {
        self.cancel_snapshot();
        self.own.last_omission.wait_for_thread();
        let sessions = self.dataset.state.detach_sessions();
        self.dataset.state = self.dataset.empty_state();
        sessions
    }

    pub(super) fn finish_snapshot_scan(&mut self) {
        if let Some(snapshot) = &mut self.own.snapshot {
            while self.dataset.state.capture_next(
                KEYS_PER_BATCH,
                &mut snapshot.captured,
                &mut self.dataset.recorder.output.garbage,
            ) {}
            snapshot.more = false;
            snapshot.scanned_keys = snapshot.keys;
        }
    }

    /// Continues the running snapshot for about `budget_us`. Returns its purpose and its result if it has ended.
    pub(super) fn continue_snapshot(&mut self, budget_us: i64) -> Option<(SnapshotKind, io::Result<()>)> {
        let mut snapshot = self.own.snapshot.take()?;
        let start_us = self.dataset.clock.now_us();
        while snapshot.send_keys() {
            let unsent = snapshot.captured.len();
            snapshot.more = self.dataset.state.capture_next(
                KEYS_PER_STEP,
                &mut snapshot.captured,
                &mut self.dataset.recorder.output.garbage,
            );
            snapshot.scanned_keys += snapshot.captured.len() - unsent;
            if self.dataset.clock.now_us() - start_us > budget_us {
                break;
            }
        }
        let outcome = match snapshot.outcome.try_recv() {
            Ok(outcome) => outcome,
            Err(TryRecvError::Empty) => {
                snapshot.next_slice = Millis(self.dataset.clock.now().0 + SLICE_INTERVAL_MS);
                self.own.snapshot = Some(snapshot);
                return None;
            }
            Err(TryRecvError::Disconnected) => Err(io::Error::other("the thread ended without a result")),
        };
        self.dataset.state.end_snapshot_scan(&mut self.dataset.recorder.output.garbage);
        let took_ms = self.dataset.clock.now().since(snapshot.start);
        match snapshot.purpose {
            SnapshotKind::Image => self.image_save_ended(&outcome, took_ms),
            SnapshotKind::Journal => self.own.compactions.ended(&outcome, took_ms),
            // Its thread has sent the image to the observer.
            SnapshotKind::SyncStream => {}
        }
        Some((snapshot.purpose, outcome))
    }
}

impl RunningSnapshot {
    fn has_batch(&self) -> bool {
        let is_long = || self.captured.iter().map(|item| item.value.len()).sum::<usize>() > LENGTH_PER_BATCH;
        self.captured.len() >= KEYS_PER_BATCH || !self.captured.is_empty() && (!self.more || is_long())
    }

    /// Sends complete batches to the thread, and after the scan the rest. Returns whether the scan may continue: there
    /// are more keys, and the queue to the thread is not full.
    fn send_keys(&mut self) -> bool {
        let Some(sender) = &self.sender else { return false };
        while self.has_batch() {
            let batch = self.captured.split_off(self.captured.len().saturating_sub(KEYS_PER_BATCH));
            match sender.try_send(Batch::Keys(batch)) {
                Ok(()) => {}
                Err(TrySendError::Full(batch) | TrySendError::Disconnected(batch)) => {
                    self.captured.extend(batch.keys());
                    return false;
                }
            }
        }
        if !self.more && sender.try_send(Batch::End).is_ok() {
            self.sender = None;
        }
        self.more
    }
}

#[cfg(test)]
mod tests;
