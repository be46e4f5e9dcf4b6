//! [`FreedLocks`]: the recently freed locks of Spring Integration's `RedisLockRegistry`. Its clients wait on one
//! channel for all locks of a registry, so only this list can tell a new subscriber what it has missed.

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
