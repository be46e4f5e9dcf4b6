//! The lock of Symfony's `RedisStore`, since version 5.2.
//!
//! A lock is a sorted set of its owners, each with the end of its lease in Unix milliseconds. An exclusive lock also
//! has the member `__write__`. Without it, the set looks like any set of digests.

use super::{Change, Content, Format, Hold, Lock, Owners, Sharing};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{SortedSet, Value};
use crate::protocol::request::Argv;

const EXCLUSIVE_MARK: &[u8] = b"__write__";

static EXCLUSIVE: Format = COMMON;
static READERS: Format = Format {
    sharing: Sharing::Readers,
    content: Content::MaybeCollection,
    living: Some(|lock, holds| holds.into_iter().filter_map(|hold| lease_of_reader(lock, hold)).collect()),
    release: |lock, owner| vec![Change::RemoveMember { key: lock.item.key.to_vec(), member: owner.to_vec() }],
    ..COMMON
};

const COMMON: Format = Format {
    kind: Some("symfony"),
    has_deadline_in_value: true,
    owners,
    count_of: |value, owner| lease_end(value, owner).map(|_| 1),
    ..Format::SOLE_OWNER
};

/// An owner is 32 random bytes in Base64.
pub(super) fn is_owner(name: &[u8]) -> bool {
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    name.len() == 44 && name.strip_suffix(b"=").is_some_and(|digits| digits.iter().all(is_digit))
}

/// O(1).
pub(in crate::lock) fn format_of(set: &SortedSet) -> Option<&'static Format> {
    if set.len() == 2 && set.contains(EXCLUSIVE_MARK) {
        return Some(&EXCLUSIVE);
    }
    members(set).next().is_some_and(is_owner).then_some(&READERS)
}

/// Those whose lease ends last come first. Symfony removes an expired reader only at the next attempt.
fn members(set: &SortedSet) -> impl Iterator<Item = &[u8]> {
    set.iter().rev().map(|(member, _)| member).filter(|member| *member != EXCLUSIVE_MARK)
}

fn owners(value: &Value, skipped: usize) -> Owners<'_> {
    let Value::SortedSet(set) = value else { return Owners::new() };
    members(set).skip(skipped).take(LOCK_OWNERS_MAX).map(|owner| (owner.into(), 1)).collect()
}

/// In Unix time.
fn lease_end(value: &Value, owner: &[u8]) -> Option<i64> {
    let Value::SortedSet(set) = value else { return None };
    set.score(owner).filter(|_| owner != EXCLUSIVE_MARK).map(|unix_ms| unix_ms as i64)
}

fn lease_of_reader<'a>(lock: Lock<'a>, hold: Hold<'a>) -> Option<Hold<'a>> {
    let item = lock.until_unix_ms(lease_end(lock.item.value, &hold.owner)?)?;
    Some(Hold { item, ..hold })
}

/// The key and the owner, if these keys and arguments are those of a script that takes a lock.
#[inline]
pub(in crate::lock) fn attempt<'a>(keys: Argv<'a>, args: Argv<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let (&[key], &[_now, owner, _lease_ms]) = (keys, args) else { return None };
    is_owner(owner).then_some((key, owner))
}
