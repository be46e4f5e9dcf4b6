//! Remembers owners that failed to take a lock, because they probably wait for it. Clients of Redis wait for a lock in
//! two ways: they try again every few milliseconds, or they subscribe to a channel and try again after each message.

use crate::limits::{
    CONTENDED_REFUSALS_MIN, POLLING_WAITER_MS_MAX, REMEMBERED_CLIENTS_MAX, REMEMBERED_OWNER_BYTES_MAX,
};
use crate::request::ClientId;
use crate::shrink::Shrink;
use crate::time::Millis;
use indexmap::IndexMap;

/// The failed attempts of one owner to take one lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempts {
    pub(crate) db: usize,
    pub(crate) client: ClientId,
    pub(crate) first: Millis,
    pub(crate) last: Millis,
    retries: Retries,
    /// Whether the owner is a value that the client tries to store in a string.
    pub(crate) owner_is_value: bool,
}

/// When an owner will try again to take a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retries {
    /// After a short time.
    Soon,
    /// After a message on the channel of the lock, or when the lease ends after this many milliseconds.
    AfterMessage(i64),
    /// Never: it has a place in the queue of LOCK.
    Queued,
}

impl Attempts {
    pub(crate) fn new(db: usize, client: ClientId, now: Millis, retries: Retries) -> Self {
        Self { db, client, first: now, last: now, retries, owner_is_value: true }
    }

    /// Whether the owner still tries to take the lock; false if it waits in the queue of LOCK. `has_subscribers`: a
    /// client subscribes to the channel of the lock.
    pub(crate) fn is_trying(&self, now: Millis, has_subscribers: bool) -> bool {
        let timeout_ms = match self.retries {
            Retries::AfterMessage(left_ms) if has_subscribers => POLLING_WAITER_MS_MAX.saturating_add(left_ms),
            Retries::AfterMessage(_) | Retries::Soon => POLLING_WAITER_MS_MAX,
            Retries::Queued => return false,
        };
        now.since(self.last) <= timeout_ms
    }

    /// Whether the owner tries again when it gets a message.
    pub(crate) fn awaits_message(&self) -> bool {
        matches!(self.retries, Retries::AfterMessage(_))
    }
}

type Owners = IndexMap<Box<[u8]>, Attempts, ahash::RandomState>;

/// The failed attempts by key, and then by owner.
#[derive(Default)]
pub(crate) struct FailedAttempts {
    by_key: IndexMap<Box<[u8]>, Owners, ahash::RandomState>,
    /// The number of keys at the start of `by_key` that [`FailedAttempts::remove_old`] has yet to visit.
    unvisited: usize,
    len: usize,
    /// The sizes of all owners, each with its key.
    bytes: usize,
}

impl FailedAttempts {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of owners, added up over all keys.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds an attempt. A later attempt of the same owner keeps the time of the first one.
    pub(crate) fn add(&mut self, key: Box<[u8]>, owner: Box<[u8]>, attempt: Attempts) {
        let bytes = key.len() + owner.len();
        let full = self.len >= REMEMBERED_CLIENTS_MAX || self.bytes + bytes > REMEMBERED_OWNER_BYTES_MAX;
        if full && !self.by_key.contains_key(&key) {
            return;
        }
        let owners = self.by_key.entry(key).or_default();
        match owners.get_mut(&owner) {
            Some(known) if known.db == attempt.db => *known = Attempts { first: known.first, ..attempt },
            None if full => {}
            _ => {
                if owners.insert(owner, attempt).is_none() {
                    (self.len, self.bytes) = (self.len + 1, self.bytes + bytes);
                }
            }
        }
    }

    /// Removes and returns the attempts of an owner, which has taken the lock now.
    pub(crate) fn remove(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Option<Attempts> {
        let owners = self.by_key.get_mut(key)?;
        let found = owners.get(owner).copied().filter(|found| found.db == db)?;
        owners.swap_remove(owner);
        owners.shrink_if_sparse();
        if owners.is_empty() {
            self.by_key.swap_remove(key);
        }
        (self.len, self.bytes) = (self.len - 1, self.bytes - key.len() - owner.len());
        debug_assert!(self.len > 0 || self.by_key.is_empty(), "`len` counts the owners of all keys");
        Some(found)
    }

    /// The owners that tried to take a lock, in no defined order.
    pub(crate) fn of(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&[u8], &Attempts)> {
        let owners = self.by_key.get(key).into_iter().flatten();
        owners.filter(move |(_, attempts)| attempts.db == db).map(|(owner, attempts)| (&**owner, attempts))
    }

    /// The attempts of one owner to take a lock.
    pub(crate) fn get(&self, db: usize, key: &[u8], owner: &[u8]) -> Option<&Attempts> {
        self.by_key.get(key)?.get(owner).filter(|found| found.db == db)
    }

    /// The keys of all these locks, each with the database of the first owner.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.by_key.iter().filter_map(|(key, owners)| Some((owners.values().next()?.db, &**key)))
    }

    /// The key, owner and attempts of all owners.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8], &Attempts)> {
        self.by_key.iter().flat_map(|(key, owners)| owners.iter().map(|(owner, found)| (&**key, &**owner, found)))
    }

    /// Removes the owners that have given up, from about a thousand at a time. Returns true after the last key; the
    /// next call begins again. `is_queued` returns whether an owner is in the queue of LOCK.
    pub(crate) fn remove_old(&mut self, now: Millis, is_queued: impl Fn(usize, &[u8], &[u8]) -> bool) -> bool {
        const OWNERS_AT_ONCE: usize = 1000;
        let (key_count, mut visited) = (self.by_key.len(), 0);
        self.unvisited = if self.unvisited == 0 { key_count } else { self.unvisited.min(key_count) };
        // From the end, so that a removal moves no key that was not visited.
        while self.unvisited > 0 && visited < OWNERS_AT_ONCE {
            self.unvisited -= 1;
            let (key, owners) = self.by_key.get_index_mut(self.unvisited).expect("an index below the length");
            visited += owners.len();
            owners.retain(|owner, attempts| {
                let waits = attempts.is_trying(now, true) || is_queued(attempts.db, key, owner);
                if !waits {
                    (self.len, self.bytes) = (self.len - 1, self.bytes - key.len() - owner.len());
                }
                waits
            });
            owners.shrink_if_sparse();
            if owners.is_empty() {
                self.by_key.swap_remove_index(self.unvisited);
            }
        }
        self.by_key.shrink_if_sparse();
        self.unvisited == 0
    }
}

/// Tells keys that clients wait for from keys that refuse a duplicate now and then. There can be millions of those, so
/// it has one slot for each class of keys. A key that loses its slot begins again.
#[derive(Default)]
pub(crate) struct Refusals(Vec<RefusedKey>);

#[derive(Clone, Copy, Default)]
struct RefusedKey {
    hash: u64,
    last: Millis,
    count: usize,
}

impl Refusals {
    /// Counts a refusal of the key with this hash. Returns whether clients keep being refused on it.
    pub(crate) fn is_repeated(&mut self, hash: u64, now: Millis) -> bool {
        const SLOTS: usize = 1024;
        self.0.resize(SLOTS, RefusedKey::default());
        let slot = &mut self.0[hash as usize % SLOTS];
        let earlier = if slot.hash == hash && now.since(slot.last) <= POLLING_WAITER_MS_MAX { slot.count } else { 0 };
        *slot = RefusedKey { hash, last: now, count: earlier + 1 };
        slot.count >= CONTENDED_REFUSALS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_at(attempts: &mut FailedAttempts, ms: i64, key: &str, owner: &str) {
        let attempt = Attempts::new(0, 1, Millis(ms), Retries::AfterMessage(30_000));
        attempts.add(key.as_bytes().into(), owner.as_bytes().into(), attempt);
    }

    #[test]
    fn an_owner_waits_while_it_tries_again() {
        let mut attempts = FailedAttempts::default();
        (0..=2000).step_by(500).for_each(|ms| try_at(&mut attempts, ms, "k", "a"));
        let (_, found) = attempts.of(0, b"k").next().expect("a waits");
        assert_eq!((found.first, found.is_trying(Millis(3000), false)), (Millis(0), true));
        assert_eq!((found.is_trying(Millis(3001), false), found.is_trying(Millis(33_000), true)), (false, true));
        while !attempts.remove_old(Millis(33_001), |db, key, owner| (db, key, owner) == (0, b"k", b"a")) {}
        assert!(!attempts.is_empty());
        while !attempts.remove_old(Millis(33_001), |_, _, _| false) {}
        assert!(attempts.is_empty());
    }

    #[test]
    fn memory_is_limited_however_many_owners_try() {
        let mut attempts = FailedAttempts::default();
        (0..2 * REMEMBERED_CLIENTS_MAX).for_each(|n| try_at(&mut attempts, 0, &format!("k{}", n % 3), &n.to_string()));
        (0..REMEMBERED_CLIENTS_MAX).for_each(|n| try_at(&mut attempts, 0, &format!("other{n}"), "a"));
        assert_eq!((attempts.iter().count(), attempts.len), (REMEMBERED_CLIENTS_MAX, REMEMBERED_CLIENTS_MAX));
        assert!(attempts.remove(0, b"k1", b"1").is_some() && attempts.remove(0, b"k1", b"1").is_none());
        assert_eq!(attempts.len, REMEMBERED_CLIENTS_MAX - 1);
        while !attempts.remove_old(Millis(100_000), |_, _, owner| owner == b"0") {}
        assert!(attempts.by_key[&b"k0"[..]].capacity() < 100);
    }

    #[test]
    fn memory_is_limited_however_long_the_names_are() {
        let mut attempts = FailedAttempts::default();
        let long = "k".repeat(REMEMBERED_OWNER_BYTES_MAX / 4);
        (0..9).for_each(|n| try_at(&mut attempts, 0, &format!("{long}{n}"), "a"));
        assert_eq!(attempts.iter().count(), 3);
        while !attempts.remove_old(Millis(100_000), |_, _, _| false) {}
        assert_eq!(attempts.bytes, 0);
    }
}
