//! When the service manager learns that the start has ended.
//!
//! `systemctl restart` returns at that moment, and an operator then restarts the next node. So a node of a cluster must
//! have caught up. No time limit ends the wait here: the unit limits how long `systemctl` waits.

use crate::node::cluster::{Cluster, StartPhase};
use crate::node::server::supervisor::{READY, notify};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Notifies the service manager that listens on `socket`: at once on a single server, else in the background.
pub(super) fn report_start(socket: Option<&Path>, cluster: Option<&Arc<Cluster>>) {
    let (Some(socket), Some(cluster)) = (socket, cluster) else { return notify(socket, READY) };
    let (socket, node) = (socket.to_owned(), Arc::clone(cluster));
    cluster.operations_runtime().spawn(async move {
        let mut reported = None;
        while reported != Some(StartPhase::CaughtUp) {
            let phase = node.start_phase().await;
            if reported.replace(phase) != Some(phase) {
                notify(Some(&socket), notification(phase));
            }
            tokio::time::sleep(CHECK_PAUSE).await;
        }
    });
}

fn notification(phase: StartPhase) -> &'static str {
    match phase {
        // The operator must be able to start the next host, and no cluster exists that this could harm.
        StartPhase::AwaitsInitialMembers => "READY=1\nSTATUS=Waiting for the other nodes to bootstrap the cluster",
        StartPhase::NoMember => "STATUS=Not a member of the cluster yet: see the log",
        StartPhase::NoLeader => "STATUS=Waiting for a leader: a majority of the nodes must run and reach each other",
        StartPhase::Behind => "STATUS=Catching up with the leader",
        StartPhase::CaughtUp => READY,
    }
}
