//! The leases that the server itself changes: those that LOCKREVOKE accepts, and those that an outage extends.

use super::Renewer;
use crate::base::time::{Deadline, Millis};
use crate::database::keyspace::{DbHandle, State};
use crate::lock::exclusive_owner;
use crate::lock::format::hold_key::hold_key;
use crate::lock::format::readers::as_shared;
use crate::lock::leases::outage::{Outage, Sessions};
use crate::lock::recognition::learned::KnownLocks;

impl State {
    /// The deadline of the hold of `owner`, if that is a lease which only LOCK renews; `None` for a session lock and
    /// for the locks of other libraries. The deadline may have passed.
    pub(crate) fn revocable_lease(&self, db: usize, key: &[u8], owner: &[u8]) -> Option<Deadline> {
        let value = self.value(db, key)?;
        let (deadline, token) = match as_shared(value) {
            Some(hash) if hash.contains(owner) => {
                (self.shared_hold(db, key, owner)?.deadline, self.token(db, &hold_key(key, owner)))
            }
            _ if exclusive_owner(value) == Some(owner) => (self.deadline_of(db, key)?, self.token(db, key)),
            _ => return None,
        };
        token.is_none_or(|token| !token.session).then_some(deadline)
    }

    /// The database, the key and the later deadline of each key that gets time after an outage. O(number of keys that
    /// end by its horizon).
    pub(crate) fn leases_after(
        &self,
        outage: Outage,
        sessions: Sessions,
        known: &KnownLocks,
    ) -> Vec<(usize, Vec<u8>, Deadline)> {
        let dbs = self.dbs.iter().enumerate().filter(|(_, db)| db.volatile() > 0);
        let items = dbs.flat_map(|(index, db)| db.ending_by(outage.horizon()).map(move |handle| (index, db, handle)));
        let extended = items.filter_map(|(index, db, handle)| {
            let old = db.deadline(handle)?;
            let end = if old.passed(outage.began) { db.watchdog_limit(handle, &self.locks.watchdog)? } else { old.at };
            let new = Deadline { at: Millis(old.at.0 + outage.extension_ms(end)?), ..old };

            // The hash of a shared lock must last as long as all its holds.
            let is_session_lock = db.locks.token(handle).is_some_and(|token| token.session);
            if sessions == Sessions::Lost && is_session_lock && as_shared(&db.items[handle].value).is_none() {
                return None;
            }

            let is_lock = self.item_after_outage(index, handle, known, outage.began).extends_key();
            is_lock.then(|| (index, db.items[handle].key.as_bytes().to_vec(), new))
        });
        extended.collect()
    }
}

impl DbHandle<'_> {
    /// Gives a key a later deadline for the server, even if the present one has passed. That is no renewal, and
    /// it aborts no transaction with which the holder is about to release the lock.
    pub(crate) fn extend_lease(&mut self, key: &[u8], deadline: Deadline) {
        let Some(handle) = self.state.handle_of(self.db, key) else { return };
        if self.state.dbs[self.db].deadline(handle).is_some_and(|old| old.at < deadline.at) {
            self.set_item_deadline(handle, deadline, Renewer::Server);
            self.changed_unobserved(key, None, 1);
        }
    }
}
