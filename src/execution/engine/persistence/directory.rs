//! Locks directories, because two servers that write the same files would lose data.
//!
//! The lock is an advisory lock on a file in the directory. So it also works between containers, through symbolic links
//! and, if the file system supports it, between machines. The kernel releases it when the process ends, even after a
//! crash. Someone can delete the file, so the server also locks the directory itself, which works on one machine only.
//! redis-server does not use these locks.
//!
//! Creating and removing the file waits for the disk, which may hang. So the engine locks only the directory itself,
//! and waits up to half a second for the thread that locks the file: a reply can then name the server that uses the
//! directory, and a hanging disk does not stop all clients. A thread must call [`DirectoryGuard::lock_files`] before it
//! writes data. The engine does that only for SAVE, and before it replaces a deleted journal.

use super::Storage;
use crate::base::platform::process::host_name;
use crate::config::Config;
use crate::execution::engine::Environment;
use parking_lot::Mutex;
use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

/// Contains the pid and the host name of the owner. After a crash the file remains, but it is not locked.
pub(in crate::execution::engine) const FILE: &str = "holdfast.lock";
/// How much of the file is read.
const TEXT_BYTES_MAX: u64 = 100;
/// The greatest number of attempts to lock the file. The file always appears replaced if `stat` fails, or if the file
/// system has no stable inode numbers.
const ATTEMPTS_MAX: usize = 10;

/// A lock on one directory, released when dropped.
struct DirectoryLock {
    /// The thread that holds the mutex may wait for the disk.
    file: Arc<Mutex<LockFile>>,
    directory: File,
}

impl DirectoryLock {
    /// Lets another thread unlock the lock file. Returns false if that is not complete, because the disk is slow.
    fn try_unlock_file(&self, env: &dyn Environment) -> bool {
        if let Some(mut file) = self.file.try_lock_arc().filter(|file| !file.is_unlocked()) {
            env.run_disk_access(Box::new(move || file.unlock()));
        }
        self.file.try_lock().is_some_and(|file| file.is_unlocked())
    }
}

/// The lock file of a directory, unlocked when dropped.
struct LockFile {
    dir: PathBuf,
    state: FileState,
}

enum FileState {
    Unlocked,
    Locked(File),
    /// The server cannot create or lock the file, for example on a full disk, and continues without it.
    Unavailable,
}

impl LockFile {
    fn is_unlocked(&self) -> bool {
        matches!(self.state, FileState::Unlocked)
    }

    fn lock(&mut self) -> io::Result<()> {
        if self.is_unlocked() {
            self.state = lock_file(&self.dir)?.map_or(FileState::Unavailable, FileState::Locked);
        }
        Ok(())
    }

    /// Removes and unlocks the file.
    fn unlock(&mut self) {
        let path = self.dir.join(FILE);
        if let FileState::Locked(file) = std::mem::replace(&mut self.state, FileState::Unlocked)
            && is_same(file.metadata(), path.metadata())
        {
            // After an error the file remains, and the next owner locks it again.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        self.unlock();
    }
}

/// Keeps directories locked until all its clones are dropped.
#[derive(Clone, Default)]
pub(crate) struct DirectoryGuard {
    locks: Vec<Arc<DirectoryLock>>,
    /// Held by the thread of this process that uses the journal.
    pub(in crate::execution::engine) journal: Arc<Mutex<()>>,
}

impl DirectoryGuard {
    /// Locks the lock files that are not locked yet. Waits for the disk.
    ///
    /// # Errors
    /// As [`DirectoryLocks::lock_for`], or a lock file exists and cannot be opened.
    pub(crate) fn lock_files(&self) -> io::Result<()> {
        self.locks.iter().try_for_each(|lock| lock.file.lock().lock())
    }

    /// Like [`DirectoryGuard::lock_files`], but succeeds without waiting any longer if the disk is slow.
    pub(in crate::execution::engine) fn begin_locking_files(&self, env: &dyn Environment) -> io::Result<()> {
        // If a mutex is locked, another thread waits for the disk. The next tick tries again.
        let files = self.locks.iter().filter_map(|lock| lock.file.try_lock_arc());
        for mut file in files.filter(|file| file.is_unlocked()) {
            let (sender, result) = channel();
            // `send` fails if the engine has stopped waiting.
            env.run_disk_access(Box::new(move || drop(sender.send(file.lock()))));
            result.try_recv().unwrap_or(Ok(()))?;
        }
        Ok(())
    }
}

/// All directory locks of this process, so that it can lock the same directory twice.
/// The engine releases locks without a guard.
#[derive(Default)]
pub(crate) struct DirectoryLocks {
    locks: Vec<Arc<DirectoryLock>>,
    journal: Arc<Mutex<()>>,
}

impl DirectoryLocks {
    /// Locks the directories that a server with these settings writes to without a command: `dir` if there is a journal
    /// or a save point, and the directory of the journal, which may be a link to a place outside of `dir`.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`], with a text that names the directory and the owner of the lock.
    pub(crate) fn lock_for(&mut self, config: &Config) -> io::Result<DirectoryGuard> {
        let mut guard = self.guard(Vec::new());
        if config.appendonly || !config.save.is_empty() {
            guard = self.lock(&config.dir)?;
        }
        if config.appendonly {
            let journal = config.journal_dir();
            // On a frozen file system, creating a directory waits even if it exists.
            if !journal.is_dir() {
                // If this fails, opening the journal reports the error.
                let _ = std::fs::create_dir_all(&journal);
            }
            guard.locks.append(&mut self.lock(&journal)?.locks);
        }
        Ok(guard)
    }

    /// Locks `dir` itself, but not its lock file. If `dir` cannot be opened, logs a warning and continues.
    ///
    /// # Errors
    /// As [`DirectoryLocks::lock_for`].
    pub(crate) fn lock(&mut self, dir: &Path) -> io::Result<DirectoryGuard> {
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
        let file = Arc::new(Mutex::new(LockFile { dir: dir.to_owned(), state: FileState::Unlocked }));
        let lock = Arc::new(DirectoryLock { file, directory });
        self.locks.push(Arc::clone(&lock));
        Ok(self.guard(vec![lock]))
    }

    fn guard(&self, locks: Vec<Arc<DirectoryLock>>) -> DirectoryGuard {
        DirectoryGuard { locks, journal: Arc::clone(&self.journal) }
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
    let text = format!("pid {} on host {}\n", std::process::id(), host_name());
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

impl Storage<'_> {
    /// Locks the directories that the server writes to with these settings. They stay locked while the guard exists.
    ///
    /// # Errors
    /// As [`DirectoryLocks::lock_for`].
    pub(crate) fn lock_directories(&mut self, config: &Config) -> io::Result<DirectoryGuard> {
        let guard = self.own.directory_locks.lock_for(config)?;
        guard.begin_locking_files(self.env)?;
        Ok(guard)
    }

    /// Keeps the directories of `guard` locked, instead of those of the earlier settings.
    pub(crate) fn keep_directories(&mut self, guard: DirectoryGuard) {
        self.own.directory_guard = guard;
    }

    /// Locks and keeps the directories of the present settings. After an error, the previous locks stay.
    pub(super) fn use_directories(&mut self) -> io::Result<()> {
        self.lock_directories(self.config).map(|guard| self.keep_directories(guard))
    }

    /// Completes the locking and unlocking that a slow disk has delayed.
    pub(in crate::execution::engine) fn update_directory_locks(&mut self) {
        self.release_unused_directories();
        if let Err(error) = self.own.directory_guard.begin_locking_files(self.env) {
            tracing::warn!(limited = true, "The server cannot save its data: {error}");
        }
    }

    /// Releases the locks whose guards are all dropped. If the disk is slow, a later call completes that.
    pub(crate) fn release_unused_directories(&mut self) {
        let env = self.env;
        self.own.directory_locks.locks.retain(|lock| Arc::strong_count(lock) > 1 || !lock.try_unlock_file(env));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::{Scratch, Stage};

    /// The engine stops waiting before it has a result.
    struct SlowDisk;

    impl Environment for SlowDisk {
        fn run_disk_access(&self, _: Box<dyn FnOnce() + Send>) {}
    }

    #[test]
    fn server_with_a_slow_disk_does_not_write_to_the_directory_of_another_machine() {
        let dir = Scratch::new();
        // A server on another machine locks only the file.
        let _file = lock_file(dir.path()).expect("it is free");
        let mut stage = Stage::with_options(&["--dir", dir.text()]);
        stage.play("A: BGSAVE\nA~ -ERR .* is in use .*\nA: CONFIG SET save \"900 1\"\nA~ -ERR .* is in use .*");
        stage.engine.local.env = Arc::new(SlowDisk);
        stage.play("A: SAVE\nA~ -ERR .* is in use .*\nA: BGSAVE\nA~ .*started\nA: CONFIG SET appendonly yes");
        while stage.engine.local.persistence.running_snapshot().is_some()
            || stage.engine.local.persistence.is_starting_journal()
        {
            stage.advance(1);
        }
        stage.play("A~ -ERR Unable to turn on AOF.*");
        assert!(!dir.path().join("dump.rdb").exists());
    }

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
        while second.engine.local.persistence.running_snapshot().is_some() {
            second.advance(1);
        }
        second.engine.tick();
        first.play("A: CONFIG SET save \"900 1\"\nA= +OK");
    }
}
