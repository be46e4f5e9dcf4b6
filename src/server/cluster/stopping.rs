//! Closes the connections that a node forwards, before its process ends. The node tells the leader first, because the
//! leader would otherwise assume that the clients have left, and release their session locks.

use super::Cluster;
use super::leader_transfer::parse_id;
use super::operations::{NODE_STOPS, OK, OTHER_VERSION, Request, Running, encode_error};
use crate::command::CommandError;
use crate::server::shared::Shared;
use crate::session::Session;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the node waits for the leader to confirm that it knows of the stop.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long clients may take to get their last reply before this process ends.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Closes the connections that this node forwards. A client whose request runs on the leader gets its reply first.
    /// So does a client whose request has run on this node while it led.
    pub(in crate::server) async fn close_clients(self: &Arc<Self>, shared: &Arc<Shared>) {
        // If the leader does not answer, this node leaves the forwarded connections open. The kernel resets them when
        // the process ends, so the leader keeps their session locks.
        let closes = !shared.forwards_clients() || self.announce_stop(shared).await;
        self.closes_clients.send_replace(closes);
        let all_closed = async {
            while closes && shared.forwards_clients() || shared.sends_last_replies() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, all_closed).await;
    }

    /// Tells the leader that this node stops. Returns whether the leader has answered. The refusal of an older version
    /// counts as an answer, because that version also releases session locks after a reset.
    async fn announce_stop(self: &Arc<Self>, shared: &Arc<Shared>) -> bool {
        let id = format!("{:016x}", self.node);
        let reply =
            timeout(ANNOUNCEMENT_TIMEOUT, NODE_STOPS.run(&[b"NODE", b"STOPS", id.as_bytes()], self, shared)).await;
        reply.is_ok_and(|reply| reply == OK || reply == encode_error(&OTHER_VERSION))
    }

    /// Whether another node forwards this connection, and has announced that it stops.
    pub(in crate::server) fn is_forwarded_by_stopping_node(&self, session: &Session) -> bool {
        let node = session.info.lock().forwarded_by;
        let announced = node.and_then(|node| self.announced_stops.lock().get(&node).copied());
        // The node forwards new clients until it has the reply. Later clients belong to the node's next process.
        announced.is_some_and(|at| session.created.since(at) <= ANNOUNCEMENT_TIMEOUT.as_millis() as i64)
    }
}

/// Runs on the leader when another node stops.
pub(super) fn note_stop(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let node = parse_id(request.args[0]).ok_or(CommandError::Syntax)?;
        request.cluster.announced_stops.lock().insert(node, request.shared.clock.now());
        Ok(OK.to_vec())
    })
}
