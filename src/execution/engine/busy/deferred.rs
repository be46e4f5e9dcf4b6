//! Changes that the busy handler has deferred while a slow script held the engine. The engine applies them before the
//! next command of the script. So to the client it looks as if they had been applied at once.

use crate::execution::engine::request::permissions::Denial;
use crate::execution::session::{Session, WatchedKey, WatchedKeys};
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
    /// The connection has become the link of an agent.
    Link(Arc<Session>),
    /// The connection was closed.
    Disconnect(Arc<Session>, WatchedKeys),
}
