//! Finds the members after a start, if this node or all nodes have other addresses than before.
//!
//! If the address of this node has changed, and `cluster-nodes` names none of the stored members, the whole cluster has
//! either moved or been copied. The original may still run, so this node *avoids* the stored addresses, and looks for
//! the members only in `cluster-nodes`. Until it has found all, it leaves its file unchanged, so that its next start
//! comes to the same conclusion.
//!
//! A new `port` changes all addresses of a list without ports. So a node that is still on its machine and in its
//! directory has not moved, whatever its ports are.

use super::connecting::is_own;
use super::{Cluster, ConnectionKind, PeerStream};
use crate::config::NodeAddress;
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// How long the other members may take to connect after a start, before this node looks for them elsewhere.
const SEARCH_PAUSE: Duration = Duration::from_secs(2);

/// The addresses to which this node must not connect.
#[derive(Default)]
pub(super) struct AvoidedAddresses {
    addresses: Mutex<Vec<NodeAddress>>,
    /// Whether the file of this node is known to come from another directory.
    has_other_directory: AtomicBool,
}

pub(super) fn is_same(one: &NodeAddress, other: &NodeAddress) -> bool {
    one.host.eq_ignore_ascii_case(&other.host) && one.cluster_port == other.cluster_port
}

impl AvoidedAddresses {
    pub(super) fn contains(&self, address: &NodeAddress) -> bool {
        self.addresses.lock().iter().any(|avoided| is_same(avoided, address))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.lock().is_empty()
    }

    fn remove(&self, address: &NodeAddress) {
        self.addresses.lock().retain(|avoided| !is_same(avoided, address));
    }
}

impl Cluster {
    /// Must be called at the start of a member, before it connects. Its log may know newer members than its file.
    pub(super) fn avoid_former_addresses(self: &Arc<Self>) {
        let (named, own) = (self.named_nodes(), self.member.statement.lock().clone());
        let is_listed = |address: &NodeAddress| self.formation.listed.iter().any(|listed| is_same(listed, address));
        let announces_same = named.get(&self.node).is_some_and(|it| is_same(it, &own.address_on(&own.announced.host)));
        let mut stored: Vec<_> = named.into_values().chain(self.known_nodes().into_values()).collect();
        if !announces_same && !stored.iter().any(is_listed) {
            let members = self.log.get().map(NodeHandle::members).unwrap_or_default();
            let logged = members.iter().filter_map(|(_, text)| NodeAddress::parse(text, 0, None));
            stored.extend(logged.filter(|address| !is_listed(address)));
            *self.network.avoided.addresses.lock() = stored;
        }

        let file = self.member.file.lock();
        if file.directory != file.current_directory() {
            self.network.avoided.has_other_directory.store(file.directory.is_some(), Ordering::Relaxed);
            self.save_members();
        }
    }

    /// Must be called after the start of a member. Returns when it is connected to all others.
    pub(super) async fn find_moved_nodes(self: &Arc<Self>) {
        self.check_own_move().await;
        let own = self.member.statement.lock().clone();
        self.leave_loopback(&own).await;

        let is_avoided = |node| self.address(node).is_some_and(|address| self.network.avoided.contains(&address));
        let is_missing = |node| is_avoided(node) || node != self.node && !self.network.queues.is_connected(node);
        let mut is_lost = true;
        loop {
            is_lost = is_lost && !self.locate(&own, self.formation.listed.clone()).await;
            sleep(SEARCH_PAUSE).await;
            // By now the others may have found this node, because it has connected to them.
            if is_lost && let Some(address) = self.ask_for_address(self.node).await {
                self.note_address(self.node, address);
            }
            is_lost = is_avoided(self.node);
            if self.known_nodes().into_keys().any(is_missing) {
                self.search_list(is_missing).await;
            }
            if !self.known_nodes().into_keys().any(is_avoided) {
                self.stop_avoiding();
            }
            if !self.known_nodes().into_keys().any(is_missing) {
                return;
            }
        }
    }

    /// Avoids no address if this node is still at its stored one, or has only changed its ports.
    async fn check_own_move(self: &Arc<Self>) {
        let Some(stored) = self.address(self.node).filter(|_| !self.network.avoided.is_empty()) else { return };
        let with_new_ports = self.member.statement.lock().address_on(&stored.host);

        // Between two processes with one id, the handshake ends after the greetings. So it disturbs no original.
        let greet = async |address| {
            PeerStream::connect(self.identity(), address, Some(self.node), &ConnectionKind::Bootstrap).await.err()
        };
        let has_stayed = match greet(&stored).await {
            // The original of a copy may only be down. But a copy is on another machine, or in another directory.
            Some(error) if error.kind() == ErrorKind::ConnectionRefused => {
                !self.network.avoided.has_other_directory.load(Ordering::Relaxed)
                    && greet(&with_new_ports).await.is_some_and(|error| is_own(&error))
            }
            error => error.is_some_and(|error| is_own(&error)),
        };
        if has_stayed {
            return self.stop_avoiding();
        }

        tracing::warn!(
            "This node is no longer at {stored}, and `cluster-nodes` names none of its stored members, so it does not \
             connect to their former addresses. If only this node has moved, add the current address of another member \
             to its `cluster-nodes`, and restart it. If its files are a copy, it runs separately from the original \
             cluster, and both grant the same locks"
        );
    }

    async fn search_list(self: &Arc<Self>, is_missing: impl Fn(NodeId) -> bool) {
        for listed in &self.formation.listed {
            if let Some(statement) = self.statement_of_original(listed).await.filter(|it| is_missing(it.node)) {
                // The list may have another name for a member that has not moved.
                self.network.avoided.remove(&statement.address(listed));
                self.note_found(&statement, listed).await;
            }
        }
    }

    fn stop_avoiding(self: &Arc<Self>) {
        if !std::mem::take(&mut *self.network.avoided.addresses.lock()).is_empty() {
            self.save_members();
        }
    }
}
