//! The conventions of Spring Integration's `RedisLockRegistry`. Its clients wait on one channel for all locks of a
//! registry, so only a list of recently freed locks can tell a new subscriber what it has missed.
//!
//! Other programs also use channels with such names, and must get no messages. So a key counts only if it has the
//! format of such a lock, and if a script has written it. Entries and images do not say who wrote a key: there the
//! format decides.

use super::redisson::UUID_BYTES;
use crate::base::limits::NAME_BYTES_MAX;
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::protocol::request::Argv;
use indexmap::IndexMap;

/// The list contains at least this many different keys, if so many were freed, and at most twice as many.
const GENERATION_KEYS: usize = 1000;
/// By default, a client that gets no message tries again after this time.
pub(crate) const REGISTRY_WAIT_MS: i64 = 60_000;
/// How long a freed lock counts as recent.
const RECENT_MS: i64 = 10 * REGISTRY_WAIT_MS;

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

/// The names of the registries to which the lock `key` may belong.
pub(crate) fn registries_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    memchr::memchr_iter(b':', key).map(|colon| &key[..colon])
}

/// Whether a key with a deadline has the format of a registry's lock.
pub(crate) fn is_registry_lock(key: &[u8], value: &Value) -> bool {
    let Value::String(owner) = value else { return false };
    owner.len() == UUID_BYTES && are_registry_names(key, owner.bytes(&mut IntBuffer::new()))
}

/// The key and the owner, if these keys and arguments are those of the script with which a registry takes a lock.
pub(crate) fn registry_attempt<'a>(keys: Argv<'a>, args: Argv<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let (&[key], &[owner, lease_ms]) = (keys, args) else { return None };
    (are_registry_names(key, owner) && lease_ms.iter().all(u8::is_ascii_digit)).then_some((key, owner))
}

fn are_registry_names(key: &[u8], owner: &[u8]) -> bool {
    is_registry_owner(owner) && key.len() <= NAME_BYTES_MAX && key.contains(&b':')
}

/// The owner of a registry's lock is a random UUID as Java prints it.
pub(crate) fn is_registry_owner(owner: &[u8]) -> bool {
    const FORM: &[u8; UUID_BYTES] = b"xxxxxxxx-xxxx-4xxx-xxxx-xxxxxxxxxxxx";
    let fits = |(byte, form): (&u8, &u8)| match form {
        b'x' => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        _ => byte == form,
    };
    owner.len() == UUID_BYTES && owner.iter().zip(FORM).all(fits)
}
