//! [`Directory`]: the files of the log on this machine.

use super::space::{free_bytes, reserve};
use super::{Disk, DiskFile, ReadableFile, Volume, is_gone, lacks_space, removal};
use crate::base::platform::files;
use nix::errno::Errno;
use parking_lot::Mutex;
use rustix::fs::{CWD, RenameFlags, fstatvfs, renameat_with};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

/// A directory of this machine.
pub(in crate::storage::journal::wal) struct Directory {
    path: PathBuf,
    pub(super) handle: File,
    /// By how much files have grown or shrunk since the last sync of [`Volume::update_free_bytes`].
    pub(super) changed_bytes: AtomicU64,
    /// The thread of a sync that [`Volume::update_free_bytes`] has stopped waiting for.
    pub(super) slow_sync: Mutex<Option<JoinHandle<()>>>,
}

impl Directory {
    /// Opens the directory at `path`. Creates it if there is none.
    pub(in crate::storage::journal::wal) fn open(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        Ok(Self {
            path: path.to_owned(),
            handle: File::open(path)?,
            changed_bytes: AtomicU64::new(0),
            slow_sync: Mutex::new(None),
        })
    }

    /// Like [`Directory::open`], for writing. The directory may be new, so this syncs its parent.
    pub(in crate::storage::journal::wal) fn open_synced(path: &Path) -> io::Result<Self> {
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

    /// The path of a file. Fails if another directory has replaced this one, because another server may use that one.
    pub(super) fn path(&self, name: &str) -> io::Result<PathBuf> {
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

    fn remove(&self, name: &str) -> io::Result<()> {
        let bytes = self.len(name).unwrap_or(0);
        self.changed_bytes.fetch_add(bytes, Relaxed);
        removal::remove_file(&self.path(name)?, bytes).inspect(|()| self.reserve_inodes())
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.handle.sync_all().inspect(|()| self.update_free_bytes(0))
    }
}

impl Volume for Directory {
    fn free_bytes(&self) -> Option<u64> {
        let system = fstatvfs(&self.handle).ok()?;
        // The log needs a new file for more space.
        if system.f_files > 0 && system.f_ffree == 0 { Some(0) } else { self.free_block_bytes() }
    }

    fn free_block_bytes(&self) -> Option<u64> {
        free_bytes(&self.handle)
    }

    fn update_free_bytes(&self, changed_bytes: u64) {
        self.sync_volume_if_due(changed_bytes);
    }

    fn overwrites_in_place(&self) -> bool {
        files::overwrites_in_place(&self.handle)
    }

    fn disable_copy_on_write(&self, name: &str) -> io::Result<()> {
        self.replace_if_copied_on_write(name)
    }
}
