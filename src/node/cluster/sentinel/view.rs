//! What a node tells clients that look for the leader.

use super::health::DownNodes;
use crate::config::{Config, NodeAddress};
use crate::storage::journal::{NodeId, PeerStatus};
use crate::storage::replication::Leader;
use std::collections::BTreeMap;

/// The leader that this node names to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct NamedLeader {
    /// 0 before the first one.
    pub(in crate::node::cluster) node: NodeId,
    /// The term in which it was elected. Never falls, because some clients believe the message that comes last.
    pub(in crate::node::cluster) term: u64,
    /// Whether it still leads, as far as this node knows.
    pub(in crate::node::cluster) is_current: bool,
    /// It has probably failed, and the log has not noticed it yet.
    pub(super) is_suspected: bool,
}

impl NamedLeader {
    /// Names the leader that the log knows, once this one has committed an entry of its term. Returns whether something
    /// has changed.
    pub(crate) fn follow(&mut self, known: Leader) -> bool {
        let is_doubtful = known.term < self.term || (known.term == self.term && self.is_suspected);
        let next = if known.node > 0 && known.has_committed && !is_doubtful {
            Self { node: known.node, term: known.term, is_current: true, is_suspected: false }
        } else {
            Self { is_current: false, ..*self }
        };
        std::mem::replace(self, next) != next
    }

    /// If `node` is the leader, names none until there is a new one, or until [`Self::trust`]. Returns whether it is.
    pub(super) fn suspect(&mut self, node: NodeId) -> bool {
        let leads = self.is_current && self.node == node;
        if leads {
            (self.is_current, self.is_suspected) = (false, true);
        }
        leads
    }

    /// Believes the log again.
    pub(super) fn trust(&mut self) {
        self.is_suspected = false;
    }
}

/// The settings of the Sentinel port.
#[derive(Debug, Clone, Default)]
pub(in crate::node::cluster) struct Options {
    /// The name by which clients ask for the leader.
    pub(in crate::node::cluster) name: String,
    /// The Sentinel port of each node minus its port.
    pub(super) sentinel_offset: i32,
    /// The port of each node that clients of the Sentinel port must use, minus its port.
    pub(super) data_offset: i32,
    /// Whether followers serve these clients, and have the role of a replica, which some clients check.
    pub(super) lists_followers: bool,
}

impl Options {
    pub(super) fn new(config: &Config) -> Self {
        let offset = |port: u16| i32::from(port) - i32::from(config.main_port());
        let is_tls = config.sentinel_uses_tls();
        Self {
            name: config.sentinel_master_name(),
            sentinel_offset: offset(config.sentinel_port()),
            data_offset: if is_tls { offset(config.tls.port) } else { 0 },
            lists_followers: (!is_tls || config.cluster.tls) && !config.always_says_master(),
        }
    }
}

/// The channel and the text of a message for subscribers.
pub(super) type Event = (&'static str, String);

/// The cluster as this node knows it.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) own: NodeId,
    /// Empty until the cluster is bootstrapped.
    pub(super) members: BTreeMap<NodeId, NodeAddress>,
    pub(super) leader: NamedLeader,
    pub(super) options: Options,
    /// Empty unless the request lists nodes.
    pub(super) down: DownNodes,
    /// The other nodes, if this one leads.
    pub(super) peers: Vec<PeerStatus>,
}

impl View {
    /// `None` if this node knows no leader now.
    pub(super) fn leader(&self) -> Option<(NodeId, &NodeAddress)> {
        let NamedLeader { node, is_current, .. } = self.leader;
        self.members.get(&node).filter(|_| is_current).map(|address| (node, address))
    }

    pub(super) fn others(&self) -> impl Iterator<Item = (NodeId, &NodeAddress)> {
        self.members.iter().map(|(node, address)| (*node, address)).filter(|(node, _)| *node != self.own)
    }

    pub(super) fn sentinel_port(&self, node: &NodeAddress) -> i32 {
        i32::from(node.port) + self.options.sentinel_offset
    }

    pub(super) fn data_port(&self, node: &NodeAddress) -> i32 {
        i32::from(node.port) + self.options.data_offset
    }

    /// The followers. They forward each request to the leader, so a client gains nothing from them. But without
    /// replicas, Redisson 3.19 to 3.23 can lose its only node for reads: after a change it first adds the new master to
    /// its replicas, and then removes it, because it finds a replica.
    pub(super) fn replicas(&self) -> impl Iterator<Item = (NodeId, &NodeAddress)> {
        let members = self.members.iter().map(|(node, address)| (*node, address));
        members.filter(|(node, _)| self.options.lists_followers && *node != self.leader.node)
    }

    /// The field `flags` of a node that has this role.
    pub(super) fn flags(&self, node: NodeId, role: &str) -> String {
        if self.down.contains_key(&node) { format!("s_down,{role},disconnected") } else { role.to_owned() }
    }

    /// The messages about a change of the leader.
    pub(super) fn switch_events(&self, old: &NodeAddress, new: &NodeAddress) -> Vec<Event> {
        let switch = format!("{} {} {}", self.describe_master(old), new.host, self.data_port(new));
        // node-redis subscribes to `switch-master` without the plus sign, but also to `+slave`.
        vec![("+switch-master", switch), ("+slave", self.describe_replica(old, new))]
    }

    /// The messages about followers that have failed or returned.
    pub(super) fn health_events(&self, before: &DownNodes) -> Vec<Event> {
        let Some((_, leader)) = self.leader() else { return Vec::new() };
        let changed = self.replicas().filter(|(node, _)| before.contains_key(node) != self.down.contains_key(node));
        let channel = |node| if self.down.contains_key(&node) { "+sdown" } else { "-sdown" };
        changed.map(|(node, address)| (channel(node), self.describe_replica(address, leader))).collect()
    }

    fn describe_master(&self, master: &NodeAddress) -> String {
        format!("{} {} {}", self.options.name, master.host, self.data_port(master))
    }

    fn describe_replica(&self, replica: &NodeAddress, master: &NodeAddress) -> String {
        let (host, port) = (&replica.host, self.data_port(replica));
        format!("slave {host}:{port} {host} {port} @ {}", self.describe_master(master))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_named_when_it_serves_clients() {
        let mut named = NamedLeader::default();
        let mut follow = |node, term, has_committed| {
            let changed = named.follow(Leader { node, term, has_committed });
            (changed, named.node, named.term, named.is_current)
        };
        assert_eq!(follow(0, 0, true), (false, 0, 0, false));
        assert_eq!(follow(1, 5, false), (false, 0, 0, false));
        assert_eq!(follow(1, 5, true), (true, 1, 5, true));
        assert_eq!(follow(1, 5, true), (false, 1, 5, true));
        assert_eq!(follow(2, 6, false), (true, 1, 5, false));
        assert_eq!(follow(2, 6, true), (true, 2, 6, true));
        assert_eq!(follow(1, 5, true), (true, 2, 6, false));
    }

    #[test]
    fn leader_whose_connection_has_closed_is_not_named() {
        let leader = |node, term| Leader { node, term, has_committed: true };
        let mut named = NamedLeader::default();
        assert!(named.follow(leader(2, 6)) && !named.suspect(1) && named.is_current);
        assert!(named.suspect(2) && !named.follow(leader(2, 6)) && !named.is_current);
        let mut trusted = named;
        trusted.trust();
        assert!(trusted.follow(leader(2, 6)) && trusted.is_current);
        assert!(named.follow(leader(3, 7)) && named.is_current);
    }
}
