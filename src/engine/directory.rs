//! Locks directories, because two servers that write the same files would lose data.
//!
//! The lock is an advisory lock on a file in the directory. So it also works between containers, through symbolic links
//! and, if the file system supports it, between machines. The kernel releases it when the process ends, even after a
//! crash. Someone can delete the file, so the server also locks the directory itself, which works on one machine only.
//! redis-server does not use these locks.

use super::Engine;
use crate::config::Config;
use parking_lot::Mutex;
use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Contains the pid and the host name of the owner. After a crash the file remains, but it is not locked.
pub(super) const FILE: &str = "holdfast.lock";
/// How much of the file is read.
const TEXT_BYTES_MAX: u64 = 100;
/// The greatest number of attempts to lock the file. The file always appears replaced if `stat` fails, or if the file
/// system has no stable inode numbers.
const ATTEMPTS_MAX: usize = 10;

/// A lock on one directory, released when dropped.
struct DirectoryLock {
    path: PathBuf,
    /// `None` if the server cannot create the file, for example on a full disk.
    file: Option<File>,
    directory: File,
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if self.file.as_ref().is_some_and(|file| is_same(file.metadata(), self.path.metadata())) {
            // After an error the file remains, and the next owner locks it again.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Keeps directories locked until all its clones are dropped.
#[derive(Clone, Default)]
pub struct DirectoryGuard {
    locks: Vec<Arc<DirectoryLock>>,
    /// Held by the thread of this process that uses the log.
    pub(super) log: Arc<Mutex<()>>,
}

/// All directory locks of this process, so that it can lock the same directory twice.
/// [`DirectoryLocks::release_unused`] releases locks without a guard.
#[derive(Default)]
pub struct DirectoryLocks {
    locks: Vec<Arc<DirectoryLock>>,
    log: Arc<Mutex<()>>,
}

impl DirectoryLocks {
    /// Locks the directories that a server with these settings writes to without a command: `dir` if there is a log or
    /// a save point, and the directory of the log, which may be a link to a place outside of `dir`.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`], with a text that names the directory and the owner of the lock.
    pub fn lock_for(&mut self, config: &Config) -> io::Result<DirectoryGuard> {
        let mut guard = self.guard(Vec::new());
        if config.appendonly || !config.save.is_empty() {
            guard = self.lock(&config.dir)?;
        }
        if config.appendonly {
            let log = config.log_dir();
            // If this fails, opening the log reports the error.
            let _ = std::fs::create_dir_all(&log);
            guard.locks.append(&mut self.lock(&log)?.locks);
        }
        Ok(guard)
    }

    /// Locks `dir`. If the file system does not support locks or is read-only, logs a warning and continues.
    ///
    /// # Errors
    /// As [`DirectoryLocks::lock_for`].
    pub fn lock(&mut self, dir: &Path) -> io::Result<DirectoryGuard> {
        let Ok(directory) = File::open(dir).inspect_err(|error| warn_of_missing_lock(dir, error)) else {
            return Ok(self.guard(Vec::new()));
        };
        if let Some(own) = self.locks.iter().find(|lock| is_same(lock.directory.metadata(), directory.metadata())) {
            return Ok(self.guard(vec![Arc::clone(own)]));
        }
        // After other errors only the file is locked: some network file systems cannot lock a directory.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(in_use_error(dir));
        }
        let lock = Arc::new(DirectoryLock { path: dir.join(FILE), file: lock_file(dir)?, directory });
        self.locks.push(Arc::clone(&lock));
        Ok(self.guard(vec![lock]))
    }

    fn guard(&self, locks: Vec<Arc<DirectoryLock>>) -> DirectoryGuard {
        DirectoryGuard { locks, log: Arc::clone(&self.log) }
    }

    /// Releases the locks whose guards are all dropped.
    pub fn release_unused(&mut self) {
        self.locks.retain(|lock| Arc::strong_count(lock) > 1);
    }
}

/// Locks the lock file of `dir`; `None` if the file system does not allow that.
fn lock_file(dir: &Path) -> io::Result<Option<File>> {
    let path = dir.join(FILE);
    let mut left = ATTEMPTS_MAX;
    let error = loop {
        left -= 1;
        let file = match open(&path) {
            Ok(file) => file,
            Err(error) if path.exists() => return Err(error),
            Err(error) => break error,
        };
        match file.try_lock() {
            Ok(()) if is_same(file.metadata(), path.metadata()) => {}
            // The last owner has removed the file that was opened here.
            Ok(()) if left > 0 => continue,
            Ok(()) => warn_of_missing_lock(dir, &io::Error::other(format!("{FILE} always appears replaced"))),
            Err(TryLockError::WouldBlock) => return Err(in_use_error(dir)),
            Err(TryLockError::Error(error)) => break error,
        }
        write_owner(&file);
        return Ok(Some(file));
    };
    warn_of_missing_lock(dir, &error);
    Ok(None)
}

fn warn_of_missing_lock(dir: &Path, error: &io::Error) {
    tracing::warn!("{} cannot be locked reliably against a second server: {error}", dir.display());
}

fn open(path: &Path) -> io::Result<File> {
    let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
    // A file that belongs to another user can be read-only; it can be locked nevertheless.
    let opened = opened.or_else(|error| File::open(path).map_err(|_| error));
    opened.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn is_same(a: io::Result<Metadata>, b: io::Result<Metadata>) -> bool {
    a.ok().zip(b.ok()).is_some_and(|(a, b)| (a.dev(), a.ino()) == (b.dev(), b.ino()))
}

/// Writes this process's id and host into the lock file. Only the error message of another server uses the text, so a
/// failure is ignored.
fn write_owner(file: &File) {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let text = format!("pid {} on host {}\n", std::process::id(), host.trim());
    // Overwriting the text of the previous owner works even on a full disk.
    let _ = file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_len(text.len() as u64));
}

/// The error that names `dir` and its owner. Shortly after a change of owners this may be the previous one.
fn in_use_error(dir: &Path) -> io::Error {
    let mut text = String::new();
    // After an error the text is empty, which gives "pid unknown".
    let _ = File::open(dir.join(FILE)).and_then(|file| file.take(TEXT_BYTES_MAX).read_to_string(&mut text));
    let owner = text.lines().next().unwrap_or("pid unknown");
    let text = format!("{} is in use by another holdfast server, {owner}", dir.display());
    io::Error::new(io::ErrorKind::ResourceBusy, text)
}

impl Engine {
    /// Keeps the locks that the process has taken at startup. `guard` is the one for the settings.
    pub fn keep_locks(&mut self, locks: DirectoryLocks, guard: DirectoryGuard) {
        (self.local.directory_locks, self.local.directory_guard) = (locks, guard);
    }

    /// Locks the directories that the server writes to with its current settings.
    ///
    /// # Errors
    /// As [`DirectoryLocks::lock_for`]; the previous locks stay.
    pub(crate) fn lock_directories(&mut self) -> io::Result<()> {
        self.local.directory_guard = self.local.directory_locks.lock_for(&self.local.config)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::transcript::{Scratch, Stage};

    fn files(dir: &Scratch) -> usize {
        std::fs::read_dir(dir.path()).expect("a directory").count()
    }

    #[test]
    fn only_one_server_writes_to_a_directory() {
        let dir = Scratch::new();
        let [mut first, mut second] = [(); 2].map(|()| Stage::with_options(&["--dir", dir.text()]));
        first.play("A: CONFIG SET save \"900 1\"\nA= +OK\nA: SAVE\nA= +OK\nA: CONFIG SET save \"900 2\"\nA= +OK");
        let refusal = format!("{} is in use by another holdfast server, pid {} on", dir.text(), std::process::id());
        second.play(&format!(
            r#"
            A: SAVE
            A~ -ERR {refusal}.*
            A: BGSAVE
            A~ -ERR {refusal}.*
            A: SHUTDOWN SAVE
            A= -ERR Errors trying to SHUTDOWN. Check logs.
            A: CONFIG SET timeout 7 save "900 1"
            A~ -ERR CONFIG SET failed (possibly related to argument 'save') - {refusal}.*
            A: CONFIG SET timeout 7 appendonly yes
            A~ -ERR CONFIG SET failed (possibly related to argument 'appendonly') - {refusal}.*
            A: CONFIG GET timeout save appendonly
            A= ["timeout", "0", "save", "", "appendonly", "no"]
            "#
        ));
        first.play("A: CONFIG SET timeout 7 save \"\" port 1\nA~ -ERR .*\n");
        second.play("A: SAVE\nA~ -ERR .* is in use .*");
        first.play("A: CONFIG SET save \"\"\nA= +OK");
        assert_eq!(files(&dir), 1, "dump.rdb remains");
        second.play("A: SAVE\nA= +OK\nA: BGSAVE\nA= +Background saving started");
        first.play("A: CONFIG SET save \"900 1\"\nA~ -ERR .* is in use .*");
        while second.engine.running_snapshot().is_some() {
            second.advance(1);
        }
        second.engine.tick();
        first.play("A: CONFIG SET save \"900 1\"\nA= +OK");
    }
}
