//! The operations of the file system that the log needs. They are a trait, so that tests can simulate a disk that
//! fails.

mod btrfs;
mod removal;

use super::manifest::MANIFEST;
use crate::base::platform::files;
use btrfs::split_allocation;
use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use parking_lot::Mutex;
use rustix::fs::{CWD, RenameFlags, fstatvfs, renameat_with};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

/// Empty files that keep inodes for a snapshot and a second segment, which a new log lacks.
pub(super) const SPARE_FILES: [&str; 2] = ["holdfast.spare1", "holdfast.spare2"];

/// A thread that writes a large file syncs it after this many bytes. So a sync of the log never waits for all of it.
pub(super) const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// A file for a segment, and the bytes reserved for it.
pub(super) type PreparedSegment = (Box<dyn DiskFile>, u64);

/// Whether this process may use the blocks that a file system reserves for root.
static MAY_USE_RESERVED_BLOCKS: LazyLock<bool> = LazyLock::new(files::may_use_reserved_blocks);

/// A file that is open for reading.
pub(super) trait ReadableFile: Read + Seek {}

impl<T: Read + Seek> ReadableFile for T {}

/// A directory. Written data are durable after [`DiskFile::sync`]; created, renamed and removed files after
/// [`Disk::sync_directory`].
pub(super) trait Disk: Send + Sync {
    /// The names of all files.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates a file of `len` zeros, whose space is reserved. Replaces an existing one. After an error there is none.
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>>;
    /// Opens an existing file for writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;
    /// The length of a file. Needs no file descriptor.
    fn len(&self, name: &str) -> io::Result<u64>;
    /// Whether `file` still has this name.
    fn has(&self, name: &str, file: &dyn DiskFile) -> io::Result<bool>;
    /// Opens a file for reading.
    fn read(&self, name: &str) -> io::Result<Box<dyn ReadableFile>>;
    /// Has later calls read the disk, not what the operating system keeps in memory. After a failed sync both differ.
    fn drop_cache(&self, name: &str) -> io::Result<()>;
    /// Reads up to `length` bytes at `offset`; fewer at the end of the file.
    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;
    /// Truncates a file to `len` bytes, and syncs it.
    fn truncate(&self, name: &str, len: u64) -> io::Result<()>;
    /// Renames a file. Replaces an existing one with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Swaps the names of two files. Some file systems cannot do this.
    fn exchange(&self, first: &str, second: &str) -> io::Result<()>;
    /// Whether this is a regular file without other names. A backup with hard links, or a power loss during a renaming,
    /// can give it a second name.
    fn has_one_name(&self, name: &str) -> bool;
    /// False if writes to an old file can need new space.
    fn overwrites_in_place(&self) -> bool {
        true
    }
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Syncs the directory.
    fn sync_directory(&self) -> io::Result<()>;
    /// Bytes for which there is space; `None` if this is unknown.
    fn free_bytes(&self) -> Option<u64>;
    /// Like [`Disk::free_bytes`], but not 0 if the file system only lacks inodes.
    fn free_block_bytes(&self) -> Option<u64> {
        self.free_bytes()
    }
    /// Notes that files have grown or shrunk by `changed_bytes`. If [`Disk::free_bytes`] would be too inexact
    /// otherwise, waits for the disk for a short time.
    fn update_free_bytes(&self, _changed_bytes: u64) {}
    /// Replaces a file that btrfs copies on write by an equal one that it overwrites in place. `cp` does not keep the
    /// flag NOCOW, and only an empty file can get it. The file must not be open. If the copy fails, this keeps the old
    /// file, logs a warning and returns `Ok`.
    fn disable_copy_on_write(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }
}

/// A file that is open for writing.
pub(super) trait DiskFile: Send {
    /// Writes all of `bytes` at `offset`. After an error some of them may be written.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Writes forwards, so that an error leaves no hole, which the next start would have to fill.
    fn write_zeros(&mut self, start: u64, end: u64) -> io::Result<()> {
        static ZEROS: [u8; 256 << 10] = [0; _];
        let mut offsets = (start..end).step_by(ZEROS.len());
        offsets.try_for_each(|at| self.write_at(&ZEROS[..ZEROS.len().min((end - at) as usize)], at))
    }
    /// Replaces `len` bytes at `offset` by zeros that take no space. The length of the file does not change.
    fn punch_hole(&mut self, offset: u64, len: u64) -> io::Result<()>;
    /// Extends the file to `len_min` bytes, and reserves space for all of it. A copy of a log can have holes where the
    /// original has zeros. After an error the file keeps its space.
    fn allocate(&mut self, len_min: u64) -> io::Result<()>;
    /// Starts to write `len` bytes at `offset` to the disk, so that the next sync has less to do.
    fn begin_writeback(&mut self, _offset: u64, _len: u64) {}
    /// Syncs the written data.
    fn sync(&mut self) -> io::Result<()>;
    /// Another handle of the file. If both sync at the same time, only one may get the error.
    fn duplicate(&self) -> io::Result<Box<dyn DiskFile>>;
    /// Numbers that no other file has.
    fn id(&self) -> io::Result<(u64, u64)>;
}

/// A directory of this machine.
pub(super) struct Directory {
    path: PathBuf,
    handle: File,
    /// By how much files have grown or shrunk since the last sync of [`Disk::update_free_bytes`].
    changed_bytes: AtomicU64,
    /// The thread of a sync that [`Disk::update_free_bytes`] has stopped waiting for.
    slow_sync: Mutex<Option<JoinHandle<()>>>,
}

impl Directory {
    /// Opens the directory at `path`. Creates it if there is none.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        Ok(Self {
            path: path.to_owned(),
            handle: File::open(path)?,
            changed_bytes: AtomicU64::new(0),
            slow_sync: Mutex::new(None),
        })
    }

    /// Like [`Directory::open`], for writing. The directory may be new, so this syncs its parent.
    pub(super) fn open_synced(path: &Path) -> io::Result<Self> {
        let directory = Self::open(path)?;
        // An error is ignored, because this user may have no permission to read the parent.
        let _ = File::open(path.join("..")).and_then(|parent| parent.sync_all());
        directory.exclude_other_users();
        directory.reserve_inodes();
        Ok(directory)
    }

    /// New files are private, but the log also continues in files that a copy or an earlier version has left readable.
    /// Ignores errors, because the directory may belong to another user, as a volume of Kubernetes does.
    fn exclude_other_users(&self) {
        if let Some(mode) = self.handle.metadata().ok().map(|found| found.mode()).filter(|mode| mode & 0o007 != 0) {
            let _ = self.handle.set_permissions(fs::Permissions::from_mode(mode & !0o007));
        }
    }

    /// XFS keeps up to 336 bytes of names in the inode of a directory, and needs a new block for more. So a renaming
    /// could fail on a full disk. With these empty files, the directory always has that block. Ignores errors.
    fn reserve_directory_block(&self) {
        if files::is_on_xfs(&self.handle) {
            for nth in 1..=6 {
                let name = format!("holdfast.placeholder{nth}-for-the-directory-block-of-xfs");
                let _ = self.path(&name).and_then(File::create_new);
            }
        }
    }

    /// Creates the missing [`SPARE_FILES`]. Ignores errors, because the next call tries again.
    fn reserve_inodes(&self) {
        // A start refuses a directory that has these files but no manifest.
        if self.len(MANIFEST).is_err() {
            return;
        }
        for name in SPARE_FILES {
            let _ = self.path(name).and_then(File::create_new);
        }
        self.reserve_directory_block();
    }

    /// Removes one of the [`SPARE_FILES`]. Returns whether there was one.
    fn free_inode(&self) -> bool {
        SPARE_FILES.iter().any(|name| self.path(name).and_then(fs::remove_file).is_ok())
    }

    /// The path of a file. Fails if another directory has replaced this one, because another server may use that one.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let is_same = files::id_at(&self.path)? == self.handle.id()?;
        if is_same { Ok(self.path.join(name)) } else { Err(Errno::ENOENT.into()) }
    }
}

impl Disk for Directory {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        let path = self.path(name)?;
        let create = || File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = match create() {
            Err(error) if lacks_space(&error) && self.free_inode() => create()?,
            created => created?,
        };
        if len > 0
            && let Err(error) = reserve(&file, len)
        {
            drop(file);
            // The file may hold all the space that was left. If it cannot be removed, the next start does it.
            let _ = self.remove(name);
            return Err(error);
        }
        self.reserve_inodes();
        self.update_free_bytes(len);
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().write(true).open(self.path(name)?)?))
    }

    fn len(&self, name: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.path(name)?)?.len())
    }

    fn has(&self, name: &str, file: &dyn DiskFile) -> io::Result<bool> {
        match files::id_at(&self.path.join(name)) {
            Ok(id) => Ok(id == file.id()?),
            Err(error) if is_gone(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn ReadableFile>> {
        Ok(Box::new(File::open(self.path(name)?)?))
    }

    fn drop_cache(&self, name: &str) -> io::Result<()> {
        files::match_cache_and_disk(&self.path(name)?)
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path(name)?)?;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::with_capacity(length);
        file.take(length as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn truncate(&self, name: &str, len: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(self.path(name)?)?;
        let old_len = file.metadata()?.len();
        file.set_len(len)?;
        file.sync_all()?;
        self.update_free_bytes(len.abs_diff(old_len));
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from)?, self.path(to)?)
    }

    fn exchange(&self, first: &str, second: &str) -> io::Result<()> {
        Ok(renameat_with(CWD, self.path(first)?, CWD, self.path(second)?, RenameFlags::EXCHANGE)?)
    }

    fn has_one_name(&self, name: &str) -> bool {
        self.path(name).and_then(fs::symlink_metadata).is_ok_and(|found| found.is_file() && found.nlink() == 1)
    }

    fn overwrites_in_place(&self) -> bool {
        files::overwrites_in_place(&self.handle)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let bytes = self.len(name).unwrap_or(0);
        self.changed_bytes.fetch_add(bytes, Relaxed);
        removal::remove_file(&self.path(name)?, bytes).inspect(|()| self.reserve_inodes())
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.handle.sync_all().inspect(|()| self.update_free_bytes(0))
    }

    fn free_bytes(&self) -> Option<u64> {
        let system = fstatvfs(&self.handle).ok()?;
        // The log needs a new file for more space.
        if system.f_files > 0 && system.f_ffree == 0 { Some(0) } else { self.free_block_bytes() }
    }

    fn free_block_bytes(&self) -> Option<u64> {
        free_bytes(&self.handle)
    }

    fn disable_copy_on_write(&self, name: &str) -> io::Result<()> {
        self.replace_if_copied_on_write(name)
    }

    fn update_free_bytes(&self, changed_bytes: u64) {
        self.sync_volume_if_due(changed_bytes);
    }
}

/// Reserves space for `len` bytes in an empty file, so that writing them cannot fail because the disk is full.
fn reserve(file: &File, len: u64) -> io::Result<()> {
    if is_known_to_lack(file, len) {
        return Err(Errno::ENOSPC.into());
    }
    files::disable_copy_on_write(file);
    split_allocation(file, 0, len).try_for_each(|(offset, len)| files::extend(file, offset, len))
}

/// Whether the file system of `file` reports less than `bytes` free bytes. Checked before space is reserved, because
/// ext4 allocates all free space before it reports that this is too little. Other programs would find the disk full.
fn is_known_to_lack(file: &File, bytes: u64) -> bool {
    free_bytes(file).is_some_and(|free| free < bytes)
}

/// Free bytes of the file system of `file`; `None` if it does not report them.
fn free_bytes(file: &File) -> Option<u64> {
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
pub(super) fn file_size_limit() -> u64 {
    getrlimit(Resource::RLIMIT_FSIZE).map_or(u64::MAX, |(soft, _)| soft)
}

/// Whether a file or its directory does not exist. Another file may be where the directory was.
pub(super) fn is_gone(error: &io::Error) -> bool {
    [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind())
}

/// Whether an operation failed because the disk is full, or because of a quota or a limit for the size of files.
pub(super) fn lacks_space(error: &io::Error) -> bool {
    [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded, io::ErrorKind::FileTooLarge].contains(&error.kind())
}

/// Whether an operation failed because it [lacks space](lacks_space), or because too many files are open. It can
/// succeed later.
pub(crate) fn is_full(error: &io::Error) -> bool {
    lacks_space(error) || lacks_descriptors(error)
}

fn lacks_descriptors(error: &io::Error) -> bool {
    [Errno::EMFILE, Errno::ENFILE].map(|errno| Some(errno as i32)).contains(&error.raw_os_error())
}

/// Whether the server cannot create or rename a file, but may still write to its open files.
pub(super) fn refuses_new_files(error: &io::Error) -> bool {
    lacks_descriptors(error) || error.kind() == io::ErrorKind::PermissionDenied
}

/// Whether the log stays usable after this error of an attempt to get space.
pub(super) fn can_succeed_later(error: &io::Error) -> bool {
    is_full(error) || is_gone(error) || refuses_new_files(error)
}

/// Ignores the error if it only means that the disk is full.
pub(super) fn unless_full(error: io::Error) -> io::Result<()> {
    if is_full(&error) { Ok(()) } else { Err(error) }
}

impl DiskFile for File {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn punch_hole(&mut self, offset: u64, len: u64) -> io::Result<()> {
        files::punch_hole(self, offset, len)
    }

    fn allocate(&mut self, len_min: u64) -> io::Result<()> {
        let found = self.metadata()?;
        let len = found.len().max(len_min);
        // On tmpfs, the time depends on the whole range, even if most of it has its space.
        let start = if found.blocks() * 512 == found.len().next_multiple_of(4096) { found.len() } else { 0 };
        match len.saturating_sub(found.blocks() * 512) {
            0 if len == found.len() => Ok(()),
            missing if is_known_to_lack(self, missing) => Err(Errno::ENOSPC.into()),
            _ => match split_allocation(self, start, len).try_for_each(|(at, len)| files::allocate(self, at, len)) {
                // Such a file system cannot fill holes. A longer file would only have another one.
                Err(error) if error.raw_os_error() == Some(Errno::EOPNOTSUPP as i32) && len == found.len() => Ok(()),
                filled => filled,
            },
        }
    }

    fn begin_writeback(&mut self, offset: u64, len: u64) {
        files::begin_writeback(self, offset, len);
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }

    fn duplicate(&self) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(self.try_clone()?))
    }

    fn id(&self) -> io::Result<(u64, u64)> {
        files::id(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hole_keeps_the_length_of_a_file() {
        let dir = crate::testing::transcript::Scratch::new();
        let disk = Directory::open(dir.path()).expect("a directory");
        let mut file = disk.create("file", 0).expect("a file");
        file.write_at(b"abcde", 0).and_then(|()| file.punch_hole(2, 3)).expect("a sound disk");
        assert_eq!(disk.read_at("file", 0, 9).expect("a file"), b"ab\0\0\0");
    }

    #[test]
    fn negative_number_of_free_blocks_means_a_full_disk() {
        assert_eq!([-32, 0, 2].map(|blocks: i64| bytes_of_free_blocks(blocks.cast_unsigned(), 4096)), [0, 0, 8192]);
    }

    /// Otherwise clients that occupy all file descriptors end the server when the log begins a new segment.
    #[test]
    fn operation_without_a_free_descriptor_can_succeed_later() {
        for errno in [Errno::EMFILE, Errno::ENFILE, Errno::ENOSPC, Errno::EDQUOT, Errno::EFBIG] {
            assert!(is_full(&errno.into()), "{errno}");
        }
        assert!(!is_full(&Errno::EIO.into()));
    }
}
