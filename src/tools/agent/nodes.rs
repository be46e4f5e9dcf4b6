//! What the agent knows about the nodes. The probes report to [`Routing`], and the connections watch its decisions.

use super::route::{NO_SERVER, Route};
use super::{Agent, Options, probe};
use crate::agent_protocol::frame::{LeaderInfo, Member, Refusal};
use crate::agent_protocol::routing::{NodeKey, Routing};
use crate::base::time::Millis;
use crate::execution::planned_failover::timeline::duration;
use crate::node::net::endpoint::Socket;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

/// After this time without a reply, the agent asks all nodes who leads.
pub(super) const LATE_MS: i64 = 200;
/// The agent is not ready while its questions have had no answer for this time.
const UNREADY_MS: i64 = 2000;
const FOREIGN: &str =
    "it shares no locks with the cluster that the agent uses. If that was replaced on purpose, restart the agent";

/// What the connections must know.
#[derive(Clone, Default, PartialEq)]
pub(super) struct View {
    pub(super) best: Option<Route>,
    /// That of the newest leader.
    pub(super) term: u64,
    /// See [`Routing::abandoned`].
    pub(super) abandoned: Vec<(NodeKey, Millis)>,
    pub(super) stage: Stage,
}

/// How far the stop of the agent has come.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Stage {
    #[default]
    Serving,
    /// The leader brings the connections to rest.
    Draining,
    /// Each connection closes after its replies.
    Closing,
    /// The replies have not come in time, so the clients get errors.
    Exiting,
}

struct Node {
    route: Route,
    probe: AbortHandle,
    /// The last problem that the log has named.
    problem: Option<String>,
    /// The log has said that it is none of the present members.
    is_logged_stranger: bool,
}

struct Table {
    routing: Routing,
    /// First those of the command line, then the members that a leader has named.
    nodes: BTreeMap<NodeKey, Node>,
    next_key: NodeKey,
    members: Vec<Member>,
    /// What the log has said last.
    logged_leader: Option<LeaderInfo>,
}

pub(super) struct Nodes {
    table: Mutex<Table>,
    /// Each connection has a receiver.
    pub(super) view: watch::Sender<View>,
    /// Makes all probes ask soon.
    pub(super) doubt: Notify,
    /// Makes them ask at once, because clients wait.
    pub(super) leader_lost: Notify,
    has_separate_servers: Notify,
}

impl Nodes {
    pub(super) fn new(options: &Options) -> Self {
        let table = Table {
            routing: Routing::new(options.nodes.len(), options.connection_timeout.as_millis() as i64),
            nodes: BTreeMap::new(),
            next_key: 0,
            members: Vec::new(),
            logged_leader: None,
        };
        Self {
            table: Mutex::new(table),
            view: watch::Sender::default(),
            doubt: Notify::new(),
            leader_lost: Notify::new(),
            has_separate_servers: Notify::new(),
        }
    }

    /// Waits for [`Routing::separate`].
    pub(super) async fn separate_servers(&self) -> [Socket; 2] {
        self.has_separate_servers.notified().await;
        let table = self.table.lock();
        table.routing.separate().expect("it was reported").map(|key| table.nodes[&key].route.socket.clone())
    }

    pub(super) fn has_best(&self) -> bool {
        self.view.borrow().best.is_some()
    }

    /// The way for new links.
    pub(super) fn best(&self) -> Option<Route> {
        self.view.borrow().best.clone()
    }

    /// Fails if the server that has answered on a new connection belongs to another cluster.
    pub(super) fn check_cluster(&self, leader: &LeaderInfo) -> io::Result<()> {
        if self.table.lock().routing.is_own(leader) {
            return Ok(());
        }
        self.doubt.notify_waiters();
        Err(io::Error::other(FOREIGN))
    }

    pub(super) fn patience(&self, node: NodeKey) -> Duration {
        duration(self.table.lock().routing.patience_ms(node))
    }

    pub(super) fn note_resignation(&self, leader: LeaderInfo, now: Millis) {
        self.change(|table| table.routing.resigned(leader, now));
    }

    pub(super) fn has_leader(&self, now: Millis) -> bool {
        self.table.lock().routing.is_served(Millis(now.0 - UNREADY_MS))
    }

    pub(super) fn is_in_doubt(&self, now: Millis) -> bool {
        self.table.lock().routing.is_in_doubt(now)
    }

    pub(super) fn note_question(&self, node: NodeKey, now: Millis) {
        self.change(|table| table.routing.asked(node, now));
    }

    pub(super) fn note_failure(&self, node: NodeKey, problem: String, now: Millis) {
        self.change(|table| {
            table.routing.failed(node, now);
            table.log_problem(node, Some(problem));
        });
    }

    /// Tells the connections of the decisions after `change`.
    fn change(&self, change: impl FnOnce(&mut Table)) {
        let mut table = self.table.lock();
        change(&mut table);
        if table.routing.separate().is_some() {
            self.has_separate_servers.notify_one();
        }
        let best = table.routing.best().and_then(|key| table.nodes.get(&key)).map(|node| node.route.clone());
        if best.is_none() && self.has_best() {
            self.leader_lost.notify_waiters();
        }
        let has_changed = self.view.send_if_modified(|view| {
            let term = table.routing.leader().map_or(0, |leader| leader.term);
            let next = View { best, term, abandoned: table.routing.abandoned().collect(), ..*view };
            std::mem::replace(view, next) != *view
        });
        if has_changed {
            self.doubt.notify_waiters();
        }
    }
}

impl Table {
    fn log_problem(&mut self, key: NodeKey, problem: Option<String>) {
        if let Some(node) = self.nodes.get_mut(&key).filter(|node| node.problem != problem) {
            problem.iter().for_each(|why| tracing::warn!(limited = true, "Cannot use {}: {why}", node.route.socket));
            node.problem = problem;
        }
    }

    /// Warns of the addresses through which the agent would not find the cluster after its next start. One that serves
    /// may be another name of a member.
    fn log_strangers(&mut self) {
        let is_member = |route: &&Route| match &route.socket {
            Socket::Tcp { host, port, .. } => self.members.contains(&(host.clone(), *port)),
            Socket::Unix(_) => false,
        };
        let members: Vec<_> = self.nodes.values().map(|node| &node.route).filter(is_member).cloned().collect();
        for (&key, Node { route, problem, is_logged_stranger, .. }) in
            self.nodes.iter_mut().filter(|_| !members.is_empty())
        {
            let fails = problem.is_some() || self.routing.abandoned().any(|(silent, _)| silent == key);
            let is_same =
                |member: &Route| member.node == key || member.address.is_some() && member.address == route.address;
            if fails && !members.iter().any(is_same) && !std::mem::replace(is_logged_stranger, true) {
                let names: Vec<_> = members.iter().map(|member| member.socket.to_string()).collect();
                tracing::warn!(
                    "{} does not serve, and is no member. Set --url to the current members: {}",
                    route.socket,
                    names.join(", ")
                );
            }
        }
    }
}

impl Agent {
    pub(super) fn start_probes(self: &Arc<Self>) {
        self.nodes.change(|table| self.options.nodes.iter().for_each(|socket| self.add_node(table, socket.clone())));
    }

    fn add_node(self: &Arc<Self>, table: &mut Table, socket: Socket) {
        let route = Route { node: table.next_key, socket, address: None, shared: None };
        let probe = tokio::spawn(probe::run(Arc::clone(self), route.clone())).abort_handle();
        table.nodes.insert(route.node, Node { route, probe, problem: None, is_logged_stranger: false });
        table.next_key += 1;
    }

    /// Also asks these members from now on, instead of those that a leader has named before.
    pub(super) fn learn_members(self: &Arc<Self>, members: Vec<Member>) {
        if self.nodes.table.lock().members == members {
            return;
        }
        let uses_tls = self.connector.lock().is_some();
        let sockets: Vec<_> =
            members.iter().cloned().map(|(host, port)| Socket::Tcp { host, port, uses_tls }).collect();
        self.nodes.change(|table| {
            table.members = members;
            table.nodes.retain(|key, node| {
                let stays = *key < self.options.nodes.len() || sockets.contains(&node.route.socket);
                if !stays {
                    node.probe.abort();
                    table.routing.remove(*key, self.clock.now());
                }
                node.is_logged_stranger = false;
                stays
            });
            for socket in sockets {
                if table.nodes.values().all(|node| node.route.socket != socket) {
                    tracing::info!("Learned of the member {socket}");
                    self.add_node(table, socket);
                }
            }
        });
    }

    /// Returns whether the answer is one of the present leader.
    pub(super) fn note_answer(&self, route: &Route, answer: Result<LeaderInfo, String>) -> bool {
        let mut is_current = false;
        self.nodes.change(|table| {
            let outcome = answer.as_ref().copied().map_err(|error| Refusal::of(error.as_bytes()));
            table.nodes.entry(route.node).and_modify(|node| node.route = route.clone());
            for (key, node) in &table.nodes {
                node.route.shared.iter().for_each(|shared| table.routing.received(*key, shared.received_bytes()));
            }
            table.routing.answered(route.node, outcome, self.clock.now());
            let problem = match answer {
                Ok(_) => table.routing.is_foreign(route.node).then(|| FOREIGN.to_owned()),
                Err(_) if outcome == Err(Refusal::NotHoldfast) => Some(NO_SERVER.to_owned()),
                Err(error) => Some(error[1..].trim_end().to_owned()),
            };
            table.log_problem(route.node, problem);
            if let Some(leader) = outcome.ok().filter(|leader| table.routing.leader() == Some(*leader)) {
                is_current = true;
                self.log_leader(table, leader, route);
                table.log_strangers();
            }
        });
        is_current
    }

    fn log_leader(&self, table: &mut Table, leader: LeaderInfo, Route { socket, .. }: &Route) {
        let before = table.logged_leader.replace(leader);
        if before.is_some_and(|before| before.is_same(&leader)) {
            return;
        }
        self.metrics.leader_changes.inc_by(before.is_some().into());
        match leader {
            LeaderInfo { term: 0, .. } => tracing::info!("The leader is {socket}, a single server"),
            LeaderInfo { term, is_forwarded: false, .. } => tracing::info!("The leader of term {term} is {socket}"),
            LeaderInfo { term, .. } => tracing::info!("The leader of term {term} answers through {socket}"),
        }
    }
}
