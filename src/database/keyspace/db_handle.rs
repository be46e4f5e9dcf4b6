//! [`DbHandle`]: how a command reads and changes the keys of one database.

use super::db::{Db, Item};
use super::garbage::Garbage;
use super::key::AccessTime;
use super::locks::Renewer;
use super::recorder::{Change, ChangeKind, Event, Recorder};
use super::state::State;
use super::typed::{Typed, WrongType};
use crate::base::event::EventClasses;
use crate::base::time::{Deadline, Millis, NewDeadline};
use crate::data_types::value::Value;
use crate::database::effect::Effect;
use crate::lock::StringOrigin;
use crate::lock::leases::hold_end::HoldEnd;
use crate::storage::journal::Effects;
use rand::rngs::SmallRng;

const EXPIRED: Event = Event::new(EventClasses::EXPIRED, "expired");
pub(super) const DELETED: Event = Event::new(EventClasses::GENERIC, "del");
const CREATED: Event = Event::new(EventClasses::NEW_KEY, "new");

/// Access to one database. `now` does not change while a command, script or transaction runs.
pub(crate) struct DbHandle<'a> {
    /// The data set.
    pub(crate) state: &'a mut State,
    /// Collects the effects of the command.
    pub(crate) recorder: &'a mut Recorder,
    /// The index of the database. Commands that use another one (COPY, MOVE) change it temporarily.
    pub(crate) db: usize,
    /// Server time.
    pub(crate) now: Millis,
}

impl DbHandle<'_> {
    fn db_mut(&mut self) -> &mut Db {
        &mut self.state.dbs[self.db]
    }

    /// Announces a change of an item, and copies it for a snapshot that has not visited it yet.
    pub(super) fn capture_before_change(&mut self, handle: u32) {
        self.state.announce_change(self.db, handle, false);
        if self.state.dbs[self.db].snapshot.is_some() {
            self.state.capture_before_change(self.db, handle);
        }
    }

    /// The item of `key`. An expired item counts as missing; the [caller](super::Caller::expired_keys) says whether it
    /// is deleted.
    fn find(&mut self, key: &[u8]) -> (u64, Option<u32>) {
        let hash = self.state.hash(key);
        self.recorder.touch(hash);
        let db = &self.state.dbs[self.db];
        let found = db.find(hash, key);
        let has_field_deadlines = db.field_expiry.is_some();
        if let Some(handle) = found
            && !self.recorder.is_applying()
            && db.is_expired(handle, self.now)
            && !self.outlives_deadline(handle)
        {
            if !self.recorder.keeps_expired() {
                self.expire(handle);
            }
            return (hash, None);
        }
        if has_field_deadlines {
            return (hash, found.filter(|&handle| self.hide_expired_fields(handle)));
        }
        (hash, found)
    }

    /// Whether an item counts as missing: it has expired, or all its fields have.
    fn is_gone(&self, handle: u32) -> bool {
        self.state.is_expired(self.db, handle, self.now)
            || self.state.dbs[self.db].has_only_expired_fields(handle, self.now)
    }

    /// Deletes an item for which [`DbHandle::is_gone`] is true.
    fn delete_gone(&mut self, handle: u32) {
        if self.state.is_expired(self.db, handle, self.now) {
            self.expire(handle);
        } else {
            self.delete_expired_hash(handle);
        }
    }

    pub(super) fn expire(&mut self, handle: u32) {
        self.expire_as(handle, ChangeKind::Expired);
    }

    /// Deletes an expired key; `kind` is the kind of change for clients that watch it.
    fn expire_as(&mut self, handle: u32, kind: ChangeKind) {
        let hash = self.state.hash(self.state.dbs[self.db].items[handle].key.as_bytes());
        if let Some(deadline) = self.state.deadline(self.db, handle) {
            assert!(deadline.passed(self.now), "a lock is held until its deadline has passed");
            // A key lives through the millisecond of its deadline.
            if !self.state.dbs[self.db].was_extended(handle) {
                self.recorder.stats.expiry_lag.record(self.now.since(deadline.at) - 1);
            }
        }
        let end = self.end_of_lease(handle);
        let Item { key, value, .. } = self.remove_item(hash, handle, end);
        self.discard(value);
        self.recorder.stats.expired += 1;
        self.recorder.log_expiry(self.db, &[b"DEL", key.as_bytes()]);
        self.recorder.write(hash);
        self.recorder.record(self.db, key.as_bytes(), Some(EXPIRED), kind);
    }

    /// The item of `key`. Counts a hit or a miss.
    fn find_and_count(&mut self, key: &[u8]) -> Option<u32> {
        let (_, found) = self.find(key);
        if found.is_some() {
            self.recorder.stats.hits += 1;
        } else {
            self.recorder.record_miss(self.db, key);
        }
        found
    }

    /// The value of `key`. Counts a hit or a miss and updates the access time; an expired key is a miss.
    pub(crate) fn read(&mut self, key: &[u8]) -> Option<&Value> {
        let handle = self.find_and_count(key)?;
        let now = AccessTime::at(self.now);
        let stamp = !self.recorder.caller().no_touch;
        let db = self.db_mut();
        if stamp {
            db.items[handle].key.set_accessed(now);
        }
        Some(&db.items[handle].value)
    }

    /// Like [`DbHandle::read`], but returns the deadline too and does not update the access time: for commands about
    /// the key rather than its value (TTL, TYPE, EXISTS).
    pub(crate) fn inspect(&mut self, key: &[u8]) -> Option<(&Value, Option<Deadline>)> {
        let handle = self.find_and_count(key)?;
        Some((&self.state.dbs[self.db].items[handle].value, self.visible_deadline(handle)))
    }

    /// [`DbHandle::read`] for a command that works on one type.
    ///
    /// # Errors
    /// [`WrongType`] when the key holds another.
    pub(crate) fn read_as<T: Typed>(&mut self, key: &[u8]) -> Result<Option<&T>, WrongType> {
        self.read(key).map(|value| T::of(value).ok_or(WrongType)).transpose()
    }

    /// The value of `key` for a write command: counts no hit or miss. A string is no cache entry afterwards.
    pub(crate) fn write(&mut self, key: &[u8]) -> Option<&mut Value> {
        let (_, found) = self.find(key);
        let handle = found?;
        self.capture_before_change(handle);
        self.before_write(handle);
        self.db_mut().locks.forget_value(handle);
        let now = AccessTime::at(self.now);
        let item = &mut self.db_mut().items[handle];
        item.key.set_written(now, false);
        Some(&mut item.value)
    }

    /// [`DbHandle::write`] for a command that works on one type.
    ///
    /// # Errors
    /// [`WrongType`] when the key holds another.
    pub(crate) fn write_as<T: Typed>(&mut self, key: &[u8]) -> Result<Option<&mut T>, WrongType> {
        self.write(key).map(|value| T::of_mut(value).ok_or(WrongType)).transpose()
    }

    /// The value of `key`, or a new empty one. The caller must fill it or call [`DbHandle::remove_if_empty`].
    ///
    /// # Errors
    /// [`WrongType`] when the key holds another type.
    pub(crate) fn write_or_create<T: Typed>(&mut self, key: &[u8]) -> Result<&mut T, WrongType> {
        let (hash, found) = self.find(key);
        let handle = found.unwrap_or_else(|| {
            let handle = self.create(hash, key, T::empty());
            self.note_new_key(handle);
            handle
        });
        self.capture_before_change(handle);
        self.before_write(handle);
        self.db_mut().locks.forget_value(handle);
        let now = AccessTime::at(self.now);
        let item = &mut self.db_mut().items[handle];
        item.key.set_accessed(now);
        T::of_mut(&mut item.value).ok_or(WrongType)
    }

    fn create(&mut self, hash: u64, key: &[u8], value: Value) -> u32 {
        debug_assert!(!self.recorder.keeps_expired(), "an expired item may have this key");
        // A snapshot has one command for each key, and repeats the key for its deadline.
        self.recorder.count_unlogged(Effects::bytes_of(&[key]));
        let now = self.now;
        let handle = self.db_mut().insert(hash, key, value, now);
        self.state.announce_change(self.db, handle, true);
        self.recorder.record(self.db, key, Some(CREATED), ChangeKind::EventOnly);
        handle
    }

    /// The deadline for a TTL; `None` after an overflow. Even in a slow script, a lease begins with its command (Redis
    /// 7.0).
    pub(crate) fn deadline_after(&self, ttl_ms: i64) -> Option<Deadline> {
        Deadline::after(
            self.now,
            if ttl_ms > 0 { ttl_ms.checked_add(self.recorder.caller().elapsed_ms)? } else { ttl_ms },
        )
    }

    /// Stores `value` under `key` and replaces an existing value.
    pub(crate) fn put(&mut self, key: &[u8], value: Value, deadline: NewDeadline) {
        self.put_by(key, value, deadline, StringOrigin::Unknown);
    }

    /// [`DbHandle::put`] for a command of the kind `by`. Returns the origin that its effect must name, so that
    /// applying the effect has the same result; [`StringOrigin::Unknown`] if it needs none.
    pub(crate) fn put_by(&mut self, key: &[u8], value: Value, deadline: NewDeadline, by: StringOrigin) -> StringOrigin {
        let (hash, found) = self.find(key);
        let has_field_deadlines = value.has_field_deadlines();
        let (handle, logged_origin) = match found {
            None => {
                let handle = self.create(hash, key, value);
                (handle, self.set_origin_of_new(handle, key, by))
            }
            Some(handle) => {
                self.capture_before_change(handle);
                self.before_write(handle);
                let loses_deadline = deadline == NewDeadline::None && self.db_mut().items[handle].has_deadline();
                let logged_origin = self.set_origin_of_replaced(handle, &value, by, loses_deadline);
                if loses_deadline {
                    self.recorder.entry.has_removed_deadline |= self.db_mut().clear_deadline(handle);
                }
                let old = std::mem::replace(&mut self.db_mut().items[handle].value, value);
                self.discard(old);
                (handle, logged_origin)
            }
        };

        if has_field_deadlines {
            self.set_field_timers(handle);
        }
        if let NewDeadline::At(deadline) = deadline {
            self.set_item_deadline(handle, deadline, Renewer::Holder);
        } else if found.is_some() || by == StringOrigin::Nx {
            self.begin_hold_without_new_deadline(handle);
        } else {
            self.note_new_key(handle);
        }
        logged_origin
    }

    pub(super) fn set_item_deadline(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        self.capture_before_change(handle);
        self.update_lease(handle, deadline, by);

        let db = self.db_mut();
        db.locks.end_extension(handle);
        let wake = db.set_deadline(handle, deadline);
        self.recorder.wake_at(wake);
    }

    /// Removes and returns the value, without an event. The caller calls [`DbHandle::changed`].
    pub(crate) fn take(&mut self, key: &[u8]) -> Option<(Value, Option<Deadline>)> {
        let (hash, found) = self.find(key);
        let handle = found?;
        let deadline = self.state.deadline(self.db, handle);
        Some((self.remove_deleted_item(hash, handle, false).value, deadline))
    }

    /// Deletes the key with event `del`; returns false if it does not exist.
    pub(crate) fn delete(&mut self, key: &[u8]) -> bool {
        let Some((value, _)) = self.take(key) else {
            return false;
        };
        self.discard(value);
        self.changed(key, DELETED);
        true
    }

    /// [`DbHandle::delete`] for a command that has found `owner` in the key.
    pub(crate) fn delete_compared(&mut self, key: &[u8], owner: &[u8]) -> bool {
        let (hash, Some(handle)) = self.find(key) else { return false };
        let Item { value, .. } = self.remove_deleted_item(hash, handle, true);
        self.recorder.locks.known_mut().learned.judge_releases(&[key], &[owner]);
        self.discard(value);
        self.changed(key, DELETED);
        true
    }

    /// Deletes the key with event `del` if its value has become empty, without counting another change. Each command
    /// calls this after it has removed elements.
    pub(crate) fn remove_if_empty(&mut self, key: &[u8]) -> bool {
        let (hash, found) = self.find(key);
        let Some(handle) = found else { return false };
        if !self.state.dbs[self.db].items[handle].value.is_empty() {
            self.state.forget_ended_holds(self.db, handle, self.now);
            return false;
        }
        self.remove_item(hash, handle, HoldEnd::Released);
        self.recorder.write(hash);
        self.recorder.record(self.db, key, Some(DELETED), ChangeKind::Modified);
        true
    }

    /// Whether the key exists. Counts no hit or miss and does not update the access time.
    pub(crate) fn exists(&mut self, key: &[u8]) -> bool {
        self.find(key).1.is_some()
    }

    /// Deletes the key if it has expired, and makes the reply wait for its last change, as each lookup does. For a
    /// command that then reads the key without a side effect.
    pub(crate) fn depend_on(&mut self, key: &[u8]) {
        self.find(key);
    }

    /// Like [`DbHandle::exists`], but returns the value, and whether the key has a deadline.
    pub(crate) fn find_value(&mut self, key: &[u8]) -> Option<(&Value, bool)> {
        let handle = self.find(key).1?;
        let item = &self.state.dbs[self.db].items[handle];
        Some((&item.value, item.has_deadline()))
    }

    /// The value without any side effect; `None` if the key is expired. For commands that need several values at once:
    /// they first call [`DbHandle::read`] for each.
    pub(crate) fn peek(&self, key: &[u8]) -> Option<&Value> {
        let db = &self.state.dbs[self.db];
        let handle = db.find(self.state.hash(key), key)?;
        let expired = !self.recorder.is_applying() && self.is_gone(handle);
        (!expired).then(|| &db.items[handle].value)
    }

    /// [`DbHandle::peek`] for a command that works on one type.
    ///
    /// # Errors
    /// [`WrongType`] when the key holds another.
    pub(crate) fn peek_as<T: Typed>(&self, key: &[u8]) -> Result<Option<&T>, WrongType> {
        self.peek(key).map(|value| T::of(value).ok_or(WrongType)).transpose()
    }

    /// The deadline: `None` if the key does not exist, `Some(None)` if it is persistent.
    pub(crate) fn deadline(&mut self, key: &[u8]) -> Option<Option<Deadline>> {
        let (_, found) = self.find(key);
        found.map(|handle| self.visible_deadline(handle))
    }

    /// Sets the deadline of a key; returns false if the key does not exist. If the deadline has already passed, the
    /// caller must delete the key instead. Records no event and no change.
    pub(crate) fn set_deadline(&mut self, key: &[u8], deadline: Deadline) -> bool {
        self.set_deadline_by(key, deadline, Renewer::Anyone)
    }

    /// [`DbHandle::set_deadline`] for a command that knows more about the key.
    pub(crate) fn set_deadline_by(&mut self, key: &[u8], deadline: Deadline, by: Renewer) -> bool {
        let (_, found) = self.find(key);
        if let Some(handle) = found {
            self.watch_deadline(handle);
            self.set_item_deadline(handle, deadline, by);
        }
        found.is_some()
    }

    /// Makes the key persistent; returns false if it does not exist or has no deadline. Records no event and no change.
    pub(crate) fn clear_deadline(&mut self, key: &[u8]) -> bool {
        let (_, found) = self.find(key);
        found.is_some_and(|handle| {
            self.capture_before_change(handle);
            let had_deadline = self.db_mut().clear_deadline(handle);
            self.deadline_removed(handle);
            self.recorder.entry.has_removed_deadline |= had_deadline;
            self.restore_session_lease(handle);
            had_deadline
        })
    }

    /// Seconds since the last access; `None` if the key does not exist.
    pub(crate) fn idle_seconds(&mut self, key: &[u8], now: Millis) -> Option<u32> {
        let (_, found) = self.find(key);
        found.map(|handle| AccessTime::at(now).seconds_since(self.db_mut().items[handle].key.accessed()))
    }

    /// Sets the time since the last access (RESTORE .. IDLETIME). Does nothing if the key does not exist.
    pub(crate) fn set_idle(&mut self, key: &[u8], idle_s: u64) {
        let (_, found) = self.find(key);
        let accessed = AccessTime::at(self.now).earlier_by(idle_s);
        if let Some(handle) = found {
            self.db_mut().items[handle].key.set_accessed(accessed);
        }
    }

    /// The memory of the key with its value, its timer and its share of the table; `None` if the key does not exist.
    /// O(size of the value).
    pub(crate) fn memory_usage(&mut self, key: &[u8]) -> Option<usize> {
        let (_, found) = self.find(key);
        found.map(|handle| self.db_mut().item_bytes(handle))
    }

    /// Records that the command changed `key`, and the event. Every write command calls this.
    pub(crate) fn changed(&mut self, key: &[u8], event: Event) {
        self.changed_by(key, Some(event), 1);
    }

    /// Like [`DbHandle::changed`], for commands that count several changes or none, or have no event.
    #[inline(always)]
    pub(crate) fn changed_by(&mut self, key: &[u8], event: Option<Event>, dirty: u64) {
        self.recorder.dirty += dirty;
        if self.recorder.is_recording() {
            let hash = self.state.hash(key);
            self.recorder.write(hash);
        }
        self.recorder.record(self.db, key, event, ChangeKind::Modified);
    }

    /// Like [`DbHandle::changed_by`], for a change that breaks no watch, invalidates no cache and serves no blocked
    /// client: the bookkeeping of a stream and its groups (Redis 7.0).
    pub(crate) fn changed_unobserved(&mut self, key: &[u8], event: Option<Event>, dirty: u64) {
        self.recorder.dirty += dirty;
        if self.recorder.is_recording() {
            let hash = self.state.hash(key);
            self.recorder.write(hash);
        }
        self.recorder.record(self.db, key, event, ChangeKind::EventOnly);
    }

    /// Publishes an event without a change (`expire` after `set`).
    pub(crate) fn notify(&mut self, key: &[u8], event: Event) {
        self.recorder.record(self.db, key, Some(event), ChangeKind::EventOnly);
    }

    /// Logs `argv` instead of the running command.
    #[inline]
    pub(crate) fn log(&mut self, argv: &[&[u8]]) {
        self.recorder.log(self.db, argv);
    }

    /// Logs `effect` instead of the running command.
    #[inline]
    pub(crate) fn log_effect(&mut self, effect: &Effect<'_>) {
        self.recorder.log_effect(self.db, effect);
    }

    /// Drops a value; a large one is freed by another thread.
    pub(crate) fn discard(&mut self, value: Value) {
        /// Smaller values are cheaper to free than to pass to another thread, which has to be woken.
        const LARGE_BYTES: usize = 64 << 10;
        if value.memory_usage() > LARGE_BYTES {
            self.recorder.output.garbage.push(Garbage::Value(value));
        }
    }

    /// The number of keys in this database.
    pub(crate) fn len(&self) -> usize {
        self.state.db(self.db).len()
    }

    /// Makes the reply wait for the newest change of any key, because it depends on the whole database.
    pub(crate) fn touch_all(&mut self) {
        self.recorder.touch_all();
    }

    /// Visits all keys that are not expired, in no defined order (KEYS).
    pub(crate) fn for_each(&mut self, mut visit: impl FnMut(&[u8], &Value)) {
        self.recorder.touch_all();
        let db = &self.state.dbs[self.db];
        for handle in db.handles() {
            let item = &db.items[handle];
            if !self.is_gone(handle) {
                visit(item.key.as_bytes(), &item.value);
            }
        }
    }

    /// One step of SCAN: visits keys from `cursor` on, at least `count` unless fewer are left. Returns the next
    /// cursor; 0 at the end. A key that exists during the whole scan is visited at least once. Expired keys are
    /// deleted if the [caller](super::Caller::expired_keys) allows it.
    pub(crate) fn scan(&mut self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], &Value)) -> u64 {
        self.recorder.touch_all();
        let db = &self.state.dbs[self.db];
        let mut expired = Vec::new();
        let next = db.scan(cursor, count, |handle| {
            let item = &db.items[handle];
            if self.is_gone(handle) {
                expired.push(handle);
            } else {
                visit(item.key.as_bytes(), &item.value);
            }
        });
        for handle in expired {
            if !self.recorder.is_applying() && !self.recorder.keeps_expired() {
                self.delete_gone(handle);
            }
        }
        next
    }

    /// A random key, each equally likely. Deletes the expired keys that it finds. If they must stay, it returns the
    /// hundredth one, as a replica of Redis does: a search for another key would be O(number of keys).
    pub(crate) fn random_key(&mut self, random: &mut SmallRng) -> Option<Vec<u8>> {
        self.recorder.touch_all();
        let mut tries_left = 100;
        loop {
            let db = &self.state.dbs[self.db];
            let handle = db.random(random)?;
            if tries_left == 1 || !self.is_gone(handle) {
                return Some(db.items[handle].key.as_bytes().to_vec());
            }
            if self.recorder.keeps_expired() {
                tries_left -= 1;
            } else {
                self.delete_gone(handle);
            }
        }
    }

    /// Empties database `db`. Returns the number of deleted keys, each of which counts as a change. Watches of existing
    /// keys break, those of missing keys do not (Redis 7.0); all client-side caches become stale, even if the database
    /// was empty. Records no event.
    pub(crate) fn flush(&mut self, db: usize) -> usize {
        let now = self.now;
        self.recorder.touch_all();
        self.record_replaced(&[db]);
        self.recorder.record(db, b"", None, ChangeKind::Flushed);
        let (locks, possible_locks) = self.state.dbs[db].locks.counts();
        self.report(|events| events.flushed(db, locks, possible_locks));
        let dropped = self.state.take_db(db, now);
        let count = dropped.len();
        if count > 0 {
            self.recorder.dirty += count as u64;
            self.recorder.write_all();
            let free = self.state.keep_for_snapshot(dropped);
            self.recorder.output.garbage.extend(free.map(|db| Garbage::Db(Box::new(db))));
        }
        count
    }

    /// Exchanges two databases, which counts as one change unless both are empty or the same. In both, watches of all
    /// keys break and clients blocked on them try again. Records no event.
    ///
    /// An expired key counts as missing: it breaks only the watch in its old database, and is deleted in its new one
    /// (Redis 7.0).
    pub(crate) fn swap(&mut self, a: usize, b: usize) {
        self.recorder.touch_all();
        if a == b || (self.state.db(a).is_empty() && self.state.db(b).is_empty()) {
            return;
        }
        let mut expired = Vec::new();
        if self.recorder.has_listeners() && !self.recorder.is_applying() {
            self.recorder.log(self.db, &[b"SWAPDB", a.to_string().as_bytes(), b.to_string().as_bytes()]);
            for (from, to) in [(a, b), (b, a)] {
                while let Some(handle) = self.state.dbs[from].pop_due(self.now) {
                    if self.state.db_handle(self.recorder, from, self.now).outlives_timer(handle) {
                        continue;
                    }
                    self.recorder.record(
                        from,
                        self.state.dbs[from].items[handle].key.as_bytes(),
                        None,
                        ChangeKind::Expired,
                    );
                    expired.push((to, handle));
                }
            }
        }
        if !self.recorder.is_applying() {
            self.note_swapped_session_locks(a, b);
        }
        self.state.capture_tokens(a);
        self.state.capture_tokens(b);
        self.state.swap(a, b);
        self.recorder.dirty += 1;
        self.recorder.write_all();
        for (db, handle) in expired {
            let previous_db = std::mem::replace(&mut self.db, db);
            self.expire_as(handle, ChangeKind::EventOnly);
            self.db = previous_db;
        }
        // Clients that watch or wait for a key in either database see another value from now on.
        self.record_replaced(&[a, b]);
    }

    /// Records a change of the [listened keys](Recorder::listened_keys) of these databases that any of them contains.
    fn record_replaced(&mut self, replaced: &[usize]) {
        let Recorder { listened_keys, output, .. } = self.recorder;
        for (db, key) in listened_keys.extract_if(.., |(db, _)| replaced.contains(db)) {
            if replaced.iter().any(|&db| self.state.value(db, &key).is_some()) {
                output.changes.push(Change { db, key, event: None, kind: ChangeKind::Replaced });
            }
        }
    }
}
