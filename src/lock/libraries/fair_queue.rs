//! The waiters of Redisson's fair lock. They are in a list beside the lock, and each listens on a channel of its own.
//!
//! Only the first in the list can take the free lock. Redisson lets one whose process has died keep its place for up to
//! five minutes, but the server sees at once that it is *absent*: nobody listens for it.

use super::channels::{Awaited, AwaitedChannels};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{IntBuffer, List, Value};
use crate::lock::format::redisson::{fair_heartbeats, fair_queue, fair_timeouts, is_redisson_owner};
use crate::lock::format::{Change, Keys};

/// The waiters of one lock.
#[derive(Clone, Copy)]
pub(crate) struct FairQueue<'a> {
    key: &'a [u8],
    list: Option<&'a List>,
    channels: &'a AwaitedChannels,
}

impl<'a> FairQueue<'a> {
    pub(crate) fn of(keys: &'a dyn Keys, channels: &'a AwaitedChannels, db: usize, key: &'a [u8]) -> Self {
        let may_be_fair = || matches!(keys.stored(db, key).map(|lock| lock.value), None | Some(Value::Hash(_)));
        let list = match keys.stored(db, &fair_queue(key)).map(|queue| queue.value) {
            Some(Value::List(list)) if may_be_fair() => Some(list),
            _ => None,
        };
        Self { key, list, channels }
    }

    /// Whether the list was found.
    pub(super) fn is_stored(self) -> bool {
        self.list.is_some()
    }

    pub(crate) fn len(self) -> usize {
        self.list.map_or_else(|| listeners(self.channels, self.key).count(), List::len)
    }

    /// The first 1,000 owners.
    pub(crate) fn owners(self) -> Vec<Vec<u8>> {
        match self.list {
            Some(list) => first_owners(list).collect(),
            None => listeners(self.channels, self.key).map(Vec::from).collect(),
        }
    }

    /// Whether nobody listens for an owner of the queue.
    pub(crate) fn is_absent(self, owner: &[u8]) -> bool {
        is_redisson_owner(owner) && !self.channels.contains(&Awaited::channel_of_fair_waiter(self.key, owner))
    }

    /// Whether the list has this owner. O(its position).
    pub(crate) fn has(self, owner: &[u8]) -> bool {
        self.list.is_some_and(|list| list.position(owner).is_some())
    }

    /// What takes an owner from the queue, as Redisson does when a wait times out. An owner that was only reconnecting
    /// loses its place, but gets a new one with its next attempt.
    pub(crate) fn removal(self, owner: &[u8]) -> [Change; 3] {
        [
            Change::RemoveElement { key: fair_queue(self.key), element: owner.to_vec() },
            Change::RemoveMember { key: fair_timeouts(self.key), member: owner.to_vec() },
            Change::RemoveMember { key: fair_heartbeats(self.key), member: owner.to_vec() },
        ]
    }
}

/// The first 1,000 owners in the list of a fair lock.
pub(super) fn first_owners(list: &List) -> impl Iterator<Item = Vec<u8>> {
    list.iter().take(LOCK_OWNERS_MAX).map(|owner| owner.bytes(&mut IntBuffer::new()).into())
}

/// The first 1,000 owners that listen for the fair lock `key`. They stand for its queue if that has another name:
/// before version 3.52, a `NameMapper` applies to the lock and its channels, but not to the list.
pub(super) fn listeners<'a>(channels: &'a AwaitedChannels, key: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let prefix = Awaited::channel_of_fair_waiter(key, b"");
    let prefix_len = prefix.len();
    let owners = channels.with_prefix(prefix).map(move |channel| &channel[prefix_len..]);
    owners.take(LOCK_OWNERS_MAX).filter(|owner| is_redisson_owner(owner))
}
