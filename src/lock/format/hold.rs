//! [`Lock`]: a key together with the keys beside it, read as its [format](super::Format) says.

use super::redisson::group::FIELDS_PER_LOCK;
use super::{Content, Format, Owners, Release, Sharing, readers};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::Value;
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::forgotten::OwnLease;
use crate::lock::leases::lease_info::{LeaseInfo, NEVER};
use crate::lock::native::tokens::Token;
use crate::lock::recognition::judge::is_lock_if_awaited;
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
    fn origin(&self, db: usize, key: &[u8]) -> StringOrigin;
    fn note(&self, db: usize, key: &[u8]) -> Option<HoldNote>;
    /// The lease of a reentered hold without its reentries.
    fn own_lease(&self, db: usize, key: &[u8]) -> Option<OwnLease>;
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

    /// Whether the key was taken as locks are: with a deadline, or by `SET .. NX`.
    pub(crate) fn was_taken(&self) -> bool {
        self.deadline != NEVER || self.is_nx()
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
        Format::of(self)
    }

    /// Whether the key has the format of a library. Otherwise, its owners are only a guess.
    pub(in crate::lock) fn has_known_format(self) -> bool {
        Format::known(self).is_some()
    }

    /// The format, if anything suggests that the key is a lock.
    pub(crate) fn shown_format(self) -> Option<&'static Format> {
        self.format().filter(|_| self.item.lease.is_lock() || is_lock_if_awaited(self.item))
    }

    /// Another key of the same database.
    pub(super) fn beside(self, key: &[u8]) -> Option<HeldLock<'a>> {
        self.keys.living(self.item.db, key, self.now)
    }

    /// The key with the lease of one of its owners, which ends at this Unix time; `None` if that has passed.
    pub(super) fn until_unix_ms(self, unix_ms: i64) -> Option<HeldLock<'a>> {
        let end = Millis(unix_ms.saturating_sub(self.keys.wall_offset_ms()));
        let deadline = Deadline { at: end.min(self.item.deadline.at), wall: false };
        (end >= self.now).then_some(HeldLock { deadline, ..self.item })
    }

    /// The holds of the first 1,000 owners, oldest first. An owner whose own lease has ended stays in the value of a
    /// busy lock, but holds nothing.
    pub(crate) fn holds(self) -> Vec<Hold<'a>> {
        self.holds_from(0)
    }

    /// [`Lock::holds`], for the owners after the first `skipped`.
    pub(crate) fn holds_from(self, skipped: usize) -> Vec<Hold<'a>> {
        let Some(format) = self.format() else { return Vec::new() };
        let mut holds = self.living(format, (format.owners)(self.item.value, skipped));
        holds.sort_by_key(|hold| Reverse(hold.item.lease.age_ms(self.now)));
        holds
    }

    /// What to skip for the owners after those of [`Lock::holds_from`]; `None` if there are no more.
    pub(crate) fn next_page(self, skipped: usize) -> Option<usize> {
        let elements_per_owner = match self.format()?.sharing {
            Sharing::Exclusive => return None,
            Sharing::Readers => 1,
            Sharing::Group => FIELDS_PER_LOCK,
        };
        let next = skipped.saturating_add(LOCK_OWNERS_MAX);
        (self.item.value.len().div_ceil(elements_per_owner) > next).then_some(next)
    }

    /// The hold of one owner. O(1), except in a group.
    pub(crate) fn hold_of(self, owner: &'a [u8]) -> Option<Hold<'a>> {
        let format = self.format()?;
        let count = (format.count_of)(self.item.value, owner)?;
        self.living(format, vec![(owner.into(), count)]).pop()
    }

    fn living(self, format: &Format, owners: Owners<'a>) -> Vec<Hold<'a>> {
        let is_shared = format.sharing != Sharing::Exclusive;
        let is_exact = !is_shared || self.item.value.len() == 1;
        let holds =
            owners.into_iter().map(|(owner, count)| Hold { owner, count, is_shared, item: self.item, is_exact });
        match format.living {
            Some(living) => living(self, holds.collect()),
            None => holds.collect(),
        }
    }

    /// What stands for the holder if the key alone keeps others out: its format is unknown, or all leases in it have
    /// ended. That hold has an empty owner, and only an operator ends it.
    pub(crate) fn hold_without_owner(self) -> Option<Hold<'a>> {
        let is_held = self.format()?.content != Content::Count && self.next_page(0).is_none();
        let hold = Hold { owner: Cow::default(), count: 0, is_shared: false, item: self.item, is_exact: true };
        (is_held && self.holds().is_empty()).then_some(hold)
    }

    /// The holds that LOCKS GET lists, and that an operator can end, after `skipped` owners.
    pub(crate) fn shown_holds(self, skipped: usize) -> Vec<Hold<'a>> {
        let mut holds = self.shown_format().map(|_| self.holds_from(skipped)).unwrap_or_default();
        if holds.is_empty() && skipped == 0 && self.item.lease.is_lock() {
            holds.extend(self.hold_without_owner());
        }
        holds
    }

    /// How long the lock has had its oldest present holder. O(1) unless the lock has readers.
    pub(crate) fn age_ms(self) -> i64 {
        let holds = if readers::as_shared(self.item.value).is_some() { self.holds() } else { Vec::new() };
        holds.first().map_or(self.item, |oldest| oldest.item).lease.age_ms(self.now)
    }

    /// Whether the key only counts something, such as free permits, so that its age says nothing.
    pub(crate) fn is_counter(self) -> bool {
        self.format().is_some_and(|format| format.content == Content::Count)
    }

    /// Whether an owner has a hold, also under the name that its library has derived.
    pub(crate) fn is_held_by(self, owner: &[u8]) -> bool {
        let derived = || Some([owner, self.format()?.owner_suffix?].concat());
        self.hold_of(owner).is_some() || derived().is_some_and(|owner| self.hold_of(&owner).is_some())
    }

    /// The fencing token of a holder; `None` if it has none.
    pub(crate) fn token(self, owner: &[u8]) -> Option<i64> {
        (self.format()?.token)(self, owner)
    }

    /// The other key on which [`Lock::is_held_by`] and [`Lock::token`] depend.
    pub(crate) fn key_beside(self, owner: &[u8]) -> Option<Vec<u8>> {
        (Format::of_value(self.item.value)?.key_beside)(self.item.key, owner)
    }

    /// What ends the hold of an owner that has not taken it with LOCK; `None` if it has none.
    pub(crate) fn release(self, owner: &[u8]) -> Option<Release> {
        self.hold_of(owner)?;
        Some(Release::new(self, (self.format()?.release)(self, owner)))
    }
}
