//! What passes between the [`Driver`](super::driver::Driver) and the [`DiskWorker`](super::disk_worker::DiskWorker).

use super::log_index::Run;
use super::members::Members;
use super::snapshot_message::SnapshotPart;
use crate::base::time::ClockAnchor;
use crate::storage::journal::{EntryId, NodeId, RaftMeta, SnapshotWriter, SoundSnapshot, Span, StoredHardState};
use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Work for the disk. Jobs run in order, except that other jobs can pass those of the kinds `Append` and `Barrier`. So
/// a full disk delays only these two.
pub(super) enum Job {
    Append(Batch),
    /// Asks for [`Outcome::Durable`] with this number.
    Barrier(u64),
    SaveHardState(StoredHardState),
    SaveAnchor(ClockAnchor),
    /// Replaces the entries up to `last` by a snapshot of the engine. They must be committed and durable.
    Publish {
        snapshot: Box<SnapshotWriter>,
        last: EntryId,
        members: Option<Bytes>,
    },
    /// Removes a snapshot that contains lost entries.
    Discard(Box<SnapshotWriter>),
    ReadEntries(EntriesRequest),
    /// Reads these `bytes` of the snapshot of the records up to `index`.
    ReadPart {
        to: NodeId,
        part: SnapshotPart,
        index: u64,
        bytes: Range<u64>,
    },
    Download(DownloadJob),
    /// Removes the files that an installed snapshot has replaced.
    RemoveReplacedFiles,
}

/// An entry for the log. It replaces all with its index and later ones.
pub(super) struct Batch {
    pub(super) meta: RaftMeta,
    pub(super) body: Bytes,
    pub(super) records: u32,
}

/// The leader of `term` needs these entries for a follower.
pub(super) struct EntriesRequest {
    pub(super) to: NodeId,
    pub(super) term: u64,
    pub(super) run: Run,
}

/// A step in the reception of a snapshot. Each has one [`DownloadOutcome`].
pub(super) enum DownloadJob {
    /// Reserves so many bytes, so that the leader sends nothing to a node that cannot store all of it.
    Begin(u64),
    Write {
        bytes: Bytes,
        offset: u64,
        syncs: bool,
    },
    /// Replaces the log by the complete file, and discards the entries that wait for space.
    Install {
        last: EntryId,
        hard_state: StoredHardState,
    },
}

/// What a [`Job`] has done.
pub(super) enum Outcome {
    /// The entry is at this place, but may not be durable.
    Written(EntryId, Span),
    /// All entries and hard states before the [`Job::Barrier`] with this number are durable.
    Durable(u64),
    HardStateSaved(StoredHardState),
    Published(SoundSnapshot),
    /// The text of an error is complete.
    EntriesRead(EntriesRequest, Result<Vec<(EntryId, Bytes)>, String>),
    PartRead {
        to: NodeId,
        part: SnapshotPart,
        bytes: Bytes,
    },
    Download(DownloadOutcome),
}

pub(super) enum DownloadOutcome {
    Continues,
    /// The disk is full, or the file is damaged. The log has not changed.
    Failed,
    Installed(SoundSnapshot, Option<Members>),
}

/// The jobs that wait, and the space that the disk has for more.
pub(super) struct JobQueue {
    /// The log's thread locks it while it holds the lock of the log's queue. So its holder must not call the log.
    pub(super) jobs: Mutex<Vec<Job>>,
    /// The free bytes of the log, plus the bytes that the log can still get from the disk.
    pub(super) space_bytes: AtomicU64,
    /// Entries wait for space.
    pub(super) wants_space: AtomicBool,
}

impl Default for JobQueue {
    fn default() -> Self {
        Self { jobs: Mutex::default(), space_bytes: AtomicU64::new(u64::MAX), wants_space: AtomicBool::new(false) }
    }
}
