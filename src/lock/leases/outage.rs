//! An *outage* is a time in which no server ran requests: a restart, a reboot, or a cluster without a leader.
//!
//! 1. It counts for each key, as on Redis. So a session or a one-time code does not outlive its TTL. Only a cluster
//!    stops its clock for a [short](Outage::is_short) outage, so that an ordinary failover visits no key.
//! 2. No holder could renew its lock meanwhile. So a lock gets back the lease that it had left when the outage began,
//!    up to [`RENEWAL_MS_MAX`] from its end.
//! 3. After a reboot only the wall clock knows the length, and that may be wrong. A lock then keeps all that it had
//!    left.
//!
//! If [`Outage::keeps`] is wrong, a lock ends as it would on Redis, or data live longer. Users choose parts of names,
//! such as their e-mail address, so it asks for more than the view does.

use crate::base::mistake::Mistake;
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::lock::format::hold_key::{SharedHolder, redisson_locks_of};
use crate::lock::format::readers::as_shared;
use crate::lock::format::redisson::keys_of_channel;
use crate::lock::format::{Content, Format, Lock};
use crate::lock::leases::watchdog::Rules;
use crate::lock::libraries::key_names::is_library_lock;
use crate::lock::recognition::learned::KnownLocks;
use crate::lock::recognition::spelling::names_lock;
use crate::lock::{NameRule, StringOrigin, belongs_to_lock};

/// A holder that lives has renewed its lock by then, and a long lease, such as that of a nightly job, should end when
/// its holder has planned.
pub(crate) const RENEWAL_MS_MAX: i64 = 60_000;
/// The longest outage for which a cluster stops its clock.
const SHORT_MS_MAX: i64 = 10_000;

/// One outage, in server time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outage {
    /// The time of the newest entry. A server with leases logs one each second.
    pub(crate) began: Millis,
    pub(crate) ended: Millis,
    /// Whether a monotonic clock has run all the time.
    is_measured: bool,
}

impl Outage {
    /// `measured_end` comes from a monotonic clock. A wall clock that has gone back counts as no time.
    pub(crate) fn new(began: Millis, measured_end: Option<Millis>, end_by_wall: Millis) -> Self {
        let mut is_measured = measured_end.is_some();
        Mistake::TrustWallClock.replace(&mut is_measured, true);
        Self { began, ended: measured_end.unwrap_or(end_by_wall).max(began), is_measured }
    }

    pub(crate) fn ms(self) -> i64 {
        self.ended.since(self.began)
    }

    pub(crate) fn is_short(self) -> bool {
        self.ms() <= SHORT_MS_MAX
    }

    /// The time to add to a lock that would last until `end`; `None` if it needs none, or had ended before.
    pub(crate) fn extension_ms(self, end: Millis) -> Option<i64> {
        let left_ms = Some(end.since(self.began)).filter(|ms| *ms >= 0)?;
        let kept_ms = if self.is_measured { left_ms.min(RENEWAL_MS_MAX) } else { left_ms };
        Some(self.ended.checked_add(kept_ms)?.since(end)).filter(|ms| *ms > 0)
    }

    /// Whether a key with this origin gets that time: it is a lock, or belongs to one.
    pub(crate) fn keeps(self, key: Lock<'_>, origin: StringOrigin, known: &KnownLocks, watchdog: &Rules) -> bool {
        let Lock { item, keys, .. } = key;

        // A session lock gets a whole lease in any case. The hash of a shared lock must last as long as all its holds.
        let is_session_lock = || keys.token(item.db, item.key).is_some_and(|token| token.session);
        let is_kept = match item.value {
            _ if belongs_to_lock(item.key) && has_lock(key, known) => true,
            Value::String(_) if matches!(origin, StringOrigin::Nx | StringOrigin::Script) => {
                !known.names.excludes(item.key) && self.keeps_name(item.key, known, watchdog)
            }
            _ => has_format_of_lock(key, known),
        };
        is_kept && (as_shared(item.value).is_some() || !is_session_lock())
    }

    /// Whether a string that was taken like a lock is one.
    fn keeps_name(self, key: &[u8], known: &KnownLocks, watchdog: &Rules) -> bool {
        let is_declared = known.names.may_be_lock(key, NameRule::OwnPattern) || watchdog.find(key).is_some();
        if is_declared || is_library_lock(key) || names_lock(key) {
            return true;
        }

        // A release that compares the value also consumes a one-time code. But a wrong clock must end no known lock.
        let usage = known.learned.usage(key);
        usage.is_renewed || (usage.is_certain() && !self.is_measured)
    }
}

/// Whether a key is a collection that can only be a lock.
fn has_format_of_lock(lock: Lock<'_>, known: &KnownLocks) -> bool {
    let is_proof = |format: &Format| format.content == Content::OnlyLocks && format.is_confirmed(lock);
    Format::of_known_value(lock.item.value).is_some_and(is_proof) && !known.names.excludes(lock.item.key)
}

/// Whether the lock exists to which this key belongs. Without the keys of its readers, a writer could enter.
fn has_lock(Lock { item, keys, now }: Lock<'_>, known: &KnownLocks) -> bool {
    let ours = SharedHolder::ours(item.key, item.value).map(|reader| reader.key);
    let mut locks = ours.into_iter().chain(redisson_locks_of(item.key)).chain(keys_of_channel(item.key));
    locks.any(|key| keys.stored(item.db, key).is_some_and(|item| has_format_of_lock(Lock { item, keys, now }, known)))
}
