//! `holdfast export-aof`: converts the data of a server on disk for redis-server. It opens no port and changes only the
//! directory that it writes to.

use super::directory_check::READINGS_MAX;
use super::process::StartError;
use crate::base::time::{Clock, Machine};
use crate::config::Config;
use crate::execution::engine::{DataSource, DirectoryLocks, Engine, NoEnvironment, StoredData};
use crate::execution::server_commands::FAMILIES;
use crate::node::cluster::has_node_log;
use crate::storage::journal::{Journal, Memory, Wal, WalReader};
use std::path::Path;
use std::sync::Arc;

/// Loads the data that a server with these settings would load: its log, an append-only file of Redis, or `dump.rdb`.
/// Writes it into the directory `dir` as an append-only file of Redis 7.0. Returns the number of keys. A server may use
/// the data at the same time.
///
/// # Errors
/// Missing or damaged data, or an error of the disk. The files of a node need `allows_stale`, because they do not say
/// whether it still leads.
pub(crate) fn export_aof(config: &Config, dir: &Path, allows_stale: bool) -> Result<usize, StartError> {
    if has_node_log(config) && !allows_stale {
        return Err(StartError::Other(format!(
            "{} belongs to a node of a cluster, which may lack the newest locks. Download the leader's data with \
             `holdfast backup`, or add `--allow-stale` to export these files anyway",
            config.dir.display()
        )));
    }
    super::with_large_stack(|| load_and_export(config, dir))
}

fn load_and_export(config: &Config, dir: &Path) -> Result<usize, StartError> {
    let mut loaded = load_data(config);
    for _ in 1..READINGS_MAX {
        loaded = loaded.or_else(|_| load_data(config));
    }
    let mut engine = loaded?;
    // Only `dir` is locked, because a server may use the other directory.
    let written = std::fs::create_dir_all(dir).and_then(|()| {
        let guard = DirectoryLocks::default().lock(dir)?;
        guard.lock_files()?;
        engine.export_aof(dir)
    });
    written.map_err(|error| StartError::Other(format!("Cannot write {}: {error}", dir.display())))
}

/// Fails if a server with these settings could not load its data. The text is complete.
pub(super) fn check_data(config: &Config) -> Result<(), String> {
    load_data(config).map(drop).map_err(|error| error.to_string())
}

/// An engine with the data that a server with these settings would load.
fn load_data(config: &Config) -> Result<Engine, StartError> {
    let cannot_load = |error: String| StartError::Other(format!("Cannot load the data: {error}"));
    let journal_dir = config.journal_dir();
    let has_log = Wal::exists(&journal_dir);
    // An image next to a log may be much older than the log.
    if has_log && !config.appendonly {
        let text = format!("{} holds a journal, which is read with --appendonly yes only", journal_dir.display());
        return Err(StartError::Other(text));
    }

    // A member of a cluster loads nothing but its journal.
    let stored = StoredData::find_for_restart(config);
    let source = if has_node_log(config) { DataSource::Journal } else { stored.choose().map_err(StartError::Other)? };

    // The reader also notices that someone has deleted the files of a log.
    let (journal, logged_time): (Box<dyn Journal>, _) = if has_log || config.appendonly && journal_dir.is_dir() {
        let opened = WalReader::open(&journal_dir).and_then(|log| Ok((log.logged_time()?, log)));
        let (logged_time, log) = opened.map_err(|error| cannot_load(error.to_string()))?;
        (Box::new(log), logged_time)
    } else {
        (Box::new(Memory::new()), None)
    };
    let clock = Arc::new(Clock::resume(Machine::Real, logged_time.unwrap_or_default()));
    let mut engine = Engine::new(config.clone(), clock, journal, Arc::default(), Arc::new(NoEnvironment), FAMILIES)
        .map_err(&cannot_load)?;

    if source == DataSource::Nothing && !has_log {
        return Err(StartError::Other(format!("{} holds no data: there is nothing to export", config.dir.display())));
    }
    engine.load_source(&stored, source).map_err(StartError::Other)?;
    Ok(engine)
}
