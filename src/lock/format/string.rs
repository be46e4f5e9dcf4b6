//! The string with an owner, which most libraries store, and the counter that looks like one.

use super::{Content, Format, Lock, Owners};
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::StringOrigin;
use crate::lock::recognition::values::may_identify_holder;

const COMMON: Format = Format {
    kind: Some("string"),
    count_of: |value, owner| matches!(value, Value::String(string) if string.scalar() == *owner).then_some(1),
    ..Format::SOLE_OWNER
};

pub(super) static STRING: Format = Format { content: Content::MaybeString, owners: owner_in_value, ..COMMON };

/// A semaphore or a latch, which does not say who has changed it. That is a guess, so a request that names the number
/// as its owner is believed.
pub(super) static COUNTER: Format = Format { content: Content::Count, ..COMMON };

fn owner_in_value(value: &Value, skipped: usize) -> Owners<'_> {
    let (Value::String(owner), 0) = (value, skipped) else { return Owners::new() };
    vec![(owner.bytes(&mut IntBuffer::new()).to_vec().into(), 1)]
}

/// Whether the key is a small number that counts something. A client that takes a lock with SET or SETNX often stores
/// a constant. That is usually 1, which therefore also stands for a lock if the key was imported.
#[inline]
pub(in crate::lock) fn is_counter(lock: Lock<'_>) -> bool {
    let (Value::String(value), StringOrigin::Unknown) = (lock.item.value, lock.item.lease.origin()) else {
        return false;
    };
    match value.as_int() {
        None => false,
        Some(1) => lock.keys.origin(lock.item.db, lock.item.key) == StringOrigin::Script,
        Some(count) => !may_identify_holder(IntBuffer::new().format(count.saturating_abs())),
    }
}
