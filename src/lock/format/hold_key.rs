//! The names of *hold keys*, which store the lease of one [reader](super::readers).
//!
//! The reader `owner` of the lock `doc` has the hold key `{doc}:owner:rwlock_timeout:1`. There are two writers:
//!
//! | | value | token | further hold keys |
//! |---|---|---|---|
//! | LOCK .. SHARED | the key of the lock | yes | none |
//! | Redisson | `1` | no | one for each reentry, with the numbers 2, 3 and so on |

use super::Keys;
use super::redisson::{key_of_name, redisson_keys, without_owner};
use crate::data_types::value::{IntBuffer, Value};

const INFIX: &[u8] = b":rwlock_timeout:";
const SUFFIX: &[u8] = b":rwlock_timeout:1";

/// How all hold keys of the lock `key` begin. It has the cluster slot of `key`.
fn prefix(key: &[u8]) -> [&[u8]; 3] {
    if key.contains(&b'{') { [b"", key, b":"] } else { [b"{", key, b"}:"] }
}

/// The first hold key of `owner` for the lock `key`.
pub(crate) fn hold_key(key: &[u8], owner: &[u8]) -> Vec<u8> {
    let [open, key, close] = prefix(key);
    [open, key, close, owner, SUFFIX].concat()
}

/// The hold key for the `nth` time that a reader of Redisson has taken the lock. The first has the number 1.
pub(super) fn nth_hold_key(key: &[u8], owner: &[u8], nth: i64) -> Vec<u8> {
    let [open, key, close] = prefix(key);
    [open, key, close, owner, INFIX, IntBuffer::new().format(nth)].concat()
}

/// Whether [`hold_key`] can return this name.
#[inline]
pub(crate) fn is_hold_key(name: &[u8]) -> bool {
    name.ends_with(SUFFIX)
}

/// The owner for which `hold_key` is a hold key of the lock `key`; `None` if there is none.
fn owner_of_hold_key<'a>(hold_key: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    prefix(key).iter().try_fold(hold_key.strip_suffix(SUFFIX)?, |rest, part| rest.strip_prefix(*part))
}

/// Whether [`nth_hold_key`] can return this name.
#[inline]
pub(in crate::lock) fn is_nth_hold_key(name: &[u8]) -> bool {
    name.len() > INFIX.len()
        && name.iter().rposition(|byte| !byte.is_ascii_digit()).is_some_and(|at| name[..=at].ends_with(INFIX))
}

/// The locks for which [`nth_hold_key`] may have returned this name.
pub(in crate::lock) fn redisson_locks_of(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let reader = memchr::memmem::rfind(name, INFIX).map(|end| &name[..end]);
    reader.and_then(without_owner).into_iter().flat_map(redisson_keys)
}

/// The hold for which a hold key stands. Only its constructors decide whether an item is a hold key.
pub(crate) struct SharedHolder<'a> {
    /// The key of the lock.
    pub(crate) key: &'a [u8],
    pub(crate) owner: &'a [u8],
}

impl<'a> SharedHolder<'a> {
    /// `None` unless `name` with this value is a hold key of LOCK .. SHARED: a string that names its lock.
    #[inline]
    pub(crate) fn ours(name: &'a [u8], value: &Value) -> Option<Self> {
        let (Value::String(value), mut buffer) = (value, IntBuffer::new()) else { return None };
        let key = is_hold_key(name).then(|| value.bytes(&mut buffer))?;
        let owner = owner_of_hold_key(name, key)?;
        Some(Self { key: &name[prefix(key)[0].len()..][..key.len()], owner })
    }

    /// `None` if the key `name` is no hold key.
    #[inline]
    pub(crate) fn of(keys: &dyn Keys, db: usize, name: &'a [u8]) -> Option<Self> {
        let value = is_hold_key(name).then(|| keys.stored(db, name))??.value;
        let ours = Self::ours(name, value);
        if ours.is_some() || !matches!(value, Value::String(_)) {
            return ours;
        }

        // Redisson's hold keys do not tell the locks `a` and `{a}` apart.
        let exists = |key: &[u8]| keys.stored(db, key).is_some();
        let rest = name.strip_suffix(SUFFIX)?;
        let lock = without_owner(rest)?;
        Some(Self { key: key_of_name(lock, exists)?, owner: &rest[lock.len() + 1..] })
    }
}

/// Whether one owner can share both locks: they have different hold keys, and neither is a hold key.
pub(crate) fn can_share_both(a: &[u8], b: &[u8]) -> bool {
    let bytes = |key| prefix(key).into_iter().flatten();
    !is_hold_key(a) && !is_hold_key(b) && !bytes(a).eq(bytes(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hold_keys_have_the_names_of_redisson_and_give_their_owner() {
        for (key, name) in [("k", "{k}:a:b:rwlock_timeout:1"), ("x{k}", "x{k}:a:b:rwlock_timeout:1")] {
            let (key, name) = (key.as_bytes(), name.as_bytes());
            assert_eq!([hold_key(key, b"a:b"), nth_hold_key(key, b"a:b", 1)], [name; 2]);
            assert_eq!(owner_of_hold_key(name, key), Some(&b"a:b"[..]));
            assert_eq!(owner_of_hold_key(name, b"1"), None);
        }
        assert!(can_share_both(b"a", b"{b}") && !can_share_both(b"a", b"{a}"));
    }
}
