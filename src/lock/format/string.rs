//! The string with an owner, which most libraries store, and the counter that looks like one.

use super::{Content, Format, Kind, LockKind, Owners};
use crate::data_types::value::{IntBuffer, StringValue, Value};
use crate::lock::StringOrigin;
use crate::lock::values::may_identify_holder;

pub(super) static STRING: Format = Format {
    kind: Kind::Public(LockKind::String),
    content: Content::MaybeString,
    owners: owner_in_value,
    ..Format::SOLE_OWNER
};

/// A semaphore or a latch. It does not say who has changed it, so nothing can be released.
pub(super) static COUNTER: Format = Format { content: Content::Count, ..Format::SOLE_OWNER };

fn owner_in_value(value: &Value) -> Owners<'_> {
    let Value::String(owner) = value else { return Owners::new() };
    vec![(owner.bytes(&mut IntBuffer::new()).to_vec().into(), 1)]
}

/// A client that takes a lock with SET or SETNX often stores a constant, so only other small numbers count.
pub(super) fn is_counter(value: &StringValue, origin: StringOrigin) -> bool {
    let is_small = |count: i64| !may_identify_holder(IntBuffer::new().format(count.saturating_abs()));
    !matches!(origin, StringOrigin::Nx | StringOrigin::Plain) && value.as_int().is_some_and(is_small)
}
