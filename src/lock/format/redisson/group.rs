//! Redisson's `getMultiLock(group, values)`, which stores all locks of a group in one hash.
//!
//! Each lock has three fields: `<value>` has the owner, `<value>:<owner>:expire_time` the end of its lease in the Unix
//! time of its client, and `<value>:<owner>:lock_count` the number of its holds. When another owner takes over an
//! expired lock, the last two remain.
//!
//! No field says when a lock was taken. So the age of the key is that of a hold only while the group has had a single
//! owner.

use super::{is_redisson_owner, without_owner};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{Hash, Scalar, Value};
use crate::lock::format::{Change, Format, HeldLock, Hold, Kind, Lock, LockKind, Owners, Sharing};
use ahash::AHashMap;
use indexmap::IndexMap;

const LEASE_END: &[u8] = b":expire_time";
const COUNT: &[u8] = b":lock_count";
const FIELDS_PER_LOCK: usize = 3;

pub(in crate::lock) static GROUP: Format = Format {
    kind: Kind::Public(LockKind::Multi),
    sharing: Sharing::Group,
    owners,
    living,
    release,
    ..Format::SOLE_OWNER
};

/// The value of a field, if it is an owner.
fn as_owner(value: Scalar<'_>) -> Option<&[u8]> {
    match value {
        Scalar::Bytes(owner) if is_redisson_owner(owner) => Some(owner),
        _ => None,
    }
}

fn field_of(value: &[u8], owner: &[u8], suffix: &[u8]) -> Vec<u8> {
    [value, b":", owner, suffix].concat()
}

/// Whether a pair of `hash` is one of the three that a lock has.
pub(in crate::lock::format) fn has_pair(hash: &Hash, (field, value): (&[u8], Scalar<'_>)) -> bool {
    match as_owner(value) {
        Some(owner) => hash.contains(&field_of(field, owner, COUNT)),
        None => field.strip_suffix(COUNT).or_else(|| field.strip_suffix(LEASE_END)).and_then(without_owner).is_some(),
    }
}

/// Whether the removal of these fields from a hash has released a lock of a group.
#[inline]
pub(in crate::lock::format) fn is_release(fields: &[&[u8]]) -> bool {
    fields.last().is_some_and(|field| field.strip_suffix(COUNT).and_then(without_owner).is_some())
}

/// The value and the owner of each lock among the first `count` fields.
fn locks(hash: &Hash, count: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
    hash.iter().take(count).filter_map(|(value, owner)| Some((value, as_owner(owner)?)))
}

fn owners(value: &Value) -> Owners<'_> {
    let Value::Hash(hash) = value else { return Owners::new() };
    let mut counts = IndexMap::<_, i64, ahash::RandomState>::default();
    for (_, owner) in locks(hash, FIELDS_PER_LOCK * LOCK_OWNERS_MAX) {
        *counts.entry(owner).or_default() += 1;
    }
    counts.into_iter().take(LOCK_OWNERS_MAX).map(|(owner, count)| (owner.into(), count)).collect()
}

/// An owner has the longest lease of its locks.
fn living<'a>(lock: Lock<'a>, holds: Vec<Hold<'a>>) -> Vec<Hold<'a>> {
    let Value::Hash(hash) = lock.item.value else { return holds };
    let mut ends = AHashMap::<&[u8], Millis>::new();
    for (value, owner) in locks(hash, FIELDS_PER_LOCK * LOCK_OWNERS_MAX) {
        let unix_ms = hash.get(&field_of(value, owner, LEASE_END)).and_then(|end| end.as_int()).unwrap_or(0);
        let end = ends.entry(owner).or_default();
        *end = Millis(unix_ms.saturating_sub(lock.keys.wall_offset_ms())).max(*end);
    }

    // An earlier owner has either released a lock, or left fields behind.
    let had_release = lock.keys.note(lock.item.db, lock.item.key).is_some_and(|note| note.has_lost_a_holder);
    let with_own_lease = |hold: Hold<'a>| {
        let end = *ends.get(&*hold.owner).filter(|end| **end >= lock.now)?;
        let deadline = Deadline { at: end.min(lock.item.deadline.at), wall: false };
        let is_exact = !had_release && hash.len() == FIELDS_PER_LOCK * hold.count as usize;
        Some(Hold { item: HeldLock { deadline, ..lock.item }, is_exact, ..hold })
    };
    holds.into_iter().filter_map(with_own_lease).collect()
}

/// O(size of the group).
fn release(lock: Lock<'_>, owner: &[u8]) -> Option<Vec<Change>> {
    let Value::Hash(hash) = lock.item.value else { return None };
    let values = locks(hash, hash.len()).filter(|(_, holder)| *holder == owner).map(|(value, _)| value);
    let fields = values.flat_map(|it| [it.to_vec(), field_of(it, owner, LEASE_END), field_of(it, owner, COUNT)]);
    let fields: Vec<_> = fields.filter(|field| hash.contains(field)).collect();

    match fields.len() {
        0 => None,
        count if count == hash.len() => Some(vec![Change::DeleteLock]),
        _ => Some(vec![Change::RemoveFields(fields), Change::Wake]),
    }
}
