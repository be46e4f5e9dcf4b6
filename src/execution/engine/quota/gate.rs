//! [`Gate`]: applies the rule of the quota to one request, near a limit.
//!
//! # Scripts
//!
//! The first write of a script decides whether it runs. But a semaphore's release and a flash sale both begin by
//! changing a counter. So during a shortage each script is charged with its net growth: the sizes of its keys after a
//! run, minus their sizes before. All charged scripts share 1 MB equally, or 256 KB for the disk, and one that has used
//! its share is refused at its first write.
//!
//! - A run is not charged if it takes an element from a collection, or if it deletes a string and adds at most 1 KB.
//!   This ends at the memory level `exhausted`, and when the journal has used up its margin.
//! - A script with the flag `allow-oom` is refused only from the memory level `critical` on.
//! - On a full disk, a script is refused if an argument is longer than 256 KB, or than 4 KB from `critical` on.
//! - A script with several keys that has read more than 128 KB may be about to move these data. It is refused unless
//!   the disk has space for twice as much.
//!
//! A run that exceeds its headroom is stopped, and so are its later runs, at their first write. With `redis.pcall`, it
//! can still finish within its [`Allowance`](crate::database::quota::Allowance).

use super::accounts::{Accounts, KEY_OVERHEAD_BYTES, Run, Sizes};
use super::memory::{MemoryMeter, request_bytes};
use crate::base::limits::{
    ALLOWANCE_BYTES, ENTRY_BYTES_MAX, SCRIPT_GROWTH_BYTES, SCRIPT_MEMORY_BYTES_MAX, SMALL_WRITE_BYTES,
};
use crate::config::Config;
use crate::database::command::cost::CostContext;
use crate::database::command::{CommandError, CommandResult, Flags, keys_with_access};
use crate::database::dataset::Dataset;
use crate::database::quota::{Added, Caller, Cost, LARGE_ENTRY_BYTES, Level, REVIEWS_PER_REQUEST, RunId, RunIds};
use crate::execution::engine::commands::RegisteredCommand;
use crate::lock::Verdict;
use crate::lock::recognition::acquisition::{ScriptInput, Write};
use crate::lock::recognition::naming::name_of;
use crate::protocol::request::Argv;
use crate::storage::journal::{Effects, Full, Journal, WriteClass};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

pub(in crate::execution::engine) const OUT_OF_MEMORY: CommandError =
    CommandError::Text("OOM command not allowed when used memory > 'maxmemory'.");

pub(super) const ENTRY_TOO_LARGE: CommandError =
    CommandError::Text("ERR The changes exceed 2 GB, the limit of the journal");

/// A request that is about to run.
#[derive(Clone, Copy)]
pub(in crate::execution::engine) struct Request<'a> {
    pub(in crate::execution::engine) db: usize,
    pub(in crate::execution::engine) row: &'a RegisteredCommand,
    pub(in crate::execution::engine) argv: Argv<'a>,
    /// The script that sends the request.
    pub(in crate::execution::engine) script: Option<&'a ScriptQuota<'a>>,
}

impl<'a> Request<'a> {
    /// A request that a client has sent, also in a transaction.
    pub(in crate::execution::engine) fn of_client(db: usize, row: &'a RegisteredCommand, argv: Argv<'a>) -> Self {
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
    /// The strings that its commands have returned. If it has several keys, it may move them all to another one.
    pub(in crate::execution::engine) read_bytes: usize,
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
pub(super) fn entry_bytes_with(dataset: &Dataset, argv: Argv<'_>) -> usize {
    dataset.recorder.entry.effects.as_bytes().len() + Effects::bytes_of(argv)
}

pub(super) fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// The parts of the engine that the quota needs.
pub(super) struct Gate<'a> {
    pub(super) memory: &'a mut MemoryMeter,
    pub(super) accounts: &'a mut Accounts,
    pub(super) run: &'a mut Option<Box<Run>>,
    pub(super) dataset: &'a mut Dataset,
    pub(super) journal: &'a dyn Journal,
    pub(super) config: &'a Config,
    /// Whether the running script or transaction has changed data.
    pub(super) has_changed_data: bool,
}

/// What a request costs.
impl Gate<'_> {
    pub(super) fn cost(&mut self, request: Request<'_>) -> Cost {
        let Request { db, row, argv, script } = request;
        let keys = self.dataset.db_handle(db);
        let script_keys = script.map(|script| script.input.keys);
        let mut cx = CostContext { keys, args: argv, script_keys, has_changed_data: self.has_changed_data };
        row.spec.cost_of(&mut cx)
    }

    /// Whether a write takes a lock. It `is_watched` if it belongs to a transaction after WATCH.
    pub(super) fn classify(&mut self, Request { db, row, argv, script }: Request<'_>, is_watched: bool) -> Verdict {
        let Dataset { state, recorder, now, .. } = &*self.dataset;
        let script = script.map(|script| script.input);
        let write = Write { command: row.spec.name, argv, script, is_watched, keys: state, db, now: *now };
        write.judge(state.declarations(recorder.locks.names()))
    }

    /// The level of memory after the server has allocated `added_bytes` more, whatever eviction may free.
    fn level_before_eviction(&mut self, added_bytes: usize) -> Level {
        let excess_bytes = self.memory.excess_bytes(&self.dataset.state, self.config, self.journal, added_bytes);
        self.level_of(excess_bytes, 0)
    }

    /// The level of a server that exceeds `maxmemory`, for a request that may have `margin_bytes` more. The higher
    /// levels count each byte, because they keep the process below its memory limit.
    pub(super) fn level_of(&mut self, excess_bytes: u64, margin_bytes: u64) -> Level {
        // As the sizing rule says, a snapshot may also copy one huge collection.
        let spare_bytes_max = self.config.spare_bytes_max() + self.dataset.state.largest_change_bytes();
        match Level::of_memory(excess_bytes, self.config.memory_level_bytes()) {
            Level::Tight if self.shortage_bytes(excess_bytes, spare_bytes_max) <= margin_bytes => Level::Normal,
            level => level,
        }
    }

    /// The part of an excess that refuses writes or evicts keys. It leaves out what locks and scripts were given, so
    /// that they take no room from others, and up to `spare_bytes_max` that hold no data.
    pub(super) fn shortage_bytes(&mut self, excess_bytes: u64, spare_bytes_max: u64) -> u64 {
        let spare_bytes = self.memory.spare_bytes(&self.dataset.state, self.config, self.journal, spare_bytes_max);
        excess_bytes.saturating_sub(spare_bytes + self.accounts.admitted_bytes() as u64)
    }

    /// Whether a write is a replacement that stays within the margin of workers. It counts by what it adds, although
    /// `excess_bytes` contain its request and its entry.
    pub(super) fn admits_replacement(&mut self, cost: Cost, excess_bytes: u64) -> bool {
        cost.replaced_bytes.is_some_and(|bytes| {
            let margin_bytes = self.config.worker_margin_bytes() + (bytes + bytes.min(SCRIPT_GROWTH_BYTES)) as u64;
            self.level_of(excess_bytes, margin_bytes) == Level::Normal
        })
    }

    /// Gives back the charges for data that are gone, among the next `count` of each kind.
    pub(super) fn review(&mut self, count: usize) {
        self.accounts.review(Sizes { state: &self.dataset.state, is_disk_short: self.is_disk_short() }, count);
    }

    fn is_disk_short(&self) -> bool {
        self.journal.check_space(WriteClass::Growth).is_err() || self.is_data_margin_used_up()
    }

    /// Whether the journal could not compact more data, so that no write may add any.
    pub(super) fn is_data_margin_used_up(&self) -> bool {
        self.dataset.recorder.is_recording() && self.journal.growth_bytes_max() == 0
    }

    /// Whether a write with this cost makes a snapshot larger. Some scripts renew a lock with SET, which removes its
    /// deadline, and then give it a new one.
    fn adds_data(&self, cost: Cost) -> bool {
        match cost.added {
            Added::Nothing => false,
            Added::Attribute => !self.dataset.recorder.entry.has_removed_deadline,
            Added::Arguments | Added::Unknown => true,
        }
    }

    /// The class of a write that is the first change of its request.
    #[cold]
    pub(super) fn write_class(&mut self, request: Request<'_>) -> WriteClass {
        let cost = self.cost(request);
        if self.adds_data(cost) && self.is_data_margin_used_up() {
            return WriteClass::Growth;
        }
        let caller = match request.script {
            Some(script) => Caller::Script { may_hold_lock: self.may_hold_lock(request, script.input.keys.first()) },
            None => Caller::Client,
        };
        write_class(cost.highest_disk_level(caller))
    }

    /// See [`Caller::Script`].
    fn may_hold_lock(&mut self, Request { db, row, argv, .. }: Request<'_>, first_key: Option<&&[u8]>) -> bool {
        let (keys, database) = (keys_with_access(row.spec, argv), self.dataset.db_handle(db));
        let exists = |key: &[u8]| database.peek(key).is_some();
        let is_lock = |key| {
            database.state.judge_for_reserve(db, key, database.recorder.locks.names(), database.now).may_use_reserve()
        };
        !keys.is_empty() && keys.iter().all(|(at, _)| exists(argv[*at]))
            || first_key.is_some_and(|key| exists(key) && is_lock(key))
    }
}

/// The reserve for locks.
impl Gate<'_> {
    /// The size of the reserve, if locks can use it now. It is memory, so it does not help on a full disk.
    pub(super) fn reserve_bytes(&mut self) -> usize {
        let is_usable = self.level_before_eviction(0) < Level::Critical && !self.is_disk_short();
        if is_usable { self.config.lock_reserve_bytes() as usize } else { 0 }
    }

    /// Whether the reserve admits a lock that adds `bytes`. An attempt that adds nothing needs no room: it finds the
    /// lock held, or replaces its owner.
    pub(super) fn reserve_admits(&mut self, verdict: Verdict, bytes: usize) -> bool {
        let reserve_bytes = self.reserve_bytes();
        if bytes == 0 {
            return reserve_bytes > 0 && verdict.may_use_reserve();
        }
        self.accounts.has_room(verdict, KEY_OVERHEAD_BYTES + bytes, reserve_bytes)
    }

    /// Whether the reserve admits this write, which `maxmemory` refuses.
    pub(super) fn reserve_admits_write(&mut self, request: Request<'_>, cost: Cost, is_watched: bool) -> bool {
        let verdict = self.classify(request, is_watched);
        let bytes = if cost.added == Added::Nothing { 0 } else { request_bytes(request.argv) };
        self.reserve_admits(verdict, bytes)
    }

    /// Notes the keys of a write that is about to run, so that the end of its request can charge their growth.
    pub(super) fn note_write(&mut self, request: Request<'_>, is_first: bool) {
        let verdict = self.classify(request, self.dataset.recorder.caller().is_watched);
        for (at, _) in keys_with_access(request.row.spec, request.argv) {
            self.note_key(request.db, request.argv[at], verdict, is_first);
        }
    }

    pub(super) fn note_key(&mut self, db: usize, key: &[u8], verdict: Verdict, is_first: bool) {
        let sizes = Sizes { state: &self.dataset.state, is_disk_short: self.is_disk_short() };
        self.run.get_or_insert_default().write(sizes, db, key, verdict, is_first);
    }
}

/// Scripts and transactions.
impl Gate<'_> {
    /// Decides about a script during a shortage, before it has changed anything.
    #[cold]
    pub(super) fn check_first_write(&mut self, request: Request<'_>, script: &ScriptQuota<'_>) -> CommandResult {
        let ids = self.identify_run(request, script);
        let run = self.run.get_or_insert_default();
        run.is_charged = true;
        run.ids = Some(ids);

        let cost = self.cost(request);
        let is_limited = script.began_above_maxmemory && !script.allows_oom;
        if is_limited && request.row.is(Flags::DENYOOM) && cost.highest_memory_level() == Level::Normal {
            self.review(REVIEWS_PER_REQUEST);
            let added_bytes = request_bytes(request.argv).min(SCRIPT_GROWTH_BYTES);
            let excess_bytes = self.memory.excess_bytes(&self.dataset.state, self.config, self.journal, added_bytes);
            if !self.reserve_admits_write(request, cost, false) && !self.admits_replacement(cost, excess_bytes) {
                return Err(OUT_OF_MEMORY);
            }
        }

        if self.is_disk_short() {
            // A longer value would exceed the headroom, or use the space that is left for releases.
            let takes_updates = self.journal.check_space(WriteClass::Update).is_ok();
            let value_bytes_max = if takes_updates { ALLOWANCE_BYTES } else { SMALL_WRITE_BYTES };
            if script.input.args.iter().any(|arg| arg.len() > value_bytes_max) {
                return Err(self.disk_error());
            }
        }

        let level_max = if script.allows_oom { Level::Tight } else { Level::Normal };
        let is_short = is_limited || self.level_before_eviction(0) > level_max;
        self.check_share(is_short)
    }

    /// Refuses a run whose earlier ones have used up their share of the disk, or of a memory that `is_short`.
    pub(super) fn check_share(&mut self, is_short: bool) -> CommandResult {
        self.review(REVIEWS_PER_REQUEST);
        let ids = self.run.as_ref().and_then(|run| run.ids).unwrap_or_default();
        if self.is_disk_short() && self.accounts.scripts.is_growing(ids, ALLOWANCE_BYTES) {
            return Err(self.disk_error());
        }
        if is_short && self.accounts.scripts.is_growing(ids, SCRIPT_GROWTH_BYTES) { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }

    fn disk_error(&self) -> CommandError {
        self.journal.check_space(WriteClass::Growth).err().unwrap_or_else(Full::no_space).into()
    }

    /// Identifies a run by its scripts and by how it begins, because one script may both add data and renew a lock.
    fn identify_run(&mut self, request: Request<'_>, script: &ScriptQuota<'_>) -> RunIds {
        let program = self.run.as_ref().and_then(|run| run.transaction).unwrap_or_else(|| hash_of(script.name));
        let key = request.argv.get(1).copied().unwrap_or_default();
        let has_deadline = self.dataset.state.deadline_of(request.db, key).is_some();
        [Some(RunId(hash_of((program, request.row.id, has_deadline)))), self.counter_id(request)]
    }

    /// Some clients put their values into the text of a script, so that each run has a new one. These runs still begin
    /// by moving a counter of one name in one direction. A lock has a deadline, so no renewal gets this id.
    pub(super) fn counter_id(&mut self, request: Request<'_>) -> Option<RunId> {
        let (Request { db, row, argv, .. }, state) = (request, &self.dataset.state);
        let key = argv.get(1).filter(|key| state.value(db, key).is_some() && state.deadline_of(db, key).is_none())?;
        let is_negative = argv.last().is_some_and(|amount| amount.starts_with(b"-"));
        let changes_counter = row.is(Flags::DENYOOM) && self.cost(request).added == Added::Nothing;
        changes_counter.then(|| RunId(hash_of((row.id, name_of(key), is_negative))))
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
            self.note_write(request, is_first);
        }
        Ok(())
    }

    /// Whether the journal can take the entry of a script or transaction with this write.
    fn check_entry(&mut self, request: Request<'_>, cost: Cost) -> CommandResult {
        let bytes = entry_bytes_with(self.dataset, request.argv);
        if self.has_changed_data && bytes <= ALLOWANCE_BYTES {
            return Ok(());
        }
        if self.adds_data(cost) && self.is_data_margin_used_up() && !self.has_moved_data(bytes) {
            return Err(Full::no_space().into());
        }
        // A script that first reads much and then removes it must be able to store it again, with some overhead.
        let script = request.script.filter(|script| !self.has_changed_data && script.input.keys.len() > 1);
        if let Some(moved_bytes) = script.map(|script| 2 * script.read_bytes).filter(|it| *it > ALLOWANCE_BYTES) {
            self.journal.check_space(WriteClass::Update)?;
            self.check_large_entry(request, true, moved_bytes.min(ENTRY_BYTES_MAX))?;
        }

        let may_grow = request.row.is(Flags::DENYOOM);
        if request.script.is_none() {
            // The check of EXEC knew only the size of the requests, and their effects can be a hundred times larger.
            self.check_large_entry(request, may_grow, bytes)
        } else if bytes as u64 > self.config.client_query_buffer_limit_bytes {
            // A script may write no more than a client may send.
            Err(CommandError::Text("ERR The changes of this script exceed client-query-buffer-limit"))
        } else if bytes as u64 > SCRIPT_MEMORY_BYTES_MAX && self.level_before_eviction(bytes) >= Level::Critical {
            // The journal copies the entry.
            Err(OUT_OF_MEMORY)
        } else {
            self.check_size(request, may_grow, bytes)
        }
    }

    /// Whether a run with an entry of `bytes` stays within its headroom, because it has removed data too.
    fn has_moved_data(&mut self, bytes: usize) -> bool {
        let Some(run) = self.run.as_mut().filter(|run| run.is_charged && self.has_changed_data) else { return false };
        if bytes > ALLOWANCE_BYTES + run.moved_bytes {
            let grown_bytes = run.grown_bytes(Sizes { state: &self.dataset.state, is_disk_short: true });
            run.moved_bytes = self.dataset.recorder.entry.effects.as_bytes().len().saturating_sub(grown_bytes);
        }
        bytes <= ALLOWANCE_BYTES + run.moved_bytes
    }

    /// From the level `critical` on, stops a script or transaction that has taken much memory. Writes that add no data
    /// take some, too, for example for messages.
    fn check_taken_memory(&mut self) -> CommandResult {
        if self.level_before_eviction(0) < Level::Critical {
            return Ok(());
        }
        let used_bytes = self.memory.used_bytes(&self.dataset.state);
        let start_bytes = *self.run.get_or_insert_default().start_bytes.get_or_insert(used_bytes);
        // The entry fills memory that is allocated already, and the journal copies it.
        let taken_bytes =
            used_bytes.saturating_sub(start_bytes) + self.dataset.recorder.entry.effects.as_bytes().len() as u64;
        if taken_bytes > self.config.script_headroom_bytes() { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }

    /// Charges the growth that the request has caused. Workers and releases pay nothing, unless the server has no room
    /// left for them either.
    #[cold]
    pub(super) fn settle(&mut self, run: &Run) {
        let has_room = self.level_before_eviction(0) < Level::Exhausted && !self.is_data_margin_used_up();
        let reserve_bytes = self.reserve_bytes();
        let sizes = Sizes { state: &self.dataset.state, is_disk_short: self.is_disk_short() };
        let is_exempt = has_room && run.ids.is_some() && run.has_consumed(sizes);
        if !is_exempt {
            self.accounts.charge_growth(sizes, run, reserve_bytes);
        }
        self.accounts.refund_removals(sizes, run);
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
        if bytes < LARGE_ENTRY_BYTES || !self.dataset.recorder.is_recording() {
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
            self.journal.check_growth(bytes + key_bytes + self.dataset.recorder.entry.unlogged_bytes)?;
        }
        Ok(self.journal.check_size(bytes)?)
    }
}
