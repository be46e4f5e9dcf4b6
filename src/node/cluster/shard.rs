//! Describes the members as one shard, for clients of Redis Cluster.

use super::Cluster;
use crate::execution::engine::Engine;
use crate::execution::server_commands::{Shard, ShardNode, describe_nodes_with, describe_shard_with};
use crate::storage::replication::NodeHandle;
use std::sync::Arc;

impl Cluster {
    /// Lets the commands CLUSTER and INFO of `engine`, and agents, ask this node for the members.
    pub(crate) fn describe_shard_to(self: &Arc<Self>, engine: &mut Engine) {
        let cluster = Arc::clone(self);
        describe_shard_with(engine, move || cluster.shard());
        let cluster = Arc::clone(self);
        describe_nodes_with(engine, move || cluster.status());
        let cluster = Arc::clone(self);
        engine.describe_cluster_to_agents(move || {
            let Shard { id, leader, followers } = cluster.shard()?;
            let members = followers.into_iter().chain([leader]).map(|node| (node.address.host, node.address.port));
            Some((id as u64, members.collect()))
        });
    }

    /// The shard while this node leads; `None` if it is no member.
    fn shard(&self) -> Option<Shard> {
        let id = u128::from_be_bytes(self.identity().cluster);
        let mut addresses = self.known_nodes();
        let leader = ShardNode { id: self.node, address: addresses.remove(&self.node)?, is_online: true, lag: 0 };
        // An agent would connect to them.
        addresses.retain(|_, address| !self.network.avoided.contains(address));
        let peers = self.log.get().map(NodeHandle::peers).unwrap_or_default();
        let followers = peers.iter().filter_map(|peer| {
            // The connection of a process that has ended closes at once.
            let is_online = peer.is_online() && self.network.queues.is_connected(peer.node);
            Some(ShardNode { id: peer.node, address: addresses.remove(&peer.node)?, is_online, lag: peer.lag })
        });
        Some(Shard { id, leader, followers: followers.collect() })
    }
}
