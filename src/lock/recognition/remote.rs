//! Recognizes the locks of another server, of which a tool sees only the keys, their values and the requests.

use crate::data_types::value::Value;
use crate::lock::belongs_to_lock;
use crate::lock::format::hold_key::{is_nth_hold_key, redisson_locks_of};
use crate::lock::format::native::MODE;
use crate::lock::format::redisson::{UNLOCK_LATCH_PREFIX, is_redisson_owner, redisson_keys};
use crate::lock::format::{Content, Format};
use crate::protocol::request::Argv;

/// Each hash that is a lock of a library has a field that matches this pattern.
pub(crate) const LIBRARY_FIELD: &[u8] = b"*????????-????-????-????-????????????:*";
/// Each hash that is a lock of LOCK has this field.
pub(crate) const NATIVE_FIELD: &[u8] = MODE;

/// Whether a key with this value is a lock, whatever its name.
pub(crate) fn is_lock_value(value: &Value, has_deadline: bool) -> bool {
    Format::of_known_value(value)
        .is_some_and(|it| it.content == Content::OnlyLocks && (has_deadline || !it.needs_deadline))
}

/// Whether a key with a deadline and this value is a lock of LOCK.
pub(crate) fn is_native_lock(value: &Value) -> bool {
    Format::if_hash(value).is_some_and(|format| matches!(format.name(value), "lock" | "shared"))
}

/// The locks to which a key may [belong](belongs_to_lock). Its name does not tell the locks `a` and `{a}` apart.
pub(crate) fn locks_of_helper(key: &[u8]) -> Vec<&[u8]> {
    if is_nth_hold_key(key) {
        return redisson_locks_of(key).collect();
    }
    let Some(start) = memchr::memchr(b':', key).filter(|_| belongs_to_lock(key)) else { return Vec::new() };
    // The result of a release also has the id of its request.
    let end = memchr::memrchr(b':', key).filter(|end| *end > start && key.starts_with(UNLOCK_LATCH_PREFIX));
    redisson_keys(&key[start + 1..end.unwrap_or(key.len())]).collect()
}

/// Whether a request has an owner of a lock among its arguments, as far as the form of an owner shows that.
pub(crate) fn names_owner(argv: Argv<'_>) -> bool {
    argv.iter().any(|word| is_redisson_owner(word))
}

/// Whether this is the script with which Redisson finds out whether a server is a cluster. Its keys do not exist.
pub(crate) fn is_probe(argv: Argv<'_>) -> bool {
    matches!(argv, [_, _, b"2", b"test1", b"test2"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helper_key_names_its_lock() {
        for (key, locks) in [
            ("redisson_lock_token:{orders:1}", &["orders:1", "{orders:1}"][..]),
            ("redisson_lock_queue:shop{a}:1", &["shop{a}:1"]),
            ("redisson_unlock_latch:{orders:1}:5f1c", &["orders:1", "{orders:1}"]),
            ("{doc}:0b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:7:rwlock_timeout:2", &["doc", "{doc}"]),
            ("redisson_unlock_latch:", &[]),
            ("cache:{orders:1}", &[]),
        ] {
            assert_eq!(locks_of_helper(key.as_bytes()), Vec::from_iter(locks.iter().map(|it| it.as_bytes())), "{key}");
        }
    }
}
