//! What a [`Directory`] must do on btrfs, which copies blocks on write and reports its free space late.

use super::{Directory, Disk, Volume};
use crate::base::platform::files::{btrfs_copies_on_write, is_on_btrfs, sync_volume, unwritten_btrfs_bytes};
use crate::storage::journal::wal::files::trim_zeros;
use crate::storage::journal::wal::log_warning;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The length of an allocation on btrfs. The log frees no smaller part of its reserve.
const BTRFS_PIECE_BYTES: usize = 256 << 10;

impl Directory {
    /// See [`Volume::disable_copy_on_write`].
    pub(super) fn replace_if_copied_on_write(&self, name: &str) -> io::Result<()> {
        const COPY: &str = "holdfast.copy.part";
        let Some(source) = File::open(self.path(name)?).ok().filter(btrfs_copies_on_write) else { return Ok(()) };
        if let Err(error) = self.copy_file(&source, COPY).and_then(|()| self.rename(COPY, name)) {
            log_warning(&format!("Cannot turn off copy-on-write for {name}, so a full disk stops renewals: {error}"));
            // If this fails too, the next start removes the file.
            let _ = self.remove(COPY);
            return Ok(());
        }
        drop(source);
        self.changed_bytes.fetch_add(self.len(name)?, Relaxed);
        self.sync_directory()
    }

    /// Copies `source` to a new, durable file without copy-on-write.
    fn copy_file(&self, source: &File, name: &str) -> io::Result<()> {
        let found = source.metadata()?;
        let len = found.len();
        let (mut copy, mut buffer) = (self.create(name, len)?, vec![0; BTRFS_PIECE_BYTES]);
        let created = File::open(self.path(name)?)?;
        if btrfs_copies_on_write(&created) {
            return Err(io::Error::other("btrfs refuses the flag NOCOW, for example in a compressed directory"));
        }
        // After a start by root, the usual user must still be able to write the file.
        if nix::unistd::geteuid().is_root() {
            fchown(&created, Some(found.uid()), Some(found.gid()))?;
        }
        created.set_permissions(found.permissions())?;
        // With `io::copy`, both files could share their blocks.
        for at in (0..len).step_by(BTRFS_PIECE_BYTES) {
            buffer.truncate((len - at) as usize);
            source.read_exact_at(&mut buffer, at)?;
            if !trim_zeros(&buffer).is_empty() {
                copy.write_at(&buffer, at)?;
            }
        }
        copy.sync()
    }

    /// btrfs reports allocated and freed space only after a commit of the whole file system, by default every 30
    /// seconds. A sync of one file is not enough.
    pub(super) fn sync_volume_if_due(&self, changed_bytes: u64) {
        /// With more free space, the log does not need an exact number.
        const FREE_BYTES_MAX: u64 = 4 << 30;
        /// The sync also writes the data of other programs, and not even SIGKILL ends this process during the sync.
        const UNWRITTEN_BYTES_MAX: u64 = 64 << 20;
        /// Replies and heartbeats wait meanwhile.
        const WAIT_MAX: Duration = Duration::from_millis(50);
        let changed_bytes = self.changed_bytes.fetch_add(changed_bytes, Relaxed) + changed_bytes;
        if !is_on_btrfs(&self.handle) || self.free_bytes() >= Some(FREE_BYTES_MAX.min(32 * changed_bytes)) {
            return;
        }
        let mut slow_sync = self.slow_sync.lock();
        if slow_sync.as_ref().is_none_or(JoinHandle::is_finished)
            && unwritten_btrfs_bytes() <= UNWRITTEN_BYTES_MAX
            && let Ok(handle) = self.handle.try_clone()
        {
            self.changed_bytes.store(0, Relaxed);
            let (sender, receiver) = mpsc::channel();
            // The log's own syncs still get each error that concerns its files.
            let sync = move || _ = sender.send(sync_volume(&handle));
            let thread = thread::Builder::new().name("btrfs sync".to_owned()).spawn(sync);
            *slow_sync = thread.ok().filter(|_| receiver.recv_timeout(WAIT_MAX).is_err());
        }
    }
}

/// The offset and the length of each allocation from `start` to `end`. btrfs frees an allocation only as a whole, so
/// the truncation of a file with a single one would free no space.
pub(super) fn split_allocation(file: &File, start: u64, end: u64) -> impl Iterator<Item = (u64, u64)> {
    let piece_bytes = if is_on_btrfs(file) { BTRFS_PIECE_BYTES } else { usize::MAX };
    (start..end).step_by(piece_bytes).map(move |at| (at, (end - at).min(piece_bytes as u64)))
}
