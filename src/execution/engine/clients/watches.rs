//! The keys that clients watch (WATCH).
//!
//! In a planned failover a detached session keeps its watches, and a change breaks them as usual. A session keeps all
//! of them or none, and with none its next EXEC fails. A missed change could make a client delete the lock of another.

use super::Clients;
use crate::base::mistake::{Mistake, is_made};
use crate::database::keyspace::Change;
use crate::execution::planned_failover::timeline::HANDOVER_WATCH_BYTES_MAX;
use crate::execution::session::{Client, Session, SessionFlags, WatchedKey, WatchedKeys};
use crate::protocol::request::ClientId;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Clients {
    /// From now on, a change of the key makes the next EXEC of the session fail.
    pub(in crate::execution::engine) fn watch(&mut self, session: Arc<Session>, key: WatchedKey) {
        self.watchers.entry(key).or_default().insert(session.id, session);
    }

    /// The keys with unbroken watches.
    pub(in crate::execution::engine) fn watched_keys(&self) -> impl Iterator<Item = &WatchedKey> {
        self.watchers.keys()
    }

    /// Removes all watches of a client.
    pub(in crate::execution::engine) fn unwatch(&mut self, client: &mut Client) {
        let watched = std::mem::take(&mut client.watched);
        self.remove_watches(&client.session, watched);
    }

    /// Removes the watches of a session. `watched` must be all keys that it watches.
    pub(in crate::execution::engine) fn remove_watches(&mut self, session: &Session, watched: WatchedKeys) {
        for key in watched {
            let Some(sessions) = self.watchers.get_mut(&key) else {
                if is_made(Mistake::MissChangeWhileDetached) {
                    continue;
                }
                debug_assert!(
                    session.has(SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::WATCH_BROKEN),
                    "`watchers` contains all unbroken watches of open connections"
                );
                continue;
            };
            sessions.remove(&session.id);
            if sessions.is_empty() {
                self.watchers.remove(&key);
            }
        }
        session.clear_flags(SessionFlags::WATCH_BROKEN);
    }

    /// Keeps the watches of a session that stays on this server without its connection. O(watched keys of all clients).
    pub(super) fn detach_watches(&self, session: &Session) {
        let own = self.watchers.iter().filter(|(_, sessions)| sessions.contains_key(&session.id));
        session.keep_watches(own.map(|(key, _)| key.clone()).collect());
    }

    /// The watched keys of each client for a handover. It omits the clients with a broken watch or with too many keys.
    pub(in crate::execution::engine) fn export_watches(&self) -> Vec<(ClientId, Vec<WatchedKey>)> {
        let mut omitted = SessionFlags::WATCH_BROKEN;
        Mistake::HandOverBrokenWatch.replace(&mut omitted, SessionFlags::empty());

        let mut by_client: BTreeMap<ClientId, Vec<&WatchedKey>> = BTreeMap::new();
        for (key, sessions) in &self.watchers {
            sessions
                .values()
                .filter(|it| !it.has(omitted))
                .for_each(|it| by_client.entry(it.id).or_default().push(key));
        }
        let bytes = |(_, key): &&WatchedKey| size_of::<WatchedKey>() + key.len();
        by_client.retain(|_, keys| keys.iter().map(bytes).sum::<usize>() <= HANDOVER_WATCH_BYTES_MAX);
        by_client.into_iter().map(|(id, keys)| (id, keys.into_iter().cloned().collect())).collect()
    }

    /// Continues the watches of a session from a handover. No key may have changed since the export.
    pub(in crate::execution::engine) fn import_watches(&mut self, session: &Arc<Session>, keys: Vec<WatchedKey>) {
        keys.iter().for_each(|key| self.watch(Arc::clone(session), key.clone()));
        session.keep_watches(keys.into_iter().collect());
    }

    /// Removes the watches of a detached session that no connection will get.
    pub(in crate::execution::engine) fn drop_kept_watches(&mut self, session: &Session) {
        self.remove_watches(session, session.take_kept_watches());
    }

    /// Makes the next EXEC of all clients fail that watch the changed key. Removes their watches of this key, so that
    /// thousands of clients delay only one change.
    pub(in crate::execution::engine) fn break_watches(&mut self, change: &mut Change) {
        if self.watchers.is_empty() {
            return;
        }
        // Moved, because a copy of the key would take as long as the rest.
        let watched = (change.db, std::mem::take(&mut change.key));
        let mut sessions = self.watchers.remove(&watched).unwrap_or_default();
        if is_made(Mistake::MissChangeWhileDetached) {
            sessions.retain(|_, session| !session.is_detached());
        }
        sessions.into_values().for_each(|session| session.set_flags(SessionFlags::WATCH_BROKEN));
        change.key = watched.1;
    }
}
