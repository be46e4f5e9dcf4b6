//! Which keys get back the time in which a single server was down, because no holder could renew them.
//!
//! A session or a one-time code that has expired meanwhile must not come back. So a name is not enough: the key must
//! also have been taken as only locks are.

use crate::lock::format::hold_key::{SharedHolder, is_hold_key};
use crate::lock::format::readers::as_shared;
use crate::lock::format::registry::is_registry_lock;
use crate::lock::format::{Format, HeldLock, Keys};

/// Whether a key keeps the lease that it had left when the server stopped.
pub(crate) fn keeps_lease(item: HeldLock<'_>, keys: &dyn Keys) -> bool {
    let HeldLock { db, key, value, lease, .. } = item;
    let is_certain = match lease.is_lock() {
        true => item.is_nx() || Format::if_hash(value).is_some() || is_registry_lock(key, value),
        false => is_hold_key(key) && has_listed_lock(item, keys),
    };

    // A session lock gets a whole lease in any case. The hash of a shared lock must last as long as each of its holds.
    is_certain && (as_shared(value).is_some() || keys.token(db, key).is_none_or(|token| !token.session))
}

fn has_listed_lock(hold_key: HeldLock<'_>, keys: &dyn Keys) -> bool {
    let reader = SharedHolder::of(keys, hold_key.db, hold_key.key);
    reader.and_then(|reader| keys.stored(hold_key.db, reader.key)).is_some_and(|lock| lock.lease.is_lock())
}
