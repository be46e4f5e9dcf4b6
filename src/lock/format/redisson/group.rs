//! Redisson's `getMultiLock(group, values)`, which stores all locks of a group in one hash.
//!
//! Each lock has three fields: `<value>` has the owner, `<value>:<owner>:expire_time` the end of its lease in the Unix
//! time of its client, and `<value>:<owner>:lock_count` the number of its holds. When another owner takes over an
//! expired lock, the last two remain.
//!
//! No field says when a lock was taken. So the age of the key is that of a hold only while the group has had a single
//! owner.

use super::{Kind, Request, is_redisson_owner, without_owner};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{Hash, Scalar, Value};
use crate::lock::format::{Change, Format, Hold, Lock, Owners, Sharing};
use crate::protocol::request::Argv;
use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;

const LEASE_END: &[u8] = b":expire_time";
const COUNT: &[u8] = b":lock_count";
pub(in crate::lock::format) const FIELDS_PER_LOCK: usize = 3;

pub(in crate::lock::format) static GROUP: Format = Format {
    kind: Some("redisson-multi"),
    sharing: Sharing::Group,
    needs_deadline: false,
    has_deadline_in_value: true,
    owners,
    count_of,
    living: Some(living),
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

/// A run of a script that takes some locks of a group. Its refusal reads no lease, so only its arguments show it.
#[derive(Clone, Copy)]
pub(in crate::lock) struct Attempt<'a> {
    pub(in crate::lock) owner: &'a [u8],
    values: Argv<'a>,
}

impl<'a> Attempt<'a> {
    /// `None` for other requests.
    #[inline]
    pub(in crate::lock) fn of(request: Request<'a>) -> Option<Self> {
        let Kind::Group(values) = request.kind else { return None };
        Some(Self { owner: request.owner, values })
    }

    /// Each script that writes asks this, so the owner is only sought if the keys and arguments can fit.
    #[inline]
    pub(in crate::lock) fn of_script(keys: Argv<'a>, args: Argv<'a>) -> Option<Self> {
        if keys.len() == 1 && args.len() > 3 { Self::of(Request::of(keys, args)?) } else { None }
    }

    /// The Unix time until which other owners hold any of these locks; `None` if they hold none.
    pub(in crate::lock) fn blocked_until(self, group: &Value) -> Option<i64> {
        let Value::Hash(hash) = group else { return None };
        let lease_end = |value: &&[u8]| {
            let holder = as_owner(hash.get(value)?).filter(|holder| *holder != self.owner)?;
            hash.get(&field_of(value, holder, LEASE_END))?.as_int()
        };
        self.values.iter().filter_map(lease_end).max()
    }

    /// Whether the owner now holds these locks for the first time.
    pub(in crate::lock) fn has_entered(self, group: &Value) -> bool {
        let count = field_of(self.values[0], self.owner, COUNT);
        matches!(group, Value::Hash(hash) if hash.get(&count).and_then(|count| count.as_int()) == Some(1))
    }
}

/// The value and the owner of each lock among these fields.
fn locks<'a>(fields: impl Iterator<Item = (&'a [u8], Scalar<'a>)>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
    fields.filter_map(|(value, owner)| Some((value, as_owner(owner)?)))
}

/// Skips locks rather than owners. So an owner of many locks can be on two pages.
fn owners(value: &Value, skipped: usize) -> Owners<'_> {
    let Value::Hash(hash) = value else { return Owners::new() };
    let fields = hash.iter().skip(skipped.saturating_mul(FIELDS_PER_LOCK)).take(FIELDS_PER_LOCK * LOCK_OWNERS_MAX);
    let mut counts = IndexMap::<_, i64, ahash::RandomState>::default();
    for (_, owner) in locks(fields) {
        *counts.entry(owner).or_default() += 1;
    }
    counts.into_iter().map(|(owner, count)| (owner.into(), count)).collect()
}

/// O(size of the group), like the next two.
fn count_of(value: &Value, owner: &[u8]) -> Option<i64> {
    let Value::Hash(hash) = value else { return None };
    Some(locks(hash.iter()).filter(|(_, holder)| *holder == owner).count() as i64).filter(|count| *count > 0)
}

/// An owner has the longest lease of its locks.
fn living<'a>(lock: Lock<'a>, holds: Vec<Hold<'a>>) -> Vec<Hold<'a>> {
    let Value::Hash(hash) = lock.item.value else { return holds };
    let owners: AHashSet<&[u8]> = holds.iter().map(|hold| &*hold.owner).collect();
    let mut ends = AHashMap::<&[u8], i64>::new();
    for (value, owner) in locks(hash.iter()).filter(|(_, owner)| owners.contains(owner)) {
        let unix_ms = hash.get(&field_of(value, owner, LEASE_END)).and_then(|end| end.as_int()).unwrap_or(0);
        let end = ends.entry(owner).or_default();
        *end = unix_ms.max(*end);
    }

    // An earlier owner has either released a lock, or left fields behind.
    let had_release = lock.keys.note(lock.item.db, lock.item.key).is_some_and(|note| note.has_lost_a_holder);
    let with_own_lease = |hold: Hold<'a>| {
        let is_exact = !had_release && hash.len() == FIELDS_PER_LOCK * hold.count as usize;
        Some(Hold { item: lock.until_unix_ms(*ends.get(&*hold.owner)?)?, is_exact, ..hold })
    };
    holds.into_iter().filter_map(with_own_lease).collect()
}

fn release(lock: Lock<'_>, owner: &[u8]) -> Vec<Change> {
    let Value::Hash(hash) = lock.item.value else { return Vec::new() };
    let values = locks(hash.iter()).filter(|(_, holder)| *holder == owner).map(|(value, _)| value);
    let fields = values.flat_map(|it| [it.to_vec(), field_of(it, owner, LEASE_END), field_of(it, owner, COUNT)]);
    let fields: Vec<_> = fields.filter(|field| hash.contains(field)).collect();

    if fields.len() == hash.len() { vec![Change::DeleteLock] } else { vec![Change::RemoveFields(fields), Change::Wake] }
}
