//! Passes the clients of holds to the next leader in a planned failover.
//!
//! The journal does not name clients, because that would cost bytes for each lock. All requests wait during a change,
//! so the work here has a limit that does not depend on the number of locks.

use super::monitor::LockMonitor;
use super::waits::LockView;
use crate::base::limits::{HANDED_HOLD_BYTES_MAX, HANDED_HOLDS_MAX, HANDOVER_SEARCHED_KEYS_MAX, NAME_BYTES_MAX};
use crate::execution::engine::Engine;
use crate::lock::clients::HandedHolds;
use std::collections::BTreeMap;

impl LockView<'_> {
    /// The holds of each client. A lock with waiters can occur twice.
    pub(super) fn export_holds(self) -> Vec<HandedHolds> {
        let Self { engine, clients } = self;
        let state = engine.state();
        let awaited = self.maybe_awaited().into_iter().filter_map(|(db, key)| state.lock(db, &key));
        let holds = awaited.chain(state.holds_among_first(HANDOVER_SEARCHED_KEYS_MAX));
        let (mut by_client, mut bytes) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for hold in holds.take(HANDED_HOLDS_MAX).filter(|hold| hold.key.len() <= NAME_BYTES_MAX) {
            bytes += hold.key.len();
            if bytes > HANDED_HOLD_BYTES_MAX {
                break;
            }
            by_client.entry(hold.lease.client()).or_default().push((hold.db, hold.key.into()));
        }
        by_client.into_iter().map(|(id, keys)| HandedHolds { client: clients.find(engine, id), keys }).collect()
    }
}

impl LockMonitor {
    pub(super) fn import_client(&mut self, engine: &mut Engine, HandedHolds { client, keys }: &HandedHolds) {
        let id = client.as_ref().map_or(0, |client| client.id);
        keys.iter().for_each(|(db, key)| engine.note_client_of_hold(*db, key, id));
        if let Some(client) = client.as_ref().filter(|_| !engine.clients().sessions().contains_key(&id)) {
            self.clients.remember(client.clone());
        }
    }
}
