//! What a node tells clients that look for the leader.

use crate::config::NodeAddress;
use crate::journal::{Leader, NodeId, PeerStatus};
use std::collections::BTreeMap;

/// The leader that this node names to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::server) struct NamedLeader {
    /// 0 before the first one.
    pub(in crate::server::cluster) node: NodeId,
    /// The term in which it was elected. Never falls, because some clients believe the message that comes last.
    pub(in crate::server::cluster) term: u64,
    /// Whether it still leads, as far as this node knows.
    pub(in crate::server::cluster) is_current: bool,
    /// It has probably failed, and the log has not noticed it yet.
    pub(super) is_suspected: bool,
}

impl NamedLeader {
    /// Names the leader that the log knows, once this one has committed an entry of its term. Returns whether something
    /// has changed.
    pub(in crate::server) fn follow(&mut self, known: Leader) -> bool {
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

/// The cluster as this node knows it.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) own: NodeId,
    /// Empty until the cluster is founded.
    pub(super) members: BTreeMap<NodeId, NodeAddress>,
    pub(super) leader: NamedLeader,
    /// The Sentinel port of each node minus its port.
    pub(super) sentinel_offset: i32,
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
        i32::from(node.port) + self.sentinel_offset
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
