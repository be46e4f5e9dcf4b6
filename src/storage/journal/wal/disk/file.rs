//! A [`DiskFile`] on this machine.

use super::DiskFile;
use super::btrfs::split_allocation;
use super::space::is_known_to_lack;
use crate::base::platform::files;
use nix::errno::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};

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
    use crate::storage::journal::wal::disk::{Directory, Disk};

    #[test]
    fn hole_keeps_the_length_of_a_file() {
        let dir = crate::testing::transcript::Scratch::new();
        let disk = Directory::open(dir.path()).expect("a directory");
        let mut file = disk.create("file", 0).expect("a file");
        file.write_at(b"abcde", 0).and_then(|()| file.punch_hole(2, 3)).expect("a sound disk");
        assert_eq!(disk.read_at("file", 0, 9).expect("a file"), b"ab\0\0\0");
    }
}
