//! A new cluster starts from a backup: the node that has it writes it into a log, with which it bootstraps the cluster.

use crate::base::time::{Clock, Machine};
use crate::config::Config;
use crate::execution::engine::{DirectoryGuard, Engine, NoEnvironment, open_journal};
use crate::execution::server_commands::FAMILIES;
use std::sync::Arc;

/// Writes the backup in `dir` into the log of a single server. Does not change the backup.
///
/// # Errors
/// The backup cannot be loaded, or the log cannot be written. The log is empty then, so the next start tries again.
pub(super) fn import(config: &Config, guard: &DirectoryGuard) -> Result<(), String> {
    let (journal, time) = open_journal(config, guard)?;
    let clock = Arc::new(Clock::resume(Machine::Real, time));
    let mut engine = Engine::new(config.clone(), clock, journal, Arc::default(), Arc::new(NoEnvironment), FAMILIES)?;
    engine.import_backup()?;
    engine.close_journal()
}
