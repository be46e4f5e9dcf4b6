//! Accepts connections, checks `maxclients` and `protected-mode`, and passes each connection to the thread that serves
//! it. `agents.rs` does the same for the channels of an agent.

mod agents;

use super::early_clients::EarlyClient;
use super::http::HttpThread;
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::limits::TLS_HANDSHAKE_TIMEOUT;
use crate::execution::engine::Engine;
use crate::execution::session::{ClientInfo, SessionFlags};
use crate::node::cluster::{Cluster, forwarding, route_leaving, sentinel};
use crate::node::net::dispatcher::{Dispatcher, NewClient};
use crate::node::net::leaving::Departure;
use crate::node::net::limiter::{ClientPermit, PermitKind};
use crate::node::net::spare;
use crate::node::net::stream::NewSocket;
use crate::node::net::tls::{self, PortTls, ServerConfig};
use crate::node::net::{ClusterNode, SharedServer};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// What the clients of a port speak.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The Redis protocol without TLS.
    Plain,
    /// The Redis protocol over TLS.
    Tls,
    /// HTTP, over TLS if the server has a TLS port.
    Http,
    /// The protocol between the nodes of a cluster.
    Cluster,
    /// That of Redis Sentinel.
    Sentinel { is_tls: bool },
}

/// Checks new connections and passes them to the I/O threads.
pub(super) struct Acceptor {
    pub(super) shared: Arc<SharedServer>,
    /// `None` on a single server.
    pub(super) cluster: Option<Arc<Cluster>>,
    dispatcher: Arc<Dispatcher>,
    /// For new connections; `None` without a TLS port.
    pub(super) tls: Mutex<Option<PortTls>>,
    /// Started with the first port for HTTP.
    http: Mutex<Option<HttpThread>>,
    /// For TLS handshakes that only serve to send an error.
    refusals: Arc<Semaphore>,
}

const PROTECTED_MODE: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is enabled and no \
                           password is set for the default user. In this mode connections are only accepted from the \
                           loopback interface. If you want to connect from external computers, set a password. If \
                           only trusted clients can reach the server, as in a test, you can instead start it with the \
                           environment variable HOLDFAST_PROTECTED_MODE=no.\r\n";

/// The same for the log.
const IS_PROTECTED: &str = "protected-mode is on, and the default user has no password. Set one, or set \
                            HOLDFAST_PROTECTED_MODE=no if only trusted clients can reach the server";

/// So many clients get the error of `protected-mode` over TLS at the same time. Their handshakes take the time of the
/// thread that serves others.
const REFUSED_AT_ONCE: usize = 16;

/// The thread accepts this many connections before it serves others, so that a thousand clients that reconnect at once
/// do not delay them.
const ACCEPTED_PER_ROUND: u64 = 16;
/// A round with a slow command counts as several rounds, but at most as this many.
const SLOW_ROUND_WEIGHT_MAX: i64 = 8;

/// A listening socket that any thread can close at once, without waiting for the task that accepts its connections.
/// `shutdown` does that only on Linux.
#[derive(Clone)]
pub(super) struct ClosableListener(Arc<Mutex<Option<TcpListener>>>);

impl ClosableListener {
    /// A task of `thread` must accept the connections.
    pub(super) fn new(listener: std::net::TcpListener, thread: &Handle) -> io::Result<Self> {
        let _context = thread.enter();
        listener.set_nonblocking(true)?;
        Ok(Self(Arc::new(Mutex::new(Some(TcpListener::from_std(listener)?)))))
    }

    pub(super) fn close(&self) {
        *self.0.lock() = None;
    }

    /// Never returns if the socket is closed.
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        std::future::poll_fn(|cx| self.0.lock().as_ref().map_or(Poll::Pending, |socket| socket.poll_accept(cx))).await
    }
}

pub(super) enum ListeningSocket {
    Tcp(ClosableListener, Protocol),
    Unix(UnixListener, PathBuf),
}

impl ListeningSocket {
    pub(super) async fn serve(self, acceptor: Arc<Acceptor>) {
        if let (Self::Tcp(_, Protocol::Http | Protocol::Sentinel { .. }), Some(cluster)) = (&self, &acceptor.cluster) {
            // On these ports the node checks logins itself.
            cluster.wait_for_users().await;
        }
        let mut count = ACCEPTED_PER_ROUND;
        loop {
            for _ in 0..count {
                let accepted = match &self {
                    Self::Tcp(socket, Protocol::Http) => acceptor.accept_http(socket).await,
                    Self::Tcp(socket, Protocol::Cluster) => {
                        socket.accept().await.map(|(stream, peer)| acceptor.accept_node(stream, peer))
                    }
                    Self::Tcp(socket, protocol) => {
                        socket.accept().await.map(|(stream, peer)| acceptor.accept_tcp(stream, peer, *protocol))
                    }
                    Self::Unix(socket, path) => {
                        socket.accept().await.map(|(stream, _)| acceptor.accept_unix(stream, path))
                    }
                };
                if let Err(error) = accepted {
                    pause_after(&error).await;
                }
            }
            let shared = &acceptor.shared;
            let start = shared.clock.now();
            tokio::task::yield_now().await;
            let rounds = shared.clock.now().since(start).clamp(1, SLOW_ROUND_WEIGHT_MAX) as u64;
            // At `maxclients` the count stays low, because only a few new connections can replace old ones at once.
            count = (rounds * ACCEPTED_PER_ROUND).min(shared.limiter.free_permit_count()).max(ACCEPTED_PER_ROUND);
        }
    }
}

/// The process may have no file descriptors left. Without a pause the task would use a whole core until one is free.
pub(crate) async fn pause_after(error: &io::Error) {
    tracing::warn!(limited = true, "Error accepting a connection: {error}");
    tokio::time::sleep(Duration::from_millis(50)).await;
}

impl Acceptor {
    pub(super) fn new(
        shared: &Arc<SharedServer>,
        cluster: Option<Arc<Cluster>>,
        threads: &[Handle],
        tls: Option<PortTls>,
    ) -> Arc<Self> {
        let dispatcher = Arc::new(Dispatcher::new(Arc::clone(shared), threads));
        if let Some(cluster) = &cluster {
            cluster.forwarding_runtime().spawn(route_leaving(Arc::clone(&dispatcher), Arc::clone(cluster)));
        }
        let acceptor = Arc::new(Self {
            shared: Arc::clone(shared),
            cluster,
            dispatcher,
            tls: Mutex::new(tls),
            http: Mutex::new(None),
            refusals: Arc::new(Semaphore::new(REFUSED_AT_ONCE)),
        });
        let own = Arc::clone(&acceptor);
        shared.on_agent.get_or_init(|| Box::new(move |agent| own.serve_agent(agent)));
        acceptor
    }

    /// Serves a client that has connected while the server loaded its data.
    pub(super) fn accept_early(self: &Arc<Self>, client: EarlyClient) -> io::Result<()> {
        let EarlyClient { socket, peer, protocol } = client;
        let _context = self.accepting_thread().enter();
        socket.set_nonblocking(true)?;
        if let Some(peer) = peer.as_socket() {
            self.accept_tcp(TcpStream::from_std(socket.into())?, peer, protocol);
        } else if let Some(path) = socket.local_addr()?.as_pathname() {
            self.accept_unix(UnixStream::from_std(OwnedFd::from(socket).into())?, path);
        }
        Ok(())
    }

    fn accept_tcp(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr, protocol: Protocol) {
        let is_tls = matches!(protocol, Protocol::Tls | Protocol::Sentinel { is_tls: true });
        let atomics = &self.shared.atomics;
        let loopback = peer.ip().to_canonical().is_loopback();
        let tls = self.tls.lock().as_ref().filter(|_| is_tls).map(|tls| Arc::clone(&tls.resp));
        if is_tls && tls.is_none() {
            return tracing::debug!("Dropped a new connection: its port was closed");
        }
        let Some(permit) = self.acquire_permit(PermitKind::Socket) else {
            self.dispatcher.count_refusal(&peer, "maxclients is reached");
            if !is_tls {
                // With TLS the client would need a handshake first.
                send_refusal(&stream, MAXCLIENTS_REACHED);
            }
            return;
        };
        let asks_leader = self.asks_leader_about(peer);
        if !asks_leader && self.is_protected_from(peer) {
            self.dispatcher.count_refusal(&peer, IS_PROTECTED);
            return match tls {
                None => send_refusal(&stream, PROTECTED_MODE),
                Some(tls) => self.refuse_after_handshake(permit, stream, tls),
            };
        }
        if let Err(error) = set_tcp_options(&stream, atomics.tcp_keepalive_s.load(Ordering::Relaxed)) {
            tracing::debug!("Cannot set options of a socket: {error}");
        }
        let laddr = stream.local_addr().map_or(String::new(), |addr| addr.to_string());
        let info = ClientInfo { addr: peer.to_string(), laddr, ..ClientInfo::default() };
        let mut flags = if loopback { SessionFlags::LOCAL } else { SessionFlags::empty() };
        flags.set(SessionFlags::TLS, tls.is_some());
        match stream.into_std() {
            Ok(stream) => {
                let socket = match tls {
                    Some(tls) => NewSocket::Tls(stream, tls),
                    None => NewSocket::Tcp(stream),
                };
                self.admit(
                    NewClient { permit, info, flags, socket },
                    move |acceptor, client, departure| match &acceptor.cluster {
                        Some(cluster) if matches!(protocol, Protocol::Sentinel { .. }) => {
                            acceptor.serve_sentinel(client, departure, cluster)
                        }
                        Some(cluster) if asks_leader => {
                            acceptor.forward(client, departure, Some(PROTECTED_MODE), cluster)
                        }
                        _ => acceptor.serve(client, departure),
                    },
                );
            }
            Err(error) => tracing::debug!("Lost a connection: {error}"),
        }
    }

    fn acquire_permit(&self, kind: PermitKind) -> Option<ClientPermit> {
        let limiter = &self.shared.limiter;
        limiter.acquire_permit(kind).or_else(|| limiter.acquire_spare_permit())
    }

    /// Passes the client to `serve`, with the input that was read from it. With a spare permit, that input decides
    /// whether it may stay.
    fn admit(self: &Arc<Self>, client: NewClient, serve: impl FnOnce(&Self, NewClient, Departure) + Send + 'static) {
        if client.permit.kind != PermitKind::Spare {
            return serve(self, client, Departure::default());
        }

        let acceptor = Arc::clone(self);
        tokio::spawn(async move {
            if let Some((client, departure)) = spare::admit(client, &acceptor.dispatcher).await {
                serve(&acceptor, client, departure);
            }
        });
    }

    /// Such a connection can be replaced, because clients that look for the leader connect again.
    fn serve_sentinel(&self, client: NewClient, departure: Departure, cluster: &Arc<Cluster>) {
        self.shared.limiter.spawn_replaceable(cluster.sentinel_runtime(), client.permit.kind, |replaceable| {
            sentinel::serve(client, departure.input, Arc::clone(&self.dispatcher), Arc::clone(cluster), replaceable)
        });
    }

    /// Until a node has its stored users, only the leader knows whether there is a password.
    fn asks_leader_about(&self, peer: SocketAddr) -> bool {
        self.needs_password(peer) && self.cluster.as_ref().is_some_and(|it| !it.has_users())
    }

    /// Whether `protected-mode` refuses this client. This is independent of `bind` (Redis 7.0).
    fn is_protected_from(&self, peer: SocketAddr) -> bool {
        self.needs_password(peer) && !self.shared.atomics.has_password.load(Ordering::Relaxed)
    }

    /// Whether `protected-mode` refuses this client if the default user has no password.
    fn needs_password(&self, peer: SocketAddr) -> bool {
        self.shared.atomics.protected_mode.load(Ordering::Relaxed) && !peer.ip().to_canonical().is_loopback()
    }

    pub(super) fn start_http(&self) -> io::Result<()> {
        let mut http = self.http.lock();
        if http.is_none() {
            *http = Some(HttpThread::start()?);
        }
        Ok(())
    }

    async fn accept_http(self: &Arc<Self>, socket: &ClosableListener) -> io::Result<()> {
        let (stream, peer) = socket.accept().await?;
        if self.is_protected_from(peer) {
            self.dispatcher.count_refusal(&peer, IS_PROTECTED);
            return Ok(());
        }
        let tls = self.tls.lock().clone();
        let closing = self.http.lock().as_ref().and_then(|http| http.serve(stream, peer, tls, Arc::clone(self)));
        if let Some(task) = closing {
            // The error only says that the task was aborted.
            let _ = task.await;
        }
        Ok(())
    }

    fn accept_node(&self, stream: TcpStream, peer: SocketAddr) {
        if let Some(cluster) = &self.cluster {
            cluster.accept(stream, peer, Arc::clone(&self.dispatcher));
        }
    }

    /// Opens a connection from this process to its own server, for an HTTP client. It ignores `maxclients`, so that the
    /// page works when all permits are taken.
    pub(super) fn connect_internally(&self, peer: SocketAddr) -> io::Result<UnixStream> {
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        near.set_nonblocking(true)?;
        far.set_nonblocking(true)?;
        let info = ClientInfo { addr: peer.to_string(), name: b"http".to_vec(), ..ClientInfo::default() };
        let permit = self.shared.limiter.acquire_permit_beyond_limit(PermitKind::Extra);
        let client = NewClient { permit, info, flags: SessionFlags::empty(), socket: NewSocket::Unix(far) };
        self.serve(client, Departure::default());
        UnixStream::from_std(near)
    }

    /// Calls `run` with the engine. Returns false without calling it while a slow script holds the engine.
    pub(super) fn with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.shared.with_engine(run)
    }

    fn accept_unix(self: &Arc<Self>, stream: UnixStream, path: &Path) {
        if self.shared.stopping.load(Ordering::Relaxed) {
            return;
        }
        let Some(permit) = self.acquire_permit(PermitKind::Socket) else {
            self.dispatcher.count_refusal(&path.display(), "maxclients is reached");
            return send_refusal(&stream, MAXCLIENTS_REACHED);
        };
        let addr = format!("{}:0", path.display());
        let info = ClientInfo { addr: addr.clone(), laddr: addr, ..ClientInfo::default() };
        let flags = SessionFlags::LOCAL | SessionFlags::UNIX_SOCKET;
        match stream.into_std() {
            Ok(stream) => self.admit(NewClient { permit, info, flags, socket: NewSocket::Unix(stream) }, Self::serve),
            Err(error) => tracing::debug!("Lost a connection: {error}"),
        }
    }

    /// Sends the error of `protected-mode`. If that fails, or others get it now, the client only sees a closed
    /// connection.
    fn refuse_after_handshake(&self, permit: ClientPermit, stream: TcpStream, tls: Arc<ServerConfig>) {
        let Ok(refusal) = Arc::clone(&self.refusals).try_acquire_owned() else { return };
        tokio::spawn(async move {
            let _ = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, tls::refuse(stream, tls, PROTECTED_MODE)).await;
            drop((permit, refusal));
        });
    }

    /// Serves a new connection: here, or through the leader of the cluster.
    fn serve(&self, client: NewClient, departure: Departure) {
        match &self.cluster {
            Some(cluster) if !cluster.leads() => self.forward(client, departure, None, cluster),
            _ => self.dispatcher.start(client, None, departure),
        }
    }

    /// See [`forwarding::serve`].
    fn forward(
        &self,
        client: NewClient,
        departure: Departure,
        unless_login: Option<&'static [u8]>,
        cluster: &Arc<Cluster>,
    ) {
        self.shared.limiter.spawn_replaceable(cluster.forwarding_runtime(), client.permit.kind, |replaceable| {
            let dispatcher = Arc::clone(&self.dispatcher);
            forwarding::serve(client, departure, unless_login, dispatcher, Arc::clone(cluster), replaceable)
        });
    }

    /// The thread that accepts clients. I/O threads may wait for the engine, which takes seconds while a node of a
    /// cluster loads the data of the leader.
    pub(super) fn accepting_thread(&self) -> &Handle {
        self.cluster.as_ref().map_or(self.dispatcher.first_thread(), |cluster| cluster.forwarding_runtime())
    }
}

/// If this fails, the client only sees a closed connection.
pub(super) fn send_refusal(socket: &impl AsFd, error: &[u8]) {
    let _ = SockRef::from(socket).send(error);
}

fn set_tcp_options(stream: &TcpStream, keepalive_s: u64) -> io::Result<()> {
    stream.set_nodelay(true)?;
    if keepalive_s > 0 {
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(keepalive_s))
            .with_interval(Duration::from_secs((keepalive_s / 3).max(1)))
            .with_retries(3);
        SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    }
    Ok(())
}
