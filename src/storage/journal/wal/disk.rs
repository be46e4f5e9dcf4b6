//! The operations of the file system that the log needs. They are traits, so that tests can simulate a disk that fails.
//!
//! - `directory.rs` and `file.rs` implement them for this machine. `errors.rs` says which errors the log survives.
//! - The other files keep the log writable on a full disk, each against one quirk: `space.rs` finds out how much space
//!   is really free, `inodes.rs` keeps room for new names, and `removal.rs` frees large files without a stall.
//!   `btrfs.rs` deals with copy-on-write.

mod btrfs;
mod directory;
mod errors;
mod file;
mod inodes;
mod removal;
mod space;

pub(super) use directory::Directory;
pub(crate) use errors::is_full;
pub(super) use errors::{can_succeed_later, is_gone, lacks_space, refuses_new_files, unless_full};
pub(super) use inodes::SPARE_FILES;
pub(super) use space::file_size_limit;

use std::io::{self, Read, Seek};

/// A thread that writes a large file syncs it after this many bytes. So a sync of the log never waits for all of it.
pub(super) const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// A file for a segment, and the bytes reserved for it.
pub(super) type PreparedSegment = (Box<dyn DiskFile>, u64);

/// A file that is open for reading.
pub(super) trait ReadableFile: Read + Seek {}

impl<T: Read + Seek> ReadableFile for T {}

/// A directory. Written data are durable after [`DiskFile::sync`]; created, renamed and removed files after
/// [`Disk::sync_directory`].
pub(super) trait Disk: Volume + Send + Sync {
    // Reading.

    /// The names of all files.
    fn list(&self) -> io::Result<Vec<String>>;

    /// The length of a file. Needs no file descriptor.
    fn len(&self, name: &str) -> io::Result<u64>;

    /// Whether `file` still has this name.
    fn has(&self, name: &str, file: &dyn DiskFile) -> io::Result<bool>;

    /// Whether this is a regular file without other names. A backup with hard links, or a power loss during a renaming,
    /// can give it a second name.
    fn has_one_name(&self, name: &str) -> bool;

    /// Opens a file for reading.
    fn read(&self, name: &str) -> io::Result<Box<dyn ReadableFile>>;

    /// Reads up to `length` bytes at `offset`; fewer at the end of the file.
    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Has later calls read the disk, not what the operating system keeps in memory. After a failed sync both differ.
    fn drop_cache(&self, name: &str) -> io::Result<()>;

    // Changing files and their names.

    /// Creates a file of `len` zeros, whose space is reserved. Replaces an existing one. After an error there is none.
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Truncates a file to `len` bytes, and syncs it.
    fn truncate(&self, name: &str, len: u64) -> io::Result<()>;

    /// Renames a file. Replaces an existing one with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Swaps the names of two files. Some file systems cannot do this.
    fn exchange(&self, first: &str, second: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Syncs the directory.
    fn sync_directory(&self) -> io::Result<()>;
}

/// The space of the file system that has a [`Disk`]. The defaults describe one without quirks.
pub(super) trait Volume {
    /// Bytes for which there is space; `None` if this is unknown.
    fn free_bytes(&self) -> Option<u64>;

    /// Like [`Volume::free_bytes`], but not 0 if the file system only lacks inodes.
    fn free_block_bytes(&self) -> Option<u64> {
        self.free_bytes()
    }

    /// Notes that files have grown or shrunk by `changed_bytes`. If [`Volume::free_bytes`] would be too inexact
    /// otherwise, waits for the disk for a short time.
    fn update_free_bytes(&self, _changed_bytes: u64) {}

    /// False if writes to an old file can need new space.
    fn overwrites_in_place(&self) -> bool {
        true
    }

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
