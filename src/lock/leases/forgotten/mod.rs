//! Holds that their thread has forgotten, and the rule that ends them.
//!
//! Redisson sends a request once, and throws if no reply comes within three seconds. So a *break*, at which the server
//! may lose a request or a reply, can leave a hold that its thread does not know of. That hold should end with its
//! lease. But the thread later takes the same lock again, and both this reentry and its release set the TTL anew.
//!
//! | break | concerns |
//! |---|---|
//! | a crash, a failover without a handover, or a stop of more than two seconds | each hold that exists |
//! | a stall, or a slow commit (`late_grants.rs`) | the grants that were more than two seconds late |
//! | the end of an agent that has not drained (`lost_links.rs`) | the grants through that agent |
//!
//! A job that lives on its nested calls sends the same bytes as such a thread, so no rule can tell them apart. That is
//! why the server takes back no lease. It refuses the next one, and the program gets an error while it still has the
//! lock.
//!
//! 1. A hold is *in doubt* if the server has seen its grant, and neither a reentry nor a renewal before the break
//!    (`holds.rs`). The doubt lasts until the hold ends.
//! 2. Its *own deadline* and its *own count* (`own_lease.rs`) are those at the end of the last break. The own count
//!    falls with the count.
//! 3. Only a renewal and an extension by the server move the own deadline. The TTL that a reentry or its release sets
//!    is no renewal.
//! 4. After the own deadline, a script that would raise the count from the own count fails. Above the own count it
//!    runs, because some programs renew by locking again.
//! 5. From then on the hold is *refused*: releases fail too, until a client renews it. Otherwise the `finally` of the
//!    refused call would free the outer hold while its job still runs.
//!
//! So the hold expires with the last lease that was confirmed, like any other key.
//!
//! Each node follows the holds from the entries that it applies, and the leader logs the breaks and the refusals. A
//! snapshot keeps only the refusals. What a node has not seen counts for the holder.

mod holds;
mod late_grants;
mod lost_links;
mod own_lease;

pub(crate) use holds::ReentrantHolds;
pub(crate) use late_grants::{Grant, LateGrants};
pub(crate) use lost_links::LostLinks;
pub(crate) use own_lease::{OwnLease, refusal};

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
