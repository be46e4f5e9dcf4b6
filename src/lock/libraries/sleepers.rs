//! [`Sleepers`]: the locks of Redisson for which a caller may sleep, and so may miss a release.
//!
//! A missing key does not show that: other libraries borrow the prefix of Redisson's channels, and fail on a message
//! that nobody has published. A real waiter has found its lock held, and tries again by itself when that lease should
//! have ended. So a wrong answer here costs it no more time than it would lose on Redis.

use super::channels::keys_of_lock_channel;
use crate::base::limits::AWAITED_LOCKS_MAX;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::format::{Format, HeldLock, Keys};
use ahash::AHashMap;
use xxhash_rust::xxh3::xxh3_64;

/// A lease that the server extends lasts longer than its deadline says.
const SLEEP_MS_MIN: i64 = 10_000;
/// For a lock that never expires.
const SLEEP_MS_MAX: i64 = 24 * 3600 * 1000;
/// The time in which the waiters of an earlier server subscribe again, also after a long partition.
const RETURN_MS_MAX: i64 = 600_000;

#[derive(Default)]
pub(crate) struct Sleepers {
    /// When the last caller wakes by itself, by the digest of the key. All databases share the channel.
    until: AHashMap<u64, Millis>,
    /// Until then, callers may also sleep for other locks.
    unknown_until: Millis,
}

/// Events.
impl Sleepers {
    /// A script with this first key has changed nothing, as after a refused attempt.
    pub(crate) fn script_changed_nothing(&mut self, keys: &impl Keys, db: usize, key: &[u8], now: Millis) {
        if let Some(lock) = keys.stored(db, key).filter(|lock| Format::if_hash(lock.value).is_some()) {
            self.add(lock, now);
        }
    }

    /// A client subscribes. If its lock is held, it may sleep on after a refusal that this server has not seen.
    pub(crate) fn subscribed(&mut self, keys: &impl Keys, db: usize, channel: &[u8], now: Millis) {
        keys_of_lock_channel(channel).filter_map(|key| keys.stored(db, key)).for_each(|lock| self.add(lock, now));
    }

    /// This server continues with the data of another one, which may have refused any lock.
    pub(crate) fn took_over(&mut self, now: Millis) {
        self.unknown_until = Millis(now.0 + RETURN_MS_MAX);
    }

    /// Forgets the locks whose callers have woken. O(locks).
    pub(crate) fn remove_old(&mut self, now: Millis) {
        self.until.retain(|_, until| now <= *until);
        self.until.shrink_if_sparse();
    }

    fn add(&mut self, lock: HeldLock<'_>, now: Millis) {
        let wakes_at = lock.deadline.at.clamp(Millis(now.0 + SLEEP_MS_MIN), Millis(now.0 + SLEEP_MS_MAX));
        let digest = xxh3_64(lock.key);
        if self.until.len() < AWAITED_LOCKS_MAX || self.until.contains_key(&digest) {
            let until = self.until.entry(digest).or_default();
            *until = wakes_at.max(*until);
        } else {
            self.unknown_until = wakes_at.min(Millis(now.0 + RETURN_MS_MAX)).max(self.unknown_until);
        }
    }
}

/// Queries.
impl Sleepers {
    /// Whether a client that names this library may sleep for the lock `key`. Redisson names none.
    pub(crate) fn may_include(&self, library: &[u8], key: &[u8], now: Millis) -> bool {
        let may_be_redisson = library.is_empty() || library.to_ascii_lowercase().starts_with(b"redisson");
        self.until.get(&xxh3_64(key)).is_some_and(|until| now <= *until) || may_be_redisson && now < self.unknown_until
    }
}
