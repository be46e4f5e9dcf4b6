//! Compaction without the expired keys. A full disk may have no space for them, and none to log their deletion either.
//!
//! These keys stay in State until their deletion is logged. They must not become valid again meanwhile: a client could
//! renew such a key, and a restart would lose it.

use crate::engine::Engine;
use crate::journal::{Snapshot, WriteClass};
use crate::keyspace::SnapshotItem;
use crate::time::{Deadline, Millis};
use ahash::AHashSet;

/// The keys that a snapshot omits.
pub(super) struct OmittedKeys {
    expired_at: Millis,
    /// Tokens of the session locks that the engine extends even after their deadline.
    kept_tokens: AHashSet<u64>,
}

impl OmittedKeys {
    pub(super) fn contains(&self, key: &SnapshotItem) -> bool {
        key.deadline.is_some_and(|deadline| deadline.passed(self.expired_at))
            && key.token.is_none_or(|token| !self.kept_tokens.contains(&token.number))
    }
}

impl Engine {
    /// The keys to omit from a snapshot that begins now; `None` unless the disk is full. O(number of session locks).
    pub(super) fn choose_omitted_keys(&mut self, snapshot: &mut dyn Snapshot) -> Option<OmittedKeys> {
        let is_full = self.journal.check_space(WriteClass::Growth).is_err();
        (is_full && self.is_expiry_due() && snapshot.try_omit_expired_keys()).then(|| {
            self.local.omitted_expired_at = Some(self.replica.now);
            OmittedKeys {
                expired_at: self.replica.now,
                kept_tokens: self.local.session_locks.extended_tokens().collect(),
            }
        })
    }

    /// Must be called before the engine follows a step of the wall clock. Makes the deadlines of omitted keys
    /// independent of that clock. O(number of keys) if any of them may be left.
    pub(in crate::engine) fn keep_omitted_keys_expired(&mut self) {
        if let Some(expired_at) = self.local.omitted_expired_at.take()
            && self.is_expiry_due()
        {
            let state = &mut self.replica.state;
            let fixed = |old: Deadline| (old.wall && old.passed(expired_at)).then_some(Deadline { wall: false, ..old });
            for (db, key, deadline) in state.map_deadlines(fixed) {
                state.db_handle(&mut self.replica.recorder, db, Millis(i64::MIN)).set_deadline(&key, deadline);
            }
        }
    }

    /// Must be called before the engine reads the journal, because it extends expired locks that it finds there. Ends
    /// the thread of a snapshot that omits keys, so that it cannot replace these files later.
    pub(in crate::engine) fn end_omitting_snapshot(&mut self) {
        if let Some(snapshot) = self.local.snapshot.as_mut().filter(|snapshot| snapshot.omits_keys) {
            snapshot.sender = None;
            // The journal is sound after each result.
            let _ = snapshot.outcome.recv();
        }
    }
}
