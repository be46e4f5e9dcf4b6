//! Finds the files of a server, and opens its journal: the log on disk with `appendonly yes`, and otherwise [`Memory`],
//! which keeps nothing.

use super::directory::{DirectoryGuard, FILE as LOCK_FILE};
use crate::base::time::LoggedTime;
use crate::config::{Config, Fsync};
use crate::storage::journal::{FsyncPolicy, Journal, Memory, Wal, WalError, WalOptions, WalReader};
use crate::storage::replication::Membership;
use std::fs::DirEntry;
use std::io::{self, ErrorKind::NotADirectory};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The policy of the journal for a value of `appendfsync`.
pub(super) fn fsync_policy(fsync: Fsync) -> FsyncPolicy {
    match fsync {
        Fsync::Always => FsyncPolicy::Always,
        Fsync::EverySecond => FsyncPolicy::EverySecond,
        Fsync::Never => FsyncPolicy::Never,
    }
}

/// Warns if replies do not wait for the disk. Many users copy `appendfsync everysec` from the default `redis.conf`.
pub(super) fn warn_of_early_replies(config: &Config) {
    if config.appendfsync != Fsync::Always {
        tracing::warn!(
            "Clients can lose locks if the machine crashes: replies do not wait for the disk. Set `appendfsync always` \
             to prevent that"
        );
    }
}

/// Opens the journal of the settings, and returns it with the server time that the clock must
/// [continue](crate::base::time::Clock::resume). `guard` holds the locks on the directories of the settings; a log
/// keeps it until it is closed.
///
/// # Errors
/// The path of the log, and what is wrong with it.
pub(crate) fn open_journal(config: &Config, guard: &DirectoryGuard) -> Result<(Box<dyn Journal>, LoggedTime), String> {
    if !config.appendonly {
        return Ok((Box::new(Memory::new()), LoggedTime::default()));
    }
    let log = open_log(config, guard, 0, false)?;
    let time = log.logged_time();
    Ok((Box::new(log), time))
}

/// Opens the log of a node of a cluster. `guard` is as for [`open_journal`].
///
/// # Errors
/// The path of the log, and what is wrong with it.
pub(crate) fn open_member_log(config: &Config, guard: &DirectoryGuard, membership: Membership) -> Result<Wal, String> {
    let options = WalOptions { repair: config.repair, ..WalOptions::default() };
    let (dir, access) = (config.log_dir(), guard.log.lock_arc());
    let opened = Wal::open_member(&dir, &options, membership);
    let mut log = opened.map_err(|error| format!("{}: {}", dir.display(), error.describe_for_node()))?;
    log.keep((access, guard.clone()));
    Ok(log)
}

/// The data of an earlier server that a server finds in its directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EarlierData {
    /// There are none.
    Absent,
    /// The log of holdfast.
    Log,
    /// Files of redis-server, or `dump.rdb` without a log or with an older one.
    Other,
}

impl EarlierData {
    /// Looks for the data of a server with these settings.
    pub(crate) fn find(config: &Config) -> Self {
        let may_exist = |file: &PathBuf| file.try_exists().unwrap_or_else(|error| error.kind() != NotADirectory);
        let (log_dir, has_aof) = (config.log_dir(), aof_files(config).iter().any(may_exist));
        if Wal::exists(&log_dir) && !(has_aof && is_log_empty(&log_dir)) && !is_image_newer(config) {
            Self::Log
        } else if has_aof || has_log_files(config) || may_exist(&config.dir.join(&config.dbfilename)) {
            Self::Other
        } else {
            Self::Absent
        }
    }

    /// All files that count as data.
    ///
    /// # Errors
    /// The directory of the log cannot be read.
    pub(crate) fn files(config: &Config) -> io::Result<Vec<PathBuf>> {
        let [aof, _] = aof_files(config);
        let mut files: Vec<_> =
            [aof, config.dir.join(&config.dbfilename)].into_iter().filter(|it| it.exists()).collect();
        if config.log_dir().exists() {
            let entries: Vec<_> = std::fs::read_dir(config.log_dir())?.collect::<io::Result<_>>()?;
            files.extend(entries.iter().filter(|file| file.file_name() != LOCK_FILE).map(DirEntry::path));
        }
        Ok(files)
    }

    /// Whether the only data are an append-only file, or `dump.rdb`. With both, it is unknown which one is current.
    pub(crate) fn is_backup(config: &Config) -> bool {
        let (log_dir, has_aof) = (config.log_dir(), aof_files(config).iter().any(|file| file.exists()));
        has_aof != config.dir.join(&config.dbfilename).exists()
            && if Wal::exists(&log_dir) { is_log_empty(&log_dir) } else { has_aof || !has_log_files(config) }
    }
}

/// A failed import leaves an empty log.
fn is_log_empty(dir: &Path) -> bool {
    WalReader::open(dir).and_then(|log| log.logged_time()).is_ok_and(|time| time.is_none())
}

/// The value of a setting as CONFIG GET returns it.
pub(super) fn setting(config: &Config, name: &[u8]) -> String {
    let found = config.query(&[name]);
    found.first().map_or(String::new(), |(_, value)| String::from_utf8_lossy(value).into_owned())
}

/// The append-only file of Redis 6, and the manifest of Redis 7.
pub(super) fn aof_files(config: &Config) -> [PathBuf; 2] {
    let name = setting(config, b"appendfilename");
    [config.dir.join(&name), config.log_dir().join(name + ".manifest")]
}

/// Whether the directory of the log has files of holdfast or redis-server.
pub(super) fn has_log_files(config: &Config) -> bool {
    let is_log = |file: io::Result<DirEntry>| file.is_ok_and(|file| file.file_name() != LOCK_FILE);
    std::fs::read_dir(config.log_dir()).is_ok_and(|mut files| files.any(is_log))
}

/// Whether `dump.rdb` is newer than all files of the log. Then the server has probably continued without the log.
fn is_image_newer(config: &Config) -> bool {
    let Ok(image) = config.dir.join(&config.dbfilename).metadata() else { return false };
    let files = std::fs::read_dir(config.log_dir()).into_iter().flatten().flatten();
    let log_times = files.filter(|file| file.file_name() != LOCK_FILE).filter_map(|file| file.metadata().ok());
    // In a copy of the directory, `dump.rdb` can have a slightly later time.
    log_times.map(|file| file.mtime()).max().is_some_and(|log_s| image.mtime() > log_s + 1)
}

/// Opens the log. `term` is 0 at the start of the server. It is greater if the server has been running without a log:
/// then the data in the log are not those of the server. For `replaces_deleted` see [`WalOptions`]. Waits until no
/// thread of this process uses the log.
pub(super) fn open_log(
    config: &Config,
    guard: &DirectoryGuard,
    term: u32,
    replaces_deleted: bool,
) -> Result<Wal, String> {
    warn_of_early_replies(config);
    let (fsync, repair, other_data) = (fsync_policy(config.appendfsync), config.repair, term > 0);
    let options = WalOptions { fsync, repair, other_data, replaces_deleted, ..Default::default() };
    let (dir, access) = (config.log_dir(), guard.log.lock_arc());
    guard.lock_files().map_err(|error| error.to_string())?;
    let opened = match Wal::open(&dir, &options, term) {
        // The server needs no data of the old log, because its first snapshot replaces them.
        Err(WalError::Corrupt { .. } | WalError::Missing { .. }) if other_data => {
            tracing::warn!("The old journal in {} is damaged. The server replaces it", dir.display());
            Wal::open(&dir, &WalOptions { replaces_deleted: true, ..options }, term)
        }
        opened => opened,
    };
    let mut log = opened.map_err(|error| format!("{}: {error}", dir.display()))?;
    log.keep((access, guard.clone()));
    Ok(log)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;
    use crate::testing::transcript::{Scratch, config_of};
    use std::time::Duration;

    #[test]
    fn file_of_redis_counts_as_data_until_it_is_imported() {
        let dir = Scratch::new();
        let config = config_of(&["--dir", dir.text()]);
        assert_eq!(EarlierData::find(&config), EarlierData::Absent);
        std::fs::write(config.dir.join("appendonly.aof"), "").expect("a file");
        assert_eq!(EarlierData::find(&config), EarlierData::Other);
        let mut log = Wal::open(&config.log_dir(), &WalOptions::default(), 0).expect("a directory");
        assert_eq!(EarlierData::find(&config), EarlierData::Other);
        log.append(&crate::storage::journal::Entry { at: Millis(1), effects: Default::default() });
        log.close().expect("a sound disk");
        assert_eq!(EarlierData::find(&config), EarlierData::Log);
    }

    #[test]
    fn log_does_not_count_if_the_image_is_newer() {
        let dir = Scratch::new();
        let config = config_of(&["--dir", dir.text()]);
        Wal::open(&config.log_dir(), &WalOptions::default(), 0).expect("a directory").close().expect("a sound disk");
        let image = std::fs::File::create(config.dir.join("dump.rdb")).expect("a file");
        let (now, minute) = (image.metadata().and_then(|it| it.modified()).expect("a time"), Duration::from_secs(60));
        for (time, expected) in [(now - minute, EarlierData::Log), (now + minute, EarlierData::Other)] {
            image.set_modified(time).expect("a file");
            assert_eq!(EarlierData::find(&config), expected);
        }
    }
}
