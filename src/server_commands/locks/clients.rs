//! Addresses and names of the clients that took locks, also of clients that have disconnected.

use crate::engine::Engine;
use crate::limits::{REMEMBERED_CLIENTS_MAX, SHOWN_NAME_BYTES_MAX};
use crate::lock::quoted;
use crate::lock::view::lease_info::CLIENT_BITS;
use crate::request::ClientId;
use crate::session::Session;
use ahash::AHashMap;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// A client, as CLIENT LIST shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ClientLabel {
    pub(super) id: ClientId,
    pub(super) addr: String,
    pub(super) name: Vec<u8>,
    /// `None` for the default user.
    pub(super) user: Option<Arc<[u8]>>,
    /// Equal for clients with the same `lib-name`.
    pub(super) library_hash: u64,
}

impl ClientLabel {
    fn of(session: &Session, name_bytes_max: usize) -> Self {
        let info = session.info.lock();
        let name = info.name[..info.name.len().min(name_bytes_max)].to_vec();
        let library_hash = ahash::RandomState::with_seeds(0, 0, 0, 0).hash_one(&info.lib_name);
        Self { id: session.id, addr: info.addr.clone(), name, user: info.user.clone(), library_hash }
    }

    pub(super) fn user_name(&self) -> &[u8] {
        self.user.as_deref().unwrap_or(b"default")
    }
}

/// For the log.
impl fmt::Display for ClientLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} {}", self.addr, quoted(&self.name))
    }
}

/// Finds the labels of all clients: the engine knows the connected ones, this struct those that have disconnected.
#[derive(Default)]
pub(super) struct ClientLabels {
    disconnected: AHashMap<ClientId, ClientLabel>,
    /// The keys of `disconnected`, in the order in which the clients disconnected.
    order: VecDeque<ClientId>,
    /// The greatest of these ids so far.
    newest: ClientId,
}

impl ClientLabels {
    /// Remembers a client that disconnects.
    pub(super) fn add_disconnected(&mut self, session: &Session) {
        self.newest = self.newest.max(session.id);
        if self.disconnected.insert(session.id, ClientLabel::of(session, SHOWN_NAME_BYTES_MAX)).is_none() {
            self.order.push_back(session.id);
        }
        if self.order.len() > REMEMBERED_CLIENTS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.disconnected.remove(&oldest);
        }
        debug_assert_eq!(self.order.len(), self.disconnected.len(), "`order` contains each disconnected client once");
    }

    /// The client whose id ends in these [`CLIENT_BITS`], which [`LeaseInfo`](crate::keyspace::LeaseInfo) stores; the
    /// newest one of several. `None` if it is unknown.
    pub(super) fn find(&self, engine: &Engine, id_bits: u64) -> Option<ClientLabel> {
        let newest = self.newest.max(engine.replica.recorder.author).max(engine.local.clients.running());
        let ids = (0..=newest >> CLIENT_BITS).rev().map(|high| high << CLIENT_BITS | id_bits);
        ids.filter(|id| *id != 0).find_map(|id| self.get(engine, id))
    }

    /// The client with this id; `None` if it is unknown.
    pub(super) fn get(&self, engine: &Engine, id: ClientId) -> Option<ClientLabel> {
        let connected = engine.local.clients.sessions().get(&id).map(|session| ClientLabel::of(&session, usize::MAX));
        connected.or_else(|| self.disconnected.get(&id).cloned())
    }
}
