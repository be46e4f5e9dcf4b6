//! A [`RareCase`] lets a test prove that it has met its case. The idea is TigerBeetle's.
//!
//! A test of a rare case often checks only that nothing went wrong, so it still passes when a change of timing or of a
//! size keeps it from getting there. The code therefore calls [`RareCase::reach`] in that case, and the test wraps its
//! steps in `RareCase::assert_reached`. A search for the name of a case leads from either to the other.
//!
//! Cases are counted for each thread, and only in unit tests: the server contains no code for them. The planted
//! mistakes (`mistake.rs`) prove the other half, that a test notices a wrong result.

/// A rare case that a test must meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RareCase {
    // Roles.
    /// A leader has resigned, and continues because no other node was elected.
    LeaderResumes,
    /// A leader discards its State, because the journal has lost entries.
    LeaderDiscardsState,
    /// A follower discards its State for a snapshot of the leader.
    FollowerDiscardsState,
    /// The journal could not be read, and the server tries again.
    JournalIsReadAgain,

    // Replication.
    /// The followers have committed an entry that the disk of the leader lacks.
    CommitPrecedesOwnDisk,
    /// A node replaces entries of its log by those of a later leader.
    EntriesAreReplaced,
    /// The leader sends entries that are no longer in its memory.
    EntriesAreSentFromDisk,
    /// A follower has no space for a snapshot of the leader.
    SnapshotDoesNotFit,
    /// A follower gives up a part of one snapshot for another snapshot.
    DownloadBeginsAgain,
    /// A part of a snapshot arrives from a node that no longer leads.
    FormerLeaderSendsPart,
}

impl RareCase {
    /// Notes that this thread has met the case.
    #[inline(always)]
    pub(crate) fn reach(self) {
        #[cfg(test)]
        in_tests::COUNTS.with_borrow_mut(|counts| *counts.entry(self).or_default() += 1);
    }
}

#[cfg(test)]
mod in_tests {
    use super::RareCase;
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local! {
        pub(super) static COUNTS: RefCell<BTreeMap<RareCase, u64>> = const { RefCell::new(BTreeMap::new()) };
    }

    impl RareCase {
        /// How often this thread has met the case. Each test has a thread of its own, so a test with many seeds can ask
        /// at its end whether any of them has met it.
        pub(crate) fn count(self) -> u64 {
            COUNTS.with_borrow(|counts| counts.get(&self).copied().unwrap_or(0))
        }

        /// Runs `steps`, which must meet the case.
        #[track_caller]
        pub(crate) fn assert_reached<T>(self, steps: impl FnOnce() -> T) -> T {
            let before = self.count();
            let result = steps();
            assert!(self.count() > before, "the test has not met its case: {self:?}");
            result
        }
    }

    #[test]
    fn neither_an_earlier_case_nor_another_one_counts() {
        RareCase::LeaderResumes.reach();
        let steps = || RareCase::LeaderResumes.assert_reached(|| RareCase::JournalIsReadAgain.reach());
        let error = std::panic::catch_unwind(steps).expect_err("the steps meet another case");
        assert_eq!(error.downcast_ref(), Some(&"the test has not met its case: LeaderResumes".to_owned()));
    }
}
