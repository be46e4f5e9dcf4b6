//! The expiry of hash fields.
//!
//! A hash has one timer for each of the two clocks, at the earliest deadline of its fields. Commands that remove a
//! deadline leave the timer alone: it then fires early and is set again.
//!
//! Each command that finds a hash first deletes its expired fields. If they must stay for now, readers get a copy of
//! the hash without them.
//!
//! Invariant: each hash with deadlines has a linked timer that is not later than any of them.

use super::db::{Db, after_deadline};
use super::{ChangeKind, DbHandle, Event, HoldEnd, RecorderMode, State};
use crate::base::event::EventClasses;
use crate::base::time::{Deadline, Millis};
use crate::base::wheel::{Timer, Timers, Wheel};
use crate::data_types::value::{FieldDeadline, Hash, Value};
use std::collections::BTreeMap;

/// The most fields that a timer deletes in one entry. Other clients must not wait for a mass expiry.
const FIELDS_PER_TIMER_MAX: usize = 64;

const EXPIRED: Event = Event::new(EventClasses::HASH, "hexpired");

/// The timers and copies of the hashes of one database, by the handles of their items.
pub(super) struct FieldExpiry {
    server_timers: HashTimers,
    unix_timers: HashTimers,
    /// Hashes without the expired fields that could not be deleted yet.
    copies: BTreeMap<u32, Value>,
}

struct HashTimers {
    wheel: Wheel,
    timers: BTreeMap<u32, Timer>,
}

impl Timers for BTreeMap<u32, Timer> {
    fn timer(&self, handle: u32) -> &Timer {
        &self[&handle]
    }
    fn timer_mut(&mut self, handle: u32) -> &mut Timer {
        self.entry(handle).or_default()
    }
}

impl HashTimers {
    fn new(now_ms: i64) -> Self {
        Self { wheel: Wheel::new(now_ms.max(0) as u64), timers: BTreeMap::new() }
    }

    /// Sets or removes a timer. Returns the time at which the wheel needs a call for it.
    fn set(&mut self, handle: u32, deadline: Option<FieldDeadline>) -> Option<u64> {
        let Some(at_ms) = deadline.map(|deadline| deadline.at_ms() as u64) else {
            if self.timers.contains_key(&handle) {
                self.wheel.remove(&mut self.timers, handle);
                self.timers.remove(&handle);
            }
            return None;
        };
        self.wheel.reschedule(&mut self.timers, handle, at_ms);
        Some(self.wheel.wake_for(at_ms))
    }

    fn pop_due(&mut self, now_ms: i64) -> Option<u32> {
        self.wheel.pop_due(&mut self.timers, u64::try_from(now_ms.saturating_sub(1)).ok()?)
    }
}

/// The earlier one of the times of both wheels, in server time.
fn earlier(server_ms: Option<u64>, unix_ms: Option<u64>, wall_offset_ms: i64) -> Option<Millis> {
    let unix = unix_ms.map(|at| after_deadline(at, wall_offset_ms));
    server_ms.map(|at| after_deadline(at, 0)).into_iter().chain(unix).min()
}

impl FieldExpiry {
    pub(super) fn next_deadline(&self, wall_offset_ms: i64) -> Option<Millis> {
        earlier(self.server_timers.wheel.next_deadline(), self.unix_timers.wheel.next_deadline(), wall_offset_ms)
    }

    /// Follows a step of the wall clock. `back_ms` is 0 for a step forward.
    pub(super) fn step_wall_clock(&mut self, back_ms: u64) {
        self.unix_timers.wheel.rewind(back_ms);
        self.copies.clear();
    }

    /// Forgets an item that is being removed.
    #[inline(never)]
    pub(super) fn remove(&mut self, handle: u32) {
        self.server_timers.set(handle, None);
        self.unix_timers.set(handle, None);
        self.copies.remove(&handle);
    }
}

fn expiring_hash(value: &Value) -> Option<&Hash> {
    if let Value::Hash(hash) = value { hash.has_deadlines().then_some(hash) } else { None }
}

/// Removes up to `count_max` expired fields of a hash, and returns their names.
fn remove_expired(value: &mut Value, now: Millis, wall_offset_ms: i64, count_max: usize) -> Vec<Vec<u8>> {
    let Value::Hash(hash) = value else { return Vec::new() };
    let fields: Vec<_> = hash.expired_fields(now.0, wall_offset_ms).take(count_max).map(<[u8]>::to_vec).collect();
    for field in &fields {
        hash.remove(field);
    }
    fields
}

impl Db {
    /// The value of an item as readers see it, after [`DbHandle::hide_expired_fields`].
    #[inline(always)]
    pub(super) fn visible_value(&self, handle: u32) -> &Value {
        let stored = &self.items[handle].value;
        self.field_expiry.as_ref().map_or(stored, |expiry| expiry.copies.get(&handle).unwrap_or(stored))
    }

    /// Whether an item is a hash whose fields have all expired.
    #[inline]
    pub(super) fn has_only_expired_fields(&self, handle: u32, now: Millis) -> bool {
        let is_expired = |hash: &Hash| hash.is_expired(now.0, self.wall_offset_ms);
        self.field_expiry.is_some() && expiring_hash(&self.items[handle].value).is_some_and(is_expired)
    }

    /// A hash whose timer is due. The caller must pass it to [`DbHandle::run_field_timer`].
    pub(super) fn pop_due_hash(&mut self, now: Millis) -> Option<u32> {
        let (expiry, unix_ms) = (self.field_expiry.as_mut()?, now.0.saturating_add(self.wall_offset_ms));
        expiry.server_timers.pop_due(now.0).or_else(|| expiry.unix_timers.pop_due(unix_ms))
    }
}

impl State {
    /// Whether any hash field has a deadline.
    pub(crate) fn has_field_deadlines(&self) -> bool {
        let mut dbs = self.dbs.iter().filter_map(|db| Some((db, db.field_expiry.as_ref()?)));
        dbs.any(|(db, expiry)| {
            let mut handles = expiry.server_timers.timers.keys().chain(expiry.unix_timers.timers.keys());
            handles.any(|&handle| db.items[handle].value.has_field_deadlines())
        })
    }

    /// A deadline as a hash stores it.
    pub(crate) fn field_deadline(&self, deadline: Deadline) -> FieldDeadline {
        FieldDeadline::new(if deadline.wall { self.wall_ms(deadline) } else { deadline.at.0 }, deadline.wall)
    }
}

impl DbHandle<'_> {
    /// Must be called after fields of the hash `key` have got deadlines.
    pub(crate) fn field_deadlines_set(&mut self, key: &[u8]) {
        if let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key) {
            self.set_field_timers(handle);
        }
    }

    /// Removes the expired fields from a value that is not stored yet. Returns false if they were all that it had.
    pub(crate) fn prune_fields(&self, value: &mut Value) -> bool {
        remove_expired(value, self.now, self.state.wall_offset_ms(), usize::MAX).is_empty() || !value.is_empty()
    }

    #[inline(never)]
    pub(super) fn set_field_timers(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let (now_ms, offset_ms) = (self.now.0, db.wall_offset_ms);
        let first = |is_unix| expiring_hash(&db.items[handle].value)?.first_deadline(is_unix);
        let expiry = db.field_expiry.get_or_insert_with(|| {
            // The time of a wheel must not be ahead of the next call, which is for the millisecond before now.
            let timers = |offset_ms| HashTimers::new(now_ms.saturating_add(offset_ms).saturating_sub(1));
            let (server_timers, unix_timers) = (timers(0), timers(offset_ms));
            Box::new(FieldExpiry { server_timers, unix_timers, copies: BTreeMap::new() })
        });
        let (server_ms, unix_ms) =
            (expiry.server_timers.set(handle, first(false)), expiry.unix_timers.set(handle, first(true)));
        let wakeups = [earlier(server_ms, unix_ms, offset_ms), self.recorder.next_wakeup];
        self.recorder.next_wakeup = wakeups.into_iter().flatten().min();
    }

    /// Deletes the expired fields of an item, or hides them if expired data must stay. Returns false if no field is
    /// left.
    #[inline(never)]
    pub(super) fn hide_expired_fields(&mut self, handle: u32) -> bool {
        let (db, now) = (&mut self.state.dbs[self.db], self.now);
        let (offset_ms, stored) = (db.wall_offset_ms, &db.items[handle].value);
        let (Some(hash), Some(expiry)) = (expiring_hash(stored), &mut db.field_expiry) else { return true };
        let has_expired = hash.expired_fields(now.0, offset_ms).next().is_some();
        if self.recorder.mode == RecorderMode::Applying || !has_expired {
            // The command may change the hash.
            expiry.copies.remove(&handle);
            return true;
        }
        if !self.recorder.keeps_expired() {
            return self.expire_fields(handle, usize::MAX);
        }
        if hash.is_expired(now.0, offset_ms) {
            return false;
        }
        remove_expired(expiry.copies.entry(handle).or_insert_with(|| stored.clone()), now, offset_ms, usize::MAX);
        true
    }

    /// Deletes some expired fields of a hash whose timer was due.
    pub(super) fn run_field_timer(&mut self, handle: u32) {
        if self.expire_fields(handle, FIELDS_PER_TIMER_MAX) {
            self.set_field_timers(handle);
        }
    }

    /// Deletes up to `count_max` expired fields, and the key after its last field. Returns whether the key is left.
    pub(super) fn expire_fields(&mut self, handle: u32, count_max: usize) -> bool {
        self.capture_before_change(handle);
        let db = &mut self.state.dbs[self.db];
        if let Some(expiry) = &mut db.field_expiry {
            expiry.copies.remove(&handle);
        }
        let item = &mut db.items[handle];
        let fields = remove_expired(&mut item.value, self.now, db.wall_offset_ms, count_max);
        if fields.is_empty() {
            return true;
        }
        let (key, is_empty) = (item.key.as_bytes().to_vec(), item.value.is_empty());
        let effect: Vec<&[u8]> = [&b"HDEL"[..], &key].into_iter().chain(fields.iter().map(Vec::as_slice)).collect();
        let hash = self.state.hash(&key);
        self.recorder.log_expiry(self.db, &effect);
        self.recorder.write(hash);
        self.recorder.record(self.db, &key, Some(EXPIRED), ChangeKind::Expired);
        if is_empty {
            self.remove_item(hash, handle, HoldEnd::Expired);
            self.notify(&key, super::db_handle::DELETED);
        }
        !is_empty
    }
}
