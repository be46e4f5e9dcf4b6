//! Tells the rule for [forgotten holds](crate::lock::leases::forgotten) what happens to the items, and carries it out.
//!
//! Followers and a restart learn the same from the entries, and from the [hints](Hint) among them.

use super::Renewer;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Deadline, Millis};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::{Db, DbHandle, Recorder, State};
use crate::lock::HoldId;
use crate::lock::format::Keys;
use crate::lock::leases::forgotten::{Grant, OwnLease, count_of, may_be_reentrant};

/// The running script or entry has changed the count of a hold.
#[derive(Clone, Copy)]
pub(in crate::database::keyspace) struct Recount {
    hold: HoldId,
    /// Whether it has also set the TTL. A further change of that is a renewal.
    has_set_ttl: bool,
}

/// What the entries so far say about the past of the holds. No snapshot contains it.
#[derive(Default)]
pub(crate) struct Provenance {
    /// The time of the last snapshot that was loaded. Its effects look like grants, but its holds may have any age.
    pub(crate) snapshot_at: Option<Millis>,
    /// The time of the newest entry, if that is [`Hint::CleanStop`].
    pub(crate) stopped_at: Option<Millis>,
}

impl Db {
    /// Whether an item has its own deadline in place of a later one.
    pub(in crate::database::keyspace) fn is_forgotten(&self, handle: u32) -> bool {
        self.locks.reentrant.own_lease(handle).is_some_and(OwnLease::is_enforced)
    }

    /// The deadline and the count of a hold to which the rule applies.
    fn reentrant_lease(&self, handle: u32) -> Option<(Deadline, i64)> {
        Some((self.deadline(handle)?, count_of(&self.items[handle].value)?))
    }
}

impl State {
    /// Must be called before the effects of each entry are applied.
    #[inline]
    pub(crate) fn begin_entry(&mut self, recorder: &mut Recorder) {
        (self.locks.provenance.stopped_at, recorder.locks.recount) = (None, None);
    }

    /// The entries with this time are a snapshot.
    pub(crate) fn note_snapshot(&mut self, at: Millis) {
        self.locks.provenance.snapshot_at = Some(at);
    }

    /// Whether a break can concern any hold. O(1) without such holds, and visits no key.
    pub(crate) fn has_reentrant_holds(&self) -> bool {
        self.dbs.iter().any(|db| !db.locks.reentrant.is_empty())
    }

    /// The key of a grant, if it is still held and was never renewed.
    pub(crate) fn unrenewed_key(&self, grant: Grant) -> Option<&[u8]> {
        let lock = self.by_id(grant.hold).filter(|lock| lock.lease.began_at(grant.at))?;
        let has_first_lease = self.dbs[lock.db].locks.reentrant.has_first_lease(grant.hold.item());
        (has_first_lease && count_of(lock.value).is_some()).then_some(lock.key)
    }

    pub(super) fn own_lease_of(&self, db: usize, key: &[u8]) -> Option<OwnLease> {
        let handle = self.handle_of(db, key)?;
        self.dbs[db]
            .locks
            .reentrant
            .own_lease(handle)
            .copied()
            .filter(|_| self.dbs[db].reentrant_lease(handle).is_some())
    }
}

impl DbHandle<'_> {
    /// Logs a hint about a break before the running command.
    pub(crate) fn log_break(&mut self, hint: Hint<'_>) {
        if !is_made(Mistake::ForgetBreak) {
            self.recorder.add_effect(self.db, &Effect::Hint(hint));
        }
    }

    /// This server begins to run requests, so it has no late grants and no lost links yet.
    pub(crate) fn forget_breaks(&mut self) {
        (self.recorder.locks.stalls, self.recorder.locks.lost_links) = Default::default();
        self.state.locks.provenance.stopped_at = None;
    }

    /// Applies [`Hint::Break`].
    pub(crate) fn doubt_all_holds(&mut self) {
        self.state.dbs.iter_mut().for_each(|db| db.locks.reentrant.doubt_untouched());
    }

    /// Applies [`Hint::BreakOfHold`].
    pub(crate) fn doubt_hold(&mut self, key: &[u8]) {
        if let Some(handle) = self.state.handle_of(self.db, key)
            && let Some((deadline, count)) = self.state.dbs[self.db].reentrant_lease(handle)
        {
            self.state.dbs[self.db].locks.reentrant.doubt(handle, deadline, count);
        }
    }

    /// Applies [`Hint::CleanStop`].
    pub(crate) fn note_clean_stop(&mut self) {
        self.state.locks.provenance.stopped_at = Some(self.now);
    }

    /// A command such as PEXPIRE is about to begin the hold of an item. RESTORE, COPY and RENAME store a value together
    /// with its deadline, and so do not come here.
    #[inline]
    pub(super) fn note_grant(&mut self, handle: u32) {
        if !may_be_reentrant(&self.state.dbs[self.db].items[handle].value) {
            return;
        }

        if self.recorder.is_applying() {
            let is_loaded = self.state.locks.provenance.snapshot_at == Some(self.now) || self.state.has_source();
            if is_loaded && !is_made(Mistake::DoubtLoadedHold) {
                return;
            }
        } else if self.recorder.caller().is_scripted {
            let grant = Grant { hold: HoldId::new(self.db, handle), at: self.now };
            if let Some(at) = self.recorder.locks.stalls.granted(grant, self.recorder.last_position()) {
                self.recorder.wake_at(at);
            }
        }
        self.state.dbs[self.db].locks.reentrant.add(handle);
    }

    /// A reentry or its release has changed the count of the lock `key`.
    #[cold]
    pub(crate) fn note_recount(&mut self, key: &[u8], before: i64, after: i64) {
        // Only scripts reenter. The commands of other clients count as renewals.
        if !self.recorder.caller().is_scripted && !self.recorder.is_applying() {
            return;
        }
        let Some(handle) = self.state.handle_of(self.db, key) else { return };
        let Some(deadline) = self.state.dbs[self.db].deadline(handle) else { return };

        if self.state.dbs[self.db].locks.reentrant.own_lease(handle).is_none() {
            let lease = self.state.dbs[self.db].items[handle].lease;
            let is_lost = self.recorder.locks.lost_links.has_granted(lease) || is_made(Mistake::DoubtAnyClient);
            if is_lost && !self.recorder.is_applying() {
                self.doubt_hold(key);
                self.log_break(Hint::BreakOfHold(key));
            }

            let renewed_at = Millis(self.now.0 - lease.renewed_ms(self.now, deadline));
            self.state.dbs[self.db].locks.reentrant.reenter(handle, OwnLease::new(deadline, before, renewed_at));
        }

        let lease = self.state.dbs[self.db].locks.reentrant.own_lease_mut(handle).expect("it was just added");
        lease.recount(before, after, self.now);
        self.recorder.locks.recount = Some(Recount { hold: HoldId::new(self.db, handle), has_set_ttl: false });
    }

    /// A hold that the rule knows is about to get another deadline.
    #[inline(never)]
    pub(super) fn note_new_deadline(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let db = &mut self.state.dbs[self.db];
        if matches!(by, Renewer::Server) && !is_made(Mistake::RenewByExtension) {
            if let (Some(old), Some(lease)) = (db.deadline(handle), db.locks.reentrant.own_lease_mut(handle)) {
                lease.adjust(old, deadline);
            }
            return;
        }

        if let Some(recount) = &mut self.recorder.locks.recount
            && recount.hold == HoldId::new(self.db, handle)
            && !std::mem::replace(&mut recount.has_set_ttl, true)
            && !is_made(Mistake::RenewByReentry)
        {
            return;
        }

        let is_known_to_thread = match db.locks.reentrant.own_lease_mut(handle) {
            Some(lease) => count_of(&db.items[handle].value).is_none_or(|count| lease.renew(deadline, count, self.now)),
            None => !is_made(Mistake::DoubtRenewedHold),
        };
        if is_known_to_thread {
            db.locks.reentrant.remove(handle);
        }
    }

    /// A script ends that has changed the count of a hold. If that is in doubt and has no inner hold left, it gets its
    /// own deadline back, which may have passed. Not earlier, because the script may still need the key.
    #[cold]
    pub(super) fn enforce_own_deadline(&mut self) {
        let Some(Recount { hold, .. }) = self.recorder.locks.recount.take() else { return };
        let (db, handle) = (&self.state.dbs[hold.db()], hold.item());
        let limit = db.locks.reentrant.own_lease(handle).and_then(|lease| {
            let (deadline, count) = db.reentrant_lease(handle)?;
            lease.limit(deadline, count)
        });
        let Some(limit) = limit.filter(|_| self.recorder.settings.ends_forgotten_holds) else { return };

        // The script has already told the watchers and the tickets that this key has changed.
        let key = db.items[handle].key.as_bytes();
        self.recorder.add_effect(hold.db(), &Effect::Hint(Hint::Shortened { key, deadline: limit }));
        self.state.db_handle(self.recorder, hold.db(), self.now).set_item_deadline(handle, limit, Renewer::Server);
    }
}
