//! [`LockTables`]: what one database knows about its locks, besides the items.
//!
//! Most tables refer to an item by its handle, which another key gets later. So a new table must be named in
//! `forget_hold` or `forget_item`, and in `refers_to`.

use super::extras::UnusualHolds;
use super::lifecycle::NewKey;
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::forgotten::{ReentrantHolds, count_of};
use crate::lock::leases::marks::Marks;
use crate::lock::leases::watchdog::WatchedHolds;
use crate::lock::libraries::announcements::AnnouncedLocks;
use crate::lock::native::tokens::{Token, Tokens};

/// The part of a database that only the files of this folder change.
#[derive(Default)]
pub(in crate::database::keyspace) struct LockTables {
    /// The number of items with the lock flag.
    pub(super) lock_count: usize,
    /// The number of other strings that `SET .. NX` created. They may be locks under an unknown name.
    pub(super) unlisted_nx_count: usize,
    /// The items that may be locks without a deadline, until they are judged. Their handles may be outdated.
    pub(super) new_keys: Vec<NewKey>,

    // These end with the hold.
    pub(super) unusual: UnusualHolds,
    pub(super) reentrant: ReentrantHolds,

    // These end with the item.
    pub(super) tokens: Tokens,
    /// `None` until a script creates a string, or the watchdog has a lock.
    pub(super) watched: Option<Box<WatchedHolds>>,
    pub(super) announced_locks: AnnouncedLocks,
    /// The strings that their holders have renewed. Such a mark also ends with the value.
    pub(super) renewed: Marks,
}

impl LockTables {
    /// The hold of an item ends. Returns its note.
    #[inline(always)]
    pub(in crate::database::keyspace) fn forget_hold(&mut self, handle: u32) -> Option<HoldNote> {
        self.reentrant.remove(handle);
        self.unusual.remove(handle)
    }

    /// An item whose hold has ended is about to be removed. Returns whether its waiters need a message.
    #[inline(always)]
    pub(super) fn forget_item(&mut self, handle: u32) -> bool {
        self.tokens.remove(handle);
        self.renewed.remove(handle);
        if let Some(watched) = &mut self.watched {
            watched.remove(handle);
        }
        self.announced_locks.remove(handle)
    }

    /// Whether a table needs the item with this value to keep its handle.
    pub(in crate::database::keyspace) fn refers_to(&self, handle: u32, value: &Value) -> bool {
        self.unusual.get(handle).is_some()
            // Each small hash with a deadline is known there, but only a lock matters.
            || self.reentrant.knows(handle) && count_of(value).is_some()
            || self.tokens.get(handle).is_some()
            || self.watched.as_ref().is_some_and(|watched| watched.knows(handle))
            || self.announced_locks.contains(handle)
            || self.renewed.contains(handle)
    }

    /// The number of locks, and the number of keys that may be locks: each string of `SET .. NX` counts too.
    pub(in crate::database::keyspace) fn counts(&self) -> (usize, usize) {
        (self.lock_count, self.lock_count + self.unlisted_nx_count)
    }

    #[inline]
    pub(in crate::database::keyspace) fn token(&self, handle: u32) -> Option<Token> {
        self.tokens.get(handle)
    }

    pub(in crate::database::keyspace) fn clear_tokens(&mut self) {
        self.tokens = Tokens::default();
    }

    /// The deadline that the watchdog may have extended is replaced or removed.
    #[inline]
    pub(in crate::database::keyspace) fn end_extension(&mut self, handle: u32) {
        if let Some(watched) = &mut self.watched {
            watched.end_extension(handle);
        }
    }

    /// The value of an item is about to change.
    #[inline(always)]
    pub(in crate::database::keyspace) fn forget_value(&mut self, handle: u32) {
        self.renewed.remove(handle);
    }

    /// The items that the watchdog keeps past their deadline.
    pub(in crate::database::keyspace) fn past_lease(&self) -> impl Iterator<Item = u32> {
        self.watched.iter().flat_map(|watched| watched.past_lease())
    }

    /// When the next extension of the watchdog ends.
    pub(in crate::database::keyspace) fn next_timer(&self) -> Option<Millis> {
        self.watched.as_ref()?.next_timer()
    }
}
