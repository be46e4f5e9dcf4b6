//! Applies the [quota](crate::database::quota) to requests: finds the levels of memory and disk, and keeps the
//! allowance.
//!
//! Each kind of caller has one check: [`Engine::check_request_quota`], [`Engine::check_queued_quota`],
//! [`Engine::check_script_quota`] and [`Engine::check_lock_change`]. They return at once unless a limit is near. Only
//! then does `gate.rs` ask a command for its cost. This module names no data command.

mod gate;
mod memory;

use crate::base::limits::SHORT_TOKEN_BYTES;
pub(super) use gate::Request;
#[cfg(test)]
pub(crate) use memory::limit_allocator;
pub(crate) use memory::request_bytes;

use super::Engine;
use super::commands::Row;
use super::scripts::ScriptCache;
use super::transaction::{for_each_request, queued_requests, selected_db};
use crate::base::limits::ENTRY_BYTES_MAX;
use crate::base::limits::{KEPT_BYTES_MAX, SMALL_WRITE_BYTES, TRANSACTION_BYTES_MAX};
use crate::database::command::cost::DeclaredCost;
use crate::database::command::{CommandError, CommandResult, Flags, Group, KeyFormat, data_bytes_in};
use crate::database::quota::{Allowance, LARGE_ENTRY_BYTES, Level, Levels, RunId};
use crate::database::replica::Replica;
use crate::execution::session::Client;
use crate::lock::request::LockRequest;
use crate::protocol::request::{Argv, Owned};
use crate::script::Sha;
use crate::storage::journal::{Effects, Full, WalStatus, WriteClass};
use gate::Gate;
use memory::MemoryMeter;

/// The costs that server commands declare.
const SERVER_COSTS: &[&[DeclaredCost]] = &[super::lock::COSTS, super::blocking_stream::COSTS];

pub(super) const OUT_OF_MEMORY: CommandError =
    CommandError::Text("OOM command not allowed when used memory > 'maxmemory'.");

const ENTRY_TOO_LARGE: CommandError = CommandError::Text("ERR The changes exceed 2 GB, the limit of the journal");

/// The state of the quota.
#[derive(Debug)]
pub(crate) struct Quota {
    memory: MemoryMeter,
    allowance: Allowance,
    /// The used memory when the running script or transaction first wrote at the level `critical` or above.
    request_start_bytes: Option<u64>,
    /// The levels that the log has shown last.
    logged: Levels,
}

impl Quota {
    /// Measures a server without data.
    pub(crate) fn at_start() -> Self {
        Self {
            memory: MemoryMeter::at_start(),
            allowance: Allowance::default(),
            request_start_bytes: None,
            logged: Levels::default(),
        }
    }

    /// The greatest used memory that was measured.
    pub(crate) fn peak_bytes(&self) -> u64 {
        self.memory.peak_bytes
    }

    /// The memory that the process used before it loaded any data.
    pub(crate) fn startup_bytes(&self) -> u64 {
        self.memory.startup_bytes
    }

    /// Starts the count for a new request.
    pub(super) fn begin_request(&mut self) {
        self.request_start_bytes = None;
        self.allowance.begin_request();
    }

    /// Forgets what scripts have added at the limit, because the disk has space again.
    pub(super) fn refill(&mut self) {
        self.allowance.refill();
    }
}

/// The limits that were reached when a script began.
pub(super) struct ScriptQuota {
    began_above_maxmemory: bool,
    /// If no write may add data: the SHA-1 of the script or of the function's name.
    sha_at_data_limit: Option<Sha>,
    /// Set by the first write, if no write may add data.
    run: Option<RunId>,
}

impl ScriptQuota {
    pub(super) fn new(began_above_maxmemory: bool, sha_at_data_limit: Option<Sha>) -> Self {
        Self { began_above_maxmemory, sha_at_data_limit, run: None }
    }
}

/// What LOCK is about to do.
#[derive(Clone, Copy)]
pub(super) enum LockChange {
    /// It takes a lock without a wait.
    Take,
    /// An owner gets a place without a call. Unlike calls, such places are not limited by `maxclients`.
    Enqueue,
    /// The first owner in the queue gets the lock.
    Grant,
    /// The holder renews the lock. `adds_connection` says that a session lock would have too many connections.
    Renew { adds_connection: bool },
}

/// The class of the writes that the disk admits up to this level.
fn write_class(level: Level) -> WriteClass {
    match level {
        Level::Normal => WriteClass::Growth,
        Level::Tight => WriteClass::Update,
        Level::Critical => WriteClass::Release,
        Level::Exhausted => WriteClass::Deletion,
    }
}

/// The approximate size of the next journal entry after this request.
fn entry_bytes_with(replica: &Replica, argv: Argv<'_>) -> usize {
    replica.recorder.effects.as_bytes().len() + Effects::bytes_of(argv)
}

/// The checks for each kind of caller.
impl Engine {
    /// Checks the request of a client. `flags` are those of its command, and for EXEC those of all queued requests.
    #[inline(always)]
    pub(super) fn check_request_quota(
        &mut self,
        client: &Client,
        row: &Row,
        flags: Flags,
        argv: Argv<'_>,
    ) -> CommandResult {
        if self.out_of_memory() && self.needs_memory(client, row, argv) {
            return Err(OUT_OF_MEMORY);
        }
        if flags.contains(Flags::WRITE) {
            self.check_write(|engine| engine.request_class(client, row, argv))?;
            let queued_bytes: usize = queued_requests(client, row).map(Owned::memory_usage).sum();
            let bytes = queued_bytes + entry_bytes_with(&self.replica, argv);
            if bytes > SMALL_WRITE_BYTES {
                let request = Request::of_client(client.db, row, argv);
                self.gate().check_size(request, flags.contains(Flags::DENYOOM), bytes)?;
            }
        }
        if self.local.config.maxmemory_bytes > 0 {
            self.check_kept_arguments(client, row, argv)?;
        }
        Ok(())
    }

    /// Checks a request of a transaction that is running.
    #[inline]
    pub(super) fn check_queued_quota(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> CommandResult {
        if !row.is(Flags::WRITE) {
            return if row.spec.keeps_arguments && self.is_far_above_maxmemory(0) {
                Err(OUT_OF_MEMORY)
            } else {
                Ok(())
            };
        }
        if self.is_data_margin_used_up()
            || entry_bytes_with(&self.replica, argv) >= LARGE_ENTRY_BYTES
            || self.is_far_above_maxmemory(0)
        {
            self.gate().check_queued_write(Request::of_client(db, row, argv))?;
        }
        Ok(())
    }

    /// Checks a write of a script. `is_first` says that the script has called no write before.
    #[inline(always)]
    pub(super) fn check_script_quota(
        &mut self,
        script: &mut ScriptQuota,
        request: Request<'_>,
        is_first: bool,
    ) -> CommandResult {
        self.check_write(|engine| engine.gate().write_class(request))?;
        let bytes = entry_bytes_with(&self.replica, request.argv);
        // `client-query-buffer-limit` cannot be less than the size of a large entry.
        let is_long = bytes > SMALL_WRITE_BYTES
            && (bytes >= LARGE_ENTRY_BYTES || request_bytes(request.argv) > SMALL_WRITE_BYTES);
        let is_limited = script.began_above_maxmemory || script.sha_at_data_limit.is_some();
        if is_long || is_limited || self.is_far_above_maxmemory(0) {
            self.gate().check_script_write(script, request, is_first)?;
        }
        Ok(())
    }

    /// Checks a change of the locks of a request. LOCK knows only while it runs whether it takes a lock, and a waiter
    /// gets its locks long after its request was admitted.
    #[inline(always)]
    pub(super) fn check_lock_change(&mut self, change: LockChange, request: &LockRequest<'_>) -> CommandResult {
        let LockRequest { db, keys, owner, mode, .. } = *request;
        let memory_level_max = match change {
            LockChange::Take | LockChange::Enqueue if !self.has_changed_data() => Level::Normal,
            LockChange::Take | LockChange::Enqueue | LockChange::Renew { adds_connection: true } => Level::Tight,
            LockChange::Grant if owner.len() > SHORT_TOKEN_BYTES => Level::Tight,
            LockChange::Grant | LockChange::Renew { .. } => Level::Exhausted,
        };
        if memory_level_max < Level::Exhausted && self.memory_level(0) > memory_level_max {
            return Err(OUT_OF_MEMORY);
        }
        match change {
            LockChange::Take => {
                self.check_write(|_| WriteClass::Growth)?;
                // A snapshot repeats each key for the deadline and for the token. A hold key has both names.
                let (key_copies, owner_copies) = if mode.is_shared() { (7, 4) } else { (3, 1) };
                self.check_new_data(keys.iter().map(|key| key_copies * key.len() + owner_copies * owner.len()).sum())
            }
            // A lock from a backup has no token yet, and a token makes the snapshot larger.
            LockChange::Renew { .. }
                if !self.has_changed_data()
                    && self.is_data_margin_used_up()
                    && keys.iter().any(|key| self.replica.state.token(db, key).is_none()) =>
            {
                Err(Full::no_space().into())
            }
            LockChange::Enqueue | LockChange::Grant | LockChange::Renew { .. } => Ok(()),
        }
    }

    /// Checks the entry of a command that logs stored data. It asks for the cost only if the disk has less free space
    /// than all data need. After a loss of entries, the journal refuses such commands for some time.
    pub(super) fn check_data_size(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> CommandResult {
        self.journal.check_unknown_size()?;
        // The effects of a claim repeat its names for each entry, so they can be larger than all data.
        if row.spec.group == Group::Stream && self.replica.recorder.is_recording() {
            let logged_bytes = self.gate().cost(Request::of_client(db, row, argv)).logged_bytes.unwrap_or(0);
            return self.check_new_data(logged_bytes);
        }
        let all_bytes = self.used_memory() as usize;
        self.check_entry_size(all_bytes).or_else(|_| {
            let logged_bytes = self.gate().cost(Request::of_client(db, row, argv)).logged_bytes.unwrap_or(0);
            self.check_entry_size(entry_bytes_with(&self.replica, &[]) + logged_bytes)
        })
    }

    /// Checks a blocked request when it is served. If its command can add data, then its second argument is a
    /// destination, which may be a new key with a long name.
    pub(super) fn check_destination(&mut self, db: usize, argv: Argv<'_>) -> CommandResult {
        if self.lookup(argv).is_ok_and(|row| row.is(Flags::DENYOOM))
            && self.replica.db_handle(db).peek(argv[2]).is_none()
        {
            self.journal.check_growth(argv[2].len())?;
        }
        Ok(())
    }

    /// Applies the level of the disk to a blocked request that is about to be served, and checks its `bytes` of
    /// effects. It gets an entry of its own, whatever the request that woke it has changed.
    pub(super) fn check_served_write(&mut self, request: Request<'_>, bytes: usize) -> CommandResult {
        if self.check_journal(WriteClass::Growth).is_err() {
            let class = self.gate().write_class(request);
            self.check_journal(class)?;
        }
        self.check_new_data(bytes)
    }

    /// Whether the journal can take and compact `bytes` of new data, besides the changes that its next entry has.
    pub(super) fn check_new_data(&self, bytes: usize) -> CommandResult {
        let bytes = bytes + entry_bytes_with(&self.replica, &[]);
        if bytes > ENTRY_BYTES_MAX {
            return Err(ENTRY_TOO_LARGE);
        }
        if bytes >= LARGE_ENTRY_BYTES {
            self.journal.check_growth(bytes + self.replica.recorder.unlogged_bytes)?;
        }
        self.check_entry_size(bytes)
    }

    /// Whether the disk has space for an entry of `bytes`.
    #[inline]
    pub(super) fn check_entry_size(&self, bytes: usize) -> CommandResult {
        if bytes < LARGE_ENTRY_BYTES {
            return Ok(());
        }
        Ok(self.journal.check_size(bytes)?)
    }

    /// Whether the journal accepts a write of this class. While background saves fail (`stop-writes-on-bgsave-error`),
    /// this refuses writes that add data. Redis also refuses releases then, but that protects no data.
    #[inline(always)]
    pub(super) fn check_journal(&self, class: WriteClass) -> CommandResult {
        self.journal.check_space(class)?;
        if class != WriteClass::Growth {
            return Ok(());
        }
        self.local.persistence.check_growth(&self.local.config)
    }

    /// Applies the level of the disk to a write, unless its script or transaction has changed data. Calls `classify`
    /// only above the level `normal`.
    #[inline]
    pub(super) fn check_write(&mut self, classify: impl FnOnce(&mut Self) -> WriteClass) -> CommandResult {
        if self.has_changed_data() || self.check_journal(WriteClass::Growth).is_ok() {
            return Ok(());
        }
        let class = classify(self);
        self.check_journal(class)
    }

    /// The class of the request. For EXEC, the class among its requests that a full disk refuses first.
    #[cold]
    fn request_class(&mut self, client: &Client, row: &Row, argv: Argv<'_>) -> WriteClass {
        let mut class = WriteClass::Deletion;
        for_each_request(self.local.commands, self.replica.state.databases(), client, row, argv, |db, row, argv| {
            class = class.min(self.gate().write_class(Request::of_client(db, row, argv)));
        });
        class
    }

    /// Whether the engine refuses the request while `maxmemory` is exceeded.
    #[cold]
    fn needs_memory(&mut self, client: &Client, row: &Row, argv: Argv<'_>) -> bool {
        // Another thread may have freed memory meanwhile.
        let level = self.memory_level(0).max(Level::Tight);
        if let Some(transaction) = client.transaction.as_ref().filter(|_| !row.is(Flags::ENDS_TRANSACTION)) {
            // Queueing any request takes memory. But some clients renew and release a lock with a short transaction,
            // which may read after its first request. Others renew many locks with one transaction.
            let bytes = transaction.bytes + request_bytes(argv);
            let is_short = bytes <= SMALL_WRITE_BYTES;
            let is_allowed = match row.is(Flags::WRITE | Flags::MAY_REPLICATE) {
                true => is_short || bytes <= TRANSACTION_BYTES_MAX && level == Level::Tight,
                false => is_short && (!transaction.queue.is_empty() || selected_db(row, argv).is_some()),
            };
            if !is_allowed {
                return true;
            }
        }
        let mut is_refused = false;
        for_each_request(self.local.commands, self.replica.state.databases(), client, row, argv, |db, row, argv| {
            // A script can declare the flag. Its cost is not known.
            is_refused = is_refused
                || ScriptCache::of(self).request_flags(row, argv).contains(Flags::DENYOOM)
                    && (!row.is(Flags::DENYOOM)
                        || level > self.gate().cost(Request::of_client(db, row, argv)).memory_level());
        });
        is_refused
    }

    /// From the memory level `critical` on, refuses requests whose arguments stay in memory although they add no data.
    fn check_kept_arguments(&mut self, client: &Client, row: &Row, argv: Argv<'_>) -> CommandResult {
        /// An estimate of the memory for one watch, subscription or place in a queue.
        const ARGUMENT_BYTES: usize = 512;
        let kept_bytes = || 2 * request_bytes(argv) + argv.len() * ARGUMENT_BYTES;
        // A client has one blocked request at most. And some clients need WATCH to renew and release a lock.
        let is_single = row.is(Flags::BLOCKING) || row.spec.group == Group::Transactions && client.watched.is_empty();
        let keeps =
            (row.spec.keeps_arguments || row.is(Flags::BLOCKING)) && (!is_single || kept_bytes() > KEPT_BYTES_MAX);
        if keeps && self.is_far_above_maxmemory(kept_bytes()) { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }

    #[inline(always)]
    fn gate(&mut self) -> Gate<'_> {
        let has_changed_data = self.has_changed_data();
        let (quota, config) = (&mut self.local.quota, &self.local.config);
        Gate { quota, replica: &mut self.replica, journal: &*self.journal, config, has_changed_data }
    }
}

/// The measurements.
impl Engine {
    /// The present levels, for INFO and metrics.
    pub(crate) fn quota_levels(&mut self) -> Levels {
        Levels { memory: self.memory_level(0), disk: self.disk_level() }
    }

    /// Writes a line to the log if a level has changed since the last call.
    pub(super) fn log_quota_levels(&mut self) {
        let levels = self.quota_levels();
        if std::mem::replace(&mut self.local.quota.logged, levels) != levels {
            let effect = if levels.highest() == Level::Normal { "All writes run" } else { "New locks are refused" };
            let (memory, disk) = (levels.memory.name(), levels.disk.name());
            tracing::warn!(limited = true, "The level of memory is {memory}, and that of the disk {disk}. {effect}");
        }
    }

    fn disk_level(&self) -> Level {
        if !self.replica.leads() {
            // The journal of a follower refuses all writes of clients, whatever space it has.
            let is_full = self.journal.status().is_some_and(|status| status.write_error.is_some());
            return if is_full { Level::Tight } else { Level::Normal };
        }
        let mut levels = [Level::Normal, Level::Tight, Level::Critical].into_iter();
        match levels.find(|level| self.check_journal(write_class(*level)).is_ok()) {
            Some(Level::Tight) if self.is_data_margin_used_up() => Level::Critical,
            level => level.unwrap_or(Level::Exhausted),
        }
    }

    /// The level of memory after the server has allocated `added_bytes` more.
    #[inline(always)]
    fn memory_level(&mut self, added_bytes: usize) -> Level {
        self.local.quota.memory.level(&self.local.config, &*self.journal, added_bytes)
    }

    /// Whether the server exceeds `maxmemory`.
    #[inline(always)]
    pub(crate) fn out_of_memory(&mut self) -> bool {
        self.memory_level(0) > Level::Normal
    }

    /// Whether the level of memory is at least `critical` after the server has allocated `added_bytes` more.
    #[inline(always)]
    pub(super) fn is_far_above_maxmemory(&mut self, added_bytes: usize) -> bool {
        self.memory_level(added_bytes) >= Level::Critical
    }

    /// Whether the journal could not compact more data, so that no write may add any.
    pub(super) fn is_data_margin_used_up(&self) -> bool {
        self.replica.recorder.is_recording() && self.journal.growth_bytes_max() == 0
    }

    /// Whether the running script or transaction has changed data. If so, the levels `tight` refuse none of its later
    /// writes, so that it does not end after half of its changes (Redis 7.0).
    pub(super) fn has_changed_data(&self) -> bool {
        self.replica.recorder.dirty != self.dirty_before
    }

    /// The cost of a request in database 0, in a transaction that has changed data; `None` if it is no write.
    #[cfg(test)]
    pub(crate) fn cost_after_change(&mut self, argv: Argv<'_>) -> Option<crate::database::quota::Cost> {
        let row = self.lookup(argv).ok().filter(|row| row.is(Flags::WRITE))?;
        Some(Gate { has_changed_data: true, ..self.gate() }.cost(Request::of_client(0, row, argv)))
    }

    /// Allocated bytes. Also updates the peak.
    pub(crate) fn used_memory(&mut self) -> u64 {
        self.local.quota.memory.used_bytes()
    }

    /// Tells the journal by how much the loaded data exceed its files, as they do after COPY.
    pub(super) fn count_loaded_data(&mut self) {
        let format = self.storage().key_format();
        // The files can have the shorter format.
        let may_exceed = |status: &WalStatus| status.log_bytes > 0 || format == KeyFormat::Commands;
        let Some(status) = self.journal.status().filter(may_exceed) else { return };
        let file_bytes = (status.snapshot_bytes + status.log_bytes) as usize;
        self.journal.count_unlogged(data_bytes_in(format, &self.replica.state).saturating_sub(file_bytes));
    }

    /// Tells the journal how much more memory the server uses than an empty one.
    pub(super) fn report_used_memory(&mut self) {
        let bytes = self.used_memory().saturating_sub(self.local.quota.startup_bytes());
        self.journal.note_used_memory(bytes);
    }
}

#[cfg(test)]
mod tests;
