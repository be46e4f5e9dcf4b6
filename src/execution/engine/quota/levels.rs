//! Measures the levels of memory and disk, and reports a shortage: in the log, in counters and as a warning.

use super::accounts::Accounts;
use super::gate::{OUT_OF_MEMORY, Request, write_class};
use super::memory::request_bytes;
use crate::base::limits::SCRIPT_GROWTH_BYTES;
use crate::base::time::Millis;
use crate::database::command::{CommandError, Flags, data_bytes};
use crate::database::quota::{Level, Levels};
use crate::execution::engine::Engine;
use crate::execution::engine::commands::RegisteredCommand;
use crate::execution::engine::commands::transaction::for_each_request;
use crate::execution::session::Client;
use crate::execution::status::LOCKS_ARE_REFUSED;
use crate::lock::Verdict;
use crate::protocol::request::Argv;

/// A warning about refused locks stays this long, because a shortage can come and go between two looks at it.
const WARNING_MS: i64 = 60_000;
/// The reserve counts as used up if a lock with a key and an owner of this size no longer fits.
const USUAL_LOCK_BYTES: usize = 256;
/// The charges that each tick reviews in each ledger, in about a millisecond.
const REVIEWS_PER_TICK: usize = 5000;

const NOTHING_TO_EVICT: CommandError = CommandError::Text(
    "OOM command not allowed when used memory > 'maxmemory'. No key can be evicted: maxmemory-policy evicts only \
     plain strings, and the keys that match cache-names",
);

/// The writes that the quota has refused, by resource and by whether they are data, possible locks or certain ones.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RefusedWrites([[u64; 3]; 2]);

impl RefusedWrites {
    /// The resource, the kind of write and the count, for each of their combinations.
    pub(crate) fn series(self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        ["memory", "disk"].into_iter().zip(self.0).flat_map(|(resource, counts)| {
            ["data", "possible_lock", "lock"].into_iter().zip(counts).map(move |(kind, count)| (resource, kind, count))
        })
    }
}

/// What the engine has reported.
#[derive(Default)]
pub(super) struct Reports {
    /// The levels that the log has shown last.
    logged: Levels,
    refused: RefusedWrites,
    last_refused_lock: Option<Millis>,
    /// The room for the last write that got `OOM` and for its buffer, until they fit. The data end below `maxmemory`.
    wanted_bytes: usize,
}

/// The measurements.
impl Engine {
    /// The present levels, for INFO and metrics.
    pub(crate) fn quota_levels(&mut self) -> Levels {
        let wanted_bytes = self.local.quota.reports.wanted_bytes;
        let is_refusing = wanted_bytes > 0 && self.memory_level(wanted_bytes) > Level::Normal;
        self.local.quota.reports.wanted_bytes = if is_refusing { wanted_bytes } else { 0 };
        let least = if is_refusing { Level::Tight } else { Level::Normal };
        Levels { memory: self.memory_level(0).max(least), disk: self.disk_level() }
    }

    fn disk_level(&mut self) -> Level {
        if !self.dataset.leads() {
            // The journal of a follower refuses all writes of clients, whatever space it has.
            let is_full = self.journal.status().is_some_and(|status| status.write_error.is_some());
            return if is_full { Level::Tight } else { Level::Normal };
        }
        let mut levels = [Level::Normal, Level::Tight, Level::Critical].into_iter();
        match levels.find(|level| self.check_journal(write_class(*level)).is_ok()) {
            Some(Level::Tight) if self.gate().is_data_margin_used_up() => Level::Critical,
            level => level.unwrap_or(Level::Exhausted),
        }
    }

    /// By how much the server exceeds `maxmemory` after it has allocated `added_bytes` more.
    #[inline(always)]
    pub(super) fn excess_bytes(&mut self, added_bytes: usize) -> u64 {
        self.local.quota.memory.excess_bytes(&self.dataset.state, &self.local.config, &*self.journal, added_bytes)
    }

    /// The level of memory after the server has allocated `added_bytes` more.
    #[inline(always)]
    pub(super) fn memory_level(&mut self, added_bytes: usize) -> Level {
        let excess_bytes = self.excess_bytes(added_bytes);
        if excess_bytes == 0 { Level::Normal } else { self.level_of(excess_bytes) }
    }

    /// The level of a server that exceeds `maxmemory`. That is no shortage while eviction keeps up.
    pub(super) fn level_of(&mut self, excess_bytes: u64) -> Level {
        if self.eviction_covers(excess_bytes) { Level::Normal } else { self.gate().level_of(excess_bytes, 0) }
    }

    /// Whether memory is short for a request with these arguments, or for any request.
    #[inline(always)]
    pub(crate) fn out_of_memory(&mut self, argv: Argv<'_>) -> bool {
        self.local.config.effective_maxmemory_bytes() > 0
            && self.memory_level(request_bytes(argv).min(SCRIPT_GROWTH_BYTES)) > Level::Normal
    }

    /// Whether the memory of a running script or transaction must be measured. Eviction does not run meanwhile.
    #[inline(always)]
    pub(super) fn may_lack_headroom(&mut self) -> bool {
        let excess_bytes = self.excess_bytes(0);
        excess_bytes > 0 && excess_bytes > self.local.config.memory_level_bytes()
    }

    /// Allocated bytes. Also updates the peak.
    pub(crate) fn used_memory(&mut self) -> u64 {
        self.local.quota.memory.used_bytes(&self.dataset.state)
    }

    /// What a snapshot keeps, and the buffers of a burst. 0 unless a snapshot runs or the server evicts.
    pub(crate) fn transient_bytes(&mut self) -> u64 {
        self.local.quota.memory.transient_bytes(&self.dataset.state, &*self.journal)
    }

    /// From now on, the used memory is the size of the data plus `overhead_bytes`.
    #[cfg(test)]
    pub(crate) fn simulate_memory(&mut self, overhead_bytes: u64) {
        if self.local.quota.memory.simulated_overhead_bytes.replace(overhead_bytes).is_none() {
            self.dataset.state.count_growth(false);
            self.adopt_eviction_setting();
        }
    }

    /// Tells the journal by how much the loaded data exceed its files, as they do after COPY.
    pub(in crate::execution::engine) fn count_loaded_data(&mut self) {
        let Some(status) = self.journal.status().filter(|status| status.log_bytes > 0) else { return };
        let file_bytes = (status.snapshot_bytes + status.log_bytes) as usize;
        self.journal.count_unlogged(data_bytes(&self.dataset.state).saturating_sub(file_bytes));
    }

    /// Tells the journal how much more memory the server uses than an empty one.
    pub(in crate::execution::engine) fn report_used_memory(&mut self) {
        let bytes = self.used_memory().saturating_sub(self.local.quota.memory.startup_bytes);
        self.journal.note_used_memory(bytes);
    }
}

/// The reports.
impl Engine {
    /// Runs once a second. Forgets the charges after a shortage, and logs each change of a level.
    pub(in crate::execution::engine) fn tend_quota(&mut self) {
        self.tend_eviction();
        let levels = self.quota_levels();
        let admitted_bytes = self.local.quota.accounts.admitted_bytes();
        if levels.highest() == Level::Normal && self.memory_level(admitted_bytes) == Level::Normal {
            self.local.quota.accounts = Accounts::default();
        }
        self.gate().review(REVIEWS_PER_TICK);

        if std::mem::replace(&mut self.local.quota.reports.logged, levels) != levels {
            let effect = self.describe_effect(levels);
            let (memory, disk) = (levels.memory.name(), levels.disk.name());
            tracing::warn!(limited = true, "The level of memory is {memory}, and that of the disk {disk}. {effect}");
        }
    }

    fn describe_effect(&mut self, levels: Levels) -> &'static str {
        match levels.highest() {
            Level::Normal => "All writes run",
            _ if levels.disk > Level::Normal || !self.gate().reserve_admits(Verdict::Declared, USUAL_LOCK_BYTES) => {
                LOCKS_ARE_REFUSED
            }
            _ if self.evicts() => "New data are refused, because too little can be evicted: see `cache-names`",
            _ => "New data are refused, and new locks use their reserve",
        }
    }

    /// Sentences for `holdfast status` and the dashboard, without their full stops. Only the leader refuses writes.
    pub(crate) fn quota_warnings(&mut self) -> Vec<String> {
        if !self.dataset.leads() {
            return Vec::new();
        }
        let levels = self.quota_levels();
        let effect = self.describe_effect(levels);
        let now = self.dataset.clock.now();
        let has_refused_lock = self.local.quota.reports.last_refused_lock.is_some_and(|at| now.since(at) < WARNING_MS);

        let mut warnings = Vec::new();
        if levels.memory > Level::Normal {
            warnings.push(format!("The memory is full. {effect}. Raise `maxmemory`, or delete keys"));
        }
        if levels.disk > Level::Normal {
            warnings.push(format!("The disk is full, or cannot be written. {effect}. Add disk space, or delete keys"));
        }
        if has_refused_lock {
            warnings.push("Locks were refused in the last minute, because memory or disk space was short".to_owned());
        }
        warnings
    }

    pub(crate) fn refused_writes(&self) -> RefusedWrites {
        self.local.quota.reports.refused
    }

    /// Counts a refused request of a client, if it writes. Returns the error for the client.
    #[cold]
    pub(super) fn refuse_request(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
        error: CommandError,
    ) -> CommandError {
        // A transaction counts once, as its write that is least like a lock, because that is why it was refused.
        let mut least: Option<Verdict> = None;
        for_each_request(self.local.commands, self.dataset.state.databases(), client, row, argv, |db, row, argv| {
            if row.is(Flags::WRITE | Flags::MAY_REPLICATE) {
                let verdict = self.classify_for_report(Request::of_client(db, row, argv), !client.watched.is_empty());
                least = Some(least.map_or(verdict, |least| least.min(verdict)));
            }
        });
        let queued_bytes = client.transaction.as_ref().map_or(0, |queued| queued.bytes);
        match least {
            Some(verdict) => self.count_refused_write(verdict, queued_bytes + request_bytes(argv), error),
            None => error,
        }
    }

    /// Counts a refused write of a script or transaction. Returns the error for the client.
    #[cold]
    pub(super) fn refuse_write(&mut self, request: Request<'_>, error: CommandError) -> CommandError {
        let verdict = self.classify_for_report(request, self.dataset.recorder.caller().is_watched);
        let error = self.count_refused_write(verdict, request_bytes(request.argv), error);
        self.local.quota.run.get_or_insert_default().refusal = Some(error.clone());
        error
    }

    /// Whether a write takes, renews or releases a lock. Unlike a reply, a report may use what the view has learned.
    fn classify_for_report(&mut self, request: Request<'_>, is_watched: bool) -> Verdict {
        let Some(key) = request.argv.get(1) else { return Verdict::Data };
        let of_write = self.gate().classify(request, is_watched);
        let (state, known) = (&self.dataset.state, self.dataset.recorder.locks.known());
        match of_write.max(state.judge_for_reserve(request.db, key, &known.names, self.dataset.now)) {
            verdict if known.names.excludes(key) => verdict.min(Verdict::Possible),
            verdict if verdict.may_use_reserve() => verdict.max(known.learned.usage(key).verdict()),
            verdict => verdict,
        }
    }

    /// Counts the refusal of a write of `bytes`, if `error` reports a shortage. Returns the error for the client.
    pub(super) fn count_refused_write(&mut self, kind: Verdict, bytes: usize, error: CommandError) -> CommandError {
        let text = error.wire_text();
        let Some(resource) = [&b"OOM"[..], b"MISCONF"].iter().position(|code| text.starts_with(code)) else {
            return error;
        };
        let reports = &mut self.local.quota.reports;
        let column = usize::from(kind.may_use_reserve()) + usize::from(kind.is_certain());
        reports.refused.0[resource][column] += 1;
        if resource == 0 {
            let bytes = 2 * bytes + self.local.config.margin_bytes() as usize;
            reports.wanted_bytes = bytes.min(SCRIPT_GROWTH_BYTES);
        }
        if kind.is_certain() {
            reports.last_refused_lock = Some(self.dataset.now);
        }

        let finds_nothing = self.evicts() && self.local.quota.eviction.is_stalled;
        if error == OUT_OF_MEMORY && finds_nothing { NOTHING_TO_EVICT } else { error }
    }
}
