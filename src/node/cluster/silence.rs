//! Ends the forwarded connections of a node whose process hangs.
//!
//! The kernel of such a node still answers TCP, but the node no longer reports that a client has left. The leader would
//! keep the session locks of that client, and grant it more. So a silent node counts as failed.

use super::Cluster;
use crate::base::time::{Clock, Millis};
use crate::node::net::SharedServer;
use crate::node::net::link::Link;
use crate::storage::journal::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_PAUSE: Duration = Duration::from_millis(250);

/// When each node has last sent a Raft message, a report or a new client.
pub(super) struct SignsOfLife {
    /// Unlike server time, it does not jump when this node begins to lead.
    clock: Clock,
    last: Mutex<BTreeMap<NodeId, Millis>>,
}

impl Default for SignsOfLife {
    fn default() -> Self {
        Self { clock: Clock::system(), last: Mutex::default() }
    }
}

impl SignsOfLife {
    pub(super) fn note(&self, node: NodeId) {
        self.last.lock().insert(node, self.clock.now());
    }

    fn silent_for(&self, ms: i64) -> Vec<NodeId> {
        let now = self.clock.now();
        self.last.lock().iter().filter(|(_, at)| now.since(**at) >= ms).map(|(node, _)| *node).collect()
    }
}

impl Cluster {
    /// Closes the connections of nodes that have been silent for `lock-session-timeout`. As after a crash of the node,
    /// their session locks stay for that time again. Runs until the process ends.
    pub(super) async fn watch_silence(self: Arc<Self>, shared: Arc<SharedServer>) {
        let mut suspects = Vec::new();
        loop {
            sleep(CHECK_PAUSE).await;
            let timeout_ms = shared.atomics.lock_session_timeout_ms.load(Ordering::Relaxed) as i64;
            let silent = self.signs_of_life.silent_for(timeout_ms);
            // Found twice, because this process may have stood still itself, and not have read their messages yet.
            silent
                .iter()
                .filter(|node| suspects.contains(*node))
                .for_each(|node| self.close_clients_of(*node, &shared));
            suspects = silent;
        }
    }

    fn close_clients_of(&self, node: NodeId, shared: &SharedServer) {
        self.signs_of_life.last.lock().remove(&node);
        let links = forwarded_by(node, shared);
        if !links.is_empty() {
            let (name, count) = (self.name(node), links.len());
            tracing::warn!("Node {name} is silent for `lock-session-timeout`: closing its {count} connections");
        }
        for link in links {
            link.session.interrupt_for_node();
            link.wake();
        }
    }

    /// Makes the connections of silent nodes close in a planned failover. The next leader would wait long for them,
    /// because it does not know their node.
    pub(super) fn keep_out_of_handover(&self, shared: &SharedServer) {
        let nodes = self.signs_of_life.silent_for(self.timeouts.silence_ms());
        for link in nodes.into_iter().flat_map(|node| forwarded_by(node, shared)) {
            link.session.try_fix();
        }
    }
}

/// The connections that `node` forwards to this one.
pub(super) fn forwarded_by(node: NodeId, shared: &SharedServer) -> Vec<Arc<Link>> {
    let mut links = shared.links();
    links.retain(|link| link.session.info.lock().forwarded_by == Some(node));
    links
}
