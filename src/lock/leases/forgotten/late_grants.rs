//! [`LateGrants`]: finds the grants whose reply was late, because their commit was or because a stall delayed them.

use super::LATE_MS;
use crate::base::mistake::Mistake;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::HoldId;
use std::collections::VecDeque;

/// One hold. The time tells it from a later one that has the same id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Grant {
    pub(crate) hold: HoldId,
    pub(crate) at: Millis,
}

/// A grant whose reply may turn out to be late. `P` is a position in the journal.
struct Pending<P> {
    grant: Grant,
    /// The position of the entry before its own.
    after: P,
    has_waited: bool,
}

/// The grants of this leader, until they are committed.
#[derive(Default)]
pub(crate) struct LateGrants<P> {
    /// In the order of their entries.
    pending: VecDeque<Pending<P>>,
    /// Requests up to this time may have waited for the end of a stall.
    backlog_until: Millis,
}

impl<P: Ord + Copy + Default> LateGrants<P> {
    /// Event: a stall has ended. The server cannot tell how long a request has waited in its socket, and a busy one
    /// needs seconds to read them all. So each grant within [`LATE_MS`] counts as late.
    pub(crate) fn expect_backlog(&mut self, now: Millis) {
        self.backlog_until = Millis(now.0 + LATE_MS);
    }

    /// Event: a grant, or the reentry of a hold in doubt. Its entry follows the position `after`. Returns when to call
    /// [`LateGrants::pop_late`], if no commit may cause that call.
    #[inline]
    pub(crate) fn granted(&mut self, grant: Grant, after: Option<P>) -> Option<Millis> {
        let mut has_waited = grant.at < self.backlog_until;
        Mistake::IgnoreBacklog.replace(&mut has_waited, false);
        if has_waited || after.is_some() {
            self.pending.push_back(Pending { grant, after: after.unwrap_or_default(), has_waited });
        }
        has_waited.then_some(self.backlog_until)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// When [`LateGrants::pop_late`] has work although nothing is committed.
    pub(crate) fn next_timer(&self, now: Millis) -> Option<Millis> {
        (now < self.backlog_until && !self.is_empty()).then_some(self.backlog_until)
    }

    /// Forgets the grants that are committed, up to the first late one, and returns that. Must be called after each
    /// commit. `committed` is `None` if replies wait for no journal.
    pub(crate) fn pop_late(&mut self, committed: Option<P>, now: Millis) -> Option<Grant> {
        // A thread may have several requests in the backlog, and the break ends after the last one.
        let has_backlog = now < self.backlog_until;
        while let Some(&Pending { grant, after, has_waited }) = self.pending.front() {
            if committed.is_some_and(|at| at <= after) || has_waited && has_backlog {
                return None;
            }
            self.pending.pop_front();

            let is_commit_late = committed.is_some() && now.since(grant.at) > LATE_MS;
            if has_waited || is_commit_late {
                return Some(grant);
            }
        }
        self.pending.shrink_if_sparse();
        None
    }
}
