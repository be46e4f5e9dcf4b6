//! Tells the errors after which the log can continue from those of a failing disk.

use nix::errno::Errno;
use std::io;

/// Whether a file or its directory does not exist. Another file may be where the directory was.
pub(in crate::storage::journal::wal) fn is_gone(error: &io::Error) -> bool {
    [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind())
}

/// Whether an operation failed because the disk is full, or because of a quota or a limit for the size of files.
pub(in crate::storage::journal::wal) fn lacks_space(error: &io::Error) -> bool {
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
pub(in crate::storage::journal::wal) fn refuses_new_files(error: &io::Error) -> bool {
    lacks_descriptors(error) || error.kind() == io::ErrorKind::PermissionDenied
}

/// Whether the log stays usable after this error of an attempt to get space.
pub(in crate::storage::journal::wal) fn can_succeed_later(error: &io::Error) -> bool {
    is_full(error) || is_gone(error) || refuses_new_files(error)
}

/// Ignores the error if it only means that the disk is full.
pub(in crate::storage::journal::wal) fn unless_full(error: io::Error) -> io::Result<()> {
    if is_full(&error) { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise clients that occupy all file descriptors end the server when the log begins a new segment.
    #[test]
    fn operation_without_a_free_descriptor_can_succeed_later() {
        for errno in [Errno::EMFILE, Errno::ENFILE, Errno::ENOSPC, Errno::EDQUOT, Errno::EFBIG] {
            assert!(is_full(&errno.into()), "{errno}");
        }
        assert!(!is_full(&Errno::EIO.into()));
    }
}
