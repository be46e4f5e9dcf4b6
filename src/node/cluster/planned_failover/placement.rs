//! Asks the other nodes how well they would lead, and hands over when the
//! [rule](crate::execution::planned_failover::placement) finds a better one.

use crate::base::limits::FAILOVER_TIMEOUT;
use crate::config::{Config, MoveLeader};
use crate::execution::planned_failover::candidate::{Candidate, Fitness, Readiness};
use crate::execution::planned_failover::placement::Reason;
use crate::execution::planned_failover::timeline::{MOVE_COOLDOWN_MS, PLACEMENT_PAUSE_MS, READINESS_MS_MAX, duration};
use crate::execution::planned_failover::transfer::candidates;
use crate::node::cluster::Cluster;
use crate::node::net::{ClusterNode, SharedServer};
use crate::storage::journal::NodeId;
use crate::storage::replication::{ElectionReason, NodeHandle};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

impl Cluster {
    /// Hands over whenever this node leads and another one is better. Runs until the process ends.
    pub(in crate::node::cluster) async fn place_leader(self: Arc<Self>, shared: Arc<SharedServer>) {
        loop {
            sleep(duration(PLACEMENT_PAUSE_MS)).await;
            let Some((successor, reason)) = self.find_better_node().await else { continue };
            tracing::warn!("{reason}: node {} should lead", self.name(successor));
            self.begin_cooldown(MOVE_COOLDOWN_MS);
            let limit = duration(PLACEMENT_PAUSE_MS);
            if let Err(why) =
                self.transfer_leadership(&shared, Some(successor), limit, ElectionReason::BetterNode).await
            {
                tracing::warn!("Cannot transfer the leadership to the better node: {why}");
                sleep(FAILOVER_TIMEOUT).await;
            }
        }
    }

    async fn find_better_node(self: &Arc<Self>) -> Option<(NodeId, Reason)> {
        let (planned, log) = (&self.planned, self.log.get()?);
        let readiness = Readiness::of_disk(log, self.timeouts);
        let may_move = match planned.settings.lock().move_leader {
            MoveLeader::Yes => true,
            MoveLeader::DiskOnly => readiness != Readiness::Ready,
            MoveLeader::No => false,
        };
        if !may_move || !self.leads() || planned.transfer.try_lock().is_err() {
            planned.placement.lock().forget_checks();
            return None;
        }
        let mut others = match readiness {
            Readiness::Ready => candidates(log).into_iter().filter_map(|node| self.reported_candidate(node)).collect(),
            _ => self.ask_readiness(candidates(log)).await,
        };
        others.retain(|other| self.fitness_of(other.node).is_none_or(|fitness| !fitness.is_stopping));
        let own = Candidate { readiness, ..self.reported_candidate(self.node)? };
        planned.placement.lock().check(&own, &others, log.committed(), self.clock.now())
    }

    /// For this time no leader hands over by itself, except because of its disk.
    pub(super) fn begin_cooldown(&self, ms: i64) {
        self.planned.placement.lock().begin_cooldown(ms, self.clock.now());
        // The question for a report tells the others. This node may stop soon.
        self.known_nodes().into_keys().for_each(|node| drop(self.reports.ask_now(node)));
    }

    /// Must be called once a second.
    pub(crate) fn follow_settings(&self, config: &Config) {
        *self.planned.settings.lock() = config.placement();
    }

    /// That of this node.
    pub(in crate::node::cluster) fn fitness(&self) -> Fitness {
        let (log, priority) = (self.log.get(), self.planned.settings.lock().priority);
        Fitness {
            readiness: log.map_or(Readiness::Stalled, |log| Readiness::of(log, self.timeouts)),
            is_stopping: self.planned.is_stopping.load(Ordering::Relaxed),
            priority,
            sync_us: log.map(NodeHandle::sync_time).unwrap_or_default().as_micros() as u64,
            round_trips_us: self.reports.round_trips_us(),
        }
    }

    fn fitness_of(&self, node: NodeId) -> Option<Fitness> {
        if node == self.node { Some(self.fitness()) } else { self.reports.fitness(node) }
    }

    /// `node` according to the last reports.
    fn reported_candidate(&self, node: NodeId) -> Option<Candidate> {
        let members = self.log.get()?.members();
        let reports = members.voters.keys().filter_map(|voter| Some((*voter, self.fitness_of(*voter)?))).collect();
        Candidate::measured(node, &reports, members.voters.len())
    }

    /// Asks all `nodes` at once. Returns those that answer in time, in the same order.
    pub(super) async fn ask_readiness(self: &Arc<Self>, nodes: Vec<NodeId>) -> Vec<Candidate> {
        let questions: JoinSet<_> = nodes.iter().map(|node| Arc::clone(self).ask_candidate(*node)).collect();
        let answers: BTreeMap<_, _> =
            questions.join_all().await.into_iter().flatten().map(|it| (it.node, it)).collect();
        nodes.iter().filter_map(|node| answers.get(node).copied()).collect()
    }

    async fn ask_candidate(self: Arc<Self>, node: NodeId) -> Option<Candidate> {
        // An earlier question may be on its way.
        let limit = duration(READINESS_MS_MAX) + 2 * self.reports.round_trip(node);
        timeout(limit, self.reports.ask_now(node)).await.ok()?.ok()?;
        // A node that stops would lead while its clients cannot renew their leases.
        self.reported_candidate(node).filter(|_| self.fitness_of(node).is_some_and(|fitness| !fitness.is_stopping))
    }
}
