//! Asks one node again and again who leads. The questions use the same connection as the links, so an answer also
//! shows that this connection works, and to which cluster it leads.
//!
//! The answer waits for the confirmation of the leadership, like a read. The probe asks once a second, more often while
//! an answer is late, and at once when the leader hands over or its connection closes.

use super::Agent;
use super::replaced::ReplacedConnections;
use super::route::{NO_SERVER, NodeSocket, Route, ask_for_channels, read_more};
use crate::agent_protocol::control::Control;
use crate::agent_protocol::frame::{Kind, LeaderInfo, Member, Received, Refusal, Stamp};
use crate::node::net::endpoint::{Socket, Stream};
use crate::node::net::resolver::socket_addresses;
use crate::node::net::tls::{Connector, Side};
use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::select;
use tokio::time::{sleep, timeout};

/// The pause between two questions: usually, and while the leader is in doubt.
const PAUSE: Duration = Duration::from_secs(1);
const SHORT_PAUSE: Duration = Duration::from_millis(50);
/// If a new connection brings no answer for this time, another one replaces it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// If a shared connection brings no byte for this time after a late question, the probe tries a new one. Its clients
/// must have reached that one within `--request-timeout`.
const REACTION_TIMEOUT: Duration = Duration::from_millis(500);

struct Probe {
    route: Route,
    stream: Box<dyn Stream>,
    /// The certificates with which its connection began.
    connector: Option<Connector>,
    /// False for the first question, because a server at `maxclients` admits only [`Control::Leader`].
    asks_for_stamp: bool,
}

struct Answer {
    /// Or the error of the node.
    leader: Result<LeaderInfo, String>,
    members: Option<Vec<Member>>,
    stamp: Option<Stamp>,
}

pub(super) async fn run(agent: Arc<Agent>, route: Route) {
    let mut idle = None;
    let mut attempts = 0;
    let mut replaced = ReplacedConnections::default();
    loop {
        let asked_at = agent.clock.now();
        match ask(&agent, &route, idle.take(), &mut attempts).await {
            Ok((probe, Answer { leader, members, stamp })) => {
                replaced.note_route(&probe.route);
                if leader.is_ok() {
                    replaced.close_dead(&probe.route, asked_at, agent.clock.now());
                }

                // Behind a load balancer, a new connection may reach a node that has a leader.
                let is_useful = !leader.as_ref().is_err_and(|it| Refusal::of(it.as_bytes()) == Refusal::Unavailable);
                if agent.note_answer(&probe.route, leader) {
                    members.into_iter().for_each(|members| agent.learn_members(members));
                    stamp.into_iter().for_each(|stamp| *agent.stamp.lock() = stamp);
                }
                idle = is_useful.then_some(probe);
            }
            Err(error) => agent.nodes.note_failure(route.node, Side::Client.explain(&error), agent.clock.now()),
        }
        let has_failed = idle.is_none();
        select! {
            () = pause(&agent, has_failed) => {}
            () = renew(&agent, &route, &mut idle, attempts) => {}
        }
    }
}

/// While another node serves, a fleet of agents would gain nothing from trying one that `has_failed` more often.
async fn pause(agent: &Agent, has_failed: bool) {
    let usual = async {
        let doubt = agent.nodes.doubt.notified();
        sleep(SHORT_PAUSE).await;
        if has_failed && agent.nodes.has_best() {
            sleep(PAUSE - SHORT_PAUSE).await;
        } else if !agent.nodes.is_in_doubt(agent.clock.now()) {
            let _ = timeout(PAUSE - SHORT_PAUSE, doubt).await;
        }
    };
    select! {
        () = usual => {}
        () = agent.nodes.leader_lost.notified() => {}
    }
}

/// Replaces a connection that began with older certificates, because the node opens no further channels once these are
/// invalid. Returns only if it has done so.
async fn renew(agent: &Arc<Agent>, route: &Route, idle: &mut Option<Probe>, attempt: usize) {
    let used = idle.as_ref().and_then(|probe| probe.connector.as_ref());
    let is_outdated = used.zip(agent.connector.lock().as_ref()).is_some_and(|(used, newest)| !used.is_same(newest));
    if is_outdated && let Ok((probe, Answer { leader: Ok(_), .. })) = ask_on_new_socket(agent, route, attempt).await {
        *idle = Some(probe);
    } else {
        pending().await
    }
}

/// Fails if the node would not accept a new socket.
pub(super) async fn try_new_connection(agent: &Agent, route: &Route) -> io::Result<()> {
    let probe = Probe::new(route.clone(), agent.open_socket(route).await?.stream, None);
    match probe.ask().await?.1.leader {
        Err(error) if Refusal::of(error.as_bytes()) != Refusal::Busy => Err(io::Error::other(error[1..].trim_end())),
        Err(_) => Ok(()),
        Ok(leader) => agent.nodes.check_cluster(&leader),
    }
}

/// Waits until the node answers, or no connection to it is left. `attempts` counts the new connections.
///
/// A late question is also sent on a new channel, because a follower may have forwarded the old one to a leader that
/// hangs. If the node does not even react to that, it is sent on a new socket: the name may have a new address.
async fn ask(
    agent: &Arc<Agent>,
    route: &Route,
    idle: Option<Probe>,
    attempts: &mut usize,
) -> io::Result<(Probe, Answer)> {
    agent.nodes.note_question(route.node, agent.clock.now());
    *attempts += 1;
    let attempt = *attempts;
    let open = idle.as_ref().filter(|it| it.route.shared.is_some()).map(|it| (it.route.clone(), it.connector.clone()));
    let received_bytes = || open.as_ref()?.0.shared.as_ref().map(|shared| shared.received_bytes());
    let ask_again = async |attempt, has_reacted| {
        if has_reacted
            && let Some((route, connector)) = open.clone()
            && let Ok(stream) = agent.connect(&route).await
            && let Ok(answered) = Probe::new(route, stream, connector).ask().await
        {
            return Ok(answered);
        }
        ask_on_new_socket(agent, route, attempt).await
    };
    // After a failover, the old channel would first have to come back from the old leader.
    let idle = idle.filter(|_| open.is_none() || agent.nodes.has_best());
    let mut first = pin!(async {
        // The node may have closed the connection long ago.
        if let Some(probe) = idle
            && let Ok(answered) = probe.ask().await
        {
            return Ok(answered);
        }
        ask_again(attempt, true).await
    });
    if let Ok(outcome) = timeout(agent.nodes.patience(route.node), &mut first).await {
        return outcome;
    }
    agent.nodes.doubt.notify_waiters();
    let mut bytes = None;
    loop {
        *attempts += 1;
        let has_reacted = std::mem::replace(&mut bytes, received_bytes()) != bytes;
        let stays_silent = async {
            sleep(REACTION_TIMEOUT.max(agent.nodes.patience(route.node))).await;
            has_reacted && received_bytes() == bytes
        };
        let next = async {
            let outcome = timeout(ATTEMPT_TIMEOUT, ask_again(*attempts, has_reacted)).await.ok()?;
            if let Err(error) = &outcome {
                agent.nodes.note_failure(route.node, Side::Client.explain(error), agent.clock.now());
                pause(agent, true).await;
            }
            outcome.ok()
        };
        select! {
            outcome = &mut first => return outcome,
            true = stays_silent => {}
            answered = next => match answered {
                Some(answered) => return Ok(answered),
                None => agent.nodes.note_question(route.node, agent.clock.now()),
            }
        }
    }
}

/// Each attempt begins with another one of the last known addresses of the host.
async fn open_socket(agent: &Agent, route: &Route, attempt: usize) -> io::Result<(Route, NodeSocket)> {
    let addresses = match &route.socket {
        Socket::Tcp { host, port, .. } => socket_addresses(host, *port).await?.into_iter().map(Some).collect(),
        Socket::Unix(_) => vec![None],
    };
    let mut failure = io::Error::other("it is the address of this agent");
    for nth in 0..addresses.len() {
        let route = Route { address: addresses[(attempt + nth) % addresses.len()], ..route.clone() };
        if route.address.is_some_and(|address| agent.options.listen.iter().any(|own| own.receives(address))) {
            continue;
        }
        match agent.open_socket(&route).await {
            Ok(socket) => return Ok((route, socket)),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn ask_on_new_socket(agent: &Arc<Agent>, route: &Route, attempt: usize) -> io::Result<(Probe, Answer)> {
    let connector = agent.connector.lock().clone();
    let (mut route, mut socket) = open_socket(agent, route, attempt).await?;
    let stream = match ask_for_channels(&mut socket.stream).await? {
        Ok(()) => {
            agent.share(&mut route, socket);
            agent.connect(&route).await?
        }
        // The node shares too many sockets already.
        Err(error) if error[1..].starts_with(Refusal::UNKNOWN_REQUEST) => socket.stream,
        // The question would get the same error.
        Err(error) => {
            return Ok((
                Probe::new(route, socket.stream, connector),
                Answer { leader: Err(error), members: None, stamp: None },
            ));
        }
    };
    Probe::new(route, stream, connector).ask().await
}

impl Probe {
    fn new(route: Route, stream: Box<dyn Stream>, connector: Option<Connector>) -> Self {
        Self { route, stream, connector, asks_for_stamp: false }
    }

    async fn ask(mut self) -> io::Result<(Self, Answer)> {
        let mut request = Vec::new();
        let question = if self.asks_for_stamp { Control::Stamp } else { Control::Leader };
        question.write(&mut request);
        self.stream.write_all(&request).await?;
        self.stream.flush().await?;

        let mut input = Vec::new();
        let mut members = None;
        let mut stamp = None;
        let leader = loop {
            match Received::parse(&input) {
                Received::Incomplete => read_more(&mut self.stream, &mut input).await?,
                Received::Error(error) => break Err(String::from_utf8_lossy(error).into_owned()),
                Received::Frame(header, note) if header.kind == Kind::Leader => {
                    self.asks_for_stamp = true;
                    break Ok(LeaderInfo::parse(header, note)?);
                }
                Received::Frame(header, note) if header.kind == Kind::Stamp && header.output_bytes == 0 => {
                    stamp = Some(borsh::from_slice(note)?);
                    input.drain(..header.frame_bytes());
                }
                Received::Frame(header, note) if header.kind == Kind::Members && header.output_bytes == 0 => {
                    members = Some(borsh::from_slice(note)?);
                    input.drain(..header.frame_bytes());
                }
                Received::Frame(..) | Received::Invalid => return Err(io::Error::other(NO_SERVER)),
            }
        };
        Ok((self, Answer { leader, members, stamp }))
    }
}
