//! Which keys eviction may take, and the search for the one that has been idle longest.
//!
//! Only strings are evicted, so queues and the locks of Redisson always stay. A short string must be marked as a cache
//! entry, because any other one may be a lock. A long one is no lock unless its name says so. Integers, bitmaps and
//! HyperLogLogs stay, because they are stock, permits and fencing counters.
//!
//! The search visits the items in the order of their memory, which is much faster than random samples. A new key gets
//! the cell of the last evicted one, so a whole round passes before it is looked at.

use super::db::{Item, LONG_KEY_BYTES};
use super::key::AccessTime;
use super::{ChangeKind, DbHandle, Event, HoldEnd, State};
use crate::base::event::EventClasses;
use crate::base::limits::TOKEN_BYTES_MAX;
use crate::data_types::value::{Scalar, Value};
use crate::lock::{Certainty, Origin, Shape, is_auxiliary_string};
use crate::storage::replication::mistake::{Mistake, is_made};

/// The number of keys among which the one that has been idle longest is evicted.
const SAMPLE_KEYS: usize = 10;
/// The share of an item in the hash index.
const INDEX_BYTES: usize = 8;

const EVICTED: Event = Event::new(EventClasses::EVICTED, "evicted");

/// The position of the search, and the sample that it has begun.
#[derive(Debug, Default)]
pub(crate) struct EvictionScan {
    db: usize,
    next_handle: u32,
    /// The number of keys in the sample.
    sampled: usize,
    /// The database and the handle of the one that has been idle longest, and its idle time.
    oldest: Option<(usize, u32, u32)>,
    /// How often the search has returned to the first database since the sample began.
    rounds: u8,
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
    /// Whether the type and the length of the value allow its eviction. Most items are decided by this alone.
    #[inline(always)]
    fn may_be_cache_entry(&self, needs_deadline: bool) -> bool {
        let Value::String(string) = &self.value else { return false };
        let is_marked = self.key.is_cache_entry() || is_made(Mistake::EvictShortStrings);
        (is_marked || string.len() > TOKEN_BYTES_MAX && !string.is_edited()) && (!needs_deadline || self.has_deadline())
    }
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
    /// Evicts a key of any database, with a deadline if the policy `needs_deadline`. Each cell that it looks at is
    /// subtracted from `visits`. Must not be called while a script or transaction runs.
    pub(crate) fn evict_one(
        &mut self,
        scan: &mut EvictionScan,
        needs_deadline: bool,
        visits: &mut usize,
    ) -> EvictionStep {
        // A sample that an earlier call has begun may name an item that has changed since.
        if scan.oldest.is_some_and(|(db, handle, _)| !self.is_evictable(db, handle, needs_deadline)) {
            *scan = EvictionScan { db: scan.db, next_handle: scan.next_handle, ..EvictionScan::default() };
        }

        // The second return to the first database completes a whole round.
        while scan.sampled < SAMPLE_KEYS && scan.rounds < 2 {
            if *visits == 0 {
                return EvictionStep::Unfinished;
            }
            self.sample_database(scan, needs_deadline, visits);
        }

        let oldest = scan.oldest;
        *scan = EvictionScan { db: scan.db, next_handle: scan.next_handle, ..EvictionScan::default() };
        oldest.map_or(EvictionStep::Impossible, |(db, handle, _)| EvictionStep::Freed(self.evict(db, handle)))
    }

    /// Continues the sample in its database, and moves on to the next database at the end of that one.
    fn sample_database(&self, scan: &mut EvictionScan, needs_deadline: bool, visits: &mut usize) {
        let now = AccessTime::at(self.now);
        let items = &self.state.dbs[scan.db].items;
        let extent = items.extent() as u32;
        while scan.next_handle < extent && scan.sampled < SAMPLE_KEYS && *visits > 0 {
            let handle = scan.next_handle;
            scan.next_handle += 1;
            *visits -= 1;
            let Some(item) = items.get(handle).filter(|item| item.may_be_cache_entry(needs_deadline)) else { continue };

            // The whole check is slow, and only matters for a key that would be evicted.
            let idle = now.ticks_since(item.key.accessed());
            if scan.oldest.is_some_and(|(.., longest_idle)| idle <= longest_idle) {
                scan.sampled += 1;
            } else if self.is_evictable(scan.db, handle, needs_deadline) {
                scan.sampled += 1;
                scan.oldest = Some((scan.db, handle, idle));
            }
        }

        if scan.next_handle >= extent {
            *visits = visits.saturating_sub(1);
            scan.next_handle = 0;
            scan.db = (scan.db + 1) % self.state.databases();
            scan.rounds += u8::from(scan.db == 0);
        }
    }

    /// The whole rule.
    fn is_evictable(&self, db: usize, handle: u32, needs_deadline: bool) -> bool {
        let database = &self.state.dbs[db];
        let Some(item) = database.items.get(handle).filter(|it| it.may_be_cache_entry(needs_deadline)) else {
            return false;
        };
        let Value::String(string) = &item.value else { return false };
        let Scalar::Bytes(bytes) = string.scalar() else { return false };

        let is_known = item.key.is_cache_entry() || matches!(database.origin(handle), Origin::Nx | Origin::Script);
        let is_counter = bytes.starts_with(b"HYLL")
            || !is_known && bytes.len() > TOKEN_BYTES_MAX && may_be_bitmap(bytes, item.has_deadline());

        let key = item.key.as_bytes();
        let is_lock = database.tokens.get(handle).is_some()
            || is_auxiliary_string(key)
            || self.state.classify(key, Shape::Token, &self.recorder.locks.names) > Certainty::NoLock;
        !is_counter && !is_lock && key.len() <= LONG_KEY_BYTES
    }

    /// Deletes an item and logs that. Returns its size.
    fn evict(&mut self, db: usize, handle: u32) -> usize {
        self.db = db;
        let hash = self.state.hash(self.state.dbs[db].items[handle].key.as_bytes());
        let Item { key, value, .. } = self.remove_item(hash, handle, HoldEnd::Released);
        let bytes = size_of::<Item>() + INDEX_BYTES + key.heap_bytes() + value.memory_usage();
        self.discard(value);

        self.recorder.log_expiry(db, &[b"DEL", key.as_bytes()]);
        self.recorder.write(hash);
        self.recorder.record(db, key.as_bytes(), Some(EVICTED), ChangeKind::Modified);
        bytes
    }
}
