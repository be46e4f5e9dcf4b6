//! `LOCK .. XX FINAL`: the holder has finished, and lets its lease end on purpose. The view counts that as a release.
//!
//! The journal does not contain this, so the lease counts as expired after a restart or a change of the leader.

use crate::database::keyspace::{DbHandle, HoldEnd};

impl DbHandle<'_> {
    /// Notes that the present deadline of `key` is planned. A later renewal sets another one, which is not.
    pub(crate) fn mark_lease_final(&mut self, key: &[u8]) {
        let (hash, db) = (self.state.hash(key), &mut self.state.dbs[self.db]);
        if let Some(handle) = db.find(hash, key).filter(|handle| db.items[*handle].lease.has_begun())
            && let Some(deadline) = db.deadline(handle)
        {
            db.marked.note(handle);
            db.marked.marks(handle).final_deadline = Some(deadline);
        }
    }

    /// How the hold of an item ends whose deadline has passed.
    pub(in crate::database::keyspace) fn end_of_lease(&mut self, handle: u32) -> HoldEnd {
        let db = &mut self.state.dbs[self.db];
        if db.is_forgotten(handle) {
            db.marked.note(handle).is_forgotten = true;
        }

        let planned = db.marked.get(handle).and_then(|marks| marks.final_deadline);
        if planned.is_none() || planned != db.deadline(handle) {
            return HoldEnd::Expired;
        }
        db.marked.note(handle).is_planned = true;
        HoldEnd::Released
    }
}
