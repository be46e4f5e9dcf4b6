//! [`ConnectedHolders`]: which hosts and client names are connected.
//!
//! A holder is not one connection, because pools close connections of living processes. It is gone after one second
//! without any, and that is final: a later connection begins a new holder, which may be a restarted process.
//!
//! For a rule with `connection`, the connection is a holder of its own, which is gone as soon as it closes.
//!
//! A connection that has sent nothing counts for its address, unless the server needs a password. Through an agent the
//! address is the agent's, and through a follower the client's.

use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// The time in which a holder can replace its last connection.
const RECONNECT_MS: i64 = 1000;
/// The shortest time between two calls of [`ConnectedHolders::end_absent`], before which the engine visits all
/// connections.
const CHECK_INTERVAL_MS: i64 = 100;

/// What the connections of one holder have in common.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Identity {
    /// `None` for the Unix socket.
    pub(crate) host: Option<String>,
    pub(crate) name: Vec<u8>,
}

/// Tells the holds of one holder that it is gone, or that the server has lost track of it. Both are final.
#[derive(Clone, Default)]
pub(crate) struct Presence(Arc<AtomicU8>);

impl Presence {
    const CONNECTED: u8 = 0;
    const GONE: u8 = 1;
    const UNKNOWN: u8 = 2;

    pub(crate) fn gone() -> Self {
        Self(Arc::new(AtomicU8::new(Self::GONE)))
    }

    pub(super) fn is_gone(&self) -> bool {
        self.0.load(Ordering::Relaxed) == Self::GONE
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.0.load(Ordering::Relaxed) == Self::UNKNOWN
    }

    fn end(&self, state: u8) {
        if self.0.load(Ordering::Relaxed) == Self::CONNECTED {
            self.0.store(state, Ordering::Relaxed);
        }
    }

    fn has_holds(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

type HolderId = u64;

struct Holder {
    /// `None` if the holder is one connection.
    identity: Option<Identity>,
    clients: BTreeSet<ClientId>,
    presence: Presence,
    /// Without clients, it is gone at this time.
    gone_at: Millis,
    has_taken_lock: bool,
}

impl Holder {
    fn new(identity: Option<Identity>) -> Self {
        let presence = Presence::default();
        Self { identity, clients: BTreeSet::new(), presence, gone_at: Millis::default(), has_taken_lock: false }
    }

    fn await_return(&mut self, left_at: Millis) {
        let reconnect_ms = if self.identity.is_some() { RECONNECT_MS } else { 0 };
        self.gone_at = self.gone_at.max(Millis(left_at.0 + reconnect_ms));
    }

    /// Leaves its present locks in doubt.
    fn lose_track(&mut self) {
        std::mem::take(&mut self.presence).end(Presence::UNKNOWN);
    }
}

/// A leader that steps down drops all its holders, and their locks stay.
impl Drop for Holder {
    fn drop(&mut self) {
        self.presence.end(Presence::UNKNOWN);
    }
}

#[derive(Default)]
struct Connection {
    /// `None` if the connection is no sign of an application, such as the probe of an agent.
    holder: Option<HolderId>,
    has_taken_lock: bool,
    /// The holder for which it took a lock before it changed its name. It still counts for that one.
    former: Option<HolderId>,
    /// The holder that is only this connection, from its first lock of a rule with `connection`.
    own: Option<HolderId>,
}

/// The holders that have a connection, or have just lost their last one.
#[derive(Default)]
pub(crate) struct ConnectedHolders {
    connections: AHashMap<ClientId, Connection>,
    by_id: AHashMap<HolderId, Holder>,
    ids: AHashMap<Identity, HolderId>,
    /// The holders without clients, by [`Holder::gone_at`].
    absent: BTreeSet<(Millis, HolderId)>,
    checked_at: Millis,
    needs_keepalive: Vec<ClientId>,
    last_id: HolderId,
}

/// Events.
impl ConnectedHolders {
    /// A connection is new, or has changed its name.
    pub(crate) fn identify(&mut self, client: ClientId, identity: Option<Identity>, now: Millis) {
        let holder = identity.map(|identity| self.join(client, identity));
        let connection = self.connections.entry(client).or_default();
        if connection.holder == holder {
            return;
        }

        let before = std::mem::replace(&mut connection.holder, holder);
        let returns = connection.former.take_if(|former| Some(*former) == holder).is_some();
        let had_taken_lock = std::mem::replace(&mut connection.has_taken_lock, returns);
        if !had_taken_lock {
            let Some(id) = before else { return };
            // Each connection begins without a name, so only a name that it gives up was a sign of that holder.
            if self.holder_mut(id).identity.as_ref().is_some_and(|identity| !identity.name.is_empty()) {
                self.holder_mut(id).await_return(now);
            }
            self.leave(client, id);
        } else if let Some(oldest) = std::mem::replace(&mut connection.former, before) {
            // A connection cannot count for any number of names, but its process may still hold these locks.
            self.holder_mut(oldest).lose_track();
            self.leave(client, oldest);
        }
    }

    /// `client` has taken a lock. Returns what the hold must keep; `None` if its holder is unknown.
    #[inline]
    pub(crate) fn grant(&mut self, client: ClientId, follows_connection: bool) -> Option<Presence> {
        let connection = self.connections.get_mut(&client)?;
        let mut id = connection.holder?;
        if follows_connection {
            id = *connection.own.get_or_insert_with(|| {
                self.last_id += 1;
                self.by_id.entry(self.last_id).or_insert(Holder::new(None)).clients.insert(client);
                self.last_id
            });
        } else {
            connection.has_taken_lock = true;
        }

        let holder = self.by_id.get_mut(&id)?;
        if !std::mem::replace(&mut holder.has_taken_lock, true) {
            self.needs_keepalive.extend(&holder.clients);
        }
        Some(holder.presence.clone())
    }

    /// A connection has ended, and its client has left at `left_at`. Without that time, the client may not even know
    /// that it must reconnect, so the present locks of its holder are in doubt.
    pub(crate) fn disconnect(&mut self, client: ClientId, left_at: Option<Millis>) {
        let Some(connection) = self.connections.remove(&client) else { return };
        self.connections.shrink_if_sparse();

        for id in connection.holder.into_iter().chain(connection.former).chain(connection.own) {
            let holder = self.holder_mut(id);
            match left_at {
                Some(at) => holder.await_return(at),
                None => holder.lose_track(),
            }
            self.leave(client, id);
        }
    }

    /// Clients could not set their names until `now`, so each absent holder gets its time again.
    pub(crate) fn postpone(&mut self, now: Millis) {
        self.checked_at = Millis(now.0 + RECONNECT_MS - CHECK_INTERVAL_MS);
    }

    /// Ends the holders whose time has passed. The caller must have identified all connections.
    pub(crate) fn end_absent(&mut self, now: Millis) {
        self.checked_at = now;
        while let Some(&(_, id)) = self.absent.first().filter(|(at, _)| *at <= now) {
            self.absent.pop_first();
            self.holder_mut(id).presence.end(Presence::GONE);
            self.remove(id);
        }
    }

    fn join(&mut self, client: ClientId, identity: Identity) -> HolderId {
        self.last_id += 1;
        let id = *self.ids.entry(identity.clone()).or_insert(self.last_id);
        let holder = self.by_id.entry(id).or_insert_with(|| Holder::new(Some(identity)));

        self.absent.remove(&(holder.gone_at, id));
        if holder.clients.insert(client) && holder.has_taken_lock {
            self.needs_keepalive.push(client);
        }
        id
    }

    fn leave(&mut self, client: ClientId, id: HolderId) {
        let holder = self.holder_mut(id);
        holder.clients.remove(&client);
        if !holder.clients.is_empty() {
            return;
        }

        if holder.presence.has_holds() {
            let gone_at = holder.gone_at;
            self.absent.insert((gone_at, id));
        } else {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: HolderId) {
        if let Some(identity) = self.by_id.remove(&id).and_then(|mut holder| holder.identity.take()) {
            self.ids.remove(&identity);
        }
        self.by_id.shrink_if_sparse();
        self.ids.shrink_if_sparse();
    }

    fn holder_mut(&mut self, id: HolderId) -> &mut Holder {
        self.by_id.get_mut(&id).expect("a holder stays while it has a client or a timer")
    }
}

/// Queries.
impl ConnectedHolders {
    /// Whether `client` belongs to the holder with this presence.
    pub(crate) fn is_holder(&self, client: ClientId, presence: &Presence) -> bool {
        let Some(connection) = self.connections.get(&client) else { return false };
        connection
            .holder
            .into_iter()
            .chain(connection.own)
            .any(|id| Arc::ptr_eq(&self.by_id[&id].presence.0, &presence.0))
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.connections.len()
    }

    /// When [`ConnectedHolders::end_absent`] is due.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        self.absent.first().map(|(at, _)| Millis(at.0.max(self.checked_at.0 + CHECK_INTERVAL_MS)))
    }

    /// The further connections that must close soon after their machine has vanished, because each would keep a lock.
    pub(crate) fn take_keepalive_requests(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.needs_keepalive)
    }
}
