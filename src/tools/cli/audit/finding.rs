//! The mistakes that the audit finds.

use super::event::Example;

/// Worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    Overlap,
    NeverReleased,
    DelAfterFailure,
    OutlivedLease,
    NoTtl,
    TwoStep,
    PlainDel,
    GetThenDel,
    BlindRenewal,
    ConstantOwner,
    NearLease,
}

#[derive(Clone)]
pub(super) struct Finding {
    pub(super) rule: Rule,
    pub(super) is_certain: bool,
    pub(super) count: u64,
    pub(super) example: Example,
}

impl Rule {
    /// The id for programs, and the problem.
    pub(super) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Overlap => ("overlap", "A second client got the lock before the first one had released it."),
            Self::NeverReleased => (
                "never-released",
                "The key is wanted but never released. Unless it is a leader lock or a throttle, it may be stuck.",
            ),
            Self::DelAfterFailure => {
                ("del-after-failure", "A client releases after a failed attempt, which deletes the holder's lock.")
            }
            Self::OutlivedLease => ("outlived-lease", "The lease expired before the holder had released the lock."),
            Self::NoTtl => ("no-ttl", "The lock has no TTL, so it never expires if its holder crashes."),
            Self::TwoStep => {
                ("two-step", "EXPIRE follows in a second step, so a crash in between leaves a lock without a TTL.")
            }
            Self::PlainDel => ("plain-del", "DEL checks no owner, so a slow holder deletes the next holder's lock."),
            Self::GetThenDel => ("get-then-del", "GET and DEL are two steps, so the lock can change hands in between."),
            Self::BlindRenewal => {
                ("blind-renewal", "The renewal has no atomic owner check, so it can change another holder's lock.")
            }
            Self::ConstantOwner => {
                ("constant-owner", "All holders store the same value, so no check tells them apart.")
            }
            Self::NearLease => ("near-lease", "The work takes most of a lease that is never renewed."),
        }
    }
}
