//! Addresses and names of the clients that took locks, also of clients that have disconnected.

use crate::engine::Engine;
use crate::limits::{REMEMBERED_CLIENTS_MAX, SHOWN_NAME_BYTES_MAX};
use crate::request::ClientId;
use crate::session::Session;
use ahash::AHashMap;
use std::collections::VecDeque;

/// The number of bits of a client's id that [`LeaseInfo`](crate::keyspace::LeaseInfo) stores.
const ID_BITS: u32 = 24;

/// The id, address and name of a client, as CLIENT LIST shows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ClientLabel {
    pub(super) id: ClientId,
    pub(super) addr: String,
    pub(super) name: Vec<u8>,
}

impl ClientLabel {
    fn of(session: &Session) -> Self {
        let info = session.info.lock();
        Self { id: session.id, addr: info.addr.clone(), name: info.name.clone() }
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
        let mut label = ClientLabel::of(session);
        label.name = label.name.iter().copied().take(SHOWN_NAME_BYTES_MAX).collect();
        if self.disconnected.insert(session.id, label).is_none() {
            self.order.push_back(session.id);
        }
        if self.order.len() > REMEMBERED_CLIENTS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.disconnected.remove(&oldest);
        }
        debug_assert_eq!(self.order.len(), self.disconnected.len(), "`order` contains each disconnected client once");
    }

    /// The client whose id ends in these [`ID_BITS`], which [`LeaseInfo`](crate::keyspace::LeaseInfo) stores; the
    /// newest one of several. `None` if it is unknown.
    pub(super) fn find(&self, engine: &Engine, id_bits: u64) -> Option<ClientLabel> {
        let newest = self.newest.max(engine.replica.recorder.author).max(engine.local.clients.running());
        let ids = (0..=newest >> ID_BITS).rev().map(|high| high << ID_BITS | id_bits);
        ids.filter(|id| *id != 0).find_map(|id| self.get(engine, id))
    }

    /// The client with this id; `None` if it is unknown.
    pub(super) fn get(&self, engine: &Engine, id: ClientId) -> Option<ClientLabel> {
        let connected = engine.local.clients.sessions().get(&id).map(|session| ClientLabel::of(&session));
        connected.or_else(|| self.disconnected.get(&id).cloned())
    }
}
