//! What a lock looks like as a key with its value, for LOCK and for all client libraries.
//!
//! - Redisson stores a hash. It maps each owner, `<UUID>:<thread>`, to the number of times that the owner holds the
//!   lock. A read-write lock also has the field `mode`, and the owner of a write lock ends in `:write`.
//! - Redisson's `getMultiLock(group, values)` stores all locks of a group in one hash. It maps each value to its owner,
//!   and has the fields `<value>:<owner>:expire_time` and `<value>:<owner>:lock_count`.
//! - LOCK stores the hash `{owner: 1, mode: lock}`. So LOCK and Redisson exclude each other, and because of the mode,
//!   Redisson does not take it for a read or write lock.
//! - Most other libraries store a string with the name of the owner (`names.rs`).
//!
//! Only a key with a deadline, or a string that `SET .. NX` created, can be a lock. The caller checks that.

use super::NAME_BYTES_MAX;
use super::libraries::redisson::{as_redisson_owner, is_of_multi_lock, is_redisson_owner};
use super::names::{LockNames, Shape};
use super::view::stats::naming::readable;
use crate::base::limits::{LOCK_OWNERS_MAX, SHOWN_NAME_BYTES_MAX, STRING_LOCK_OWNER_BYTES_MAX};
use crate::data_types::value::{Hash, IntBuffer, Scalar, Value};
use indexmap::IndexMap;

pub(super) const MODE: &[u8] = b"mode";

/// The part of an owner that reports show.
pub fn shorten_owner(owner: &[u8]) -> Vec<u8> {
    owner[..owner.len().min(NAME_BYTES_MAX)].to_vec()
}

/// A key, an owner or the name of a client for a line of the log: cut, and in quotes. Printable characters of valid
/// UTF-8 stay as they are, so that a search for the name finds the line.
pub(crate) fn quoted(name: &[u8]) -> String {
    let name = readable(name);
    let chunks = name[..name.len().min(SHOWN_NAME_BYTES_MAX)].utf8_chunks().map(|chunk| match chunk.valid() {
        text if text.is_ascii() => format!("{}{}", text.as_bytes().escape_ascii(), chunk.invalid().escape_ascii()),
        text => format!("{}{}", text.escape_debug(), chunk.invalid().escape_ascii()),
    });
    format!("\"{}\"", chunks.collect::<String>())
}

/// The format of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockKind {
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
    pub fn name(self) -> &'static str {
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
pub struct Holders {
    /// The format of the lock.
    pub kind: LockKind,
    /// The owner. If several owners share a read lock, the first one.
    pub owner: Vec<u8>,
    /// The number of owners.
    pub owner_count: usize,
    /// The number of times that the owners hold the lock, added up: an owner can take Redisson's locks several times.
    pub hold_count: i64,
}

/// Whether `value` under `key`, which must have a deadline, is a lock if it is unknown which command created it. O(1).
pub fn is_lock(key: &[u8], value: &Value, names: &LockNames) -> bool {
    match value {
        Value::String(value) => value.len() <= STRING_LOCK_OWNER_BYTES_MAX && names.may_be_lock(key, Shape::Token),
        Value::Hash(hash) => kind_of(hash).is_some(),
        _ => false,
    }
}

/// The owners that hold the lock `key`; `None` if [`is_lock`] is false. Counts at most 1,000 owners.
pub fn holders(key: &[u8], value: &Value, names: &LockNames) -> Option<Holders> {
    let (kind, owners) = is_lock(key, value, names).then(|| owners_of(value))??;
    let (owner_count, hold_count) = (owners.len(), owners.iter().map(|(_, holds)| *holds).fold(0, i64::saturating_add));
    Some(Holders { kind, owner: owners.into_iter().next()?.0, owner_count, hold_count })
}

/// Shortened owners, each with the number of times that it holds a lock.
pub(crate) type Owners = Vec<(Vec<u8>, i64)>;

/// The format of a lock and its first 1,000 owners. Each string has the format of a lock.
pub(super) fn owners_of(value: &Value) -> Option<(LockKind, Owners)> {
    let hash = match value {
        Value::String(owner) => {
            return Some((LockKind::String, vec![(shorten_owner(owner.bytes(&mut IntBuffer::new())), 1)]));
        }
        Value::Hash(hash) => hash,
        _ => return None,
    };
    let kind = kind_of(hash)?;
    if kind == LockKind::Multi {
        let mut owners = IndexMap::<_, i64, ahash::RandomState>::default();
        for owner in hash.iter().take(3 * LOCK_OWNERS_MAX).filter_map(|(_, value)| as_redisson_owner(value)) {
            *owners.entry(owner).or_default() += 1;
        }
        let owners = owners.into_iter().take(LOCK_OWNERS_MAX);
        return Some((kind, owners.map(|(owner, holds)| (shorten_owner(owner), holds)).collect()));
    }
    let owners = hash.iter().filter(|(field, _)| *field != MODE).take(LOCK_OWNERS_MAX);
    Some((kind, owners.map(|(owner, holds)| (shorten_owner(owner), holds.as_int().unwrap_or(0))).collect()))
}

/// The owner of a string, of an exclusive lock of LOCK, or of Redisson's plain lock; and whether it has counted its
/// holds down to 0, as Redisson does before it deletes the key. Much cheaper than [`owners_of`].
#[inline]
pub(crate) fn sole_owner(value: &Value) -> Option<(Scalar<'_>, bool)> {
    match value {
        Value::String(owner) => Some((owner.scalar(), false)),
        Value::Hash(hash) => match hash.nth(0)? {
            (owner, Scalar::Int(holds @ 0..=1)) => Some((Scalar::Bytes(owner), holds == 0)),
            _ => None,
        },
        _ => None,
    }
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

/// The format of a lock that is stored as a hash; `None` if the hash is not a lock.
pub(crate) fn kind_of(hash: &Hash) -> Option<LockKind> {
    let mut pairs = hash.iter();
    let (owner, mode) = match (pairs.next()?, pairs.next()) {
        ((owner, _), None) => return is_redisson_owner(owner).then_some(LockKind::Redisson),
        ((MODE, mode), Some((owner, _))) | ((owner, _), Some((MODE, mode))) => (owner, mode),
        (first, _) if is_of_multi_lock(hash, first) => return Some(LockKind::Multi),
        ((owner, _), _) => (owner, hash.get(MODE)?),
    };
    match mode.bytes(&mut IntBuffer::new()) {
        b"lock" => Some(LockKind::Lock),
        b"read" if is_redisson_owner(owner) => Some(LockKind::Read),
        b"read" if hash.get(owner)?.as_int() == Some(1) => Some(LockKind::Shared),
        b"write" if is_redisson_owner(owner) => Some(LockKind::Write),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_types::value::{EncodingLimits, StringValue};

    const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

    fn hash(pairs: &[(&str, &str)]) -> Value {
        let mut hash = Hash::new();
        for (field, value) in pairs {
            hash.insert(field.as_bytes(), value.as_bytes(), &EncodingLimits::default());
        }
        Value::Hash(hash)
    }

    fn kind(key: &str, value: &Value) -> Option<&'static str> {
        let names = LockNames::new(b"*lock*  mutex:* *\\**");
        let found = holders(key.as_bytes(), value, &names);
        assert_eq!(found.is_some(), is_lock(key.as_bytes(), value, &names));
        found.map(|found| found.kind.name())
    }

    #[test]
    fn owner_and_mode_decide_whether_a_hash_is_a_lock() {
        let write = format!("{OWNER}:write");
        assert_eq!(kind("k", &hash(&[(OWNER, "2")])), Some("redisson"));
        assert_eq!(kind("k", &hash(&[("mode", "read"), (OWNER, "1")])), Some("redisson-read"));
        assert_eq!(kind("k", &hash(&[("mode", "write"), (&write, "1")])), Some("redisson-write"));
        assert_eq!(kind("k", &hash(&[("worker 7", "1"), ("mode", "lock")])), Some("lock"));
        assert_eq!(kind("k", &hash(&[(&OWNER.replace(":47", ":-5"), "1")])), Some("redisson"));
        let (expires, count) = (format!("v:{OWNER}:expire_time"), format!("v:{OWNER}:lock_count"));
        let mut group = [("v", OWNER), (&expires, "1700000030000"), (&count, "1")];
        for _ in 0..group.len() {
            group.rotate_left(1);
            assert_eq!(kind("k", &hash(&group)), Some("redisson-multi"), "{group:?}");
        }
        assert_eq!(kind("k", &hash(&[("author", OWNER), ("a:lock_count", "1")])), None);
        for data in [&[("visits", "3")][..], &[("mode", "read"), ("visits", "3")], &[("mode", "read")], &[]] {
            assert_eq!(kind("lock", &hash(data)), None, "{data:?}");
        }
    }

    #[test]
    fn owners_of_a_huge_lock_are_not_all_counted() {
        let mut lock = Hash::new();
        lock.insert(MODE, b"lock", &EncodingLimits::default());
        for owner in 0..2 * LOCK_OWNERS_MAX {
            lock.insert(owner.to_string().as_bytes(), b"1", &EncodingLimits::default());
        }
        let found = holders(b"k", &Value::Hash(lock), &LockNames::default()).expect("a lock");
        assert_eq!((found.owner_count, found.hold_count), (LOCK_OWNERS_MAX, LOCK_OWNERS_MAX as i64));
    }

    #[test]
    fn name_decides_whether_a_string_is_a_lock() {
        let value = Value::String(StringValue::new(b"token"));
        assert_eq!(kind("my-lock-1", &value), Some("string"));
        assert_eq!(kind("OrderLOCK", &value), Some("string"));
        assert_eq!(kind("Mutex:1", &value), Some("string"));
        assert_eq!(kind("a*b", &value), Some("string"));
        assert_eq!(
            kind("blockchain", &Value::String(StringValue::new(&[b'x'; STRING_LOCK_OWNER_BYTES_MAX + 1]))),
            None
        );
        for name in [
            "session:1",
            "redisson_unlock_latch:{a}:0",
            "{lock}:5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1:rwlock_timeout:1",
        ] {
            assert_eq!(kind(name, &value), None, "{name}");
        }
    }

    #[test]
    fn the_log_escapes_only_what_cannot_be_read() {
        assert_eq!(quoted("订单:42 ठीक".as_bytes()), "\"订单:42 ठीक\"");
        assert_eq!(quoted(b"a\"\n\x01\xff"), r#""a\"\n\x01\xff""#);
        assert_eq!(quoted(b"\xac\xed\x00\x05t\x00\x03a:1"), r#""a:1 (Java-serialized)""#);
        assert_eq!(quoted("é\n\u{202e}".as_bytes()), r#""é\n\u{202e}""#);
    }

    #[test]
    fn holds_of_all_readers_are_added() {
        let other = OWNER.replace("47", "48");
        let value = hash(&[("mode", "read"), (OWNER, "2"), (&other, "1")]);
        let found = holders(b"k", &value, &LockNames::default()).expect("a read lock");
        assert_eq!((found.owner, found.owner_count, found.hold_count), (OWNER.as_bytes().to_vec(), 2, 3));
    }
}
