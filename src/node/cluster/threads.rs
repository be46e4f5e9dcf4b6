//! [`Threads`]: the threads of a node, besides the I/O threads. Each keeps one kind of work from delaying another.

use super::Cluster;
use crate::node::net::threads::run_thread;
use tokio::runtime::Handle;

pub(super) struct Threads {
    /// Carries the messages of Raft, and runs all that has no other thread.
    pub(super) cluster: Handle,
    /// Does the handshakes on the cluster port. Any client of another node can cause one, and with TLS they would delay
    /// heartbeats.
    pub(super) handshakes: Handle,
    /// Serves clients and administrators on the Sentinel port, also while a slow script blocks the I/O threads.
    pub(super) sentinel: Handle,
    /// Runs operations. All requests wait during a FAILOVER, so no client may delay it.
    pub(super) operations: Handle,
    /// Accepts clients, and forwards them to the leader.
    pub(super) forwarding: Handle,
}

impl Threads {
    pub(super) fn start() -> Result<Self, String> {
        let start = |name| run_thread(name).map_err(|error| format!("Cannot start a thread: {error}"));
        Ok(Self {
            cluster: start("cluster")?,
            handshakes: start("handshakes")?,
            sentinel: start("sentinel")?,
            operations: start("operations")?,
            forwarding: start("forwarding")?,
        })
    }
}

impl Cluster {
    /// The thread of the cluster.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.threads.cluster
    }

    /// The thread that runs operations.
    pub(crate) fn operations_runtime(&self) -> &Handle {
        &self.threads.operations
    }

    /// The thread of the Sentinel port.
    pub(crate) fn sentinel_runtime(&self) -> &Handle {
        &self.threads.sentinel
    }

    /// The thread that accepts clients, and forwards them to the leader.
    pub(crate) fn forwarding_runtime(&self) -> &Handle {
        &self.threads.forwarding
    }
}
