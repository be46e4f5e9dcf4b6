//! The lock of LOCK: the hash `{owner: 1, mode: lock}` with a deadline.
//!
//! Redisson stores its locks as such hashes too, so the two exclude each other. Because of the mode, Redisson does not
//! take this one for a read or write lock. LOCK .. SHARED has the format of Redisson's [readers](super::readers).

use super::{Format, Kind, Lock, LockKind, Owners};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{Hash, IntBuffer, Value};

/// The field that is no owner.
pub(in crate::lock) const MODE: &[u8] = b"mode";

pub(super) static LOCK: Format = Format { kind: Kind::Public(LockKind::Lock), ..HASH_OF_OWNERS };

/// What the formats have in common whose fields are owners.
pub(super) const HASH_OF_OWNERS: Format =
    Format { owners: owners_in_fields, is_holder: has_field, ..Format::SOLE_OWNER };

/// The owners in the hash of a lock, each with the number of times that it holds the lock.
pub(crate) fn owners(hash: &Hash) -> impl Iterator<Item = (&[u8], i64)> {
    hash.iter().filter(|(field, _)| *field != MODE).map(|(owner, count)| (owner, count.as_int().unwrap_or(0)))
}

fn owners_in_fields(value: &Value) -> Owners<'_> {
    let Value::Hash(hash) = value else { return Owners::new() };
    owners(hash).take(LOCK_OWNERS_MAX).map(|(owner, count)| (owner.into(), count)).collect()
}

pub(super) fn has_field(lock: Lock<'_>, owner: &[u8]) -> bool {
    matches!(lock.item.value, Value::Hash(hash) if hash.contains(owner))
}

/// The holder of a lock, seen from one owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The lock is free: the key is missing.
    None,
    /// This owner, which took the lock with LOCK.
    Owner,
    /// This owner, which took the lock with Redisson or SET NX.
    OwnerInOtherFormat,
    /// Another owner, or several.
    OtherOwner,
}

/// Whether an owner can have this name: it is not empty, and not the name of the other field of the hash.
pub(crate) fn is_valid_owner(owner: &[u8]) -> bool {
    !owner.is_empty() && owner != MODE
}

impl Holder {
    /// Compares the holder of a key that has `value` and a deadline with `owner`; `None` if the value is data.
    pub(crate) fn of(value: &Value, owner: &[u8]) -> Option<Self> {
        Some(match value {
            // The deadline of a field could end a hold before its lease.
            Value::Hash(hash) if hash.contains(owner) && !hash.has_deadlines() => match hash.get(MODE) {
                Some(mode) if mode.bytes(&mut IntBuffer::new()) == b"lock" => Self::Owner,
                // A read lock may have several owners.
                _ if hash.iter().all(|(field, _)| field == owner || field == MODE) => Self::OwnerInOtherFormat,
                _ => Self::OtherOwner,
            },
            Value::String(string) if string.scalar() == *owner => Self::OwnerInOtherFormat,
            Value::Hash(_) | Value::String(_) => Self::OtherOwner,
            _ => return None,
        })
    }
}

/// The fields and values of the hash that LOCK stores for `owner`.
pub(crate) fn fields(owner: &[u8]) -> [[&[u8]; 2]; 2] {
    [[owner, b"1"], [MODE, b"lock"]]
}
