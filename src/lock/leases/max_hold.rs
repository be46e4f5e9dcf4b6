//! The option `lock-max-hold`: a hold that has lasted too long gets no further lease.
//!
//! A job that hangs can keep its lock forever, because a thread of its library renews the lease. The server cannot tell
//! it from a slow one, so only an operator's rule ends such a hold. The rule takes back no lease. It needs no timer and
//! no stored state either, because it acts when the holder of an *overdue* hold asks for more time:
//!
//! | request | result |
//! |---|---|
//! | LOCK renews a lease | The hold is [revoked](crate::lock::native::revocation), so the renewal fails. |
//! | A script renews an exclusive lock of Redisson | It succeeds and changes nothing. |
//! | A script reenters such a lock | It fails with [`REENTRY`]. |
//!
//! Redisson renews up to 100 locks with one script, so an error would cost the others their renewal. The value stays,
//! so that the holder can still release the lock.
//!
//! A hold that was loaded from a snapshot counts from the time of that snapshot, which can only give it more time.

use super::lease_info::{LeaseInfo, STEP_MS};
use super::watchdog::Rules;
use crate::base::time::Millis;

pub(crate) const REENTRY: &str = "ERR lock-max-hold: this thread has held the lock for longer than the server allows, \
                                  so it cannot take it again. It loses the lock when its present lease ends";

/// Whether the hold with this `lease` has had the lock `key` for longer than its rule allows.
pub(crate) fn is_overdue(rules: &Rules, key: &[u8], lease: LeaseInfo, now: Millis) -> bool {
    // The age can be too high by almost one step.
    lease.has_begun() && rules.find(key).is_some_and(|rule| lease.age_ms(now) - STEP_MS >= rule.maximum_ms)
}
