//! How much space this process can really get. ext4, XFS and btrfs each report it in their own way.

use super::btrfs::split_allocation;
use crate::base::platform::files;
use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use rustix::fs::fstatvfs;
use std::fs::File;
use std::io;
use std::sync::LazyLock;

/// Whether this process may use the blocks that a file system reserves for root.
static MAY_USE_RESERVED_BLOCKS: LazyLock<bool> = LazyLock::new(files::may_use_reserved_blocks);

/// Reserves space for `len` bytes in an empty file, so that writing them cannot fail because the disk is full.
pub(super) fn reserve(file: &File, len: u64) -> io::Result<()> {
    if is_known_to_lack(file, len) {
        return Err(Errno::ENOSPC.into());
    }
    files::disable_copy_on_write(file);
    split_allocation(file, 0, len).try_for_each(|(offset, len)| files::extend(file, offset, len))
}

/// Whether the file system of `file` reports less than `bytes` free bytes. Checked before space is reserved, because
/// ext4 allocates all free space before it reports that this is too little. Other programs would find the disk full.
pub(super) fn is_known_to_lack(file: &File, bytes: u64) -> bool {
    free_bytes(file).is_some_and(|free| free < bytes)
}

/// Free bytes of the file system of `file`; `None` if it does not report them.
pub(super) fn free_bytes(file: &File) -> Option<u64> {
    let system = fstatvfs(file).ok()?;
    // ext4 keeps 2% of its blocks, up to 4,096, even from root.
    let root_blocks = system.f_bfree.saturating_sub((system.f_blocks / 50).min(4096));
    // On btrfs these blocks are for metadata, so no file can get them.
    let has_root_blocks = *MAY_USE_RESERVED_BLOCKS && !files::is_on_btrfs(file);
    let blocks = system.f_bavail.max(if has_root_blocks { root_blocks } else { 0 });
    (system.f_blocks > 0).then(|| bytes_of_free_blocks(blocks, system.f_frsize))
}

/// A full XFS reports a negative number of `blocks` while another program asks for space.
fn bytes_of_free_blocks(blocks: u64, block_bytes: u64) -> u64 {
    // Callers add the lengths of files to the result.
    if blocks.cast_signed() < 0 { 0 } else { blocks.saturating_mul(block_bytes).min(u64::MAX / 2) }
}

/// The offset at which writes of this process fail (`ulimit -f`), even in a file that is longer.
pub(in crate::storage::journal::wal) fn file_size_limit() -> u64 {
    getrlimit(Resource::RLIMIT_FSIZE).map_or(u64::MAX, |(soft, _)| soft)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_number_of_free_blocks_means_a_full_disk() {
        assert_eq!([-32, 0, 2].map(|blocks: i64| bytes_of_free_blocks(blocks.cast_unsigned(), 4096)), [0, 0, 8192]);
    }
}
