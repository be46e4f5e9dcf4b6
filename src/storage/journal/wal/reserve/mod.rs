//! The disk reserve: space that the log holds in advance, so that locks can be renewed and released on a full disk.
//!
//! Each renewal appends to the log, so even a constant set of locks keeps using new space. Only a compaction frees
//! space, and it first needs space for a second snapshot. The log therefore allocates both kinds of space in advance.
//!
//! The log reserves space ahead: when less than half a segment is left, it prepares the next one. If the disk has no
//! space for it, that half is the reserve, which only releases and renewals of locks may use (`WriteClass`), and the
//! writer asks for space every 50 ms. Compaction has a reserve of its own, so it can free space on a full disk. A start
//! continues in the newest segment, whose space is reserved already. The log takes no more data than it can compact
//! (`data_size.rs`). On a nearly full disk, a single server reuses its old files (`reuse.rs`).
//!
//! The engine refuses a request whose entry would not fit, but it can only estimate the size. If a batch does not fit,
//! the log discards it and all later records, and reports `Progress::Lost`: no reply has depended on them, and renewals
//! must not wait for space. For a minute it then refuses changes of more than 8 MB, and those whose size is hard to
//! estimate. If the reserve is used up anyway, the batch waits for space instead.
//!
//! If no new file can be created, the log continues in its open segment, and cannot compact. It then counts as full at
//! 1 GB, at a third of the volume, or with about 100 MB left.
//!
//! # Sizes
//!
//! | reserve | size |
//! |---|---|
//! | half a segment | 16 MB, of which the last 512 KB serve only deletions. New data need 24 MB again. |
//! | `holdfast.reserve` | The last snapshot and up to 8 MB more. In a cluster it has at most 32 MB. |
//! | its growth | While its memory grows, a single server adds up to 128 MB plus the size of that snapshot. |
//! | `holdfast.reserve2` | The data plus 16 MB, on a single server. |
//! | margin | 1 to 4 MB above the limit for data, for renewals and releases that also add data. |
//!
//! The sizing rule of the manual is the last of these sums, because it is safe in all three cases:
//!
//! | purpose | space |
//! |---|---|
//! | segments and snapshots on a volume of their own | 90 MB + 3 × data |
//! | also a reserve that grows with the data | 250 MB + 6 × data |
//! | also files for reuse | 500 MB + 9 × data |
//!
//! On a dedicated volume, its surplus covers what the first sum leaves out: twice the size of `dump.rdb`, three times
//! the largest write, and four times the writes during one compaction (up to 100 MB of them). At the low end, 64 MB of
//! free space are enough for 5 MB of data, and a first start needs about 128 KB.
//!
//! # Where it is best effort
//!
//! The reserve is promised on an ext4 or XFS volume that only this server uses, but not in these cases:
//!
//! - **A shared volume.** Another program can fill the disk before the reserve has grown. Files are not reused in a
//!   cluster, at a user or group quota, if they have hard links, or if the data have outgrown them.
//! - **btrfs.** Each write needs space for metadata, which cannot be reserved. The log turns off copy-on-write for its
//!   files, but a snapshot of the volume turns it on again.
//! - **Other file systems.** ZFS never overwrites in place. ext3 lacks `fallocate`, so the reserve does not grow. NFS
//!   cannot swap two names.
//! - **A copy with shared blocks.** After `cp --reflink`, neither copy has a reserve.
//! - **`ulimit -f`.** It must exceed 16 MB and the size of a snapshot.
//!
//! Without a reserve, renewals fail or wait until there is space. A leader then steps down, and a node that cannot
//! store its vote exits.
//!
//! # Interface
//!
//! - [`Space`] has the counters that all threads share. `refusal.rs` changes those that depend on the queue of records.
//! - [`Admission`] tells the engine whether a write fits.
//! - [`Keeper`] gets space on the log's thread.
//! - [`SnapshotSpace`] gives a new snapshot the reserved space, and takes that of the old files.
//! - The functions of `startup.rs` keep what the last process has reserved.
//! - A few functions of `file.rs`, `reuse.rs` and `snapshots.rs` help a single operation that finds the disk full.
//!
//! No other code changes the file of the reserve (`file.rs`), or sees the size of the data or which files are reused.

mod admission;
mod data_size;
mod file;
mod keeper;
mod refusal;
mod reuse;
mod segments;
mod snapshots;
mod startup;

#[cfg(test)]
pub(super) mod tests;

pub(super) use admission::Admission;
pub(super) use file::{has_reserve, remove_at_quota, rename_on_full_disk};
pub(super) use keeper::Keeper;
pub(super) use refusal::SpaceStatus;
pub(super) use reuse::erase_file;
pub(super) use snapshots::{SnapshotSpace, free_space_for_download};
pub(super) use startup::{
    has_space_for_new_log, keep_reusable_files, prepare_files, restore_at_start, reuse_unfinished_snapshot,
};

use super::queue::Queue;
use data_size::{DataSize, Totals};
use file::Reserve;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// What the log knows about its space. A method with a `queue` needs the lock of that queue.
pub(super) struct Space {
    segment_bytes: u64,
    is_cluster: bool,
    data_size: Arc<DataSize>,
    file: Reserve,
    /// Why writes are refused.
    refusal: Mutex<Option<String>>,
    refuses_writes: AtomicBool,
    refuses_large_entries: AtomicBool,
    /// [`Queue::free_bytes`] while writes are refused.
    free_bytes: AtomicU64,
    /// See [`Space::backlog_bytes`]. Changes only while the queue is locked.
    backlog_bytes: AtomicU64,
    /// There are files besides the newest snapshot and the log since then.
    has_spare_files: AtomicBool,
}

impl Space {
    /// The records since the newest snapshot have `log_bytes`.
    pub(super) fn new(segment_bytes: u64, is_cluster: bool, log_bytes: u64) -> Self {
        let data_size = Arc::new(DataSize::new(segment_bytes, is_cluster, log_bytes));
        Self {
            segment_bytes,
            is_cluster,
            file: Reserve::new(segment_bytes, is_cluster, Arc::clone(&data_size)),
            data_size,
            refusal: Mutex::new(None),
            refuses_writes: AtomicBool::new(false),
            refuses_large_entries: AtomicBool::new(false),
            free_bytes: AtomicU64::new(0),
            backlog_bytes: AtomicU64::new(0),
            has_spare_files: AtomicBool::new(false),
        }
    }

    /// The engine has queued a record of `bytes`.
    pub(super) fn count_record(&self, queue: &mut Queue, bytes: u64) {
        self.backlog_bytes.store(self.backlog_bytes() + bytes, Ordering::Relaxed);
        // A Raft node counts records when it writes them, because it also gets them from the leader.
        if !self.is_cluster {
            self.data_size.add_logged_bytes(bytes as i64);
        }
        if self.refuses_writes() {
            queue.free_bytes = queue.free_bytes.saturating_sub(bytes);
            self.free_bytes.store(queue.free_bytes, Ordering::Relaxed);
        }
    }

    /// A Raft node has written a batch of `bytes`.
    pub(super) fn count_stored_batch(&self, bytes: u64) {
        self.data_size.add_logged_bytes(bytes as i64);
    }

    /// See [`Journal::count_unlogged`](crate::storage::journal::Journal::count_unlogged).
    pub(super) fn count_unlogged(&self, bytes: u64) {
        self.data_size.add_unlogged_bytes(bytes);
    }

    /// See [`Journal::note_used_memory`](crate::storage::journal::Journal::note_used_memory).
    pub(super) fn note_used_memory(&self, bytes: u64) {
        self.data_size.set_memory_bytes(bytes);
    }

    /// The log has discarded all records that it has not written, and has `free` bytes.
    pub(super) fn note_discarded(&self, queue: &mut Queue, free: u64) {
        queue.free_bytes = free;
        self.free_bytes.store(free, Ordering::Relaxed);
        self.data_size.add_logged_bytes(-(self.backlog_bytes.swap(0, Ordering::Relaxed) as i64));
        self.refuses_large_entries.store(true, Ordering::Relaxed);
    }

    /// The start has found a snapshot of `bytes`, which replaces the records up to `index`.
    pub(super) fn note_found_snapshot(&self, index: u64, bytes: u64) {
        self.data_size.set_snapshot(index, bytes, Totals::default());
    }

    /// A snapshot of the leader, which has `bytes`, has replaced all records. They end with `index`.
    pub(super) fn note_received_snapshot(&self, index: u64, bytes: u64) {
        self.data_size.set_snapshot(index, bytes, self.data_size.totals());
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Whether writes are refused.
    pub(super) fn refuses_writes(&self) -> bool {
        self.refuses_writes.load(Ordering::Relaxed)
    }

    /// With less free space the log refuses releases. The remaining space is for a script that writes more than others,
    /// for the heads of batches, and for deletions.
    pub(super) fn release_bytes_min(&self) -> u64 {
        self.segment_bytes / 32
    }

    /// The bytes of the records that the writer did not know when it last reserved space.
    fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.load(Ordering::Relaxed)
    }

    /// The bytes of the queued records that [`DataSize`] has not counted yet.
    fn uncounted_bytes(&self) -> u64 {
        if self.is_cluster { self.backlog_bytes() } else { 0 }
    }

    /// Whether the log has discarded records recently. The operating system may report space that the log cannot get,
    /// and a client that repeats its request must not cause one loss after the other.
    fn refuses_large_entries(&self) -> bool {
        self.refuses_large_entries.load(Ordering::Relaxed)
    }

    fn admit_large_entries(&self) {
        self.refuses_large_entries.store(false, Ordering::Relaxed);
    }

    /// Whether there are files besides the newest snapshot and the log since then.
    fn has_spare_files(&self) -> bool {
        self.has_spare_files.load(Ordering::Relaxed)
    }

    fn set_has_spare_files(&self, has: bool) {
        self.has_spare_files.store(has, Ordering::Relaxed);
    }
}
