//! The size of the data, and the largest size that the log can compact on its disk.
//!
//! A compaction writes the new snapshot beside the old one. If the disk has no space for both, the log can never free
//! space again, and in the end it must refuse renewals. So the log refuses new data before that. The log knows the size
//! of the data only after a compaction. Until the next one, it assumes that each record adds data.

use super::reuse::{SECOND_RESERVE, SnapshotFiles};
use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::files::{Files, NEXT, RESERVE, segment_name, snapshot_name};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The counters of a [`DataSize`] at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    logged_bytes: u64,
    unlogged_bytes: u64,
    memory_bytes: u64,
}

/// The sizes of the newest snapshot and of the records after it, and the limit for their sum.
pub(super) struct DataSize {
    segment_bytes: u64,
    is_cluster: bool,
    /// Grows with each record, and does not begin again after a snapshot.
    logged_bytes: AtomicU64,
    /// The value of `logged_bytes` when the newest snapshot began.
    logged_bytes_at_snapshot: AtomicU64,
    /// The data that commands have added, and that their records do not contain.
    unlogged_bytes: AtomicU64,
    unlogged_bytes_at_snapshot: AtomicU64,
    /// The memory that the server uses, and the least that it has used since the newest snapshot began.
    memory_bytes: AtomicU64,
    least_memory_bytes: AtomicU64,
    snapshot_bytes: AtomicU64,
    /// The index of the last record that the newest snapshot covers.
    snapshot_index: AtomicU64,
    /// The index of the first record of the newest segment.
    newest_segment: AtomicU64,
    newest_segment_bytes: AtomicU64,
    /// The length of the file for the next segment; 0 without one.
    prepared_bytes: AtomicU64,
    /// The limit for new data.
    limit_bytes: AtomicU64,
    /// The limit for updates and large entries, without their margin. It is greater than `limit_bytes` if another
    /// program has taken so much space that `limit_bytes` has fallen below the size of the data. `u64::MAX` before the
    /// first measurement.
    update_base_bytes: AtomicU64,
    /// The size at which two snapshots and the present segments fill the volume. Not even updates may exceed it.
    capacity_bytes: AtomicU64,
    /// Whether a refused entry or a short reserve needs a new snapshot.
    is_snapshot_requested: AtomicBool,
}

impl DataSize {
    /// There is no limit until [`DataSize::measure_limit`] is called.
    pub(super) fn new(segment_bytes: u64, is_cluster: bool, log_bytes: u64) -> Self {
        Self {
            segment_bytes,
            is_cluster,
            logged_bytes: AtomicU64::new(log_bytes),
            logged_bytes_at_snapshot: AtomicU64::new(0),
            unlogged_bytes: AtomicU64::new(0),
            unlogged_bytes_at_snapshot: AtomicU64::new(0),
            memory_bytes: AtomicU64::new(0),
            least_memory_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            snapshot_index: AtomicU64::new(0),
            newest_segment: AtomicU64::new(0),
            newest_segment_bytes: AtomicU64::new(0),
            prepared_bytes: AtomicU64::new(0),
            limit_bytes: AtomicU64::new(u64::MAX),
            update_base_bytes: AtomicU64::new(u64::MAX),
            capacity_bytes: AtomicU64::new(u64::MAX),
            is_snapshot_requested: AtomicBool::new(false),
        }
    }

    pub(super) fn totals(&self) -> Totals {
        Totals {
            logged_bytes: self.logged_bytes(),
            unlogged_bytes: self.unlogged_bytes.load(Relaxed),
            memory_bytes: self.memory_bytes.load(Relaxed),
        }
    }

    fn logged_bytes(&self) -> u64 {
        self.logged_bytes.load(Relaxed)
    }

    /// Counts new records, or discarded ones if `bytes` is negative. Two threads must not call this at the same time.
    pub(super) fn add_logged_bytes(&self, bytes: i64) {
        self.logged_bytes.store(self.logged_bytes().saturating_add_signed(bytes), Relaxed);
    }

    /// Two threads must not call this at the same time.
    pub(super) fn add_unlogged_bytes(&self, bytes: u64) {
        self.unlogged_bytes.store(self.unlogged_bytes.load(Relaxed) + bytes, Relaxed);
    }

    pub(super) fn set_memory_bytes(&self, bytes: u64) {
        self.memory_bytes.store(bytes, Relaxed);
        self.least_memory_bytes.fetch_min(bytes, Relaxed);
    }

    /// By how much the data can have grown since the newest snapshot began.
    fn added_bytes(&self) -> u64 {
        let unlogged_bytes = self.unlogged_bytes.load(Relaxed);
        self.log_bytes() + unlogged_bytes.saturating_sub(self.unlogged_bytes_at_snapshot.load(Relaxed))
    }

    pub(super) fn estimated_bytes(&self) -> u64 {
        self.snapshot_bytes() + self.added_bytes()
    }

    /// Like [`DataSize::estimated_bytes`], but less if the memory shows that most records have added no data.
    pub(super) fn likely_bytes(&self) -> u64 {
        let added_memory_bytes = self.memory_bytes.load(Relaxed).saturating_sub(self.least_memory_bytes.load(Relaxed));
        // A snapshot repeats the key of a lock.
        self.snapshot_bytes() + self.added_bytes().min(2 * added_memory_bytes)
    }

    /// The bytes of the records since the newest snapshot began.
    pub(super) fn log_bytes(&self) -> u64 {
        self.logged_bytes().saturating_sub(self.logged_bytes_at_snapshot.load(Relaxed))
    }

    /// The length of the newest snapshot; 0 without one.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Relaxed)
    }

    /// Notes a new snapshot of the records up to `index`, and the [`DataSize::totals`] when it began.
    pub(super) fn set_snapshot(&self, index: u64, bytes: u64, totals: Totals) {
        self.snapshot_index.store(index, Relaxed);
        self.logged_bytes_at_snapshot.store(totals.logged_bytes, Relaxed);
        self.unlogged_bytes_at_snapshot.store(totals.unlogged_bytes, Relaxed);
        self.least_memory_bytes.store(totals.memory_bytes, Relaxed);
        self.snapshot_bytes.store(bytes, Relaxed);
        self.is_snapshot_requested.store(false, Relaxed);
    }

    pub(super) fn snapshot_files<'a>(&self, disk: &'a dyn Disk) -> SnapshotFiles<'a> {
        let (newest_index, newest_bytes) = (self.snapshot_index.load(Relaxed), self.snapshot_bytes());
        SnapshotFiles { disk, segment_bytes: self.segment_bytes, newest_index, newest_bytes }
    }

    pub(super) fn set_newest_segment(&self, (first_index, bytes): (u64, u64), prepared_bytes: u64) {
        self.newest_segment.store(first_index, Relaxed);
        self.newest_segment_bytes.store(bytes, Relaxed);
        self.prepared_bytes.store(prepared_bytes, Relaxed);
    }

    /// With less free space in the log, a full disk takes no updates and no expiries.
    ///
    /// Updates alone must be able to fill the newest segment, because only then can a compaction free it. So if the
    /// next segment is short, the limit falls to its length. But the log keeps as many bytes as it has taken since the
    /// last compaction, so that releases have space if compactions fail.
    #[inline]
    pub(super) fn update_bytes_min(&self) -> u64 {
        let usual_bytes = self.segment_bytes / 4;
        match self.prepared_bytes.load(Relaxed) {
            0 => usual_bytes,
            // A little less, because the head of the next batch already counts as used.
            prepared_bytes => (prepared_bytes / 32 * 31).max(self.log_bytes()).min(usual_bytes),
        }
    }

    /// The space that the reserve needs because the data may have grown since the newest snapshot, or may grow by their
    /// margin.
    pub(super) fn growth_reserve_bytes(&self) -> u64 {
        // Clients can add a quarter segment before the writer notices that another program has filled the disk.
        let estimated_bytes = self.likely_bytes() + self.segment_bytes / 4;
        let next_bytes = (estimated_bytes + self.margin_bytes(estimated_bytes)).min(self.update_limit_bytes());
        let growth_bytes = next_bytes.saturating_sub(self.snapshot_bytes());
        // The growth takes space in the next snapshot, and again in the reserve after it. That reserve also gets the
        // space of all segments but the newest.
        let freed_bytes = self.log_bytes().saturating_sub(self.newest_segment_bytes.load(Relaxed));
        let needed_bytes = growth_bytes + growth_bytes.saturating_sub(freed_bytes);
        // The estimate can be far too high. This much is enough until a compaction is due with the default settings.
        needed_bytes.min(4 * self.segment_bytes + self.snapshot_bytes())
    }

    /// Whether a snapshot most likely frees a segment.
    pub(super) fn may_free_segment(&self) -> bool {
        let has_new_segment = self.newest_segment.load(Relaxed) > self.snapshot_index.load(Relaxed).max(1);
        // A follower's snapshot lacks uncommitted records. The follower must not repeat it while it has no leader.
        has_new_segment && self.log_bytes() > 0 || self.log_bytes() >= self.segment_bytes / 8
    }

    pub(super) fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// Computes the limit from the free space and the files of the log. Keeps the old limit after an error.
    pub(super) fn measure_limit(&self, disk: &dyn Disk) {
        disk.update_free_bytes(0);
        let Some(volume_bytes) = volume_bytes(disk) else { return };
        // Two segments, and a quarter segment in both snapshots for the margin and for errors of the estimate. A large
        // snapshot takes longer, so renewals fill more segments meanwhile.
        let other_bytes = (self.segment_bytes / 2 * 5).max(volume_bytes / 3);
        let limit = volume_bytes.saturating_sub(other_bytes) / 2;
        // The reserve of a node is too small for its data, so updates would have no margin on a full disk.
        let volume_capacity = if self.is_cluster { u64::MAX } else { self.capacity_of(disk, volume_bytes) };
        // The data must also fit into reused files, because these may be unable to get the rest of the volume.
        let reused_bytes = self.snapshot_files(disk).capacity_bytes().unwrap_or(u64::MAX);
        let capacity = volume_capacity.min(reused_bytes.saturating_sub(self.tolerance_bytes()));
        // If the data are already too large for that, the next compaction frees these files.
        self.capacity_bytes.store(if self.likely_bytes() > reused_bytes { volume_capacity } else { capacity }, Relaxed);
        // With few data, a compaction is so fast that half segments are enough.
        let limit = limit.max(self.segment_bytes / 16 * 3).min(capacity - self.margin_bytes(capacity));
        self.limit_bytes.store(limit, Relaxed);
        let old_base = match self.update_base_bytes.load(Relaxed) {
            // The previous process may have used the margin. Otherwise the data could grow with each restart.
            u64::MAX if self.snapshot_bytes() <= limit + 2 * self.margin_bytes(limit) => limit,
            old_base => old_base,
        };
        self.update_base_bytes.store(limit.max(old_base.min(self.estimated_bytes())), Relaxed);
    }

    fn capacity_of(&self, disk: &dyn Disk, volume_bytes: u64) -> u64 {
        let (half_bytes, short_bytes) = (self.segment_bytes / 2, self.segment_bytes / 12);
        let least_next_bytes = if disk.free_bytes() >= Some(half_bytes) { half_bytes } else { short_bytes };
        let segments_bytes = self.newest_segment_bytes.load(Relaxed) + disk.len(NEXT).unwrap_or(least_next_bytes);
        volume_bytes.saturating_sub(segments_bytes.max(half_bytes) + self.tolerance_bytes()) / 2
    }

    /// The space for the file system, and for errors of the estimate.
    fn tolerance_bytes(&self) -> u64 {
        self.segment_bytes / 24
    }

    /// Fails if the disk has no space for two snapshots of `bytes`.
    pub(super) fn check_capacity(&self, disk: &dyn Disk, bytes: u64) -> io::Result<()> {
        let capacity = volume_bytes(disk).map_or(u64::MAX, |volume_bytes| self.capacity_of(disk, volume_bytes));
        if bytes <= capacity {
            return Ok(());
        }
        let (data_mb, capacity_mb) = (bytes.div_ceil(1 << 20), capacity >> 20);
        let text =
            format!("the data take {data_mb} MB, but the disk has space only for two snapshots of {capacity_mb} MB");
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }

    /// By how much updates may exceed the limit, because some of them renew or release locks.
    fn margin_bytes(&self, limit_bytes: u64) -> u64 {
        (limit_bytes / 6).min(self.segment_bytes / 8)
    }

    fn update_limit_bytes(&self) -> u64 {
        let base_bytes = self.update_base_bytes.load(Relaxed);
        base_bytes.saturating_add(self.margin_bytes(base_bytes))
    }

    /// Whether the data and `queued_bytes` are within the limit for new data.
    pub(super) fn is_within_limit(&self, queued_bytes: u64) -> bool {
        self.estimated_bytes() + queued_bytes <= self.limit_bytes()
    }

    /// By how much the data may still grow, including the margin.
    #[inline]
    pub(super) fn growth_bytes_max(&self) -> u64 {
        let unused_capacity_bytes = self.capacity_bytes.load(Relaxed).saturating_sub(self.likely_bytes());
        self.update_limit_bytes().saturating_sub(self.estimated_bytes()).min(unused_capacity_bytes)
    }

    /// Whether a large entry may add `bytes`. If it may only after a compaction, that compaction becomes due.
    pub(super) fn admit_entry(&self, bytes: u64) -> bool {
        // A very large entry counts twice: its longer segment stays until the compaction after the next one.
        let bytes = if bytes > self.segment_bytes / 2 { 2 * bytes } else { bytes };
        let fits = bytes <= self.growth_bytes_max();
        if !fits && self.snapshot_bytes() + bytes <= self.update_limit_bytes().min(self.capacity_bytes.load(Relaxed)) {
            self.request_snapshot();
        }
        fits
    }

    /// Whether the last compaction has left almost no space for new data.
    pub(super) fn has_reached_limit(&self) -> bool {
        self.snapshot_bytes() + self.segment_bytes / 64 > self.limit_bytes()
    }

    pub(super) fn request_snapshot(&self) {
        self.is_snapshot_requested.store(true, Relaxed);
    }

    /// Whether the records have used half of the space below the limit, or the log has requested a snapshot. Clients
    /// can use the other half while a compaction runs.
    pub(super) fn wants_snapshot(&self) -> bool {
        let space_bytes = self.limit_bytes().saturating_sub(self.snapshot_bytes());
        // At the limit, a compaction only makes space for updates.
        let due_bytes =
            if self.has_reached_limit() { self.margin_bytes(self.limit_bytes()) / 4 } else { space_bytes / 2 };
        self.added_bytes() >= due_bytes.max(self.segment_bytes / 128) || self.is_snapshot_requested.load(Relaxed)
    }
}

/// The free space plus the length of all files of the log. `None` after an error, or if another thread has created or
/// renamed a file meanwhile.
fn volume_bytes(disk: &dyn Disk) -> Option<u64> {
    let list = || {
        let Files { segments, snapshots, parts } = Files::list(disk).ok()?;
        let names = segments.into_iter().map(segment_name).chain(snapshots.into_iter().map(snapshot_name));
        Some(names.chain(parts).chain([RESERVE, SECOND_RESERVE].map(str::to_owned)).collect::<Vec<_>>())
    };
    let names = list()?;
    // Twice, because the thread of a snapshot may change the length of its file meanwhile.
    let free_before = disk.free_bytes();
    let used: u64 = names.iter().filter_map(|name| disk.len(name).ok()).sum();
    let bytes = disk.free_bytes().min(free_before).map_or(u64::MAX, |free| used + free);
    (list()? == names).then_some(bytes)
}
