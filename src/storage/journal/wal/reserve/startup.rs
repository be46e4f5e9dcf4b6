//! What a start does with the reserved files that the last process has left.

use super::reuse::{REUSED_SEGMENT, SECOND_RESERVE, SnapshotFiles};
use crate::storage::journal::wal::disk::{Disk, is_gone, lacks_space};
use crate::storage::journal::wal::files::{
    Files, NEXT, PART, RESERVE, is_snapshot, is_unfinished_snapshot, segment_name, snapshot_name,
};
use crate::storage::journal::wal::manifest::{MANIFEST, Parts};
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::wal::snapshot::complete_len;
use crate::storage::journal::wal::{WalError, log_warning};
use std::io;

/// Whether a log with other data can begin beside the one that `parts` describes, and still have a reserve.
pub(in crate::storage::journal::wal) fn has_space_for_new_log(
    disk: &dyn Disk,
    mut parts: Parts,
    segment_bytes: u64,
) -> bool {
    let needed = segment_bytes / 2;
    let is_long = |name: &str| disk.len(name).is_ok_and(|len| len >= needed);
    let mut files = Files { parts: Vec::new(), ..Files::list(disk).unwrap_or_default() };
    parts.leave_out_newer(&mut files);
    // A start that has failed for lack of space leaves a segment, too. But it has freed the files for snapshots.
    let can_reuse_unfinished_start = files.parts.iter().any(|name| !is_snapshot(name) && is_long(name))
        && reused_snapshot_files(disk, &files, segment_bytes).is_some();
    disk.free_bytes().is_none_or(|free| free >= needed)
        || [NEXT, REUSED_SEGMENT].into_iter().any(is_long)
        || can_reuse_unfinished_start
}

/// If the log reuses its files, keeps the snapshot and the longest segment of an unfinished start, which `files.parts`
/// names. Renames them as if a crash had interrupted a compaction, and takes them out of `files.parts`. Ignores errors.
pub(in crate::storage::journal::wal) fn keep_reusable_files(disk: &dyn Disk, files: &mut Files, segment_bytes: u64) {
    let Some(SnapshotFiles { newest_bytes, .. }) = reused_snapshot_files(disk, files, segment_bytes) else { return };
    let try_keep = |name: &str| {
        if is_snapshot(name.trim_end_matches(PART)) {
            let fits_old_data = disk.len(name).is_ok_and(|len| len >= newest_bytes);
            return fits_old_data && (name.ends_with(PART) || disk.rename(name, &format!("{name}{PART}")).is_ok());
        }
        let is_longer_than_next = disk.len(name).ok() > disk.len(NEXT).ok();
        name.ends_with(PART) || is_longer_than_next && disk.rename(name, NEXT).is_ok()
    };
    files.parts.retain(|name| !(disk.has_one_name(name) && try_keep(name)));
}

/// Removes the unfinished files ([`Files::remove_parts`]), except those whose space the log can use. Then turns off
/// copy-on-write for the files that the log must be able to write on a full disk. With `resumes`, the log continues in
/// its newest segment.
pub(in crate::storage::journal::wal) fn prepare_files(
    disk: &dyn Disk,
    files: &mut Files,
    resumes: bool,
    is_cluster: bool,
) -> Result<(), WalError> {
    keep_reused_segment(disk, files);
    files.remove_parts(disk)?;
    remove_useless_second_reserve(disk, is_cluster);
    let newest = files.segments.last().copied().filter(|_| resumes).map(segment_name);
    let mut names = newest.as_deref().into_iter().chain([MANIFEST, NEXT, RESERVE]);
    names.try_for_each(|name| disk.disable_copy_on_write(name).map_err(WalError::io(name)))
}

/// Reserves the space for the next snapshot, after the log has opened with these `files`.
pub(in crate::storage::journal::wal) fn restore_at_start(disk: &dyn Disk, shared: &WalShared, files: &Files) {
    shared.space.set_has_spare_files(!files.snapshots.is_empty());
    remove_unwritable_reserves(disk);
    super::snapshots::restore_reserve(disk, shared, &shared.space.file.lock(disk));
}

/// Removes the reserves that this user may not write, for example after a start by root, if the disk has space for new
/// ones. Must be called after the log has opened, so that a failed start removes nothing.
fn remove_unwritable_reserves(disk: &dyn Disk) {
    for name in [RESERVE, SECOND_RESERVE] {
        let is_denied = disk.open(name).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
        if is_denied && (disk.free_bytes() < disk.len(name).ok() || disk.remove(name).is_err()) {
            log_warning(&format!("This user may not write {name}. Change its owner: renewals need it on a full disk"));
        }
    }
}

/// Must be called at the start of a single server. If a crash has interrupted a snapshot, its file becomes the reserve
/// again: a new reserve would have no space for the data that are newer than the last snapshot. Ignores errors.
pub(in crate::storage::journal::wal) fn reuse_unfinished_snapshot(
    disk: &dyn Disk,
    files: &mut Files,
    segment_bytes: u64,
) {
    // After a power loss during its renaming, the file can be a finished snapshot under a second name.
    let is_reusable = |part: &String| is_unfinished_snapshot(part) && disk.has_one_name(part);
    let Some(at) = files.parts.iter().position(is_reusable) else { return };
    if !disk.len(RESERVE).is_err_and(|error| is_gone(&error)) || disk.rename(&files.parts[at], RESERVE).is_err() {
        return;
    }
    files.parts.remove(at);
    // A complete snapshot has already freed the space that the reserve after it needs.
    if let Some(len) = complete_len(disk, RESERVE) {
        let old_len = files.snapshots.first().and_then(|index| disk.len(&snapshot_name(*index)).ok()).unwrap_or(0);
        let free_bytes = disk.free_bytes().unwrap_or(0).saturating_sub(segment_bytes / 128);
        let added_bytes = (len.saturating_sub(old_len) + segment_bytes / 10).min(free_bytes);
        if disk.open(RESERVE).and_then(|mut file| file.allocate(len + added_bytes)).is_err() {
            // Without `fallocate` or under a quota, only a new file can get another length.
            let _ = disk.remove(RESERVE);
        }
        disk.update_free_bytes(added_bytes);
    }
}

/// Must be called at the start. Removes the second reserve of a node of a cluster, and one that holds no space of its
/// own. Ignores errors.
fn remove_useless_second_reserve(disk: &dyn Disk, is_cluster: bool) {
    let Ok(mut file) = disk.open(SECOND_RESERVE) else { return };
    // If its other name is that of the reserve, a snapshot would overwrite the previous one.
    let is_usable = !is_cluster && disk.overwrites_in_place() && disk.has_one_name(SECOND_RESERVE);
    // In a copy of the log, the file can be a hole.
    if !is_usable || file.allocate(0).is_err_and(|error| lacks_space(&error)) {
        let _ = disk.remove(SECOND_RESERVE);
    }
}

/// Must be called at the start. Renames [`REUSED_SEGMENT`] to [`NEXT`], which the log erases before it uses it. Ignores
/// errors.
fn keep_reused_segment(disk: &dyn Disk, files: &mut Files) {
    let is_longer = disk.len(REUSED_SEGMENT).ok() > disk.len(NEXT).ok();
    if is_longer && disk.has_one_name(REUSED_SEGMENT) && disk.rename(REUSED_SEGMENT, NEXT).is_ok() {
        files.parts.retain(|part| part != REUSED_SEGMENT);
    }
}

/// The files for the snapshots of a log that is not open; `None` unless that log reuses its files.
fn reused_snapshot_files<'a>(disk: &'a dyn Disk, files: &Files, segment_bytes: u64) -> Option<SnapshotFiles<'a>> {
    let newest_index = files.snapshots.first().copied().unwrap_or(0);
    // The length of a snapshot with padding is unknown here. With 0, the whole file counts as padding.
    let newest_bytes = complete_len(disk, &snapshot_name(newest_index)).unwrap_or(0);
    Some(SnapshotFiles { disk, segment_bytes, newest_index, newest_bytes }).filter(SnapshotFiles::are_reused)
}
