//! Which keys are locks. [`judge`] has the only table, and each [`Verdict`] says what it is enough for.
//!
//! The table knows only the key, its value and the settings, so its answer may decide a reply. [`judge_for_outage`]
//! asks the most of it, and adds what the holders have renewed.

use crate::base::limits::{STRING_LOCK_OWNER_BYTES_MAX, TOKEN_BYTES_MAX};
use crate::data_types::value::Value;
use crate::lock::format::hold_key::{SharedHolder, redisson_locks_of};
use crate::lock::format::redisson::{PERMITS_SUFFIX, is_token_counter, keys_of_channel};
use crate::lock::format::registry::is_registry_lock;
use crate::lock::format::unknown::is_small;
use crate::lock::format::{Content, Format, HeldLock, Lock, string};
use crate::lock::leases::lease_info::NEVER;
use crate::lock::leases::watchdog::Rules;
use crate::lock::libraries::key_names;
use crate::lock::recognition::names::has_name_of_lock;
use crate::lock::{LockNames, NameRule, StringOrigin, Verdict, belongs_to_lock, is_auxiliary_string};

/// The verdict on a key. `by_name` says what its name is worth under a rule. O(length of the key).
#[inline(always)]
pub(in crate::lock) fn judge(lock: Lock<'_>, by_name: impl Fn(NameRule) -> Verdict) -> Verdict {
    let HeldLock { value, lease, deadline, .. } = lock.item;
    let is_proof = |format: &Format| (deadline != NEVER || !format.needs_deadline) && format.is_confirmed(lock);

    // What the value says without a name, and what the name must say to add to that.
    let (unnamed, rule) = match value {
        // A cache is filled in the same way, so `lockout:1` is not enough.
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

/// Whether a key gets time to renew after an [outage](crate::lock::leases::outage), or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterOutage {
    Extended,
    /// The key is extended, but its library compares a clock with a time that the server does not change.
    DeadlineInValue,
    /// It was taken like a lock, but so are one-time codes.
    UnknownName,
    /// It has no format of a lock, and was not taken like one.
    NotTaken,
    Excluded,
    /// Its holder counts on that very time.
    UnixTime,
}

impl AfterOutage {
    pub(crate) fn extends_key(self) -> bool {
        matches!(self, Self::Extended | Self::DeadlineInValue)
    }
}

/// What clients have done with a string.
#[derive(Clone, Copy)]
pub(crate) struct Past {
    pub(crate) origin: StringOrigin,
    /// Whether a request has renewed its present value, and has named both the key and that value.
    pub(crate) is_renewed: bool,
}

/// If this is wrong, a lock ends as it would on Redis, or a one-time code is valid again. So a name counts only if the
/// operator or the programmer has chosen it, and a release proves nothing, because codes are consumed in the same way.
pub(crate) fn judge_for_outage(
    lock: Lock<'_>,
    past: Past,
    declarations: Declarations<'_>,
    is_name_renewed: impl Fn(&[u8]) -> bool,
) -> AfterOutage {
    let Lock { item: HeldLock { db, key, value, deadline, .. }, keys, now } = lock;
    let is_proved_by_format = |lock: Lock<'_>| judge(lock, |_| Verdict::Data) == Verdict::Declared;

    // Without the keys of its readers, a writer could enter a lock.
    let belongs_to_extended_lock = || {
        let ours = SharedHolder::ours(key, value).map(|reader| reader.key);
        let owners = ours.into_iter().chain(redisson_locks_of(key)).chain(keys_of_channel(key));
        let mut owners = owners.filter(|key| !declarations.names.excludes(key)).filter_map(|key| keys.stored(db, key));
        owners.any(|item| is_proved_by_format(Lock { item, keys, now }))
    };
    // The word `lock` counts even without `*lock*`, which operators drop by accident when they set their own patterns.
    let is_named = || has_name_of_lock(key) || declarations.judge_name(key, NameRule::OwnPattern) == Verdict::Declared;

    match value {
        _ if deadline.wall => AfterOutage::UnixTime,
        _ if belongs_to_lock(key) && belongs_to_extended_lock() => AfterOutage::Extended,
        _ if declarations.names.excludes(key) => AfterOutage::Excluded,
        Value::String(_) if past.is_renewed => AfterOutage::Extended,
        Value::String(_) if !past.origin.is_acquisition() => AfterOutage::NotTaken,
        Value::String(_) if is_named() || is_name_renewed(key) => AfterOutage::Extended,
        Value::String(_) => AfterOutage::UnknownName,
        _ if Format::of_known_value(value).is_some_and(|it| it.has_deadline_in_value) && is_proved_by_format(lock) => {
            AfterOutage::DeadlineInValue
        }
        _ if is_proved_by_format(lock) => AfterOutage::Extended,
        _ => AfterOutage::NotTaken,
    }
}
