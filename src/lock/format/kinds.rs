//! The formats as the public interface of the crate names them.

use super::{Format, Kind};
use crate::base::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::data_types::value::Value;
use crate::lock::{LockNames, Shape, shorten_owner};

/// The format of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockKind {
    /// Taken by LOCK.
    Lock,
    /// Redisson's plain, fair or fenced lock.
    Redisson,
    /// Redisson's read lock, which several owners can share.
    Read,
    /// Redisson's write lock.
    Write,
    /// A string.
    String,
    /// Taken by LOCK .. SHARED. Redisson's readers may hold it, too.
    Shared,
    /// The locks of a group of Redisson's `getMultiLock(group, values)`.
    Multi,
}

impl LockKind {
    /// The name in the replies of LOCKS.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Redisson => "redisson",
            Self::Read => "redisson-read",
            Self::Write => "redisson-write",
            Self::String => "string",
            Self::Shared => "shared",
            Self::Multi => "redisson-multi",
        }
    }
}

/// The owners that hold a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holders {
    /// The format of the lock.
    pub(crate) kind: LockKind,
    /// The owner. If several owners share a read lock, the first one.
    pub(crate) owner: Vec<u8>,
    /// The number of owners.
    pub(crate) owner_count: usize,
    /// The number of times that the owners hold the lock, added up: an owner can take Redisson's locks several times.
    pub(crate) hold_count: i64,
}

/// Whether `value` under `key`, which must have a deadline, is a lock if it is unknown which command created it. O(1).
pub(crate) fn is_lock(key: &[u8], value: &Value, names: &LockNames) -> bool {
    match value {
        Value::String(value) => value.len() <= STRING_LOCK_OWNER_BYTES_MAX && names.may_be_lock(key, Shape::Token),
        Value::Hash(hash) => Format::of_hash(hash).is_some(),
        _ => false,
    }
}

/// The owners that hold the lock `key`; `None` if [`is_lock`] is false. Counts at most 1,000 owners.
pub(crate) fn holders(key: &[u8], value: &Value, names: &LockNames) -> Option<Holders> {
    let format = Format::of_value(value).filter(|_| is_lock(key, value, names))?;
    let Kind::Public(kind) = format.kind else { return None };
    let owners = (format.owners)(value);

    let hold_count = owners.iter().map(|(_, count)| *count).fold(0, i64::saturating_add);
    Some(Holders { kind, owner: shorten_owner(&owners.first()?.0), owner_count: owners.len(), hold_count })
}
