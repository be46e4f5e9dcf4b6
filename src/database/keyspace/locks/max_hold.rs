//! Carries out [`lock-max-hold`](crate::lock::leases::max_hold) for the scripts of Redisson.

use crate::base::time::Deadline;
use crate::database::keyspace::{DbHandle, State};
use crate::lock::leases::forgotten::count_of;
use crate::lock::leases::hold_end::EndReason;
use crate::lock::leases::max_hold::is_overdue;

impl State {
    /// Whether `lock-max-hold` has refused more time to the hold with its lease in `item`, or has revoked it.
    pub(crate) fn ends_by_max_hold(&self, db: usize, item: &[u8]) -> bool {
        self.handle_of(db, item).is_some_and(|handle| {
            let db = &self.dbs[db];
            db.final_reason(handle) == Some(EndReason::MaxHold)
                || db.locks.unusual.find_note(handle).is_some_and(|note| note.replaces_overdue_hold)
        })
    }
}

impl DbHandle<'_> {
    /// Whether a hold of the lock `key` is overdue. `item` is the key that has the lease of this hold.
    pub(crate) fn is_overdue(&self, key: &[u8], item: &[u8]) -> bool {
        let handle = self.state.handle_of(self.db, item).filter(|it| !self.state.is_expired(self.db, *it, self.now));
        let lease = handle.map(|handle| self.state.dbs[self.db].items[handle].lease);
        lease.is_some_and(|lease| is_overdue(&self.recorder.settings.max_holds, key, lease, self.now))
    }

    /// Whether the running command must not add `by` to a count in the hash `key`.
    #[inline]
    pub(crate) fn is_overdue_reentry(&mut self, key: &[u8], by: i64) -> bool {
        !self.recorder.settings.max_holds.is_empty() && by > 0 && self.refuses_more_time(key)
    }

    /// Whether the running command must leave `key` with its `old` deadline.
    #[inline]
    pub(crate) fn is_overdue_renewal(&mut self, key: &[u8], old: Option<Deadline>, new: Deadline) -> bool {
        !self.recorder.settings.max_holds.is_empty()
            && old.is_some_and(|old| old.at < new.at)
            && self.refuses_more_time(key)
    }

    /// An operator's own PEXPIRE is no script, and still gives time. An entry is never scripted either.
    #[inline(never)]
    fn refuses_more_time(&mut self, key: &[u8]) -> bool {
        if !self.recorder.caller().is_scripted || !self.is_overdue(key, key) {
            return false;
        }
        let handle = self.state.handle_of(self.db, key).expect("an overdue hold exists");
        let db = &mut self.state.dbs[self.db];
        let Some(deadline) = count_of(&db.items[handle].value).and(db.deadline(handle)) else { return false };

        db.locks.unusual.note_final_deadline(handle, deadline, EndReason::MaxHold);
        self.depend_on(key);
        true
    }
}
