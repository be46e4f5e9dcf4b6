//! The lock of readers. LOCK .. SHARED and Redisson's read lock have one format, so that both can hold it together.
//!
//! The key of the lock is the hash `{mode: read, owner: 1, ..}`. Each holder also has a *hold key*, which has its lease
//! and its token. Redisson looks for these keys when it releases a read lock, and deletes the hash if it finds none.
//! The value of our hold keys is the key of their lock. That of Redisson's is `1`, and they have no token. A
//! reader of Redisson has one for each time that it has taken the lock.

use super::native::{HASH_OF_OWNERS, MODE, has_field, owners};
use super::redisson::{is_redisson_owner, key_of_name, without_owner};
use super::{Change, Format, HeldLock, Hold, Keys, Kind, Lock, LockKind, Renewal, Sharing};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::{Hash, IntBuffer, Value};
use crate::lock::lease_info::NEVER;

const INFIX: &[u8] = b":rwlock_timeout:";
const SUFFIX: &[u8] = b":rwlock_timeout:1";

/// The field and value that mark a hash as a shared lock.
pub(crate) const SHARED_MODE: [&[u8]; 2] = [MODE, b"read"];

const COMMON: Format = Format {
    sharing: Sharing::Readers,
    living: |lock, holds| holds.into_iter().filter_map(|hold| lease_of_reader(lock, hold)).collect(),
    is_holder: |lock, owner| has_field(lock, owner) && lock.beside(&hold_key(lock.item.key, owner)).is_some(),
    token: token_of_reader,
    key_beside: |key, owner| Some(hold_key(key, owner)),
    release,
    ..HASH_OF_OWNERS
};

/// The two differ only in who the first owner is.
pub(super) static SHARED: Format = Format { kind: Kind::Public(LockKind::Shared), ..COMMON };
pub(super) static READ: Format =
    Format { kind: Kind::Public(LockKind::Read), renewal: Renewal::InBackground, ..COMMON };

/// Whether the value is a lock that another reader can join.
pub(crate) fn admits_readers(value: &Value) -> bool {
    Format::if_hash(value).is_some_and(|format| format.sharing == Sharing::Readers)
}

/// The living hold keys of an owner that has taken the lock `count` times, oldest first.
fn hold_keys<'a, 'b>(lock: Lock<'a>, owner: &'b [u8], count: i64) -> impl Iterator<Item = HeldLock<'a>> + use<'a, 'b> {
    let names = (1..=count.min(LOCK_OWNERS_MAX as i64)).map(move |nth| nth_hold_key(lock.item.key, owner, nth));
    names.filter_map(move |name| lock.beside(&name)).filter(|item| item.deadline != NEVER)
}

/// A reader has the age and the client of its oldest hold key, and the longest of their leases.
pub(super) fn lease_of_reader<'a>(lock: Lock<'a>, hold: Hold<'a>) -> Option<Hold<'a>> {
    let items: Vec<_> = hold_keys(lock, &hold.owner, hold.count).collect();
    let deadline = items.iter().map(|item| item.deadline).max_by_key(|deadline| deadline.at)?;
    let item = HeldLock { deadline, ..items[0] };
    Some(Hold { item, is_shared: true, is_exact: true, ..hold })
}

/// Only a hold of LOCK .. SHARED has a token. Its deadline may have passed.
fn token_of_reader(lock: Lock<'_>, owner: &[u8]) -> Option<i64> {
    let HeldLock { db, key, .. } = lock.item;
    let name = hold_key(key, owner);
    let token = lock.keys.token(db, &name)?;
    let is_of_this_lock = SharedHolder::ours(&name, lock.keys.stored(db, &name)?.value)?.key == key;
    is_of_this_lock.then_some(token.number as i64)
}

/// The oldest living hold of a reader of Redisson. Its hold key outlasts a deletion of the hash.
pub(in crate::lock) fn oldest_foreign_hold(lock: Lock<'_>) -> Option<Hold<'_>> {
    let is_foreign = |hold: &Hold<'_>| hold.item.key != lock.item.key && is_redisson_owner(&hold.owner);
    lock.holds().into_iter().find(|hold| is_foreign(hold) && token_of_reader(lock, &hold.owner).is_none())
}

pub(super) fn delete_hold_keys<'a>(lock: Lock<'a>, owner: &'a [u8]) -> impl Iterator<Item = Change> + 'a {
    let count = if let Value::Hash(hash) = lock.item.value { hash.get(owner).and_then(|it| it.as_int()) } else { None };

    // The locks `a` and `{a}` have the same hold keys, so one with a token may belong to the other lock.
    let own = hold_keys(lock, owner, count.unwrap_or(0)).filter(move |it| lock.keys.token(it.db, it.key).is_none());
    own.map(|item| Change::DeleteHoldKey(item.key.to_vec()))
}

fn release(lock: Lock<'_>, owner: &[u8]) -> Option<Vec<Change>> {
    if !is_redisson_owner(owner) {
        return (Format::SOLE_OWNER.release)(lock, owner);
    }
    has_field(lock, owner).then(|| delete_hold_keys(lock, owner).chain(leave(lock, owner)).collect())
}

/// What becomes of the hash when the hold of `owner` has ended.
pub(crate) fn leave(lock: Lock<'_>, owner: &[u8]) -> Vec<Change> {
    let others = || as_shared(lock.item.value).into_iter().flat_map(owners).filter(|(other, _)| *other != owner);
    let remove_owner = Change::RemoveFields(vec![owner.to_vec()]);

    // The hash must not expire before a hold of LOCK, and the end of the last one comes here again.
    if others().any(|(other, _)| token_of_reader(lock, other).is_some()) {
        return vec![remove_owner];
    }

    // As in Redisson, the hash ends with the last lease, and readers without a lease do not keep it.
    match others().flat_map(|(other, count)| hold_keys(lock, other, count)).map(|item| item.deadline.at).max() {
        Some(end) => vec![remove_owner, Change::ExpireAt(end)],
        None => vec![Change::DeleteLock],
    }
}

/// The hash of a lock that several owners can hold; `None` for other values.
pub(crate) fn as_shared(value: &Value) -> Option<&Hash> {
    let Value::Hash(hash) = value else { return None };
    (hash.get(MODE)?.bytes(&mut IntBuffer::new()) == SHARED_MODE[1]).then_some(hash)
}

/// How all hold keys of the lock `key` begin. It has the cluster slot of `key`.
fn prefix(key: &[u8]) -> [&[u8]; 3] {
    if key.contains(&b'{') { [b"", key, b":"] } else { [b"{", key, b"}:"] }
}

/// The hold key of `owner` for the lock `key`.
pub(crate) fn hold_key(key: &[u8], owner: &[u8]) -> Vec<u8> {
    let [open, key, close] = prefix(key);
    [open, key, close, owner, SUFFIX].concat()
}

/// The hold key for the `nth` time that a reader of Redisson has taken the lock. The first has the number 1.
fn nth_hold_key(key: &[u8], owner: &[u8], nth: i64) -> Vec<u8> {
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
