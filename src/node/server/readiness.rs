//! When the service manager learns that the start has ended.
//!
//! `systemctl restart` returns at that moment, and an operator then restarts the next node. So a node of a cluster must
//! have caught up. No time limit ends the wait here: the unit limits how long `systemctl` waits.

use crate::node::cluster::{Cluster, StartPhase};
use crate::node::server::supervisor::{READY, notify};
use sd_notify::NotifyState::{self, Ready, Status};
use std::sync::Arc;
use std::time::Duration;

const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Notifies the service manager: at once on a single server, else in the background.
pub(super) fn report_start(cluster: Option<&Arc<Cluster>>) {
    let Some(cluster) = cluster else { return notify(READY) };
    let node = Arc::clone(cluster);
    cluster.operations_runtime().spawn(async move {
        let mut reported = None;
        while reported != Some(StartPhase::CaughtUp) {
            let phase = node.start_phase().await;
            if reported.replace(phase) != Some(phase) {
                notify(notification(phase));
            }
            tokio::time::sleep(CHECK_PAUSE).await;
        }
    });
}

fn notification(phase: StartPhase) -> &'static [NotifyState<'static>] {
    match phase {
        // The operator must be able to start the next host, and no cluster exists that this could harm.
        StartPhase::AwaitsInitialMembers => &[Ready, Status("Waiting for the other nodes to bootstrap the cluster")],
        StartPhase::NoMember => &[Status("Not a member of the cluster yet: see the log")],
        StartPhase::NoLeader => {
            &[Status("Waiting for a leader: a majority of the nodes must run and reach each other")]
        }
        StartPhase::Behind => &[Status("Catching up with the leader")],
        StartPhase::CaughtUp => READY,
    }
}
