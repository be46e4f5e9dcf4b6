//! Keeps what a [`Directory`] needs for a new name, so that the log can create and rename files on a full disk.

use super::{Directory, Disk};
use crate::base::platform::files;
use crate::storage::journal::wal::manifest::MANIFEST;
use std::fs::{self, File};

/// Empty files that keep inodes for a snapshot and a second segment, which a new log lacks.
pub(in crate::storage::journal::wal) const SPARE_FILES: [&str; 2] = ["holdfast.spare1", "holdfast.spare2"];

impl Directory {
    /// Creates the missing [`SPARE_FILES`]. Ignores errors, because the next call tries again.
    pub(super) fn reserve_inodes(&self) {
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
    pub(super) fn free_inode(&self) -> bool {
        SPARE_FILES.iter().any(|name| self.path(name).and_then(fs::remove_file).is_ok())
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
}
