//! When the leader evicts, and how much. `database/keyspace/eviction.rs` chooses the keys.
//!
//! Before each batch of keys, eviction measures by how much the data exceed `maxmemory`, and it ends when they fit.
//! Memory that comes and goes does not count (`memory.rs`). Only while the resident memory is near the sizing rule, the
//! data must stay further below (`defragmentation.rs`).
//!
//! Keys are evicted between requests, and each deletion goes into the journal. So the server exceeds `maxmemory` for a
//! moment, which counts as no shortage while eviction keeps up. The level becomes `tight` if a round finds no key, or
//! if eviction falls behind by more than 1/32 of `maxmemory`. Transient memory that stays begins to count as data, by
//! such a step in each second.

use super::memory::request_bytes;
use crate::database::command::Flags;
use crate::database::keyspace::{Caller, EvictionRule, EvictionScan, EvictionStep};
use crate::execution::engine::Engine;
use crate::protocol::request::Argv;

/// The items that one batch looks at. It takes a few microseconds, because a request may have to wait for it.
const VISITS_PER_BATCH: usize = 512;
/// A request or a buffer above this size is large. Room for a smaller write is made in about a millisecond.
pub(crate) const LARGE_BYTES: usize = 64 << 10;
/// Eviction makes this much more room, or less for a tiny cache, so that the next small writes share its batch.
const EXTRA_ROOM_BYTES: u64 = 2 << 10;

/// The batches that make room for `bytes`, even among the smallest keys.
fn batches_for(bytes: usize) -> usize {
    (2 * bytes).div_ceil(VISITS_PER_BATCH)
}

/// The state of eviction.
#[derive(Default)]
pub(crate) struct Eviction {
    pub(crate) scan: EvictionScan,
    /// Whether the data may exceed the limit, so that the timer evicts.
    is_due: bool,
    /// Whether a search has found no key, and the data have exceeded the limit since then.
    pub(super) is_stalled: bool,
    /// What remains of the excess that came at once, with a write or a new setting. Writes continue meanwhile.
    backlog_bytes: u64,
    /// The batches that earlier writes need, and that the next requests wait for.
    pub(in crate::execution::engine) due_batches: usize,
    /// The growth of the data before the running request, if that can add data.
    pub(super) grown_before_bytes: Option<i64>,
    /// `maxmemory` and the policy at the last review, if the server evicted then.
    setting: Option<(u64, &'static str)>,
    /// What the log has said last about the policy.
    notice: Option<String>,
    pub(crate) evicted_keys: u64,
}

/// How much is to be evicted.
impl Engine {
    /// Whether the server evicts keys when it leads. A source decides by itself which keys exist.
    pub(crate) fn evicts(&self) -> bool {
        let (config, dataset) = (&self.local.config, &self.dataset);
        config.eviction_policy.evicts() && config.maxmemory_bytes > 0 && !dataset.state.has_source()
    }

    /// Whether eviction is about to free this excess.
    pub(super) fn eviction_covers(&mut self, excess_bytes: u64) -> bool {
        let (config, eviction) = (&self.local.config, &self.local.quota.eviction);
        if !self.evicts() || eviction.is_stalled || excess_bytes > eviction.backlog_bytes + config.memory_level_bytes()
        {
            return false;
        }
        // Eviction that has not begun cannot be behind.
        let allowed_bytes = eviction.backlog_bytes + config.margin_bytes();
        !eviction.is_due || excess_bytes <= allowed_bytes || self.data_excess_bytes(0, u64::MAX) <= allowed_bytes
    }

    /// What is to be evicted now. Other memory counts only where it would lead to the level `critical`.
    #[inline(always)]
    fn due_bytes(&mut self) -> u64 {
        self.data_excess_bytes(self.local.defragmentation.pressure_bytes, self.local.config.memory_level_bytes() / 2)
    }

    /// The [shortage](super::Gate::shortage_bytes) with `added_bytes` more.
    #[inline(always)]
    fn data_excess_bytes(&mut self, added_bytes: usize, spare_bytes_max: u64) -> u64 {
        let excess_bytes = self.excess_bytes(added_bytes);
        if excess_bytes == 0 { 0 } else { self.gate().shortage_bytes(excess_bytes, spare_bytes_max) }
    }

    /// Must be called before a request with these flags. The server `is_full` if that exceeds `maxmemory`.
    #[inline(always)]
    pub(super) fn begin_eviction_request(&mut self, flags: Flags, is_full: bool) {
        if !flags.intersects(Flags::DENYOOM | Flags::MAY_REPLICATE | Flags::BLOCKING) {
            return;
        }
        if is_full {
            // A new leader may get a request before its timer has run.
            self.adopt_eviction_setting();
        }
        if self.local.quota.eviction.setting.is_some() {
            // Below the limit, clients can write new keys that may be evicted.
            self.local.quota.eviction.is_stalled = self.local.quota.eviction.is_stalled && self.due_bytes() > 0;
            self.local.quota.eviction.grown_before_bytes = self.dataset.state.grown_bytes();
        }
    }

    /// Schedules the eviction for what the last request has added.
    pub(super) fn end_eviction_request(&mut self, before_bytes: i64) {
        let added_bytes = self.dataset.state.grown_bytes().map_or(0, |bytes| (bytes - before_bytes).max(0) as usize);
        if added_bytes == 0 {
            return;
        }
        self.watch_resident_memory(added_bytes);

        if !self.local.quota.eviction.is_stalled && self.begin_eviction() {
            let eviction = &mut self.local.quota.eviction;
            eviction.due_batches += batches_for(added_bytes);
            eviction.backlog_bytes = eviction.backlog_bytes.max(added_bytes as u64);
        }
    }

    /// Returns whether keys are to be evicted. If that is new, all of the excess is the backlog.
    fn begin_eviction(&mut self) -> bool {
        let due_bytes = self.due_bytes();
        let eviction = &mut self.local.quota.eviction;
        if !eviction.is_due {
            eviction.is_due = due_bytes > 0;
            eviction.backlog_bytes = due_bytes;
        }
        eviction.is_stalled &= due_bytes > 0;
        due_bytes > 0
    }

    /// Begins or ends eviction after a change of the settings, of the role or of State. All of the excess is due then.
    pub(in crate::execution::engine) fn adopt_eviction_setting(&mut self) {
        let config = &self.local.config;
        let setting =
            (self.evicts() && self.dataset.leads()).then(|| (config.maxmemory_bytes, config.eviction_policy.name()));
        let is_same = std::mem::replace(&mut self.local.quota.eviction.setting, setting) == setting;

        if setting.is_none() {
            self.local.quota.eviction.is_due = false;
            if self.local.persistence.running_snapshot().is_none() {
                self.dataset.state.count_growth(false);
            }
        } else if !is_same || self.dataset.state.grown_bytes().is_none() {
            self.local.quota.memory.watch_overhead(&mut self.dataset.state, &*self.journal);
            self.review_resident_memory();
            self.local.quota.eviction.is_due = false;
            self.local.quota.eviction.is_stalled = false;
            self.local.quota.eviction.due_batches = usize::from(self.begin_eviction());
        }
    }

    /// Runs once a second. Makes up for memory besides the data that has stayed, and searches again after a stall.
    pub(super) fn tend_eviction(&mut self) {
        let notice = self.local.config.eviction_notice();
        if notice != self.local.quota.eviction.notice {
            notice.iter().for_each(|text| tracing::warn!("{text}"));
            self.local.quota.eviction.notice = notice;
        }

        self.adopt_eviction_setting();
        let mut lasting_bytes = 0;
        // A snapshot frees its copies when it ends, and a client its large buffers.
        if self.evicts() && self.local.persistence.running_snapshot().is_none() {
            let sessions = self.local.clients.sessions().iter();
            let buffers = sessions.map(|session| session.query_buffer_bytes() + session.outbox.lock().memory_usage());
            let burst_bytes: usize = buffers.filter(|bytes| *bytes > LARGE_BYTES).sum();
            lasting_bytes = self.transient_bytes().saturating_sub(burst_bytes as u64);
        }
        // In small steps, so that no other burst empties the cache either.
        let step_bytes = lasting_bytes.min(self.local.config.margin_bytes());
        self.local.quota.memory.adjust_overhead(&self.dataset.state, &*self.journal, step_bytes);

        if self.evicts() {
            self.review_resident_memory();
            self.local.quota.eviction.backlog_bytes += step_bytes;
            if self.begin_eviction() {
                self.local.timer.request(self.dataset.now);
            }
        }
    }
}

/// When it is evicted.
impl Engine {
    /// Evicts for the writes before this request, and leaves the rest to the timer. So a pipeline of writes pays for
    /// itself. After a large write, a request waits only in proportion to its own size.
    pub(in crate::execution::engine) fn evict_before_request(&mut self, argv: Argv<'_>) {
        let mut batches = self.local.quota.eviction.due_batches;
        if batches > batches_for(LARGE_BYTES) {
            batches = batches.min(batches_for(request_bytes(argv).min(LARGE_BYTES)));
        }
        if (0..batches).all(|_| self.evict_batch()) {
            self.local.timer.request(self.dataset.now);
        }
    }

    /// Evicts for the writes before a [large](LARGE_BYTES) request, which would otherwise outrun eviction. Returns
    /// false if `budget_us` were not enough. The request then waits for its next batch, so that others run in between.
    pub(in crate::execution::engine) fn evict_before_large_request(&mut self, budget_us: i64) -> bool {
        let start_us = self.dataset.clock.now_us();
        while self.local.quota.eviction.due_batches > 0 && self.evict_batch() {
            if self.dataset.clock.now_us() - start_us > budget_us {
                return false;
            }
        }
        true
    }

    /// Evicts until `budget_us` since `start_us` have passed. Returns false if that was not enough.
    pub(in crate::execution::engine) fn evict_due(&mut self, start_us: i64, budget_us: i64) -> bool {
        self.adopt_eviction_setting();
        while self.evict_batch() {
            if self.dataset.clock.now_us() - start_us > budget_us {
                return false;
            }
        }
        true
    }

    /// Whether keys may have to be evicted, and the journal can take their deletions now.
    pub(in crate::execution::engine) fn can_evict(&self) -> bool {
        self.local.quota.eviction.is_due
            && self.leads()
            && self.evicts()
            && !self.local.pause.may_delay()
            && !self.local.persistence.throttles_cleanup()
            && !self.defers_expiry()
    }

    /// Evicts a few keys as one entry. Returns whether more are to be evicted.
    fn evict_batch(&mut self) -> bool {
        if !self.can_evict() {
            self.local.quota.eviction.due_batches = 0;
            return false;
        }
        let due_bytes = self.due_bytes();
        let extra_bytes =
            if due_bytes > 0 { (self.local.config.maxmemory_bytes >> 10).min(EXTRA_ROOM_BYTES) } else { 0 };
        let freed_bytes = self.change_data(Caller::SERVER, |engine| engine.evict_keys(due_bytes + extra_bytes));

        let eviction = &mut self.local.quota.eviction;
        let remaining_bytes = due_bytes.saturating_sub(freed_bytes);
        eviction.is_due &= remaining_bytes > 0;
        eviction.is_stalled &= remaining_bytes > 0;
        eviction.backlog_bytes = eviction.backlog_bytes.min(remaining_bytes);
        eviction.due_batches = if eviction.is_due { eviction.due_batches.saturating_sub(1) } else { 0 };

        if freed_bytes > 0 {
            let bytes = self.dataset.recorder.entry.effects.as_bytes().len();
            self.storage().throttle_cleanup(bytes);
            self.finish_command();
            self.defragment(freed_bytes as usize);
        }
        self.local.quota.eviction.is_due
    }

    /// Evicts keys until `wanted_bytes` are free, or until a batch has visited enough keys. Returns the freed bytes.
    fn evict_keys(&mut self, wanted_bytes: u64) -> u64 {
        let (settings, eviction) = (&self.local.config, &mut self.local.quota.eviction);
        let needs_deadline = settings.eviction_policy.needs_deadline();
        let rule = EvictionRule { needs_deadline, cache_names: &settings.cache_names };
        let mut freed_bytes = 0;
        let mut visits = VISITS_PER_BATCH;
        while eviction.is_due && freed_bytes < wanted_bytes {
            match self.dataset.db_handle(0).evict_one(&mut eviction.scan, rule, &mut visits) {
                EvictionStep::Freed(bytes) => {
                    freed_bytes += bytes as u64;
                    eviction.evicted_keys += 1;
                }
                EvictionStep::Unfinished => break,
                EvictionStep::Impossible => {
                    eviction.is_due = false;
                    eviction.is_stalled = true;
                }
            }
        }
        freed_bytes
    }
}
