//! A file that holds space for the next snapshot. So the log can be compacted, which frees space, even if its segments
//! or other programs have filled the disk.

use super::data_size::DataSize;
use super::reuse::{REUSED_SEGMENT, ReusedSegment, SECOND_RESERVE, SnapshotFiles};
use crate::storage::journal::wal::disk::{Disk, DiskFile, file_size_limit, is_full, is_gone, lacks_space};
use crate::storage::journal::wal::files::{Files, NEXT, RESERVE, is_unfinished_snapshot, remove_unfinished};
use crate::storage::journal::wal::log_warning;
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Creates and enlarges the file [`RESERVE`], and passes it to a snapshot. The log's thread and the thread of a
/// snapshot share it.
pub(super) struct Reserve {
    segment_bytes: u64,
    is_cluster: bool,
    data_size: Arc<DataSize>,
    /// Whether the file grows with the data since the newest snapshot.
    grows: AtomicBool,
    /// Whether the file has shrunk because the disk seemed to have a quota.
    has_shrunk: AtomicBool,
    /// While a snapshot is being written into the file: the length that the file had before.
    taken_bytes: Mutex<Option<u64>>,
    /// Whether that snapshot frees space which the next reserve needs.
    is_freeing: AtomicBool,
    pub(super) reused_segment: ReusedSegment,
}

/// A [`Reserve`] that no other thread changes.
pub(super) struct LockedReserve<'a> {
    disk: &'a dyn Disk,
    reserve: &'a Reserve,
    /// The length of the newest snapshot, or the greatest length that the file may have.
    snapshot_bytes: u64,
    /// The length that the file should have if the data have not grown since that snapshot.
    wanted_bytes: u64,
    /// The length that it should have for the data that may have been added since then.
    grown_bytes: u64,
    /// The free space that a file of more than `wanted_bytes` must leave for segments, large entries and `dump.rdb`.
    free_bytes_min: u64,
    taken_bytes: MutexGuard<'a, Option<u64>>,
}

impl Reserve {
    pub(super) fn new(segment_bytes: u64, is_cluster: bool, data_size: Arc<DataSize>) -> Self {
        Self {
            segment_bytes,
            is_cluster,
            data_size,
            grows: AtomicBool::new(!is_cluster),
            has_shrunk: AtomicBool::new(false),
            taken_bytes: Mutex::new(None),
            is_freeing: AtomicBool::new(false),
            reused_segment: ReusedSegment::default(),
        }
    }

    pub(super) fn lock<'a>(&'a self, disk: &'a dyn Disk) -> LockedReserve<'a> {
        self.locked(disk, self.taken_bytes.lock())
    }

    /// Like [`Reserve::lock`]; `None` while another thread has the lock, or frees space for the next reserve.
    pub(super) fn try_lock<'a>(&'a self, disk: &'a dyn Disk) -> Option<LockedReserve<'a>> {
        Some(self.locked(disk, self.taken_bytes.try_lock().filter(|_| !self.is_freeing.load(Relaxed))?))
    }

    fn locked<'a>(&'a self, disk: &'a dyn Disk, taken_bytes: MutexGuard<'a, Option<u64>>) -> LockedReserve<'a> {
        // A node of a cluster leaves space for a snapshot of the leader instead.
        let limit = if self.is_cluster { self.segment_bytes } else { file_size_limit() };
        let size = &self.data_size;
        let bytes = size.snapshot_bytes();
        let surplus_bytes = (bytes / 4).clamp(self.segment_bytes / 10, self.segment_bytes / 4);
        let growth_bytes = if self.grows.load(Relaxed) { size.growth_reserve_bytes() } else { 0 };
        let length = |growth_bytes| u64::max(bytes + surplus_bytes + growth_bytes, self.segment_bytes / 4).min(limit);
        LockedReserve {
            disk,
            reserve: self,
            snapshot_bytes: bytes.min(limit),
            wanted_bytes: length(0),
            grown_bytes: length(growth_bytes),
            free_bytes_min: size.limit_bytes().saturating_add(self.segment_bytes / 2 * 3),
            taken_bytes,
        }
    }
}

impl LockedReserve<'_> {
    /// Reserves space for the next snapshot, or only the minimum if the disk has no space for one like the last.
    /// Ignores errors, because the next call tries again.
    pub(super) fn restore(&self) {
        if self.is_taken() {
            return;
        }
        let (disk, segment_bytes) = (self.disk, self.reserve.segment_bytes);
        self.snapshot_files().use_second_reserve();
        // In a copy of the log, the file can be a hole that is too large for the disk. That must not count as space.
        if disk.len(RESERVE).is_ok_and(|len| len > self.wanted_bytes)
            && self.allocate(0).is_err_and(|error| lacks_space(&error))
        {
            let _ = disk.truncate(RESERVE, self.wanted_bytes);
        }
        let reserved = match disk.len(RESERVE) {
            Err(error) if !is_gone(&error) => return,
            len => len.ok(),
        };
        // A node of a cluster needs some space for `nodes.conf`.
        let spare = if self.reserve.is_cluster { segment_bytes / 128 } else { 0 };
        let available =
            disk.free_block_bytes().map_or(u64::MAX, |free| free.saturating_sub(spare) + reserved.unwrap_or(0));
        let least = available.min(segment_bytes / 4);
        let mut most = self.wanted_bytes.min(available.saturating_sub(self.second_segment_bytes()));
        if most < self.snapshot_bytes && !self.reserve.is_cluster {
            // A single server can take a short second segment from the reserve. The file system needs some blocks, too.
            most = self.wanted_bytes.min(available.saturating_sub(segment_bytes / 128));
        }
        let allocate = |bytes: u64| match reserved {
            // After an error, the file may hold all the space that was left.
            Some(old) => self.allocate(bytes).inspect_err(|_| drop(disk.truncate(RESERVE, old))),
            None => disk.create(RESERVE, bytes).map(drop),
        };
        // The disk can report more space than the log gets: a few blocks on ext4, and much more with a quota.
        let useful = self.snapshot_bytes.max(least);
        if most < useful || [0, 1, 4, 8].iter().all(|eighths| allocate(most - (most - useful) / 8 * eighths).is_err()) {
            let _ = [0, 1, 8].iter().any(|parts| allocate(least - least / 128 * parts).is_ok());
        }
        self.grow();
    }

    /// Like [`LockedReserve::grow`], but first restores the file if someone has deleted or emptied it.
    pub(super) fn restore_or_grow(&self) {
        let (disk, segment_bytes) = (self.disk, self.reserve.segment_bytes);
        // At a quota of btrfs, the log has removed the file itself.
        if !self.reserve.grows.load(Relaxed) || self.is_taken() || disk.len(RESERVE).is_ok_and(|len| len > 0) {
            return self.grow();
        }
        let has_space = |bytes| disk.free_bytes().is_none_or(|free| free > bytes);
        let (short_bytes, is_large) = (segment_bytes / 4, self.wanted_bytes > 2 * segment_bytes);
        // Without `fallocate`, only a new file can get another length.
        if disk.len(RESERVE).is_ok() && has_space(short_bytes) {
            let _ = disk.remove(RESERVE);
        }
        self.snapshot_files().use_second_reserve();
        // Without `fallocate`, creating a file writes each of its blocks, and replies wait for this thread. So a large
        // reserve begins as a short file. If that file cannot grow, the thread of a snapshot replaces it.
        let began_short = is_large
            && disk.len(RESERVE).is_err_and(|error| is_gone(&error))
            && disk.create(RESERVE, short_bytes).is_ok();
        self.restore();
        if began_short && disk.len(RESERVE).is_ok_and(|len| len == short_bytes) && has_space(self.snapshot_bytes) {
            self.reserve.data_size.request_snapshot();
        }
    }

    /// Adds space for the data that are newer than the last snapshot, as far as the disk has unused space.
    fn grow(&self) {
        self.grow_first();
        if self.reserve.grows.load(Relaxed)
            && let Err(error) = self.grow_second()
        {
            self.shrink_under_quota(&error);
        }
    }

    fn grow_second(&self) -> io::Result<()> {
        let (files, size) = (self.snapshot_files(), &self.reserve.data_size);
        // The estimate can be far too high. The reserve has no space for more growth either.
        let bytes = size.likely_bytes().min(self.snapshot_bytes + 2 * self.reserve.segment_bytes);
        // If the reserve has not grown, the file system may be unable to extend reused files.
        if self.disk.len(RESERVE).is_ok_and(|len| len > self.wanted_bytes) {
            files.create_second_reserve(bytes)?;
        }
        files.resize_second_reserve(bytes, size.estimated_bytes())
    }

    fn grow_first(&self) {
        let (disk, Ok(len)) = (self.disk, self.disk.len(RESERVE)) else { return };
        let unused_bytes = disk.free_bytes().map_or(u64::MAX, |free| free.saturating_sub(self.free_bytes_min));
        let bytes = self.grown_bytes.min(len.saturating_add(unused_bytes));
        if bytes > len.max(self.wanted_bytes)
            && let Err(error) = self.allocate(bytes)
            && lacks_space(&error)
        {
            let _ = disk.truncate(RESERVE, len);
            self.shrink_under_quota(&error);
        }
    }

    fn allocate(&self, len_min: u64) -> io::Result<()> {
        let old_len = self.disk.len(RESERVE)?;
        self.disk.open(RESERVE)?.allocate(len_min)?;
        self.disk.update_free_bytes(len_min.saturating_sub(old_len));
        Ok(())
    }

    pub(super) fn snapshot_files(&self) -> SnapshotFiles<'_> {
        self.reserve.data_size.snapshot_files(self.disk)
    }

    /// See [`SnapshotFiles::reuse_or_remove`].
    pub(super) fn reuse_or_remove(&self, name: &str) -> io::Result<()> {
        self.snapshot_files().reuse_or_remove(name, &self.reserve.reused_segment)
    }

    /// Whether the log should prepare a second segment before it needs one. Two segments can be reused for ever. And on
    /// a small disk a compaction removes all old segments, which the log could otherwise free later.
    pub(super) fn wants_second_segment(&self) -> bool {
        self.disk.len(SECOND_RESERVE).is_ok()
            || self.snapshot_files().are_reused()
            || self.snapshot_bytes > 0 && self.is_disk_small()
    }

    /// Whether a snapshot is being written into the file.
    pub(super) fn is_taken(&self) -> bool {
        self.taken_bytes.is_some()
    }

    /// If `error` says that the log got no space, but the disk reports some, there is a quota of unknown size.
    /// The file then shrinks to `wanted_bytes` and stops growing, and the log removes the second reserve. Returns
    /// whether that freed space. On btrfs the file can be missing until the writer calls [`LockedReserve::restore`].
    pub(super) fn shrink_under_quota(&self, error: &io::Error) -> bool {
        if !lacks_space(error) || self.disk.free_bytes().is_some_and(|free| free < 4 * self.reserve.segment_bytes) {
            return false;
        }
        // Another program may have filled the disk only for a moment.
        let may_be_temporary = error.kind() == io::ErrorKind::StorageFull
            && self.disk.overwrites_in_place()
            && !self.reserve.has_shrunk.swap(true, Relaxed);
        if !may_be_temporary && self.reserve.grows.swap(false, Relaxed) {
            log_warning(&format!("The disk seems to have a quota: {error}. The reserve stays small until a restart"));
        }
        let disk = self.disk;
        let replace = |error| remove_at_quota(disk, error).map(|()| drop(disk.create(RESERVE, self.wanted_bytes)));
        let had_second = disk.remove(SECOND_RESERVE).is_ok();
        let has_grown = disk.len(RESERVE).is_ok_and(|len| len > self.wanted_bytes);
        has_grown && disk.truncate(RESERVE, self.wanted_bytes).or_else(replace).is_ok() || had_second
    }

    /// Frees `bytes` of the reserve if the rest has space for a snapshot like the last. Returns whether it did.
    pub(super) fn free_surplus(&self, bytes: u64) -> bool {
        let rest = self.disk.len(RESERVE).map_or(0, |len| len.saturating_sub(bytes));
        self.snapshot_bytes > 0 && rest > self.snapshot_bytes && self.disk.truncate(RESERVE, rest).is_ok()
    }

    /// The space that the reserve must leave: a compaction frees a segment only after the next one has begun.
    fn second_segment_bytes(&self) -> u64 {
        let has_second = [REUSED_SEGMENT, NEXT].iter().any(|name| self.disk.len(name).is_ok())
            || Files::list(self.disk).is_ok_and(|it| it.segments.len() > 1);
        if has_second { 0 } else { self.reserve.segment_bytes / 2 }
    }

    /// Whether the disk lacks space for the reserve, for `dump.rdb` and for the log until the next compaction.
    pub(super) fn is_disk_small(&self) -> bool {
        let missing = self.wanted_bytes.saturating_sub(self.disk.len(RESERVE).unwrap_or(0));
        let needed = missing + 2 * self.snapshot_bytes + 4 * self.reserve.segment_bytes;
        self.disk.free_bytes().is_some_and(|free| free < needed)
    }

    /// Opens the file `part` for a snapshot. It gets the reserved space, if there is any.
    pub(super) fn take(&mut self, part: &str) -> io::Result<Box<dyn DiskFile>> {
        let disk = self.disk;
        // The log could not remove these files earlier.
        for old in disk.list()?.iter().filter(|name| is_unfinished_snapshot(name)) {
            remove_unfinished(disk, old)?;
        }
        if self.snapshot_files().padded_bytes().is_some() {
            // The file may be an old snapshot. After a power loss, it must not have that name and new contents.
            disk.sync_directory()?;
        }
        // Opened first, so that the file keeps its name after an error.
        let renamed = disk
            .open(RESERVE)
            .and_then(|file| rename_on_full_disk(disk, RESERVE, part, self.reserve.segment_bytes).map(|()| file));
        let file = renamed.or_else(|_| disk.create(part, 0))?;
        *self.taken_bytes = Some(disk.len(part).unwrap_or(0));
        Ok(file)
    }

    /// Must be called before the snapshot frees the unused part of its file. On a single server, [`Reserve::try_lock`]
    /// then fails until [`LockedReserve::give_back`], so that the writer prepares no segment in this space.
    pub(super) fn begin_freeing(&self) {
        self.reserve.is_freeing.store(!self.reserve.is_cluster, Relaxed);
    }

    /// Must be called when the snapshot has ended. If the file `part` still exists, it becomes the reserve again, so
    /// that no other program gets its space.
    pub(super) fn give_back(&mut self, part: &str) {
        self.reserve.is_freeing.store(false, Relaxed);
        let bytes_max = if self.snapshot_files().are_reused() { u64::MAX } else { self.grown_bytes };
        let kept_bytes = self.taken_bytes.take().unwrap_or(0).clamp(self.wanted_bytes, bytes_max);
        let (disk, Ok(len)) = (self.disk, self.disk.len(part)) else { return };
        let fits = len <= kept_bytes || disk.truncate(part, kept_bytes).is_ok();
        if !fits || len < disk.len(RESERVE).unwrap_or(0) || disk.rename(part, RESERVE).is_err() {
            // The file is still open, so its removal alone would free no space. After an error, the next snapshot or
            // the next start removes it.
            let _ = disk.truncate(part, 0);
            let _ = disk.remove(part);
        }
    }
}

/// Whether the minimum is reserved, or a snapshot is being written into it.
pub(in crate::storage::journal::wal) fn has_reserve(disk: &dyn Disk, segment_bytes: u64) -> bool {
    disk.len(RESERVE).is_ok_and(|len| len >= segment_bytes / 4)
        || disk.list().is_ok_and(|names| names.iter().any(|name| is_unfinished_snapshot(name)))
}

/// Removes the reserve if a quota has caused `error`; otherwise returns `error`. At its quota, btrfs refuses to
/// overwrite or truncate a file, but allows its removal.
pub(in crate::storage::journal::wal) fn remove_at_quota(disk: &dyn Disk, error: io::Error) -> io::Result<()> {
    if error.kind() != io::ErrorKind::QuotaExceeded || disk.remove(RESERVE).is_err() {
        return Err(error);
    }
    log_warning(&format!("The quota is used up. {RESERVE} is removed, and created again if there is space for it"));
    Ok(())
}

/// Renames a file. A longer name can need another block for the directory, for example on XFS. If the disk has none,
/// frees a small part of the reserve: its end, which a small snapshot does not need.
pub(in crate::storage::journal::wal) fn rename_on_full_disk(
    disk: &dyn Disk,
    from: &str,
    to: &str,
    segment_bytes: u64,
) -> io::Result<()> {
    let piece_bytes = segment_bytes / 128;
    let mut renamed = disk.rename(from, to);
    // Several times, because another program may take the freed space.
    for piece in 1..=8 {
        let free_piece = || {
            let offset = disk.len(RESERVE)?.saturating_sub(piece * piece_bytes);
            disk.open(RESERVE)?.punch_hole(offset, piece * piece_bytes)
        };
        if !renamed.as_ref().is_err_and(is_full) || free_piece().is_err() {
            break;
        }
        renamed = disk.rename(from, to);
    }
    renamed
}
