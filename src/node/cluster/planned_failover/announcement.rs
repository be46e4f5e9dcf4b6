//! What the leader tells the other nodes before a planned failover.
//!
//! ```text
//! leader       connects to all nodes at once
//! each node    the clients of its Sentinel port that will switch by themselves
//! leader       its successor
//! leader       only to its successor: lists of idle clients, and an empty list
//! successor    an empty message, when it has them
//! leader       only to its successor, while no request runs: its clients
//! successor    an empty message, when it has them
//! ```

use super::switching::SwitchTimes;
use crate::base::time::{Clock, Millis};
use crate::execution::engine::{CopiedSession, Handover, IdleCopy};
use crate::execution::planned_failover::timeline::{ANNOUNCEMENT_MS_MAX, COPY_MS_MAX, after, duration};
use crate::execution::session::Session;
use crate::node::cluster::peers::{receive, send};
use crate::node::cluster::{Cluster, ConnectionKind, PeerStream};
use crate::node::net::SharedServer;
use crate::protocol::request::ClientId;
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use borsh::{BorshDeserialize, BorshSerialize};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::task::yield_now;
use tokio::time::timeout;

/// Copying so many sessions locks the engine for less than a millisecond.
const COPIES_PER_MESSAGE: usize = 256;

/// What this node has learned from announcements.
pub(in crate::node::cluster) struct Announcements {
    /// Unlike server time, it does not jump when this node begins to lead.
    clock: Clock,
    /// How long an announcement is valid.
    release_ms: i64,
    /// When each node has made its last one. A node may still release connections during the next failover.
    last: Mutex<BTreeMap<NodeId, Millis>>,
    /// When the clients of the Sentinel ports will have switched to this node.
    switched_at: Mutex<Millis>,
}

impl Announcements {
    pub(super) fn new(release_ms: i64) -> Self {
        Self { clock: Clock::system(), release_ms, last: Mutex::default(), switched_at: Mutex::default() }
    }

    /// How long `node` may still take to release a connection after a planned failover.
    pub(in crate::node::cluster) fn release_time(&self, node: NodeId) -> Duration {
        self.last.lock().get(&node).map_or(Duration::ZERO, |at| self.time_until(after(*at, self.release_ms)))
    }

    /// Whether a planned failover may still be under way.
    pub(super) fn is_recent(&self) -> bool {
        self.last.lock().values().any(|at| self.clock.now().since(*at) < self.release_ms)
    }

    fn note(&self, leader: NodeId) {
        self.last.lock().insert(leader, self.clock.now());
    }

    /// How long clients may still take to switch to this node. If the leader changed again meanwhile, they would switch
    /// a second time after their delay has ended.
    pub(super) fn switch_time(&self) -> Duration {
        self.time_until(*self.switched_at.lock())
    }

    fn time_until(&self, at: Millis) -> Duration {
        duration(at.since(self.clock.now()))
    }
}

/// A change that the other nodes expect.
#[derive(Default)]
pub(super) struct Announcement {
    /// `None` before the announcement, and after the handover.
    successor: Option<PeerStream>,
    /// Of all nodes.
    pub(super) switch_times: SwitchTimes,
    /// The idle sessions that the successor has got.
    copied: Vec<CopiedSession>,
}

#[derive(BorshSerialize, BorshDeserialize)]
struct Clients {
    /// Clients keep their ids, because CLIENT TRACKING and CLIENT UNBLOCK use them.
    unused_id: ClientId,
    switch_ms: i64,
    handover: Handover,
}

impl Cluster {
    /// Tells all other nodes that this one is about to end its leadership.
    ///
    /// # Errors
    /// The successor does not answer.
    pub(super) async fn announce_transfer(
        self: &Arc<Self>,
        successor: NodeId,
        shared: &SharedServer,
    ) -> io::Result<Announcement> {
        self.planned.announcements.note(self.node);
        let mut announcement =
            Announcement { switch_times: self.planned.switching_clients.switch_times(), ..Announcement::default() };
        let peers = self.log.get().map(NodeHandle::peers).unwrap_or_default();
        self.connect_to_successor(successor);
        let mut answers = JoinSet::new();
        for node in peers.iter().filter(|peer| peer.is_online() || peer.node == successor).map(|peer| peer.node) {
            let (cluster, limit) =
                (Arc::clone(self), duration(ANNOUNCEMENT_MS_MAX) + 4 * self.reports.round_trip(node));
            answers.spawn(async move { (node, timeout(limit, cluster.announce_to(node, successor)).await) });
        }
        for (node, answer) in answers.join_all().await {
            match answer.unwrap_or_else(|ended| Err(ended.into())) {
                Ok((times, stream)) => {
                    announcement.switch_times.extend(times);
                    if node == successor {
                        announcement.successor = Some(stream);
                    }
                }
                Err(error) if node == successor => return Err(error),
                Err(error) => tracing::debug!("Cannot announce the change to node {}: {error}", self.name(node)),
            }
        }

        let limit = duration(COPY_MS_MAX + ANNOUNCEMENT_MS_MAX);
        timeout(limit, announcement.copy_idle_clients(shared, &self.planned.announcements.clock)).await??;
        Ok(announcement)
    }

    async fn announce_to(&self, node: NodeId, successor: NodeId) -> io::Result<(SwitchTimes, PeerStream)> {
        let mut stream = self.connect(node, ConnectionKind::Announcement).await?;
        let times = receive(&mut stream).await?;
        send(&mut stream, &successor).await?;
        Ok((times, stream))
    }

    /// Serves the announcement of `leader`, on another thread: this one must not wait for the engine.
    pub(in crate::node::cluster) async fn accept_announcement(
        self: &Arc<Self>,
        mut stream: PeerStream,
        leader: NodeId,
        shared: &Arc<SharedServer>,
    ) -> io::Result<()> {
        let (cluster, shared) = (Arc::clone(self), Arc::clone(shared));
        let served = self.threads.operations.spawn(async move {
            let known = &cluster.planned.announcements;
            known.note(leader);
            send(&mut stream, &cluster.planned.switching_clients.switch_times()).await?;
            let successor = receive(&mut stream).await?;
            if successor != cluster.node {
                cluster.connect_to_successor(successor);
                return Ok(());
            }

            let copies = receive_idle_clients(&mut stream, &shared).await?;
            let Clients { unused_id, switch_ms, mut handover } = receive(&mut stream).await?;
            handover.copies = copies;
            *known.switched_at.lock() = Millis(known.clock.now().0 + switch_ms);
            shared.skip_ids_below(unused_id);
            shared.with_engine(|engine| engine.expect_clients(handover));
            send(&mut stream, &()).await
        });
        served.await?
    }
}

/// The other side of [`Announcement::copy_idle_clients`].
async fn receive_idle_clients(leader: &mut PeerStream, shared: &SharedServer) -> io::Result<Vec<Arc<Session>>> {
    let mut sessions = Vec::new();
    loop {
        let copies: Vec<IdleCopy> = receive(leader).await?;
        if copies.is_empty() {
            return send(leader, &()).await.map(|()| sessions);
        }
        sessions.extend(copies.into_iter().map(|copy| copy.into_session(shared.io_threads())));
    }
}

impl Announcement {
    /// Sends the idle clients of agents to the successor while requests still run. Omitting some only makes the
    /// handover larger.
    async fn copy_idle_clients(&mut self, shared: &SharedServer, clock: &Clock) -> io::Result<()> {
        let Some(successor) = self.successor.as_mut() else {
            return Ok(());
        };

        let deadline = after(clock.now(), COPY_MS_MAX);
        let sessions: Vec<_> = shared.registry.iter().filter(|it| it.is_link()).map(|it| Arc::clone(&it)).collect();
        for sessions in sessions.chunks(COPIES_PER_MESSAGE) {
            if clock.now() >= deadline {
                break;
            }

            let mut copies = Vec::new();
            shared.try_with_engine(|engine| copies = engine.copy_idle_sessions(sessions, &mut self.copied));
            if !copies.is_empty() {
                send(successor, &copies).await?;
            }
            yield_now().await;
        }

        if !self.copied.is_empty() {
            tracing::info!("Sent {} idle connections of agents ahead to the next leader", self.copied.len());
        }

        // Without the answer, the handover could wait behind the copies.
        send(successor, &Vec::<IdleCopy>::new()).await?;
        receive(successor).await
    }

    /// Sends the clients of this node to its successor. The engine must hold all requests.
    pub(super) async fn hand_over_clients(&mut self, shared: &SharedServer) -> io::Result<()> {
        let Some(mut successor) = self.successor.take() else { return Ok(()) };
        let mut handover = None;
        shared.with_engine(|engine| handover = engine.export_clients(&self.copied));
        let clients = Clients {
            handover: handover.ok_or_else(|| io::Error::other("this node no longer leads"))?,
            unused_id: shared.next_id(),
            switch_ms: self.switch_times.iter().map(|(_, ms)| *ms).max().unwrap_or(0),
        };
        send(&mut successor, &clients).await?;
        receive(&mut successor).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_leader_keeps_its_time_through_the_next_failover() {
        let known = Announcements { clock: Clock::manual(Millis(1)), ..Announcements::new(5000) };
        known.note(1);
        known.clock.advance_us(600_000);
        known.note(2);
        assert_eq!([1, 2, 3].map(|node| known.release_time(node).as_millis()), [4400, 5000, 0]);

        known.clock.advance_us(4_999_000);
        assert!(known.is_recent());
        known.clock.advance_us(1000);
        assert!(!known.is_recent());
    }
}
