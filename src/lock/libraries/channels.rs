//! The client libraries that wait for a lock by subscribing to a channel, and how they name these channels.

use super::redisson::{key_of_name, redisson_name, without_owner};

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
pub(crate) struct ChannelFormat {
    pub(crate) awaited: Awaited,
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
    pub(crate) fn is_pattern(&self) -> bool {
        self.suffix.ends_with('*')
    }

    /// The channel or pattern for `name`.
    pub(crate) fn subscription(&self, name: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), name, self.suffix.as_bytes()].concat()
    }
}

impl Awaited {
    /// What the subscribers of a channel or pattern wait for, and its name; `None` if no known library uses it.
    pub(crate) fn of_subscription(subscription: &[u8], is_pattern: bool) -> Option<(Self, &[u8])> {
        FORMATS.iter().filter(|format| format.is_pattern() == is_pattern).find_map(|format| {
            let name = subscription.strip_prefix(format.prefix.as_bytes())?.strip_suffix(format.suffix.as_bytes())?;
            Some((format.awaited, name))
        })
    }

    pub(crate) fn formats(self) -> impl Iterator<Item = &'static ChannelFormat> {
        FORMATS.iter().filter(move |format| format.awaited == self)
    }

    /// The channel on which Redisson's clients wait for the lock, semaphore or latch `key`.
    pub(crate) fn redisson_channel(self, key: &[u8]) -> Vec<u8> {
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
