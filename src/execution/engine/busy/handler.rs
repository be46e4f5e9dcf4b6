//! The busy handler: replies to requests while a slow script holds the engine.
//!
//! After `busy-reply-threshold` the engine calls [`BusyHandler::set_busy`]. From then on the I/O threads pass requests
//! to the busy handler. It runs commands that Redis 7.0 flags `allow_busy`, and refuses all others with BUSY
//! (`replies.rs`). It must not wait for the engine. Changes that need the engine are [`Deferred`]: the engine
//! applies them before the next command of the script, or when the script ends.

use super::deferred::Deferred;
use crate::config::{Config, Permission};
use crate::database::command::CommandError;
use crate::execution::acl::Users;
use crate::execution::engine::commands::Commands;
use crate::execution::engine::local::environment::Environment;
use crate::execution::engine::local::shared_atomics::SharedAtomics;
use crate::execution::engine::scripts::function_stats::RunningFunction;
use crate::execution::session::Client;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// The slow script that holds the engine.
pub(crate) struct RunningScript {
    /// The function that FCALL called; `None` for EVAL.
    pub(crate) function: Option<RunningFunction>,
    /// Changes that the engine must still apply, in this order.
    pub(crate) deferred: Vec<Deferred>,
    /// The total size of the requests during this script whose arguments stay in memory.
    pub(crate) kept_bytes: usize,
}

/// The running script has not changed data yet: it may write, or be killed.
const CLEAN: u8 = 0;
/// The script has changed data: it cannot be killed any more.
const WROTE: u8 = 1;
/// SCRIPT KILL or FUNCTION KILL was accepted: the script runs no further command.
const KILLED: u8 = 2;

/// Replies to requests while a slow script holds the engine.
pub(crate) struct BusyHandler {
    pub(crate) commands: &'static Commands,
    pub(crate) env: Arc<dyn Environment>,
    pub(crate) atomics: Arc<SharedAtomics>,
    /// Whether `running` contains a script. I/O threads read this without a lock.
    busy: AtomicBool,
    pub(crate) running: Mutex<Option<RunningScript>>,
    /// [`CLEAN`], [`WROTE`] or [`KILLED`]. One atomic value, because a script that was killed must not write, and one
    /// that has written must not be killed.
    script_state: AtomicU8,
    /// Whether EXEC has called the running script.
    is_in_transaction: AtomicBool,
    pub(crate) users: RwLock<Arc<Users>>,
    /// `enable-debug-command`, which cannot change.
    pub(in crate::execution::engine) enable_debug_command: Permission,
}

pub(crate) const NOT_BUSY: CommandError = CommandError::Text("NOTBUSY No scripts in execution right now.");
const UNKILLABLE: CommandError = CommandError::Text(
    "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script \
     termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
);

pub(crate) const SCRIPT_BUSY: CommandError =
    CommandError::Text("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.");
const FUNCTION_BUSY: CommandError =
    CommandError::Text("BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.");

impl RunningScript {
    /// The refusal of a command that must wait for the end of the script.
    pub(crate) fn busy(&self) -> CommandError {
        if self.function.is_some() { FUNCTION_BUSY } else { SCRIPT_BUSY }
    }
}

impl BusyHandler {
    pub(crate) fn new(
        commands: &'static Commands,
        env: Arc<dyn Environment>,
        atomics: &Arc<SharedAtomics>,
        users: &Arc<Users>,
        config: &Config,
    ) -> Self {
        Self {
            commands,
            env,
            atomics: Arc::clone(atomics),
            busy: AtomicBool::new(false),
            running: Mutex::new(None),
            script_state: AtomicU8::new(CLEAN),
            is_in_transaction: AtomicBool::new(false),
            users: RwLock::new(Arc::clone(users)),
            enable_debug_command: config.enable_debug_command,
        }
    }

    /// Whether a slow script holds the engine.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire)
    }

    /// The engine starts a script.
    pub(crate) fn start_script(&self, is_in_transaction: bool) {
        debug_assert!(!self.is_busy(), "the last script has ended");
        self.is_in_transaction.store(is_in_transaction, Ordering::Relaxed);
        self.script_state.store(CLEAN, Ordering::Relaxed);
    }

    /// The running script has become slow. From now on the busy handler replies to requests.
    pub(crate) fn set_busy(&self, function: Option<RunningFunction>) {
        let before = self.running.lock().replace(RunningScript { function, deferred: Vec::new(), kept_bytes: 0 });
        debug_assert!(before.is_none(), "the engine runs one script at a time");
        self.busy.store(true, Ordering::Release);
    }

    /// Makes the script unkillable, because it is about to change data. False if it was killed before.
    pub(crate) fn begin_write(&self) -> bool {
        self.script_state.compare_exchange(CLEAN, WROTE, Ordering::AcqRel, Ordering::Acquire) != Err(KILLED)
    }

    /// The changes that were deferred since the last call.
    pub(crate) fn take_deferred(&self) -> Vec<Deferred> {
        self.running.lock().as_mut().map(|running| std::mem::take(&mut running.deferred)).unwrap_or_default()
    }

    /// The slow script has ended. Returns the changes that are still deferred. From now on the engine runs all
    /// requests.
    pub(crate) fn end_script(&self) -> Vec<Deferred> {
        self.busy.store(false, Ordering::Release);
        self.running.lock().take().map(|running| running.deferred).unwrap_or_default()
    }

    /// Whether SCRIPT KILL or FUNCTION KILL was accepted for the running script.
    pub(crate) fn is_killed(&self) -> bool {
        self.script_state.load(Ordering::Acquire) == KILLED
    }

    pub(crate) fn set_users(&self, users: Arc<Users>) {
        *self.users.write() = users;
    }

    /// Defers [`Engine::disconnect`](crate::execution::engine::Engine::disconnect) for a closed connection. False if
    /// the script has ended: then the caller must call the engine.
    pub(crate) fn disconnect(&self, client: &mut Client) -> bool {
        let mut running = self.running.lock();
        let Some(running) = running.as_mut() else { return false };
        let watched = std::mem::take(&mut client.watched);
        running.deferred.push(Deferred::Disconnect(Arc::clone(&client.session), watched));
        true
    }

    /// SCRIPT KILL, or FUNCTION KILL if `function`. After `Ok` the script changes no data.
    pub(crate) fn kill(&self, running: &RunningScript, function: bool) -> Result<(), CommandError> {
        if running.function.is_some() != function && self.script_state.load(Ordering::Acquire) != WROTE {
            return Err(running.busy());
        }
        if self.try_kill() { Ok(()) } else { Err(UNKILLABLE) }
    }

    /// Kills the slow script, if one still runs. Returns false if it has written, or if it is a part of a transaction,
    /// whose other commands would be committed without it.
    pub(crate) fn kill_for_shutdown(&self) -> bool {
        // While this is locked, no other script begins.
        let running = self.running.lock();
        running.is_none() || !self.is_in_transaction.load(Ordering::Relaxed) && self.try_kill()
    }

    /// Kills the running script or function. Returns false if it has written.
    fn try_kill(&self) -> bool {
        self.script_state.compare_exchange(CLEAN, KILLED, Ordering::AcqRel, Ordering::Acquire) != Err(WROTE)
    }
}

#[cfg(test)]
mod tests;
