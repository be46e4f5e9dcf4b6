//! Which keys count as locks, for the view, for the reserve of memory and for eviction.
//!
//! The view may guess, because a wrong label harms nobody. The reserve and eviction must not: they go only by the
//! format of a key, by the names that an operator has listed, and by releases that compare an owner.

use super::redisson::{PERMITS_SUFFIX, is_token_counter};
use super::registry::is_registry_lock;
use super::unknown::is_small;
use super::{Content, Format, HeldLock, Lock, string, symfony};
use crate::base::limits::{NAMED_LOCK_ELEMENTS_MAX, STRING_LOCK_OWNER_BYTES_MAX, TOKEN_BYTES_MAX};
use crate::data_types::value::Value;
use crate::lock::lease_info::NEVER;
use crate::lock::libraries::key_names;
use crate::lock::watchdog::Rules;
use crate::lock::{Certainty, LockNames, Shape, StringOrigin, belongs_to_lock, is_auxiliary_string};

/// Whether its format or its name makes a key a lock. The answer depends on no earlier request, so it may decide a
/// reply. O(length of the key).
#[inline]
pub(crate) fn is_lock(lock: Lock<'_>, names: &LockNames) -> bool {
    let HeldLock { key, value, lease, deadline, .. } = lock.item;
    let Value::String(owner) = value else {
        let is_proof = |it: &Format| it.content == Content::OnlyLocks && (deadline != NEVER || !it.needs_deadline);
        return Format::known(lock).is_some_and(is_proof) || is_named_collection(key, value, names);
    };

    // A condition or a script suggests a lock, so `redlock:1` is enough then.
    let shape = if lease.origin() == StringOrigin::Plain { Shape::Small } else { Shape::Token };
    names.may_be_lock(key, shape)
        && owner.len() <= STRING_LOCK_OWNER_BYTES_MAX
        && (lock.item.is_nx() || !string::is_counter(lock) && !is_token_counter(key))
}

#[inline(never)]
fn is_named_collection(key: &[u8], value: &Value, names: &LockNames) -> bool {
    let has_permits = || matches!(value, Value::SortedSet(_)) && key.ends_with(PERMITS_SUFFIX) && key.contains(&b'{');
    names.may_be_lock(key, Shape::Small) && is_small(value) && !key_names::is_auxiliary(key) && !has_permits()
}

/// Whether a value may make its key a lock, whatever the name. O(1).
pub(crate) fn has_lock_format(value: &Value) -> bool {
    Format::if_hash(value).is_some()
}

/// [`is_lock`], unless an operator has hidden the key from the view.
#[inline]
pub(crate) fn is_shown(lock: Lock<'_>, names: &LockNames) -> bool {
    !names.excludes(lock.item.key) && is_lock(lock, names)
}

/// Whether UNLOCK looks for an owner in this key. A string or a single field that was taken like a lock needs no name,
/// because the request knows all that the key contains.
pub(crate) fn may_have_owner(lock: Lock<'_>, names: &LockNames) -> bool {
    let is_only_owner = match lock.item.value {
        Value::Hash(hash) => hash.len() == 1,
        value => matches!(value, Value::String(_)),
    };
    is_only_owner && lock.item.was_taken() || is_lock(lock, names)
}

/// Whether its format or `lock-names` makes a key in the view certainly a lock. Data have the word `lock` in their
/// names too, so a key without a deadline needs more: a pattern of its own, or a client that `has_tried` to take it.
pub(in crate::lock) fn is_declared(item: HeldLock<'_>, has_tried: bool, names: &LockNames) -> bool {
    let shape = match item.value {
        Value::Hash(hash) if Format::of_hash(hash).is_some() => Shape::Lock,
        _ if !item.was_taken() && !has_tried => Shape::Unproven,
        Value::String(_) => Shape::Token,
        // A library may have removed the owner already. But if the name is not why the key is shown, the format was.
        _ if !names.may_be_lock(item.key, Shape::Small) => Shape::Lock,
        _ => Shape::Token,
    };
    names.classify(item.key, shape) == Certainty::Certain
}

#[inline]
pub(in crate::lock) fn is_short_string(value: &Value) -> bool {
    matches!(value, Value::String(owner) if owner.len() <= STRING_LOCK_OWNER_BYTES_MAX)
}

/// Whether a value that a script stores together with a deadline becomes a [candidate](crate::lock::learned).
#[inline]
pub(crate) fn may_be_scripted_lock(key: &[u8], value: &Value) -> bool {
    is_short_string(value) && !is_auxiliary_string(key)
}

/// Whether a key that the view does not show becomes a lock for as long as clients wait for it.
#[inline]
pub(crate) fn is_lock_if_awaited(item: HeldLock<'_>) -> bool {
    item.lease.is_candidate() || item.lease.has_begun() && is_registry_lock(item.key, item.value)
}

/// The keys that an operator has declared as locks.
#[derive(Clone, Copy)]
pub(crate) struct Declarations<'a> {
    pub(crate) names: &'a LockNames,
    pub(crate) watchdog: &'a Rules,
}

impl Declarations<'_> {
    /// [`LockNames::classify`], for which the patterns of `lock-watchdog` are names of locks, too.
    pub(crate) fn classify(self, key: &[u8], shape: Shape) -> Certainty {
        let is_watched = shape != Shape::Data && self.watchdog.find(key).is_some();
        if is_watched { Certainty::Certain } else { self.names.classify(key, shape) }
    }

    /// Whether a key with this origin is a lock, for the reserve.
    pub(crate) fn classify_stored(self, item: HeldLock<'_>, origin: StringOrigin) -> Certainty {
        let shape = match item.value {
            Value::String(owner) if owner.len() > TOKEN_BYTES_MAX => Shape::Data,
            Value::String(_) if item.is_nx() => Shape::Acquisition,
            _ if item.deadline == NEVER => Shape::Data,
            Value::String(_) if origin == StringOrigin::Script => Shape::Acquisition,
            Value::String(_) => Shape::Token,
            Value::Hash(hash) if Format::of_hash(hash).is_some() => Shape::Lock,
            collection if collection.len() <= NAMED_LOCK_ELEMENTS_MAX => Shape::Small,
            _ => Shape::Data,
        };
        self.classify(item.key, shape)
    }

    /// Whether eviction must leave a key, because its format or its name shows that it is a lock or belongs to one.
    pub(crate) fn protect(self, key: &[u8], value: &Value) -> bool {
        let shape = match value {
            Value::String(_) => Shape::Token,
            Value::Hash(hash) if Format::of_hash(hash).is_some() => Shape::Lock,
            Value::SortedSet(set) if symfony::format_of(set).is_some() => Shape::Lock,
            _ => Shape::Small,
        };
        belongs_to_lock(key) || self.classify(key, shape) > Certainty::NoLock
    }
}
