//! Addresses and names of the clients that took locks, also of clients that have disconnected.

use super::LockView;
use crate::base::limits::{REMEMBERED_CLIENTS_MAX, SHOWN_NAME_BYTES_MAX};
use crate::database::keyspace::HeldLock;
use crate::execution::session::Session;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::leases::lease_info::CLIENT_BITS;
use crate::lock::view::history::{EndedHold, Participants};
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use std::collections::VecDeque;
use xxhash_rust::xxh3::xxh3_64;

fn label_of(session: &Session) -> ClientLabel {
    let info = session.info.lock();
    let (user, library_hash) = (info.user.as_deref().map(Vec::from), xxh3_64(&info.lib_name));
    ClientLabel { id: session.id, addr: info.addr.clone(), name: info.name.clone(), user, library_hash }
}

/// The labels of the clients that have disconnected.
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
        self.remember(label_of(session));
    }

    /// Remembers a client that has no connection to this server.
    pub(super) fn remember(&mut self, mut client: ClientLabel) {
        let id = client.id;
        self.newest = self.newest.max(id);
        client.name.truncate(SHOWN_NAME_BYTES_MAX);
        client.name.shrink_to_fit();
        if self.disconnected.insert(id, client).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > REMEMBERED_CLIENTS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.disconnected.remove(&oldest);
        }
        debug_assert_eq!(self.order.len(), self.disconnected.len(), "`order` contains each disconnected client once");
    }
}

impl LockView<'_> {
    /// The client with this id; `None` if it is unknown.
    pub(crate) fn label(self, id: ClientId) -> Option<ClientLabel> {
        let connected = self.clients.sessions().get(&id).map(|session| label_of(&session));
        connected.or_else(|| self.own.labels.disconnected.get(&id).cloned())
    }

    /// The client whose id ends in these [`CLIENT_BITS`], which [`LeaseInfo`](crate::database::keyspace::LeaseInfo)
    /// stores; the newest one of several. `None` if it is unknown.
    pub(crate) fn find_label(self, id_bits: u64) -> Option<ClientLabel> {
        let newest = self.own.labels.newest.max(self.clients.running());
        // Clients with greater ids are still connected, so they are too few to fill another range of ids.
        let ids = (0..=(newest >> CLIENT_BITS) + 1).rev().map(|high| high << CLIENT_BITS | id_bits);
        ids.filter(|id| *id != 0).find_map(|id| self.label(id))
    }

    pub(crate) fn client(self, hold: HeldLock<'_>) -> Option<ClientLabel> {
        self.find_label(hold.lease.client())
    }

    /// As far as the server still knows them.
    pub(crate) fn participants(self, hold: &EndedHold) -> Participants {
        Participants { holder: self.find_label(hold.client), ended_by: self.label(hold.ended_by) }
    }
}
