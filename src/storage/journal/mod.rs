//! The journal: the effects of all commands, in order, so that State can be rebuilt from them.
//!
//! Each command, script or transaction that changes something appends one [`Entry`]: the server time, and its
//! *effects*. These are commands with absolute times and without random choices, and the leader logs each expiry as a
//! deletion. So applying an entry is deterministic, and a restart, a follower and the tests all use the same function.
//! This module knows entries as lists of effects and bytes; it has no keys, no clock and no clients.
//!
//! The engine runs a command first, and replies when that is safe. Each entry gets a [`Position`], and each reply,
//! message and event a [`Ticket`]: the position of the newest entry that it depends on. A connection sends its output
//! in order, up to the *committed* position. So many clients share one fsync, and a client that reads a key without
//! uncommitted changes does not wait for the disk. If a journal loses entries, the engine discards the delayed replies
//! and rebuilds State. It never undoes a change.
//!
//! Kinds: [`Memory`] commits at once and keeps nothing. [`Wal`] commits an entry when it is on disk, or, as the log of
//! a Raft node, when `replication` says so. All pass one conformance suite (`conformance`). `Flaky` is a test double
//! that loses entries on purpose.

mod entry;
#[cfg(test)]
mod flaky;
mod memory;
mod wal;

#[cfg(test)]
mod conformance;

pub(crate) use entry::{Effects, Entry, RawEffect};
#[cfg(test)]
pub(crate) use flaky::Flaky;
pub(crate) use memory::Memory;
pub(crate) use wal::replicated::*;
pub(crate) use wal::{FsyncPolicy, LINEAGE_FILE, PeerStatus, Wal, WalError, WalOptions, WalReader, WalStatus};
#[cfg(test)]
pub(crate) use wal::{Next, Simulated, Task, push_record, tests as wal_tests};

use crate::base::time::{ClockAnchor, Millis};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Identifies a node of a cluster. Never 0.
pub(crate) type NodeId = u64;

/// A place in the journal. Ordered: a later epoch wins, then a later index. The zero position precedes every entry.
///
/// Each node of a cluster counts for itself, also the entries that Raft has replaced. So a position must reach neither
/// another node nor a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Position {
    /// Rises when a new leader begins to lead, after a loss, and when a single server replaces its journal.
    pub(crate) epoch: u32,
    /// Counts entries from 1.
    pub(crate) index: u64,
}

/// What output depends on. It can be sent when the journal has committed the entry at `position`, and the other nodes
/// of a cluster have confirmed that this one led when it started the ReadIndex request `read_index_id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Ticket {
    /// The newest entry that the output depends on.
    pub(crate) position: Position,
    /// The id of a ReadIndex request, from [`Journal::confirm_leadership`]; 0 on a single server.
    pub(crate) read_index_id: u64,
}

impl Ticket {
    /// Greater than any real ticket.
    pub(crate) const MAX: Self =
        Self { position: Position { epoch: u32::MAX, index: u64::MAX }, read_index_id: u64::MAX };

    /// The ticket of output that depends on both.
    #[must_use]
    pub(crate) fn and(self, other: Self) -> Self {
        Self { position: self.position.max(other.position), read_index_id: self.read_index_id.max(other.read_index_id) }
    }

    /// Whether output can be sent that depends on this, if `committed` is what the journal has committed and confirmed.
    pub(crate) fn is_covered_by(self, committed: Self) -> bool {
        self.position <= committed.position && self.read_index_id <= committed.read_index_id
    }
}

/// Which entries are committed and durable, or that some were lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// No entry was lost.
    Good {
        /// The last committed entry. Replies that depend on it, or on earlier ones, may be sent.
        committed: Position,
        /// The last entry on the disk of this machine; equal to `committed` without a disk.
        durable: Position,
    },
    /// All entries after this position were lost. The server must discard delayed replies, close every connection and
    /// rebuild its State with [`Journal::recover`]. It never undoes changes.
    Lost {
        /// The last entry that was not lost.
        after: Position,
    },
}

impl Progress {
    /// The last committed entry.
    pub(crate) fn committed(self) -> Position {
        match self {
            Self::Good { committed, .. } => committed,
            Self::Lost { after } => after,
        }
    }
}

/// Classes of writes. A journal whose disk becomes full refuses them in this order: first no client can take a new
/// lock, while clients can still release and renew the locks that they hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteClass {
    /// It may add data, for example a new lock.
    Growth,
    /// It replaces a long value, or a script adds to a key that exists. Some libraries renew their locks in this way.
    Update,
    /// It deletes a key whose deadline has passed, and which counts as missing; or a lock whose session has ended.
    Expiry,
    /// It only deletes or changes existing data: it releases or renews a lock.
    Release,
    /// A client deletes keys with DEL, UNLINK, FLUSHDB or FLUSHALL. After that, a compaction may free the disk.
    Deletion,
}

#[cfg(test)]
impl WriteClass {
    /// All classes.
    pub(crate) const ALL: &[Self] = &[Self::Growth, Self::Update, Self::Expiry, Self::Release, Self::Deletion];
}

/// The journal has no space for another entry. The write must be refused before it runs (MISCONF).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("MISCONF Errors writing to the AOF file: {0}")]
pub(crate) struct Full(pub(crate) String);

impl Full {
    /// The error with the operating system's text for a full disk.
    pub(crate) fn no_space() -> Self {
        Self(wal::NO_SPACE.to_owned())
    }
}

/// Receives the entries. The conformance suite checks these rules for every kind:
/// - positions returned by `append` strictly increase, and `last` is the newest of them;
/// - `committed` never decreases and never passes `last`, except across `recover`;
/// - `recover` returns exactly the entries up to the committed position, in order, and ends the state `Lost`.
pub(crate) trait Journal: Send {
    /// Whether the journal uses entries. If not, the engine does not build them.
    fn records(&self) -> bool;
    /// Checks that there is space for the entry of one more write of this class.
    ///
    /// # Errors
    /// [`Full`] if there is none; the caller must refuse the write.
    fn check_space(&self, class: WriteClass) -> Result<(), Full>;
    /// Checks that there is space for an entry of about this size. Asks the operating system, so it is only for large
    /// ones.
    ///
    /// # Errors
    /// As [`Journal::check_space`].
    fn check_size(&self, _bytes: usize) -> Result<(), Full> {
        Ok(())
    }
    /// Checks that the journal can still compact the data after a large request has added `bytes` to them. If
    /// only old entries prevent that, a compaction becomes due.
    ///
    /// # Errors
    /// As [`Journal::check_space`].
    fn check_growth(&self, _bytes: usize) -> Result<(), Full> {
        Ok(())
    }
    /// By how much the data may grow, so that the journal can still compact them. It refuses [`WriteClass::Growth`]
    /// earlier. The caller must apply this limit to the other classes.
    fn growth_bytes_max(&self) -> usize {
        usize::MAX
    }
    /// Notes that the next entry adds `bytes` of data more than it contains.
    fn count_unlogged(&mut self, _bytes: usize) {}
    /// Notes how much memory the server uses. The journal reserves disk space for new data only if this value grows.
    fn note_used_memory(&self, _bytes: u64) {}
    /// Checks that the journal takes an entry whose size the caller cannot estimate well.
    ///
    /// # Errors
    /// [`Full`] for some time after it has lost entries that did not fit.
    fn check_unknown_size(&self) -> Result<(), Full> {
        Ok(())
    }
    /// Appends an entry and returns its position. Never waits for a disk. A journal may write the entry only after
    /// [`Journal::flush`], so that one write takes several entries.
    fn append(&mut self, entry: &Entry) -> Position;
    /// The position of the newest entry.
    fn last(&self) -> Position;
    /// The last committed entry, or a loss.
    fn progress(&self) -> Progress;
    /// The last entry that no longer waits for a disk or another node. This is the last committed one, except while a
    /// log writes its first snapshot: it then commits entries before it has written them.
    fn written(&self) -> Position {
        self.progress().committed()
    }
    /// Whether [`Journal::progress`] is [`Progress::Lost`]. Asked before each command.
    fn is_lost(&self) -> bool {
        false
    }
    /// Passes all committed entries to `take`, so that the server can rebuild State after a start or a loss. The
    /// entries of a snapshot replace those that it covers.
    ///
    /// # Errors
    /// The error of `take`, or the reason why the journal cannot be read.
    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String>;
    /// Passes the entries to `take` that other nodes of the cluster have committed since the last call, or since
    /// [`Journal::recover`]. If that takes long, it leaves the rest for the next call.
    ///
    /// # Errors
    /// The error of `take`.
    fn take_committed(&mut self, _take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        Ok(())
    }
    /// The term in which this node leads, and may append entries; `None` while it follows. It begins to lead here, once
    /// it was elected and has taken all committed entries. It leads until the journal is lost. A single server always
    /// leads, in term 0.
    fn try_lead(&mut self) -> Option<u64> {
        Some(0)
    }
    /// Transfers the leadership to another node. The server keeps its State, and must follow from now on. If the other
    /// node does not lead soon, [`Journal::try_lead`] returns the present term again. Does nothing and returns false
    /// while replies wait for an entry or for a confirmation.
    fn transfer_leadership(&mut self, _to: NodeId) -> bool {
        false
    }
    /// In a cluster: the numbers of the newest committed Raft entries. All but the first leave State unchanged. Unlike
    /// a [`Position`], such a number means the same on each node.
    #[doc(hidden)]
    fn current_entries(&self) -> Option<RangeInclusive<u64>> {
        None
    }
    /// Asks the other nodes whether this one still leads (Raft's ReadIndex), and returns the id of the request. What
    /// was read before may be sent to clients once a quorum has confirmed it. The request leaves with the next
    /// [`Journal::flush`], or within 10 ms.
    fn confirm_leadership(&self) -> u64 {
        0
    }
    /// The id of the newest ReadIndex request that a quorum has confirmed.
    fn confirmed(&self) -> u64 {
        0
    }
    /// A function that returns what is committed, from any thread and without the journal; `None` when
    /// [`Journal::append`] commits at once.
    fn read_committed(&self) -> Option<ReadCommitted> {
        None
    }
    /// A function that starts writing appended entries, from any thread and without the journal; `None` if
    /// [`Journal::append`] commits at once.
    fn flush(&self) -> Option<Flush> {
        None
    }
    /// Calls `on_progress` after each change of [`Journal::progress`]. A journal that commits at once never calls it.
    fn set_on_progress(&mut self, _on_progress: Callback) {}
    /// The error after which the journal can commit nothing more. The server must end, and must send no more replies.
    fn failure(&self) -> Option<String> {
        None
    }
    /// Writes and syncs all appended entries, and waits for that. The journal commits no later entry.
    ///
    /// # Errors
    /// The [failure](Journal::failure) of the journal.
    fn close(&mut self) -> Result<(), String> {
        Ok(())
    }
    /// The memory for the entries that a node of a cluster keeps for other nodes.
    fn memory_bytes(&self) -> u64 {
        0
    }
    /// Starts to sync all appended entries, whatever the [`FsyncPolicy`] is.
    fn sync_soon(&mut self) {}
    /// On a single server, waits until all appended entries are durable or lost. Gives up and returns false if they
    /// must wait for space on the disk.
    fn wait_until_durable(&self) -> bool {
        true
    }
    /// Stores how server time runs, so that a restart can [continue](crate::base::time::Clock::resume) it. Does nothing
    /// without a disk. Logs an error, and returns false then.
    fn keep_anchor(&mut self, _anchor: ClockAnchor) -> bool {
        true
    }
    /// On a node of a cluster: the time of the newest entry that has arrived in this process, and the milliseconds
    /// since then. That entry may not be committed.
    fn newest_arrival(&self) -> Option<(Millis, i64)> {
        None
    }
    /// Sets when entries are synced. Does nothing without a disk.
    fn set_fsync(&mut self, _policy: FsyncPolicy) {}
    /// How many followers answer and have all entries up to `position` on disk. 0 until that is committed.
    fn followers_with(&self, _position: Position) -> usize {
        0
    }
    /// Statistics of the log; `None` without a disk.
    fn status(&self) -> Option<WalStatus> {
        None
    }
    /// A file that a restart needs, and that someone has deleted while the journal is open. To be called regularly:
    /// each call returns what was found after the last one. The journal of a node never returns a file: it fails.
    fn deleted_file(&self) -> Option<String> {
        None
    }
    /// Looks for deleted files now, and waits for the disk. [`Journal::deleted_file`] returns the result.
    fn check_files(&self) {}
    /// Begins a snapshot of the State that results from all entries up to [`Journal::last`]; `None` if this kind has no
    /// snapshots, or if another snapshot is being written. The caller may add its entries later, from another thread.
    fn begin_snapshot(&mut self) -> Option<Box<dyn Snapshot>> {
        None
    }
}

/// Called from any thread, also from that of the journal. It must not wait for anything.
pub(crate) type Callback = Arc<dyn Fn() + Send + Sync>;

/// Starts writing appended entries. A caller that passes a function offers its own thread for that, and must hold no
/// lock. The journal calls this function from another thread if the disk hangs meanwhile.
pub(crate) type Flush = Arc<dyn Fn(Option<&Callback>) + Send + Sync>;

/// Returns the greatest [`Ticket`] whose output can be sent.
pub(crate) type ReadCommitted = Arc<dyn Fn() -> Ticket + Send + Sync>;

/// A snapshot that is being written. If it is dropped before [`Snapshot::finish`], its file is removed.
pub(crate) trait Snapshot: Send {
    /// Notes that the snapshot will lack expired keys whose deletion is not logged yet; false if it must contain them.
    /// Once it is finished, no recovery begins with older files: later entries may depend on the absence of these keys.
    fn try_omit_expired_keys(&mut self) -> bool;
    /// Adds the next entry.
    ///
    /// # Errors
    /// The error of the disk. The caller must drop the snapshot.
    fn push(&mut self, entry: &Entry) -> io::Result<()>;
    /// Must be called after the last entry. From now on [`Journal::recover`] begins with this snapshot.
    ///
    /// # Errors
    /// The error of the disk. The older snapshot stays valid.
    fn finish(self: Box<Self>) -> io::Result<()>;
}
