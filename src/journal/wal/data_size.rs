//! The size of the data, and the largest size that the log can compact on its disk.
//!
//! A compaction writes the new snapshot beside the old one. If the disk has no space for both, the log can never free
//! space again, and in the end it must refuse renewals. So the log refuses new data before that. The log knows the size
//! of the data only after a compaction. Until the next one, it assumes that each record adds data.

use super::disk::Disk;
use super::files::{Files, segment_name, snapshot_name};
use super::reserve::RESERVE;
use crate::journal::WriteClass;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The sizes of the newest snapshot and of the records after it, and the limit for their sum.
pub(super) struct DataSize {
    segment_bytes: u64,
    /// Grows with each record, and does not begin again after a snapshot.
    logged_bytes: AtomicU64,
    /// The value of `logged_bytes` when the newest snapshot began.
    logged_bytes_at_snapshot: AtomicU64,
    snapshot_bytes: AtomicU64,
    /// The limit for new data.
    limit_bytes: AtomicU64,
    /// The limit for updates and large entries, without their margin of a quarter segment. It is greater than
    /// `limit_bytes` if that has fallen below the size of the data.
    update_base_bytes: AtomicU64,
    /// Whether a large entry was refused only because of the records since the newest snapshot.
    has_refused_entry: AtomicBool,
}

impl DataSize {
    /// There is no limit until [`DataSize::measure_limit`] is called.
    pub(super) fn new(segment_bytes: u64, log_bytes: u64, snapshot_bytes: u64) -> Self {
        Self {
            segment_bytes,
            logged_bytes: AtomicU64::new(log_bytes),
            logged_bytes_at_snapshot: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(snapshot_bytes),
            limit_bytes: AtomicU64::new(u64::MAX),
            update_base_bytes: AtomicU64::new(u64::MAX),
            has_refused_entry: AtomicBool::new(false),
        }
    }

    /// The bytes of all records so far, for [`DataSize::set_snapshot`].
    pub(super) fn logged_bytes(&self) -> u64 {
        self.logged_bytes.load(Relaxed)
    }

    /// Counts new records, or discarded ones if `bytes` is negative. Two threads must not call this at the same time.
    pub(super) fn add_logged_bytes(&self, bytes: i64) {
        self.logged_bytes.store(self.logged_bytes().saturating_add_signed(bytes), Relaxed);
    }

    /// The bytes of the records since the newest snapshot began.
    pub(super) fn log_bytes(&self) -> u64 {
        self.logged_bytes().saturating_sub(self.logged_bytes_at_snapshot.load(Relaxed))
    }

    /// The length of the newest snapshot; 0 without one.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Relaxed)
    }

    /// Notes the length of a new snapshot, and the value of [`DataSize::logged_bytes`] when it began.
    pub(super) fn set_snapshot(&self, logged_bytes: u64, bytes: u64) {
        self.logged_bytes_at_snapshot.store(logged_bytes, Relaxed);
        self.snapshot_bytes.store(bytes, Relaxed);
        self.has_refused_entry.store(false, Relaxed);
    }

    pub(super) fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// Computes the limit from the free space and the files of the log. Keeps the old limit after an error.
    pub(super) fn measure_limit(&self, disk: &dyn Disk) {
        let Ok(Files { segments, snapshots, parts }) = Files::list(disk) else { return };
        let names = segments.into_iter().map(segment_name).chain(snapshots.into_iter().map(snapshot_name));
        let used: u64 = names.chain(parts).chain([RESERVE.to_owned()]).filter_map(|name| disk.len(&name).ok()).sum();
        // Two segments, and the margin for updates in both snapshots.
        let other_bytes = self.segment_bytes / 2 * 5;
        let limit = disk.free_bytes().map_or(u64::MAX, |free| (used + free).saturating_sub(other_bytes) / 2);
        // The smallest reserve has space for this much.
        let limit = limit.max(self.segment_bytes / 16 * 3);
        self.limit_bytes.store(limit, Relaxed);
        let old_base = self.update_base_bytes.load(Relaxed);
        self.update_base_bytes.store(limit.max(old_base.min(self.snapshot_bytes() + self.log_bytes())), Relaxed);
    }

    /// Whether the data may grow by `bytes` through a write of this class.
    pub(super) fn can_grow(&self, class: WriteClass, bytes: u64) -> bool {
        let limit = match class {
            WriteClass::Growth => self.limit_bytes(),
            // With a margin, because some updates renew locks.
            WriteClass::Update => self.update_base_bytes.load(Relaxed).saturating_add(self.segment_bytes / 4),
            WriteClass::Expiry | WriteClass::Release | WriteClass::Deletion => return true,
        };
        let fits = self.snapshot_bytes() + self.log_bytes() + bytes <= limit;
        if !fits && bytes > 0 && class == WriteClass::Update && self.snapshot_bytes() + bytes <= limit {
            self.has_refused_entry.store(true, Relaxed);
        }
        fits
    }

    /// Whether the last compaction has left less than one sixteenth of a segment for new data.
    pub(super) fn has_reached_limit(&self) -> bool {
        self.snapshot_bytes() + self.segment_bytes / 16 > self.limit_bytes()
    }

    /// Whether the records have used half of the space below the limit, or a refused entry needs their space. Clients
    /// can use the other half while a compaction runs.
    pub(super) fn wants_snapshot(&self) -> bool {
        let space_bytes = self.limit_bytes().saturating_sub(self.snapshot_bytes());
        self.log_bytes() >= (space_bytes / 2).max(self.segment_bytes / 16) || self.has_refused_entry.load(Relaxed)
    }
}
