//! The [extras](crate::lock::leases::extras) of unusual holds: their notes and identities.

use crate::base::shrink::Shrink;
use crate::base::time::{Deadline, Millis};
use crate::database::keyspace::{DbHandle, State};
use crate::lock::format::Hold;
use crate::lock::format::hold_key::is_hold_key;
use crate::lock::leases::extras::{HoldExtras, HoldNote};
use crate::lock::leases::hold_end::EndReason;
use crate::lock::leases::identity::Identities;
use crate::lock::recognition::judge::is_lock_if_awaited;
use ahash::AHashMap;

/// The unusual holds of one database, by the handles of their items. Only an item whose hold has begun has extras.
#[derive(Default)]
pub(super) struct UnusualHolds {
    extras: AHashMap<u32, HoldExtras>,
}

impl UnusualHolds {
    /// Forgets a hold that ends.
    #[inline]
    pub(super) fn remove(&mut self, handle: u32) -> Option<HoldNote> {
        if self.extras.is_empty() { None } else { self.remove_extras(handle) }
    }

    #[inline(never)]
    fn remove_extras(&mut self, handle: u32) -> Option<HoldNote> {
        let extras = self.extras.remove(&handle)?;
        self.extras.shrink_if_sparse();
        extras.note
    }

    #[inline]
    pub(super) fn get(&self, handle: u32) -> Option<&HoldExtras> {
        if self.extras.is_empty() { None } else { self.extras.get(&handle) }
    }

    pub(super) fn entry(&mut self, handle: u32) -> &mut HoldExtras {
        self.extras.entry(handle).or_default()
    }

    pub(super) fn note(&mut self, handle: u32) -> &mut HoldNote {
        self.entry(handle).note.get_or_insert_default()
    }

    /// If the hold ends with this `deadline`, it does so for this `reason`.
    pub(super) fn note_final_deadline(&mut self, handle: u32, deadline: Deadline, reason: EndReason) {
        self.note(handle);
        self.entry(handle).final_deadline = Some((deadline, reason));
    }

    pub(super) fn find_note(&self, handle: u32) -> Option<HoldNote> {
        self.get(handle)?.note
    }
}

/// [Identities](crate::lock::leases::identity).
impl State {
    /// The number of the identity of a hold; `None` if nobody has looked at it.
    pub(crate) fn identity(&self, hold: &Hold<'_>) -> Option<u64> {
        self.dbs[hold.item.db].locks.unusual.get(self.handle_of(hold.item.db, hold.item.key)?)?.identities.get(hold)
    }

    /// Gives the numbers after `last` to the holds of `key` that LOCKS GET shows, unless they have an identity.
    pub(crate) fn identify_holds(&mut self, db: usize, key: &[u8], skipped: usize, last: &mut u64, now: Millis) {
        let Some(handle) = self.handle_of(db, key) else { return };
        self.forget_ended_holds(db, handle, now);

        let lock = self.lock_at(db, handle, now);
        let holds = lock.shown_holds(skipped).into_iter().filter(|hold| hold.item.lease.has_begun());
        let describe = |hold: Hold<'_>| {
            Some((self.handle_of(db, hold.item.key)?, Identities::opaque_value(lock, &hold), hold.owner.into()))
        };
        for (handle, opaque, owner) in holds.filter_map(describe).collect::<Vec<_>>() {
            *last += 1;
            self.dbs[db].locks.unusual.entry(handle).identities.insert(owner, *last, opaque);
        }
    }

    /// The owners that no longer hold an item lose their identities.
    pub(in crate::database::keyspace) fn forget_ended_holds(&mut self, db: usize, handle: u32, now: Millis) {
        let Some(extras) = self.dbs[db].locks.unusual.extras.get_mut(&handle) else { return };
        let mut identities = std::mem::take(&mut extras.identities);
        identities.forget_ended(self.lock_at(db, handle, now));
        self.dbs[db].locks.unusual.entry(handle).identities = identities;
    }
}

impl DbHandle<'_> {
    /// The value of an item is about to be written, which may begin another hold in it.
    #[inline(always)]
    pub(in crate::database::keyspace) fn before_write(&mut self, handle: u32) {
        if self.state.dbs[self.db]
            .locks
            .unusual
            .get(handle)
            .is_some_and(|extras| extras.identities.may_be_outdated(self.now))
        {
            self.state.forget_ended_holds(self.db, handle, self.now);
        }
    }
}

impl State {
    /// Changes the note of `key`, if that is a lock, a hold key, or a string that waiters make a lock.
    pub(crate) fn note_hold(&mut self, db: usize, key: &[u8], change: impl FnOnce(&mut HoldNote)) {
        let Some(handle) = self.handle_of(db, key) else { return };
        let item = self.dbs[db].as_lock(db, handle);
        if item.lease.has_begun() && (item.lease.is_lock() || is_lock_if_awaited(item) || is_hold_key(key)) {
            change(self.dbs[db].locks.unusual.note(handle));
        }
    }
}
