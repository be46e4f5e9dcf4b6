//! Holds that their thread has forgotten, and the rule that ends them.
//!
//! Redisson sends a request once, and throws if no reply comes within three seconds. So a *break*, at which the server
//! may lose a request or a reply, can leave a hold that its thread does not know of. That hold should end with its
//! lease. But the thread later takes the same lock again, and both this reentry and its release set the TTL anew.
//!
//! | break | concerns |
//! |---|---|
//! | a crash, a failover without a handover, or a stop of more than two seconds | each hold that exists |
//! | a stall (`stalls.rs`) | the grants that were more than two seconds late |
//! | the end of an agent that has not drained (`lost_links.rs`) | the grants through that agent |
//!
//! 1. Such a hold is *in doubt* if the server has seen its grant, and neither a reentry nor a renewal before the break
//!    (`holds.rs`). A program that has reentered its hold may rely on the time that this adds.
//! 2. It keeps its *own deadline* and its *own count* (`own_lease.rs`): those at the end of the break. The own count
//!    falls if the count falls below it.
//! 3. A reentry and its release do not move the own deadline. Any other change of the TTL is a renewal, and moves it.
//! 4. A renewal at the own count proves that the thread knows of its hold, and ends the doubt.
//! 5. A release that returns to the own count leaves the key no more time than until the own deadline.
//!
//! So each call still gets the lease that it has asked for, and the hold ends as any lease does. It needs no timer of
//! its own, and the watchdog, the waiters and the next leader all see the right deadline.
//!
//! Each node follows the holds from the entries that it applies, and the leader logs the breaks. What a node has not
//! seen, such as the past of a hold in a snapshot, counts for the holder. **Do not widen the rule:** a hold that stays
//! blocks one lock until an operator ends it, but a hold that ends too early gives the lock two holders.

mod holds;
mod lost_links;
mod own_lease;
mod stalls;

pub(crate) use holds::ReentrantHolds;
pub(crate) use lost_links::LostLinks;
pub(crate) use own_lease::OwnLease;
pub(crate) use stalls::{Grant, Stalls};

use crate::data_types::value::{Hash, Value};
use crate::lock::format::redisson::{WRITER_SUFFIX, hold_count, is_redisson_owner};

/// A client may have given up a request after this time. It is below Redisson's default timeout of three seconds,
/// because the request and its reply also spend time outside of the server.
pub(crate) const LATE_MS: i64 = 2000;

/// How often the thread holds a lock; `None` unless the rule applies to this format.
pub(crate) fn count_of(value: &Value) -> Option<i64> {
    if let Value::Hash(hash) = value { hold_count(hash) } else { None }
}

/// Whether a value that gets its first deadline may be such a lock. Each grant asks, so the format is checked later.
#[inline]
pub(crate) fn may_be_reentrant(value: &Value) -> bool {
    matches!(value, Value::Hash(hash) if hash.len() <= 2)
}

/// The new count of a lock, if adding `by` to the field `owner`, which is `sum` now, was a reentry or its release.
#[inline]
pub(crate) fn nested_count(hash: &Hash, owner: &[u8], by: i64, sum: i64) -> Option<i64> {
    let is_outermost = match hash.len() {
        1 => sum == 0 || sum == by,
        _ => sum == 0 && owner.ends_with(WRITER_SUFFIX),
    };
    if is_outermost || by == 0 || !is_redisson_owner(owner) { None } else { hold_count(hash) }
}
