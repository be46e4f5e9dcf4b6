//! The messages that wake clients which wait for a lock on a channel.
//!
//! Their libraries publish a message when they release a lock, and the waiting clients try again. The server adds the
//! messages that would be missing: when a lock expires, another command deletes it, or the first waiter of a free fair
//! lock leaves ([`Wakeups`]), and when a client had no connection at the release ([`missed_message`]). Without them a
//! client would sleep until the end of the lease that it knows of, or forever. Such a message gives nothing to a
//! client: it only makes the client send its request again.
//!
//! `peek` returns the value of a key that has not expired.

use super::channels::{Awaited, AwaitedChannels};
use super::fair_queue::listeners;
use crate::base::limits::{LOCK_OWNERS_MAX, SEMAPHORE_MESSAGES_MAX};
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::format::redisson::{
    PERMITS_SUFFIX, fair_queue, fair_timeouts, key_of_name, name_of_fair_queue, redisson_keys, split_owner,
    without_owner,
};
use crate::lock::format::{Format, Sharing};
use crate::lock::{LockName, NAME_BYTES_MAX};
use indexmap::IndexSet;
use std::collections::BTreeSet;
use std::ops::Bound;

/// The message that wakes only the first caller of a process, for each kind of Redisson's locks.
pub(crate) const WAKE_ONE: &[u8] = b"0";

/// After so many channels in one command, the server may publish a second message for a release.
const PUBLISHED_MAX: usize = 10_000;

/// The keys that the running command has freed for a waiter, until Redisson's clients know of them.
#[derive(Default)]
pub(crate) struct Wakeups {
    freed: Vec<LockName>,
    /// The channels to which clients have published since the first deletion.
    published: BTreeSet<Box<[u8]>>,
}

impl Wakeups {
    pub(crate) fn is_empty(&self) -> bool {
        self.freed.is_empty()
    }

    /// Event: a key without a queue of LOCK has changed. `exists` says whether a key of its database exists now.
    pub(crate) fn key_changed(
        &mut self,
        (db, key): (usize, &[u8]),
        channels: &AwaitedChannels,
        exists: impl Fn(&[u8]) -> bool,
    ) {
        if !exists(key) {
            return self.key_freed(db, key);
        }

        // A fair lock is free only for its first waiter. If that one gives up, Redisson wakes nobody.
        let lock = name_of_fair_queue(key).and_then(|name| key_of_name(name, &exists));
        if let Some(lock) = lock.filter(|lock| !exists(lock) && listeners(channels, lock).next().is_some()) {
            self.key_freed(db, lock);
        }
    }

    /// Event: a key is missing, and the waiter that can take it may not know that.
    pub(crate) fn key_freed(&mut self, db: usize, key: &[u8]) {
        if key.len() <= NAME_BYTES_MAX {
            self.freed.push((db, key.into()));
        }
    }

    /// Event: a client has published to `channel`, as Redisson does when it releases a lock.
    pub(crate) fn client_published(&mut self, channel: &[u8]) {
        // Redisson's prefixes are shorter than a name.
        if !self.is_empty() && self.published.len() < PUBLISHED_MAX && channel.len() <= 2 * NAME_BYTES_MAX {
            self.published.insert(channel.into());
        }
    }

    /// Whether this is the message with which Redisson announces that it has deleted a lock just now.
    pub(crate) fn is_release(&self, channel: &[u8], message: &[u8]) -> bool {
        let Some((_, deleted)) = self.freed.last().filter(|_| matches!(message, b"0" | b"1")) else { return false };
        Awaited::of_subscription(channel, false).is_some_and(|(awaited, name)| {
            Awaited::LOCKS.contains(&awaited) && awaited.key(name, |key| *key == **deleted) == Some(&**deleted)
        })
    }

    /// Forgets all events. Returns the deleted keys about which no client has published a message, each once.
    pub(crate) fn take_unannounced(&mut self) -> impl Iterator<Item = LockName> + use<> {
        let Self { freed, published } = std::mem::take(self);
        let freed: IndexSet<_, ahash::RandomState> = freed.into_iter().collect();
        freed.into_iter().filter(move |(_, key)| published.is_empty() || !announces(&published, key))
    }
}

/// Whether one of these channels is for clients of Redisson that wait for the lock `key`.
fn announces(published: &BTreeSet<Box<[u8]>>, key: &[u8]) -> bool {
    let plain = Awaited::Lock.redisson_channel(key);
    published.range(plain.clone().into_boxed_slice()..).next().is_some_and(|name| name.starts_with(&plain))
        || published.contains(Awaited::ReadWriteLock.redisson_channel(key).as_slice())
}

/// A message that makes clients try again.
#[derive(PartialEq, Eq)]
pub(crate) enum Wakeup {
    /// For all subscribers of a channel or shard channel.
    Signal(Vec<u8>, &'static [u8]),
    /// The key of a free lock, for those subscribers of a channel or pattern who may read that key.
    Key { name: Vec<u8>, is_pattern: bool, key: Box<[u8]> },
}

/// What tells Redisson's clients that the lock `key` may be free: as a plain lock, as a read-write lock, and as a fair
/// lock to the first owner in its queue. Leaves out the channels without subscribers.
#[cold]
pub(crate) fn wakeups_of<'a>(
    key: &[u8],
    channels: &AwaitedChannels,
    unix_ms: i64,
    peek: impl Fn(&[u8]) -> Option<&'a Value>,
) -> Vec<Wakeup> {
    let mut signals: Vec<(_, &[u8])> =
        vec![(Awaited::Lock.redisson_channel(key), b"0"), (Awaited::ReadWriteLock.redisson_channel(key), b"1")];

    // Redisson's release first drops the owners that have lost their places. Here the next attempt does that. Their
    // clocks may differ from that of the server, so they get the message too.
    if let Some(Value::List(queue)) = peek(&fair_queue(key)) {
        let timeouts = peek(&fair_timeouts(key));
        for owner in queue.iter().take(LOCK_OWNERS_MAX).take_while(|owner| owner.len() <= NAME_BYTES_MAX) {
            let mut buffer = IntBuffer::new();
            let owner = owner.bytes(&mut buffer);
            signals.push((Awaited::channel_of_fair_waiter(key, owner), b"0"));

            let timeout = if let Some(Value::SortedSet(timeouts)) = timeouts { timeouts.score(owner) } else { None };
            if timeout.is_none_or(|timeout| timeout > unix_ms as f64) {
                break;
            }
        }
    } else {
        // The order of these waiters is unknown, so all try again.
        let waiters = listeners(channels, key).map(|owner| Awaited::channel_of_fair_waiter(key, owner));
        signals.extend(waiters.map(|channel| (channel, &b"0"[..])));
    }

    let heard = signals.into_iter().filter(|(channel, _)| channels.contains(channel));
    heard.map(|(channel, message)| Wakeup::Signal(channel, message)).collect()
}

/// The message for a new subscriber that may have missed a release, and how often it gets it. `name` is the name in its
/// channel, and `may_sleep` says whether it [may sleep](super::sleepers) for a lock. `None` for a registry, whose
/// messages name single locks.
pub(crate) fn missed_message<'a>(
    (awaited, name): (Awaited, &[u8]),
    unix_ms: i64,
    peek: impl Fn(&[u8]) -> Option<&'a Value>,
    may_sleep: impl Fn(&[u8]) -> bool,
) -> Option<(&'static [u8], i64)> {
    let fair_name = without_owner(name);
    let keys = || fair_name.into_iter().chain([name]).flat_map(redisson_keys);
    let may_be_taken = || {
        // Only a waiter of a fair lock has its owner in the name of its channel.
        let is_waiter = keys().any(|key| fair_name.is_some() || peek(key).is_some() || may_sleep(key));
        i64::from(is_waiter && !keys().filter_map(&peek).any(|value| excludes(value, awaited)))
    };
    Some(match awaited {
        // One client tries again. When it releases the lock, it notifies the next one itself.
        Awaited::Lock => (b"0", may_be_taken().max(lacks_place(name, &peek).into())),
        // All clients try again, because several can read.
        Awaited::ReadWriteLock => (b"1", may_be_taken()),
        // The message of one released permit, for each free permit.
        Awaited::Semaphore => (b"1", free_permits(name, unix_ms, &peek).min(SEMAPHORE_MESSAGES_MAX)),
        // 0 opens the latch in the client, and 1 closes it. If it were open while the count is above 0, the client
        // would ask for the count in a loop without a pause.
        Awaited::Latch => (if peek(name).is_some() { b"1" } else { b"0" }, 1),
        Awaited::Registry => return None,
    })
}

/// Whether the channel with this name belongs to a waiter of a fair lock that is not in its queue. It may have been
/// removed as [dead](super::dead_waiters). No release would wake it then, and only another attempt gives it a place.
fn lacks_place<'a>(name: &[u8], peek: impl Fn(&[u8]) -> Option<&'a Value>) -> bool {
    split_owner(name).filter(|(name, _)| redisson_keys(name).next().is_some()).is_some_and(|(name, owner)| {
        !matches!(peek(&fair_timeouts(name)), Some(Value::SortedSet(places)) if places.score(owner).is_some())
    })
}

/// Whether no client can take this kind of lock while its key has `value`.
fn excludes(value: &Value, awaited: Awaited) -> bool {
    let Value::Hash(hash) = value else { return true };
    match Format::of_hash(hash).map(|format| format.sharing) {
        Some(Sharing::Readers) => awaited != Awaited::ReadWriteLock,
        // Other locks of the group may be free.
        Some(Sharing::Group) => false,
        Some(Sharing::Exclusive) => true,
        None => hash.len() == 1,
    }
}

/// The number of free permits of the semaphore that has this name in its channel. That includes permits whose lease has
/// ended: only the next attempt of a client returns them to the counter.
fn free_permits<'a>(name: &[u8], unix_ms: i64, peek: impl Fn(&[u8]) -> Option<&'a Value>) -> i64 {
    let counts = redisson_keys(name).filter_map(|key| match peek(key)? {
        Value::String(count) => count.as_int(),
        _ => None,
    });
    let expired = match peek(&[name, PERMITS_SUFFIX].concat()) {
        Some(Value::SortedSet(ends)) => ends.ranks_by_score(Bound::Unbounded, Bound::Included(unix_ms as f64)).len(),
        _ => 0,
    };
    counts.max().unwrap_or(0).saturating_add(expired as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_deleted_key_is_announced_once_unless_a_client_has_done_so() {
        let mut wakeups = Wakeups::default();
        wakeups.client_published(b"redisson_lock__channel:{early}");
        ["early", "plain", "fair", "shared", "early"].iter().for_each(|key| wakeups.key_freed(0, key.as_bytes()));
        for channel in
            ["redisson_lock__channel:{plain}", "redisson_lock__channel:{fair}:a:1", "redisson_rwlock:{shared}"]
        {
            wakeups.client_published(channel.as_bytes());
        }
        assert!(wakeups.take_unannounced().eq([(0, b"early"[..].into())]));
        assert!(wakeups.is_empty());
    }
}
