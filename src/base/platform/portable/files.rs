//! The space and the cache of files, with nothing but reads, writes and syncs.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

const PIECE_BYTES: usize = 256 << 10;
static ZEROS: [u8; PIECE_BYTES] = [0; _];

pub(crate) fn id_at(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|found| (found.dev(), found.ino()))
}

pub(crate) fn id(file: &File) -> io::Result<(u64, u64)> {
    file.metadata().map(|found| (found.dev(), found.ino()))
}

/// Writes zeros.
pub(crate) fn extend(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let end = offset + len;
    (offset..end).step_by(PIECE_BYTES).try_for_each(|at| {
        let len = (end - at).min(PIECE_BYTES as u64);
        file.write_all_at(&ZEROS[..len as usize], at)
    })
}

/// Reserves only the part after the end of the file. Holes stay.
pub(crate) fn allocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let start = file.metadata()?.len().max(offset);
    extend(file, start, (offset + len).saturating_sub(start))
}

/// Works only for a range that reaches the end of the file. After a crash the file can end at `offset`.
pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let file_len = file.metadata()?.len();
    if offset + len < file_len {
        return Err(ErrorKind::Unsupported.into());
    }
    file.set_len(offset.min(file_len))?;
    file.set_len(file_len)
}

/// The next sync writes the range.
pub(crate) fn begin_writeback(_file: &File, _offset: u64, _len: u64) {}

/// The cache cannot be dropped, so this writes its data to the disk again. It does not if the file is read-only or the
/// disk is full, because the server must still be able to start.
pub(crate) fn match_cache_and_disk(path: &Path) -> io::Result<()> {
    use ErrorKind::{FileTooLarge, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    File::open(path)?.sync_data()?;
    write_again(path).or_else(|error| match error.kind() {
        FileTooLarge | PermissionDenied | QuotaExceeded | ReadOnlyFilesystem | StorageFull => Ok(()),
        _ => Err(error),
    })
}

fn write_again(path: &Path) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    for at in (0..file.metadata()?.len()).step_by(PIECE_BYTES) {
        piece.clear();
        (&file).take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
        // Zeros may be a hole.
        if piece != ZEROS[..piece.len()] {
            file.write_all_at(&piece, at)?;
        }
    }
    file.sync_data()
}

/// APFS copies on write, and has no flag against that.
pub(crate) fn overwrites_in_place(_: &File) -> bool {
    false
}

pub(crate) fn is_on_btrfs(_: &File) -> bool {
    false
}

pub(crate) fn is_on_xfs(_: &File) -> bool {
    false
}

/// Only Linux has a memory limit for which it matters.
pub(crate) fn is_in_memory(_: &File) -> bool {
    false
}

pub(crate) fn file_system_name(_: &Path) -> Option<String> {
    None
}

pub(crate) fn disable_copy_on_write(_: &File) {}

pub(crate) fn btrfs_copies_on_write(_: &File) -> bool {
    false
}

pub(crate) fn unwritten_btrfs_bytes() -> u64 {
    0
}

/// Only btrfs needs it.
pub(crate) fn sync_volume(_: &File) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

pub(crate) fn may_use_reserved_blocks() -> bool {
    false
}
