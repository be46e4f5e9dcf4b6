//! The lock of Symfony's `RedisStore`, since version 5.2.
//!
//! A lock is a sorted set of its owners, each with the end of its lease in Unix time. An exclusive lock also has the
//! member `__write__`. Without it, the set looks like any set of digests.

use super::{Content, Format, Kind, Owners, Sharing};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{SortedSet, Value};
use crate::protocol::request::Argv;

const EXCLUSIVE_MARK: &[u8] = b"__write__";

/// Releases the hold of the owner `ARGV[1]` on the lock `KEYS[1]`, and replies as UNLOCK. Operators have the
/// permissions for this script, and may lack that for UNLOCK.
pub(crate) const RELEASE_SCRIPT: &[u8] =
    b"if redis.call('ZREM', KEYS[1], ARGV[1]) == 0 then return 0 end redis.call('ZREM', KEYS[1], '__write__') return 1";

const COMMON: Format = Format { kind: Kind::Other("symfony"), owners, ..Format::SOLE_OWNER };

pub(super) static EXCLUSIVE: Format = COMMON;
static READERS: Format = Format { sharing: Sharing::Readers, content: Content::MaybeCollection, ..COMMON };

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

fn owners(value: &Value) -> Owners<'_> {
    let Value::SortedSet(set) = value else { return Owners::new() };
    members(set).take(LOCK_OWNERS_MAX).map(|owner| (owner.into(), 1)).collect()
}

/// The key and the owner, if these keys and arguments are those of a script that takes a lock.
#[inline]
pub(in crate::lock) fn attempt<'a>(keys: Argv<'a>, args: Argv<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let (&[key], &[_now, owner, _lease_ms]) = (keys, args) else { return None };
    is_owner(owner).then_some((key, owner))
}
