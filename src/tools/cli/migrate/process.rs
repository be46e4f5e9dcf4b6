//! The process `holdfast migrate proxy`: its options, its ports, its start and its stop.

use super::direction::Direction;
use super::error::Server;
use super::gate::{Gate, Phase};
use super::proxy::Proxy;
use super::record::{Operation, random_id};
use super::servers::{KEEPALIVE_TIMEOUT, Route};
use super::{relay, steering};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::base::platform::process::host_name;
use crate::config::{ClientCerts, ConfigError, Tls, read_secret};
use crate::node::net::silence::SilenceWatch;
use crate::node::net::tls::{self, Connector, PortTls, ServerConfig, Side, Trust};
use crate::node::server::{flush_log, pause_after, supervisor};
use crate::tools::agent::{self, EmbeddedAgent, ListenAddress, Listener};
use crate::tools::cli::address::Address;
use crate::tools::cli::arguments::Servers;
use crate::tools::cli::client::Client;
use crate::tools::cli::identity::describe_separate;
use crate::tools::cli::outcome::{Exit, Outcome};
use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args};
use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::select;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

/// The defaults of `holdfast agent`.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2500);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a stopping proxy waits for the replies of the source.
const STOP_TIME: Duration = Duration::from_secs(2);
/// The time in which the last replies reach the clients.
const FLUSH_TIME: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
pub(super) struct ProxyArguments {
    /// The address that the application connects to: IP:PORT or unix://PATH
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:6379")]
    listen: ListenAddress,
    /// Refuse clients of other machines while the server needs no password, unless --listen-cacert verifies them. With
    /// `no`, anyone who reaches --listen can use that server
    #[arg(long, value_name = "yes|no", default_value = "yes", hide_possible_values = true)]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new())]
    protected_mode: bool,
    /// Use TLS on --listen, with this certificate
    #[arg(long, value_name = "FILE", requires = "listen_key")]
    listen_cert: Option<PathBuf>,
    /// The private key of --listen-cert
    #[arg(long, value_name = "FILE", requires = "listen_cert")]
    listen_key: Option<PathBuf>,
    /// Accept only clients with a certificate of this certificate authority (CA)
    #[arg(long, value_name = "FILE", requires = "listen_cert")]
    listen_cacert: Option<PathBuf>,
    #[arg(help = "The Redis that the application uses now: redis://[USER@]HOST[:PORT], or rediss://... for TLS")]
    #[arg(long, value_name = "URL", env = "HOLDFAST_MIGRATE_FROM", hide_env_values = true)]
    #[arg(required_unless_present = "to")]
    from: Option<String>,
    /// To move back from holdfast: the Redis that the application is to use, in place of --from
    #[arg(long, value_name = "URL", env = "HOLDFAST_MIGRATE_TO", hide_env_values = true, conflicts_with = "from")]
    to: Option<String>,
    /// Read the proxy's own password for Redis from this file
    #[arg(long, visible_alias = "to-password-file", value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// The CA file for verifying Redis, or the certificate of Redis itself [default: the system's CA certificates]
    #[arg(long, visible_alias = "to-cacert", value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// The client certificate for Redis. All clients share it
    #[arg(long, visible_alias = "to-cert", value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long, visible_alias = "to-key", value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
    /// Serve /healthz and /readyz on this port
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// The address for --http-port
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    http_bind: IpAddr,
}

impl ProxyArguments {
    fn direction(&self) -> Direction {
        if self.to.is_some() { Direction::ToRedis } else { Direction::ToHoldfast }
    }

    fn redis(&self) -> Result<(Address, Option<Connector>), Outcome> {
        let (option, url) = self.to.as_deref().map_or(("--from", self.from.as_deref()), |url| ("--to", Some(url)));
        let parsed = Address::parse(url.unwrap_or_default());
        let mut redis = parsed.map_err(|why| usage(format_args!("invalid {option}: {why}")))?;
        if redis.db != 0 {
            return Err(usage(format_args!("{option} must not name a database, because the proxy serves all of them")));
        }
        if redis.to_string() == self.listen.to_string() {
            return Err(usage(format_args!("{option} is the address of the proxy: set it to the address of Redis")));
        }
        let read = |path: &PathBuf| {
            read_secret(path)
                .map_err(|why| usage(format_args!("cannot read a password from {}: {why}", path.display())))
        };
        let password = self.from_password_file.as_ref().filter(|_| redis.password.is_none()).map(read).transpose()?;
        redis.complete_login(password.as_deref());

        if (self.from_cacert.is_some() || self.from_cert.is_some()) && !redis.uses_tls() {
            return Err(usage(format_args!(
                "with {option}-cacert or {option}-cert, {option} must begin with rediss://"
            )));
        }
        let own = self.from_cert.as_deref().zip(self.from_key.as_deref());
        let tls = redis.uses_tls().then(|| Connector::trusting(Trust::NameOrPinned, self.from_cacert.as_deref(), own));
        Ok((redis, tls.transpose().map_err(usage)?))
    }

    fn listen_tls(&self) -> Result<Option<Arc<ServerConfig>>, Outcome> {
        if self.listen_cert.is_some() && matches!(self.listen, ListenAddress::Unix(_)) {
            return Err(usage("a Unix socket has no TLS: remove --listen-cert"));
        }
        let tls = Tls {
            cert_file: self.listen_cert.clone(),
            key_file: self.listen_key.clone(),
            ca_cert_file: self.listen_cacert.clone(),
            auth_clients: if self.listen_cacert.is_some() { ClientCerts::Required } else { ClientCerts::NotRequested },
            ..Tls::default()
        };
        self.listen_cert.is_some().then(|| Ok(PortTls::new(&tls).map_err(usage)?.resp)).transpose()
    }
}

fn usage(why: impl std::fmt::Display) -> Outcome {
    Exit::Usage.because(why)
}

pub(super) async fn run(arguments: ProxyArguments, servers: Servers) -> Result<Outcome, Outcome> {
    let listen_tls = arguments.listen_tls()?;
    let proxy = Rc::new(start(&arguments, servers)?);
    let cannot_listen = |address: String, error: io::Error| {
        Exit::Unavailable.because(format_args!("cannot listen on {address}: {}", ConfigError::reason(&error)))
    };

    // Before the registration, which replaces that of an earlier process with the same address.
    let listener = Listener::bind(&arguments.listen).map_err(|it| cannot_listen(arguments.listen.to_string(), it))?;
    let accepting = spawn_local(accept(Rc::clone(&proxy), listener, listen_tls));
    let is_ready = Arc::new(AtomicBool::new(false));
    if let Some(address) = arguments.http_port.map(|port| SocketAddr::new(arguments.http_bind, port)) {
        let listener = TcpListener::bind(address).await.map_err(|error| cannot_listen(address.to_string(), error))?;
        tokio::spawn(agent::serve_health(listener, Arc::clone(&is_ready)));
    }
    let version = env!("CARGO_PKG_VERSION");
    let source = proxy.route.describe(proxy.route.source());
    tracing::info!("holdfast migrate proxy {version}: {} relays to {source}", proxy.name);

    let when_ready = || {
        is_ready.store(true, Ordering::Relaxed);
        supervisor::notify(supervisor::READY);
    };
    let outcome = select! {
        stopped = stop_signal() => stopped.map_err(|error| Exit::CannotStart.because(error)),
        conflict = steering::run(&proxy, when_ready) => Err(usage(conflict)),
        sockets = proxy.route.agent.separate_servers() => {
            let [one, other] = sockets.map(|socket| Address { socket, ..proxy.route.holdfast[0].clone() });
            Err(usage(describe_separate(&one, &other)))
        }
    };

    is_ready.store(false, Ordering::Relaxed);
    accepting.abort();
    stop(&proxy).await;
    flush_log();
    outcome.map(|()| Outcome::default())
}

fn start(arguments: &ProxyArguments, servers: Servers) -> Result<Proxy, Outcome> {
    let (redis, redis_tls) = arguments.redis()?;
    let (holdfast, holdfast_tls) = Client::new(&servers)?.into_parts();
    let own = [arguments.listen.to_string(), redis.to_string()];
    if let Some(node) = holdfast.iter().find(|node| own.contains(&node.to_string())) {
        return Err(usage(format_args!("{node} is the proxy or Redis: set --url to holdfast")));
    }

    let options = agent::Options {
        listen: vec![arguments.listen.clone()],
        nodes: holdfast.iter().map(|node| node.socket.clone()).collect(),
        tls: Tls { ca_cert_file: servers.cacert, cert_file: servers.cert, key_file: servers.key, ..Tls::default() },
        restores_subscriptions: false,
        wait_for_clients: Duration::ZERO,
        request_timeout: REQUEST_TIMEOUT,
        connection_timeout: CONNECTION_TIMEOUT,
        http: None,
    };
    let agent = EmbeddedAgent::start(options, holdfast_tls).map_err(|why| Exit::Unavailable.because(why))?;
    Ok(Proxy {
        id: random_id(),
        name: format!("{}/{}", host_name(), arguments.listen),
        route: Route { direction: arguments.direction(), redis, redis_tls, holdfast, agent },
        is_protected: arguments.protected_mode && arguments.listen_cacert.is_none(),
        gate: Gate::new(),
        traffic: RefCell::default(),
        failover_probe: Cell::new(None),
        has_failed_over: Cell::new(false),
        failovers: Notify::new(),
        lock_holder: RefCell::default(),
    })
}

async fn stop_signal() -> io::Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    select! {
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

/// Lets open requests finish, stores the last names, and removes the registration. An attempt that was running never
/// continues.
async fn stop(proxy: &Proxy) {
    if proxy.gate.is_committed() {
        proxy.gate.enter(Phase::Target);
    } else {
        for phase in [Phase::Hold, Phase::Stop] {
            proxy.gate.enter(phase);
            sleep(FLUSH_TIME).await;
            let _ = timeout(STOP_TIME / 2, proxy.gate.settle()).await;
        }
    }

    let leave = async {
        let mut holdfast = proxy.route.log_in(Server::Holdfast).await?;
        if let Err(why) = steering::store_names(proxy, &mut holdfast).await {
            tracing::warn!("Cannot store the newest names that the clients have used: {why}");
        }
        proxy.route.run(Operation::Leave { id: &proxy.id }, &mut holdfast).await
    };
    if !matches!(timeout(STOP_TIME, leave).await, Ok(Ok(_))) && !proxy.gate.is_committed() {
        tracing::warn!("holdfast has not answered, so it may still list this proxy as {}", proxy.name);
    }
    if proxy.gate.is_committed() && proxy.route.target() == Server::Holdfast {
        proxy.route.agent.stop().await;
    }
    sleep(FLUSH_TIME).await;
}

async fn accept(proxy: Rc<Proxy>, listener: Listener, tls: Option<Arc<ServerConfig>>) {
    loop {
        let proxy = Rc::clone(&proxy);
        let started = match &listener {
            Listener::Tcp(listener) => {
                listener.accept().await.map(|(client, peer)| drop(spawn_local(admit(proxy, client, peer, tls.clone()))))
            }
            Listener::Unix(listener, _) => listener.accept().await.map(|(client, _)| {
                drop(spawn_local(relay::serve(proxy, Box::new(client), "on the Unix socket".to_owned(), false)));
            }),
        };
        if let Err(error) = started {
            pause_after(&error).await;
        }
    }
}

/// An error concerns only this client.
async fn admit(
    proxy: Rc<Proxy>,
    client: TcpStream,
    peer: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    SilenceWatch::start(&client, KEEPALIVE_TIMEOUT)?;
    let must_log_in = proxy.is_protected && !peer.ip().to_canonical().is_loopback();
    let Some(tls) = tls else {
        relay::serve(proxy, Box::new(client), peer.to_string(), must_log_in).await;
        return Ok(());
    };

    match timeout(CLI_SERVER_TIMEOUT, Box::pin(tls::accept(client, tls))).await? {
        Ok(client) => relay::serve(proxy, Box::new(client), peer.to_string(), must_log_in).await,
        // A health check only opens the port.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Err(error) => {
            tracing::warn!(
                limited = true,
                "The TLS handshake with {peer} has failed: {}",
                Side::Server.explain(&error)
            );
        }
    }
    Ok(())
}
