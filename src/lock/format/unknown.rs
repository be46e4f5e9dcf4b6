//! A small collection that only its name makes a lock.

use super::native::MODE;
use super::{Content, Format, Owners};
use crate::base::limits::{NAMED_LOCK_BYTES_MAX, NAMED_LOCK_ELEMENTS_MAX};
use crate::data_types::value::Value;

pub(super) static COLLECTION: Format =
    Format { content: Content::MaybeCollection, owners: counting_owner, ..Format::SOLE_OWNER };

pub(super) fn is_small(collection: &Value) -> bool {
    collection.len() <= NAMED_LOCK_ELEMENTS_MAX && collection.memory_usage() <= NAMED_LOCK_BYTES_MAX
}

/// A hash without owners is the rest of a known format, because Redisson removes the last owner before the key.
pub(super) fn may_be_lock(collection: &Value) -> bool {
    is_small(collection) && !matches!(collection, Value::Hash(hash) if hash.iter().all(|(field, _)| field == MODE))
}

/// The usual reentrant lock has one field: its owner, with the number of its holds.
fn counting_owner(value: &Value) -> Owners<'_> {
    let Value::Hash(hash) = value else { return Owners::new() };
    let only_field = hash.nth(0).filter(|_| hash.len() == 1);
    only_field.and_then(|(owner, count)| Some((owner.into(), count.as_int()?))).into_iter().collect()
}
