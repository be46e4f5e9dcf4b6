//! The expiry of hash fields.
//!
//! A hash has one timer for each of the two clocks, at the earliest deadline of its fields. Commands that remove a
//! deadline leave the timer alone: it then fires early and is set again.
//!
//! Each command that finds a hash first deletes its expired fields. If they must stay for now, or are more than one
//! batch, the hash hides them instead, and its timer deletes them. A write still deletes those that it names.
//!
//! Invariant: each hash with deadlines has a linked timer that is not later than any of them.
//!
//! Only a hash whose fields have deadlines has room for them, and its timers are outside of its item. So these
//! deadlines cost a lock no memory.

use super::db::{Db, after_deadline};
use super::{ChangeKind, DbHandle, Event, HoldEnd, State};
use crate::base::event::EventClasses;
use crate::base::time::{Deadline, Millis};
use crate::base::wheel::{Timer, Timers, Wheel};
use crate::data_types::value::{FieldDeadline, FieldTime, Hash, Value};
use std::collections::BTreeMap;

/// The most fields that a timer or a command deletes at once. Other clients must not wait for a mass expiry.
const BATCH_FIELDS: usize = 64;

const EXPIRED: Event = Event::new(EventClasses::HASH, "hexpired");

/// The timers of the hashes of one database, by the handles of their items.
pub(super) struct FieldExpiry {
    server_timers: HashTimers,
    unix_timers: HashTimers,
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
    }

    fn has_due_timer(&self, handle: u32, now: FieldTime) -> bool {
        [(&self.server_timers, false), (&self.unix_timers, true)].into_iter().any(|(clock, is_unix)| {
            let at_ms = clock.timers.get(&handle).and_then(Timer::deadline);
            at_ms.is_some_and(|at_ms| (at_ms as i64) < now.on_clock(is_unix))
        })
    }

    /// Forgets an item that is being removed.
    #[inline(never)]
    pub(super) fn remove(&mut self, handle: u32) {
        self.server_timers.set(handle, None);
        self.unix_timers.set(handle, None);
    }
}

fn expiring_hash(value: &Value) -> Option<&Hash> {
    if let Value::Hash(hash) = value { hash.has_deadlines().then_some(hash) } else { None }
}

fn expiring_hash_mut(value: &mut Value) -> Option<&mut Hash> {
    if let Value::Hash(hash) = value { hash.has_deadlines().then_some(hash) } else { None }
}

impl Db {
    /// Whether an item is a hash whose fields have all expired.
    #[inline]
    pub(super) fn has_only_expired_fields(&self, handle: u32, now: Millis) -> bool {
        let now = FieldTime::new(now.0, self.wall_offset_ms);
        let is_expired = |hash: &Hash| hash.expired_len(now) == hash.with_hidden_fields().len();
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
        let Some(hash) = expiring_hash_mut(value) else { return true };
        hash.remove_expired(self.field_time());
        !hash.is_empty()
    }

    #[inline(never)]
    pub(super) fn set_field_timers(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let (now_ms, offset_ms) = (self.now.0, db.wall_offset_ms);
        let first = |is_unix| expiring_hash(&db.items[handle].value)?.first_deadline(is_unix);
        let expiry = db.field_expiry.get_or_insert_with(|| {
            // The time of a wheel must not be ahead of the next call, which is for the millisecond before now.
            let timers = |offset_ms| HashTimers::new(now_ms.saturating_add(offset_ms).saturating_sub(1));
            Box::new(FieldExpiry { server_timers: timers(0), unix_timers: timers(offset_ms) })
        });
        let (server_ms, unix_ms) =
            (expiry.server_timers.set(handle, first(false)), expiry.unix_timers.set(handle, first(true)));
        if let Some(at) = earlier(server_ms, unix_ms, offset_ms) {
            self.recorder.wake_at(at);
        }
    }

    /// Deletes the expired fields of an item, or hides them. Returns false if no field is left.
    #[inline(never)]
    pub(super) fn hide_expired_fields(&mut self, handle: u32) -> bool {
        let now = self.field_time();
        let Db { items, field_expiry, .. } = &mut self.state.dbs[self.db];
        let (Value::Hash(hash), Some(expiry)) = (&mut items[handle].value, field_expiry) else { return true };
        hash.reveal();
        if self.recorder.is_applying() || !hash.has_deadlines() {
            return true;
        }

        // A look at the timers is cheaper than a search in the hash.
        let expired_len = if expiry.has_due_timer(handle, now) { hash.expired_len(now) } else { 0 };
        debug_assert!(expired_len == hash.expired_len(now), "no timer is later than a deadline of its hash");
        if expired_len == 0 {
            return true;
        }

        let has_other_fields = expired_len < hash.len();
        match (has_other_fields, self.recorder.keeps_expired()) {
            (false, true) => {}
            (false, false) => self.delete_expired_hash(handle),
            (true, false) if expired_len <= BATCH_FIELDS => drop(self.expire_batch(handle)),
            (true, _) => hash.hide_expired(now),
        }
        has_other_fields
    }

    /// Deletes those of `fields` that have expired in the hash `key`. Each command that writes to fields calls this
    /// first, because [`DbHandle::hide_expired_fields`] may only hide them. Words that are no fields do no harm.
    #[inline]
    pub(crate) fn expire_named_fields(&mut self, key: &[u8], fields: &[&[u8]]) {
        if self.state.dbs[self.db].field_expiry.is_some() {
            self.expire_hidden_fields(key, fields);
        }
    }

    #[inline(never)]
    fn expire_hidden_fields(&mut self, key: &[u8], fields: &[&[u8]]) {
        let Some((Value::Hash(hash), _)) = self.find_value(key) else { return };
        let hidden: Vec<_> = fields.iter().copied().filter(|field| hash.hides(field)).collect();
        if !hidden.is_empty() {
            let handle = self.state.dbs[self.db].find(self.state.hash(key), key).expect("it was just found");
            self.delete_fields(handle, &hidden);
        }
    }

    /// Deletes some expired fields of a hash whose timer was due.
    pub(super) fn run_field_timer(&mut self, handle: u32) {
        if self.expire_batch(handle) {
            self.set_field_timers(handle);
        }
    }

    /// Deletes a hash whose fields have all expired. Another thread frees a large one.
    pub(super) fn delete_expired_hash(&mut self, handle: u32) {
        let item = &mut self.state.dbs[self.db].items[handle];
        if let Value::Hash(hash) = &mut item.value {
            hash.reveal();
        }

        let key = item.key.as_bytes().to_vec();
        self.record_expired_fields(&key, &[b"DEL", &key]);
        self.delete_after_last_field(&key, handle);
    }

    /// Deletes one batch of expired fields, and the key after its last field. Returns whether the key is left.
    fn expire_batch(&mut self, handle: u32) -> bool {
        let hash = expiring_hash(&self.state.dbs[self.db].items[handle].value);
        let expired = hash.map_or(Vec::new(), |hash| hash.expired_fields(self.field_time(), BATCH_FIELDS));
        expired.is_empty() || self.delete_fields(handle, &expired.iter().map(Vec::as_slice).collect::<Vec<_>>())
    }

    /// Deletes expired fields, and the key after its last field. Returns whether the key is left.
    fn delete_fields(&mut self, handle: u32, fields: &[&[u8]]) -> bool {
        self.capture_before_change(handle);
        let item = &mut self.state.dbs[self.db].items[handle];
        let Value::Hash(hash) = &mut item.value else { unreachable!("only a hash has fields") };
        hash.reveal();
        for field in fields {
            hash.remove(field);
        }

        let (key, is_empty) = (item.key.as_bytes().to_vec(), hash.is_empty());
        self.record_expired_fields(&key, &[&[&b"HDEL"[..], &key], fields].concat());
        if is_empty {
            self.delete_after_last_field(&key, handle);
        }
        !is_empty
    }

    fn record_expired_fields(&mut self, key: &[u8], effect: &[&[u8]]) {
        self.recorder.log_expiry(self.db, effect);
        self.recorder.write(self.state.hash(key));
        self.recorder.record(self.db, key, Some(EXPIRED), ChangeKind::Expired);
    }

    fn delete_after_last_field(&mut self, key: &[u8], handle: u32) {
        let item = self.remove_item(self.state.hash(key), handle, HoldEnd::Expired);
        self.discard(item.value);
        self.notify(key, super::db_handle::DELETED);
    }

    fn field_time(&self) -> FieldTime {
        FieldTime::new(self.now.0, self.state.wall_offset_ms())
    }
}
