//! The client libraries that wait for a lock by subscribing to a channel, and how they name these channels.

use super::{LockKind, UUID_BYTES, is_redisson_owner, kind_of, redisson_name};
use crate::value::{IntBuffer, Value};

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

    /// The channel on which Redisson's clients wait for the lock or semaphore `key`.
    pub(crate) fn redisson_channel(self, key: &[u8]) -> Vec<u8> {
        let format = self.formats().next().expect("the table has each kind");
        redisson_name(format.prefix.trim_end_matches(':'), key)
    }

    /// Whether no client can take this kind of lock while its key has `value`.
    pub(crate) fn is_excluded_by(self, value: &Value) -> bool {
        let Value::Hash(hash) = value else { return true };
        match kind_of(hash) {
            Some(LockKind::Read) => self != Self::ReadWriteLock,
            Some(_) => true,
            // `getMultiLock(group, values)` stores many locks in one hash, each in three fields. Others may be free.
            None => hash.len() == 1,
        }
    }
}

/// The keys that the name in a channel of Redisson can stand for. Redisson puts braces around a key, unless the key
/// contains one.
pub(crate) fn redisson_keys(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let inner = name.strip_prefix(b"{").and_then(|rest| rest.strip_suffix(b"}"));
    inner.filter(|key| !key.contains(&b'{')).into_iter().chain(name.contains(&b'{').then_some(name))
}

/// The name in the channel of a fair lock without its end, which is the owner that waits. `None` for other names.
pub(crate) fn without_owner(name: &[u8]) -> Option<&[u8]> {
    let colon = memchr::memrchr_iter(b':', name).nth(1)?;
    is_redisson_owner(&name[colon + 1..]).then_some(&name[..colon])
}

/// The names of the registries to which the lock `key` may belong.
pub(crate) fn registries_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    memchr::memchr_iter(b':', key).map(|colon| &key[..colon])
}

/// Whether a key with a deadline has the format of a registry's lock. Its owner is a random UUID as Java prints it.
pub(crate) fn is_registry_lock(key: &[u8], value: &Value) -> bool {
    /// Limits the memory for the names of freed locks.
    const KEY_BYTES_MAX: usize = 1024;
    const FORM: &[u8; UUID_BYTES] = b"xxxxxxxx-xxxx-4xxx-xxxx-xxxxxxxxxxxx";
    let fits = |(byte, form): (&u8, &u8)| match form {
        b'x' => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        _ => byte == form,
    };
    let Value::String(owner) = value else { return false };
    owner.len() == UUID_BYTES
        && key.len() <= KEY_BYTES_MAX
        && key.contains(&b':')
        && owner.bytes(&mut IntBuffer::new()).iter().zip(FORM).all(fits)
}
