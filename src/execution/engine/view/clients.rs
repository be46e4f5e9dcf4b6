//! Addresses and names of the clients that took locks, also of clients that have disconnected.

use super::{LockView, ViewMut};
use crate::base::limits::{REMEMBERED_CLIENTS_MAX, SHOWN_NAME_BYTES_MAX};
use crate::base::time::Millis;
use crate::database::keyspace::HeldLock;
use crate::execution::session::{Session, ip_of};
use crate::lock::leases::clients::ClientLabel;
use crate::lock::leases::lease_info::CLIENT_BITS;
use crate::lock::view::history::{EndedHold, Participants};
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use std::collections::VecDeque;
use xxhash_rust::xxh3::xxh3_64;

/// A client reconnects within this time after a failure, so a shorter absence says nothing.
const ABSENCE_MS_MIN: i64 = 5000;
/// The minimum time between two searches for the processes that are connected. Each visits all sessions.
const SEARCH_PAUSE_MS: i64 = 1000;

/// Equal for the connections of one process. Processes without a client name that share an IP address look like one.
pub(super) fn process_of(client: &ClientLabel) -> u64 {
    hash_process(&client.addr, &client.name, client.user.as_deref(), client.library_hash)
}

fn hash_process(addr: &str, name: &[u8], user: Option<&[u8]>, library_hash: u64) -> u64 {
    // The label of a disconnected client has only this part of its name.
    let name = &name[..name.len().min(SHOWN_NAME_BYTES_MAX)];
    ahash::RandomState::with_seeds(0, 0, 0, 0).hash_one((ip_of(addr), name, user, library_hash))
}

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
    /// When each process has last closed a connection, and which one. A search removes those that have another.
    absences: AHashMap<u64, (Millis, ClientId)>,
    next_search: Millis,
}

impl ClientLabels {
    /// Remembers a client that disconnects.
    pub(super) fn add_disconnected(&mut self, session: &Session, now: Millis) {
        let client = label_of(session);
        self.absences.insert(process_of(&client), (now, client.id));
        self.remember(client);
    }

    /// This server begins to lead. It has not seen who was connected to the last leader.
    pub(super) fn forget_absences(&mut self) {
        self.absences.clear();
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
            && let Some(process) = self.disconnected.remove(&oldest).as_ref().map(process_of)
            && self.absences.get(&process).is_some_and(|(_, last)| *last == oldest)
        {
            self.absences.remove(&process);
        }
        debug_assert_eq!(self.order.len(), self.disconnected.len(), "`order` contains each disconnected client once");
    }
}

impl ViewMut<'_> {
    /// Prepares [`LockView::absence_ms`]. Doing this for each new connection or name instead would slow clients down.
    pub(crate) fn find_connected_processes(&mut self) {
        let labels = &mut self.own.labels;
        if labels.absences.is_empty() || self.now < labels.next_search {
            return;
        }

        labels.next_search = Millis(self.now.0 + SEARCH_PAUSE_MS);
        for session in self.clients.sessions().iter() {
            let info = session.info.lock();
            labels.absences.remove(&hash_process(
                &info.addr,
                &info.name,
                info.user.as_deref(),
                xxh3_64(&info.lib_name),
            ));
        }
    }
}

impl LockView<'_> {
    /// For how long the process of a client has had no connection; `None` if it has one, or if that is unknown.
    pub(crate) fn absence_ms(self, client: &ClientLabel) -> Option<i64> {
        let (since, _) = self.own.labels.absences.get(&process_of(client))?;
        Some(self.now.since(*since)).filter(|ms| *ms >= ABSENCE_MS_MIN)
    }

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
