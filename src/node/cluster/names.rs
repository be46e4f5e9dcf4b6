//! Keeps the host names in `cluster-nodes` and `cluster-announce-ip` while DNS lags.
//!
//! A node that starts with a new IP address often connects before its name leads there. The other nodes and their
//! clients then use the IP address. But the member keeps its name: the log stores the name, CLUSTER MEET replaces the
//! member by it, and each node returns to it when DNS is right. Meanwhile the name can lead to another member, which
//! never gets it.

use super::Cluster;
use super::bootstrap::Statement;
use super::relocation::is_same;
use crate::config::NodeAddress;
use crate::node::net::resolver::resolve;
use crate::storage::journal::NodeId;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two checks whether a name leads to its member.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// The host names of members that this node reaches by their IP address for now.
pub(super) type LaggingNames = BTreeMap<NodeId, String>;

fn is_name(host: &str) -> bool {
    host.parse::<IpAddr>().is_err()
}

/// Whether `address` has a host name which `members` give to another one than `node`.
pub(super) fn is_name_of_other(members: &BTreeMap<NodeId, NodeAddress>, node: NodeId, address: &NodeAddress) -> bool {
    // Several members can share a host, and exchange their ports.
    let is_own_host = members.get(&node).is_some_and(|own| own.host.eq_ignore_ascii_case(&address.host));
    is_name(&address.host) && !is_own_host && members.values().any(|member| is_same(member, address))
}

impl Cluster {
    /// The members that this node knows, each with its name even if that does not lead to it yet.
    pub(super) fn named_nodes(&self) -> BTreeMap<NodeId, NodeAddress> {
        let mut nodes = self.known_nodes();
        for (node, address) in &mut nodes {
            if let Some(name) = self.lagging_name(*node) {
                address.host = name;
            }
        }
        nodes
    }

    fn lagging_name(&self, node: NodeId) -> Option<String> {
        self.network.lagging_names.lock().get(&node).filter(|_| self.lists_names()).cloned()
    }

    fn lists_names(&self) -> bool {
        self.formation.listed.iter().any(|listed| is_name(&listed.host))
    }

    pub(super) fn lists_host(&self, host: &str) -> bool {
        self.formation.listed.iter().any(|listed| listed.host == host)
    }

    /// Stores where a member is, after it has made `statement` at `reached`. Returns false if it no longer answers.
    pub(super) async fn note_found(self: &Arc<Self>, statement: &Statement, reached: &NodeAddress) -> bool {
        let Some(reached) = self.without_name_of_other(statement.node, reached).await else { return false };

        let address = self.public_address(statement, &reached).await;
        if statement.announced.host.is_empty() {
            self.note_address(statement.node, address);
        } else {
            self.note_announced_address(statement.node, address, reached.host);
        }
        true
    }

    /// Returns `reached`, or if that has the name of another member, the IP address at which `node` answers.
    async fn without_name_of_other(&self, node: NodeId, reached: &NodeAddress) -> Option<NodeAddress> {
        if !is_name_of_other(&self.named_nodes(), node, reached) {
            return Some(reached.clone());
        }

        for ip in resolve(&reached.host).await {
            let address = NodeAddress { host: ip.to_string(), ..reached.clone() };
            if self.is_at(node, &address).await {
                return Some(address);
            }
        }
        None
    }

    /// Whether the name of another member leads to `node` at `address`, although its own name leads to it, too.
    pub(super) async fn is_stale_name(&self, node: NodeId, address: &NodeAddress) -> bool {
        let named = self.named_nodes();
        let Some(own) = named.get(&node).filter(|own| is_name(&own.host)) else { return false };
        is_name_of_other(&named, node, address) && self.is_at(node, own).await
    }

    /// Stores an address at which this node has found a member. If no administrator has given this address, the member
    /// keeps its name.
    pub(super) fn note_address(self: &Arc<Self>, node: NodeId, address: NodeAddress) {
        let is_given = is_name(&address.host) || self.lists_host(&address.host);
        let host = self.named_nodes().remove(&node).map(|known| known.host);
        self.store_address(node, address, host.filter(|host| !is_given && is_name(host) && self.lists_host(host)));
    }

    /// Stores the address that a member announces, after this node has found it on the host `reached`. If that is an IP
    /// address and the member announces a name, the name may not lead there yet.
    fn note_announced_address(self: &Arc<Self>, node: NodeId, announced: NodeAddress, reached: String) {
        if is_name(&announced.host) && !is_name(&reached) && self.lists_names() {
            self.store_address(node, NodeAddress { host: reached, ..announced }, Some(announced.host));
        } else {
            self.set_address(node, announced);
        }
    }

    /// The member that a new node at `address` replaces. The name decides first, because the IP address of a lost
    /// machine is often given to another one.
    pub(super) async fn find_replaced(self: &Arc<Self>, address: &NodeAddress) -> Option<NodeId> {
        for (node, named) in self.named_nodes() {
            if named.host.eq_ignore_ascii_case(&address.host) && named.cluster_port == address.cluster_port {
                match self.address(node) {
                    // It has moved for good.
                    Some(reached) if reached != named && self.is_at(node, &reached).await => {
                        self.set_address(node, reached);
                    }
                    _ => return Some(node),
                }
            }
        }
        self.find_member(&address.host, address.cluster_port, |member| member.cluster_port).await
    }

    /// Uses the name of each member as soon as it leads there, until the process ends. Also asks at each name in
    /// `cluster-nodes` that no member has: the list may have changed, and a stored member may lack its name.
    pub(super) async fn return_to_names(self: Arc<Self>) {
        let mut unasked: Vec<_> =
            self.formation.listed.iter().filter(|listed| is_name(&listed.host)).cloned().collect();
        loop {
            sleep(CHECK_PAUSE).await;
            let known = self.known_nodes();
            if known.values().all(|address| is_name(&address.host)) {
                continue;
            }
            let named: Vec<_> = self.named_nodes().into_values().collect();
            let unused: Vec<_> = unasked.iter().filter(|listed| !named.contains(listed)).cloned().collect();
            for address in named.into_iter().chain(unused) {
                if !known.values().any(|reached| *reached == address) && self.try_name(&address).await {
                    unasked.retain(|listed| *listed != address);
                }
            }
        }
    }

    /// Gives this name to the member that answers there, unless it has another one. Returns whether a member answers.
    async fn try_name(self: &Arc<Self>, address: &NodeAddress) -> bool {
        let Some(statement) = self.statement_of_original(address).await else { return false };
        let Some(known) = self.address(statement.node) else { return false };
        // The name may still lead to its old IP address, which another member has now.
        let is_taken = is_name_of_other(&self.named_nodes(), statement.node, address);
        if !is_name(&known.host) && !is_taken {
            self.set_address(statement.node, self.public_address(&statement, address).await);
        }
        true
    }
}
