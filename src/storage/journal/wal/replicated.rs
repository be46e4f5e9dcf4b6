//! The interface between the log and `replication`. The log stores batches, the hard state and snapshots, and decides
//! nothing about them.
//!
//! `replication` implements two traits: [`Consensus`] answers the engine, and [`LogDriver`] runs on the log's thread.
//! It opens the log with [`ClosedLog`], takes the engine's records from the [`Batcher`], writes through [`Storage`],
//! and reaches the log from other threads through [`LogHandle`].

pub(crate) use super::batcher::{Appended, Batcher};
pub(crate) use super::disk::is_full;
pub(crate) use super::files::Span;
pub(crate) use super::frame::{
    MEMBERS_MAGIC, RaftMeta, changes_members, count_records, entries_of_batch, time_of_batch,
};
pub(crate) use super::log::PIECE_BYTES;
pub(crate) use super::manifest::StoredHardState;
pub(crate) use super::opening::{ClosedLog, OpeningLog, StoredBatch};
pub(crate) use super::snapshot::{EntryId, SnapshotWriter, SoundSnapshot};
pub(crate) use super::storage::{ReceivedSnapshot, Storage};
pub(crate) use super::writer::Writer;

use super::PeerStatus;
use super::batcher::DISTANT_ROUND_TRIP_US;
use super::disk_time::DiskTime;
use super::shared::WalShared;
use crate::base::time::Millis;
use crate::storage::journal::{Entry, Full, NodeId, Position, Ticket};
use std::any::Any;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Decides whether the engine leads, and which entries are committed. A method that has the name of one of
/// [`Journal`](crate::storage::journal::Journal) has its contract. `last` is the newest record of the engine.
pub(crate) trait Consensus: Any + Send + Sync {
    /// Fails if the engine must append no entry.
    fn check_leadership(&self) -> Result<(), Full>;
    /// Fails unless enough other nodes still have `needed_bytes` after they have written `queued_bytes`. For new data,
    /// `needed_bytes` is `u64::MAX`.
    fn check_space(&self, needed_bytes: u64, queued_bytes: u64) -> Result<(), Full>;
    /// The term in which the engine runs commands; `None` while it follows.
    fn leads_in(&self) -> Option<u64>;
    /// Returns the position of the last record if the engine begins to lead with this call.
    fn try_lead(&self) -> Option<Position>;
    fn transfer_leadership(&self, last: Position, to: NodeId) -> bool;
    fn current_entries(&self) -> RangeInclusive<u64>;
    fn confirm_leadership(&self) -> u64;
    /// Sends the newest request of [`Consensus::confirm_leadership`], if it is due. Never waits.
    fn flush_reads(&self);
    /// The greatest ticket whose output can be sent.
    fn committed(&self) -> Ticket;
    fn is_lost(&self) -> bool;
    /// Waits until `last` is lost, or committed and durable. Returns the Raft index of the batch up to which the engine
    /// must rebuild its State, and the position of the last record up to there.
    fn recover(&self, last: Position) -> io::Result<(u64, Position)>;
    /// Notes whether the engine reads the log to rebuild its State.
    fn set_reading(&self, is_reading: bool);
    fn take_committed(&self, take: &mut dyn FnMut(Position, Entry) -> Result<(), String>) -> Result<(), String>;
    /// Returns the index of the last record that the snapshot replaces; `None` if no snapshot may begin.
    fn begin_snapshot(&self, last: u64) -> Option<u64>;
    fn newest_arrival(&self) -> Option<(Millis, i64)>;
    fn followers_with(&self, index: u64) -> usize;
    /// The other nodes, if this one leads.
    fn peers(&self) -> Vec<PeerStatus>;
    fn memory_bytes(&self) -> u64;
}

/// Decides what the log's thread writes. After an error the log fails.
pub(crate) trait LogDriver: Send {
    /// Whether it has work for a step. Called under the lock of the log's queue.
    /// [`LogHandle::wake_writer`] makes the thread ask again.
    fn has_input(&self) -> bool;
    /// When it needs the next step at the latest.
    fn next_step_us(&self) -> i64;
    /// Whether batches wait for space on the disk.
    fn wants_space(&self) -> bool;
    /// Does all work that has arrived. The thread syncs after that.
    fn step(&mut self, log: &mut Storage<'_>) -> io::Result<()>;
    /// All that was written is durable.
    fn synced(&mut self, log: &mut Storage<'_>) -> io::Result<()>;
    /// The engine has had the log look for a file that a restart needs, and that someone has deleted.
    fn check_files(&mut self, deleted_file: Option<String>) -> io::Result<()>;
}

/// The log, for any thread.
pub(crate) struct LogHandle(pub(super) Arc<WalShared>);

impl LogHandle {
    /// Makes the log's thread call [`LogDriver::has_input`] again.
    pub(crate) fn wake_writer(&self) {
        self.0.wake_writer();
    }

    /// Unparks the thread of [`Wal::with_batcher_thread`](super::Wal::with_batcher_thread).
    pub(crate) fn wake_batcher(&self) {
        self.0.wake_consumer();
    }

    /// No batch waits for its commit, so the next flush has its effect.
    pub(crate) fn end_gathering(&self) {
        self.0.queue().ignores_flush = false;
    }

    /// Tells the batcher the round trip to the nearest majority.
    pub(crate) fn set_round_trip_us(&self, round_trip_us: u64) {
        self.0.round_trip_us.store(round_trip_us, Ordering::Relaxed);
    }

    /// Whether the round trip is mostly a wait for the network.
    pub(crate) fn is_distant(&self) -> bool {
        self.0.round_trip_us.load(Ordering::Relaxed) as i64 >= DISTANT_ROUND_TRIP_US
    }

    /// Wakes the engine, and the threads in [`LogHandle::wait_until`].
    pub(crate) fn report_progress(&self) {
        self.0.report_progress();
    }

    /// Ends the log: no record is committed any more.
    pub(crate) fn fail(&self, error: &io::Error) {
        self.0.fail(error);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.failure().is_some()
    }

    pub(crate) fn disk_time(&self) -> &DiskTime {
        &self.0.disk_time
    }

    /// Counts a batch that waits for the log's thread, until [`LogHandle::remove_unwritten`].
    pub(crate) fn add_unwritten(&self, bytes: usize) {
        self.0.unwritten_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn remove_unwritten(&self, bytes: usize) {
        self.0.unwritten_bytes.fetch_sub(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.0.unwritten_bytes.load(Ordering::Relaxed) as usize
    }

    /// Whether so many batches wait for the disk that the node must take no more.
    pub(crate) fn is_disk_far_behind(&self) -> bool {
        self.0.is_disk_far_behind()
    }

    /// Waits until `is_done`, and looks after each [`LogHandle::report_progress`]. Fails if the log has failed.
    pub(crate) fn wait_until(&self, is_done: impl Fn() -> bool) -> io::Result<()> {
        self.0.wait_until(is_done)
    }

    /// Continues after `last`, without the queued records.
    pub(crate) fn restart(&self, last: Position) {
        self.0.restart(last);
    }

    /// The space that the log reserves at once.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.0.space.segment_bytes()
    }

    /// Whether the log refuses new data.
    pub(crate) fn refuses_writes(&self) -> bool {
        self.0.space.refuses_writes()
    }

    /// How many bytes the log can still take; `u64::MAX` while it takes all writes.
    pub(crate) fn usable_bytes(&self) -> u64 {
        self.0.usable_bytes()
    }

    /// With less free space the log refuses releases.
    pub(crate) fn release_bytes_min(&self) -> u64 {
        self.0.space.release_bytes_min()
    }
}
