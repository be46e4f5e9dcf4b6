//! A connection that has left the old leader finds its session on the new one.
//!
//! ```text
//! node of the client   a `Resumption`
//! new leader           whether it has the session
//! ```

use crate::execution::planned_failover::timeline::{RESUMPTION_MS_MAX, RETRY_PAUSE_MS, duration};
use crate::execution::session::{Client, ResumeError, Resumption};
use crate::node::cluster::forwarding::LeaderRoute;
use crate::node::cluster::peers::{receive, send};
use crate::node::cluster::{ClientOrigin, Cluster, ConnectionKind, PeerStream};
use crate::node::net::leaving::Departure;
use crate::node::net::stream::ReadHalf;
use crate::node::net::{ClusterNode, SharedServer};
use std::io;
use std::sync::Arc;
use tokio::select;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The connections that look for the leader although their client waits for no reply. They must not delay the others.
static CONNECTING_IDLE: Semaphore = Semaphore::const_new(4 * IDLE_PERMITS_MAX as usize);
const IDLE_PERMITS_MAX: u64 = 256;

/// The permits that one of them takes. It takes fewer on a slow network, so that as many connections move in a second.
fn idle_permits(cluster: &Cluster) -> u32 {
    let round_trip_ms = cluster.reports.round_trips_us().into_values().max().unwrap_or(0) / 1000;
    (IDLE_PERMITS_MAX / round_trip_ms.clamp(1, IDLE_PERMITS_MAX)) as u32
}

/// Finds the leader that has the session of a connection. Also returns that session, if this node leads.
pub(in crate::node::cluster) async fn find_session(
    reader: &mut ReadHalf,
    origin: &ClientOrigin,
    departure: &mut Departure,
    shared: &SharedServer,
    cluster: &Arc<Cluster>,
) -> io::Result<(Option<LeaderRoute<PeerStream>>, Option<Client>)> {
    let (mut leadership, planned) = (cluster.leadership(), &cluster.planned);
    let _permit = select! {
        biased;
        () = departure.wait_for_request(reader) => None,
        permit = CONNECTING_IDLE.acquire_many(idle_permits(cluster)) => Some(permit),
    };
    let resumption = departure.resumption.as_mut().expect("the connection has a session");
    // A client that switches by itself has not left.
    resumption.is_interrupted |= resumption.has_ended && planned.switching_clients.delay_of(&origin.addr).is_some();
    loop {
        let outcome = match cluster.find_leader(&mut leadership, ConnectionKind::Resume(origin.clone())).await {
            Some(LeaderRoute::Own) => {
                resume(resumption, shared, cluster).map(|client| (LeaderRoute::Own, Some(client)))
            }
            Some(LeaderRoute::Peer(node, mut leader)) => {
                // If this node gives up, the leader must keep the session locks.
                leader.reset_on_drop()?;
                send(&mut leader, resumption).await?;
                let answer: Result<(), _> = timeout(duration(RESUMPTION_MS_MAX), receive(&mut leader)).await??;
                answer.map(|()| (LeaderRoute::Peer(node, leader), None))
            }
            // A new leader with many locks or clients needs longer than a request of a new connection waits.
            None if planned.announcements.is_recent() => Err(ResumeError::Later),
            None => return Err(io::Error::other("no node leads")),
        };
        match outcome {
            Ok((leader, client)) => return Ok((Some(leader), client)),
            Err(ResumeError::Later) => drop(timeout(duration(RETRY_PAUSE_MS), leadership.changed()).await),
            Err(ResumeError::Unknown) => return Err(io::Error::other("the new leader does not have its session")),
        }
    }
}

/// Answers [`find_session`] of another node. `None` if the connection gets no session.
pub(in crate::node::cluster) async fn accept_resumption(
    stream: &mut PeerStream,
    departure: &mut Departure,
    shared: &SharedServer,
    cluster: &Cluster,
) -> io::Result<Option<Client>> {
    let resumed = resume(departure.resumption.insert(receive(stream).await?), shared, cluster);
    let answer = resumed.as_ref().map(drop).map_err(|error| *error);
    if let Err(error) = send(stream, &answer).await {
        // The other node has failed, not the client.
        departure.note_error(&io::Error::other(error));
    }
    Ok(resumed.ok())
}

/// Attaches a connection to its session on this node.
fn resume(resumption: &Resumption, shared: &SharedServer, cluster: &Cluster) -> Result<Client, ResumeError> {
    // This node may have passed the session on already.
    resumption.resume(&shared.registry).map_err(|error| if cluster.leads() { error } else { ResumeError::Later })
}
