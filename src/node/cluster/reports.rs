//! What the nodes tell each other about their state, and the [`ClusterStatus`] that a node makes of it.
//!
//! Raft tells a follower nothing about the other followers. So each node keeps one more connection to each other node,
//! on which it asks for a [`Report`] twice a second. The [`Question`] measures the round trip, and the leader can ask
//! at any time. No decision of Raft depends on a report.
//!
//! From the fsync times and round trips in the reports, the leader computes how long a commit would take on each node
//! (`execution/planned_failover/candidate.rs`). Its own round trips also decide when a batch starts.

use super::peers::{read_frame, send};
use super::{Cluster, ConnectionKind, PeerStream};
use crate::execution::engine::persistence::follower_saves::SaveStatus;
use crate::execution::planned_failover::candidate::Fitness;
use crate::execution::planned_failover::timeline::duration;
use crate::execution::status::{ClusterStatus, Health, NodeStatus, OwnStatus, Role, VERSION};
use crate::storage::journal::NodeId;
use crate::storage::replication::{FeatureLevel, NodeHandle};
use borsh::{BorshDeserialize, BorshSerialize};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::select;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The pause between two reports, and before another attempt to get them.
const REPORT_PAUSE: Duration = Duration::from_millis(500);
/// The pause between two searches for nodes that have connected.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two checks whether a leader is missing.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
const REPORT_BYTES_MAX: u32 = 64 << 10;
/// The round trip is the shortest of so many, because a busy thread or a lost packet delays single answers.
const ROUND_TRIPS_KEPT: usize = 10;

/// Asks for a report. A later version may append fields.
#[derive(BorshSerialize, BorshDeserialize)]
struct Question {
    /// See [`Placement::cooldown_ms`](crate::execution::planned_failover::placement::Placement::cooldown_ms).
    cooldown_ms: u32,
}

/// What a node says about itself. A later version may append fields.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
struct Report {
    version: String,
    /// The index of its last committed entry.
    committed: u64,
    is_loading: bool,
    /// Empty unless it leads.
    followers: BTreeMap<NodeId, Follower>,
    /// The three reserved fields mean nothing, but the previous release sends and expects these bytes.
    reserved_1: bool,
    own: OwnStatus,
    reserved_2: bool,
    fitness: Fitness,
    /// The term in which it leads and has committed an entry.
    leads_in: Option<u64>,
    /// Sentences for `holdfast status`.
    warnings: Vec<String>,
    reserved_3: bool,
    save: SaveStatus,
}

/// What the leader knows about another node.
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
struct Follower {
    is_online: bool,
    /// `None` until it has answered this leader.
    lag: Option<u64>,
}

/// What this node has heard from another one. The last values stay when that one fails.
#[derive(Debug, Clone, Default)]
struct Contact {
    answers: bool,
    level: Option<FeatureLevel>,
    report: Option<Report>,
    round_trip_us: Option<u64>,
    /// See [`Reports::ask_now`].
    askers: Option<mpsc::UnboundedSender<oneshot::Sender<()>>>,
}

#[derive(Default)]
pub(super) struct Reports {
    contacts: Mutex<BTreeMap<NodeId, Contact>>,
    own: Mutex<OwnStatus>,
    own_save: Mutex<SaveStatus>,
    /// See [`Cluster::leader_changes`].
    pub(super) leader_changes: AtomicU64,
}

impl Reports {
    /// Asks `node` for a report without a pause. The result completes when that is stored, and fails if there is no
    /// connection for questions.
    pub(super) fn ask_now(&self, node: NodeId) -> oneshot::Receiver<()> {
        let (asker, answered) = oneshot::channel();
        if let Some(askers) = self.contacts.lock().get(&node).and_then(|contact| contact.askers.as_ref()) {
            drop(askers.send(asker));
        }
        answered
    }

    /// From the last report of `node`, if it answers.
    pub(super) fn fitness(&self, node: NodeId) -> Option<Fitness> {
        Some(self.contacts.lock().get(&node).filter(|contact| contact.answers)?.report.as_ref()?.fitness.clone())
    }

    /// The term in which `node` leads and has committed an entry, according to its last report.
    pub(super) fn leads_in(&self, node: NodeId) -> Option<u64> {
        self.contacts.lock().get(&node)?.report.as_ref()?.leads_in
    }

    /// From the last report of `node`.
    pub(super) fn save_status(&self, node: NodeId) -> Option<SaveStatus> {
        Some(self.contacts.lock().get(&node)?.report.as_ref()?.save)
    }

    pub(super) fn set_save_status(&self, status: SaveStatus) {
        *self.own_save.lock() = status;
    }

    /// To each node that answers.
    pub(super) fn round_trips_us(&self) -> BTreeMap<NodeId, u64> {
        let contacts = self.contacts.lock();
        contacts.iter().filter(|(_, it)| it.answers).filter_map(|(node, it)| Some((*node, it.round_trip_us?))).collect()
    }

    /// Zero if it is unknown.
    pub(super) fn round_trip(&self, node: NodeId) -> Duration {
        Duration::from_micros(self.round_trips_us().remove(&node).unwrap_or(0))
    }
}

impl Cluster {
    /// How often this node has seen a leader of a new term since its start, without the first one.
    pub(crate) fn leader_changes(&self) -> u64 {
        self.reports.leader_changes.load(Ordering::Relaxed)
    }

    /// Keeps what only the engine knows for the next reports.
    pub(crate) fn set_own_status(&self, own: OwnStatus) {
        *self.reports.own.lock() = own;
    }

    /// The cluster as this node sees it. Waits neither for the engine nor for another node.
    pub(crate) fn status(&self) -> ClusterStatus {
        let seen_by = Some(format!("{:016x}", self.node));
        let Some(log) = self.log.get() else { return ClusterStatus { seen_by, ..ClusterStatus::default() } };
        let (members, addresses) = (log.members(), self.named_nodes());
        let mut contacts = self.reports.contacts.lock().clone();
        // The connection of a process that has ended closes at once.
        contacts.iter_mut().for_each(|(node, contact)| contact.answers &= self.network.queues.is_connected(*node));
        let (level, report) = (Some(self.levels.own.supported), Some(self.report()));
        contacts.insert(self.node, Contact { answers: true, level, report, ..Contact::default() });
        let report_of = |node| contacts.get(&node).filter(|contact| contact.answers)?.report.as_ref();
        self.follow_leader();
        let named = *self.leader.named.borrow();
        let leader =
            Some(named.node).filter(|node| named.is_current && contacts.get(node).is_some_and(|it| it.answers));
        let most_committed = addresses.keys().filter_map(|node| Some(report_of(*node)?.committed)).max().unwrap_or(0);
        let nodes = addresses.iter().map(|(&node, address)| {
            let contact = contacts.get(&node).cloned().unwrap_or_default();
            let follower = leader.and_then(report_of).and_then(|report| report.followers.get(&node));
            let role = if members.voters.contains_key(&node) { Role::Follower } else { Role::Learner };
            let fitness = report_of(node).map(|report| &report.fitness);
            NodeStatus {
                id: Some(format!("{node:016x}")),
                address: address.to_string().rsplit_once('@').map(|(address, _)| address.to_owned()),
                role: if leader == Some(node) { Role::Leader } else { role },
                is_reachable: node == self.node || contact.answers && follower.is_none_or(|it| it.is_online),
                is_loading: report_of(node).is_some_and(|report| report.is_loading),
                is_stalled: false,
                certificate: contact.report.as_ref().and_then(|report| report.own.certificate),
                version: contact.report.map(|report| report.version),
                feature_level: contact.level.map(|level| level.0),
                priority: fitness.map(|fitness| fitness.priority),
                sync_us: fitness.map(|fitness| fitness.sync_us),
                round_trip_us: contact.round_trip_us.filter(|_| contact.answers),
                lag: match leader {
                    Some(leader) if leader == node => Some(0),
                    Some(_) => follower.and_then(|follower| follower.lag),
                    None => report_of(node).map(|report| most_committed - report.committed),
                },
            }
        });
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_by(|one, other| one.address.cmp(&other.address));
        // Each node knows the source, but only the leader knows the lag.
        let informed = leader.into_iter().chain([self.node]).find_map(report_of);
        ClusterStatus {
            cluster_id: Some(format!("{:032x}", u128::from_be_bytes(self.identity().cluster))),
            seen_by,
            node_warnings: addresses.keys().copied().filter_map(report_of).flat_map(|it| it.warnings.clone()).collect(),
            term: log.leader().term,
            nodes,
            source: informed.and_then(|report| report.own.source.clone()),
        }
    }

    /// The index of the last committed entry of `node`; `None` if it does not answer.
    pub(super) fn reported_commit(&self, node: NodeId) -> Option<u64> {
        Some(self.reports.contacts.lock().get(&node).filter(|contact| contact.answers)?.report.as_ref()?.committed)
    }

    fn report(&self) -> Report {
        let log = self.log.get();
        let followers = log.map(NodeHandle::peers).unwrap_or_default().into_iter().map(|peer| {
            (peer.node, Follower { is_online: peer.is_online(), lag: peer.has_answered.then_some(peer.lag) })
        });
        let mut warnings = self.copies.warnings(self.clock.now());
        warnings.extend(self.reports.own.lock().warnings.clone());
        Report {
            warnings,
            save: *self.reports.own_save.lock(),
            version: VERSION.to_owned(),
            committed: log.map_or(0, NodeHandle::committed),
            is_loading: log.is_none_or(NodeHandle::is_loading),
            followers: followers.collect(),
            leads_in: log
                .map(NodeHandle::leader)
                .filter(|it| it.node == self.node && it.has_committed)
                .map(|it| it.term),
            fitness: self.fitness(),
            own: self.reports.own.lock().clone(),
            reserved_1: true,
            reserved_2: true,
            reserved_3: true,
        }
    }

    /// Sends reports until the other node closes the connection.
    pub(super) async fn send_reports(&self, mut stream: PeerStream) -> io::Result<()> {
        loop {
            let Question { cooldown_ms } =
                Question::deserialize(&mut &read_frame(&mut stream, REPORT_BYTES_MAX).await?[..])?;
            self.planned.placement.lock().adopt_cooldown(cooldown_ms.into(), self.clock.now());
            send(&mut stream, &self.report()).await?;
        }
    }

    /// Follows each member to which this node has a connection for messages, until the process ends.
    pub(super) async fn follow_reports(self: Arc<Self>) {
        let mut tasks: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
        loop {
            let nodes = self.known_nodes();
            tasks.iter().filter(|(node, _)| !nodes.contains_key(node)).for_each(|(_, task)| task.abort());
            tasks.retain(|_, task| !task.is_finished());
            self.reports.contacts.lock().retain(|node, _| nodes.contains_key(node));
            for node in nodes.into_keys().filter(|node| self.network.queues.support(*node).is_some()) {
                tasks.entry(node).or_insert_with(|| self.threads.cluster.spawn(Arc::clone(&self).follow_node(node)));
            }
            sleep(SEARCH_PAUSE).await;
        }
    }

    /// Notes what a node says, until a connection ends.
    async fn follow_node(self: Arc<Self>, node: NodeId) {
        if let Err(error) = self.read_reports(node).await {
            tracing::debug!("No reports from node {}: {error}", self.name(node));
            self.reports.contacts.lock().entry(node).or_default().answers = false;
        }
        sleep(REPORT_PAUSE).await;
    }

    async fn read_reports(&self, node: NodeId) -> io::Result<()> {
        let mut stream = self.connect(node, ConnectionKind::Reports).await?;
        let (level, silence) = (stream.peer_support.supported, duration(self.timeouts.silence_ms()));
        let (askers, mut new_askers) = mpsc::unbounded_channel();
        let (mut round_trips_us, mut waiting) = (VecDeque::new(), Vec::<oneshot::Sender<()>>::new());
        let mut leadership = self.leadership();
        loop {
            let asked_us = self.clock.now_us();
            let cooldown_ms = self.planned.placement.lock().cooldown_ms(self.clock.now()) as u32;
            send(&mut stream, &Question { cooldown_ms }).await?;

            let frame = timeout(silence, read_frame(&mut stream, REPORT_BYTES_MAX)).await??;
            self.signs_of_life.note(node);
            round_trips_us.push_front((self.clock.now_us() - asked_us) as u64);
            round_trips_us.truncate(ROUND_TRIPS_KEPT);
            let contact = Contact {
                answers: true,
                level: Some(level),
                report: Some(Report::deserialize(&mut &frame[..])?),
                round_trip_us: round_trips_us.iter().copied().min(),
                askers: Some(askers.clone()),
            };
            self.reports.contacts.lock().insert(node, contact);
            if let Some(log) = self.log.get() {
                log.set_round_trips(&self.reports.round_trips_us());
            }
            self.follow_leader();
            for asker in waiting.drain(..) {
                // It may have given up.
                let _ = asker.send(());
            }
            select! {
                _ = timeout(REPORT_PAUSE, new_askers.recv_many(&mut waiting, usize::MAX)) => {}
                // A new leader needs current reports. They take one round trip, and forwarded clients take more.
                _ = leadership.changed() => {}
                // The report of a process that has ended must not count for the next one.
                ended = stream.read_u8() => return ended.and(Err(io::ErrorKind::InvalidData.into())),
            }
        }
    }

    /// Logs when this node has had no leader for longer than an election takes, when it reaches more or fewer nodes
    /// then, and when it has a leader again.
    pub(super) async fn log_missing_leader(self: Arc<Self>) {
        let (mut last, mut logged) = (None, None);
        loop {
            sleep(CHECK_PAUSE).await;
            let status = self.status();
            // Until the node belongs to a cluster, `formation.rs` logs what is missing.
            let reach = (status.health() == Health::NoLeader && status.voters() > 0).then(|| status.reach());
            if reach != logged && (reach.is_none() || reach == last && self.election_time_left().is_zero()) {
                match &reach {
                    Some(reach) => tracing::warn!("This node serves no clients (no leader: {reach})"),
                    None => tracing::info!("This node has a leader again: {}", status.reach()),
                }
                logged.clone_from(&reach);
            }
            last = reach;
        }
    }
}
