//! A node stops without leaving a client in doubt about a request.
//!
//! 1. The node accepts no more clients (`signals.rs`). If it leads, it makes another node the leader.
//! 2. The leader drains the connections of this node (`engine/draining.rs`), and closes each when it is at rest.
//! 3. The node closes the connections that are left, for example because the leader is too old for step 2. It tells the
//!    leader first, which would otherwise assume that the clients have left, and release their session locks.

use super::leader_transfer::parse_id;
use super::operations::{NODE_DRAIN, NODE_STOPS, OK, OTHER_VERSION, Request, Running, encode_error};
use super::{Cluster, Leadership};
use crate::command::CommandError;
use crate::limits::STOP_TIMEOUT;
use crate::net::Shared;
use crate::session::{Session, SessionFlags};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// When each step has ended, counted from the signal: the search for a successor, the move of the connections to it,
/// and the draining.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
const MOVE_TIMEOUT: Duration = Duration::from_millis(3200);
const DRAIN_TIMEOUT: Duration = Duration::from_millis(4400);
const _: () = assert!(DRAIN_TIMEOUT.as_millis() < STOP_TIMEOUT.as_millis(), "clients get their last replies after it");
/// The pause before the node asks again for the draining, because the leader changes.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const CHECK_PAUSE: Duration = Duration::from_millis(10);
/// How long the node waits for the leader to confirm that it knows of the stop.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long clients may take to get their last reply before this process ends.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Gives up the leadership and the clients of this node.
    pub(crate) async fn prepare_stop(self: &Arc<Self>, shared: &Arc<Shared>) {
        let id = format!("{:016x}", self.node);
        // Both times count from now.
        let moved = timeout(MOVE_TIMEOUT, async {
            while shared.sends_last_replies() || !self.moving_clients.is_empty() {
                sleep(CHECK_PAUSE).await;
            }
        });
        let drained = timeout(DRAIN_TIMEOUT, async {
            while NODE_DRAIN.run(&[b"NODE", b"DRAIN", id.as_bytes()], self, shared).await == encode_error(&CHANGING) {
                sleep(RETRY_PAUSE).await;
            }
        });
        self.end_leadership(shared, TRANSFER_TIMEOUT).await;
        let _ = moved.await;
        if shared.forwards_clients() || *self.leadership.borrow() == Leadership::Own {
            let _ = drained.await;
        }
    }

    /// Closes the connections that this node forwards. A client whose request runs on the leader gets its reply first.
    /// So does a client whose request has run on this node while it led.
    pub(crate) async fn close_clients(self: &Arc<Self>, shared: &Arc<Shared>) {
        // If the leader does not answer, this node leaves the forwarded connections open. The kernel resets them when
        // the process ends, so the leader keeps their session locks.
        let closes = !shared.forwards_clients() || self.announce_stop(shared).await;
        self.closes_clients.send_replace(closes);
        let all_closed = async {
            while closes && shared.forwards_clients() || shared.sends_last_replies() || self.multiplexers.have_output()
            {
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
    pub(super) fn has_announced_stop(&self, session: &Session) -> bool {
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

const CHANGING: CommandError = CommandError::Text("TRYAGAIN The leader changes");

/// Runs on the leader before a node stops. Closes the connections that depend on that node: all, if it is the leader.
pub(super) fn drain(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let Request { cluster, shared, args } = request;
        let node = parse_id(args[0]).ok_or(CommandError::Syntax)?;
        let start = shared.clock.now();
        loop {
            let mut links: Vec<_> = shared.client_ids().into_iter().filter_map(|id| shared.link(id)).collect();
            links.retain(|link| node == cluster.node || link.session.info.lock().forwarded_by == Some(node));
            links.retain(|link| !link.session.has(SessionFlags::CLOSE_AFTER_REPLY));
            let mut is_changing = false;
            let has_engine = shared.with_engine(|engine| {
                is_changing = !engine.runs_requests();
                for link in links.iter().filter(|_| !is_changing) {
                    engine.drain(&link.session, start, link.has_output());
                }
            });
            if is_changing {
                return Err(CHANGING);
            }
            // During a slow script each request gets BUSY.
            if !has_engine || std::mem::take(&mut links).is_empty() {
                return Ok(OK.to_vec());
            }
            sleep(CHECK_PAUSE).await;
        }
    })
}
