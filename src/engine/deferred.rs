//! Changes that the busy handler has deferred while a slow script held the engine. The engine applies them before the
//! next command of the script. So to the client it looks as if they had been applied at once.

use super::Engine;
use super::rights::Denial;
use crate::session::{Client, Session, WatchedKey, WatchedKeys};
use std::sync::Arc;

/// A deferred change. The keys are those that the session watched until then.
pub(crate) enum Deferred {
    /// WATCH.
    Watch(Arc<Session>, WatchedKey),
    /// UNWATCH, DISCARD, or an EXEC that was refused.
    Unwatch(Arc<Session>, WatchedKeys),
    /// RESET. The client must not get the messages of the running script.
    Reset(Arc<Session>, WatchedKeys),
    /// A refused request that must be added to ACL LOG.
    Denial(Denial),
    /// The connection was closed.
    Disconnect(Arc<Session>, WatchedKeys),
}

impl Engine {
    /// Applies all changes that were deferred since the last call. The script is still running.
    pub(crate) fn apply_deferred_changes(&mut self) {
        let deferred = self.local.busy_handler.take_deferred();
        deferred.into_iter().for_each(|change| self.apply_deferred(change));
    }

    /// Applies one change. Also used without a script, for commands that run in the engine and in the busy handler.
    pub(crate) fn apply_deferred(&mut self, change: Deferred) {
        match change {
            Deferred::Watch(session, key) => self.add_watch(session, key),
            Deferred::Unwatch(session, watched) => self.remove_watches(&session, watched),
            Deferred::Reset(session, watched) => {
                self.remove_watches(&session, watched);
                self.remove_client(&session, self.replica.now);
                self.local.pending_messages.drop_receiver(&session);
            }
            Deferred::Denial(denial) => self.log_denial(denial, None),
            Deferred::Disconnect(session, watched) => {
                let mut client = Client::new(session, false);
                client.watched = watched;
                self.disconnect(&mut client);
            }
        }
    }
}
