//! Compaction without the expired keys. A full disk may have no space for them, and none to log their deletion either.
//!
//! These keys stay in State until their deletion is logged. They must not become valid again meanwhile: a client could
//! renew such a key, and a restart would lose it.

use super::Storage;
use crate::base::time::{Deadline, Millis};
use crate::database::keyspace::CapturedItem;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The last snapshot that has omitted keys.
#[derive(Debug, Default)]
pub(super) struct LastOmission {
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
    pub(super) fn contains(&self, key: &CapturedItem) -> bool {
        key.deadline.is_some_and(|deadline| deadline.passed(self.expired_at))
            && key.watchdog_limit < Some(self.expired_at)
    }
}

impl LastOmission {
    /// Waits for the thread of a cancelled snapshot. Otherwise the engine could load and extend an expired lock, and
    /// that thread could then finish a snapshot without it.
    pub(super) fn wait_for_thread(&mut self) {
        if let Some(thread) = self.thread.take() {
            thread.recv().expect_err("the thread sends nothing");
        }
    }
}

impl Storage<'_> {
    /// The keys to omit from a snapshot that begins now.
    pub(super) fn omit_expired_keys(&mut self) -> OmittedKeys {
        let (expired_at, (sender, thread)) = (self.dataset.now, channel());
        self.own.last_omission = LastOmission { expired_at: Some(expired_at), thread: Some(thread) };
        OmittedKeys { expired_at, _thread: sender }
    }

    /// Follows a step of the wall clock, except with the deadlines of omitted keys. O(number of keys) if any of them
    /// may be left.
    pub(in crate::execution::engine) fn set_wall_offset(&mut self, offset_ms: i64) {
        if let Some(expired_at) = self.own.last_omission.expired_at.take()
            && self.dataset.has_expired_keys()
        {
            let state = &mut self.dataset.state;
            let fixed = |old: Deadline| (old.wall && old.passed(expired_at)).then_some(Deadline { wall: false, ..old });
            for (db, key, deadline) in state.map_deadlines(fixed) {
                state.db_handle(&mut self.dataset.recorder, db, Millis(i64::MIN)).set_deadline(&key, deadline);
            }
        }
        self.dataset.state.set_wall_offset(offset_ms);
    }
}
