//! The write-ahead log: each reply waits until the entries that it depends on are on disk.
//!
//! A directory holds *segments*, *snapshots* and the *manifest*. Segments are preallocated files of records in order. A
//! snapshot is a file of entries that replaces all records up to one. The manifest names the newest of both. One thread
//! at a time ([`writer`]) waits for the disk; the engine never does. `frame.rs` describes the records, `contents.rs`
//! and `files.rs` read a log, `opening.rs` opens it, `log.rs` writes it, and `disk.rs` is the interface to the disk.
//! With `appendfsync everysec` a second thread syncs.
//!
//! | file | content |
//! |---|---|
//! | `holdfast.INDEX.log` | A segment of 32 MB. `INDEX` is its first record, in hexadecimal. |
//! | `holdfast.INDEX.snapshot` | A snapshot that replaces all records up to `INDEX` (`snapshot.rs`). |
//! | `holdfast.manifest` | The manifest (`manifest.rs`). |
//! | `holdfast.lock` | Locked like the one in `dir`, so that two servers cannot share a journal through a link. |
//! | `holdfast.*.part` | The next segment, or a snapshot that is being written. |
//! | `holdfast.reserve*`, `holdfast.spare*`, `holdfast.placeholder*` | The disk reserve. |
//! | `*.lost` | Files that a repair could not use. |
//!
//! Each version opens the files of all earlier ones, of which `tests/old-journal`, `tests/old-cluster` and
//! `tests/old-data` keep samples. A change that an older release could misread needs a new version in the magic number
//! of the file, and a new effect needs a feature level.
//!
//! A crash may leave an unfinished write at the end of the newest segment. The next start removes it and logs that: no
//! reply depended on it. Damage is something else. Each batch notes what was durable when it was written. If a later
//! batch calls a record durable that is missing, the server does not start. Older segments are complete, because a
//! segment begins only when the one before it is durable. A missing or empty file is damage, too, and so is an older
//! copy of a file, as far as the manifest shows it. (After a crash no other file knows of the newest records.)
//! `--repair` (`repair.rs`) continues with what is left.
//!
//! The log cannot detect that the whole directory was replaced by an older copy, because that is a valid log.
//!
//! The log keeps two snapshots, and the segments after the older one. So a damaged snapshot only costs a longer start.
//! On a small or full disk the log removes the older snapshot, after it has checked the newer one.
//!
//! The log reserves disk space ahead, so that locks can be renewed and released on a full disk (`reserve/`).
//!
//! The log of a Raft node has the same files and the same thread, but `replication` decides what it writes and what is
//! committed. A second thread passes the records to it (`batcher.rs`), and never waits for the disk. `replicated.rs` is
//! the whole interface between the two modules.
//!
//! After a failed sync the server ends: the state of the written pages is unknown, and a second sync would report
//! success.

mod batcher;
mod contents;
mod disk;
mod disk_time;
mod error;
mod files;
mod frame;
mod log;
mod manifest;
mod opening;
mod options;
mod queue;
mod reader;
mod repair;
pub(super) mod replicated;
mod reserve;
mod segment_reader;
mod shared;
mod snapshot;
mod status;
mod storage;
mod writer;

#[cfg(test)]
mod simulated;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use error::WalError;
pub(crate) use files::LINEAGE_FILE;
pub(crate) use options::{FsyncPolicy, WalOptions};
pub(crate) use reader::WalReader;
pub(crate) use status::{PeerStatus, WalStatus};

#[cfg(test)]
pub(crate) use {
    frame::push_record,
    simulated::Simulated,
    writer::{Next, Task},
};

use super::{
    Callback, Entry, Flush, Full, Journal, NodeId, Position, Progress, ReadCommitted, Snapshot, Ticket, WriteClass,
};
use crate::base::time::{ClockAnchor, LoggedTime, Millis};
use contents::Contents;
use disk::Disk;
use manifest::{MANIFEST, Manifest};
use replicated::Consensus;
use reserve::Admission;
use shared::WalShared;
use snapshot::{SnapshotWriter, SoundSnapshot};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::thread::JoinHandle;
use writer::Loan;

pub(super) const NO_SPACE: &str = "No space left on device";

/// A log on a disk.
pub(crate) struct Wal {
    disk: Arc<dyn Disk>,
    manifest: Arc<Manifest>,
    shared: Arc<WalShared>,
    loan: Arc<Loan>,
    threads: Vec<JoinHandle<()>>,
    /// The epoch of new positions.
    epoch: u32,
    /// Index of the newest record.
    last: u64,
    logged_time: LoggedTime,
    /// How server time runs.
    anchor: Option<ClockAnchor>,
    /// A snapshot that was found sound when the log was opened.
    checked: Option<SoundSnapshot>,
    /// `None` on a single server.
    consensus: Option<Arc<dyn Consensus>>,
    /// Dropped last.
    lock: Option<Arc<dyn Send + Sync>>,
}

impl Wal {
    /// Keeps `lock` until the log is closed and no thread uses its files.
    pub(crate) fn keep(&mut self, lock: impl Send + Sync + 'static) {
        self.lock = Some(Arc::new(lock));
    }

    /// What decides about the entries of this log; `None` on a single server.
    pub(crate) fn consensus(&self) -> Option<Arc<dyn Consensus>> {
        self.consensus.clone()
    }

    /// The server time that was logged when the log was opened.
    pub(crate) fn logged_time(&self) -> LoggedTime {
        self.logged_time
    }

    fn admission(&self) -> Admission<'_> {
        Admission { shared: &self.shared, disk: &*self.disk, consensus: self.consensus.as_deref() }
    }
}

impl Journal for Wal {
    fn records(&self) -> bool {
        true
    }

    fn check_space(&self, class: WriteClass) -> Result<(), Full> {
        self.consensus.as_deref().map_or(Ok(()), Consensus::check_leadership)?;
        self.admission().check_space(class)
    }

    fn check_size(&self, bytes: usize) -> Result<(), Full> {
        self.admission().check_size(bytes)
    }

    fn check_growth(&self, bytes: usize) -> Result<(), Full> {
        self.admission().check_growth(bytes)
    }

    fn growth_bytes_max(&self) -> usize {
        self.admission().growth_bytes_max()
    }

    fn count_unlogged(&mut self, bytes: usize) {
        self.shared.space.count_unlogged(bytes as u64);
    }

    fn note_used_memory(&self, bytes: u64) {
        self.shared.space.note_used_memory(bytes);
    }

    fn check_unknown_size(&self) -> Result<(), Full> {
        self.admission().check_unknown_size()
    }

    fn append(&mut self, entry: &Entry) -> Position {
        assert!(
            self.consensus.as_ref().is_none_or(|consensus| consensus.leads_in().is_some() || consensus.is_lost()),
            "only a leader appends"
        );
        self.last = self.shared.append(entry);
        self.last()
    }

    fn last(&self) -> Position {
        Position { epoch: self.epoch, index: self.last }
    }

    fn progress(&self) -> Progress {
        if let Some(consensus) = &self.consensus {
            let committed = consensus.committed().position.min(self.last());
            let good = Progress::Good { committed, durable: committed };
            return if consensus.is_lost() { Progress::Lost { after: committed } } else { good };
        }
        let at = |index| Position { epoch: self.epoch, index };
        if self.shared.is_lost() {
            return Progress::Lost { after: at(self.shared.durable()) };
        }
        let durable = if self.shared.is_used_at_restart() { at(self.shared.durable()) } else { Position::default() };
        let committed = self.shared.committed(self.last);
        debug_assert!(durable.index <= committed && committed <= self.last, "only appended records are committed");
        Progress::Good { committed: at(committed), durable }
    }

    fn written(&self) -> Position {
        let written = || Position { epoch: self.epoch, index: self.shared.written() };
        if self.shared.is_used_at_restart() { self.progress().committed() } else { written() }
    }

    fn is_lost(&self) -> bool {
        self.consensus.as_ref().map_or_else(|| self.shared.is_lost(), |consensus| consensus.is_lost())
    }

    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        let committed = if let Some(consensus) = &self.consensus {
            let (index, last) = consensus.recover(self.last()).map_err(|error| error.to_string())?;
            assert!(last.epoch >= self.epoch, "later positions are greater than lost ones");
            (self.epoch, self.last) = (last.epoch, last.index);
            Some(index)
        } else {
            if self.shared.is_lost() {
                (self.epoch, self.last) = (self.epoch + 1, self.shared.durable());
                self.shared.restart(self.last());
            }
            self.shared.wait_until_durable(self.last()).map_err(|error| error.to_string())?;
            None
        };

        // A follower that installs a snapshot of the leader meanwhile would discard all that it has loaded.
        let follower = self.consensus.as_ref().filter(|consensus| consensus.leads_in().is_none());
        let take = &mut |entry| match follower {
            Some(follower) if follower.is_lost() => Err("a snapshot of the leader has replaced it".to_owned()),
            _ => take(entry),
        };

        self.consensus.as_ref().inspect(|consensus| consensus.set_reading(true));
        let contents = Contents::find(&*self.disk, self.checked.take());
        let last = contents.and_then(|contents| contents.read(&*self.disk, committed, take));
        self.consensus.as_ref().inspect(|consensus| consensus.set_reading(false));
        let last = last.map_err(|error| error.to_string())?;
        if committed.is_none() && last != self.last {
            return Err(format!("someone has changed the journal: it ends with record {last}, not {}", self.last));
        }
        Ok(())
    }

    fn take_committed(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        let Some(consensus) = &self.consensus else { return Ok(()) };
        consensus.take_committed(&mut |position, entry| {
            debug_assert!(position.epoch == self.epoch && position.index > self.last, "positions rise");
            self.last = position.index;
            take(entry)
        })
    }

    fn try_lead(&mut self) -> Option<u64> {
        let Some(consensus) = &self.consensus else { return Some(0) };
        if let Some(last) = consensus.try_lead() {
            assert_eq!(last.epoch, self.epoch, "a node leads only after it has recovered");
            assert!(last.index >= self.last, "a new leader has applied only committed records");
            self.last = last.index;
        }
        consensus.leads_in()
    }

    fn transfer_leadership(&mut self, to: NodeId) -> bool {
        self.consensus.as_ref().is_some_and(|consensus| consensus.transfer_leadership(self.last(), to))
    }

    fn current_entries(&self) -> Option<RangeInclusive<u64>> {
        self.consensus.as_ref().map(|consensus| consensus.current_entries())
    }

    fn confirm_leadership(&self) -> u64 {
        self.consensus.as_ref().map_or(0, |consensus| consensus.confirm_leadership())
    }

    fn confirmed(&self) -> u64 {
        self.consensus.as_ref().map_or(0, |consensus| consensus.committed().read_index_id)
    }

    fn read_committed(&self) -> Option<ReadCommitted> {
        if let Some(consensus) = self.consensus.clone() {
            return Some(Arc::new(move || consensus.committed()));
        }
        let shared = Arc::clone(&self.shared);
        let position = move || Position { epoch: shared.epoch(), index: shared.committed(u64::MAX) };
        Some(Arc::new(move || Ticket { position: position(), read_index_id: 0 }))
    }

    fn flush(&self) -> Option<Flush> {
        let (shared, loan, consensus) = (Arc::clone(&self.shared), Arc::clone(&self.loan), self.consensus.clone());
        Some(Arc::new(move |on_hang| {
            if on_hang.is_some_and(|on_hang| loan.write(&shared, on_hang)) {
                return;
            }
            // The step that proposes a batch also sends the ReadIndex request.
            if !shared.flush()
                && let Some(consensus) = &consensus
            {
                consensus.flush_reads();
            }
        }))
    }

    fn set_on_progress(&mut self, on_progress: Callback) {
        self.shared.set_on_progress(on_progress);
    }

    fn deleted_file(&self) -> Option<String> {
        self.shared.deleted_file()
    }

    fn check_files(&self) {
        if self.consensus.is_none() {
            self.shared.check_files();
        }
    }

    fn begin_snapshot(&mut self) -> Option<Box<dyn Snapshot>> {
        if !self.shared.begin_snapshot() {
            return None;
        }
        let mut last = self.last;
        if let Some(consensus) = &self.consensus {
            self.shared.end_batch();
            let Some(index) = consensus.begin_snapshot(last) else {
                self.shared.end_snapshot();
                return None;
            };
            last = index;
        }
        // Data that are not in the log so far: no earlier file can replace this snapshot.
        let is_base = last == 0 || !self.shared.is_used_at_restart();
        let (disk, manifest, shared) = (Arc::clone(&self.disk), Arc::clone(&self.manifest), Arc::clone(&self.shared));
        let mut snapshot = SnapshotWriter::begin(disk, manifest, shared, last, is_base, self.anchor);
        snapshot.lock = self.lock.clone();
        Some(Box::new(snapshot))
    }

    fn keep_anchor(&mut self, anchor: ClockAnchor) -> bool {
        // A node stores the clock of its leader instead.
        if self.consensus.is_some() {
            return true;
        }
        let changed = self.anchor.replace(anchor) != Some(anchor);
        // Else it is written with the first snapshot.
        if changed
            && self.shared.is_used_at_restart()
            && let Err(error) = self.manifest.update(|parts| parts.anchor = Some(anchor))
        {
            log_warning(&format!("Cannot write {MANIFEST}: {error}. Leases may last longer after the next start"));
            return false;
        }
        true
    }

    fn failure(&self) -> Option<String> {
        self.shared.failure()
    }

    fn close(&mut self) -> Result<(), String> {
        self.shared.close();
        for thread in self.threads.drain(..) {
            // A panic of the thread was reported when it happened.
            let _ = thread.join();
        }
        self.failure().or_else(|| self.shared.is_lost().then(|| NO_SPACE.to_owned())).map_or(Ok(()), Err)
    }

    fn memory_bytes(&self) -> u64 {
        self.consensus.as_ref().map_or(0, |consensus| consensus.memory_bytes())
    }

    fn sync_soon(&mut self) {
        self.shared.sync_soon();
    }

    fn wait_until_durable(&self) -> bool {
        self.consensus.is_some() || self.shared.wait_unless_full(self.last())
    }

    fn set_fsync(&mut self, policy: FsyncPolicy) {
        self.shared.set_policy(policy);
    }

    fn newest_arrival(&self) -> Option<(Millis, i64)> {
        self.consensus.as_ref()?.newest_arrival()
    }

    fn followers_with(&self, position: Position) -> usize {
        self.consensus.as_ref().map_or(0, |consensus| consensus.followers_with(position.index))
    }

    fn status(&self) -> Option<WalStatus> {
        let peers = self.consensus.as_ref().map_or(Vec::new(), |consensus| consensus.peers());
        Some(WalStatus { peers, ..self.shared.status() })
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        // The thread has logged an error.
        let _ = self.close();
    }
}

/// Writes a line to the server's log.
fn log_warning(text: &str) {
    tracing::warn!("{text}");
}

/// The text of an error, as C programs print it.
fn error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}
