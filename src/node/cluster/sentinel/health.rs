//! Finds the nodes that clients must avoid. Sentinel calls them `s_down`.
//!
//! The connection to a process that has ended closes at once. But only the leader notices a follower that hangs or
//! cannot reach it. So a node asks the leader, while clients need the answer.

use crate::base::time::Millis;
use crate::node::cluster::Cluster;
use crate::node::cluster::bootstrap::read_id;
use crate::node::cluster::operations::{Request, Running, SILENT_NODES};
use crate::node::net::SharedServer;
use crate::storage::journal::{NodeId, PeerStatus};
use crate::storage::replication::NodeHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long all clients get the same answer of the leader.
const ANSWER_TTL_MS: i64 = 500;
/// How long the leader may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a new leader waits for the first message of each follower, and the pause between two checks.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_millis(100);
const CHECK_PAUSE: Duration = Duration::from_millis(10);

/// The nodes that are down, each with the milliseconds since this node has noticed that.
pub(super) type DownNodes = BTreeMap<NodeId, i64>;

/// What this node has found out last.
#[derive(Default)]
pub(super) struct Health {
    /// The term and the time of the last question to the leader.
    asked: Option<(u64, Millis)>,
    /// The nodes that do not answer the leader.
    silent: BTreeSet<NodeId>,
    down_since: BTreeMap<NodeId, Millis>,
}

impl Cluster {
    /// The nodes that have no connection to this one, or do not answer the leader.
    pub(super) async fn down_nodes(self: &Arc<Self>, shared: &Arc<SharedServer>) -> DownNodes {
        let mut health = self.sentinel.health.lock().await;
        let leader = *self.leader.named.borrow();
        let is_recent = |(term, at)| term == leader.term && shared.clock.now().since(at) < ANSWER_TTL_MS;
        if leader.is_current && !health.asked.is_some_and(is_recent) {
            if let Ok(reply) = timeout(ANSWER_TIMEOUT, SILENT_NODES.run(&[b"NODE", b"SILENT"], self, shared)).await {
                let ids = str::from_utf8(&reply).ok().and_then(|reply| reply.strip_prefix('+'));
                health.silent = ids.unwrap_or_default().split_whitespace().filter_map(read_id).collect();
            }
            health.asked = Some((leader.term, shared.clock.now()));
        }
        let now = shared.clock.now();
        let is_down = |node: &NodeId| {
            health.silent.contains(node) || *node != self.node && !self.network.queues.is_connected(*node)
        };
        let since = |node| (node, health.down_since.get(&node).copied().unwrap_or(now));
        health.down_since = self.known_nodes().into_keys().filter(is_down).map(since).collect();
        health.down_since.iter().map(|(node, at)| (*node, now.since(*at))).collect()
    }
}

/// Runs on the leader. Replies with the ids of the nodes that do not answer it, in one line.
pub(in crate::node::cluster) fn silent_nodes(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let cluster = request.cluster;
        let peers = || cluster.log.get().map(NodeHandle::peers).unwrap_or_default();
        let is_awaited = |peer: &PeerStatus| {
            !peer.has_answered && peer.is_online() && cluster.network.queues.is_connected(peer.node)
        };
        let all_known = async {
            while peers().iter().any(is_awaited) {
                sleep(CHECK_PAUSE).await;
            }
        };
        let _ = timeout(FIRST_MESSAGE_TIMEOUT, all_known).await;
        let silent = peers().into_iter().filter(|peer| !peer.has_answered || !peer.is_online());
        let ids: Vec<_> = silent.map(|peer| format!("{:016x}", peer.node)).collect();
        Ok(format!("+{}\r\n", ids.join(" ")).into_bytes())
    })
}
