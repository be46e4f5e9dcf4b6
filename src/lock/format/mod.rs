//! The formats of locks: what each looks like as a key, with the keys beside it.
//!
//! Each format is one [`Format`], in a file of its own. All other code reads that description, mostly through
//! [`Lock`], and never asks which library has written a key.
//!
//! | format | value | file |
//! |---|---|---|
//! | LOCK | `{owner: 1, mode: lock}` | `native.rs` |
//! | LOCK .. SHARED, Redisson's read lock | `{mode: read, owner: count, ..}`, and hold keys | `readers.rs` |
//! | Redisson's plain, fair, spin and fenced lock | `{owner: count}` | `redisson/mod.rs` |
//! | Redisson's write lock | `{mode: write, owner:write: count}` | `redisson/mod.rs` |
//! | Redisson's group of locks | `{value: owner, ..}` | `redisson/group.rs` |
//! | Symfony | a sorted set of owners | `symfony.rs` |
//! | most other libraries | a string with the owner | `string.rs` |
//! | Spring's registry | such a string, whose end its waiters must learn | `registry.rs` |
//! | a counter, or any small collection | no known owner | `string.rs`, `unknown.rs` |
//!
//! A string or a collection may just as well be data. `recognition.rs` decides which keys count as locks.

mod hold;
mod kinds;
pub(crate) mod native;
pub(crate) mod readers;
pub(crate) mod recognition;
pub(crate) mod redisson;
pub(super) mod registry;
mod release;
mod string;
pub(crate) mod symfony;
#[cfg(test)]
mod tests;
mod unknown;

pub(crate) use hold::HeldLock;
pub(crate) use hold::{Hold, Keys, Lock};
pub(crate) use kinds::{Holders, LockKind, holders, is_lock};
pub(crate) use release::{Change, Release, release_command};

use super::StringOrigin;
use crate::data_types::value::{Hash, IntBuffer, Scalar, Value};
use native::{Holder, MODE};
use redisson::{group, is_redisson_owner};
use std::borrow::Cow;

/// The first 1,000 owners of a lock, each with the number of times that it holds the lock.
pub(crate) type Owners<'a> = Vec<(Cow<'a, [u8]>, i64)>;

/// The description of one format.
pub(crate) struct Format {
    pub(in crate::lock) kind: Kind,
    pub(in crate::lock) sharing: Sharing,
    pub(in crate::lock) content: Content,
    pub(in crate::lock) renewal: Renewal,
    /// Whether the [watchdog](super::watchdog) may extend a hash of this format. For a string, its origin decides.
    pub(in crate::lock) is_extendable: bool,
    /// The owners that the value names, whether or not their leases have ended.
    pub(in crate::lock) owners: fn(&Value) -> Owners<'_>,
    /// Gives each hold its own age, client and lease, if the key of the lock does not have them. Leaves out those whose
    /// lease has ended.
    living: for<'a> fn(Lock<'a>, Vec<Hold<'a>>) -> Vec<Hold<'a>>,
    /// Whether LOCKCHECK accepts this owner.
    is_holder: fn(Lock<'_>, &[u8]) -> bool,
    /// The fencing token of this holder.
    token: fn(Lock<'_>, &[u8]) -> Option<i64>,
    /// The other key that `is_holder` and `token` read, for the key of the lock and an owner.
    key_beside: fn(&[u8], &[u8]) -> Option<Vec<u8>>,
    /// The changes with which the library would end all holds of this owner; `None` if it has none.
    release: fn(Lock<'_>, &[u8]) -> Option<Vec<Change>>,
}

/// The name of a format in the replies of LOCKS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Kind {
    Public(LockKind),
    Other(&'static str),
    /// The type of the value stands for a format without known owners.
    TypeName,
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
        kind: Kind::TypeName,
        sharing: Sharing::Exclusive,
        content: Content::OnlyLocks,
        renewal: Renewal::ByHolder,
        is_extendable: false,
        owners: |_| Owners::new(),
        living: |_, holds| holds,
        is_holder: is_sole_owner,
        token: |lock, _| lock.keys.token(lock.item.db, lock.item.key).map(|token| token.number as i64),
        key_beside: |_, _| None,
        release: |lock, owner| is_sole_owner(lock, owner).then(|| vec![Change::DeleteLock]),
    };

    /// The format of a key with this value and origin. `None` for a large collection without a known format, and for a
    /// hash whose last owner a script has just removed.
    pub(crate) fn of(value: &Value, origin: StringOrigin) -> Option<&'static Self> {
        match value {
            Value::String(string) if string::is_counter(string, origin) => Some(&string::COUNTER),
            _ => Self::of_value(value),
        }
    }

    /// Like [`Format::of`], but takes each string for an owner.
    pub(crate) fn of_value(value: &Value) -> Option<&'static Self> {
        let known = match value {
            Value::String(_) => Some(&string::STRING),
            Value::Hash(hash) => Self::of_hash(hash),
            Value::SortedSet(set) => symfony::format_of(set),
            _ => None,
        };
        known.or_else(|| unknown::may_be_lock(value).then_some(&unknown::COLLECTION))
    }

    /// The format of a hash that can only be a lock. O(1), because each hash that gets a deadline comes here.
    pub(in crate::lock) fn of_hash(hash: &Hash) -> Option<&'static Self> {
        let mut pairs = hash.iter();
        let (owner, mode) = match (pairs.next()?, pairs.next()) {
            ((owner, _), None) => return is_redisson_owner(owner).then_some(&redisson::PLAIN),
            ((MODE, mode), Some((owner, _))) | ((owner, _), Some((MODE, mode))) => (owner, mode),
            (first, _) if group::has_pair(hash, first) => return Some(&group::GROUP),
            ((owner, _), _) => (owner, hash.get(MODE)?),
        };

        match mode.bytes(&mut IntBuffer::new()) {
            b"lock" => Some(&native::LOCK),
            b"read" if is_redisson_owner(owner) => Some(&readers::READ),
            b"read" if hash.get(owner)?.as_int() == Some(1) => Some(&readers::SHARED),
            b"write" if is_redisson_owner(owner) => Some(&redisson::WRITE),
            _ => None,
        }
    }

    /// Like [`Format::of_hash`], for any value.
    pub(in crate::lock) fn if_hash(value: &Value) -> Option<&'static Self> {
        if let Value::Hash(hash) = value { Self::of_hash(hash) } else { None }
    }

    /// The name in the replies of LOCKS.
    pub(crate) fn name(&self, value: &Value) -> &'static str {
        match self.kind {
            Kind::Public(kind) => kind.name(),
            Kind::Other(name) => name,
            Kind::TypeName => value.type_name(),
        }
    }
}

fn is_sole_owner(lock: Lock<'_>, owner: &[u8]) -> bool {
    matches!(Holder::of(lock.item.value, owner), Some(Holder::Owner | Holder::OwnerInOtherFormat))
}

/// The first owner that a value names, if it is read as a lock.
pub(crate) fn first_owner(value: &Value) -> Option<Cow<'_, [u8]>> {
    named_owners(value).into_iter().next().map(|(owner, _)| owner)
}

/// All owners that a value names, if it is read as a lock.
pub(crate) fn named_owners(value: &Value) -> Owners<'_> {
    Format::of_value(value).map_or_else(Owners::new, |format| (format.owners)(value))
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
        _ => readers::is_hold_key(key),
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
