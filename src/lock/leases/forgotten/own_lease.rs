//! [`OwnLease`]: what is left of a hold without its reentries.

use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Deadline, Millis};

/// Redisson stops renewing an inner hold only when it has the reply to the release. A renewal can follow within this
/// time, although the thread believes that it holds nothing.
const STRAY_RENEWAL_MS: i64 = 1000;

/// The lease of a hold that was reentered since its thread has last proved that it knows of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnLease {
    /// When the hold would end without its reentries.
    deadline: Deadline,
    /// The part of the count that belongs to this lease.
    count: i64,
    renewed_at: Millis,
    /// When an inner hold was last released.
    released_at: Option<Millis>,
    /// Whether the server has seen the grant, and no renewal.
    pub(super) is_first: bool,
    pub(super) is_in_doubt: bool,
    /// Whether the key has the own deadline in place of the later one that the last release has asked for.
    is_enforced: bool,
}

impl OwnLease {
    /// The lease of a hold with this deadline and count, before its first reentry.
    pub(crate) fn new(deadline: Deadline, count: i64, renewed_at: Millis) -> Self {
        Self { deadline, count, renewed_at, released_at: None, is_first: false, is_in_doubt: false, is_enforced: false }
    }

    /// Event: a reentry or a release has changed the count.
    pub(crate) fn recount(&mut self, before: i64, after: i64, now: Millis) {
        if after < before {
            self.released_at = Some(now);
        }
        if !is_made(Mistake::KeepOwnCount) {
            self.count = self.count.min(after);
        }
        self.is_enforced = false;
    }

    /// Event: a client renews the lock, which has this count. Returns whether that proves that the thread knows of its
    /// hold. The caller then drops this lease, because it equals that of the key.
    #[must_use]
    pub(crate) fn renew(&mut self, deadline: Deadline, count: i64, now: Millis) -> bool {
        if !is_made(Mistake::IgnoreInnerRenewal) {
            self.deadline = deadline;
        }
        (self.renewed_at, self.is_first, self.is_enforced) = (now, false, false);

        let may_be_stray = self.released_at.is_some_and(|at| now.since(at) <= STRAY_RENEWAL_MS);
        let is_own = count <= self.count || is_made(Mistake::TrustInnerRenewal);
        is_own && (!may_be_stray || is_made(Mistake::TrustStrayRenewal)) && !is_made(Mistake::KeepDoubt)
    }

    /// Event: the server moves the deadline of the key. It shortens a lease only as [`OwnLease::limit`] says, and
    /// extends one by the time in which no holder could renew it.
    pub(crate) fn adjust(&mut self, old: Deadline, new: Deadline) {
        match new.at.since(old.at) {
            ..0 => self.is_enforced = true,
            extra_ms => self.deadline.at.0 = self.deadline.at.0.saturating_add(extra_ms),
        }
    }

    /// Event: a break ends, during which the thread may have lost track of all holds that the key now has.
    pub(super) fn doubt(&mut self, deadline: Deadline, count: i64) {
        if deadline.at > self.deadline.at {
            self.deadline = deadline;
        }
        if !is_made(Mistake::CountOnlyFirstGrant) {
            self.count = count;
        }
        self.is_in_doubt = true;
    }

    /// The earlier deadline that a key with this deadline and count must get.
    pub(crate) fn limit(&self, deadline: Deadline, count: i64) -> Option<Deadline> {
        let is_in_doubt = self.is_in_doubt || is_made(Mistake::DoubtWithoutBreak);
        let has_inner_hold = count > self.count && !is_made(Mistake::EndInnerHold);
        (is_in_doubt && !has_inner_hold && self.deadline.at < deadline.at).then_some(self.deadline)
    }

    /// Whether the hold would have lasted longer without the rule, if it expires now.
    pub(crate) fn is_enforced(&self) -> bool {
        self.is_enforced
    }

    /// The time since the grant or the last renewal.
    pub(crate) fn renewed_ms(&self, now: Millis) -> i64 {
        now.since(self.renewed_at).max(0)
    }

    /// For how long only reentries have kept the hold; `None` while its own lease lasts.
    pub(crate) fn overdue_ms(&self, now: Millis) -> Option<i64> {
        (self.deadline.passed(now) && !self.is_enforced).then(|| now.since(self.deadline.at))
    }
}
