//! The conventions of Symfony's `RedisStore`, since version 5.2.
//!
//! A lock is a sorted set of its owners, each with the end of its lease in Unix time. An exclusive lock also has the
//! member `__write__`. Without it, the set looks like any set of digests.

use crate::data_types::value::SortedSet;
use crate::protocol::request::Argv;

const EXCLUSIVE_MARK: &[u8] = b"__write__";

/// Releases the hold of the owner `ARGV[1]` on the lock `KEYS[1]`, and replies as UNLOCK.
pub(crate) const RELEASE_SCRIPT: &[u8] =
    b"if redis.call('ZREM', KEYS[1], ARGV[1]) == 0 then return 0 end redis.call('ZREM', KEYS[1], '__write__') return 1";

/// An owner is 32 random bytes in Base64.
pub(crate) fn is_owner(name: &[u8]) -> bool {
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    name.len() == 44 && name.strip_suffix(b"=").is_some_and(|digits| digits.iter().all(is_digit))
}

/// Whether the set is a lock, whatever its key.
pub(in crate::lock) fn is_exclusive_lock(set: &SortedSet) -> bool {
    set.len() == 2 && set.contains(EXCLUSIVE_MARK)
}

/// Whether a set that counts as a lock is one of Symfony. O(1).
pub(crate) fn has_format(set: &SortedSet) -> bool {
    is_exclusive_lock(set) || owners(set).next().is_some_and(is_owner)
}

/// The owners, those whose lease ends last first. Symfony removes an expired reader only at the next attempt.
pub(in crate::lock) fn owners(set: &SortedSet) -> impl Iterator<Item = &[u8]> {
    set.iter().rev().map(|(member, _)| member).filter(|member| *member != EXCLUSIVE_MARK)
}

/// The key and the owner, if these keys and arguments are those of a script that takes a lock.
#[inline]
pub(crate) fn attempt<'a>(keys: Argv<'a>, args: Argv<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let (&[key], &[_now, owner, _lease_ms]) = (keys, args) else { return None };
    is_owner(owner).then_some((key, owner))
}
