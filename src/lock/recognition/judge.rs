//! Which keys are locks. [`judge`] has the only table, and each [`Verdict`] says what it is enough for.
//!
//! The table knows only the key, its value and the settings, so its answer may decide a reply.

use crate::base::limits::{STRING_LOCK_OWNER_BYTES_MAX, TOKEN_BYTES_MAX};
use crate::data_types::value::Value;
use crate::lock::format::redisson::{PERMITS_SUFFIX, is_token_counter};
use crate::lock::format::registry::is_registry_lock;
use crate::lock::format::unknown::is_small;
use crate::lock::format::{Content, Format, HeldLock, Lock, string};
use crate::lock::leases::lease_info::NEVER;
use crate::lock::leases::watchdog::Rules;
use crate::lock::libraries::key_names;
use crate::lock::{LockNames, NameRule, StringOrigin, Verdict, is_auxiliary_string};

/// The verdict on a key. `by_name` says what its name is worth under a rule. O(length of the key).
#[inline(always)]
pub(in crate::lock) fn judge(lock: Lock<'_>, by_name: impl Fn(NameRule) -> Verdict) -> Verdict {
    let HeldLock { value, lease, deadline, .. } = lock.item;
    let is_proof = |format: &Format| (deadline != NEVER || !format.needs_deadline) && format.is_confirmed(lock);

    // What the value says without a name, and what the name must say to add to that.
    let (unnamed, rule) = match value {
        // A cache is filled in the same way, so `redlock:1` is not enough.
        Value::String(_) if lease.origin() == StringOrigin::Plain => {
            (by_name(NameRule::Compound).min(Verdict::Possible), NameRule::Word)
        }
        Value::String(_) => (Verdict::Data, NameRule::Compound),
        _ => match Format::of_known_value(value) {
            Some(format) if format.content != Content::OnlyLocks => (Verdict::Similar, NameRule::Word),
            Some(format) if is_proof(format) => return Verdict::Declared,
            Some(_) => (Verdict::Possible, NameRule::Word),
            None => (Verdict::Data, NameRule::Word),
        },
    };

    let named = match by_name(rule) {
        Verdict::Data => unnamed,
        named if lock.item.was_taken() || has_lock_format(value) => named,
        // Data have the word `lock` in their names too.
        _ => by_name(NameRule::OwnPattern).max(Verdict::Likely),
    };
    if named == Verdict::Data { named } else { named.min(limit_of_value(lock)) }
}

/// The most that a name can make of a key with this value.
#[inline]
fn limit_of_value(lock: Lock<'_>) -> Verdict {
    let HeldLock { key, value, .. } = lock.item;
    let counts = || string::is_counter(lock) || is_token_counter(key);
    let has_permits = || key.ends_with(PERMITS_SUFFIX) && key.contains(&b'{');
    match value {
        Value::String(owner) if owner.len() > TOKEN_BYTES_MAX => Verdict::Similar,
        Value::String(owner) if owner.len() > STRING_LOCK_OWNER_BYTES_MAX => Verdict::Possible,
        Value::String(_) if !lock.item.is_nx() && counts() => Verdict::Possible,
        Value::String(_) => Verdict::Declared,
        _ if !is_small(value) => Verdict::Similar,
        _ if key_names::is_auxiliary(key) => Verdict::Possible,
        Value::SortedSet(_) if has_permits() => Verdict::Possible,
        _ => Verdict::Declared,
    }
}

/// Whether its format or its name is enough to list a key. Each grant asks this, so it skips the search for ids.
#[inline]
pub(crate) fn is_lock(lock: Lock<'_>, names: &LockNames) -> bool {
    judge(lock, |rule| if names.may_be_lock(lock.item.key, rule) { Verdict::Likely } else { Verdict::Data }).is_listed()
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

#[inline]
pub(crate) fn is_short_string(value: &Value) -> bool {
    matches!(value, Value::String(owner) if owner.len() <= STRING_LOCK_OWNER_BYTES_MAX)
}

/// Whether a value that a script stores together with a deadline becomes a
/// [candidate](crate::lock::recognition::learned).
#[inline]
pub(crate) fn may_be_scripted_lock(key: &[u8], value: &Value) -> bool {
    is_short_string(value) && !is_auxiliary_string(key)
}

/// Whether a key that the view does not show becomes a lock for as long as clients wait for it.
#[inline]
pub(crate) fn is_lock_if_awaited(item: HeldLock<'_>) -> bool {
    item.lease.is_candidate() || item.lease.has_begun() && is_registry_lock(item.key, item.value)
}

/// The keys that an operator has declared as locks. For the reserve and eviction, `lock-watchdog` declares some too.
#[derive(Clone, Copy)]
pub(crate) struct Declarations<'a> {
    pub(crate) names: &'a LockNames,
    pub(crate) watchdog: &'a Rules,
}

impl Declarations<'_> {
    pub(in crate::lock) fn judge_name(self, key: &[u8], rule: NameRule) -> Verdict {
        if self.watchdog.find(key).is_some() { Verdict::Declared } else { self.names.judge(key, rule) }
    }

    pub(crate) fn judge(self, lock: Lock<'_>) -> Verdict {
        judge(lock, |rule| self.judge_name(lock.item.key, rule))
    }
}
