//! The interface between the log and `replication`. The log stores batches, the ballot and snapshots, and decides
//! nothing about them.
//!
//! `replication` implements two traits: [`Consensus`] answers the engine, and [`LogDriver`] runs on the log's thread.
//! It opens the log with [`ClosedLog`], writes it through [`Storage`], and reaches it from other threads through
//! [`LogHandle`].

pub(crate) use super::disk::is_full;
pub(crate) use super::files::Span;
pub(crate) use super::frame::{MEMBERS_MARK, Place, changes_members, entries_of_batch};
pub(crate) use super::log::PIECE_BYTES;
pub(crate) use super::manifest::Ballot;
pub(crate) use super::opening::{ClosedLog, OpeningLog, StoredBatch};
pub(crate) use super::snapshot::{EntryId, SnapshotWriter, SoundSnapshot};
pub(crate) use super::storage::{ReceivedSnapshot, Storage};
pub(crate) use super::writer::Writer;

use super::PeerStatus;
use super::shared::Shared;
use crate::journal::{Entry, Full, NodeId, Position, Ticket};
use bytes::Bytes;
use std::any::Any;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Decides whether the engine leads, and which entries are committed. A method that has the name of one of
/// [`Journal`](crate::journal::Journal) has its contract. `last` is the newest record of the engine.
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
    /// The greatest ticket whose output can be sent.
    fn committed(&self) -> Ticket;
    fn is_lost(&self) -> bool;
    /// Waits until `last` is committed or lost. Returns the number of the batch up to which the engine must rebuild its
    /// State, and the position of the last record up to there.
    fn recover(&self, last: Position) -> io::Result<(u64, Position)>;
    /// Notes whether the engine reads the log to rebuild its State.
    fn set_reading(&self, is_reading: bool);
    fn take_committed(&self, take: &mut dyn FnMut(Position, Entry) -> Result<(), String>) -> Result<(), String>;
    /// Returns the index of the last record that the snapshot replaces; `None` if no snapshot may begin.
    fn begin_snapshot(&self, last: u64) -> Option<u64>;
    fn followers_with(&self, index: u64) -> usize;
    /// The other nodes, if this one leads.
    fn peers(&self) -> Vec<PeerStatus>;
    fn memory_bytes(&self) -> u64;
}

/// Decides what the log's thread writes. After an error the log fails.
pub(crate) trait LogDriver: Send {
    /// Whether it needs a step although the engine has appended nothing. Called under the lock of the log's queue.
    /// [`LogHandle::wake_writer`] makes the thread ask again.
    fn has_input(&self) -> bool;
    /// When it needs the next step at the latest.
    fn next_tick_us(&self) -> i64;
    /// Whether it leads, and has proposed a batch that is not committed yet.
    fn awaits_commit(&self) -> bool;
    /// Whether batches wait for space on the disk.
    fn wants_space(&self) -> bool;
    /// Takes all input, and does the work that follows from it. The thread syncs after that.
    fn step(&mut self, log: &mut Storage<'_>, appended: Appended) -> io::Result<()>;
    /// All that was written is durable. Does the work that follows from this.
    fn synced(&mut self, log: &mut Storage<'_>) -> io::Result<()>;
    /// Whether something has changed since the last call that the engine acts on.
    fn take_progress(&self) -> bool;
    /// The engine has had the log look for a file that a restart needs, and that someone has deleted.
    fn check_files(&mut self, deleted_file: Option<String>) -> io::Result<()>;
}

/// What the engine has passed to the log since the last step.
pub(crate) struct Appended {
    /// The records of each batch.
    pub(crate) batches: Vec<Bytes>,
    /// The term of their positions, and the index of the last record.
    pub(crate) term: u32,
    pub(crate) last: u64,
    /// A complete snapshot that is not published yet.
    pub(crate) snapshot: Option<Box<SnapshotWriter>>,
}

/// The log, for any thread.
pub(crate) struct LogHandle(pub(super) Arc<Shared>);

impl LogHandle {
    /// Makes the log's thread call [`LogDriver::has_input`] again.
    pub(crate) fn wake_writer(&self) {
        self.0.wake_writer();
    }

    /// Waits until `is_done`, which a step or a sync can change. Fails if the log has failed.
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
