//! The *identity* of a hold, with which an operator releases exactly the hold that was shown.
//!
//! The owner is not enough, because a pooled thread or a constant value takes the same lock again. So the leader gives
//! a hold a number when somebody first looks at it, and keeps that among its [marks](super::marks) until the hold ends.
//! A grant pays nothing, and no entry stores the number.

use super::claim::number;

/// The error for an identity that no present hold has.
pub(crate) const HAS_ENDED: &str = "NOTHELD this hold has ended";
/// The error for an identity of another [`Issuer`].
pub(crate) const IS_UNKNOWN: &str =
    "UNKNOWNHOLD the server has restarted or the leader has changed, so look at the lock again";

/// One process during one term. Its numbers mean nothing to another one.
pub(crate) struct Issuer(String);

impl Issuer {
    /// `run_id` is the random id of the process.
    pub(crate) fn new(run_id: &str, term: u64) -> Self {
        Self(format!("{run_id:.16}-{term}-"))
    }

    /// The identity with this number.
    pub(crate) fn identity(&self, number: u64) -> String {
        format!("{}{number}", self.0)
    }

    /// The opposite of [`Issuer::identity`].
    pub(crate) fn number(&self, identity: &[u8]) -> Option<u64> {
        number(identity.strip_prefix(self.0.as_bytes())?)
    }
}
