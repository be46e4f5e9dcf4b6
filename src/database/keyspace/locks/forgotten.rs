//! Tells the rule for [forgotten holds](crate::lock::leases::forgotten) what happens to the items, and carries it out.
//!
//! Read that module first: it defines *break*, *doubt* and *own lease*. The methods of [`DbHandle`] are its events. The
//! `note_` methods are called by the commands that change a hash or its TTL, [`DbHandle::refuse_recount`] is the one
//! place that refuses a script, and the others apply a [hint](Hint) of the journal. So followers and a restart learn
//! the same from the entries as the leader has from the commands.

use super::Renewer;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Deadline, Millis};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::{Db, DbHandle, Recorder, State};
use crate::lock::HoldId;
use crate::lock::format::Keys;
use crate::lock::leases::forgotten::{Grant, OwnLease, count_of, may_be_reentrant, refusal};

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
    pub(super) fn is_refused(&self, handle: u32) -> bool {
        self.locks.reentrant.own_lease(handle).is_some_and(OwnLease::is_refused)
    }

    /// The deadline and the count of a hold to which the rule applies.
    fn reentrant_lease(&self, handle: u32) -> Option<(Deadline, i64)> {
        Some((self.deadline(handle)?, count_of(&self.items[handle].value)?))
    }

    /// Puts the hold of this item in doubt, with its present deadline and count as its own lease.
    fn doubt(&mut self, handle: u32) {
        if let Some((deadline, count)) = self.reentrant_lease(handle) {
            self.locks.reentrant.doubt(handle, deadline, count);
        }
    }

    /// The own lease of an item, which begins with this `count` if it has none yet.
    fn own_lease_or_new(&mut self, handle: u32, count: i64, now: Millis) -> Option<&mut OwnLease> {
        let deadline = self.deadline(handle)?;
        if self.locks.reentrant.own_lease(handle).is_none() {
            let renewed_at = Millis(now.0 - self.items[handle].lease.renewed_ms(now, deadline));
            self.locks.reentrant.reenter(handle, OwnLease::new(deadline, count, renewed_at));
        }
        self.locks.reentrant.own_lease_mut(handle)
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

    /// The key of a grant whose reply was late, if the rule applies: the hold is in doubt already, or it is the same
    /// one and was never renewed.
    pub(crate) fn key_of_late_grant(&self, grant: Grant) -> Option<&[u8]> {
        let (lock, handle) = (self.by_id(grant.hold)?, grant.hold.item());
        let holds = &self.dbs[lock.db].locks.reentrant;
        let is_in_doubt = holds.own_lease(handle).is_some_and(OwnLease::is_in_doubt);
        let is_first = lock.lease.began_at(grant.at) && holds.has_first_lease(handle);
        ((is_in_doubt || is_first) && count_of(lock.value).is_some()).then_some(lock.key)
    }

    /// The database and the key of each refused hold.
    pub(crate) fn refused_holds(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.dbs.iter().enumerate().flat_map(|(index, db)| {
            let refused = db.locks.reentrant.own_leases().filter(|(_, lease)| lease.is_refused());
            refused.map(move |(handle, _)| (index, db.items[handle].key.as_bytes()))
        })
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
        (self.recorder.locks.late_grants, self.recorder.locks.lost_links) = Default::default();
        self.state.locks.provenance.stopped_at = None;
    }

    /// Applies [`Hint::Break`]. It changes nothing for a hold that was reentered without a doubt.
    pub(crate) fn doubt_all_holds(&mut self) {
        for db in &mut self.state.dbs {
            db.locks.reentrant.doubt_untouched();
            let doubted = db.locks.reentrant.own_leases().filter(|(_, lease)| lease.is_in_doubt());
            Vec::from_iter(doubted.map(|(handle, _)| handle)).into_iter().for_each(|handle| db.doubt(handle));
        }
    }

    /// Applies [`Hint::BreakOfHold`].
    pub(crate) fn doubt_hold(&mut self, key: &[u8]) {
        if let Some(handle) = self.state.handle_of(self.db, key) {
            self.state.dbs[self.db].doubt(handle);
        }
    }

    /// Applies [`Hint::Refused`].
    pub(crate) fn refuse_hold(&mut self, key: &[u8]) {
        let Some(handle) = self.state.handle_of(self.db, key) else { return };
        let db = &mut self.state.dbs[self.db];
        if let Some(count) = count_of(&db.items[handle].value)
            && let Some(lease) = db.own_lease_or_new(handle, count, self.now)
        {
            lease.refuse();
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
            let mut is_loaded = self.state.locks.provenance.snapshot_at == Some(self.now) || self.state.has_source();
            Mistake::DoubtLoadedHold.replace(&mut is_loaded, false);
            if is_loaded {
                return;
            }
        } else if self.recorder.caller().is_scripted {
            self.await_commit(handle);
        }
        self.state.dbs[self.db].locks.reentrant.add(handle);
    }

    /// Notes a grant whose reply may turn out to be late.
    #[inline]
    fn await_commit(&mut self, handle: u32) {
        let (grant, after) =
            (Grant { hold: HoldId::new(self.db, handle), at: self.now }, self.recorder.last_position());
        if let Some(at) = self.recorder.locks.late_grants.granted(grant, after) {
            self.recorder.wake_at(at);
        }
    }

    /// The error if the running command must not add `by` to a count in the hash `key`.
    #[inline]
    pub(crate) fn refuse_recount(&mut self, key: &[u8], by: i64) -> Option<String> {
        if self.state.dbs[self.db].locks.reentrant.has_own_leases() { self.judge_recount(key, by) } else { None }
    }

    #[inline(never)]
    fn judge_recount(&mut self, key: &[u8], by: i64) -> Option<String> {
        // Only scripts reenter. An entry is never scripted, because the leader has decided already.
        if !self.recorder.caller().is_scripted || !self.recorder.settings.ends_forgotten_holds || by == 0 {
            return None;
        }
        let handle = self.state.handle_of(self.db, key).filter(|it| !self.state.is_expired(self.db, *it, self.now))?;
        let db = &self.state.dbs[self.db];
        let (lease, (deadline, count)) = (*db.locks.reentrant.own_lease(handle)?, db.reentrant_lease(handle)?);
        let limit = db.watchdog_limit(handle, &self.state.locks.watchdog).unwrap_or(deadline.at);
        if !lease.refuses(count, by, limit.since(deadline.at), self.now) {
            return None;
        }

        // The error waits for this entry. Otherwise a crash could let the `finally` of the refused call run.
        if lease.is_refused() {
            self.depend_on(key);
        } else {
            self.refuse_hold(key);
            if !is_made(Mistake::ForgetRefusal) {
                self.recorder.add_effect(self.db, &Effect::Hint(Hint::Refused(key)));
            }
            self.changed_unobserved(key, None, 0);
        }
        Some(refusal(limit.since(self.now)))
    }

    /// A reentry or its release has changed the count of the lock `key`.
    #[cold]
    pub(crate) fn note_recount(&mut self, key: &[u8], before: i64, after: i64) {
        // Only scripts reenter. The commands of other clients count as renewals.
        let is_executing = !self.recorder.is_applying();
        if is_executing && !self.recorder.caller().is_scripted {
            return;
        }
        let Some(handle) = self.state.handle_of(self.db, key) else { return };

        let db = &self.state.dbs[self.db];
        let mut is_lost = self.recorder.locks.lost_links.has_granted(db.items[handle].lease);
        Mistake::DoubtAnyClient.replace(&mut is_lost, true);
        if is_executing && is_lost && db.locks.reentrant.own_lease(handle).is_none() {
            self.doubt_hold(key);
            self.log_break(Hint::BreakOfHold(key));
        }

        let Some(lease) = self.state.dbs[self.db].own_lease_or_new(handle, before, self.now) else { return };
        lease.recount(after);

        // If the thread gives up this reentry too, the own count must include it.
        if is_executing && after > before && lease.is_in_doubt() {
            self.await_commit(handle);
        }
        self.recorder.locks.recount = Some(Recount { hold: HoldId::new(self.db, handle), has_set_ttl: false });
    }

    /// A hold that the rule knows is about to get another deadline.
    #[inline(never)]
    pub(super) fn note_new_deadline(&mut self, handle: u32, deadline: Deadline, mut by: Renewer) {
        let db = &mut self.state.dbs[self.db];
        Mistake::RenewByExtension.replace(&mut by, Renewer::Anyone);
        if matches!(by, Renewer::Server) {
            if let (Some(old), Some(lease)) = (db.deadline(handle), db.locks.reentrant.own_lease_mut(handle)) {
                lease.extend(deadline.at.since(old.at));
            }
            return;
        }

        // The first TTL after a change of the count belongs to that reentry or release.
        if is_made(Mistake::RenewByReentry) {
            self.recorder.locks.recount = None;
        }
        match self.recorder.locks.recount.as_mut().filter(|it| it.hold == HoldId::new(self.db, handle)) {
            Some(recount) if !recount.has_set_ttl => recount.has_set_ttl = true,
            _ => db.locks.reentrant.renew(handle, deadline, self.now),
        }
    }

    /// Must be called at the end of a script that has changed the count of a hold.
    #[cold]
    pub(super) fn end_recount(&mut self) {
        let Some(Recount { hold, .. }) = self.recorder.locks.recount.take() else { return };
        if is_made(Mistake::ShortenLease) {
            let lease = self.state.dbs[hold.db()].locks.reentrant.own_lease(hold.item()).filter(|it| it.is_in_doubt());
            if let Some(deadline) = lease.map(OwnLease::deadline) {
                self.set_item_deadline(hold.item(), deadline, Renewer::Server);
            }
        }
    }
}
