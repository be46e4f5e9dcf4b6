//! The space of snapshots: a new one takes the reserve, and the files that it replaces become the next reserve.

use super::data_size::Totals;
use super::file::LockedReserve;
use super::reuse::SECOND_RESERVE;
use crate::storage::journal::wal::disk::{Disk, DiskFile};
use crate::storage::journal::wal::files::{Discard, Files, PADDING_MAGIC, keep_snapshots, snapshot_name};
use crate::storage::journal::wal::log_warning;
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::wal::snapshot::{SoundSnapshot, check_snapshot};
use std::io;
use std::sync::Arc;

/// The space of a snapshot that is being written into the file `part`. The methods are in the order of their use.
pub(in crate::storage::journal::wal) struct SnapshotSpace {
    disk: Arc<dyn Disk>,
    shared: Arc<WalShared>,
    /// The totals when the snapshot began.
    totals: Totals,
    has_padding: bool,
}

impl SnapshotSpace {
    /// Does not use the disk.
    pub(in crate::storage::journal::wal) fn new(disk: Arc<dyn Disk>, shared: Arc<WalShared>) -> Self {
        Self { totals: shared.space.data_size.totals(), disk, shared, has_padding: false }
    }

    /// Opens the file. It gets the reserved space, if there is any.
    pub(in crate::storage::journal::wal) fn take(&self, part: &str) -> io::Result<Box<dyn DiskFile>> {
        self.lock_reserve().take(part)
    }

    /// Frees all space that a recovery does not need, because the snapshot does not fit otherwise.
    pub(in crate::storage::journal::wal) fn remove_spare_files(&self) -> io::Result<()> {
        remove_spare_files(&*self.disk, &self.shared)
    }

    /// Frees the space after the `written` bytes of a complete snapshot, or keeps it as padding.
    pub(in crate::storage::journal::wal) fn trim(
        &mut self,
        file: &mut dyn DiskFile,
        part: &str,
        written: u64,
    ) -> io::Result<()> {
        self.lock_reserve().begin_freeing();
        let padded_bytes = self.add_padding(file, part, written);
        self.has_padding = padded_bytes.is_some();
        self.disk.truncate(part, padded_bytes.unwrap_or(written))
    }

    /// Fails if the disk has no space for two snapshots of `bytes`.
    pub(in crate::storage::journal::wal) fn check_capacity(&self, bytes: u64) -> io::Result<()> {
        self.shared.space.data_size.check_capacity(&*self.disk, bytes)
    }

    /// Gives the file its final `name`.
    pub(in crate::storage::journal::wal) fn rename(&self, part: &str, name: &str) -> io::Result<()> {
        let disk = &self.disk;
        // If files are reused, the replaced snapshot must become the reserve, as an unfinished file does.
        let keeps_old = self.has_padding && disk.len(SECOND_RESERVE).is_err() && disk.has_one_name(name);
        if !keeps_old || disk.exchange(part, name).is_err() {
            disk.rename(part, name)?;
        }
        Ok(())
    }

    /// A recovery begins with this snapshot now. It has `bytes`, and replaces the records up to `index`.
    pub(in crate::storage::journal::wal) fn note_published(&self, index: u64, bytes: u64) {
        self.shared.space.data_size.set_snapshot(index, bytes, self.totals);
        if !self.shared.is_used_at_restart() {
            // Clients could fill the disk before the writer measures it.
            self.shared.space.data_size.measure_limit(&*self.disk);
        }
    }

    /// Ends what [`SnapshotSpace::take`] began, and reserves the space for the next snapshot.
    pub(in crate::storage::journal::wal) fn give_back(&self, part: &str, is_published: bool) {
        // While writes are refused, this lock prevents that a segment takes the space of the removed files.
        let mut reserve = self.lock_reserve();
        reserve.give_back(part);
        if is_published {
            keep_snapshots(&*self.disk, 2, &|name| reserve.reuse_or_remove(name)).unwrap_or_else(warn_of_old_files);
            self.shared.space.set_has_spare_files(true);
        }
        restore_reserve(&*self.disk, &self.shared, &reserve);
        if is_published {
            self.shared.space.data_size.measure_limit(&*self.disk);
        }
    }

    fn lock_reserve(&self) -> LockedReserve<'_> {
        self.shared.space.file.lock(&*self.disk)
    }

    /// If the log reuses its files, marks the rest of this one as padding. Returns the length that it must get then.
    fn add_padding(&self, file: &mut dyn DiskFile, part: &str, written: u64) -> Option<u64> {
        let len = self.disk.len(part).ok().filter(|_| !self.shared.is_cluster())?;
        let bytes = written + PADDING_MAGIC.len() as u64;
        let padded_bytes =
            self.shared.space.data_size.snapshot_files(&*self.disk).new_padded_bytes(bytes, len)?.max(bytes);
        file.write_at(&PADDING_MAGIC, written).ok()?;
        Some(if file.allocate(padded_bytes).is_ok() { padded_bytes } else { len.clamp(bytes, padded_bytes) })
    }
}

/// Frees space on a node that has none for a snapshot of the leader.
pub(in crate::storage::journal::wal) fn free_space_for_download(disk: &dyn Disk, shared: &WalShared) {
    // This node takes no entries, so no compaction would remove these files.
    if shared.space.has_spare_files() {
        // Only one attempt, because it reads the whole snapshot.
        shared.space.set_has_spare_files(false);
        remove_spare_files(disk, shared).unwrap_or_else(warn_of_old_files);
    }
}

/// Frees all space that a recovery does not need, because a new snapshot does not fit otherwise.
fn remove_spare_files(disk: &dyn Disk, shared: &WalShared) -> io::Result<()> {
    // Often there is none.
    let _ = disk.remove(SECOND_RESERVE);
    let Some(newest) = keep_newest_snapshot(disk, shared, &|name| disk.remove(name))? else { return Ok(()) };
    let name = snapshot_name(newest.index);
    if disk.len(&name)? > newest.bytes { disk.truncate(&name, newest.bytes) } else { Ok(()) }
}

/// Discards all but the newest snapshot and the log since then, if that snapshot is sound. Returns it then.
fn keep_newest_snapshot(
    disk: &dyn Disk,
    shared: &WalShared,
    discard: Discard<'_>,
) -> io::Result<Option<SoundSnapshot>> {
    let newest = Files::list(disk)?.snapshots.first().and_then(|index| check_snapshot(disk, *index).ok());
    if newest.is_some() {
        keep_snapshots(disk, 1, discard)?;
        shared.space.set_has_spare_files(false);
    }
    Ok(newest)
}

/// Restores the reserve. On a small or full disk, first discards the files that only a damaged snapshot would need.
pub(super) fn restore_reserve(disk: &dyn Disk, shared: &WalShared, reserve: &LockedReserve<'_>) {
    // A node of a cluster removes them only on a full disk, because Raft waits while the removal reads the snapshot.
    let needs_space = || !shared.is_cluster() && (reserve.is_disk_small() || reserve.snapshot_files().are_reused());
    if shared.space.has_spare_files()
        && (shared.space.refuses_writes() || needs_space())
        && let Err(error) = keep_newest_snapshot(disk, shared, &|name| reserve.reuse_or_remove(name))
    {
        warn_of_old_files(error);
    }
    reserve.restore();
}

fn warn_of_old_files(error: io::Error) {
    log_warning(&format!("Cannot remove old journal files: {error}"));
}
