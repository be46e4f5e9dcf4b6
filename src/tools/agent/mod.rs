//! The process `holdfast agent`: to an application, one Redis server that never fails.
//!
//! It has the sockets and the clock, and [`agent_protocol`](crate::agent_protocol) makes all decisions. One thread runs
//! a task for each client (`connection.rs`), for each listening socket (`listener.rs`) and for each node (`probe.rs`).
//! `nodes.rs` has what they know about the nodes, and `route.rs` and `shared.rs` the connection to each. `idle.rs` lets
//! busy clients reach a new leader first. `http.rs` serves health checks and `metrics.rs`. `upkeep.rs` reloads
//! certificates and checks that new links work. `replaced.rs` closes dead connections to the nodes, and `stop.rs` those
//! of the clients.

mod connection;
mod embedded;
mod http;
mod idle;
mod listener;
mod metrics;
mod nodes;
mod probe;
mod replaced;
mod route;
mod shared;
mod stop;
mod upkeep;

pub(crate) use connection::poll_write;
pub(crate) use embedded::EmbeddedAgent;
pub(crate) use http::serve_health;
pub(crate) use listener::{ListenAddress, Listener};

use crate::agent_protocol::frame::Stamp;
use crate::agent_protocol::relay::SeenLibraries;
use crate::base::time::{Clock, Millis};
use crate::config::{Config, ConfigError, Tls};
use crate::node::net::endpoint::Socket;
use crate::node::net::tls::Connector;
use crate::node::server::{self, supervisor};
use metrics::Metrics;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nodes::Nodes;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stop::Signals;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep};
use upkeep::LinkCheck;

/// The command line.
pub(crate) struct Options {
    pub(crate) listen: Vec<ListenAddress>,
    pub(crate) nodes: Vec<Socket>,
    /// The files of the certificates.
    pub(crate) tls: Tls,
    pub(crate) restores_subscriptions: bool,
    pub(crate) wait_for_clients: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) connection_timeout: Duration,
    pub(crate) http: Option<SocketAddr>,
}

/// Why the agent cannot start.
pub(crate) enum StartError {
    /// Two of its addresses share no locks.
    SeparateServers([Socket; 2]),
    Other(String),
}

/// What all tasks share.
struct Agent {
    options: Options,
    clock: Clock,
    nodes: Nodes,
    metrics: Metrics,
    /// Set if a node needs TLS.
    connector: Mutex<Option<Connector>>,
    link_check: LinkCheck,
    idle_clients: UnboundedSender<idle::IdleClient>,
    /// The newest one that a probe has got, for all connections.
    stamp: Mutex<Stamp>,
    libraries: Arc<Mutex<SeenLibraries>>,
    /// The ids of the connections that the leader must drain.
    drained: Mutex<Vec<[u8; 16]>>,
}

impl Agent {
    fn new(options: Options, connector: Option<Connector>) -> Arc<Self> {
        let (idle_clients, idle_queue) = unbounded_channel();
        let agent = Arc::new(Self {
            nodes: Nodes::new(&options),
            options,
            clock: Clock::system(),
            metrics: Metrics::default(),
            connector: Mutex::new(connector),
            link_check: LinkCheck::default(),
            idle_clients,
            stamp: Mutex::default(),
            libraries: Arc::default(),
            drained: Mutex::default(),
        });
        tokio::spawn(idle::admit_batches(Arc::clone(&agent), idle_queue));
        agent
    }

    fn sleep_until(&self, end: Millis) -> Sleep {
        sleep(Duration::from_millis(end.since(self.clock.now()).try_into().unwrap_or(0)))
    }
}

/// Serves clients until SIGTERM or SIGINT, and then until they are at rest. Opens the addresses of the options, unless
/// it has `inherited` their sockets.
pub(crate) async fn run(
    options: Options,
    connector: Option<Connector>,
    inherited: Vec<Listener>,
) -> Result<(), StartError> {
    prepare_process().map_err(|error| StartError::Other(format!("cannot start: {error}")))?;
    let mut signals = Signals::new().map_err(|error| StartError::Other(format!("cannot receive signals: {error}")))?;
    let agent = Agent::new(options, connector);
    let mut listeners = listen(&agent, inherited).await.map_err(StartError::Other)?;
    agent.start_probes();
    upkeep::start(&agent);
    supervisor::notify(supervisor::READY);
    tokio::select! {
        () = signals.next() => {}
        sockets = agent.nodes.separate_servers() => return Err(StartError::SeparateServers(sockets)),
    }
    supervisor::notify(supervisor::STOPPING);
    stop::wait_for_clients(&agent, &mut signals).await;
    listeners.shutdown().await;
    stop::close_clients(&agent).await;
    server::flush_log();
    Ok(())
}

fn prepare_process() -> Result<(), server::StartError> {
    let defaults = Config::default();
    server::prepare(&defaults)?;
    server::start_log(&defaults)?;
    // Each client needs up to two files. macOS refuses an unlimited number.
    const FILES_MAX: u64 = 1 << 20;
    let raise = |(_, hard): (u64, u64)| setrlimit(Resource::RLIMIT_NOFILE, hard.min(FILES_MAX), hard);
    if let Err(error) = getrlimit(Resource::RLIMIT_NOFILE).and_then(raise) {
        tracing::warn!("Cannot raise the limit of open files: {error}");
    }
    Ok(())
}

/// Opens all ports. Returns the tasks that accept clients.
async fn listen(agent: &Arc<Agent>, mut listeners: Vec<Listener>) -> Result<JoinSet<()>, String> {
    let failed = |address: String, error| format!("cannot listen on {address}: {}", ConfigError::reason(&error));
    if listeners.is_empty() {
        for address in &agent.options.listen {
            listeners.push(Listener::bind(address).map_err(|error| failed(address.to_string(), error))?);
        }
    }
    let tasks = listeners.into_iter().map(|listener| listener.serve(Arc::clone(agent))).collect();
    if let Some(address) = agent.options.http {
        let listener = http::bind(address).map_err(|error| failed(address.to_string(), error))?;
        tokio::spawn(http::serve(listener, Arc::clone(agent)));
    }
    let addresses: Vec<_> = agent.options.listen.iter().map(ToString::to_string).collect();
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!("holdfast agent {version}: Ready to accept connections on {}", addresses.join(", "));
    Ok(tasks)
}
