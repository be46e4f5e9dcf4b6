//! [`Gate`]: applies the rule of the quota to one request, near a limit.

use super::{
    ENTRY_TOO_LARGE, OUT_OF_MEMORY, Quota, SERVER_COSTS, ScriptQuota, entry_bytes_with, request_bytes, write_class,
};
use crate::base::limits::{ENTRY_BYTES_MAX, SCRIPT_MEMORY_BYTES_MAX, SMALL_WRITE_BYTES};
use crate::config::Config;
use crate::database::command::cost::{CostContext, cost_of};
use crate::database::command::{CommandError, CommandResult, Flags, keys_with_access};
use crate::database::quota::{Added, Caller, Cost, LARGE_ENTRY_BYTES, Level, RunId};
use crate::database::replica::Replica;
use crate::execution::engine::commands::Row;
use crate::protocol::request::Argv;
use crate::script::Sha;
use crate::storage::journal::{Full, Journal, WriteClass};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// A request that is about to run.
#[derive(Clone, Copy)]
pub(in crate::execution::engine) struct Request<'a> {
    pub(in crate::execution::engine) db: usize,
    pub(in crate::execution::engine) row: &'a Row,
    pub(in crate::execution::engine) argv: Argv<'a>,
    /// `KEYS` of the script that sends the request; `None` without a script.
    pub(in crate::execution::engine) script_keys: Option<Argv<'a>>,
}

impl<'a> Request<'a> {
    /// A request that a client has sent, also in a transaction.
    pub(in crate::execution::engine) fn of_client(db: usize, row: &'a Row, argv: Argv<'a>) -> Self {
        Self { db, row, argv, script_keys: None }
    }
}

/// The parts of the engine that the quota needs.
pub(super) struct Gate<'a> {
    pub(super) quota: &'a mut Quota,
    pub(super) replica: &'a mut Replica,
    pub(super) journal: &'a dyn Journal,
    pub(super) config: &'a Config,
    /// Whether the running script or transaction has changed data.
    pub(super) has_changed_data: bool,
}

impl Gate<'_> {
    pub(super) fn cost(&mut self, request: Request<'_>) -> Cost {
        let Request { db, row, argv, script_keys } = request;
        let keys = self.replica.db_handle(db);
        let mut cx = CostContext { keys, args: argv, script_keys, has_changed_data: self.has_changed_data };
        cost_of(row.spec, SERVER_COSTS, &mut cx)
    }

    fn memory_level(&mut self, added_bytes: usize) -> Level {
        self.quota.memory.level(self.config, self.journal, added_bytes)
    }

    /// Whether a write with this cost makes a snapshot larger. Some scripts renew a lock with SET, which removes its
    /// deadline, and then give it a new one.
    fn adds_data(&self, cost: Cost) -> bool {
        match cost.added {
            Added::Nothing => false,
            Added::Attribute => !self.replica.recorder.has_removed_deadline,
            Added::Arguments | Added::Unknown => true,
        }
    }

    /// Whether a write with this cost adds data although the journal has used up its margin for updates.
    fn exceeds_data_limit(&self, cost: Cost) -> bool {
        self.adds_data(cost) && self.replica.recorder.is_recording() && self.journal.growth_bytes_max() == 0
    }

    /// The class of a write that is the first change of its request.
    #[cold]
    pub(super) fn write_class(&mut self, request: Request<'_>) -> WriteClass {
        let cost = self.cost(request);
        if self.exceeds_data_limit(cost) {
            return WriteClass::Growth;
        }
        let caller = match request.script_keys {
            Some(keys) => Caller::Script { may_hold_lock: self.may_hold_lock(request, keys.first().copied()) },
            None => Caller::Client,
        };
        write_class(cost.disk_level(caller))
    }

    /// See [`Caller::Script`].
    fn may_hold_lock(&mut self, Request { db, row, argv, .. }: Request<'_>, first_key: Option<&[u8]>) -> bool {
        let (keys, database) = (keys_with_access(row.spec, argv), self.replica.db_handle(db));
        let exists = |key: &[u8]| database.peek(key).is_some();
        !keys.is_empty() && keys.iter().all(|(at, _)| exists(argv[*at]))
            || first_key
                .is_some_and(|key| exists(key) && database.state.may_be_lock(db, key, &database.recorder.locks.names))
    }

    /// Refuses a request if the disk has no space for its entry of `bytes`. Otherwise the journal would discard the
    /// entry, and the server would close all connections. A long request may not use the space for releases.
    /// `may_grow` says whether one of the commands in the entry has [`Flags::DENYOOM`].
    pub(super) fn check_size(&mut self, request: Request<'_>, may_grow: bool, bytes: usize) -> CommandResult {
        if bytes > SMALL_WRITE_BYTES && request_bytes(request.argv) > SMALL_WRITE_BYTES {
            self.journal.check_space(WriteClass::Update)?;
        }
        self.check_large_entry(request, may_grow, bytes)
    }

    /// Whether the format of the journal and its disk can take an entry of `bytes`.
    fn check_large_entry(&mut self, request: Request<'_>, may_grow: bool, bytes: usize) -> CommandResult {
        if bytes < LARGE_ENTRY_BYTES || !self.replica.recorder.is_recording() {
            return Ok(());
        }
        if bytes > ENTRY_BYTES_MAX {
            return Err(ENTRY_TOO_LARGE);
        }
        let cost = if may_grow { Cost::GROWTH } else { self.cost(request) };
        if self.adds_data(cost) {
            // A snapshot repeats a key for its deadline.
            let keys = keys_with_access(request.row.spec, request.argv);
            let key_bytes = keys.iter().map(|(at, _)| request.argv[*at].len()).max().unwrap_or(0);
            self.journal.check_growth(bytes + key_bytes + self.replica.recorder.unlogged_bytes)?;
        }
        Ok(self.journal.check_size(bytes)?)
    }

    /// Checks a write of a transaction. The check of EXEC knows only the size of the requests, and their effects can be
    /// a hundred times larger. And an earlier command may have deleted the key that this one was admitted for.
    #[cold]
    pub(super) fn check_queued_write(&mut self, request: Request<'_>) -> CommandResult {
        let cost = self.cost(request);
        self.check_data_limit(request, cost, None)?;
        let bytes = entry_bytes_with(self.replica, request.argv);
        let fits = self.check_large_entry(request, request.row.is(Flags::DENYOOM), bytes);
        self.check_with_allowance(request, cost, fits)
    }

    /// Checks a write of a script. `is_first` says that the script has called no write before.
    #[cold]
    pub(super) fn check_script_write(
        &mut self,
        script: &mut ScriptQuota,
        request: Request<'_>,
        is_first: bool,
    ) -> CommandResult {
        let (cost, may_grow) = (self.cost(request), request.row.is(Flags::DENYOOM));
        // As in Redis 7.0, `maxmemory` itself applies only to the first write.
        if is_first && script.began_above_maxmemory && may_grow && cost.memory_level() == Level::Normal {
            return Err(OUT_OF_MEMORY);
        }
        if let Some(sha) = script.sha_at_data_limit {
            let run = *script.run.get_or_insert_with(|| self.identify_run(sha, request));
            if is_first && self.quota.allowance.is_growing(run) {
                return Err(Full::no_space().into());
            }
            self.check_data_limit(request, cost, Some(run))?;
        }
        let bytes = entry_bytes_with(self.replica, request.argv);
        let fits = if bytes as u64 > self.config.client_query_buffer_limit_bytes {
            // A script may write no more than a client may send.
            Err(CommandError::Text("ERR The changes of this script exceed client-query-buffer-limit"))
        } else if bytes as u64 > SCRIPT_MEMORY_BYTES_MAX && self.memory_level(bytes) >= Level::Critical {
            // The journal copies the entry.
            Err(OUT_OF_MEMORY)
        } else {
            self.check_size(request, may_grow, bytes)
        };
        self.check_with_allowance(request, cost, fits)
    }

    /// Identifies the run of a script by its first write.
    fn identify_run(&mut self, script: Sha, Request { db, row, argv, .. }: Request<'_>) -> RunId {
        let mut database = self.replica.db_handle(db);
        let has_deadline = |key: &&[u8]| database.peek(key).is_some() && database.deadline(key) != Some(None);
        let first_write = (script, row.id, argv.get(1).is_some_and(has_deadline));
        RunId(BuildHasherDefault::<DefaultHasher>::default().hash_one(first_write))
    }

    /// Lets a script or transaction exceed the journal's limit for data only from the shared allowance.
    fn check_data_limit(&mut self, request: Request<'_>, cost: Cost, run: Option<RunId>) -> Result<(), Full> {
        let fits =
            !self.exceeds_data_limit(cost) || self.quota.allowance.take_shared(run, cost, request_bytes(request.argv));
        if fits { Ok(()) } else { Err(Full::no_space()) }
    }

    /// Adds the check of the memory to `entry_fits`, the check of the entry. If one of them refuses the write, the
    /// script or transaction continues from its allowance.
    fn check_with_allowance(&mut self, request: Request<'_>, cost: Cost, entry_fits: CommandResult) -> CommandResult {
        if entry_fits.is_err() && !self.has_changed_data {
            return entry_fits;
        }
        let memory = self.memory_level(0);
        let Err(error) = entry_fits.and_then(|()| self.check_script_memory(cost, memory)) else { return Ok(()) };
        if self.quota.allowance.take(cost, request_bytes(request.argv), memory) { Ok(()) } else { Err(error) }
    }

    /// From the level `critical` on, refuses a write of a script or transaction that adds data. Other writes take
    /// memory, too, for example for messages. So it refuses all writes once the script or transaction has taken much.
    fn check_script_memory(&mut self, cost: Cost, memory: Level) -> CommandResult {
        if memory < Level::Critical {
            return Ok(());
        }
        let used_bytes = self.quota.memory.used_bytes();
        let grown_bytes = used_bytes.saturating_sub(*self.quota.request_start_bytes.get_or_insert(used_bytes));
        // The entry fills memory that is allocated already, and the journal copies it.
        let taken_bytes = grown_bytes + self.replica.recorder.effects.as_bytes().len() as u64;
        if memory > cost.memory_level() || taken_bytes > SCRIPT_MEMORY_BYTES_MAX { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }
}
