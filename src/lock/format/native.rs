//! The lock of LOCK: the hash `{owner: 1, mode: lock}` with a deadline, and nothing else.
//!
//! Redisson stores its locks as such hashes too, so the two exclude each other. Because of the mode, Redisson does not
//! take this one for a read or write lock. LOCK .. SHARED has the format of Redisson's [readers](super::readers).

use super::{Format, Owners};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{Hash, Scalar, Value};

/// The field that is no owner.
pub(in crate::lock) const MODE: &[u8] = b"mode";

/// The value of that field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Lock,
    Read,
    Write,
}

impl Mode {
    #[inline]
    pub(super) fn parse(value: Scalar<'_>) -> Option<Self> {
        match value {
            Scalar::Bytes(b"lock") => Some(Self::Lock),
            Scalar::Bytes(b"read") => Some(Self::Read),
            Scalar::Bytes(b"write") => Some(Self::Write),
            _ => None,
        }
    }
}

pub(super) static LOCK: Format = Format { kind: Some("lock"), ..HASH_OF_OWNERS };

/// What the formats have in common whose fields are owners.
pub(super) const HASH_OF_OWNERS: Format =
    Format { owners: owners_in_fields, count_of: count_in_field, ..Format::SOLE_OWNER };

/// The owners in the hash of a lock, each with the number of times that it holds the lock.
pub(crate) fn owners(hash: &Hash) -> impl Iterator<Item = (&[u8], i64)> {
    hash.iter().filter(|(field, _)| *field != MODE).map(|(owner, count)| (owner, count.as_int().unwrap_or(0)))
}

fn owners_in_fields(value: &Value, skipped: usize) -> Owners<'_> {
    let Value::Hash(hash) = value else { return Owners::new() };
    owners(hash).skip(skipped).take(LOCK_OWNERS_MAX).map(|(owner, count)| (owner.into(), count)).collect()
}

pub(super) fn count_in_field(value: &Value, owner: &[u8]) -> Option<i64> {
    let Value::Hash(hash) = value else { return None };
    hash.get(owner).filter(|_| owner != MODE).map(|count| count.as_int().unwrap_or(0))
}

/// Whether LOCK has stored a hash in which [`Mode::Lock`] stands beside an owner with this `count`. The deadline of a
/// field could end a hold before its lease.
#[inline]
pub(super) fn is_lock(hash: &Hash, count: Scalar<'_>) -> bool {
    count.as_int() == Some(1) && hash.len() == 2 && !hash.has_deadlines()
}

/// The owner of a value in the format [`LOCK`]; `None` for other values.
#[inline]
pub(crate) fn exclusive_owner(value: &Value) -> Option<&[u8]> {
    let Value::Hash(hash) = value else { return None };
    let mut pairs = hash.iter();
    let (((owner, count), (MODE, mode)) | ((MODE, mode), (owner, count))) = (pairs.next()?, pairs.next()?) else {
        return None;
    };
    (Mode::parse(mode) == Some(Mode::Lock) && is_lock(hash, count)).then_some(owner)
}

/// Whether a value has the [`fields`] of `owner`, and possibly others. Data can have them too.
pub(crate) fn has_fields_of(value: &Value, owner: &[u8]) -> bool {
    let Value::Hash(hash) = value else { return false };
    count_in_field(value, owner).is_some()
        && hash.get(MODE).and_then(Mode::parse) == Some(Mode::Lock)
        && !hash.has_deadlines()
}

/// Whether an owner of LOCK can have this name: it is not empty, and not the name of the other field of the hash.
pub(crate) fn is_valid_owner(owner: &[u8]) -> bool {
    !owner.is_empty() && owner != MODE
}

/// The fields and values of the hash that LOCK stores for `owner`.
pub(crate) fn fields(owner: &[u8]) -> [[&[u8]; 2]; 2] {
    [[owner, b"1"], [MODE, b"lock"]]
}
