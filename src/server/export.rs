//! `holdfast export-aof`: converts the data of a server on disk for redis-server. It opens no port and changes only the
//! directory that it writes to.

use super::process::StartError;
use crate::config::Config;
use crate::engine::{DirectoryLocks, Engine, NoEnvironment};
use crate::journal::{Journal, Memory, Wal, WalReader};
use crate::server_commands::FAMILIES;
use crate::time::{Clock, LoggedTime, Machine};
use std::path::Path;
use std::sync::Arc;

/// Loads the data that a server with these settings would load: its log, an append-only file of Redis, or `dump.rdb`.
/// Writes it into the directory `dir` as an append-only file of Redis 7.0. Returns the number of keys. A server may use
/// the data at the same time.
///
/// # Errors
/// Missing or damaged data, or an error of the disk.
pub fn export_aof(config: Config, dir: &Path) -> Result<usize, StartError> {
    let cannot_load = |error: String| StartError::Other(format!("Cannot load the data: {error}"));
    let (log_dir, appendonly) = (config.log_dir(), config.appendonly);
    let missing = missing_data(&config);
    // An image next to a log may be much older than the log.
    if !appendonly && (Wal::exists(&log_dir) || !config.dir.join(&config.dbfilename).exists()) {
        return Err(missing);
    }
    let log = (appendonly && Wal::exists(&log_dir)).then_some(&log_dir);
    let (journal, logged_time): (Box<dyn Journal>, _) = match log {
        Some(dir) => {
            let opened = WalReader::open(dir).and_then(|log| Ok((log.logged_time()?, log)));
            let (logged_time, log) = opened.map_err(|error| cannot_load(error.to_string()))?;
            (Box::new(log), logged_time)
        }
        None => (Box::new(Memory::new()), LoggedTime::default()),
    };
    let clock = Arc::new(Clock::resume(Machine::Real, logged_time));
    let mut engine =
        Engine::new(config, clock, journal, Arc::default(), Arc::new(NoEnvironment), FAMILIES).map_err(&cannot_load)?;
    match log {
        Some(_) => {}
        None if appendonly => drop(engine.import_aof().map_err(&cannot_load)?.ok_or(missing)?),
        None => engine.load_image().map_err(|error| cannot_load(error.to_string()))?,
    }
    // Only `dir` is locked, because a server may use the other directory.
    let written = std::fs::create_dir_all(dir).and_then(|()| {
        let _guard = DirectoryLocks::default().lock(dir)?;
        engine.export_aof(dir)
    });
    written.map_err(|error| StartError::Other(format!("Cannot write {}: {error}", dir.display())))
}

/// The error for a directory without the data that the settings demand. It names other data in that directory.
fn missing_data(config: &Config) -> StartError {
    let (log, image) = (config.log_dir(), config.dir.join(&config.dbfilename));
    StartError::Other(if !config.appendonly && Wal::exists(&log) {
        format!("{} holds a log, which is read with --appendonly yes only", log.display())
    } else if config.appendonly && image.exists() {
        format!("{} is read with --appendonly no only", image.display())
    } else {
        format!("{} holds no data: there is nothing to export", config.dir.display())
    })
}
