//! A revoked hold is replaced by a *placeholder*: an ordinary hold with the same deadline, whose owner is the old one
//! with a mark. No client has that owner, so nobody renews or releases it.
//!
//! The old owner no longer holds the lock, so its renewals fail and its UNLOCK frees nothing. Because the mark is part
//! of the key's value, the journal, snapshots and exported files keep it without knowing of it.

use crate::data_types::value::Value;
use crate::lock::exclusive_owner;
use crate::lock::format::readers::admits_readers;

const MARK: &[u8] = b" (revoked)";

/// The error for a lock whose holder does not renew it with LOCK.
pub(crate) const NOT_REVOCABLE: &str = "ERR only a lease of LOCK can be revoked: the holder of this lock would not be \
                                        told. Stop it, and then release the lock";

/// Whether `owner` is that of a placeholder.
pub(crate) fn is_revoked(owner: &[u8]) -> bool {
    owner.ends_with(MARK)
}

/// The owner of the placeholder for a hold of `owner`. A placeholder stands for itself.
pub(crate) fn placeholder(owner: &[u8]) -> Vec<u8> {
    [owner.strip_suffix(MARK).unwrap_or(owner), MARK].concat()
}

/// Whether the value is a lock that LOCK can hold, and `owner` is not among its holders.
pub(crate) fn is_held_by_others(value: &Value, owner: &[u8]) -> bool {
    let is_of_lock = admits_readers(value) || exclusive_owner(value).is_some();
    is_of_lock && matches!(value, Value::Hash(hash) if !hash.contains(owner))
}
