//! Keeps the fencing tokens of LOCK and of Redisson's `RFencedLock` in one order.
//!
//! Redisson counts the tokens of each lock with INCR in a separate key. Two rules make the tokens of one lock grow:
//!
//! - If that counter exists, LOCK takes a token above it, and raises the counter to its token.
//! - If it does not, LOCK leaves nothing behind. So once the server has issued any token, a new counter starts from the
//!   server's next one.
//!
//! Other counters count by one, so a server that only Redisson uses has the tokens of Redis, until a restore raises
//! them all to the server's next token.

use crate::base::limits::SHARED_TOKEN_MAX;

/// The token that follows both a counter of Redisson and the tokens of the server, whose next one is `next`. `None` if
/// the counter is too large.
pub(crate) fn shared_token(next: u64, count: i64) -> Option<u64> {
    let count = u64::try_from(count).unwrap_or(0);
    (count < next.max(SHARED_TOKEN_MAX)).then_some(next.max(count + 1))
}
