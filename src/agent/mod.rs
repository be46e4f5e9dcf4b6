//! The process `holdfast agent`: to an application, one Redis server that never fails.
//!
//! It has the sockets and the clock, and [`agent_protocol`](crate::agent_protocol) makes all decisions. One thread runs
//! a task for each client (`connection.rs`), for each listening socket (`listener.rs`) and for each node (`probe.rs`).
//! `nodes.rs` has what they know about the nodes. `http.rs` serves health checks and `metrics.rs`.

mod connection;
mod http;
mod listener;
mod metrics;
mod nodes;
mod probe;

pub(crate) use listener::ListenAddress;

use crate::config::{Config, ConfigError};
use crate::net::endpoint::Socket;
use crate::net::tls::Connector;
use crate::server::{self, supervisor};
use crate::time::{Clock, Millis};
use listener::Listener;
use metrics::Metrics;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nodes::Nodes;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep, timeout};

/// The command line.
pub(crate) struct Options {
    pub(crate) listen: Vec<ListenAddress>,
    pub(crate) nodes: Vec<Socket>,
    pub(crate) tls: Option<Connector>,
    pub(crate) request_timeout: Duration,
    pub(crate) connection_timeout: Duration,
    pub(crate) http: Option<SocketAddr>,
}

/// What all tasks share.
struct Agent {
    options: Options,
    clock: Clock,
    nodes: Nodes,
    metrics: Metrics,
}

impl Agent {
    fn sleep_until(&self, end: Millis) -> Sleep {
        sleep(Duration::from_millis(end.since(self.clock.now()).try_into().unwrap_or(0)))
    }
}

/// Serves clients until SIGTERM or SIGINT, and then until their open requests have replies.
///
/// # Errors
/// Why the agent cannot start.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    prepare_process().map_err(|error| format!("cannot start: {error}"))?;
    let watch = |kind| signal(kind).map_err(|error| format!("cannot receive signals: {error}"));
    let (mut terminate, mut interrupt) = (watch(SignalKind::terminate())?, watch(SignalKind::interrupt())?);
    let nodes = Nodes::new(options.connection_timeout);
    let agent = Arc::new(Agent { options, clock: Clock::system(), nodes, metrics: Metrics::default() });
    let mut listeners = listen(&agent).await?;
    agent.start_probes();
    let manager = std::env::var_os("NOTIFY_SOCKET").map(PathBuf::from);
    supervisor::notify(manager.as_deref(), supervisor::READY);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    tracing::info!("Stopping: open requests get their replies");
    supervisor::notify(manager.as_deref(), supervisor::STOPPING);
    listeners.shutdown().await;
    if timeout(agent.options.connection_timeout, agent.nodes.stop_connections()).await.is_err() {
        tracing::warn!("{} connections have not finished in time", agent.metrics.connections.get());
    }
    server::flush_log();
    Ok(())
}

fn prepare_process() -> Result<(), server::StartError> {
    let defaults = Config::default();
    server::prepare(&defaults)?;
    server::start_log(&defaults)?;
    // Each client needs two files. macOS refuses an unlimited number.
    const FILES_MAX: u64 = 1 << 20;
    let raise = |(_, hard): (u64, u64)| setrlimit(Resource::RLIMIT_NOFILE, hard.min(FILES_MAX), hard);
    if let Err(error) = getrlimit(Resource::RLIMIT_NOFILE).and_then(raise) {
        tracing::warn!("Cannot raise the limit of open files: {error}");
    }
    Ok(())
}

/// Opens all ports. Returns the tasks that accept clients.
async fn listen(agent: &Arc<Agent>) -> Result<JoinSet<()>, String> {
    let failed = |address: String, error| format!("cannot listen on {address}: {}", ConfigError::reason(&error));
    let mut tasks = JoinSet::new();
    for address in &agent.options.listen {
        let listener = Listener::bind(address).map_err(|error| failed(address.to_string(), error))?;
        tasks.spawn(listener.serve(Arc::clone(agent)));
    }
    if let Some(address) = agent.options.http {
        let listener = TcpListener::bind(address).await.map_err(|error| failed(address.to_string(), error))?;
        tokio::spawn(http::serve(listener, Arc::clone(agent)));
    }
    let addresses: Vec<_> = agent.options.listen.iter().map(ToString::to_string).collect();
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!("holdfast agent {version}: Ready to accept connections on {}", addresses.join(", "));
    Ok(tasks)
}
