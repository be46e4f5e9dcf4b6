//! Runs the [`Stop`] of this node, and on the leader its part in the stop of any node.

use super::failover::parse_id;
use crate::database::command::CommandError;
use crate::execution::planned_failover::stop::{Host, Step, Stop};
use crate::execution::planned_failover::timeline::duration;
use crate::node::cluster::Cluster;
use crate::node::cluster::operations::{NODE_DRAIN, NODE_STOPS, OK, Request, Running, encode_error};
use crate::node::cluster::silence::forwarded_by;
use crate::node::net::{ClusterNode, SharedServer};
use crate::storage::replication::ElectionReason;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::{sleep, timeout};

const CHANGING: CommandError = CommandError::Text("TRYAGAIN The leader changes");

impl Cluster {
    /// Gives up the leadership and the clients of this node. `schedule` returns whether the stop is planned.
    /// `shut_down` ends the engine, and returns whether it has. Both may wait for a slow script.
    pub(crate) async fn stop(
        self: &Arc<Self>,
        shared: &Arc<SharedServer>,
        schedule: impl FnOnce() -> bool,
        mut shut_down: impl FnMut() -> bool,
    ) {
        let (clock, id) = (&self.clock, format!("{:016x}", self.node));
        self.planned.is_stopping.store(true, Ordering::Relaxed);
        let (signalled, is_planned) = (clock.now(), schedule());
        let (mut stop, mut has_succeeded) = (Stop::new(signalled, is_planned, clock.now()), true);
        loop {
            has_succeeded = match stop.next(&mut StoppingNode { cluster: self, shared }, has_succeeded, clock.now()) {
                Step::Sleep(ms) => {
                    sleep(duration(ms)).await;
                    true
                }
                Step::Transfer(ms) => (self
                    .transfer_leadership(shared, None, duration(ms), ElectionReason::Shutdown)
                    .await)
                    .inspect_err(|why| tracing::warn!("Cannot transfer the leadership before this node stops: {why}"))
                    .is_ok(),
                Step::Drain(ms) => {
                    let request = [b"NODE", &b"DRAIN"[..], id.as_bytes()];
                    timeout(duration(ms), NODE_DRAIN.run(&request, self, shared)).await != Ok(encode_error(&CHANGING))
                }
                Step::Announce(ms) => {
                    let request = [b"NODE", &b"STOPS"[..], id.as_bytes()];
                    timeout(duration(ms), NODE_STOPS.run(&request, self, shared)).await.is_ok_and(|reply| reply == OK)
                }
                Step::ShutDown if shut_down() => true,
                Step::ShutDown => return self.planned.is_stopping.store(false, Ordering::Relaxed),
                Step::Exit => return,
            };
        }
    }
}

struct StoppingNode<'a> {
    cluster: &'a Cluster,
    shared: &'a SharedServer,
}

impl Host for StoppingNode<'_> {
    fn leads(&self) -> bool {
        self.cluster.leads()
    }

    fn is_transferring(&self) -> bool {
        self.cluster.planned.transfer.try_lock().is_err()
    }

    fn moves_clients(&self) -> bool {
        self.shared.sends_last_replies() || !self.cluster.planned.moving_clients.is_empty()
    }

    fn forwards_clients(&self) -> bool {
        self.shared.forwards_clients()
    }

    fn close_forwarded(&mut self) {
        self.cluster.planned.closes_clients.send_replace(true);
    }

    fn has_last_output(&self) -> bool {
        self.shared.sends_last_replies() || self.cluster.multiplexers.have_output()
    }
}

/// Runs on the leader when another node stops.
pub(in crate::node::cluster) fn note_stop(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let node = parse_id(request.args[0]).ok_or(CommandError::Syntax)?;
        request.cluster.planned.announced_stops.lock().note(node, request.shared.clock.now());
        Ok(OK.to_vec())
    })
}

/// Runs on the leader before a node stops. Closes the connections that depend on that node: all, if it is the leader.
pub(in crate::node::cluster) fn drain(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let Request { cluster, shared, args } = request;
        let node = parse_id(args[0]).ok_or(CommandError::Syntax)?;
        let links = || if node == cluster.node { shared.links() } else { forwarded_by(node, shared) };
        shared.drain(links).await.then(|| OK.to_vec()).ok_or(CHANGING)
    })
}
