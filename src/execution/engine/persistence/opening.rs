//! Finds the files of a server, and opens its journal: the journal on disk, or with `appendonly no` [`Memory`], which
//! keeps nothing.

use super::directory::{DirectoryGuard, FILE as LOCK_FILE};
use super::image::image_path;
use crate::base::time::LoggedTime;
use crate::config::{Config, Fsync};
use crate::storage::journal::{FsyncPolicy, Journal, Memory, Wal, WalError, WalOptions, WalReader};
use crate::storage::replication::Membership;
use std::fs::DirEntry;
use std::io::{self, ErrorKind::NotADirectory};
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
/// [continue](crate::base::time::Clock::resume). `guard` holds the locks on the directories of the settings; a journal
/// keeps it until it is closed.
///
/// # Errors
/// The path of the journal, and what is wrong with it.
pub(crate) fn open_journal(config: &Config, guard: &DirectoryGuard) -> Result<(Box<dyn Journal>, LoggedTime), String> {
    if !config.appendonly {
        return Ok((Box::new(Memory::new()), LoggedTime::default()));
    }
    let journal = open_wal(config, guard, 0, false)?;
    let time = journal.logged_time();
    Ok((Box::new(journal), time))
}

/// Opens the journal of a node of a cluster. `guard` is as for [`open_journal`].
///
/// # Errors
/// The path of the journal, and what is wrong with it.
pub(crate) fn open_member_journal(
    config: &Config,
    guard: &DirectoryGuard,
    membership: Membership,
) -> Result<Wal, String> {
    let options = WalOptions { repair: config.repair, ..WalOptions::default() };
    let (dir, access) = (config.journal_dir(), guard.journal.lock_arc());
    let opened = Wal::open_member(&dir, &options, membership);
    let mut journal = opened.map_err(|error| format!("{}: {}", dir.display(), error.describe_for_node()))?;
    journal.keep((access, guard.clone()));
    Ok(journal)
}

/// The data of an earlier server that a server finds in its directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EarlierData {
    /// There are none.
    Absent,
    /// The journal of holdfast.
    Journal,
    /// An append-only file of redis-server, `dump.rdb`, or unknown files in the directory of the journal.
    Other,
}

impl EarlierData {
    /// Looks for the data of a server with these settings.
    pub(crate) fn find(config: &Config) -> Self {
        let (journal_dir, has_backup) = (config.journal_dir(), has_backup_file(config));
        if Wal::exists(&journal_dir) && !(has_backup && is_journal_empty(&journal_dir)) {
            Self::Journal
        } else if has_backup || has_journal_files(config) {
            Self::Other
        } else {
            Self::Absent
        }
    }

    /// All files that count as data.
    ///
    /// # Errors
    /// The directory of the journal cannot be read.
    pub(crate) fn files(config: &Config) -> io::Result<Vec<PathBuf>> {
        let [aof, _] = aof_files(config);
        let mut files: Vec<_> =
            [aof, config.dir.join(&config.dbfilename)].into_iter().filter(|it| it.exists()).collect();
        if config.journal_dir().exists() {
            let entries: Vec<_> = std::fs::read_dir(config.journal_dir())?.collect::<io::Result<_>>()?;
            files.extend(entries.iter().filter(|file| file.file_name() != LOCK_FILE).map(DirEntry::path));
        }
        Ok(files)
    }
}

/// Also true if that is unknown, so that reading the file reports the error.
pub(super) fn may_exist(file: &Path) -> bool {
    file.try_exists().unwrap_or_else(|error| error.kind() != NotADirectory)
}

fn has_backup_file(config: &Config) -> bool {
    may_exist(&image_path(config)) || aof_files(config).iter().any(|file| may_exist(file))
}

pub(super) fn has_data_in_journal(config: &Config) -> bool {
    Wal::exists(&config.journal_dir()) && !is_journal_empty(&config.journal_dir())
}

/// A failed import leaves an empty journal.
fn is_journal_empty(dir: &Path) -> bool {
    WalReader::open(dir).is_ok_and(|journal| journal.is_empty())
}

/// The value of a setting as CONFIG GET returns it.
pub(super) fn setting(config: &Config, name: &[u8]) -> String {
    let found = config.query(&[name]);
    found.first().map_or(String::new(), |(_, value)| String::from_utf8_lossy(value).into_owned())
}

/// The append-only file of Redis 6, and the manifest of Redis 7.
pub(super) fn aof_files(config: &Config) -> [PathBuf; 2] {
    let name = setting(config, b"appendfilename");
    [config.dir.join(&name), config.journal_dir().join(name + ".manifest")]
}

/// Whether the directory of the journal has files of holdfast or redis-server.
fn has_journal_files(config: &Config) -> bool {
    let is_journal = |file: io::Result<DirEntry>| file.is_ok_and(|file| file.file_name() != LOCK_FILE);
    std::fs::read_dir(config.journal_dir()).is_ok_and(|mut files| files.any(is_journal))
}

/// Opens the journal. `epoch` is 0 at the start of the server. It is greater if the server has been running without a
/// journal: then the data in the journal are not those of the server. For `replaces_deleted` see [`WalOptions`]. Waits
/// until no thread of this process uses the journal.
pub(super) fn open_wal(
    config: &Config,
    guard: &DirectoryGuard,
    epoch: u32,
    replaces_deleted: bool,
) -> Result<Wal, String> {
    warn_of_early_replies(config);
    let (fsync, repair, other_data) = (fsync_policy(config.appendfsync), config.repair, epoch > 0);
    let options = WalOptions { fsync, repair, other_data, replaces_deleted, ..Default::default() };
    let (dir, access) = (config.journal_dir(), guard.journal.lock_arc());
    guard.lock_files().map_err(|error| error.to_string())?;
    let opened = match Wal::open(&dir, &options, epoch) {
        // The server needs no data of the old journal, because its first snapshot replaces them.
        Err(WalError::Corrupt { .. } | WalError::Missing { .. }) if other_data => {
            tracing::warn!("The old journal in {} is damaged. The server replaces it", dir.display());
            Wal::open(&dir, &WalOptions { replaces_deleted: true, ..options }, epoch)
        }
        opened => opened,
    };
    let mut journal = opened.map_err(|error| format!("{}: {error}", dir.display()))?;
    journal.keep((access, guard.clone()));
    Ok(journal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;
    use crate::testing::transcript::{Scratch, config_of};
    use std::time::Duration;

    #[test]
    fn backup_counts_as_data_until_it_is_imported_whatever_its_time() {
        for name in ["appendonly.aof", "dump.rdb"] {
            let dir = Scratch::new();
            let config = config_of(&["--dir", dir.text()]);
            let found = || EarlierData::find(&config);
            assert_eq!(found(), EarlierData::Absent);

            let file = std::fs::File::create(config.dir.join(name)).expect("a file");
            let now = file.metadata().and_then(|it| it.modified()).expect("a time");
            file.set_modified(now + Duration::from_secs(3600)).expect("a file");
            assert_eq!(found(), EarlierData::Other);

            let mut journal = Wal::open(&config.journal_dir(), &WalOptions::default(), 0).expect("a directory");
            assert_eq!(found(), EarlierData::Other);
            journal.append(&crate::storage::journal::Entry { at: Millis(1), effects: Default::default() });
            journal.close().expect("a sound disk");
            assert_eq!(found(), EarlierData::Journal);
        }
    }
}
