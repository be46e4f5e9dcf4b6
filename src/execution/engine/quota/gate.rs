//! [`Gate`]: applies the rule of the quota to one request, near a limit.

use super::accounts::{Accounts, KEY_OVERHEAD_BYTES, Run};
use super::memory::{MemoryMeter, request_bytes};
use crate::base::limits::{
    ALLOWANCE_BYTES, ENTRY_BYTES_MAX, SCRIPT_GROWTH_BYTES, SCRIPT_MEMORY_BYTES_MAX, SMALL_WRITE_BYTES,
};
use crate::config::Config;
use crate::database::command::cost::{CostContext, DeclaredCost, cost_of};
use crate::database::command::lock::acquisition::{ScriptInput, Write};
use crate::database::command::{Access, CommandError, CommandResult, Flags, keys_with_access};
use crate::database::quota::{Added, Caller, Cost, LARGE_ENTRY_BYTES, Level, RunId, RunIds};
use crate::database::replica::Replica;
use crate::execution::engine::commands::Row;
use crate::execution::engine::{blocking, blocking_stream, lock};
use crate::lock::Certainty;
use crate::lock::view::stats::naming::name_of;
use crate::protocol::request::Argv;
use crate::storage::journal::{Effects, Full, Journal, WriteClass};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

/// The costs that server commands declare.
const SERVER_COSTS: &[&[DeclaredCost]] = &[lock::COSTS, blocking::COSTS, blocking_stream::COSTS];

pub(in crate::execution::engine) const OUT_OF_MEMORY: CommandError =
    CommandError::Text("OOM command not allowed when used memory > 'maxmemory'.");

pub(super) const ENTRY_TOO_LARGE: CommandError =
    CommandError::Text("ERR The changes exceed 2 GB, the limit of the journal");

/// A request that is about to run.
#[derive(Clone, Copy)]
pub(in crate::execution::engine) struct Request<'a> {
    pub(in crate::execution::engine) db: usize,
    pub(in crate::execution::engine) row: &'a Row,
    pub(in crate::execution::engine) argv: Argv<'a>,
    /// The script that sends the request.
    pub(in crate::execution::engine) script: Option<&'a ScriptQuota<'a>>,
}

impl<'a> Request<'a> {
    /// A request that a client has sent, also in a transaction.
    pub(in crate::execution::engine) fn of_client(db: usize, row: &'a Row, argv: Argv<'a>) -> Self {
        Self { db, row, argv, script: None }
    }
}

/// What the quota knows about a running script.
pub(in crate::execution::engine) struct ScriptQuota<'a> {
    /// Its SHA-1, or the name of the function.
    pub(in crate::execution::engine) name: &'a [u8],
    pub(in crate::execution::engine) input: ScriptInput<'a>,
    pub(in crate::execution::engine) began_above_maxmemory: bool,
    /// Whether it has the flag `allow-oom`.
    pub(in crate::execution::engine) allows_oom: bool,
}

/// The class of the writes that the disk admits up to this level.
pub(super) fn write_class(level: Level) -> WriteClass {
    match level {
        Level::Normal => WriteClass::Growth,
        Level::Tight => WriteClass::Update,
        Level::Critical => WriteClass::Release,
        Level::Exhausted => WriteClass::Deletion,
    }
}

/// The approximate size of the next journal entry after this request.
pub(super) fn entry_bytes_with(replica: &Replica, argv: Argv<'_>) -> usize {
    replica.recorder.effects.as_bytes().len() + Effects::bytes_of(argv)
}

pub(super) fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// The parts of the engine that the quota needs.
pub(super) struct Gate<'a> {
    pub(super) memory: &'a mut MemoryMeter,
    pub(super) accounts: &'a mut Accounts,
    pub(super) run: &'a mut Option<Box<Run>>,
    pub(super) replica: &'a mut Replica,
    pub(super) journal: &'a dyn Journal,
    pub(super) config: &'a Config,
    /// Whether the running script or transaction has changed data.
    pub(super) has_changed_data: bool,
}

/// What a request costs.
impl Gate<'_> {
    pub(super) fn cost(&mut self, request: Request<'_>) -> Cost {
        let Request { db, row, argv, script } = request;
        let keys = self.replica.db_handle(db);
        let script_keys = script.map(|script| script.input.keys);
        let mut cx = CostContext { keys, args: argv, script_keys, has_changed_data: self.has_changed_data };
        cost_of(row.spec, SERVER_COSTS, &mut cx)
    }

    /// Whether a write takes a lock. It `is_watched` if it belongs to a transaction after WATCH.
    pub(super) fn classify(&mut self, Request { db, row, argv, script }: Request<'_>, is_watched: bool) -> Certainty {
        let write = Write { spec: row.spec, argv, script: script.map(|script| script.input), is_watched };
        write.classify(&self.replica.db_handle(db))
    }

    /// The level of memory after the server has allocated `added_bytes` more, whatever eviction may free.
    fn memory_level(&mut self, added_bytes: usize) -> Level {
        let excess_bytes = self.memory.excess_bytes(&self.replica.state, self.config, self.journal, added_bytes);
        Level::of_memory(excess_bytes, self.config.memory_level_bytes())
    }

    fn is_disk_short(&self) -> bool {
        self.journal.check_space(WriteClass::Growth).is_err() || self.is_data_margin_used_up()
    }

    /// Whether the journal could not compact more data, so that no write may add any.
    pub(super) fn is_data_margin_used_up(&self) -> bool {
        self.replica.recorder.is_recording() && self.journal.growth_bytes_max() == 0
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
        self.adds_data(cost) && self.is_data_margin_used_up()
    }

    /// The class of a write that is the first change of its request.
    #[cold]
    pub(super) fn write_class(&mut self, request: Request<'_>) -> WriteClass {
        let cost = self.cost(request);
        if self.exceeds_data_limit(cost) {
            return WriteClass::Growth;
        }
        let caller = match request.script {
            Some(script) => Caller::Script { may_hold_lock: self.may_hold_lock(request, script.input.keys.first()) },
            None => Caller::Client,
        };
        write_class(cost.disk_level(caller))
    }

    /// See [`Caller::Script`].
    fn may_hold_lock(&mut self, Request { db, row, argv, .. }: Request<'_>, first_key: Option<&&[u8]>) -> bool {
        let (keys, database) = (keys_with_access(row.spec, argv), self.replica.db_handle(db));
        let exists = |key: &[u8]| database.peek(key).is_some();
        let is_lock = |key| database.state.classify_stored(db, key, &database.recorder.locks.names) > Certainty::NoLock;
        !keys.is_empty() && keys.iter().all(|(at, _)| exists(argv[*at]))
            || first_key.is_some_and(|key| exists(key) && is_lock(key))
    }
}

/// The reserve for locks.
impl Gate<'_> {
    /// The size of the reserve, if locks can use it now. It is memory, so it does not help on a full disk.
    pub(super) fn reserve_bytes(&mut self) -> usize {
        let is_usable = self.memory_level(0) < Level::Critical && !self.is_disk_short();
        if is_usable { self.config.lock_reserve_bytes() as usize } else { 0 }
    }

    /// Whether the reserve admits a lock that adds `bytes`. An attempt that adds nothing needs no room: it finds the
    /// lock held, or replaces its owner.
    pub(super) fn reserve_admits(&mut self, certainty: Certainty, bytes: usize) -> bool {
        let reserve_bytes = self.reserve_bytes();
        if bytes == 0 {
            return reserve_bytes > 0 && certainty > Certainty::NoLock;
        }
        self.accounts.has_room(&self.replica.state, certainty, KEY_OVERHEAD_BYTES + bytes, reserve_bytes)
    }

    /// Whether the reserve admits this write, which `maxmemory` refuses.
    pub(super) fn reserve_admits_write(&mut self, request: Request<'_>, cost: Cost, is_watched: bool) -> bool {
        let certainty = self.classify(request, is_watched);
        let bytes = if cost.added == Added::Nothing { 0 } else { request_bytes(request.argv) };
        self.reserve_admits(certainty, bytes)
    }

    /// Notes what a write that is about to run adds to its keys, so that the end of its request can charge that.
    pub(super) fn note_write(&mut self, request: Request<'_>, cost: Cost, is_first: bool) {
        let takes_space = self.adds_data(cost) && (cost.added != Added::Attribute || self.is_disk_short());
        let is_watched = self.replica.recorder.is_watched;
        let certainty = if takes_space { self.classify(request, is_watched) } else { Certainty::NoLock };

        let run = self.run.get_or_insert_default();
        run.is_charged = true;
        let keys = keys_with_access(request.row.spec, request.argv);
        let bytes = request_bytes(request.argv) / keys.len().max(1);
        for (at, access) in keys {
            let written = run.write(&self.replica.state, request.db, request.argv[at]);
            if takes_space && !access.intersects(Access::RO | Access::DELETE) {
                written.add(bytes, certainty, is_first);
            }
        }
    }
}

/// Scripts and transactions.
impl Gate<'_> {
    /// Decides about a script or transaction during a shortage, before it has changed anything.
    #[cold]
    pub(super) fn check_first_write(&mut self, request: Request<'_>) -> CommandResult {
        let cost = self.cost(request);
        let ids = self.identify_run(request, cost);
        let run = self.run.get_or_insert_default();
        run.is_charged = true;
        run.ids = run.ids.or(ids);
        let ids = run.ids.unwrap_or_default();

        let allows_oom = request.script.is_some_and(|script| script.allows_oom);
        let is_limited = request.script.is_some_and(|script| script.began_above_maxmemory) && !allows_oom;
        let is_growth = request.row.is(Flags::DENYOOM) && cost.memory_level() == Level::Normal;
        if is_limited && is_growth && !self.reserve_admits_write(request, cost, false) {
            return Err(OUT_OF_MEMORY);
        }

        if self.is_disk_short() {
            // A longer value would exceed the headroom, or use the space that is left for releases.
            let takes_updates = self.journal.check_space(WriteClass::Update).is_ok();
            let value_bytes_max = if takes_updates { ALLOWANCE_BYTES } else { SMALL_WRITE_BYTES };
            let is_too_long = |script: &ScriptQuota<'_>| script.input.args.iter().any(|it| it.len() > value_bytes_max);
            let is_refused = request.script.is_some_and(is_too_long)
                || self.accounts.is_growing(&self.replica.state, ids, ALLOWANCE_BYTES);
            if is_refused {
                return Err(self.journal.check_space(WriteClass::Growth).err().unwrap_or_else(Full::no_space).into());
            }
        }

        let level_max = if allows_oom { Level::Tight } else { Level::Normal };
        if self.memory_level(0) > level_max && self.accounts.is_growing(&self.replica.state, ids, SCRIPT_GROWTH_BYTES) {
            return Err(OUT_OF_MEMORY);
        }
        Ok(())
    }

    /// Identifies a run by its scripts and by how it begins, because one script may both add data and renew a lock.
    /// `None` without a script: the costs of all other requests are known before they run.
    fn identify_run(&mut self, Request { db, row, argv, script }: Request<'_>, cost: Cost) -> Option<RunIds> {
        let transaction = self.run.as_ref().and_then(|run| run.transaction);
        let program = transaction.or(script.map(|script| hash_of(script.name)))?;
        let (state, key) = (&self.replica.state, argv.get(1).copied().unwrap_or_default());
        let has_deadline = state.deadline_of(db, key).is_some();
        let by_program = RunId(hash_of((program, row.id, has_deadline)));

        // Some clients put their values into the text of a script, so that each run has a new one. These runs still
        // begin by moving a counter of one name in one direction. A lock has a deadline, so no renewal gets this id.
        let changes_counter =
            state.value(db, key).is_some() && !has_deadline && row.is(Flags::DENYOOM) && cost.added == Added::Nothing;
        let is_negative = argv.last().is_some_and(|amount| amount.starts_with(b"-"));
        let by_counter = changes_counter.then(|| RunId(hash_of((row.id, name_of(key), is_negative))));
        Some([Some(by_program), by_counter])
    }

    /// Checks that a write stays within the headroom of its script or transaction, and notes what it adds.
    #[cold]
    pub(super) fn check_headroom(&mut self, request: Request<'_>, is_first: bool) -> CommandResult {
        let cost = self.cost(request);
        let fits = self.check_entry(request, cost).and_then(|()| self.check_taken_memory());
        if let Err(error) = fits {
            if !self.has_changed_data {
                return Err(error);
            }
            let run = self.run.get_or_insert_default();
            if !run.allowance.take(cost, request_bytes(request.argv)) {
                self.accounts.scripts.note_stop(run.ids.unwrap_or_default());
                return Err(error);
            }
        }

        if self.run.as_ref().is_some_and(|run| run.is_charged) {
            self.note_write(request, cost, is_first);
        }
        Ok(())
    }

    /// Whether the journal can take the entry of a script or transaction with this write.
    fn check_entry(&mut self, request: Request<'_>, cost: Cost) -> CommandResult {
        let bytes = entry_bytes_with(self.replica, request.argv);
        if self.has_changed_data && bytes <= ALLOWANCE_BYTES {
            return Ok(());
        }
        if self.exceeds_data_limit(cost) {
            return Err(Full::no_space().into());
        }

        let may_grow = request.row.is(Flags::DENYOOM);
        if request.script.is_none() {
            // The check of EXEC knew only the size of the requests, and their effects can be a hundred times larger.
            self.check_large_entry(request, may_grow, bytes)
        } else if bytes as u64 > self.config.client_query_buffer_limit_bytes {
            // A script may write no more than a client may send.
            Err(CommandError::Text("ERR The changes of this script exceed client-query-buffer-limit"))
        } else if bytes as u64 > SCRIPT_MEMORY_BYTES_MAX && self.memory_level(bytes) >= Level::Critical {
            // The journal copies the entry.
            Err(OUT_OF_MEMORY)
        } else {
            self.check_size(request, may_grow, bytes)
        }
    }

    /// From the level `critical` on, stops a script or transaction that has taken much memory. Writes that add no data
    /// take some, too, for example for messages.
    fn check_taken_memory(&mut self) -> CommandResult {
        if self.memory_level(0) < Level::Critical {
            return Ok(());
        }
        let used_bytes = self.memory.used_bytes(&self.replica.state);
        let start_bytes = *self.run.get_or_insert_default().start_bytes.get_or_insert(used_bytes);
        // The entry fills memory that is allocated already, and the journal copies it.
        let taken_bytes =
            used_bytes.saturating_sub(start_bytes) + self.replica.recorder.effects.as_bytes().len() as u64;
        if taken_bytes > self.config.script_headroom_bytes() { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }

    /// Charges what the request has added. Workers and releases pay nothing, unless the server has no room left for
    /// them either.
    #[cold]
    pub(super) fn settle(&mut self, run: Run) {
        let has_room = self.memory_level(0) < Level::Exhausted && !self.is_data_margin_used_up();
        if run.ids.is_some() && has_room && run.has_consumed(&self.replica.state) {
            return;
        }
        let reserve_bytes = self.reserve_bytes();
        self.accounts.settle(&self.replica.state, run, reserve_bytes);
    }
}

/// The size of entries.
impl Gate<'_> {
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
}
