//! One database: the hash index, the items, and the timer wheels, whose links are in the items.

use super::field_expiry::FieldExpiry;
use super::key::{AccessTime, Key};
use super::locks::LockTables;
use super::slab::Slab;
use super::snapshot_progress::SnapshotProgress;
use crate::base::hash_index::HashIndex;
use crate::base::time::{Deadline, Millis};
use crate::base::wheel::{Timer, Timers, Wheel};
use crate::data_types::value::Value;
use crate::lock::leases::lease_info::LeaseInfo;
use rand::rngs::SmallRng;

/// The deletion of a longer key may not fit into the space that the journal has reserved.
pub(super) const LONG_KEY_BYTES: usize = 4 << 20;

/// The value, timer and key of an item. A held lock takes these 56 bytes, a cell in the table, and the heap block of
/// its value.
pub(super) struct Item {
    pub(super) value: Value,
    pub(super) timer: Timer,
    pub(super) key: Key,
    pub(super) lease: LeaseInfo,
}

const _: () = assert!(size_of::<Item>() == 56 && size_of::<Option<Item>>() == 56);

impl Item {
    /// The bytes that its key and value own.
    pub(super) fn heap_bytes(&self) -> usize {
        self.key.heap_bytes() + self.value.memory_usage()
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.timer.deadline().is_some()
    }

    /// The deadline in server time, if wall time is ahead of it by `wall_offset_ms`.
    #[inline]
    pub(super) fn deadline(&self, wall_offset_ms: i64) -> Option<Deadline> {
        let (at, wall) = (self.timer.deadline()? as i64, self.timer.wall());
        Some(Deadline { at: Millis(if wall { at.saturating_sub(wall_offset_ms).max(0) } else { at }), wall })
    }
}

impl Timers for Slab<Item> {
    fn timer(&self, handle: u32) -> &Timer {
        &self[handle].timer
    }
    #[inline]
    fn timer_mut(&mut self, handle: u32) -> &mut Timer {
        &mut self[handle].timer
    }
}

/// A database. The handle of an item does not change. Hashes depend on the `State` that contains the database.
pub(crate) struct Db {
    pub(super) table: HashIndex,
    pub(super) items: Slab<Item>,
    wheel: Wheel,
    /// The timers of deadlines that follow the wall clock. This wheel uses wall time, so a step of that clock moves no
    /// timer. `None` until a key has such a deadline.
    wall_wheel: Option<Box<Wheel>>,
    /// `None` until a field of a hash has a deadline.
    pub(super) field_expiry: Option<Box<FieldExpiry>>,
    /// Wall time minus server time, as in `State`.
    pub(super) wall_offset_ms: i64,
    volatile: usize,
    /// The bytes of the keys with a deadline that are longer than [`LONG_KEY_BYTES`].
    pub(super) long_expiring_key_bytes: usize,
    pub(super) locks: LockTables,
    /// The progress of a snapshot scan that has not finished this database.
    pub(super) snapshot: Option<Box<SnapshotProgress>>,
}

impl Db {
    pub(super) fn new(now: Millis, wall_offset_ms: i64) -> Self {
        let wheel = Wheel::new(now.0.max(0) as u64);
        Self {
            table: HashIndex::new(),
            items: Slab::new(),
            wheel,
            wall_wheel: None,
            field_expiry: None,
            wall_offset_ms,
            volatile: 0,
            long_expiring_key_bytes: 0,
            locks: LockTables::default(),
            snapshot: None,
        }
    }

    /// The number of keys, including expired keys that are not deleted yet (as DBSIZE of Redis).
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether there are no keys.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of keys with a deadline.
    pub(crate) fn volatile(&self) -> usize {
        self.volatile
    }

    /// The bytes of table and items, without those that the values own.
    pub(crate) fn overhead(&self) -> usize {
        self.table.memory_usage() + self.items.memory_usage()
    }

    /// The bytes of one item, including its share of the table. O(size of the value).
    pub(super) fn item_bytes(&self, handle: u32) -> usize {
        let item = &self.items[handle];
        let share = self.table.memory_usage() / self.len().max(1);
        size_of::<Item>() + share + item.heap_bytes()
    }

    /// The mean TTL of the first thousand keys that have a deadline, as an estimate for all; 0 if there are none.
    pub(super) fn mean_ttl_ms_by(&self, now: Millis, deadline: impl Fn(u32) -> Option<Deadline>) -> i64 {
        const SAMPLE: usize = 1000;
        let deadlines = self.handles().take(SAMPLE).filter_map(deadline);
        let ttls = deadlines.map(|deadline| deadline.at.since(now).max(0));
        let (count, sum) = ttls.fold((0i64, 0i64), |(count, sum), ttl_ms| (count + 1, sum.saturating_add(ttl_ms)));
        if count == 0 { 0 } else { sum / count }
    }

    #[inline(always)]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.table.find(top(hash), |handle| self.items[handle].key.as_bytes() == key)
    }

    #[inline]
    pub(super) fn insert(&mut self, hash: u64, key: &[u8], value: Value, now: Millis) -> u32 {
        let item = Item {
            value,
            timer: Timer::default(),
            key: Key::new(key, AccessTime::at(now)),
            lease: LeaseInfo::default(),
        };
        let handle = self.items.insert(item);
        self.table.insert(top(hash), handle);
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.skip(handle);
        }
        handle
    }

    /// The [`LockTables`] must have forgotten the item.
    pub(super) fn remove(&mut self, hash: u64, handle: u32) -> Item {
        self.clear_deadline(handle);
        if let Some(expiry) = &mut self.field_expiry {
            expiry.remove(handle);
        }
        let found = self.table.remove(top(hash), handle);
        assert!(found, "an item is indexed under its key's hash");
        self.items.remove(handle)
    }

    #[inline]
    pub(super) fn deadline(&self, handle: u32) -> Option<Deadline> {
        self.items[handle].deadline(self.wall_offset_ms)
    }

    /// Whether the stored deadline of an item has passed. A session or the watchdog may keep the item nevertheless.
    #[inline]
    pub(super) fn is_expired(&self, handle: u32, now: Millis) -> bool {
        self.deadline(handle).is_some_and(|deadline| deadline.passed(now))
    }

    /// Sets the deadline of an item, and returns the time at which its wheel needs a call for it.
    pub(super) fn set_deadline(&mut self, handle: u32, deadline: Deadline) -> Millis {
        if !self.items[handle].has_deadline() {
            self.volatile += 1;
            self.long_expiring_key_bytes += self.long_key_bytes(handle);
        } else if self.items.timer(handle).wall() != deadline.wall {
            self.remove_timer(handle);
        }
        self.items.timer_mut(handle).set_wall(deadline.wall);
        let (wheel, offset_ms) = if deadline.wall {
            let now_ms = self.wheel.now().saturating_add_signed(self.wall_offset_ms);
            (&mut **self.wall_wheel.get_or_insert_with(|| Box::new(Wheel::new(now_ms))), self.wall_offset_ms)
        } else {
            (&mut self.wheel, 0)
        };
        let at = deadline.at.0.saturating_add(offset_ms).max(0) as u64;
        wheel.reschedule(&mut self.items, handle, at);
        after_deadline(wheel.wake_for(at), offset_ms)
    }

    fn remove_timer(&mut self, handle: u32) {
        match &mut self.wall_wheel {
            Some(wheel) if self.items.timer(handle).wall() => wheel.remove(&mut self.items, handle),
            _ => self.wheel.remove(&mut self.items, handle),
        }
    }

    /// See `State::set_wall_offset`.
    pub(super) fn set_wall_offset(&mut self, offset_ms: i64) {
        let back_ms = self.wall_offset_ms.saturating_sub(offset_ms).max(0) as u64;
        if let Some(wheel) = &mut self.wall_wheel {
            wheel.rewind(back_ms);
        }
        if let Some(expiry) = &mut self.field_expiry {
            expiry.step_wall_clock(back_ms);
        }
        self.wall_offset_ms = offset_ms;
    }

    fn long_key_bytes(&self, handle: u32) -> usize {
        let bytes = self.items[handle].key.as_bytes().len();
        if bytes > LONG_KEY_BYTES { bytes } else { 0 }
    }

    pub(super) fn clear_deadline(&mut self, handle: u32) -> bool {
        if !self.items[handle].has_deadline() {
            return false;
        }
        self.remove_timer(handle);
        self.locks.end_extension(handle);
        self.volatile -= 1;
        self.long_expiring_key_bytes -= self.long_key_bytes(handle);
        debug_assert!(
            self.wheel.len() + self.wall_wheel.as_ref().map_or(0, |wheel| wheel.len()) <= self.volatile,
            "each linked timer belongs to a key with a deadline"
        );
        true
    }

    /// Deadlines that follow the wall clock come last, because millions may pass with one step of that clock.
    pub(super) fn pop_due(&mut self, now: Millis) -> Option<u32> {
        let passed_ms = (now.0 - 1).max(0) as u64;
        self.wheel.pop_due(&mut self.items, passed_ms).or_else(|| {
            self.wall_wheel.as_mut()?.pop_due(&mut self.items, passed_ms.checked_add_signed(self.wall_offset_ms)?)
        })
    }

    /// The items whose deadline was given as a duration, and is at most `limit`. Those that a session keeps past their
    /// deadline are missing.
    pub(super) fn ending_by(&self, limit: Millis) -> impl Iterator<Item = u32> {
        let is_outside_wheel = |handle: &u32| !self.items.timer(*handle).is_linked();
        self.wheel.ending_by(&self.items, limit.0.max(0) as u64).chain(self.locks.past_lease().filter(is_outside_wheel))
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        let next = |wheel: &Wheel, offset_ms| wheel.next_deadline().map(|at| after_deadline(at, offset_ms));
        let wall = self.wall_wheel.as_ref().and_then(|wheel| next(wheel, self.wall_offset_ms));
        let fields = self.field_expiry.as_ref().and_then(|expiry| expiry.next_deadline(self.wall_offset_ms));
        let extensions = self.locks.next_timer();
        next(&self.wheel, 0).into_iter().chain(wall).chain(fields).chain(extensions).min()
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = u32> + '_ {
        self.table.iter()
    }

    pub(super) fn scan(&self, cursor: u64, count: usize, visit: impl FnMut(u32)) -> u64 {
        self.table.scan(cursor, count, visit)
    }

    pub(super) fn random(&self, random: &mut SmallRng) -> Option<u32> {
        self.table.random(random)
    }
}

/// Converts the time of a wheel that is ahead by `offset_ms` to server time. A key expires after the millisecond of its
/// deadline.
pub(super) fn after_deadline(at: u64, offset_ms: i64) -> Millis {
    Millis((at as i64).saturating_sub(offset_ms).max(0).saturating_add(1))
}

/// The upper half of a hash orders the table; the lower bits select the class of journal positions.
pub(super) fn top(hash: u64) -> u32 {
    (hash >> 32) as u32
}
