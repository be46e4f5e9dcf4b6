//! The ends of locks that need a message of their own, besides the [wake-ups](super::wakeups) for each deleted key.
//!
//! The clients of a [registry](crate::lock::format::registry) wait on one channel for all of its locks, so only a list
//! of recently freed locks can tell a new subscriber what it has missed. Other programs also use channels with such
//! names, and must get no messages. So a key counts only if it has the format of such a lock, and if a script has
//! written it. Entries and images do not say who wrote a key: there the format decides.

use super::channels::{Awaited, AwaitedChannels};
use super::wakeups::Wakeup;
use crate::base::limits::EVENTS_PER_COMMAND_MAX;
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::lock::format::registry::{REGISTRY_WAIT_MS, is_registry_lock, registries_of};
use indexmap::IndexMap;
use std::collections::BTreeSet;

/// The handles of the items of one database whose deletion must be announced.
#[derive(Default)]
pub(crate) struct AnnouncedLocks(BTreeSet<u32>);

impl AnnouncedLocks {
    /// Event: a script, or an entry that may come from one, has given an item its first deadline.
    #[inline]
    pub(crate) fn leased(&mut self, handle: u32, key: &[u8], value: &Value) {
        if is_registry_lock(key, value) {
            self.0.insert(handle);
        }
    }

    pub(crate) fn contains(&self, handle: u32) -> bool {
        self.0.contains(&handle)
    }

    /// Event: an item is deleted. Returns whether it was among them.
    #[inline(always)]
    pub(crate) fn remove(&mut self, handle: u32) -> bool {
        !self.0.is_empty() && self.0.remove(&handle)
    }
}

/// The locks that the running command has freed, and of which their waiters do not know yet.
#[derive(Default)]
pub(crate) struct Announcements(Vec<(Audience, Box<[u8]>)>);

#[derive(PartialEq, Eq)]
enum Audience {
    Registry,
    /// Redisson drops waiters from the queue of a fair lock some time after the expiry that it has expected, and would
    /// never send them a message.
    AllFairWaiters,
}

impl Announcements {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Event: [`FreedLocks::add`] has accepted this key.
    pub(crate) fn lock_freed(&mut self, key: &[u8]) {
        if self.0.len() < EVENTS_PER_COMMAND_MAX {
            self.0.push((Audience::Registry, key.into()));
        }
    }

    /// Event: a lock with this value ends after the watchdog has extended it.
    pub(crate) fn extension_ended(&mut self, key: &[u8], value: &Value) {
        if matches!(value, Value::Hash(_)) {
            self.0.push((Audience::AllFairWaiters, key.into()));
        }
    }

    /// Event: a client has published `message`. If a registry names the lock that it has released, the server need not.
    pub(crate) fn client_published(&mut self, message: &[u8]) {
        self.0.pop_if(|(audience, key)| *audience == Audience::Registry && **key == *message);
    }

    /// Forgets all events, and returns their messages.
    pub(crate) fn take(&mut self, channels: &AwaitedChannels) -> Vec<Wakeup> {
        let mut wakeups = Vec::new();
        for (audience, key) in std::mem::take(&mut self.0) {
            if audience == Audience::AllFairWaiters {
                let prefix = Awaited::channel_of_fair_waiter(&key, b"");
                wakeups.extend(channels.with_prefix(prefix).map(|channel| Wakeup::Signal(channel.to_vec(), b"0")));
                continue;
            }
            for format in Awaited::Registry.formats() {
                let names = registries_of(&key).map(|registry| format.subscription(registry));
                wakeups.extend(names.map(|name| Wakeup::Key {
                    name,
                    is_pattern: format.is_pattern(),
                    key: key.clone(),
                }));
            }
        }
        wakeups
    }
}

/// The list contains at least this many different keys, if so many were freed, and at most twice as many.
const GENERATION_KEYS: usize = 1000;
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

    /// The database and the key of each recently freed lock of the registry `name`. It may have another owner by now.
    pub(crate) fn recent(&self, name: &[u8], now: Millis) -> impl Iterator<Item = (usize, &[u8])> {
        let all = self.older.iter().filter(|(name, _)| !self.newer.contains_key(*name)).chain(&self.newer);
        let recent = all.filter(move |(_, freed)| now.since(**freed) < RECENT_MS).map(|((db, key), _)| (*db, &**key));
        recent.filter(move |(_, key)| registries_of(key).any(|registry| registry == name))
    }
}
