//! [`Lock`]: a key together with the keys beside it, read as its [format](super::Format) says.

use super::native::is_valid_owner;
use super::{Content, Format, Release, Sharing, readers, unknown};
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::Value;
use crate::lock::lease_info::{LeaseInfo, NEVER};
use crate::lock::marks::HoldNote;
use crate::lock::tokens::Token;
use crate::lock::view::owner::OwnerSource;
use crate::lock::{HoldId, StringOrigin};
use std::borrow::Cow;
use std::cmp::Reverse;

/// What this module may read of the databases. No method has a side effect.
pub(crate) trait Keys {
    /// A key, even if it has expired.
    fn stored(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>>;
    /// A key that a command would find at `now`.
    fn living(&self, db: usize, key: &[u8], now: Millis) -> Option<HeldLock<'_>>;
    /// The key that has this id at the moment.
    fn by_id(&self, id: HoldId) -> Option<HeldLock<'_>>;
    /// The fencing token that LOCK has given to a key.
    fn token(&self, db: usize, key: &[u8]) -> Option<Token>;
    fn note(&self, db: usize, key: &[u8]) -> Option<HoldNote>;
    /// Unix time minus server time.
    fn wall_offset_ms(&self) -> i64;
}

/// A key that is a lock. Its deadline may have passed.
#[derive(Clone, Copy)]
pub(crate) struct HeldLock<'a> {
    /// Its database.
    pub(crate) db: usize,
    /// Its key.
    pub(crate) key: &'a [u8],
    /// Its value, which contains the owner.
    pub(crate) value: &'a Value,
    /// The end of the lease. The greatest possible time if the lock never expires.
    pub(crate) deadline: Deadline,
    /// When a client took the lock, and which client.
    pub(crate) lease: LeaseInfo,
}

impl HeldLock<'_> {
    /// The time until the lease ends; `None` if the lock never expires.
    pub(crate) fn left_ms(&self, now: Millis) -> Option<i64> {
        (self.deadline != NEVER).then(|| self.deadline.at.since(now).max(0))
    }

    /// Whether `SET .. NX` or SETNX created the key.
    pub(crate) fn is_nx(&self) -> bool {
        self.lease.origin() == StringOrigin::Nx
    }
}

/// What one owner has of a lock.
#[derive(Clone)]
pub(crate) struct Hold<'a> {
    pub(crate) owner: Cow<'a, [u8]>,
    /// How often the owner has taken the lock.
    pub(crate) count: i64,
    /// Whether other owners may hold the lock at the same time.
    pub(crate) is_shared: bool,
    /// The key that has the age, the client and the lease of the hold.
    pub(crate) item: HeldLock<'a>,
    /// False if that age and client may be those of another holder.
    pub(crate) is_exact: bool,
}

/// Any key, read as a lock.
#[derive(Clone, Copy)]
pub(crate) struct Lock<'a> {
    pub(crate) item: HeldLock<'a>,
    pub(crate) keys: &'a dyn Keys,
    pub(crate) now: Millis,
}

impl<'a> Lock<'a> {
    pub(crate) fn format(self) -> Option<&'static Format> {
        Format::of(self.item.value, self.item.lease.origin())
    }

    /// The format, if anything suggests that the key is a lock. A hash in the format of a lock needs no deadline.
    pub(crate) fn shown_format(self) -> Option<&'static Format> {
        let HeldLock { lease, value, .. } = self.item;
        self.format().filter(|_| lease.is_lock() || lease.is_candidate() || Format::if_hash(value).is_some())
    }

    /// Another key of the same database.
    pub(super) fn beside(self, key: &[u8]) -> Option<HeldLock<'a>> {
        self.keys.living(self.item.db, key, self.now)
    }

    /// The holds of the first 1,000 owners, oldest first.
    ///
    /// An owner whose own lease has ended stays in the value of a busy lock, but holds nothing. If that applies to all
    /// of them, the key alone keeps others out, so they have its lease.
    pub(crate) fn holds(self) -> Vec<Hold<'a>> {
        let Some(format) = self.format() else { return Vec::new() };
        let owners = (format.owners)(self.item.value);
        let is_shared = format.sharing != Sharing::Exclusive;
        let is_exact = owners.len() == 1 && format.sharing != Sharing::Group;
        let with_lease_of_key = |(owner, count)| Hold { owner, count, is_shared, item: self.item, is_exact };
        let all: Vec<_> = owners.into_iter().map(with_lease_of_key).collect();

        let mut living = (format.living)(self, all.clone());
        if living.is_empty() {
            return all;
        }
        living.sort_by_key(|hold| Reverse(hold.item.lease.age_ms(self.now)));
        living
    }

    /// The key that has the age of the oldest hold. O(1) unless the lock has readers.
    pub(crate) fn oldest(self) -> HeldLock<'a> {
        let has_readers = readers::as_shared(self.item.value).is_some();
        has_readers.then(|| self.holds().first().map(|hold| hold.item)).flatten().unwrap_or(self.item)
    }

    /// How long the lock has had its oldest present holder.
    pub(crate) fn age_ms(self) -> i64 {
        self.oldest().lease.age_ms(self.now)
    }

    /// Whether the key only counts something, such as free permits, so that its age says nothing.
    pub(crate) fn is_counter(self) -> bool {
        self.format().is_some_and(|format| format.content == Content::Count)
    }

    pub(crate) fn owner_source(self) -> OwnerSource {
        match self.format().map_or(Content::OnlyLocks, |format| format.content) {
            Content::OnlyLocks => OwnerSource::Lock,
            Content::MaybeString | Content::Count => OwnerSource::String(self.item.lease.origin()),
            Content::MaybeCollection => OwnerSource::Element,
        }
    }

    /// The format for a request that names an owner, which needs no guess about the key.
    fn format_for_owner(self) -> &'static Format {
        Format::of_value(self.item.value).unwrap_or(&unknown::COLLECTION)
    }

    /// Whether LOCKCHECK accepts `owner`. Only a string needs no deadline.
    pub(crate) fn is_held_by(self, owner: &[u8]) -> bool {
        let may_hold =
            matches!(self.item.value, Value::String(_)) || self.item.deadline != NEVER && is_valid_owner(owner);
        may_hold && (self.format_for_owner().is_holder)(self, owner)
    }

    /// The fencing token of a holder; `None` if it has none.
    pub(crate) fn token(self, owner: &[u8]) -> Option<i64> {
        (self.format_for_owner().token)(self, owner)
    }

    /// The other key on which [`Lock::is_held_by`] and [`Lock::token`] depend.
    pub(crate) fn key_beside(self, owner: &[u8]) -> Option<Vec<u8>> {
        (self.format_for_owner().key_beside)(self.item.key, owner)
    }

    /// Whether the key is a lock even without a deadline. Otherwise UNLOCK takes such a key for data.
    pub(crate) fn needs_no_deadline(self) -> bool {
        self.item.is_nx() || super::redisson::has_owner_of_redisson(self.item.value)
    }

    /// What ends the hold of an owner that has not taken it with LOCK; `None` if it has none.
    pub(crate) fn release(self, owner: &[u8]) -> Option<Release> {
        (self.format_for_owner().release)(self, owner).map(|changes| Release::new(self, changes))
    }
}
