//! The client libraries that wait for a lock by subscribing to a channel, and how they name these channels.

use crate::lock::Name;
use crate::lock::format::redisson::{key_of_name, redisson_keys, redisson_name, split_owner, without_owner};
use std::collections::{BTreeMap, BTreeSet};

/// What the subscribers of a channel wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    Lock,
    ReadWriteLock,
    Semaphore,
    Latch,
    /// Any lock `<registry>:<name>` of a registry. Each message contains the key of a free lock.
    Registry,
}

/// How a library names its subscriptions: a prefix, the name of what it waits for, and a suffix.
#[derive(Debug)]
pub(in crate::lock) struct ChannelFormat {
    awaited: Awaited,
    prefix: &'static str,
    suffix: &'static str,
}

/// All known libraries. A suffix that ends in `*` belongs to PSUBSCRIBE.
const FORMATS: &[ChannelFormat] = &[
    // Redisson
    ChannelFormat { awaited: Awaited::Lock, prefix: "redisson_lock__channel:", suffix: "" },
    ChannelFormat { awaited: Awaited::ReadWriteLock, prefix: "redisson_rwlock:", suffix: "" },
    ChannelFormat { awaited: Awaited::Semaphore, prefix: "redisson_sc:", suffix: "" },
    ChannelFormat { awaited: Awaited::Latch, prefix: "redisson_countdownlatch__channel__{", suffix: "}" },
    // RedisLockRegistry of Spring Integration: older versions, such as 6.2, and newer ones, such as 7.1.
    ChannelFormat { awaited: Awaited::Registry, prefix: "", suffix: "-channel" },
    ChannelFormat { awaited: Awaited::Registry, prefix: "", suffix: "-channel:*" },
];

impl ChannelFormat {
    pub(in crate::lock) fn is_pattern(&self) -> bool {
        self.suffix.ends_with('*')
    }

    /// The channel or pattern for `name`.
    pub(in crate::lock) fn subscription(&self, name: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), name, self.suffix.as_bytes()].concat()
    }
}

impl Awaited {
    pub(in crate::lock) const LOCKS: [Self; 2] = [Self::Lock, Self::ReadWriteLock];

    /// Each channel on which clients may wait for `key` alone, and what they take that key for.
    pub(crate) fn channels_of(key: &[u8]) -> [(Self, Vec<u8>); 4] {
        [Self::Lock, Self::ReadWriteLock, Self::Semaphore, Self::Latch].map(|it| (it, it.redisson_channel(key)))
    }

    /// Each waiter of Redisson's fair lock has a channel of its own.
    pub(in crate::lock) fn channel_of_fair_waiter(key: &[u8], owner: &[u8]) -> Vec<u8> {
        [&Self::Lock.redisson_channel(key), &b":"[..], owner].concat()
    }

    /// What the subscribers of a channel or pattern wait for, and its name; `None` if no known library uses it.
    pub(crate) fn of_subscription(subscription: &[u8], is_pattern: bool) -> Option<(Self, &[u8])> {
        FORMATS.iter().filter(|format| format.is_pattern() == is_pattern).find_map(|format| {
            let name = subscription.strip_prefix(format.prefix.as_bytes())?.strip_suffix(format.suffix.as_bytes())?;
            Some((format.awaited, name))
        })
    }

    pub(in crate::lock) fn formats(self) -> impl Iterator<Item = &'static ChannelFormat> {
        FORMATS.iter().filter(move |format| format.awaited == self)
    }

    /// The channel on which Redisson's clients wait for the lock, semaphore or latch `key`.
    pub(in crate::lock) fn redisson_channel(self, key: &[u8]) -> Vec<u8> {
        let format = self.formats().next().expect("the table has each kind");
        if self == Self::Latch {
            format.subscription(key)
        } else {
            redisson_name(format.prefix.trim_end_matches(':'), key)
        }
    }

    /// The key for which the subscribers of a channel with this name wait; `None` for a registry. `exists` says whether
    /// a key exists.
    pub(crate) fn key(self, name: &[u8], exists: impl Fn(&[u8]) -> bool) -> Option<&[u8]> {
        match self {
            Self::Lock => key_of_name(without_owner(name).unwrap_or(name), exists),
            Self::ReadWriteLock | Self::Semaphore => key_of_name(name, exists),
            Self::Latch => Some(name),
            Self::Registry => None,
        }
    }
}

/// What this module may know of the subscriptions of clients.
pub(crate) trait Subscriptions {
    /// Whether a client subscribes to this pattern, or to the channel or shard channel with this name.
    fn has(&self, name: &[u8], is_pattern: bool) -> bool;
}

/// What the subscribers of a channel wait for, if it belongs to a single key. The channel of a registry does not, and
/// applications use such names too.
pub(crate) fn awaited_key_kind(channel: &[u8]) -> Option<Awaited> {
    Awaited::of_subscription(channel, false).map(|(awaited, _)| awaited).filter(|it| *it != Awaited::Registry)
}

/// The keys for which Redisson's plain, fenced and read-write locks use this channel.
pub(in crate::lock) fn keys_of_lock_channel(channel: &[u8]) -> impl Iterator<Item = &[u8]> {
    let awaited = Awaited::of_subscription(channel, false).filter(|(awaited, _)| Awaited::LOCKS.contains(awaited));
    awaited.into_iter().flat_map(|(_, name)| redisson_keys(name))
}

/// The name of the fair lock in the channel of one of its waiters, and that waiter.
pub(super) fn fair_waiter_of_channel(channel: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, name) = Awaited::of_subscription(channel, false).filter(|(awaited, _)| *awaited == Awaited::Lock)?;
    split_owner(name)
}

fn is_of_lock(channel: &[u8]) -> bool {
    awaited_key_kind(channel).is_some_and(|awaited| Awaited::LOCKS.contains(&awaited))
}

/// The channels and shard channels on which clients wait for a lock, a semaphore or a latch. Others cost nothing.
#[derive(Debug, Default)]
pub(crate) struct AwaitedChannels {
    /// Each counts twice if it is both a channel and a shard channel.
    names: BTreeMap<Name, u8>,
    /// The sum of the counts of the channels of locks.
    lock_count: usize,
    /// The channels of the waiters of fair locks that were opened since somebody has last taken them.
    opened_fair: BTreeSet<Name>,
}

impl AwaitedChannels {
    /// Event: a channel or a shard channel has got its first subscriber.
    pub(crate) fn opened(&mut self, name: &Name) {
        if awaited_key_kind(name).is_some() {
            *self.names.entry(Name::clone(name)).or_default() += 1;
            self.lock_count += usize::from(is_of_lock(name));
            self.opened_fair.extend(fair_waiter_of_channel(name).map(|_| Name::clone(name)));
        }
    }

    /// The channels of the waiters of fair locks that were opened since the last call. Some may be closed again.
    pub(crate) fn take_opened_fair(&mut self) -> BTreeSet<Name> {
        std::mem::take(&mut self.opened_fair)
    }

    /// Event: it has lost its last one.
    pub(crate) fn closed(&mut self, name: &[u8]) {
        let Some(count) = self.names.get_mut(name) else { return };
        *count -= 1;
        self.lock_count -= usize::from(is_of_lock(name));
        if *count == 0 {
            self.names.remove(name);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.names.keys().map(|name| &**name)
    }

    #[inline]
    pub(crate) fn has_locks(&self) -> bool {
        self.lock_count > 0
    }

    pub(crate) fn of_locks(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().filter(|name| is_of_lock(name))
    }

    pub(in crate::lock) fn contains(&self, name: &[u8]) -> bool {
        self.names.contains_key(name)
    }

    pub(in crate::lock) fn with_prefix(&self, prefix: Vec<u8>) -> impl Iterator<Item = &[u8]> {
        let names = self.names.range(Name::from(&prefix[..])..).map(|(name, _)| &**name);
        names.take_while(move |name| name.starts_with(&prefix))
    }
}
