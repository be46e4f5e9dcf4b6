//! Passes the clients of holds to the next leader in a planned failover.
//!
//! The journal does not name clients, because that would cost bytes for each lock. All requests wait during a change,
//! so the work here has a limit that does not depend on the number of locks.

use super::LockView;
use crate::base::limits::{HANDED_HOLD_BYTES_MAX, HANDED_HOLDS_MAX, HANDOVER_SEARCHED_KEYS_MAX, NAME_BYTES_MAX};
use crate::execution::engine::Engine;
use crate::lock::leases::clients::HandedHolds;
use std::collections::BTreeMap;

impl LockView<'_> {
    /// The holds of each client. A lock with waiters can occur twice.
    pub(in crate::execution::engine) fn export_holds(self) -> Vec<HandedHolds> {
        let awaited = self.maybe_awaited().into_iter().filter_map(|(db, key)| self.lock(db, &key));
        let holds = awaited.chain(self.state.holds_among_first(HANDOVER_SEARCHED_KEYS_MAX));
        let (mut by_client, mut bytes) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for hold in holds.take(HANDED_HOLDS_MAX).filter(|hold| hold.key.len() <= NAME_BYTES_MAX) {
            bytes += hold.key.len();
            if bytes > HANDED_HOLD_BYTES_MAX {
                break;
            }
            by_client.entry(hold.lease.client()).or_default().push((hold.db, hold.key.into()));
        }
        by_client.into_iter().map(|(id, keys)| HandedHolds { client: self.find_label(id), keys }).collect()
    }
}

impl Engine {
    /// Takes what [`LockView::export_holds`] has returned on the leader before this one, after its sessions.
    pub(in crate::execution::engine) fn import_holds(&mut self, holds: &[HandedHolds]) {
        for HandedHolds { client, keys } in holds {
            let id = client.as_ref().map_or(0, |client| client.id);
            keys.iter().for_each(|(db, key)| self.dataset.state.set_client(*db, key, id));
            if let Some(client) = client.as_ref().filter(|_| !self.local.clients.sessions().contains_key(&id)) {
                self.local.view.labels.remember(client.clone());
            }
        }
    }
}
