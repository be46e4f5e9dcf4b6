//! What a start checks about its directories before it changes a file. `--check-config` does the same.

use super::export::check_data;
use super::process::StartError;
use super::with_large_stack;
use crate::base::limits::{DATABASES_MAX, JOURNAL_VOLUME_BYTES_MIN};
use crate::base::platform::files;
use crate::config::{Config, ConfigError, DataOrigin};
use crate::execution::engine::{DataSource, EarlierData, StoredData};
use crate::node::cluster;
use crate::storage::journal::{Wal, WalReader};
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat};
use std::fmt::Display;
use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;

/// A journal that a server writes or compacts meanwhile can look damaged or incomplete for a moment.
pub(super) const READINGS_MAX: usize = 4;

/// Fails unless the server can use its directories at all. The text is complete.
pub(super) fn check_directories(config: &Config) -> Result<(), String> {
    check_writable(config).map_err(|why| unusable(config, why))?;
    if !config.is_clustered() && EarlierData::find(config) == EarlierData::Other {
        // A failed import would leave a journal that the owner of these files cannot use.
        StoredData::find_for_restart(config).check_readable()?;
    }
    check_databases(config)
}

/// Fails if the data belong to another kind of server, or if it is unknown which are the newest. The text is complete.
pub(super) fn choose_data(config: &Config, find: fn(&Config) -> StoredData) -> Result<DataSource, String> {
    cluster::check_directory(config)?;
    if cluster::has_node_log(config) { Ok(DataSource::Journal) } else { find(config).choose() }
}

/// All that would refuse a restart with these settings, while a server may still run. It loads no data into memory,
/// because that server may need it, unless it must compare two files of Redis.
pub(super) fn check_restart(config: &Config) -> Result<(), String> {
    check_directories(config)?;
    match choose_data(config, StoredData::find_for_restart)? {
        DataSource::AofIfEqualToDump => check_data(config),
        _ if config.appendonly && !config.repair && Wal::exists(&config.journal_dir()) => check_journal(config),
        _ => Ok(()),
    }
}

fn check_journal(config: &Config) -> Result<(), String> {
    let dir = config.journal_dir();
    let read = || WalReader::open(&dir).and_then(|journal| journal.logged_time()).map(drop);
    (1..READINGS_MAX).fold(read(), |checked, _| checked.or_else(|_| read())).map_err(|error| {
        let why = if config.is_clustered() { error.describe_for_node() } else { error.to_string() };
        format!("{}: {why}", dir.display())
    })
}

/// The complete text for a directory that cannot be used.
pub(super) fn unusable(config: &Config, why: impl Display) -> String {
    let in_memory = ", or keep the data only in memory with `--save \"\" --appendonly no`";
    format!("{why}. Choose another directory with `--dir`{}", if config.is_clustered() { "" } else { in_memory })
}

/// The text of `error`, with the remedy if the data belong to another user than that of the container.
pub(crate) fn explain_failure(config: &Config, error: &StartError) -> String {
    let files = EarlierData::files(config).unwrap_or_default();
    config.with_owner_advice(error.to_string(), [config.dir.clone(), config.journal_dir()].into_iter().chain(files))
}

/// Who has left the data in `dir`.
pub(super) fn find_origin(config: &Config) -> DataOrigin {
    match EarlierData::find(config) {
        EarlierData::Absent => DataOrigin::Nobody,
        _ if EarlierData::files(config).is_err() => DataOrigin::Unknown,
        EarlierData::Other if !StoredData::find_for_restart(config).has_dump_of_holdfast() => DataOrigin::Redis,
        EarlierData::Other | EarlierData::Journal => DataOrigin::Holdfast,
    }
}

/// The directory that must take new files; `None` for a server in memory.
pub(super) fn written_dir(config: &Config) -> Option<PathBuf> {
    // The directory of the journal may be a link to a place outside of `dir`.
    let journal_dir = Some(config.journal_dir()).filter(|dir| config.appendonly && dir.is_dir());
    (config.appendonly || !config.save.is_empty()).then(|| journal_dir.unwrap_or_else(|| config.dir.clone()))
}

/// Fails if the server could not create its journal or its first `dump.rdb`, or make their names durable.
fn check_writable(config: &Config) -> Result<(), String> {
    let Some(dir) = written_dir(config) else { return Ok(()) };
    faccessat(AT_FDCWD, &dir, AccessFlags::W_OK, AtFlags::AT_EACCESS)
        .map_err(|error| format!("Cannot write to {}: {}", dir.display(), error.desc()))?;

    // Other errors may pass, and the write that meets them reports them.
    match File::open(&dir).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            let name = files::file_system_name(&dir).map(|name| format!(" ({name})")).unwrap_or_default();
            Err(format!(
                "The file system of {}{name} cannot fsync a directory, so a crash could lose files: {}. That is common \
                 in a folder that a virtual machine shares with its host",
                dir.display(),
                ConfigError::reason(&error)
            ))
        }
        _ => Ok(()),
    }
}

/// Refuses too many databases, unless the server's data or its cluster may need them.
fn check_databases(config: &Config) -> Result<(), String> {
    let joins_cluster = || config.is_clustered() && (config.rejoins_cluster() || !config.bootstraps_cluster());
    if config.databases <= DATABASES_MAX || joins_cluster() || may_need_more_databases(config) {
        return Ok(());
    }
    Err(format!("`databases` must be at most {DATABASES_MAX}, because each one takes memory and slows down key expiry"))
}

/// Whether the stored data may not open with [`DATABASES_MAX`]. They do not record their number, so this loads them
/// once. A node takes the number from its cluster.
fn may_need_more_databases(config: &Config) -> bool {
    let mut limited = config.clone();
    limited.set_databases(DATABASES_MAX);
    // On a thread that ends, so that the real load can reuse the memory.
    let load = || with_large_stack(|| check_data(&limited).map_err(StartError::Other));
    EarlierData::find(config) != EarlierData::Absent && (cluster::has_node_log(config) || load().is_err())
}

/// The volume of the journal.
pub(super) struct Volume {
    dir: PathBuf,
    /// `None` if the file system does not say.
    size_bytes: Option<u64>,
    is_in_memory: bool,
}

impl Volume {
    /// `None` without a journal, or if the directory cannot be opened.
    pub(super) fn of_journal(config: &Config) -> Option<Self> {
        let dir = written_dir(config).filter(|_| config.appendonly)?;
        let directory = File::open(&dir).ok()?;
        let size = rustix::fs::fstatvfs(&directory).ok().map(|found| found.f_blocks.saturating_mul(found.f_frsize));
        Some(Self { dir, size_bytes: size.filter(|bytes| *bytes > 0), is_in_memory: files::is_in_memory(&directory) })
    }

    /// The most memory that its files can take; `None` if they are on a disk.
    pub(super) fn memory_bytes(&self) -> Option<u64> {
        self.is_in_memory.then(|| self.size_bytes.unwrap_or(u64::MAX))
    }

    /// It is no error, because a server that has run there must be able to restart, and a short test fits.
    pub(super) fn size_warning(&self, config: &Config) -> Option<String> {
        let size_mb = self.size_bytes.filter(|bytes| *bytes < JOURNAL_VOLUME_BYTES_MIN)? >> 20;
        let why = format!(
            "The volume of {} has only {size_mb} MB, but even the journal of an empty server needs {} MB, so the server \
             may soon refuse all locks",
            self.dir.display(),
            JOURNAL_VOLUME_BYTES_MIN >> 20
        );
        Some(unusable(config, why))
    }
}
