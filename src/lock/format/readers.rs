//! The lock of readers. LOCK .. SHARED and Redisson's read lock have one format, so that both can hold it together.
//!
//! The key of the lock is the hash `{mode: read, owner: count, ..}`, and each reader has its lease in
//! [hold keys](super::hold_key). An owner holds the lock while it has its field and at least one living hold key.
//! Redisson leaves the field of a crashed reader in the hash, and deletes the hash when a release finds no hold key.

use super::hold_key::{SharedHolder, hold_key, nth_hold_key};
use super::native::{HASH_OF_OWNERS, MODE, Mode, count_in_field, owners};
use super::redisson::is_redisson_owner;
use super::{Change, Format, HeldLock, Hold, Keys, Lock, Renewal, Sharing};
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::base::time::Millis;
use crate::data_types::value::{Hash, Value};
use crate::lock::leases::lease_info::NEVER;

/// The field and value that mark a hash as a shared lock.
pub(crate) const SHARED_MODE: [&[u8]; 2] = [MODE, b"read"];

/// Up to about so many readers, each release gives the hash the deadline of the last lease.
const EXACT_READERS_MAX: usize = 32;

const COMMON: Format = Format {
    sharing: Sharing::Readers,
    living: Some(|lock, holds| holds.into_iter().filter_map(|hold| lease_of_reader(lock, hold)).collect()),
    token: token_of_reader,
    key_beside: |key, owner| Some(hold_key(key, owner)),
    release: |lock, owner| delete_hold_keys(lock, owner).chain(leave(lock, owner)).collect(),
    ..HASH_OF_OWNERS
};

/// The two differ only in who the first owner is.
pub(super) static SHARED: Format = Format { kind: Some("shared"), ..COMMON };
pub(super) static READ: Format =
    Format { kind: Some("redisson-read"), renewal: Renewal::InBackground, needs_deadline: false, ..COMMON };

/// A hash with the mode of readers, whatever its other fields are. So it includes one whose last owner has just left.
pub(crate) fn as_shared(value: &Value) -> Option<&Hash> {
    let Value::Hash(hash) = value else { return None };
    (Mode::parse(hash.get(MODE)?) == Some(Mode::Read)).then_some(hash)
}

/// Whether the value is a lock that another reader can join.
pub(crate) fn admits_readers(value: &Value) -> bool {
    Format::if_hash(value).is_some_and(|format| format.sharing == Sharing::Readers)
}

/// Whether a hash in the format [`SHARED`] is a lock. LOCK removes a field together with its hold key, so one without
/// it is data, as in `{mode: read, page: 1}`.
pub(super) fn has_first_hold_key(lock: Lock<'_>) -> bool {
    let first = as_shared(lock.item.value).and_then(|hash| owners(hash).next());
    first.is_some_and(|(owner, _)| lock.keys.stored(lock.item.db, &hold_key(lock.item.key, owner)).is_some())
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

/// Whether an item is the first hold key of a reader that has entered again, and whose later lease has not ended.
#[cold]
pub(in crate::lock) fn has_later_lease(keys: &dyn Keys, item: HeldLock<'_>, now: Millis) -> bool {
    SharedHolder::of(keys, item.db, item.key).is_some_and(|reader| {
        let lock = keys.living(item.db, reader.key, now).map(|item| Lock { item, keys, now });
        lock.is_some_and(|lock| lock.hold_of(reader.owner).is_some())
    })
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
    let is_foreign = |hold: &Hold<'_>| is_redisson_owner(&hold.owner);
    lock.holds().into_iter().find(|hold| is_foreign(hold) && token_of_reader(lock, &hold.owner).is_none())
}

pub(super) fn delete_hold_keys<'a>(lock: Lock<'a>, owner: &'a [u8]) -> impl Iterator<Item = Change> + 'a {
    let count = count_in_field(lock.item.value, owner);

    // The locks `a` and `{a}` have the same hold keys, so one with a token may belong to the other lock.
    let own = hold_keys(lock, owner, count.unwrap_or(0)).filter(move |it| lock.keys.token(it.db, it.key).is_none());
    own.map(|item| Change::DeleteHoldKey(item.key.to_vec()))
}

/// What becomes of the hash when the hold of `owner` has ended.
pub(crate) fn leave(lock: Lock<'_>, owner: &[u8]) -> Vec<Change> {
    let others = || as_shared(lock.item.value).into_iter().flat_map(owners).filter(|(other, _)| *other != owner);
    let remove_owner = Change::RemoveFields(vec![owner.to_vec()]);

    // Among many readers, finding the last lease would take long. The hash keeps its deadline, as if the owner had
    // crashed, and the next release of Redisson corrects that. But a keeper would go on extending it.
    let is_session_lock = lock.keys.token(lock.item.db, lock.item.key).is_some_and(|token| token.session);
    let has_lease = |(other, count)| hold_keys(lock, other, count).next().is_some();
    if lock.item.value.len() > EXACT_READERS_MAX && !is_session_lock && others().any(has_lease) {
        return vec![remove_owner];
    }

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
