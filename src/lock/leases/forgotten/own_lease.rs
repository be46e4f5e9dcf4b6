//! [`OwnLease`]: what is left of a hold without its reentries.

use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Deadline, Millis};

/// The lease of a hold that was reentered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnLease {
    /// When the hold would end without its reentries.
    deadline: Deadline,
    /// The part of the count that belongs to this lease.
    count: i64,
    renewed_at: Millis,
    /// Whether the server has seen the grant, and no renewal.
    pub(super) is_first: bool,
    pub(super) is_in_doubt: bool,
    is_refused: bool,
}

impl OwnLease {
    /// The lease of a hold with this deadline and count, before its first reentry.
    pub(crate) fn new(deadline: Deadline, count: i64, renewed_at: Millis) -> Self {
        let is_in_doubt = is_made(Mistake::DoubtWithoutBreak);
        Self { deadline, count, renewed_at, is_first: false, is_in_doubt, is_refused: false }
    }

    /// Whether a script must fail that would add `by` to this `count`. The watchdog would keep the hold for
    /// `extension_ms` after its lease.
    pub(crate) fn refuses(&self, count: i64, by: i64, extension_ms: i64, now: Millis) -> bool {
        if by < 0 {
            if is_made(Mistake::AllowRefusedRelease) {
                return false;
            }
            return self.is_refused;
        }

        let mut has_inner_hold = count > self.count;
        Mistake::RefuseInnerHold.replace(&mut has_inner_hold, false);
        let is_overdue = now.since(self.deadline.at) > extension_ms;
        self.is_refused || (self.is_in_doubt && is_overdue && !has_inner_hold)
    }

    /// Event: a script has failed because of [`OwnLease::refuses`].
    pub(crate) fn refuse(&mut self) {
        (self.is_in_doubt, self.is_refused) = (true, true);
    }

    /// Event: a reentry or a release has changed the count. If the hold was refused, the leader has not used the rule.
    pub(crate) fn recount(&mut self, count: i64) {
        self.is_refused = false;
        if !is_made(Mistake::KeepOwnCount) {
            self.count = self.count.min(count);
        }
    }

    /// Event: a client renews the lock. The watchdog of an inner call may ask for less than the outer call has got.
    pub(crate) fn renew(&mut self, deadline: Deadline, now: Millis) {
        if !is_made(Mistake::IgnoreRenewal) {
            self.last_until(deadline);
        }
        (self.renewed_at, self.is_first, self.is_refused) = (now, false, false);
    }

    /// Event: the server adds time in which no holder could renew the lock.
    pub(crate) fn extend(&mut self, extra_ms: i64) {
        self.deadline.at.0 = self.deadline.at.0.saturating_add(extra_ms.max(0));
    }

    /// Event: a break ends, during which the thread may have lost track of all holds that the key now has.
    pub(super) fn doubt(&mut self, deadline: Deadline, count: i64) {
        self.last_until(deadline);
        if !is_made(Mistake::CountOnlyFirstGrant) {
            self.count = count;
        }
        self.is_in_doubt = true;
    }

    fn last_until(&mut self, deadline: Deadline) {
        if deadline.at > self.deadline.at {
            self.deadline = deadline;
        }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused
    }

    pub(crate) fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// The time since the grant or the last renewal.
    pub(crate) fn renewed_ms(&self, now: Millis) -> i64 {
        now.since(self.renewed_at).max(0)
    }

    /// For how long only reentries have kept the hold; `None` while its own lease lasts, and if it is about to end.
    pub(crate) fn overdue_ms(&self, now: Millis) -> Option<i64> {
        (self.deadline.passed(now) && !self.is_refused).then(|| now.since(self.deadline.at))
    }
}

/// The error for a refused hold whose key has this TTL. It must begin with `ERR`: Redisson repeats a request after most
/// other codes, and 3.20 releases the outer hold after `CLUSTERDOWN`.
pub(crate) fn refusal(ttl_ms: i64) -> String {
    format!(
        "ERR forgotten hold: this thread has held the lock since a server outage or stall, and the lease of its \
         outermost lock() has ended. The lock cannot be reentered or released, and expires in {ttl_ms} ms. Stop the \
         work that it protects, and try again after that. If the work needs more time, give the outermost lock() a \
         longer lease, or none"
    )
}
