//! The invariants of [`lock`](super) that relate two moments, as assertions. Only tests compile this file.

use super::sessions::{KeeperId, SessionLocks};
use crate::base::time::Millis;
use crate::lock::LockName;
use std::collections::BTreeMap;

/// What keeps a hold.
pub(crate) struct Hold {
    pub(crate) deadline: Option<Millis>,
    pub(crate) keepers: Vec<KeeperId>,
}

/// All holds of a leader at one moment.
pub(crate) struct Holds {
    /// By token, and the key that has it.
    pub(crate) by_token: BTreeMap<(u64, LockName), Hold>,
    pub(crate) last_token: u64,
}

impl Holds {
    /// A later hold has a larger token than each earlier one.
    pub(crate) fn assert_tokens_rose(&self, earlier: &Self) {
        let mut floor = earlier.last_token;
        for (token, _) in self.by_token.keys().filter(|hold| !earlier.by_token.contains_key(hold)) {
            assert!(*token > floor, "a new hold has the token {token}, after {floor}");
            floor = *token;
        }
        assert!(self.last_token >= floor, "the next token could repeat {floor}");
    }

    /// Without a command, a hold ends only with its last keeper, or after its deadline.
    pub(crate) fn assert_none_ended_early(&self, earlier: &Self, sessions: &SessionLocks, now: Millis) {
        for ((_, (_, key)), hold) in earlier.by_token.iter().filter(|(hold, _)| !self.by_token.contains_key(hold)) {
            let may_end = match hold.keepers.as_slice() {
                [] => hold.deadline.is_some_and(|at| at < now),
                ids => ids.iter().all(|id| sessions.is_over(*id)),
            };
            assert!(may_end, "the hold of {} has ended early", key.escape_ascii());
        }
    }
}
