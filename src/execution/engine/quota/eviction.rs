//! When the leader evicts, and how much. `database/keyspace/eviction.rs` chooses the keys.
//!
//! Keys are evicted between requests, a few at a time, and each deletion goes into the journal. So the server exceeds
//! `maxmemory` for a moment, which counts as no shortage while eviction keeps up.
//!
//! The allocator cannot say how much to evict. It also counts the buffers of clients and of the journal, and during a
//! snapshot a deletion frees nothing at once. So each write above `maxmemory` adds to a *debt*, from which the sizes of
//! the evicted keys are subtracted. Memory that anything else takes is made up for slowly, once a second.
//!
//! A deleted key leaves a vacant cell for the next one. Eviction counts these cells as free. Otherwise it would empty a
//! cache of small entries, whose deletion returns nothing to the allocator.

use crate::database::command::Flags;
use crate::database::keyspace::{EvictionScan, EvictionStep};
use crate::execution::engine::Engine;
use crate::storage::replication::FeatureLevel;

/// The items that one batch looks at. It takes a few microseconds, because a request may have to wait for it.
const VISITS_PER_BATCH: usize = 512;
/// The buffers of a connection are a burst if they are larger than this.
const STEADY_BUFFER_BYTES: usize = 64 << 10;
/// A write that crosses the limit makes this much more room, so that the next small writes share its batch.
const EXTRA_ROOM_BYTES: u64 = 2 << 10;
/// Vacant cells count as free up to `maxmemory` divided by this.
const VACANCY_DIVISOR: u64 = 8;
/// So many always count as free, because the cells are allocated in chunks of almost a megabyte.
const SMALL_VACANCY_BYTES: u64 = 2 << 20;
/// Each tick makes up for other memory by at most `maxmemory` divided by this.
const TICK_DIVISOR: u64 = 16;

/// The state of eviction.
#[derive(Default)]
pub(crate) struct Eviction {
    scan: EvictionScan,
    /// What is to be evicted, as long as the server exceeds `maxmemory`.
    debt_bytes: u64,
    /// What remains of the excess that a new setting has caused. Writes continue while that is evicted.
    backlog_bytes: u64,
    /// The large buffers of clients at the last tick. They will be freed soon, so no key makes room for them.
    burst_bytes: u64,
    /// The vacant cells that counted as free at the last measurement.
    vacant_bytes: u64,
    /// The excess before the running request, if that can add data.
    excess_before_bytes: Option<u64>,
    /// Whether the next request waits for a batch.
    is_due: bool,
    /// Whether the last search has found no key.
    is_stalled: bool,
    /// `maxmemory` and the policy at the last review, if the server evicted then.
    setting: Option<(u64, &'static str)>,
    /// What the log has said last about the policy.
    notice: Option<String>,
    pub(crate) evicted_keys: u64,
}

impl Eviction {
    /// Notes by how much the server exceeds `maxmemory` before a request with these flags.
    #[inline(always)]
    pub(super) fn begin_request(&mut self, flags: Flags, excess_bytes: u64) {
        if self.setting.is_none() {
            return;
        }
        // Below the limit, clients can write new keys that may be evicted.
        self.is_stalled &= excess_bytes > 0;
        if flags.intersects(Flags::DENYOOM | Flags::MAY_REPLICATE | Flags::BLOCKING) {
            self.excess_before_bytes = Some(excess_bytes);
        }
    }

    /// Whether eviction is about to free this excess.
    pub(super) fn covers(&self, excess_bytes: u64, step_bytes: u64) -> bool {
        !self.is_stalled && excess_bytes <= self.backlog_bytes + step_bytes
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    #[inline(always)]
    pub(super) fn is_measuring(&self) -> bool {
        self.excess_before_bytes.is_some()
    }

    #[inline(always)]
    pub(in crate::execution::engine) fn is_due(&self) -> bool {
        self.is_due
    }
}

impl Engine {
    /// Whether the server evicts keys when it leads. Below feature level 8, no key is known to be a cache entry. A
    /// source decides by itself which keys exist.
    pub(crate) fn evicts(&self) -> bool {
        let (config, replica) = (&self.local.config, &self.replica);
        config.private().eviction_policy.evicts()
            && config.maxmemory_bytes > 0
            && replica.recorder.usable_level(&replica.state) >= FeatureLevel::EIGHT
            && !replica.state.has_source()
    }

    /// The excess without vacant cells. They count for at most half a step, so that they cause no shortage.
    fn excess_to_evict_bytes(&mut self) -> u64 {
        let excess_bytes = self.excess_bytes(0);
        if excess_bytes == 0 {
            return 0;
        }

        let (config, quota) = (&self.local.config, &mut self.local.quota);
        let share_bytes = (config.maxmemory_bytes / VACANCY_DIVISOR).max(SMALL_VACANCY_BYTES);
        let limit_bytes = share_bytes.min(config.memory_level_bytes() / 2);
        quota.eviction.vacant_bytes = quota.memory.vacant_bytes(&self.replica.state).min(limit_bytes);
        excess_bytes.saturating_sub(quota.eviction.vacant_bytes)
    }

    /// [`EXTRA_ROOM_BYTES`], or less for a tiny cache.
    fn extra_room_bytes(&self) -> u64 {
        EXTRA_ROOM_BYTES.min(self.local.config.maxmemory_bytes >> 10)
    }

    /// Adds what the last request has taken to the debt. It counts twice, so that the server also catches up with
    /// memory that grows between requests.
    pub(super) fn measure_growth(&mut self) {
        let eviction = &mut self.local.quota.eviction;
        let before_bytes = eviction.excess_before_bytes.take().unwrap_or(0).saturating_sub(eviction.vacant_bytes);
        let grown_bytes = self.excess_to_evict_bytes().saturating_sub(before_bytes);
        if grown_bytes == 0 || self.local.quota.eviction.is_stalled {
            return;
        }

        let extra_bytes = if before_bytes == 0 { self.extra_room_bytes() } else { 0 };
        let eviction = &mut self.local.quota.eviction;
        eviction.debt_bytes += 2 * grown_bytes + extra_bytes;
        eviction.is_due = true;
    }

    /// Evicts one batch before a request, and leaves the rest to the timer. So a pipeline of writes pays for itself,
    /// and no request waits long.
    pub(in crate::execution::engine) fn evict_before_request(&mut self) {
        self.local.quota.eviction.is_due = false;
        if self.evict_batch() {
            self.local.timer.request(self.replica.now);
        }
    }

    /// Evicts until `budget_us` since `start_us` have passed. Returns false if that was not enough.
    pub(in crate::execution::engine) fn evict_due(&mut self, start_us: i64, budget_us: i64) -> bool {
        self.adopt_eviction_setting();
        while self.evict_batch() {
            if self.replica.clock.now_us() - start_us > budget_us {
                return false;
            }
        }
        true
    }

    /// Whether keys are to be evicted, and the journal can take their deletions now.
    pub(in crate::execution::engine) fn can_evict(&self) -> bool {
        self.local.quota.eviction.debt_bytes > 0
            && self.leads()
            && self.evicts()
            && !self.local.pause.may_delay()
            && !self.local.persistence.throttles_cleanup()
            && !self.defers_expiry()
    }

    /// Evicts a few keys as one entry. Returns whether more are to be evicted.
    fn evict_batch(&mut self) -> bool {
        if !self.can_evict() {
            return false;
        }
        let excess_bytes = self.excess_to_evict_bytes();
        let due_bytes = match excess_bytes.saturating_sub(self.local.quota.eviction.burst_bytes) {
            0 => 0,
            bytes => bytes + self.extra_room_bytes(),
        };
        let needs_deadline = self.local.config.private().eviction_policy.needs_deadline();
        self.update_has_listeners();

        let eviction = &mut self.local.quota.eviction;
        eviction.backlog_bytes = eviction.backlog_bytes.min(excess_bytes);
        eviction.debt_bytes = eviction.debt_bytes.min(due_bytes);
        let keys_before = eviction.evicted_keys;
        let mut visits = VISITS_PER_BATCH;
        while eviction.debt_bytes > 0 {
            match self.replica.db_handle(0).evict_one(&mut eviction.scan, needs_deadline, &mut visits) {
                EvictionStep::Freed(bytes) => {
                    eviction.debt_bytes = eviction.debt_bytes.saturating_sub(bytes as u64);
                    eviction.evicted_keys += 1;
                    eviction.is_stalled = false;
                }
                EvictionStep::Unfinished => break,
                EvictionStep::Impossible => {
                    eviction.debt_bytes = 0;
                    eviction.is_stalled = true;
                }
            }
        }

        if eviction.evicted_keys > keys_before {
            let bytes = self.replica.recorder.effects.as_bytes().len();
            self.storage().throttle_cleanup(bytes);
            self.notify_of_changes(None);
            self.finish_command();
        }
        self.local.quota.eviction.debt_bytes > 0
    }

    /// After a change of `maxmemory` or of the policy, all of the excess is due at once.
    pub(in crate::execution::engine) fn adopt_eviction_setting(&mut self) {
        let config = &self.local.config;
        let setting = self.evicts().then(|| (config.maxmemory_bytes, config.private().eviction_policy.name()));
        if std::mem::replace(&mut self.local.quota.eviction.setting, setting) == setting {
            return;
        }
        let excess_bytes = if setting.is_some() { self.excess_to_evict_bytes() } else { 0 };
        let eviction = &mut self.local.quota.eviction;
        eviction.debt_bytes = excess_bytes;
        eviction.backlog_bytes = excess_bytes;
        eviction.is_stalled = false;
        eviction.is_due = excess_bytes > 0;
    }

    /// Runs once a second. Makes up for memory that no write has taken, and searches again after a stall.
    pub(super) fn tend_eviction(&mut self) {
        self.log_eviction_policy();
        self.adopt_eviction_setting();
        let excess_bytes = if self.evicts() { self.excess_to_evict_bytes() } else { 0 };
        if excess_bytes == 0 {
            self.local.quota.eviction.burst_bytes = 0;
            self.local.quota.eviction.backlog_bytes = 0;
            return;
        }

        let sessions = self.local.clients.sessions().iter();
        let buffers = sessions.map(|session| session.query_buffer_bytes() + session.outbox.lock().memory_usage());
        let burst_bytes: usize = buffers.filter(|bytes| *bytes > STEADY_BUFFER_BYTES).sum();
        // The copies for a snapshot are a burst, too.
        let is_copying = self.local.persistence.scanned_keys().is_some();

        let (config, eviction) = (&self.local.config, &mut self.local.quota.eviction);
        // Beyond that, the kernel might kill the process.
        eviction.burst_bytes = (burst_bytes as u64).min(config.memory_level_bytes() / 2);
        let due_bytes = if is_copying { 1 } else { config.effective_maxmemory_bytes().div_ceil(TICK_DIVISOR) };
        eviction.debt_bytes = eviction.debt_bytes.max(due_bytes);
        self.local.timer.request(self.replica.now);
    }

    /// Logs once in which way the server does not follow its policy.
    fn log_eviction_policy(&mut self) {
        let policy = self.local.config.private().eviction_policy;
        let level = self.replica.recorder.usable_level(&self.replica.state);
        let notice = match policy.name() {
            _ if !policy.evicts() => None,
            name if level < FeatureLevel::EIGHT => Some(format!(
                "maxmemory-policy {name} evicts nothing yet, because it needs feature level 8, and the level is {level}"
            )),
            name if !name.ends_with("-lru") => {
                Some(format!("maxmemory-policy {name} evicts the keys that have been idle longest, as all policies do"))
            }
            _ => None,
        };
        if notice != self.local.quota.eviction.notice {
            notice.iter().for_each(|text| tracing::warn!("{text}"));
            self.local.quota.eviction.notice = notice;
        }
    }
}
