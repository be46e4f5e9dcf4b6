//! The formats of locks: what each looks like as a key, with the keys beside it.
//!
//! Each format is one [`Format`], in a file of its own. All other code reads that description, mostly through
//! [`Lock`], and never asks which library has written a key.
//!
//! | format | value | file |
//! |---|---|---|
//! | LOCK | `{owner: 1, mode: lock}` | `native.rs` |
//! | LOCK .. SHARED, Redisson's read lock | `{mode: read, owner: count, ..}` | `readers.rs`, `hold_key.rs` |
//! | Redisson's plain, fair, spin and fenced lock | `{owner: count}` | `redisson/mod.rs` |
//! | Redisson's write lock | `{mode: write, owner:write: count}` | `redisson/mod.rs` |
//! | Redisson's group of locks | `{value: owner, ..}` | `redisson/group.rs` |
//! | Symfony | a sorted set of owners | `symfony.rs` |
//! | most other libraries | a string with the owner | `string.rs` |
//! | Spring's registry | such a string, whose end its waiters must learn | `registry.rs` |
//! | a counter, or any small collection | no known owner | `string.rs`, `unknown.rs` |
//!
//! [`Format::of`] says what a key is, and [`Lock::hold_of`] whether an owner holds it. The list, LOCKCHECK and UNLOCK
//! all ask these two, so they agree. A string or a collection may just as well be data, so `recognition.rs` decides
//! which keys count as locks.
//!
//! A format is a table of functions, and reads other keys through a trait object. Only reports and the releases of
//! operators call these, so the description costs a grant nothing.

mod hold;
pub(crate) mod hold_key;
pub(crate) mod native;
pub(crate) mod readers;
pub(crate) mod redisson;
pub(super) mod registry;
mod release;
pub(super) mod string;
pub(super) mod symfony;
#[cfg(test)]
mod tests;
pub(super) mod unknown;

pub(crate) use hold::HeldLock;
pub(crate) use hold::{Hold, Keys, Lock};
pub(crate) use release::{Change, Release};

use crate::data_types::value::{Hash, Scalar, Value};
use native::{MODE, Mode};
use redisson::{group, is_redisson_owner};
use std::borrow::Cow;

/// Up to 1,000 owners of a lock, each with the number of times that it holds the lock.
pub(crate) type Owners<'a> = Vec<(Cow<'a, [u8]>, i64)>;

/// See [`Format::living`].
type Living = for<'a> fn(Lock<'a>, Vec<Hold<'a>>) -> Vec<Hold<'a>>;

/// The description of one format.
pub(crate) struct Format {
    /// The name in the replies of LOCKS. Without one, the type of the value stands for the format.
    kind: Option<&'static str>,
    pub(in crate::lock) sharing: Sharing,
    pub(in crate::lock) content: Content,
    pub(in crate::lock) renewal: Renewal,
    /// Whether the [watchdog](super::leases::watchdog) may extend a hash of this format. For a string, its origin
    /// decides.
    pub(in crate::lock) is_extendable: bool,
    /// Whether only a key with a deadline is certainly in this format, because data may look like it.
    pub(in crate::lock) needs_deadline: bool,
    /// Whether the value has the end of each lease, so that a later deadline of the key keeps no rival out.
    pub(in crate::lock) has_deadline_in_value: bool,
    /// The owners that the value names, whether or not their leases have ended. Skips this many.
    pub(in crate::lock) owners: fn(&Value, usize) -> Owners<'_>,
    /// How often the value says that this owner holds the lock; `None` if it does not name the owner.
    count_of: fn(&Value, &[u8]) -> Option<i64>,
    /// Gives each hold its own age, client and lease, and leaves out those whose lease has ended. `None` if the key of
    /// the lock has all that.
    living: Option<Living>,
    /// What the library appends to the owner that an application knows.
    pub(in crate::lock) owner_suffix: Option<&'static [u8]>,
    /// The fencing token of this holder.
    token: fn(Lock<'_>, &[u8]) -> Option<i64>,
    /// The other key that `living` or `token` reads, for the key of the lock and an owner.
    key_beside: fn(&[u8], &[u8]) -> Option<Vec<u8>>,
    /// The changes with which the library would end the hold of this owner, which has one.
    release: fn(Lock<'_>, &[u8]) -> Vec<Change>,
}

/// How many holds one key has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Sharing {
    Exclusive,
    /// Any number of readers, which exclude a writer.
    Readers,
    /// The key stores many independent locks.
    Group,
}

/// Whether programs also store data in this form.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Content {
    OnlyLocks,
    /// The owner is the value of a string, which may be secret.
    MaybeString,
    /// The owner is an element of a collection, which may be secret too.
    MaybeCollection,
    /// Not a hold at all, but a number of free permits or the like.
    Count,
}

/// Who renews a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Renewal {
    ByHolder,
    /// A thread of the library, which continues after the application has forgotten the lock.
    InBackground,
}

impl Format {
    /// The defaults: one owner, whose release deletes the key.
    const SOLE_OWNER: Self = Self {
        kind: None,
        sharing: Sharing::Exclusive,
        content: Content::OnlyLocks,
        renewal: Renewal::ByHolder,
        is_extendable: false,
        needs_deadline: true,
        has_deadline_in_value: false,
        owners: |_, _| Owners::new(),
        count_of: |_, _| None,
        living: None,
        owner_suffix: None,
        token: |lock, _| lock.keys.token(lock.item.db, lock.item.key).map(|token| token.number as i64),
        key_beside: |_, _| None,
        release: |_, _| vec![Change::DeleteLock],
    };

    /// The format of a key, if it is a lock. `None` for a large collection without a known format, and for a hash whose
    /// last owner a script has just removed.
    fn of(lock: Lock<'_>) -> Option<&'static Self> {
        Self::known(lock).or_else(|| unknown::format_of(lock.item.value))
    }

    /// [`Format::of_known_value`], corrected by what else the keyspace knows.
    #[inline]
    fn known(lock: Lock<'_>) -> Option<&'static Self> {
        let format = Self::of_known_value(lock.item.value)?;
        if string::is_counter(lock) { Some(&string::COUNTER) } else { format.is_confirmed(lock).then_some(format) }
    }

    /// Whether the keys beside a value of this format agree.
    #[inline]
    pub(in crate::lock) fn is_confirmed(&self, lock: Lock<'_>) -> bool {
        !std::ptr::eq(self, &readers::SHARED) || readers::has_first_hold_key(lock)
    }

    #[inline]
    pub(in crate::lock) fn of_known_value(value: &Value) -> Option<&'static Self> {
        match value {
            Value::String(_) => Some(&string::STRING),
            Value::Hash(hash) => Self::of_hash(hash),
            Value::SortedSet(set) => symfony::format_of(set),
            _ => None,
        }
    }

    /// Like [`Format::of`], as far as the value alone says. So it takes each string for an owner.
    pub(crate) fn of_value(value: &Value) -> Option<&'static Self> {
        Self::of_known_value(value).or_else(|| unknown::format_of(value))
    }

    /// The format of a hash that can only be a lock. O(1), because each hash that gets a deadline comes here.
    pub(in crate::lock) fn of_hash(hash: &Hash) -> Option<&'static Self> {
        let mut pairs = hash.iter();
        let ((owner, count), mode) = match (pairs.next()?, pairs.next()) {
            ((owner, _), None) => return is_redisson_owner(owner).then_some(&redisson::PLAIN),
            ((MODE, mode), Some(holder)) | (holder, Some((MODE, mode))) => (holder, mode),
            (first, _) if group::has_pair(hash, first) => return Some(&group::GROUP),
            (holder, _) => (holder, hash.get(MODE)?),
        };

        match Mode::parse(mode)? {
            Mode::Lock => native::is_lock(hash, count).then_some(&native::LOCK),
            Mode::Read if is_redisson_owner(owner) => Some(&readers::READ),
            Mode::Read => (count.as_int() == Some(1)).then_some(&readers::SHARED),
            Mode::Write => is_redisson_owner(owner).then_some(&redisson::WRITE),
        }
    }

    /// Like [`Format::of_hash`], for any value.
    pub(in crate::lock) fn if_hash(value: &Value) -> Option<&'static Self> {
        if let Value::Hash(hash) = value { Self::of_hash(hash) } else { None }
    }

    /// The name in the replies of LOCKS.
    pub(crate) fn name(&self, value: &Value) -> &'static str {
        self.kind.unwrap_or(value.type_name())
    }
}

/// The first owner that a value names, if it is read as a lock.
pub(crate) fn first_owner(value: &Value) -> Option<Cow<'_, [u8]>> {
    named_owners(value).into_iter().next().map(|(owner, _)| owner)
}

/// The first 1,000 owners that a value names, if it is read as a lock.
pub(crate) fn named_owners(value: &Value) -> Owners<'_> {
    Format::of_value(value).map_or_else(Owners::new, |format| (format.owners)(value, 0))
}

/// The owner of a string, of an exclusive lock of LOCK, or of Redisson's plain lock; and whether it has counted its
/// holds down to 0, as Redisson does before it deletes the key. Much cheaper than [`first_owner`].
#[inline]
pub(in crate::lock) fn sole_owner(value: &Value) -> Option<(Scalar<'_>, bool)> {
    match value {
        Value::String(owner) => Some((owner.scalar(), false)),
        Value::Hash(hash) => match hash.nth(0)? {
            (owner, Scalar::Int(holds @ 0..=1)) => Some((Scalar::Bytes(owner), holds == 0)),
            _ => None,
        },
        _ => None,
    }
}

/// Whether a script that checks one owner may renew this key for other owners too.
pub(crate) fn is_renewed_for_others(key: &[u8], value: &Value) -> bool {
    match value {
        Value::Hash(hash) => Format::of_hash(hash).is_some_and(|format| format.sharing != Sharing::Exclusive),
        _ => hold_key::is_hold_key(key),
    }
}

/// The owner among the arguments of a script that has removed it from the lock before it deleted the key.
pub(crate) fn removed_owner<'a>(argv: &[&'a [u8]], is_hash: bool) -> Option<&'a [u8]> {
    let is_owner = if is_hash { is_redisson_owner } else { symfony::is_owner };
    argv.iter().copied().find(|arg| is_owner(arg))
}

/// Whether the removal of these fields from a hash has ended a hold that shares its age with the key.
#[inline]
pub(crate) fn ends_hold_within_key(fields: &[&[u8]]) -> bool {
    group::is_release(fields)
}
