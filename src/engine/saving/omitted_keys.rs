//! Compaction without the expired keys. A full disk may have no space for them, and none to log their deletion either.
//!
//! These keys stay in State until their deletion is logged. They must not become valid again meanwhile: a client could
//! renew such a key, and a restart would lose it.

use crate::engine::Engine;
use crate::journal::{Snapshot, WriteClass};
use crate::keyspace::SnapshotItem;
use crate::time::{Deadline, Millis};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The last snapshot that has omitted keys.
#[derive(Debug, Default)]
pub(crate) struct LastOmission {
    /// The time at which these keys had expired. `None` if no such key depends on the wall clock.
    expired_at: Option<Millis>,
    /// Disconnected when the thread of the snapshot has ended.
    thread: Option<Receiver<()>>,
}

/// The keys that a snapshot omits. Its thread must keep this value until it has finished the snapshot.
pub(super) struct OmittedKeys {
    expired_at: Millis,
    /// See [`LastOmission::thread`].
    _thread: Sender<()>,
}

impl OmittedKeys {
    pub(super) fn contains(&self, key: &SnapshotItem) -> bool {
        key.deadline.is_some_and(|deadline| deadline.passed(self.expired_at))
    }
}

impl Engine {
    /// The keys to omit from a snapshot that begins now; `None` unless the disk is full.
    pub(super) fn choose_omitted_keys(&mut self, snapshot: &mut dyn Snapshot) -> Option<OmittedKeys> {
        let is_full = self.journal.check_space(WriteClass::Growth).is_err() && self.defers_expiry();
        (is_full && self.has_expired_keys() && snapshot.try_omit_expired_keys()).then(|| {
            let (expired_at, (sender, thread)) = (self.replica.now, channel());
            self.local.compactions.last_omission = LastOmission { expired_at: Some(expired_at), thread: Some(thread) };
            OmittedKeys { expired_at, _thread: sender }
        })
    }

    /// Must be called before the engine follows a step of the wall clock. Makes the deadlines of omitted keys
    /// independent of that clock. O(number of keys) if any of them may be left.
    pub(in crate::engine) fn keep_omitted_keys_expired(&mut self) {
        if let Some(expired_at) = self.local.compactions.last_omission.expired_at.take()
            && self.has_expired_keys()
        {
            let state = &mut self.replica.state;
            let fixed = |old: Deadline| (old.wall && old.passed(expired_at)).then_some(Deadline { wall: false, ..old });
            for (db, key, deadline) in state.map_deadlines(fixed) {
                state.db_handle(&mut self.replica.recorder, db, Millis(i64::MIN)).set_deadline(&key, deadline);
            }
        }
    }

    /// Must be called after [`Engine::cancel_snapshot`], before the engine loads the journal. Otherwise the engine
    /// could load and extend an expired lock, and the cancelled thread could then finish a snapshot without it.
    pub(in crate::engine) fn wait_for_omitting_snapshot(&mut self) {
        if let Some(thread) = self.local.compactions.last_omission.thread.take() {
            thread.recv().expect_err("the thread sends nothing");
        }
    }
}
