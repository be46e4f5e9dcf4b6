//! Which keys eviction may take, and the search for those that have been idle longest.
//!
//! Unless an operator has declared a cache, only strings are evicted, so queues and the locks of Redisson stay. A short
//! string must have the flag of a cache entry, because any other one may be a lock. A long one is no lock unless its
//! name says so. Numbers, bitmaps and HyperLogLogs stay, because they are stock, permits and fencing counters.
//!
//! The search visits the items of all databases in the order of their memory, which is much faster than random samples.
//! In each such *round* it samples the keys that stay. The next round evicts all keys that have not been used since the
//! oldest eighth of that sample was. So the fate of a key does not depend on its neighbours.

use super::db::{Item, LONG_KEY_BYTES};
use super::key::AccessTime;
use super::{ChangeKind, DbHandle, Event, State};
use crate::base::event::EventClasses;
use crate::base::glob;
use crate::base::limits::{NUMBER_BYTES_MAX, TOKEN_BYTES_MAX};
use crate::base::mistake::Mistake;
use crate::data_types::value::{Scalar, Value};
use crate::lock::StringOrigin;

/// The size of the sample of one round.
const SAMPLE_KEYS_MAX: usize = 512;
/// A round evicts about one key in so many.
const ROUND_DIVISOR: usize = 8;
/// The share of an item in the hash index, whose cells of 8 bytes are at least 70 % full. With less, the rest would
/// count as memory that comes and goes, and a cache that has just filled would lose keys a second later.
const INDEX_BYTES: usize = 12;

const EVICTED: Event = Event::new(EventClasses::EVICTED, "evicted");

/// The settings that say which keys may be evicted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EvictionRule<'a> {
    /// Whether only keys with a deadline may.
    pub(crate) needs_deadline: bool,
    /// The patterns of `cache-names`.
    pub(crate) cache_names: &'a [Vec<u8>],
}

/// The position of the search, and what it has learned.
#[derive(Debug, Default)]
pub(crate) struct EvictionScan {
    db: usize,
    next_handle: u32,
    /// This round evicts the keys that have not been used since then; `None` if it only takes a sample.
    cutoff: Option<AccessTime>,
    /// The last access and the size of keys that have stayed in this round.
    sample: Vec<(AccessTime, usize)>,
    /// The keys between two of the sample.
    gap: usize,
    /// The keys before the next one.
    remaining_gap: usize,
    /// Whether the last round has ended without a sample, and no key was found since.
    is_last_chance: bool,
    /// How long the last evicted key had been idle.
    pub(crate) evicted_idle_s: u32,
}

impl EvictionScan {
    /// Keeps the sample spread evenly over the round, whose number of keys is not known.
    fn add_to_sample(&mut self, accessed: AccessTime, bytes: usize) {
        if self.sample.len() == SAMPLE_KEYS_MAX {
            self.sample = self.sample.iter().copied().step_by(2).collect();
            // One more than twice as far, so that the distance shares no period with a pattern of keys.
            self.gap = 2 * self.gap + 2;
        }
        self.sample.push((accessed, bytes));
        self.is_last_chance = false;
    }

    /// Begins the next round. Returns false if a whole round has found no key.
    fn begin_round(&mut self, now: AccessTime) -> bool {
        self.sample.sort_unstable_by_key(|(accessed, _)| std::cmp::Reverse(now.ticks_since(*accessed)));

        // A few large idle keys may free enough, so that many small ones in use can stay.
        let mut due_bytes = self.sample.iter().map(|(_, bytes)| bytes).sum::<usize>() / ROUND_DIVISOR;
        self.cutoff = None;
        for (accessed, bytes) in self.sample.iter().take(self.sample.len().div_ceil(ROUND_DIVISOR)) {
            self.cutoff = Some(*accessed);
            due_bytes = due_bytes.saturating_sub(*bytes);
            if due_bytes == 0 {
                break;
            }
        }

        let has_failed = self.is_last_chance;
        self.is_last_chance = self.sample.is_empty() && !has_failed;
        self.sample.clear();
        self.gap = 0;
        self.remaining_gap = 0;
        !has_failed
    }
}

/// The result of [`DbHandle::evict_one`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionStep {
    /// A key of this size was evicted.
    Freed(usize),
    /// The search needs more visits.
    Unfinished,
    /// No key may be evicted.
    Impossible,
}

impl Item {
    /// The memory that it takes, and that its eviction frees.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Item>() + INDEX_BYTES + self.heap_bytes()
    }

    /// Whether the type and the length of the value allow its eviction. Most items are decided by this alone.
    #[inline(always)]
    fn may_be_cache_entry(&self) -> bool {
        let Value::String(string) = &self.value else { return false };
        let mut has_flag = self.key.is_cache_entry();
        Mistake::EvictShortStrings.replace(&mut has_flag, true);
        has_flag || string.len() > TOKEN_BYTES_MAX && !string.is_edited()
    }
}

/// Whether INCRBYFLOAT could continue with this string.
fn is_decimal(bytes: &[u8]) -> bool {
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    bytes.len() <= NUMBER_BYTES_MAX
        && bytes.iter().all(is_numeric)
        && str::from_utf8(bytes).is_ok_and(|text| text.parse::<f64>().is_ok())
}

/// Whether a long string that Redis or an earlier version has stored may be a bitmap. A sparse one is mostly zeros. A
/// full Bloom filter looks like a compressed cache entry, so such bytes need a TTL to count as one.
fn may_be_bitmap(bytes: &[u8], has_deadline: bool) -> bool {
    // Serializers put a binary header before a text.
    let sample = &bytes[bytes.len() / 2..][..TOKEN_BYTES_MAX / 2];
    let count = |test: fn(&u8) -> bool| sample.iter().filter(|byte| test(byte)).count();
    let is_sparse = count(|byte| matches!(byte, 0 | 0xff)) > sample.len() / 4;
    let is_binary = count(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace()) > sample.len() / 32;
    is_sparse || is_binary && !has_deadline
}

impl State {
    /// The memory that deleted keys have left behind for new ones. The allocator still counts it.
    pub(crate) fn vacant_bytes(&self) -> usize {
        self.dbs.iter().filter(|db| !db.is_empty()).map(|db| db.items.vacant_bytes()).sum()
    }
}

impl DbHandle<'_> {
    /// Evicts a key of any database. Each cell that it looks at is subtracted from `visits`. Must not be called while a
    /// script or transaction runs.
    pub(crate) fn evict_one(
        &mut self,
        scan: &mut EvictionScan,
        rule: EvictionRule<'_>,
        visits: &mut usize,
    ) -> EvictionStep {
        while *visits > 0 {
            // The key is checked and evicted in one step, so no lock can take its cell in between.
            if let Some(handle) = self.search_database(scan, rule, visits) {
                // A deletion takes longer than a visit, which matters if all keys are equally idle.
                *visits = visits.saturating_sub(ROUND_DIVISOR);
                return EvictionStep::Freed(self.evict(scan, handle));
            }
            if scan.next_handle as usize >= self.state.dbs[scan.db].items.extent() {
                *visits = visits.saturating_sub(1);
                scan.next_handle = 0;
                scan.db = (scan.db + 1) % self.state.databases();
                if scan.db == 0 && !scan.begin_round(AccessTime::at(self.now)) {
                    return EvictionStep::Impossible;
                }
            }
        }
        EvictionStep::Unfinished
    }

    /// Continues the round until it finds a key to evict, or reaches the end of its database.
    fn search_database(&self, scan: &mut EvictionScan, rule: EvictionRule<'_>, visits: &mut usize) -> Option<u32> {
        let now = AccessTime::at(self.now);
        let idle_min = scan.cutoff.map_or(u32::MAX, |cutoff| now.ticks_since(cutoff));
        let may_go = |item: &&Item| {
            (item.may_be_cache_entry() || !rule.cache_names.is_empty()) && (!rule.needs_deadline || item.has_deadline())
        };

        let database = &self.state.dbs[scan.db];
        let extent = database.items.extent() as u32;
        while scan.next_handle < extent && *visits > 0 {
            let handle = scan.next_handle;
            scan.next_handle += 1;
            *visits -= 1;
            let Some(item) = database.items.get(handle).filter(may_go) else { continue };

            // The whole check is slow, and only matters for a key that would be evicted or sampled.
            let is_idle = now.ticks_since(item.key.accessed()) >= idle_min;
            if is_idle && self.is_evictable(scan.db, handle, rule) {
                return Some(handle);
            }
            if scan.remaining_gap > 0 {
                scan.remaining_gap -= 1;
                continue;
            }
            scan.remaining_gap = scan.gap;
            if !is_idle && self.is_evictable(scan.db, handle, rule) {
                scan.add_to_sample(item.key.accessed(), item.bytes());
            }
        }
        None
    }

    /// The whole rule, except for the deadline.
    fn is_evictable(&self, db: usize, handle: u32, rule: EvictionRule<'_>) -> bool {
        let key = self.state.dbs[db].items[handle].key.as_bytes();
        let is_declared = rule.cache_names.iter().any(|pattern| glob::matches(pattern, key));
        (is_declared || self.is_cached_string(db, handle))
            && key.len() <= LONG_KEY_BYTES
            && !self.state.is_kept(db, handle, self.recorder.locks.known(), self.now)
    }

    /// Whether an item is a string that was written as caches do, and that counts nothing.
    fn is_cached_string(&self, db: usize, handle: u32) -> bool {
        let (database, item) = (&self.state.dbs[db], &self.state.dbs[db].items[handle]);
        let Value::String(string) = &item.value else { return false };
        let Scalar::Bytes(bytes) = string.scalar() else { return false };

        let is_known =
            item.key.is_cache_entry() || matches!(database.origin(handle), StringOrigin::Nx | StringOrigin::Script);
        let is_counter = bytes.starts_with(b"HYLL")
            || is_decimal(bytes)
            || !is_known && bytes.len() > TOKEN_BYTES_MAX && may_be_bitmap(bytes, item.has_deadline());
        item.may_be_cache_entry() && !is_counter
    }

    /// Deletes an item and logs that. Returns its size.
    fn evict(&mut self, scan: &mut EvictionScan, handle: u32) -> usize {
        let db = scan.db;
        self.db = db;
        let bytes = self.state.dbs[db].items[handle].bytes();
        let hash = self.state.hash(self.state.dbs[db].items[handle].key.as_bytes());
        let Item { key, value, .. } = self.remove_evicted_item(hash, handle);
        self.discard(value);
        scan.evicted_idle_s = AccessTime::at(self.now).seconds_since(key.accessed());
        scan.is_last_chance = false;

        self.recorder.log_expiry(db, &[b"DEL", key.as_bytes()]);
        self.recorder.write(hash);
        self.recorder.record(db, key.as_bytes(), Some(EVICTED), ChangeKind::Modified);
        bytes
    }
}
