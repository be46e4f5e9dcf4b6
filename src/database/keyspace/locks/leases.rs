//! Which holds LOCKREVOKE accepts.

use crate::base::time::Deadline;
use crate::database::keyspace::State;
use crate::lock::exclusive_owner;
use crate::lock::format::hold_key::hold_key;
use crate::lock::format::readers::as_shared;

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
}
