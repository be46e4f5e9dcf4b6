//! The keys that clients watch (WATCH).

use super::Clients;
use crate::keyspace::Change;
use crate::request::ClientId;
use crate::session::{Client, Session, SessionFlags, WatchedKey, WatchedKeys};
use std::sync::Arc;

impl Clients {
    /// From now on, a change of the key makes the next EXEC of the session fail.
    pub(in crate::engine) fn watch(&mut self, session: Arc<Session>, key: WatchedKey) {
        self.watchers.entry(key).or_default().insert(session.id, session);
    }

    /// The keys with unbroken watches.
    pub(in crate::engine) fn watched_keys(&self) -> impl Iterator<Item = &WatchedKey> {
        self.watchers.keys()
    }

    /// Removes all watches of a client.
    pub(in crate::engine) fn unwatch(&mut self, client: &mut Client) {
        let watched = std::mem::take(&mut client.watched);
        self.remove_watches(&client.session, watched);
    }

    /// Removes the watches of a session. `watched` must be all keys that it watches.
    pub(in crate::engine) fn remove_watches(&mut self, session: &Session, watched: WatchedKeys) {
        for key in watched {
            let Some(sessions) = self.watchers.get_mut(&key) else {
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

    /// Removes all watches of a client whose keys are unknown. O(watched keys of all clients).
    pub(super) fn forget_watches(&mut self, id: ClientId) {
        self.watchers.retain(|_, sessions| sessions.remove(&id).is_none() || !sessions.is_empty());
    }

    /// Makes the next EXEC of all clients fail that watch the changed key. Removes their watches of this key, so that
    /// thousands of clients delay only one change.
    pub(in crate::engine) fn break_watches(&mut self, change: &mut Change) {
        if self.watchers.is_empty() {
            return;
        }
        // Moved, because a copy of the key would take as long as the rest.
        let watched = (change.db, std::mem::take(&mut change.key));
        for session in self.watchers.remove(&watched).unwrap_or_default().into_values() {
            session.set_flags(SessionFlags::WATCH_BROKEN);
        }
        change.key = watched.1;
    }
}
