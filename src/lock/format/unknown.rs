//! A small collection that only its name makes a lock.

use super::native::MODE;
use super::{Content, Format};
use crate::base::limits::{NAMED_LOCK_BYTES_MAX, NAMED_LOCK_ELEMENTS_MAX};
use crate::data_types::value::Value;

static COLLECTION: Format = Format {
    content: Content::MaybeCollection,
    owners: |value, skipped| {
        counting_owner(value).into_iter().skip(skipped).map(|(owner, count)| (owner.into(), count)).collect()
    },
    count_of: |value, owner| counting_owner(value).filter(|(only, _)| *only == owner).map(|(_, count)| count),
    ..Format::SOLE_OWNER
};

pub(in crate::lock) fn is_small(collection: &Value) -> bool {
    collection.len() <= NAMED_LOCK_ELEMENTS_MAX && collection.memory_usage() <= NAMED_LOCK_BYTES_MAX
}

/// A hash without owners is the rest of a known format, because Redisson removes the last owner before the key.
pub(super) fn format_of(collection: &Value) -> Option<&'static Format> {
    let is_rest = matches!(collection, Value::Hash(hash) if hash.iter().all(|(field, _)| field == MODE));
    (!is_rest && is_small(collection)).then_some(&COLLECTION)
}

/// The usual reentrant lock has one field: its owner, with the number of its holds.
fn counting_owner(value: &Value) -> Option<(&[u8], i64)> {
    let Value::Hash(hash) = value else { return None };
    let (owner, count) = hash.nth(0).filter(|_| hash.len() == 1)?;
    Some((owner, count.as_int()?))
}
