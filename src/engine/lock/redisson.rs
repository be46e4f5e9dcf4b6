//! Notifies Redisson's clients of free locks. They wait by subscribing to a channel, and try again after each message.

use crate::engine::Engine;
use crate::engine::local::Local;
use crate::lock::channels::Awaited;
use crate::lock::{NAME_BYTES_MAX, redisson_name};
use crate::pubsub::Kind;
use crate::value::{IntBuffer, Value};
use std::collections::BTreeSet;

/// The channel on which Redisson's clients wait for a plain lock.
fn lock_channel(key: &[u8]) -> Vec<u8> {
    Awaited::Lock.redisson_channel(key)
}

impl Engine {
    /// The channels on which Redisson's clients wait for the lock `key`, each with the message that makes them try
    /// again. O(1) while they wait for no lock at all.
    pub(super) fn redisson_channels(&mut self, db: usize, key: &[u8]) -> Vec<(Vec<u8>, &'static [u8])> {
        if !self.local.pubsub.has_lock_channels() {
            return Vec::new();
        }
        let mut channels = vec![(lock_channel(key), &b"0"[..]), (Awaited::ReadWriteLock.redisson_channel(key), b"1")];
        let queue = redisson_name("redisson_lock_queue", key);
        let keys = self.replica.db_handle(db);
        if let Some(Value::List(queue)) = keys.peek(&queue)
            && let Some(first) = queue.iter().next()
            && first.bytes(&mut IntBuffer::new()).len() <= NAME_BYTES_MAX
        {
            channels.push(([&lock_channel(key), &b":"[..], first.bytes(&mut IntBuffer::new())].concat(), b"0"));
        }
        channels.retain(|(channel, _)| self.local.has_subscribers(channel));
        channels
    }

    /// Publishes the messages that [`Engine::redisson_channels`] has returned, also to subscribers of shard channels.
    /// Subscribers of patterns get none: Redisson uses no patterns, and matching a million freed locks takes too long.
    pub(super) fn notify_redisson(&mut self, channels: &[(Vec<u8>, &'static [u8])]) {
        for (channel, message) in channels {
            for kind in [Kind::Channel, Kind::Shard] {
                self.local.publish_without_patterns(kind, channel, message);
            }
        }
    }
}

impl Local {
    fn has_subscribers(&self, channel: &[u8]) -> bool {
        [Kind::Channel, Kind::Shard].iter().any(|kind| self.pubsub.receiver_count(*kind, channel) > 0)
    }

    /// Must be called when a client publishes to `channel`. Redisson publishes a message itself when it releases a
    /// lock; then the server does not publish a second one.
    pub(in crate::engine) fn client_publishes(&mut self, channel: &[u8]) {
        // After so many, the server may publish a second message, which only makes waiters try again.
        const CHANNELS_MAX: usize = 10_000;
        let is_needed =
            !self.blocked_clients.freed_locks.is_empty() && self.blocked_clients.published.len() < CHANNELS_MAX;
        // Redisson's prefixes are shorter than a name.
        if is_needed && channel.len() <= 2 * NAME_BYTES_MAX {
            self.blocked_clients.published.insert(channel.into());
        }
    }
}

/// Whether one of these channels is for clients of Redisson that wait for the lock `key`.
pub(super) fn notifies_of(published: &BTreeSet<Box<[u8]>>, key: &[u8]) -> bool {
    let plain = lock_channel(key);
    !published.is_empty()
        && (published.range(plain.clone().into_boxed_slice()..).next().is_some_and(|name| name.starts_with(&plain))
            || published.contains(Awaited::ReadWriteLock.redisson_channel(key).as_slice()))
}
