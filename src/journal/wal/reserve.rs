//! A file that holds space for the next snapshot. So the log can be compacted, which frees space, even if its segments
//! or other programs have filled the disk.

use super::disk::{Disk, file_size_limit, is_full, is_gone};
use super::files::{Files, NEXT, PART, has_length, is_snapshot};
use super::shared::Shared;
use std::io;

pub(super) const RESERVE: &str = "holdfast.reserve";

/// Space for a snapshot a little larger than the last.
fn reserve_bytes(segment_bytes: u64, snapshot_bytes: u64) -> u64 {
    (snapshot_bytes + snapshot_bytes.min(segment_bytes) / 4).max(segment_bytes / 4)
}

/// The length that the reserve should have. A node of a cluster leaves space for a snapshot of the leader instead.
fn wanted_bytes(shared: &Shared) -> u64 {
    let limit = if shared.is_cluster() { shared.segment_bytes() } else { file_size_limit() };
    reserve_bytes(shared.segment_bytes(), shared.snapshot_bytes()).min(limit)
}

/// Reserves up to `segment_bytes`, unless some space is reserved already. Returns false if the disk has no space for
/// that: the next snapshot must find it.
pub(super) fn reserve_space(disk: &dyn Disk, segment_bytes: u64, snapshot_bytes: u64) -> bool {
    let bytes = reserve_bytes(segment_bytes, snapshot_bytes).min(segment_bytes);
    let names = disk.list().unwrap_or_default();
    if names.iter().any(|name| name == RESERVE) {
        return disk.open(RESERVE).and_then(|mut file| file.fill_holes()).is_ok();
    }
    // A snapshot that is being written has taken the space.
    names.iter().any(|name| is_unfinished_snapshot(name)) || disk.create(RESERVE, bytes).is_ok()
}

/// Whether a file is missing or has less than `bytes`; false if the process cannot read it now.
fn is_shorter(disk: &dyn Disk, name: &str, bytes: u64) -> bool {
    disk.read_at(name, bytes - 1, 1).map_or_else(|error| is_gone(&error), |last| last.is_empty())
}

/// Whether a single server needs more than the minimum reserve, and lacks it.
fn must_enlarge(disk: &dyn Disk, shared: &Shared) -> bool {
    let least = shared.segment_bytes() / 4;
    let enough = shared.snapshot_bytes().max(least + 1);
    !shared.is_cluster() && wanted_bytes(shared) > least && is_shorter(disk, RESERVE, enough)
}

/// Whether [`enlarge_reserve`] would leave too little space for `dump.rdb` and for the log until the next compaction.
pub(super) fn would_fill_disk(disk: &dyn Disk, shared: &Shared) -> bool {
    let needed = wanted_bytes(shared) + 2 * (shared.snapshot_bytes() + shared.segment_bytes());
    must_enlarge(disk, shared) && disk.free_bytes().is_some_and(|free| free < needed)
}

/// On a single server, reserves space for a snapshot as large as the last, if the disk has it.
/// [`reserve_space`] must follow, because an error can remove the old reserve.
pub(super) fn enlarge_reserve(disk: &dyn Disk, shared: &Shared) {
    if !must_enlarge(disk, shared) {
        return;
    }
    let (least, wanted) = (shared.segment_bytes() / 4, wanted_bytes(shared));
    let reserved = if has_length(disk, RESERVE, least) { least } else { 0 };
    // A compaction frees a segment only after the next one has begun.
    let has_second_segment = has_length(disk, NEXT, 1) || Files::list(disk).is_ok_and(|files| files.segments.len() > 1);
    let for_segment = if has_second_segment { 0 } else { shared.segment_bytes() / 2 };
    let bytes = disk.free_bytes().map_or(wanted, |free| wanted.min((free + reserved).saturating_sub(for_segment)));
    if bytes >= shared.snapshot_bytes().max(least + 1) {
        // A new file, because a snapshot may begin in the old one. After an error, the next segment causes a retry.
        let part = RESERVE.to_owned() + PART;
        let _ = disk.remove(RESERVE);
        let _ = disk.create(&part, bytes).and_then(|_| disk.rename(&part, RESERVE)).or_else(|_| disk.remove(&part));
    }
}

/// Makes the unfinished snapshot `part` the reserve again, so that no other program gets its space. Removes it if it is
/// too short for that.
pub(super) fn reuse_as_reserve(disk: &dyn Disk, shared: &Shared, part: &str) -> io::Result<()> {
    let bytes = wanted_bytes(shared);
    let fits = !has_length(disk, part, bytes + 1) || disk.truncate(part, bytes).is_ok();
    if fits && !is_shorter(disk, part, shared.segment_bytes() / 4) && disk.rename(part, RESERVE).is_ok() {
        return Ok(());
    }
    // The file is still open, so its removal alone would free no space for a new reserve.
    let truncated = disk.truncate(part, 0);
    disk.remove(part).and(truncated)
}

pub(super) fn is_unfinished_snapshot(name: &str) -> bool {
    name.strip_suffix(PART).is_some_and(is_snapshot)
}

/// Renames a file. A longer name can need another block for the directory, for example on XFS. If the disk has none,
/// frees a small part of the space that [`reserve_space`] has reserved.
pub(super) fn rename_on_full_disk(disk: &dyn Disk, from: &str, to: &str, segment_bytes: u64) -> io::Result<()> {
    let piece_bytes = segment_bytes / 128;
    let mut renamed = disk.rename(from, to);
    // Several times, because another program may take the freed space.
    for piece in 1..=8 {
        let free_piece = || disk.open(RESERVE)?.punch_hole(segment_bytes / 4 - piece * piece_bytes, piece_bytes);
        if !renamed.as_ref().is_err_and(is_full) || free_piece().is_err() {
            break;
        }
        renamed = disk.rename(from, to);
    }
    renamed
}
