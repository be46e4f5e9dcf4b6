//! `LOCK .. XX FINAL`: the holder has finished, and lets its lease end on purpose. The view counts that as a release.
//! It does the same if the holder of a string shortens its lease, as ShedLock does for `lockAtLeastFor`.
//!
//! The journal does not contain this, so the lease counts as expired after a restart or a change of the leader.

use super::clients::Renewer;
use crate::base::time::Deadline;
use crate::data_types::value::Value;
use crate::database::keyspace::db::Db;
use crate::database::keyspace::{DbHandle, HoldEnd};
use crate::lock::leases::hold_end::EndReason;

impl Db {
    /// Why the present deadline of an item is meant to be its last one; `None` if it is not.
    pub(super) fn final_reason(&self, handle: u32) -> Option<EndReason> {
        let (last, reason) = self.locks.unusual.get(handle)?.final_deadline?;
        (Some(last) == self.deadline(handle)).then_some(reason)
    }
}

impl DbHandle<'_> {
    /// Notes that the present deadline of `key` is planned. A later renewal sets another one, which is not.
    pub(crate) fn note_final_lease(&mut self, key: &[u8]) {
        let (hash, db) = (self.state.hash(key), &mut self.state.dbs[self.db]);
        if let Some(handle) = db.find(hash, key).filter(|handle| db.items[*handle].lease.has_begun())
            && let Some(deadline) = db.deadline(handle)
        {
            db.locks.unusual.note_final_deadline(handle, deadline, EndReason::Planned);
        }
    }

    /// A hold is about to get another `deadline`. Only strings count, because Redisson also shortens a lease for an
    /// inner `lock(lease)`.
    #[inline]
    pub(super) fn note_if_shortened(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        if !matches!(item.value, Value::String(_)) || !item.lease.is_lock() || self.recorder.is_applying() {
            return;
        }

        // An operator may send a bare PEXPIRE too, but the script of a library checks the owner first.
        let is_by_holder =
            matches!(by, Renewer::Holder) || matches!(by, Renewer::Anyone) && self.recorder.caller().is_scripted;
        if is_by_holder && db.deadline(handle).is_some_and(|old| deadline.at < old.at) {
            db.locks.unusual.note_final_deadline(handle, deadline, EndReason::Planned);
        }
    }

    /// How the hold of an item ends whose deadline has passed.
    pub(in crate::database::keyspace) fn end_of_lease(&mut self, handle: u32) -> HoldEnd {
        let db = &mut self.state.dbs[self.db];
        if db.is_refused(handle) {
            db.locks.unusual.note(handle).end_reason = Some(EndReason::Forgotten);
        }

        let Some(reason) = db.final_reason(handle) else { return HoldEnd::Expired };
        db.locks.unusual.note(handle).end_reason.get_or_insert(reason);
        if reason == EndReason::Planned { HoldEnd::Released } else { HoldEnd::Expired }
    }
}
