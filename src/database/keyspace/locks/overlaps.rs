//! Tells the [table of lost holds](crate::lock::overlap) about expired leases, grants, and requests that name an owner.

use crate::base::limits::{NAME_BYTES_MAX, STRING_LOCK_OWNER_BYTES_MAX};
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::{DbHandle, LeaseInfo, Recorder, State};
use crate::lock::libraries::redisson::WRITER_SUFFIX;
use crate::lock::overlap::{Grant, KeyClass, LostHold};
use crate::lock::shared::{as_shared, is_hold_key};
use crate::lock::view::history::Grantee;
use crate::lock::view::shown::{ShownHolders, ShownKind};
use crate::lock::view::values::may_identify_holder;
use crate::lock::{LockKind, sole_owner};

impl Recorder {
    /// Whether the running command has something to tell the view.
    #[inline]
    pub(crate) fn has_lock_events(&self) -> bool {
        !self.locks.events.is_empty() || !self.lock_records.late_holders.is_empty()
    }
}

impl State {
    /// Calls `visit` with the lock and the owner of the hold that an item stands for, and with whether it is shared.
    /// The hash of a shared lock stands for none, because each holder has a hold key.
    #[inline(never)]
    fn visit_hold(&self, db: usize, handle: u32, visit: impl FnOnce(&[u8], &[u8], bool)) {
        let item = &self.dbs[db].items[handle];
        let key = item.key.as_bytes();
        if let Some(reader) = self.reader(db, key) {
            visit(reader.key, reader.owner, true);
        } else if as_shared(&item.value).is_none() {
            if let Some((owner, _)) = sole_owner(&item.value) {
                visit(key, owner.bytes(&mut IntBuffer::new()), false);
            } else if let Some(found) = ShownHolders::of(&item.value, item.lease.origin())
                && found.owners.len() == 1
                && !matches!(found.kind, ShownKind::Known(LockKind::Multi))
            {
                // A reader of Symfony lacks the second member, which marks an exclusive lock.
                visit(key, found.first_owner(), found.kind == ShownKind::Symfony && item.value.len() == 1);
            }
        }
    }
}

impl DbHandle<'_> {
    /// The hold of a lock, a candidate or a hold key has begun.
    #[inline(always)]
    pub(super) fn note_grant(&mut self, handle: u32) {
        let Some(observation) = &mut self.recorder.observation else { return };
        if !observation.has_lost_holds() {
            return;
        }

        let item = &self.state.dbs[self.db].items[handle];
        if observation.has_lost_hold_of(item.key.as_bytes()) || is_hold_key(item.key.as_bytes()) {
            self.state.visit_hold(self.db, handle, |key, owner, is_shared| {
                observation.entered(self.db, key, owner, is_shared, item.lease.client(), self.now);
            });
        }
    }

    /// The `lease` of such an item has expired.
    #[inline(never)]
    pub(super) fn note_loss(&mut self, handle: u32, lease: LeaseInfo, class: KeyClass) {
        let Some(observation) = &mut self.recorder.observation else { return };
        let names = &self.recorder.locks.names;
        let at = Millis(self.now.0 - lease.age_ms(self.now));
        let lost_at = self.now;
        let deadline = self.state.dbs[self.db].deadline(handle).map_or(lost_at, |it| it.at.min(lost_at));

        let watchdog = self.state.dbs[self.db].expiry_reason(handle, &self.state.watchdog);
        let is_string = matches!(self.state.dbs[self.db].items[handle].value, Value::String(_));
        self.state.visit_hold(self.db, handle, |key, owner, is_shared| {
            let is_owner =
                is_shared || !is_string || owner.len() <= STRING_LOCK_OWNER_BYTES_MAX && may_identify_holder(owner);
            if is_owner && key.len() + owner.len() <= NAME_BYTES_MAX && !names.excludes(key) {
                let client =
                    Grantee { id: lease.client(), has_lock_format: is_shared || !is_string, deadline, watchdog };
                let grant = Grant { owner: owner.into(), client, at };
                let hold = LostHold { grant, is_shared, lease_ms: lease.lease_ms(), lost_at };
                observation.lost(self.db, key, hold, class);
                // A writer can find Redisson's read lock expired, and enter, before the timer removes the hold keys.
                if is_shared && let Some(lock) = self.state.dbs[self.db].find(self.state.hash(key), key) {
                    let client = self.state.dbs[self.db].items[lock].lease.client();
                    self.state.visit_hold(self.db, lock, |_, writer, is_shared| {
                        let thread = writer.strip_suffix(WRITER_SUFFIX).filter(|thread| *thread == owner);
                        observation.entered(self.db, key, thread.unwrap_or(writer), is_shared, client, lost_at);
                    });
                }
            }
        });
    }

    /// `owner` has tried in vain to take the lock `key`.
    #[inline]
    pub(crate) fn note_attempt(&mut self, key: &[u8], owner: &[u8]) {
        if let Some(observation) = &mut self.recorder.observation {
            observation.attempted(self.db, key, |lost| lost == owner);
        }
    }

    /// A command has failed to release, renew or check the lock `key`, because `owner` does not hold it.
    #[inline]
    pub(crate) fn note_absent_owner(&mut self, key: &[u8], owner: &[u8]) {
        if self.recorder.observation.as_ref().is_some_and(|it| it.has_lost_hold_of(key)) {
            self.note_return(key, &[owner]);
        }
    }

    /// A request for `key` with these arguments was no attempt to take it.
    #[cold]
    pub(super) fn note_return(&mut self, key: &[u8], args: &[&[u8]]) {
        // Redisson renews many locks with one script, in which the lost owner may stand for another key.
        let names_holder = || {
            let holders = self.state.key_as_lock(self.db, key).and_then(|lock| lock.holders());
            holders.is_some_and(|found| found.owners.iter().any(|(owner, _)| args.contains(&&owner[..])))
        };
        let names = |owner: &[u8]| args.contains(&owner) && !names_holder();
        if let Some(late) = self.recorder.observed_mut().returned(self.db, key, names, self.now) {
            self.recorder.lock_records.late_holders.push(((self.db, key.into()), late));
        }
    }
}
