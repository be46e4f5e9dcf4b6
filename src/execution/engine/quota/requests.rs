//! Which requests and transactions of a client run while the server exceeds `maxmemory`.
//!
//! A transaction is decided before EXEC runs, because many clients look only at whether EXEC has failed.
//!
//! As in Redis, a write counts before it runs, so a producer stops just below the limit. Workers must then still write,
//! so two kinds of writes have a margin above `maxmemory`:
//!
//! - A replacement of existing values counts by what it adds, up to a sixteenth of `maxmemory`, but at most a quarter
//!   of the distance to `critical`. For example, SAQ rewrites the job that it starts.
//! - Any other write in a transaction has up to 1 MB more. For example, Celery stores the job that it has popped. What
//!   it adds stays charged until its key is smaller than that, so a producer soon loses the margin, and each popped job
//!   frees room.
//!
//! From the level `critical` on, the server also refuses what clients could accumulate without adding data:
//! subscriptions, CLIENT TRACKING, a second or long WATCH, and long transactions and blocking requests.

use super::gate::{OUT_OF_MEMORY, Request, hash_of};
use super::memory::request_bytes;
use crate::base::limits::{KEPT_BYTES_MAX, SCRIPT_GROWTH_BYTES};
use crate::database::command::{CommandError, CommandResult, Flags, Group};
use crate::database::quota::{Cost, Level, Purpose, REVIEWS_PER_REQUEST, RunId};
use crate::execution::engine::Engine;
use crate::execution::engine::commands::RegisteredCommand;
use crate::execution::engine::commands::transaction::{for_each_request, is_queued_in_transaction};
use crate::execution::engine::scripts::ScriptCache;
use crate::execution::session::Client;
use crate::protocol::request::Argv;
use crate::storage::journal::WriteClass;
use std::collections::BTreeSet;

impl Engine {
    /// Checks a request with which the server exceeds `maxmemory` by `excess_bytes`, also one of a transaction. Returns
    /// whether it *overdraws*: it adds data, and only the margin of its transaction admits that.
    #[cold]
    pub(super) fn check_memory(
        &mut self,
        client: &Client,
        request: Request<'_>,
        excess_bytes: u64,
    ) -> Result<bool, CommandError> {
        let (Request { row, argv, .. }, transaction) = (request, client.transaction.as_ref());
        if row.is(Flags::DENYOOM) {
            self.gate().review(REVIEWS_PER_REQUEST);
        }
        let level = self.level_of(excess_bytes);
        if level == Level::Normal {
            return Ok(false);
        }

        // A script can declare the flag. Its cost is not known.
        let is_script =
            !row.is(Flags::DENYOOM) && ScriptCache::of(self).request_flags(row, argv).contains(Flags::DENYOOM);
        let mut gate = self.gate();
        let cost = match row.is(Flags::DENYOOM) {
            true => gate.cost(request),
            false if is_script => Cost::GROWTH,
            // Elsewhere, LOCK checks the memory while it runs.
            false if transaction.is_some() && row.is(Flags::WRITE) && gate.cost(request).purpose == Purpose::Growth => {
                Cost::GROWTH
            }
            false => return Ok(false),
        };
        if level <= cost.highest_memory_level() {
            return Ok(false);
        }
        if !is_script && gate.reserve_admits_write(request, cost, transaction.is_some() && !client.watched.is_empty()) {
            // The writes of a transaction are noted while it runs.
            if transaction.is_none() {
                gate.note_write(request, true);
            }
            return Ok(false);
        }

        if gate.admits_replacement(cost, excess_bytes) {
            return Ok(false);
        }

        // A worker must not get further with one step of a job than with the one before, or it would work through the
        // backlog and fail each job. It starts a job in a string with a single command, so that limit applies to its
        // transactions too. For a job in a hash, each step is a transaction.
        let replaces_string = cost.replaced_bytes.is_some() && row.spec.group == Group::String;
        let Some(queued) = transaction.filter(|_| !replaces_string) else { return Err(OUT_OF_MEMORY) };
        // A worker stores the job that it has just taken with a transaction, and buffers or replacements may have taken
        // that room.
        let worker_bytes = gate.config.worker_margin_bytes();
        let own_bytes = worker_bytes + (queued.bytes + 2 * request_bytes(argv)) as u64;
        let margin_bytes = worker_bytes + own_bytes.min(SCRIPT_GROWTH_BYTES as u64);
        if gate.level_of(excess_bytes, margin_bytes) == Level::Normal { Ok(true) } else { Err(OUT_OF_MEMORY) }
    }

    /// Decides about the transaction that EXEC is about to run, whose requests have these `flags`. During a shortage,
    /// it is one run of the ledger, so that producers leave the margin to workers.
    pub(super) fn check_transaction(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        flags: Flags,
        argv: Argv<'_>,
    ) -> CommandResult {
        self.local.quota.is_decided = true;
        if !self.out_of_memory(&[]) && self.check_journal(WriteClass::Growth).is_ok() {
            return Ok(());
        }

        // The run is known by what can add data without a limit of its own.
        let excess_bytes = self.excess_bytes(0);
        let mut names = BTreeSet::new();
        let mut overdraws = Ok(false);
        let mut by_counter = None;
        for_each_request(self.local.commands, self.dataset.state.databases(), client, row, argv, |db, row, argv| {
            let Ok(has_overdrawn) = overdraws else { return };
            let request = Request::of_client(db, row, argv);
            let checked = self.check_memory(client, request, excess_bytes);
            let script = argv.get(1).filter(|_| row.spec.group == Group::Scripting);
            if script.is_some() || checked == Ok(true) {
                names.insert(hash_of((row.id, script)));
            }
            if row.is(Flags::WRITE) {
                by_counter.get_or_insert_with(|| self.gate().counter_id(request));
            }
            overdraws = checked.map(|now| now || has_overdrawn);
        });
        let overdraws = overdraws?;

        // If nothing else can add data, Redis refuses a script of the transaction in its own reply. Only the first
        // write of that script shows whether it renews a lock.
        self.local.quota.is_decided = names.is_empty() || overdraws || flags.contains(Flags::DENYOOM);
        let run = self.local.quota.run.get_or_insert_default();
        run.is_charged = true;
        run.overdraws = overdraws;
        run.transaction = (!names.is_empty()).then(|| hash_of(names));
        run.ids = run.transaction.map(|id| [Some(RunId(id)), by_counter.flatten()]);

        let is_short = self.out_of_memory(&[]);
        self.gate().check_share(is_short)
    }

    /// From the memory level `critical` on, refuses requests whose arguments stay in memory although they add no data.
    pub(super) fn check_kept_arguments(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
    ) -> CommandResult {
        /// An estimate of the memory for one watch, subscription or place in a queue.
        const ARGUMENT_BYTES: usize = 512;
        let kept_bytes = || 2 * request_bytes(argv) + argv.len() * ARGUMENT_BYTES;
        // A client has one blocked request at most. And some clients need WATCH to renew and release a lock.
        let is_single = row.is(Flags::BLOCKING) || row.spec.group == Group::Transactions && client.watched.is_empty();
        let keeps = match &client.transaction {
            Some(queued) => queued.bytes + request_bytes(argv) > KEPT_BYTES_MAX && is_queued_in_transaction(row),
            None if row.spec.keeps_arguments || row.is(Flags::BLOCKING) => !is_single || kept_bytes() > KEPT_BYTES_MAX,
            None => false,
        };
        if keeps && self.memory_level(kept_bytes()) >= Level::Critical { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }
}
