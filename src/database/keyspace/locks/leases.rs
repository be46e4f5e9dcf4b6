//! The leases that the server itself changes: those that LOCKREVOKE accepts, and those that a restart extends.

use super::Renewer;
use crate::base::time::Deadline;
use crate::database::keyspace::{DbHandle, State};
use crate::lock::exclusive_owner;
use crate::lock::format::hold_key::hold_key;
use crate::lock::format::readers::as_shared;
use crate::lock::leases::restart::keeps_lease;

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

    /// Like [`State::map_deadlines`], for the locks that [keep their lease](keeps_lease) through a restart.
    pub(crate) fn map_certain_leases(
        &self,
        map: impl Fn(Deadline) -> Option<Deadline>,
    ) -> Vec<(usize, Vec<u8>, Deadline)> {
        let with_locks = self.dbs.iter().enumerate().filter(|(_, db)| db.locks.lock_count > 0);
        let items = with_locks.flat_map(|(index, db)| db.items.iter().map(move |(handle, _)| (index, db, handle)));
        let mapped = items.filter_map(|(index, db, handle)| {
            let (new, item) = (map(db.deadline(handle)?)?, db.as_lock(index, handle));
            keeps_lease(item, self).then(|| (index, item.key.to_vec(), new))
        });
        mapped.collect()
    }
}

impl DbHandle<'_> {
    /// Gives a key a later deadline for the server, even if the present one has passed. That is no renewal.
    pub(crate) fn extend_lease(&mut self, key: &[u8], deadline: Deadline) {
        if let Some(handle) = self.state.handle_of(self.db, key) {
            self.set_item_deadline(handle, deadline, Renewer::Server);
            self.changed_by(key, None, 1);
        }
    }
}
