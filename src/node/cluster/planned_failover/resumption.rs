//! A connection that has left the old leader finds its session on the new one.
//!
//! ```text
//! node of the client   a `Resumption`
//! new leader           whether it has the session
//! ```

use super::idle_limit;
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
use tokio::time::timeout;

/// Finds the leader that has the session of a connection. Also returns that session, if this node leads.
pub(in crate::node::cluster) async fn find_session(
    reader: &mut ReadHalf,
    origin: &ClientOrigin,
    departure: &mut Departure,
    shared: &SharedServer,
    cluster: &Arc<Cluster>,
) -> io::Result<(Option<LeaderRoute<PeerStream>>, Option<Client>)> {
    let mut leadership = cluster.leadership();

    // A client that waits for a reply goes first. So an idle connection stops waiting as soon as it has a request.
    let round_trip_us = cluster.reports.round_trips_us().into_values().max().unwrap_or(0);
    let _admission = select! {
        biased;
        () = departure.wait_for_request(reader) => None,
        admission = idle_limit::admit(round_trip_us) => Some(admission),
    };

    let resumption = departure.resumption.as_mut().expect("the connection has a session");

    // The new leader releases the session locks of a client that has closed its connection. But a client of Sentinel
    // closes it only to connect to the new leader, and still works under its locks. So it counts as interrupted, which
    // keeps them for `lock-session-timeout`.
    let is_switching = || cluster.planned.switching_clients.delay_of(&origin.addr).is_some();
    if resumption.has_ended && is_switching() {
        resumption.is_interrupted = true;
    }

    loop {
        let outcome = match cluster.find_leader(&mut leadership, ConnectionKind::Resume(origin.clone())).await {
            Some(LeaderRoute::Own) => {
                resume(resumption, shared, cluster).map(|client| (LeaderRoute::Own, Some(client)))
            }
            Some(LeaderRoute::Peer(node, mut leader)) => {
                ask_to_resume(&mut leader, resumption).await?.map(|()| (LeaderRoute::Peer(node, leader), None))
            }
            // A new leader with many locks or clients needs longer than a request of a new connection waits.
            None if cluster.planned.announcements.is_recent() => Err(ResumeError::Later),
            None => return Err(io::Error::other("no node leads")),
        };

        match outcome {
            Ok((leader, client)) => return Ok((Some(leader), client)),
            Err(ResumeError::Later) => drop(timeout(duration(RETRY_PAUSE_MS), leadership.changed()).await),
            Err(ResumeError::Unknown) => return Err(io::Error::other("the new leader does not have its session")),
        }
    }
}

/// Returns the answer of [`accept_resumption`] on another node.
async fn ask_to_resume(leader: &mut PeerStream, resumption: &Resumption) -> io::Result<Result<(), ResumeError>> {
    // If this node gives up, the leader must keep the session locks. A normal close would say that the client left.
    leader.reset_on_drop()?;
    send(leader, resumption).await?;
    timeout(duration(RESUMPTION_MS_MAX), receive(leader)).await?
}

/// Answers [`find_session`] of another node. `None` if the connection gets no session.
pub(in crate::node::cluster) async fn accept_resumption(
    stream: &mut PeerStream,
    departure: &mut Departure,
    shared: &SharedServer,
    cluster: &Cluster,
) -> io::Result<Option<Client>> {
    let resumption = departure.resumption.insert(receive(stream).await?);
    let resumed = resume(resumption, shared, cluster);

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
