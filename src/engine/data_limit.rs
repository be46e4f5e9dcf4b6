//! Keeps the data small enough for a compaction of the journal.
//!
//! Near its limit the journal refuses new locks, but admits writes that look like renewals and releases. Some of those
//! add data, too. Once they have used up the journal's margin, this module refuses them. It must refuse no write that
//! adds nothing.

use super::Engine;
use super::commands::Row;
use super::memory::request_bytes;
use crate::command::{CommandError, Flags};
use crate::journal::Full;
use crate::lock::UNLOCK_LATCH_PREFIX;
use crate::request::Argv;
use crate::script::Sha;
use crate::value::Value;
use std::collections::HashSet;

/// The commands that give a deadline to a key, and do nothing else.
pub(super) const EXPIRE_COMMANDS: [&str; 4] = ["expire", "pexpire", "expireat", "pexpireat"];

/// The scripts that have added data at the limit, after a first write that added none.
///
/// The engine lets such a script finish, so that its changes are complete. It refuses the next runs at their first
/// write.
#[derive(Debug, Default)]
pub(super) struct GrowingScripts {
    name_hashes: HashSet<Sha>,
    added_bytes: usize,
}

impl From<Full> for CommandError {
    fn from(full: Full) -> Self {
        Self::Owned(full.to_string())
    }
}

impl Engine {
    /// Whether no write may add data.
    pub(super) fn is_at_data_limit(&self) -> bool {
        self.replica.recorder.is_recording() && self.journal.growth_bytes_max() == 0
    }

    /// Whether the write can make a snapshot larger, by more than the digits of a number.
    pub(super) fn adds_data(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> bool {
        let has_changed_data = self.has_changed_data();
        let mut database = self.replica.db_handle(db);
        match (row.spec.name, &argv[1..]) {
            // Each release of Redisson stores its result for some seconds.
            ("set", [key, [_], ..]) if has_changed_data && key.starts_with(UNLOCK_LATCH_PREFIX) => false,
            ("set", [key, value, ..]) | ("setex" | "psetex", [key, _, value]) => match database.peek(key) {
                Some(Value::String(old)) => old.len() < value.len(),
                Some(_) => true,
                None => row.spec.may_grow(argv),
            },
            ("rename" | "renamenx", [from, to]) => from.len() < to.len(),
            ("smove", [_, to, _]) => database.peek(to).is_none(),
            // A snapshot repeats the key for its deadline. But a lock that a script has just written must get one.
            (name, [key, ..]) if EXPIRE_COMMANDS.contains(&name) => {
                !has_changed_data && database.peek(key).is_some() && database.deadline(key) == Some(None)
            }
            _ => row.is(Flags::DENYOOM) && !self.changes_lock(db, row, argv),
        }
    }

    /// Must be called before the first write of a script at the limit. `name` is its text, its SHA-1 or the name of the
    /// function.
    #[cold]
    pub(super) fn refuse_growing_script(&self, name: &[u8]) -> Result<(), Full> {
        let is_growing = self.local.compactions.growing_scripts.name_hashes.contains(&Sha::of(name));
        if is_growing { Err(Full::no_space()) } else { Ok(()) }
    }

    /// Must be called before a script at the limit adds data with the request `argv`.
    ///
    /// # Errors
    /// Scripts have added too much in this way: a loop has no limit, and a client can send a new text each time.
    #[cold]
    pub(super) fn note_growing_script(&mut self, name: &[u8], argv: Argv<'_>) -> Result<(), Full> {
        const ADDED_BYTES_MAX: usize = 256 << 10;
        const SCRIPTS_MAX: usize = 10_000;
        let scripts = &mut self.local.compactions.growing_scripts;
        if scripts.name_hashes.len() < SCRIPTS_MAX {
            scripts.name_hashes.insert(Sha::of(name));
        }
        if scripts.added_bytes + request_bytes(argv) > ADDED_BYTES_MAX {
            return Err(Full::no_space());
        }
        scripts.added_bytes += request_bytes(argv);
        Ok(())
    }
}
