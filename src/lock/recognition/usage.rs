//! [`Usage`]: tells locks from the other keys that `SET .. NX` creates, by what clients do with the keys of one name.
//!
//! A lock is given back. A nonce, a throttle or an idempotency key is left to expire, a rate limiter is incremented,
//! and a one-time code is consumed. But a cache entry and a password-reset token are deleted too, so only a release
//! that compares an owner makes the verdict certain.
//!
//! Such a release is DELIFEQ, `DELEX .. IFEQ`, or a script that gets both the key and its value.

use crate::base::limits::LOCK_RELEASES_MIN;
use crate::lock::Verdict;

/// When a count reaches this, all are halved, so that the verdict follows a change of the application.
const HALVING_COUNT: u32 = 1 << 16;

/// What a client has done with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    Take,
    /// It has deleted the key without naming an owner.
    Release,
    /// It has deleted the key with a request that compares the owner, or has returned too late to do so. The owner must
    /// be able to [identify a holder](super::values::may_identify_holder).
    CheckedRelease,
    /// It has incremented the value, or consumed it with GETDEL.
    Data,
}

/// What the journal keeps of a [`Usage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NameFacts {
    pub(crate) verdict: Verdict,
    /// Whether a holder has renewed a key with a request that names both the key and its value. One-time codes are
    /// consumed as locks are released, but nobody renews them in this way.
    pub(crate) is_renewed: bool,
}

impl NameFacts {
    /// Those of a name that is not stored.
    pub(crate) const NONE: Self = Self { verdict: Verdict::Data, is_renewed: false };
}

/// What clients have done with the keys of one name.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// How often each [`Use`] has occurred.
    counts: [u32; 4],
    /// See [`NameFacts::is_renewed`].
    pub(crate) is_renewed: bool,
}

impl Usage {
    /// A usage with these facts, which the first requests after a restart cannot overturn.
    pub(crate) fn of(facts: NameFacts) -> Self {
        /// More than the locks of one name that are usually held at once.
        const CYCLES: u32 = 1024;
        let counts = match facts.verdict {
            verdict if verdict.is_certain() => [CYCLES, 0, CYCLES, 0],
            verdict if verdict.is_listed() => [CYCLES, CYCLES, 0, 0],
            _ => [0; 4],
        };
        Self { counts, is_renewed: facts.is_renewed }
    }

    pub(crate) fn facts(self) -> NameFacts {
        NameFacts { verdict: self.verdict(), is_renewed: self.is_renewed }
    }

    #[inline]
    pub(crate) fn count(&mut self, what: Use) {
        self.counts[what as usize] += 1;
        if self.counts[what as usize] == HALVING_COUNT {
            self.counts = self.counts.map(|count| count / 2);
        }
    }

    /// Adds the uses of another name.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.counts = std::array::from_fn(|at| self.counts[at] + other.counts[at]);
        if self.counts.iter().any(|count| *count >= HALVING_COUNT) {
            self.counts = self.counts.map(|count| count / 2);
        }
    }

    pub(crate) fn total(self) -> u32 {
        self.counts.iter().sum()
    }

    /// Whether clients release at least half of the keys, and rarely use one as data.
    #[inline]
    pub(crate) fn is_lock(self) -> bool {
        let [takes, unchecked, checked, data_uses] = self.counts;
        let releases = unchecked + checked;
        releases >= LOCK_RELEASES_MIN && 2 * releases >= takes && 2 * data_uses < releases
    }

    /// Whether the name is a lock, and at least half of its releases compare an owner.
    #[inline]
    pub(crate) fn is_certain(self) -> bool {
        let [_, unchecked, checked, _] = self.counts;
        checked >= LOCK_RELEASES_MIN && checked >= unchecked && self.is_lock()
    }

    #[inline]
    pub(crate) fn verdict(self) -> Verdict {
        match self.is_lock() {
            true if self.is_certain() => Verdict::Proven,
            true => Verdict::Likely,
            false => Verdict::Data,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Use::{CheckedRelease, Data, Release, Take};
    use super::*;

    #[test]
    fn only_releases_that_compare_an_owner_make_a_lock_certain() {
        for (uses, expected) in [
            (&[Take, Release][..], Verdict::Likely),
            (&[Take, CheckedRelease], Verdict::Proven),
            (&[Take, CheckedRelease, Take, Release, Take, Release], Verdict::Likely),
            (&[Take, Take, Take, CheckedRelease], Verdict::Data),
        ] {
            let mut usage = Usage::default();
            uses.repeat(10).into_iter().for_each(|what| usage.count(what));
            assert_eq!(usage.verdict(), expected, "{uses:?}");
        }
    }

    #[test]
    fn the_verdict_follows_what_clients_do_now() {
        let mut usage = Usage::default();
        for (uses, times, is_lock) in [
            (&[Take, Release][..], 1, false),
            (&[Take, Release], 1, true),
            (&[Take, Take, Take, Release], 4 * HALVING_COUNT, false),
            (&[Take, Release], HALVING_COUNT / 2, true),
            (&[Take, Data, Release], HALVING_COUNT, false),
        ] {
            (0..times).flat_map(|_| uses).for_each(|what| usage.count(*what));
            assert_eq!(usage.is_lock(), is_lock, "{uses:?}");
        }
    }
}
