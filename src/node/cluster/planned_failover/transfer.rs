//! Runs a [`Transfer`]: after FAILOVER, before the process that leads ends, and if another node is better.

use super::announcement::Announcement;
use super::departure::end_idle_links;
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::planned_failover::timeline::{RETRY_PAUSE_MS, after, duration, millis};
use crate::execution::planned_failover::transfer::{Host, Outcome, Step, Transfer, TransferError};
use crate::node::cluster::{Cluster, Leadership};
use crate::node::net::{ClusterNode, SharedServer};
use crate::storage::journal::NodeId;
use crate::storage::replication::{ElectionReason, NodeHandle};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::select;
use tokio::time::{sleep, timeout};

impl Cluster {
    /// Makes another node the leader: `to`, or the best one. Returns the new leader.
    ///
    /// # Errors
    /// No other node leads within `limit`.
    pub(crate) async fn transfer_leadership(
        self: &Arc<Self>,
        shared: &SharedServer,
        to: Option<NodeId>,
        limit: Duration,
        reason: ElectionReason,
    ) -> Result<NodeId, TransferError> {
        let (planned, log) = (&self.planned, self.log.get().ok_or(TransferError::NotLeading)?);
        let _running = planned.transfer.try_lock().map_err(|_| TransferError::Running)?;
        planned.is_aborted.store(false, Ordering::Relaxed);
        log.set_transfer_reason(reason);
        let start = self.clock.now();
        let mut host = OldLeader { cluster: self, shared, log, announcement: Announcement::default(), held_at: start };
        let (mut transfer, mut outcome) = (Transfer::new(to, after(start, millis(limit))), Outcome::Done);
        sleep(planned.announcements.switch_time()).await;
        let leader = loop {
            outcome = match transfer.next(&mut host, outcome, self.clock.now()) {
                Step::Sleep(ms) => {
                    sleep(duration(ms)).await;
                    Outcome::Done
                }
                Step::AskReadiness(nodes) => Outcome::Readiness(self.ask_readiness(nodes).await),
                Step::Announce(successor) => {
                    let announced = self.announce_transfer(successor, shared).await;
                    self.outcome(successor, announced.map(|announcement| host.announcement = announcement))
                }
                Step::HandOver(successor, deadline) => {
                    tracing::info!("Transferring the leadership to node {}", self.name(successor));
                    self.keep_out_of_handover(shared);
                    let time_left = duration(deadline.since(self.clock.now()));
                    let sent = timeout(time_left, host.announcement.hand_over_clients(shared)).await;
                    self.outcome(successor, sent.unwrap_or_else(|ended| Err(ended.into())))
                }
                Step::AwaitElection => self.await_election().await,
                Step::End(result) => break result?,
            };
        };
        let waited_ms = self.clock.now().since(host.held_at);
        tracing::info!("Node {} leads. Requests have waited for {waited_ms} ms", self.name(leader));
        Ok(leader)
    }

    fn outcome(&self, successor: NodeId, sent: io::Result<()>) -> Outcome {
        let Err(error) = sent else { return Outcome::Done };
        tracing::warn!("Cannot hand over the clients to node {}: {error}", self.name(successor));
        Outcome::Failed
    }

    async fn await_election(&self) -> Outcome {
        let (mut leadership, mut named) = (self.leadership(), self.leader.named.subscribe());
        // If the disk of this node hangs, only a report tells it that the successor serves.
        let ask_successor = async {
            loop {
                sleep(duration(RETRY_PAUSE_MS)).await;
                let _ = self.reports.ask_now(self.follow_leader().node).await;
            }
        };
        select! {
            never = ask_successor => never,
            _ = named.wait_for(|leader| leader.is_current && leader.node != self.node) => Outcome::Done,
            _ = leadership.wait_for(|leader| *leader == Leadership::Own) => Outcome::Done,
            () = sleep(duration(self.timeouts.successor_ms())) => Outcome::Failed,
        }
    }
}

/// This node during its transfer.
struct OldLeader<'a> {
    cluster: &'a Cluster,
    shared: &'a SharedServer,
    log: &'a NodeHandle,
    /// The newest one.
    announcement: Announcement,
    /// Since when requests wait.
    held_at: Millis,
}

impl OldLeader<'_> {
    /// Returns the result of `run`, which may change the role of the engine.
    fn with_engine(&self, run: impl FnOnce(&mut Engine) -> bool) -> bool {
        let mut result = false;
        self.shared.with_engine(|engine| {
            result = run(engine);
            self.cluster.follow_saves(engine);
            self.cluster.follow(engine);
        });
        result
    }
}

impl Host for OldLeader<'_> {
    fn log(&self) -> &NodeHandle {
        self.log
    }

    fn leads(&self) -> bool {
        self.cluster.leads()
    }

    fn leader(&self) -> Option<NodeId> {
        let leader = self.cluster.leader.named.borrow();
        leader.is_current.then_some(leader.node)
    }

    fn is_aborted(&self) -> bool {
        self.cluster.planned.is_aborted.load(Ordering::Relaxed)
    }

    fn hold_requests(&mut self) -> bool {
        let holds = self.shared.try_with_engine(Engine::hold_requests);
        if holds {
            self.held_at = self.cluster.clock.now();
            self.cluster.planned.switching_clients.set_delays(&self.announcement.switch_times);
        }
        holds
    }

    fn has_committed_all(&self) -> bool {
        self.with_engine(|engine| engine.has_committed_all())
    }

    fn resign(&mut self, successor: NodeId) -> bool {
        self.with_engine(|engine| engine.transfer_leadership(successor))
    }

    fn release_requests(&mut self) -> bool {
        let leads = self.with_engine(|engine| {
            engine.end_transfer();
            engine.leads()
        });
        end_idle_links(self.shared, self.cluster.planned.is_stopping.load(Ordering::Relaxed));
        if leads {
            self.cluster.planned.switching_clients.set_delays(&[]);
        }
        leads
    }
}
