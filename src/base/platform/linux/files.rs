//! The space and the cache of files, and the kinds of file systems.

use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise, posix_fallocate};
use rustix::fs::{
    AtFlags, CWD, IFlags, StatxFlags, fstatfs, ioctl_getflags, ioctl_setflags, major, makedev, minor, statx,
};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The device and the inode of the file at `path`.
pub(crate) fn id_at(path: &Path) -> io::Result<(u64, u64)> {
    find_id(CWD, path, AtFlags::empty()).or_else(|_| fs::metadata(path).map(|found| (found.dev(), found.ino())))
}

/// The same of an open file.
pub(crate) fn id(file: &File) -> io::Result<(u64, u64)> {
    find_id(file, Path::new(""), AtFlags::EMPTY_PATH)
        .or_else(|_| file.metadata().map(|found| (found.dev(), found.ino())))
}

/// Does not ask for the times of the file. Since Linux 6.13, the next write would then change the inode, and the next
/// sync would take longer. Some sandboxes refuse this system call, or leave fields empty.
fn find_id(directory: impl AsFd, path: &Path, flags: AtFlags) -> rustix::io::Result<(u64, u64)> {
    let found = statx(directory, path, flags, StatxFlags::INO)?;
    if found.stx_mask & StatxFlags::INO.bits() == 0 {
        return Err(rustix::io::Errno::NOTSUP);
    }
    Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino))
}

/// Reserves space for a range that starts at the end of the file. Works on each file system.
pub(crate) fn extend(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(posix_fallocate(file, offset.cast_signed(), len.cast_signed())?)
}

/// Reserves space for a range, which may contain data and holes, and may end after the file. Fails with
/// `EOPNOTSUPP` on some file systems.
pub(crate) fn allocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), offset.cast_signed(), len.cast_signed())?)
}

/// Replaces a range by zeros that take no space. The length of the file does not change.
pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(file, flags, offset.cast_signed(), len.cast_signed())?)
}

/// Has later reads return what is on the disk. After a failed sync, the cache can contain other data. No other process
/// may write the file meanwhile.
pub(crate) fn match_cache_and_disk(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    // Only what is on the disk leaves the memory.
    file.sync_data()?;
    Ok(posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?)
}

/// Starts to write a range to the disk, and does not wait for that. The next sync reports any error.
pub(crate) fn begin_writeback(file: &File, offset: u64, len: u64) {
    // `sync_file_range` would need `unsafe`. This advice starts the same writes, and their pages stay in the cache.
    let _ = posix_fadvise(file, offset.cast_signed(), len.cast_signed(), PosixFadviseAdvice::POSIX_FADV_DONTNEED);
}

/// False if writes to an old file on the file system of `file` can need new space.
pub(crate) fn overwrites_in_place(file: &File) -> bool {
    !is_on_btrfs(file)
}

pub(crate) fn is_on_btrfs(file: &File) -> bool {
    has_file_system(file, 0x9123_683e)
}

pub(crate) fn is_on_xfs(file: &File) -> bool {
    has_file_system(file, u32::from_be_bytes(*b"XFSB"))
}

/// Whether the file is on tmpfs or ramfs, and so counts against the memory limit of the process that writes it.
pub(crate) fn is_in_memory(file: &File) -> bool {
    has_file_system(file, 0x0102_1994) || has_file_system(file, 0x8584_58f6)
}

/// The type of the file system of `path`, as `mount` shows it.
pub(crate) fn file_system_name(path: &Path) -> Option<String> {
    let device = fs::metadata(path).ok()?.dev();
    let device = format!("{}:{}", major(device), minor(device));
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some(&device))?;
    Some(mount.split_once(" - ")?.1.split(' ').next()?.to_owned())
}

/// `magic` is a number of statfs(2). The crates lack some of them for musl.
fn has_file_system(file: &File, magic: u32) -> bool {
    fstatfs(file).is_ok_and(|found| found.f_type as u32 == magic)
}

/// Without this call, btrfs needs new space for each write to a block, also to a reserved one. The file must be empty.
pub(crate) fn disable_copy_on_write(file: &File) {
    // Other file systems refuse the flag or ignore it.
    let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
}

/// Whether btrfs needs new space for each write to the file.
pub(crate) fn btrfs_copies_on_write(file: &File) -> bool {
    is_on_btrfs(file) && ioctl_getflags(file).is_ok_and(|flags| !flags.contains(IFlags::NOCOW))
}

/// The data that all btrfs volumes of this machine have only in memory; 0 if this is unknown.
pub(crate) fn unwritten_btrfs_bytes() -> u64 {
    let volumes = fs::read_dir("/sys/fs/btrfs").into_iter().flatten().flatten();
    let texts = volumes.flat_map(|volume| fs::read_to_string(volume.path().join("allocation/data/bytes_may_use")));
    texts.flat_map(|text| text.trim().parse::<u64>()).sum()
}

/// Syncs the whole file system of `file`.
pub(crate) fn sync_volume(file: &File) -> io::Result<()> {
    Ok(nix::unistd::syncfs(file)?)
}

/// Whether this process may use the blocks that a file system reserves for root.
pub(crate) fn may_use_reserved_blocks() -> bool {
    nix::unistd::geteuid().is_root() && fs::read_to_string("/proc/self/uid_map").map_or(true, |map| maps_root(&map))
}

/// Whether the `uid_map` of a user namespace says that its root is the root of the machine. In a rootless container it
/// is another user.
fn maps_root(uid_map: &str) -> bool {
    uid_map.lines().any(|line| line.split_whitespace().take(2).eq(["0", "0"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_of_a_rootless_container_is_another_user() {
        assert!(maps_root("         0          0 4294967295\n"));
        assert!(!maps_root("         0       1000          1\n         1     100000      65536\n"));
    }
}
