//! Keeps the data small enough for a compaction of the journal.
//!
//! Near its limit the journal refuses new locks, but admits writes that look like renewals and releases. Some of those
//! add data, too. Once they have used up the journal's margin, this module refuses them. It must refuse no renewal or
//! release that adds nothing.

use super::memory::request_bytes;
use crate::command::args::has_option;
use crate::command::lock::{Holder, holder};
use crate::command::{CommandError, Flags, args, data_bytes, would_set};
use crate::engine::Engine;
use crate::engine::commands::Row;
use crate::journal::Full;
use crate::keyspace::DbHandle;
use crate::lock::UNLOCK_LATCH_PREFIX;
use crate::request::Argv;
use crate::script::Sha;
use crate::value::{IntBuffer, Value};
use std::collections::HashMap;

/// The commands that give a deadline to a key, and do nothing else.
pub(in crate::engine) const EXPIRE_COMMANDS: [&str; 4] = ["expire", "pexpire", "expireat", "pexpireat"];

/// The scripts that have added data at the limit, after a first write that added none.
///
/// The engine lets such a script finish, so that its changes are complete. It refuses the next runs at their first
/// write.
#[derive(Debug, Default)]
pub(in crate::engine) struct GrowingScripts {
    added_bytes: HashMap<FirstWrite, usize>,
    total_bytes: usize,
}

/// How a run of a script begins. One script may both add data and renew a lock, but these runs begin differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::engine) struct FirstWrite {
    /// The SHA-1 of the script or of the function's name.
    script: Sha,
    command: usize,
    key_has_deadline: bool,
}

impl Engine {
    /// Must be called after a restart. Tells the journal by how much the data exceed its files, as they do after COPY.
    pub(in crate::engine) fn count_loaded_data(&mut self) {
        let Some(status) = self.journal.status().filter(|status| status.log_bytes > 0) else { return };
        let file_bytes = (status.snapshot_bytes + status.log_bytes) as usize;
        self.journal.count_unlogged(data_bytes(&self.replica.state).saturating_sub(file_bytes));
    }

    /// Tells the journal how much more memory the server uses than an empty one.
    pub(in crate::engine) fn report_used_memory(&mut self) {
        let bytes = self.used_memory().saturating_sub(self.local.quota.startup_bytes);
        self.journal.note_used_memory(bytes);
    }

    /// Whether no write may add data.
    pub(in crate::engine) fn is_data_margin_used_up(&self) -> bool {
        self.replica.recorder.is_recording() && self.journal.growth_bytes_max() == 0
    }

    /// Whether the write can make a snapshot larger, by more than the digits of a number.
    pub(in crate::engine) fn adds_data(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> bool {
        let has_changed_data = self.has_changed_data();
        let mut database = self.replica.db_handle(db);
        if has_no_effect(&mut database, row, argv) {
            return false;
        }
        // A snapshot repeats the key for its deadline. But some scripts renew a lock with SET and then PEXPIRE.
        if !database.recorder.has_removed_deadline
            && adds_deadline(row, argv)
            && database.peek(argv[1]).is_some()
            && database.deadline(argv[1]) == Some(None)
        {
            return true;
        }
        match (row.spec.name, &argv[1..]) {
            // Each release of Redisson stores its result for some seconds.
            ("set", [key, [_], b"px", _]) if has_changed_data && key.starts_with(UNLOCK_LATCH_PREFIX) => false,
            ("set" | "getset", [key, value, ..]) | ("setex" | "psetex", [key, _, value]) => match database.peek(key) {
                Some(Value::String(old)) => old.len() < value.len(),
                _ => true,
            },
            ("rename" | "renamenx", [from, to]) => from.len() < to.len(),
            ("smove", [_, to, _]) => database.peek(to).is_none(),
            // As the first write, LOCK checks the space itself.
            ("lock", [key, ..]) => {
                has_changed_data && (database.peek(key).is_none() || database.state.token(db, key).is_none())
            }
            _ => row.is(Flags::DENYOOM) && !only_overwrites(&database, row, argv) && !self.changes_lock(db, row, argv),
        }
    }

    /// Must be called before a blocked request is served. BLMOVE and BRPOPLPUSH can create a key with a long name.
    pub(in crate::engine) fn check_destination(&mut self, db: usize, argv: Argv<'_>) -> Result<(), CommandError> {
        if self.lookup(argv).is_ok_and(|row| row.is(Flags::DENYOOM))
            && self.replica.db_handle(db).peek(argv[2]).is_none()
        {
            self.journal.check_growth(argv[2].len())?;
        }
        Ok(())
    }

    pub(in crate::engine) fn describe_first_write(
        &mut self,
        script: Sha,
        db: usize,
        row: &Row,
        argv: Argv<'_>,
    ) -> FirstWrite {
        let mut database = self.replica.db_handle(db);
        let has_deadline = |key: &&[u8]| database.peek(key).is_some() && database.deadline(key) != Some(None);
        FirstWrite { script, command: row.id, key_has_deadline: argv.get(1).is_some_and(has_deadline) }
    }

    /// Must be called before the first write of a script at the limit.
    #[cold]
    pub(in crate::engine) fn refuse_growing_script(&self, first_write: FirstWrite) -> Result<(), Full> {
        let is_growing = self.local.quota.growing_scripts.added_bytes.contains_key(&first_write);
        if is_growing { Err(Full::no_space()) } else { Ok(()) }
    }

    /// Must be called before a script or transaction at the limit adds data with the request `argv`.
    ///
    /// # Errors
    /// Scripts have added too much in this way: a loop has no limit, and a client can send a new text each time.
    #[cold]
    pub(in crate::engine) fn admit_growth_at_limit(
        &mut self,
        first_write: FirstWrite,
        db: usize,
        row: &Row,
        argv: Argv<'_>,
    ) -> Result<(), CommandError> {
        self.note_growing_script(first_write, argv).or_else(|full| self.allow_lock_deadline(db, row, argv, full.into()))
    }

    fn note_growing_script(&mut self, first_write: FirstWrite, argv: Argv<'_>) -> Result<(), Full> {
        const TOTAL_BYTES_MAX: usize = 256 << 10;
        /// Scripts that add less than this have twice the total, so that a loop does not make them fail.
        const SMALL_BYTES: usize = 4096;
        const SCRIPTS_MAX: usize = 10_000;
        let GrowingScripts { added_bytes, total_bytes } = &mut self.local.quota.growing_scripts;
        if added_bytes.len() == SCRIPTS_MAX {
            return Err(Full::no_space());
        }
        let (script_bytes, bytes) = (added_bytes.entry(first_write).or_default(), request_bytes(argv));
        *script_bytes += bytes;
        let limit = if *script_bytes < SMALL_BYTES { 2 * TOTAL_BYTES_MAX } else { TOTAL_BYTES_MAX };
        if *total_bytes + bytes > limit {
            return Err(Full::no_space());
        }
        *total_bytes += bytes;
        Ok(())
    }
}

/// Whether the write changes nothing, because its key is missing or its condition fails. A script that renews several
/// locks sends such a write for each lock that it has lost. False for commands that such scripts do not use.
fn has_no_effect(database: &mut DbHandle<'_>, row: &Row, argv: Argv<'_>) -> bool {
    let [_, key, words @ ..] = argv else { return false };
    // `would_set` and `holder` would delete an expired key.
    let exists = database.peek(key).is_some();
    match row.spec.name {
        "set" if exists => !would_set(database, argv),
        "set" => !row.spec.may_grow(argv),
        "lock" if exists => !holder(database, key, words[0]).is_ok_and(|holder| holder == Holder::Owner),
        "lock" => has_option(&words[1..], &["xx"]),
        "copy" | "smove" | "lmove" | "rpoplpush" | "lpushx" | "rpushx" => !exists,
        _ => false,
    }
}

/// Splits the words after the key of ZADD into options, and pairs of a score and a member.
pub(in crate::engine) fn split_zadd_options(words: Argv<'_>) -> (Argv<'_>, Argv<'_>) {
    let is_option = |word: &&&[u8]| has_option(&[word], &["nx", "xx", "gt", "lt", "ch", "incr"]);
    words.split_at(words.iter().take_while(is_option).count())
}

/// Whether the request gives a deadline to a key that has none.
fn adds_deadline(row: &Row, argv: Argv<'_>) -> bool {
    match row.spec.name {
        "set" | "getex" => has_option(&argv[2..], &["ex", "px", "exat", "pxat"]),
        "setex" | "psetex" => true,
        name => {
            EXPIRE_COMMANDS.contains(&name)
                && args::int(argv[2]).is_ok_and(|time| time > 0)
                && !has_option(&argv[3..], &["xx", "gt"])
        }
    }
}

/// Whether all keys, fields or members that the request writes exist, and get no longer values.
fn only_overwrites(database: &DbHandle<'_>, row: &Row, argv: Argv<'_>) -> bool {
    let [_, key, words @ ..] = argv else { return false };
    match (database.peek(key), row.spec.name) {
        (Some(_), "setnx") => true,
        (Some(Value::Hash(hash)), "hsetnx") => hash.contains(words[0]),
        (Some(Value::Hash(hash)), "hset" | "hmset") => words.as_chunks().0.iter().all(|[field, value]| {
            hash.get(field).is_some_and(|old| old.bytes(&mut IntBuffer::new()).len() >= value.len())
        }),
        (Some(Value::Set(set)), "sadd") => words.iter().all(|member| set.contains(member)),
        (Some(Value::SortedSet(set)), "zadd") => {
            let (_, pairs) = split_zadd_options(words);
            pairs.iter().skip(1).step_by(2).all(|member| set.score(member).is_some())
        }
        _ => false,
    }
}
