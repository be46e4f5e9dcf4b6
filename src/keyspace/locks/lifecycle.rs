//! Follows each item from its first deadline to its deletion: any command may take or end a lock.

use crate::keyspace::db::{Item, LONG_KEY_BYTES};
use crate::keyspace::{DbHandle, HeldLock, HoldEnd, LeaseInfo, RecorderMode};
use crate::limits::EVENTS_PER_COMMAND_MAX;
use crate::lock::registry::is_registry_lock;
use crate::lock::{self, HoldId};
use crate::time::Deadline;
use crate::value::Value;

impl DbHandle<'_> {
    /// Notes that an item gets a deadline. Counts a new lock.
    pub(in crate::keyspace) fn update_lease(&mut self, handle: u32, deadline: Deadline) {
        let (db, now) = (&mut self.state.dbs[self.db], self.now);
        let item = &mut db.items[handle];
        if !item.lease.is_empty() {
            return item.lease.renew(now, deadline);
        }
        self.state.had_long_expiring_key |= item.key.as_bytes().len() > LONG_KEY_BYTES;
        let locks = &mut self.recorder.locks;
        let is_lock = lock::is_lock(item.key.as_bytes(), &item.value, &locks.names);
        item.lease = LeaseInfo::begin(self.recorder.author, now, deadline, is_lock);
        if is_lock {
            db.lock_count += 1;
            locks.count_taken(self.db, item.key.as_bytes());
        }
        self.note_registry_lock(handle);
    }

    /// Counts the end of a hold, if the item that is about to lose its deadline or its owner is a lock.
    pub(in crate::keyspace) fn end_hold(&mut self, handle: u32, end: HoldEnd) {
        let db = &mut self.state.dbs[self.db];
        let item = &mut db.items[handle];
        if item.lease.is_lock() {
            let lease = std::mem::take(&mut item.lease);
            db.lock_count -= 1;
            let held_ms = lease.age_ms(self.now);
            let index = self.recorder.locks.events.len();
            self.recorder.locks.end_hold(self.db, item.key.as_bytes(), &item.value, lease.client(), held_ms, end);
            if index < self.recorder.locks.events.len() && matches!(item.value, Value::String(_)) {
                self.recorder.ended_strings.insert(index);
            }
        }
    }

    /// Counts that a client tried to take the lock `key` for `owner`, but another owner holds it. `owner` is empty
    /// if a script has read the deadline of the lock. No effect if the key is not a lock.
    pub fn count_refused_lock(&mut self, key: &[u8], owner: &[u8]) {
        // Redisson's script reads the deadline only if it did not get the lock. Its locks are hashes. Scripts of other
        // libraries may read the deadline of a string for other reasons.
        let is_refusal = |lock: HeldLock<'_>| !owner.is_empty() || matches!(lock.value, Value::Hash(_));
        if self.state.lock(self.db, key).is_some_and(is_refusal) {
            self.recorder.locks.count_refused(self.db, key, owner);
        }
    }

    /// Counts that LOCK did not get the lock `key` for `owner`.
    pub fn count_refused_owner(&mut self, key: &[u8], owner: &[u8]) {
        self.recorder.locks.count_refused(self.db, key, owner);
    }

    /// Removes an item, and ends all that depends on it.
    #[inline]
    pub(in crate::keyspace) fn remove_item(&mut self, hash: u64, handle: u32, end: HoldEnd) -> Item {
        self.capture_before_change(handle);
        self.end_hold(handle, end);
        self.free_registry_lock(handle);
        self.break_shared_holds(handle);
        self.state.sessions.remove_hold(HoldId::new(self.db, handle));
        self.state.dbs[self.db].remove(hash, handle)
    }

    #[inline]
    fn note_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        let may_be_scripted = self.recorder.is_scripted || self.recorder.mode == RecorderMode::Applying;
        if may_be_scripted && is_registry_lock(item.key.as_bytes(), &item.value) {
            db.registry_locks.insert(handle);
        }
    }

    #[inline]
    fn free_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        if db.registry_locks.is_empty() || !db.registry_locks.remove(&handle) {
            return;
        }
        let (key, value) = (db.items[handle].key.as_bytes(), &db.items[handle].value);
        if self.state.freed_locks.add(self.db, key, value, self.now)
            && self.recorder.mode == RecorderMode::Executing
            && self.recorder.freed_registry_locks.len() < EVENTS_PER_COMMAND_MAX
        {
            self.recorder.freed_registry_locks.push(key.into());
        }
    }
}
