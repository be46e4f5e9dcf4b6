//! Applies the [quota](crate::database::quota) to requests.
//!
//! Each kind of caller has one check: [`Engine::check_request_quota`], [`Engine::check_queued_quota`],
//! [`Engine::check_script_quota`] and [`Engine::check_lock_change`]. They return at once unless a limit is near. Only
//! then do `requests.rs` and `gate.rs` ask a command for its cost, and `accounts.rs` charges what was admitted.
//! `levels.rs` measures and reports the shortage, and `eviction.rs` prevents it. This module names no data command.

mod accounts;
pub(super) mod defragmentation;
mod eviction;
mod gate;
mod levels;
mod memory;
mod requests;

pub(crate) use eviction::LARGE_BYTES;
pub(super) use gate::{OUT_OF_MEMORY, Request, ScriptQuota};
pub(crate) use levels::RefusedWrites;
pub(crate) use memory::{MemoryMeter, request_bytes};

use super::Engine;
use super::commands::RegisteredCommand;
use super::commands::transaction::{database_of, for_each_request, queued_requests};
use crate::base::limits::{
    ENTRY_BYTES_MAX, SCRIPT_GROWTH_BYTES, SHORT_TOKEN_BYTES, SMALL_WRITE_BYTES, TOKEN_BYTES_MAX,
};
use crate::database::command::{CommandResult, Flags, Group};
use crate::database::quota::{LARGE_ENTRY_BYTES, Level, REVIEWS_PER_REQUEST};
use crate::execution::session::Client;
use crate::lock::Verdict;
use crate::lock::format::hold_key::hold_key;
use crate::lock::native::request::LockRequest;
use crate::protocol::request::{Argv, Owned};
use crate::storage::journal::{Full, WriteClass};
use accounts::{Accounts, KEY_OVERHEAD_BYTES, Run};
use eviction::Eviction;
use gate::{ENTRY_TOO_LARGE, Gate, entry_bytes_with};
use levels::Reports;

/// The state of the quota. It must be created before the server loads data.
#[derive(Default)]
pub(crate) struct Quota {
    pub(crate) memory: MemoryMeter,
    accounts: Accounts,
    /// The running request, if it is near a limit.
    run: Option<Box<Run>>,
    /// Whether the running request is a transaction that was admitted as a whole.
    is_decided: bool,
    pub(crate) eviction: Eviction,
    reports: Reports,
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

/// The checks for each kind of caller.
impl Engine {
    /// Checks the request of a client. `flags` are those of its command, and for EXEC those of all queued requests.
    #[inline(always)]
    pub(super) fn check_request_quota(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        flags: Flags,
        argv: Argv<'_>,
    ) -> CommandResult {
        self.check_request_limits(client, row, flags, argv)
            .map_err(|error| self.refuse_request(client, row, argv, error))
    }

    #[inline(always)]
    fn check_request_limits(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        flags: Flags,
        argv: Argv<'_>,
    ) -> CommandResult {
        let own_bytes = if flags.contains(Flags::WRITE) { entry_bytes_with(&self.dataset, argv) } else { 0 };
        if self.local.config.effective_maxmemory_bytes() > 0 {
            // As in Redis, a write counts before it runs, so that the data end below the limit. A long one has been
            // counted already, in the buffer of its connection.
            let excess_bytes = self.excess_bytes(own_bytes.min(SCRIPT_GROWTH_BYTES));
            self.begin_eviction_request(flags, excess_bytes > 0);
            if excess_bytes > 0 {
                let db = database_of(client, self.dataset.state.databases());
                self.check_memory(client, Request::of_client(db, row, argv), excess_bytes)?;
            }
            self.check_kept_arguments(client, row, argv)?;
        }
        if flags.contains(Flags::WRITE) {
            self.check_write(|engine| engine.request_class(client, row, argv))?;
            let bytes = own_bytes + queued_requests(client, row).map(Owned::memory_usage).sum::<usize>();
            if bytes > SMALL_WRITE_BYTES {
                let request = Request::of_client(client.db, row, argv);
                self.gate().check_size(request, flags.contains(Flags::DENYOOM), bytes)?;
            }
        }
        if flags.contains(Flags::RUNS_QUEUE) {
            self.check_transaction(client, row, flags, argv)?;
        }
        Ok(())
    }

    /// Must be called after each request that was admitted or refused.
    #[inline(always)]
    pub(super) fn end_request_quota(&mut self) {
        self.local.quota.is_decided = false;
        if let Some(run) = self.local.quota.run.take() {
            self.gate().settle(&run);
        }
        if let Some(before_bytes) = self.local.quota.eviction.grown_before_bytes.take() {
            self.end_eviction_request(before_bytes);
        }
    }

    /// Checks a request of a transaction that is running.
    #[inline]
    pub(super) fn check_queued_quota(&mut self, db: usize, row: &RegisteredCommand, argv: Argv<'_>) -> CommandResult {
        let has_changed_data = self.has_changed_data();
        let run = self.local.quota.run.as_ref();
        // A script or the headroom has cost the transaction its first change, so it must not make the others.
        if let Some(error) = run.and_then(|run| run.refusal.as_ref())
            && !has_changed_data
            && row.is(Flags::WRITE | Flags::MAY_REPLICATE)
        {
            return Err(error.clone());
        }
        if !row.is(Flags::WRITE) {
            return Ok(());
        }

        if run.is_some() || entry_bytes_with(&self.dataset, argv) >= LARGE_ENTRY_BYTES || self.may_lack_headroom() {
            self.check_run(Request::of_client(db, row, argv), false, true)?;
        }
        Ok(())
    }

    /// Checks a write of a script. `is_first` says that the script has called no write before. As in Redis 7.0, only
    /// that write is refused because of a shortage.
    #[inline(always)]
    pub(super) fn check_script_quota(&mut self, request: Request<'_>, is_first: bool) -> CommandResult {
        let has_changed_data = self.has_changed_data();
        let is_disk_short = !has_changed_data && self.check_journal(WriteClass::Growth).is_err();
        if is_disk_short {
            let class = self.gate().write_class(request);
            self.check_journal(class).map_err(|error| self.refuse_write(request, error))?;
        }

        let is_short = is_disk_short || request.script.is_some_and(|script| script.began_above_maxmemory);
        let bytes = entry_bytes_with(&self.dataset, request.argv);
        // `client-query-buffer-limit` cannot be less than the size of a large entry.
        let is_long = bytes > SMALL_WRITE_BYTES
            && (bytes >= LARGE_ENTRY_BYTES || request_bytes(request.argv) > SMALL_WRITE_BYTES)
            || is_first && request.script.is_some_and(|script| script.read_bytes > SMALL_WRITE_BYTES);
        if is_short || is_long || self.local.quota.run.is_some() || self.may_lack_headroom() {
            self.check_run(request, is_short && is_first && !self.is_admitted(), is_first)?;
        }
        Ok(())
    }

    /// Checks a write of a script or transaction near a limit. It `begins` a script that can still be refused whole.
    #[cold]
    fn check_run(&mut self, request: Request<'_>, begins: bool, is_first: bool) -> CommandResult {
        let mut gate = self.gate();
        let admitted =
            request.script.filter(|_| begins).map_or(Ok(()), |script| gate.check_first_write(request, script));
        admitted
            .and_then(|()| gate.check_headroom(request, is_first))
            .map_err(|error| self.refuse_write(request, error))
    }

    /// Checks a change of the locks of a request. LOCK knows only while it runs whether it takes a lock, and a waiter
    /// gets its locks long after its request was admitted.
    #[inline(always)]
    pub(super) fn check_lock_change(&mut self, change: LockChange, request: &LockRequest<'_>) -> CommandResult {
        let LockRequest { db, keys, owner, mode, .. } = *request;
        let memory_level_max = match change {
            LockChange::Take if !self.is_admitted() => Level::Normal,
            LockChange::Enqueue if !self.has_changed_data() => Level::Normal,
            LockChange::Renew { adds_connection: true } if !self.has_changed_data() => Level::Tight,
            LockChange::Grant if owner.len() > SHORT_TOKEN_BYTES => Level::Tight,
            _ => Level::Exhausted,
        };
        if memory_level_max < Level::Exhausted && self.memory_level(0) > memory_level_max {
            self.take_from_reserve(change, request)?;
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
                    && self.gate().is_data_margin_used_up()
                    && keys.iter().any(|key| self.dataset.state.token(db, key).is_none()) =>
            {
                Err(Full::no_space().into())
            }
            LockChange::Enqueue | LockChange::Grant | LockChange::Renew { .. } => Ok(()),
        }
    }

    /// Lets LOCK use the reserve, because the level of memory refuses its change.
    #[cold]
    fn take_from_reserve(&mut self, change: LockChange, request: &LockRequest<'_>) -> CommandResult {
        let LockRequest { db, keys, owner, mode, .. } = *request;
        // The hold of a reader has a key of its own, with both names.
        let copies = if mode.is_shared() { 2 } else { 1 };
        let bytes_of = |key: &&[u8]| copies * (KEY_OVERHEAD_BYTES + key.len() + owner.len());
        self.gate().review(REVIEWS_PER_REQUEST);
        let bytes = keys.iter().map(bytes_of).sum();
        if owner.len() > TOKEN_BYTES_MAX || !self.gate().reserve_admits(Verdict::Declared, bytes) {
            let error = self.count_refused_write(Verdict::Declared, request_bytes(keys), OUT_OF_MEMORY);
            // A grant belongs to no running request.
            if let Some(run) = self.local.quota.run.as_mut().filter(|_| !matches!(change, LockChange::Grant)) {
                run.refusal = Some(error.clone());
            }
            return Err(error);
        }

        for key in keys {
            self.gate().note_key(db, key, Verdict::Declared, true);
            if mode.is_shared() {
                self.gate().note_key(db, &hold_key(key, owner), Verdict::Declared, true);
            }
        }
        Ok(())
    }

    /// Checks the entry of a command that logs stored data. It asks for the cost only if the disk has less free space
    /// than all data need. After a loss of entries, the journal refuses such commands for some time.
    pub(super) fn check_data_size(&mut self, db: usize, row: &RegisteredCommand, argv: Argv<'_>) -> CommandResult {
        self.journal.check_unknown_size()?;
        // The effects of a claim repeat its names for each entry, so they can be larger than all data.
        if row.spec.group == Group::Stream && self.dataset.recorder.is_recording() {
            let logged_bytes = self.gate().cost(Request::of_client(db, row, argv)).logged_bytes.unwrap_or(0);
            return self.check_new_data(logged_bytes);
        }
        let all_bytes = self.used_memory() as usize;
        self.check_entry_size(all_bytes).or_else(|_| {
            let logged_bytes = self.gate().cost(Request::of_client(db, row, argv)).logged_bytes.unwrap_or(0);
            self.check_entry_size(entry_bytes_with(&self.dataset, &[]) + logged_bytes)
        })
    }

    /// Checks a blocked request when it is served. If its command can add data, then its second argument is a
    /// destination, which may be a new key with a long name.
    pub(super) fn check_destination(&mut self, db: usize, argv: Argv<'_>) -> CommandResult {
        if self.lookup(argv).is_ok_and(|row| row.is(Flags::DENYOOM))
            && self.dataset.db_handle(db).peek(argv[2]).is_none()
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
        let bytes = bytes + entry_bytes_with(&self.dataset, &[]);
        if bytes > ENTRY_BYTES_MAX {
            return Err(ENTRY_TOO_LARGE);
        }
        if bytes >= LARGE_ENTRY_BYTES {
            self.journal.check_growth(bytes + self.dataset.recorder.entry.unlogged_bytes)?;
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
    #[inline(always)]
    pub(super) fn check_write(&mut self, classify: impl FnOnce(&mut Self) -> WriteClass) -> CommandResult {
        if self.has_changed_data() || self.check_journal(WriteClass::Growth).is_ok() {
            return Ok(());
        }
        let class = classify(self);
        self.check_journal(class)
    }

    /// The class of the request. For EXEC, the class among its requests that a full disk refuses first.
    #[cold]
    fn request_class(&mut self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) -> WriteClass {
        let mut class = WriteClass::Deletion;
        for_each_request(self.local.commands, self.dataset.state.databases(), client, row, argv, |db, row, argv| {
            class = class.min(self.gate().write_class(Request::of_client(db, row, argv)));
        });
        class
    }

    /// Whether the running script or transaction has changed data. If so, no shortage refuses its later writes, so that
    /// it does not end after half of its changes.
    pub(super) fn has_changed_data(&self) -> bool {
        self.dataset.recorder.dirty != self.dirty_before_request
    }

    /// Whether it is too late to refuse the running script or transaction because `maxmemory` is reached.
    pub(super) fn is_admitted(&self) -> bool {
        self.local.quota.is_decided || self.has_changed_data()
    }

    #[inline(always)]
    fn gate(&mut self) -> Gate<'_> {
        let has_changed_data = self.has_changed_data();
        let (Quota { memory, accounts, run, .. }, config) = (&mut self.local.quota, &self.local.config);
        Gate { memory, accounts, run, dataset: &mut self.dataset, journal: &*self.journal, config, has_changed_data }
    }

    /// The cost of a request in database 0, in a transaction that has changed data; `None` if it is no write.
    #[cfg(test)]
    pub(crate) fn cost_after_change(&mut self, argv: Argv<'_>) -> Option<crate::database::quota::Cost> {
        let row = self.lookup(argv).ok().filter(|row| row.is(Flags::WRITE))?;
        Some(Gate { has_changed_data: true, ..self.gate() }.cost(Request::of_client(0, row, argv)))
    }
}

#[cfg(test)]
mod tests;
