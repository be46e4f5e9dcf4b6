//! Notes which locks of Spring Integration's `RedisLockRegistry` become free. Its clients wait on one channel for all
//! locks of a registry, so only this list can tell a new subscriber what it has missed.
//!
//! Other programs also use channels with such names, and must get no messages. So a key counts only if it has the
//! format of such a lock, and if a script has written it. Entries and images do not say who wrote a key: there the
//! format decides.

use super::db_handle::DbHandle;
use super::recorder::RecorderMode;
use crate::lock::channels::is_registry_lock;
use crate::time::Millis;
use crate::value::Value;
use indexmap::IndexMap;

/// The list contains at least this many different keys, if so many were freed, and at most twice as many.
const GENERATION_KEYS: usize = 1000;
/// How long a freed lock counts as recent. By default, a client tries again after one minute.
const RECENT_MS: i64 = 600_000;

/// When each lock was last freed, by database and key.
type Generation = IndexMap<(usize, Box<[u8]>), Millis, ahash::RandomState>;

/// The locks that were freed last. Followers and a restart make the list from the entries; no snapshot contains it.
#[derive(Default)]
pub(crate) struct FreedLocks {
    newer: Generation,
    older: Generation,
}

impl FreedLocks {
    /// Adds a key that had a deadline and this value. Returns false if that is not the format of a registry's lock.
    pub(crate) fn add(&mut self, db: usize, key: &[u8], value: &Value, now: Millis) -> bool {
        if !is_registry_lock(key, value) {
            return false;
        }
        if self.newer.len() == GENERATION_KEYS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert((db, key.into()), now);
        true
    }

    /// The database and the key of each recently freed lock. It may have another owner by now.
    pub(crate) fn recent(&self, now: Millis) -> impl Iterator<Item = (usize, &[u8])> {
        let all = self.older.iter().filter(|(name, _)| !self.newer.contains_key(*name)).chain(&self.newer);
        all.filter(move |(_, freed)| now.since(**freed) < RECENT_MS).map(|((db, key), _)| (*db, &**key))
    }
}

impl DbHandle<'_> {
    /// Must be called when an item gets its first deadline.
    #[inline]
    pub(super) fn note_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        let may_be_scripted = self.recorder.is_scripted || self.recorder.mode == RecorderMode::Applying;
        if may_be_scripted && is_registry_lock(item.key.as_bytes(), &item.value) {
            db.registry_locks.insert(handle);
        }
    }

    /// Must be called before an item is deleted.
    #[inline]
    pub(super) fn free_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        if db.registry_locks.is_empty() || !db.registry_locks.remove(&handle) {
            return;
        }
        let (key, value) = (db.items[handle].key.as_bytes(), &db.items[handle].value);
        if self.state.freed_locks.add(self.db, key, value, self.now)
            && self.recorder.mode == RecorderMode::Executing
            && self.recorder.freed_registry_locks.len() < GENERATION_KEYS
        {
            self.recorder.freed_registry_locks.push(key.into());
        }
    }
}
