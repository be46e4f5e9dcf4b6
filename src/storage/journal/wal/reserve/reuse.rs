//! On a nearly full disk, a single server reuses its files instead of removing them and creating new ones.
//!
//! The log may never get freed space back: another program can keep writing, and ext4 first refills the blocks that it
//! keeps for root. Two segments and two files for snapshots let the log continue without any new space.
//!
//! A *reserve* is a file that holds the space for the next snapshot, which is written into it.
//!
//! 1. While the disk has much space, the log keeps [`SECOND_RESERVE`] and a second segment.
//! 2. On a nearly full disk, a new snapshot is not cut to its length. It keeps the rest of its file as *padding*. That
//!    has used up the reserve, so the log renames the second one to take its place.
//! 3. From then on, the two files alternate: after each compaction, the old snapshot is renamed to be the reserve. In
//!    the same way, an old segment is erased and used as the next one.
//!
//! If the data do not fit into these files, the log frees them, as it does on a volume that never had space for them.

use crate::storage::journal::wal::disk::{Disk, PreparedSegment, SYNC_INTERVAL_BYTES, file_size_limit};
use crate::storage::journal::wal::files::{NEXT, RESERVE, is_snapshot, is_unfinished_snapshot, snapshot_name};
use parking_lot::Mutex;
use std::io;

/// Holds space for the snapshot after the next one.
pub(super) const SECOND_RESERVE: &str = "holdfast.reserve2";

/// An old segment that will become [`NEXT`].
pub(super) const REUSED_SEGMENT: &str = "holdfast.reused.part";

/// The two files that a single server has for its next two snapshots. The first is the reserve. The second is the
/// second reserve, or else the newest snapshot if that has padding.
pub(super) struct SnapshotFiles<'a> {
    pub(super) disk: &'a dyn Disk,
    pub(super) segment_bytes: u64,
    pub(super) newest_index: u64,
    /// The length of the newest snapshot without its padding.
    pub(super) newest_bytes: u64,
}

impl SnapshotFiles<'_> {
    /// Whether the log reuses its files now.
    pub(super) fn are_reused(&self) -> bool {
        self.reused_second_bytes().is_some()
    }

    /// The length of the second file; `None` if there is none, or the disk has much space.
    fn reused_second_bytes(&self) -> Option<u64> {
        match self.disk.len(SECOND_RESERVE) {
            Ok(len) => self.is_nearly_full(len).then_some(len),
            // Usually the padding ends earlier, because the log creates a second reserve.
            Err(_) => self.padded_bytes().filter(|len| !self.has_much_space(2 * (len + self.segment_bytes))),
        }
    }

    /// The length of the newest snapshot with its padding; `None` without padding.
    pub(super) fn padded_bytes(&self) -> Option<u64> {
        let len = self.disk.len(&snapshot_name(self.newest_index)).ok()?;
        (len > self.newest_bytes && self.disk.overwrites_in_place()).then_some(len)
    }

    fn free_bytes(&self) -> u64 {
        self.disk.free_bytes().unwrap_or(u64::MAX)
    }

    /// Whether the log could lack space for new segments, and for new snapshots of `file_bytes`.
    fn is_nearly_full(&self, file_bytes: u64) -> bool {
        self.free_bytes() < 2 * self.segment_bytes + 2 * file_bytes
    }

    /// Whether a second reserve of `file_bytes` and the usual segments would not make the disk nearly full.
    fn has_much_space(&self, file_bytes: u64) -> bool {
        self.free_bytes() >= 6 * self.segment_bytes + 3 * file_bytes
    }

    /// The length of a file in which data of `bytes` can grow until the log refuses new data, and then by their margin.
    fn file_bytes_for(&self, bytes: u64) -> u64 {
        (bytes + self.segment_bytes / 2).min(file_size_limit())
    }

    /// The size of the data that fit into both files; `None` unless the files are reused.
    pub(super) fn capacity_bytes(&self) -> Option<u64> {
        let second_bytes = self.reused_second_bytes()?;
        let first = self.disk.list().ok()?.into_iter().find(|name| name == RESERVE || is_unfinished_snapshot(name))?;
        Some(self.disk.len(&first).ok()?.min(second_bytes) + self.free_bytes() / 2)
    }

    /// The length with padding for a new snapshot of `bytes`, whose file has `len` bytes. `None` if it gets no padding.
    pub(super) fn new_padded_bytes(&self, bytes: u64, len: u64) -> Option<u64> {
        let capacity_bytes = self.reused_second_bytes()?.min(len) + self.free_bytes() / 2;
        (bytes <= capacity_bytes).then(|| self.file_bytes_for(bytes).min(len + self.free_bytes() / 2))
    }

    /// Creates the second reserve for data of `bytes`, if it is missing and the disk has much space.
    pub(super) fn create_second_reserve(&self, bytes: u64) -> io::Result<()> {
        let (disk, file_bytes) = (self.disk, self.file_bytes_for(bytes));
        let is_useful = || disk.free_bytes().is_some() && disk.overwrites_in_place();
        if disk.len(SECOND_RESERVE).is_err() && self.has_much_space(file_bytes) && is_useful() {
            disk.create(SECOND_RESERVE, file_bytes)?;
        }
        Ok(())
    }

    /// Adapts the second reserve to data of probably `likely_bytes`, and of at most `bytes_max`.
    pub(super) fn resize_second_reserve(&self, likely_bytes: u64, bytes_max: u64) -> io::Result<()> {
        let (disk, file_bytes) = (self.disk, self.file_bytes_for(likely_bytes));
        match disk.len(SECOND_RESERVE) {
            Ok(len) if len < file_bytes && !self.is_nearly_full(file_bytes) => {
                disk.open(SECOND_RESERVE)?.allocate(file_bytes)
            }
            Ok(len) if len > 2 * self.file_bytes_for(bytes_max) => {
                disk.truncate(SECOND_RESERVE, self.file_bytes_for(bytes_max))
            }
            _ => Ok(()),
        }
    }

    /// If the reserve is missing, renames the second one to take its place, unless the log still needs both files.
    /// Ignores errors, because the caller then creates a reserve.
    pub(super) fn use_second_reserve(&self) {
        let (Err(_), Ok(len)) = (self.disk.len(RESERVE), self.disk.len(SECOND_RESERVE)) else { return };
        if self.padded_bytes().is_some() || self.is_nearly_full(len) || len < self.newest_bytes {
            let _ = self.disk.rename(SECOND_RESERVE, RESERVE);
        }
    }

    /// Removes a snapshot or segment that no recovery needs, unless the log can reuse it. The caller must have locked
    /// the reserve, and no snapshot may be in progress.
    pub(super) fn reuse_or_remove(&self, name: &str, segment: &ReusedSegment) -> io::Result<()> {
        let disk = self.disk;
        let (len, reserve_bytes) = (disk.len(name).unwrap_or(0), disk.len(RESERVE).ok());
        // After a snapshot that did not fit into the second file, the next reserve needs all space that can be freed.
        let may_keep = self.are_reused() && (reserve_bytes.is_some() || self.padded_bytes().is_some());
        if !may_keep || !disk.has_one_name(name) {
            return disk.remove(name);
        }
        let bytes_min = self.segment_bytes / 2;
        match is_snapshot(name) {
            true if disk.len(SECOND_RESERVE).is_err() && Some(len) > reserve_bytes => {
                disk.rename(name, RESERVE).or_else(|_| disk.remove(name))
            }
            false if len >= bytes_min && disk.len(NEXT).unwrap_or(0) < bytes_min => {
                segment.erase_or_remove(disk, name, self.segment_bytes)
            }
            _ => disk.remove(name),
        }
    }
}

/// Passes the file [`REUSED_SEGMENT`] and its length from the thread of a snapshot to the log's thread, once the file
/// has only zeros. So the log's thread does not have to write them.
#[derive(Default)]
pub(super) struct ReusedSegment(Mutex<Option<PreparedSegment>>);

impl ReusedSegment {
    /// Renames and erases the old segment `name`. Removes it if that fails, or if an erased segment is still waiting.
    fn erase_or_remove(&self, disk: &dyn Disk, name: &str, bytes_max: u64) -> io::Result<()> {
        if self.0.lock().is_some() || disk.rename(name, REUSED_SEGMENT).is_err() {
            return disk.remove(name);
        }
        let Ok(erased) = erase_file(disk, REUSED_SEGMENT, bytes_max) else { return disk.remove(REUSED_SEGMENT) };
        *self.0.lock() = Some(erased);
        Ok(())
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Renames the file to [`NEXT`], and returns it. Removes it instead if it is not longer than `prepared_bytes`.
    pub(super) fn take(&self, disk: &dyn Disk, prepared_bytes: u64) -> Option<PreparedSegment> {
        // Locked until the file has lost its name, so that no other segment gets this name earlier.
        let mut erased = self.0.lock();
        let (file, len) = erased.as_ref()?;
        if *len > prepared_bytes && disk.has(REUSED_SEGMENT, &**file).ok()? {
            disk.rename(REUSED_SEGMENT, NEXT).ok()?;
            return erased.take();
        }
        let _ = disk.remove(REUSED_SEGMENT);
        *erased = None;
        None
    }
}

/// Shortens a file to `bytes_max`, and replaces its contents by durable zeros. Returns the file and its length.
pub(in crate::storage::journal::wal) fn erase_file(
    disk: &dyn Disk,
    name: &str,
    bytes_max: u64,
) -> io::Result<PreparedSegment> {
    // Otherwise the zeros could have the file's previous name after a power loss.
    disk.sync_directory()?;
    if disk.len(name)? > bytes_max {
        disk.truncate(name, bytes_max)?;
    }
    let (mut file, len) = (disk.open(name)?, disk.len(name)?);
    for start in (0..len).step_by(SYNC_INTERVAL_BYTES as usize) {
        file.write_zeros(start, len.min(start + SYNC_INTERVAL_BYTES))?;
        file.sync()?;
    }
    Ok((file, len))
}
