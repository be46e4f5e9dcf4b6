//! Where this node reaches the other members. A node can move: when it connects, it states the ports on which it
//! listens (`peers.rs`). The leader adds the new address to the log, for members that the moved node does not find.

use super::bootstrap::{Answer, Statement};
use super::copies::ProcessKind;
use super::{Cluster, Leadership};
use crate::config::NodeAddress;
use crate::node::net::resolver::resolve;
use crate::storage::journal::NodeId;
use crate::storage::replication::MemberChange;
use indexmap::IndexSet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two questions for the address of a node.
const QUESTION_PAUSE: Duration = Duration::from_millis(500);

async fn is_loopback(host: &str) -> bool {
    resolve(host).await.iter().all(IpAddr::is_loopback)
}

impl Cluster {
    /// Where this node reaches a member of its cluster.
    pub(crate) fn address(&self, node: NodeId) -> Option<NodeAddress> {
        self.member.statement.lock().membership.as_ref()?.nodes.get(&node).cloned()
    }

    /// The members that this node knows, and where it reaches them.
    pub(super) fn known_nodes(&self) -> BTreeMap<NodeId, NodeAddress> {
        self.member.statement.lock().membership.as_ref().map(|membership| membership.nodes.clone()).unwrap_or_default()
    }

    /// The member on this host that has this port. The host may have another name there.
    pub(super) async fn find_member(&self, host: &str, port: u16, of: fn(&NodeAddress) -> u16) -> Option<NodeId> {
        let wanted = resolve(host).await;
        for (node, member) in self.known_nodes().into_iter().filter(|(_, member)| of(member) == port) {
            if member.host == host || resolve(&member.host).await.iter().any(|ip| wanted.contains(ip)) {
                return Some(node);
            }
        }
        None
    }

    /// Whether `node` answers at `address`.
    pub(super) async fn is_at(&self, node: NodeId, address: &NodeAddress) -> bool {
        self.statement_at(address).await.is_some_and(|statement| statement.node == node)
    }

    /// What the node at `address` states, which may be this one.
    async fn statement_at(&self, address: &NodeAddress) -> Option<Statement> {
        match self.ask(address).await {
            Answer::Own => Some(self.member.statement.lock().clone()),
            Answer::Other(statement) => Some(statement),
            Answer::Missing(_) => None,
        }
    }

    /// Like [`Cluster::statement_at`], but `None` if the process there may be a copy of a member.
    pub(super) async fn statement_of_original(&self, address: &NodeAddress) -> Option<Statement> {
        let statement = self.statement_at(address).await?;
        (statement.node == self.node || self.identify_at(address).await == ProcessKind::Member).then_some(statement)
    }

    /// The address of a node for other machines, after this one has reached it at `reached`. A name like `localhost`
    /// leads to the node from this machine only: then its host is that of this node.
    pub(super) async fn public_address(&self, statement: &Statement, reached: &NodeAddress) -> NodeAddress {
        let address = statement.address(reached);
        // Two nodes on one machine have different ports.
        let may_share_machine =
            |own: &NodeAddress| own.host != address.host && own.cluster_port != address.cluster_port;
        if is_loopback(&address.host).await
            && let Some(NodeAddress { host, .. }) = self.address(self.node).filter(may_share_machine)
        {
            let public = NodeAddress { host, ..address.clone() };
            if self.is_at(statement.node, &public).await {
                return public;
            }
        }
        address
    }

    /// Must be called while another node is connected. If this node does not know its address, the other one has become
    /// a member while this one was away. Then this asks all other nodes for the address, until one knows it.
    pub(super) async fn find_address(self: &Arc<Self>, node: NodeId) {
        while self.address(node).is_none() {
            // A leader that was stopped for a long time does not know yet that it leads no more.
            if !self.has_leader_removed(node).await
                && let Some(address) = self.ask_for_address(node).await
            {
                if let Some(membership) = &mut self.member.statement.lock().membership {
                    membership.nodes.insert(node, address);
                }
                self.update_queues();
            }
            sleep(QUESTION_PAUSE).await;
        }
    }

    /// Must be called while another node is connected. Finds its address again if this node has forgotten it, because
    /// an outdated leader did not know the other node.
    pub(super) async fn keep_address(self: &Arc<Self>, node: NodeId) -> ! {
        loop {
            sleep(QUESTION_PAUSE).await;
            self.find_address(node).await;
        }
    }

    pub(super) async fn ask_for_address(&self, node: NodeId) -> Option<NodeAddress> {
        for address in self.known_nodes().values().chain(&self.formation.listed) {
            if let Answer::Other(Statement { membership: Some(found), .. }) = self.ask(address).await
                && let Some(address) = found.nodes.get(&node)
            {
                return Some(address.clone());
            }
        }
        None
    }

    /// Must be called while another member is connected, from `ip`. Finds out where it is now.
    pub(super) async fn follow_address(self: &Arc<Self>, statement: &Statement, ip: IpAddr) {
        while !self.locate(statement, vec![statement.address_on(&ip.to_string())]).await {
            sleep(QUESTION_PAUSE).await;
        }
    }

    /// Looks for the node that has made this statement: where it was, then at the ports that it states, and then at the
    /// other addresses. Returns false if it does not answer.
    pub(super) async fn locate(self: &Arc<Self>, statement: &Statement, others: Vec<NodeAddress>) -> bool {
        // Without an address it was removed meanwhile.
        let Some(known) = self.address(statement.node) else { return true };
        let hosts = [&statement.announced.host, &known.host].into_iter().filter(|host| !host.is_empty());
        let moved: Vec<_> = hosts.map(|host| statement.address_on(host)).collect();
        // Each question to an outdated address lasts until its timeout.
        let addresses: IndexSet<_> = std::iter::once(known).chain(moved).chain(others).collect();
        for reached in addresses {
            // Only the process that answers there may announce another address.
            if let Some(statement) = self.statement_at(&reached).await.filter(|found| found.node == statement.node) {
                return self.note_found(&statement, &reached).await;
            }
        }
        false
    }

    /// A node that began at `127.0.0.1` still answers there, but other machines cannot use that address. So it takes
    /// its address from `cluster-nodes` once the list no longer has the old host.
    pub(super) async fn leave_loopback(self: &Arc<Self>, own: &Statement) {
        let Some(stored) = self.named_nodes().remove(&self.node) else { return };
        if self.lists_host(&stored.host) || !is_loopback(&stored.host).await {
            return;
        }

        for listed in &self.formation.listed {
            if self.is_at(self.node, listed).await && self.note_found(own, listed).await {
                return;
            }
        }
    }

    /// What this node states when it connects to another member.
    pub(super) fn describe_self(&self) -> String {
        Statement { found: BTreeSet::new(), membership: None, ..self.member.statement.lock().clone() }.encode()
    }

    /// Stores the address of a member.
    pub(super) fn set_address(self: &Arc<Self>, node: NodeId, address: NodeAddress) {
        self.store_address(node, address, None);
    }

    /// Stores the address of a member, and its `name` if that does not lead there yet.
    pub(super) fn store_address(self: &Arc<Self>, node: NodeId, address: NodeAddress, name: Option<String>) {
        let name_before = match &name {
            Some(name) => self.network.lagging_names.lock().insert(node, name.clone()),
            None => self.network.lagging_names.lock().remove(&node),
        };
        let before = match &mut self.member.statement.lock().membership {
            Some(membership) => match membership.nodes.get_mut(&node) {
                Some(known) => std::mem::replace(known, address.clone()),
                None => return,
            },
            None => return,
        };
        if before != address || name_before != name {
            match name {
                Some(name) => tracing::info!("Node {node:016x} is reached at {address} until {name} leads there"),
                None => tracing::info!("Node {node:016x} has moved from {before} to {address}"),
            }
            self.save_members();
            self.publish_addresses();
        }
    }

    /// Stores the members and their addresses for the next start, except during a move of all nodes (`relocation.rs`).
    pub(super) fn save_members(self: &Arc<Self>) {
        if !self.network.avoided.is_empty() {
            return;
        }
        let cluster = Arc::clone(self);
        // On another thread, because the disk may be slow.
        self.threads.cluster.spawn_blocking(move || {
            let mut file = cluster.member.file.lock();
            let membership = cluster.member.statement.lock().membership.clone();
            // After CLUSTER RESET the file belongs to another cluster.
            if file.node == cluster.node && membership.as_ref().is_some_and(|it| it.nodes.contains_key(&cluster.node)) {
                file.membership = membership;
                file.member_at = cluster.member.since_entry.get().copied();
                file.lagging_names = cluster.network.lagging_names.lock().clone();
                file.directory = file.current_directory();
                if let Err(error) = file.save() {
                    tracing::warn!("{error}");
                }
            }
        });
    }

    /// If this node leads, adds the addresses to the log that have changed.
    pub(super) fn publish_addresses(&self) {
        let Some(log) = self.log.get().filter(|_| *self.leader.leadership.borrow() == Leadership::Own) else { return };
        let members = log.members();
        for (node, address) in self.named_nodes() {
            let change = MemberChange::Move { node, address: address.to_string() };
            if members.with(&change) != *members {
                log.change_members(change);
            }
        }
    }
}
