//! Accepts connections, checks `maxclients` and `protected-mode`, and passes each connection to the thread that serves
//! it.

use super::cluster::{Leadership, forwarding, sentinel};
use super::connection::Connection;
use super::early_clients::EarlyClient;
use super::event_loop;
use super::http::HttpThread;
use super::leaving::Departure;
use super::link::Link;
use super::shared::{ClientPermit, Shared};
use super::stream::NewSocket;
use super::tls::{self, HANDSHAKE_TIMEOUT, ServerConfig};
use crate::engine::Engine;
use crate::session::{Attachment, Client, ClientInfo, Session, SessionFlags};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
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

/// A connection that was accepted.
pub(super) struct NewClient {
    pub(super) permit: ClientPermit,
    pub(super) info: ClientInfo,
    pub(super) flags: SessionFlags,
    pub(super) socket: NewSocket,
}

/// Checks new connections and passes them to the I/O threads.
pub(super) struct Acceptor {
    pub(super) shared: Arc<Shared>,
    threads: Vec<Handle>,
    /// For new connections; `None` without a TLS port.
    pub(super) tls: Mutex<Option<Arc<ServerConfig>>>,
    /// Started with the first port for HTTP.
    http: Mutex<Option<HttpThread>>,
    /// For TLS handshakes that only serve to send an error.
    refusals: Arc<Semaphore>,
}

pub(super) const MAXCLIENTS_REACHED: &[u8] = b"-ERR max number of clients reached\r\n";

const PROTECTED_MODE: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is enabled and no \
                           password is set for the default user. In this mode connections are only accepted from the \
                           loopback interface. If you want to connect from external computers, set a password, or \
                           disable protected mode with CONFIG SET protected-mode no on the server itself.\r\n";

/// So many clients get the error of `protected-mode` over TLS at the same time. Their handshakes take the time of the
/// thread that serves others.
const REFUSED_AT_ONCE: usize = 16;

/// The thread accepts this many connections before it serves others, so that a thousand clients that reconnect at once
/// do not delay them.
const ACCEPTED_PER_ROUND: u64 = 16;
/// A round with a slow command counts as several rounds, but at most as this many.
const SLOW_ROUND_WEIGHT_MAX: i64 = 8;

pub(super) enum ListeningSocket {
    Tcp(TcpListener, Protocol),
    Unix(UnixListener, PathBuf),
}

impl ListeningSocket {
    pub(super) async fn serve(self, acceptor: Arc<Acceptor>) {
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
            count = (rounds * ACCEPTED_PER_ROUND).min(shared.free_permit_count()).max(ACCEPTED_PER_ROUND);
        }
    }
}

/// The process may have no file descriptors left. Without a pause the task would use a whole core until one is free.
async fn pause_after(error: &io::Error) {
    tracing::warn!(limited = true, "Error accepting a connection: {error}");
    tokio::time::sleep(Duration::from_millis(50)).await;
}

impl Acceptor {
    pub(super) fn new(shared: &Arc<Shared>, threads: &[Handle], tls: Option<Arc<ServerConfig>>) -> Arc<Self> {
        let acceptor = Arc::new(Self {
            shared: Arc::clone(shared),
            threads: threads.to_vec(),
            tls: Mutex::new(tls),
            http: Mutex::new(None),
            refusals: Arc::new(Semaphore::new(REFUSED_AT_ONCE)),
        });
        if let Some(cluster) = &shared.cluster {
            cluster.forwarding_runtime().spawn(forwarding::route_leaving(Arc::clone(&acceptor), Arc::clone(cluster)));
        }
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
        let tls = self.tls.lock().clone().filter(|_| is_tls);
        if is_tls && tls.is_none() {
            return tracing::debug!("Dropped a new connection: its port was closed");
        }
        let Some(permit) = self.shared.acquire_permit() else {
            self.count_refusal(&peer, "maxclients is reached");
            if !is_tls {
                // With TLS the client would need a handshake first.
                send_refusal(&stream, MAXCLIENTS_REACHED);
            }
            return;
        };
        if self.is_protected_from(peer) {
            self.count_refusal(&peer, "protected-mode is on, and the default user has no password");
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
        let flags = if loopback { SessionFlags::LOCAL } else { SessionFlags::empty() };
        match stream.into_std() {
            Ok(stream) => {
                let socket = match tls {
                    Some(tls) => NewSocket::Tls(stream, tls),
                    None => NewSocket::Tcp(stream),
                };
                let client = NewClient { permit, info, flags, socket };
                match &self.shared.cluster {
                    Some(cluster) if matches!(protocol, Protocol::Sentinel { .. }) => {
                        // Clients that look for the leader connect again.
                        self.shared.spawn_replaceable(cluster.sentinel_runtime(), |replaceable| {
                            sentinel::serve(client, Arc::clone(self), Arc::clone(cluster), replaceable)
                        });
                    }
                    _ => self.serve(client),
                }
            }
            Err(error) => tracing::debug!("Lost a connection: {error}"),
        }
    }

    /// Whether `protected-mode` refuses this client. This is independent of `bind` (Redis 7.0).
    fn is_protected_from(&self, peer: SocketAddr) -> bool {
        let atomics = &self.shared.atomics;
        atomics.protected_mode.load(Ordering::Relaxed)
            && !peer.ip().to_canonical().is_loopback()
            && !atomics.has_password.load(Ordering::Relaxed)
    }

    pub(super) fn start_http(&self) -> io::Result<()> {
        let mut http = self.http.lock();
        if http.is_none() {
            *http = Some(HttpThread::start()?);
        }
        Ok(())
    }

    async fn accept_http(self: &Arc<Self>, socket: &TcpListener) -> io::Result<()> {
        let (stream, peer) = socket.accept().await?;
        if self.is_protected_from(peer) {
            self.count_refusal(&peer, "protected-mode is on, and the default user has no password");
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

    fn accept_node(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        if let Some(cluster) = &self.shared.cluster {
            cluster.accept(stream, peer, Arc::clone(self));
        }
    }

    /// Opens a connection from this process to its own server, for an HTTP client. It ignores `maxclients`, so that the
    /// page works when all permits are taken.
    pub(super) fn connect_internally(self: &Arc<Self>, peer: SocketAddr) -> io::Result<UnixStream> {
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        near.set_nonblocking(true)?;
        far.set_nonblocking(true)?;
        let info = ClientInfo { addr: peer.to_string(), name: b"http".to_vec(), ..ClientInfo::default() };
        let permit = self.shared.acquire_extra_permit();
        self.serve(NewClient { permit, info, flags: SessionFlags::empty(), socket: NewSocket::Unix(far) });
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
        let Some(permit) = self.shared.acquire_permit() else {
            self.count_refusal(&path.display(), "maxclients is reached");
            return send_refusal(&stream, MAXCLIENTS_REACHED);
        };
        let addr = format!("{}:0", path.display());
        let info = ClientInfo { addr: addr.clone(), laddr: addr, ..ClientInfo::default() };
        let flags = SessionFlags::LOCAL | SessionFlags::UNIX_SOCKET;
        match stream.into_std() {
            Ok(stream) => self.serve(NewClient { permit, info, flags, socket: NewSocket::Unix(stream) }),
            Err(error) => tracing::debug!("Lost a connection: {error}"),
        }
    }

    pub(super) fn count_refusal(&self, peer: &dyn Display, reason: &str) {
        tracing::warn!(limited = true, "Refused a connection from {peer}: {reason}");
        self.shared.atomics.rejected_connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends the error of `protected-mode`. If that fails, or others get it now, the client only sees a closed
    /// connection.
    fn refuse_after_handshake(&self, permit: ClientPermit, stream: TcpStream, tls: Arc<ServerConfig>) {
        let Ok(refusal) = Arc::clone(&self.refusals).try_acquire_owned() else { return };
        tokio::spawn(async move {
            let _ = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls::refuse(stream, tls, PROTECTED_MODE)).await;
            drop((permit, refusal));
        });
    }

    /// Serves a new connection: here, or through the leader of the cluster.
    fn serve(self: &Arc<Self>, client: NewClient) {
        match &self.shared.cluster {
            Some(cluster) if *cluster.leadership().borrow() != Leadership::Own => {
                self.shared.spawn_replaceable(cluster.forwarding_runtime(), |replaceable| {
                    forwarding::serve(client, Arc::clone(self), Arc::clone(cluster), replaceable)
                });
            }
            _ => self.start(client, None, Departure::default()),
        }
    }

    /// The thread that accepts clients. I/O threads may wait for the engine, which takes seconds while a node of a
    /// cluster loads the data of the leader.
    pub(super) fn accepting_thread(&self) -> &Handle {
        self.shared.cluster.as_ref().map_or(&self.threads[0], |cluster| cluster.forwarding_runtime())
    }

    /// Gives the connection to its I/O thread. After a planned change it has a `resumed` session and a `departure`.
    pub(super) fn start(&self, new: NewClient, resumed: Option<Client>, departure: Departure) {
        let (NewClient { permit, info, flags, socket }, shared) = (new, &self.shared);
        tracing::debug!("Accepted {}", info.addr);
        let (is_new, forwarded) = (resumed.is_none(), (info.forwarded_to, info.forwarded_by));
        let mut client = resumed.unwrap_or_else(|| self.new_client(info, &socket));
        let session = Arc::clone(&client.session);
        session.set_flags(flags);
        if departure.resumption.as_ref().is_some_and(|resumption| resumption.is_interrupted) {
            session.set_flags(SessionFlags::INTERRUPTED);
        }
        session.activity.set(client.activity(shared.clock.now()));
        // In this context, tokio registers the socket with the reactor of the I/O thread.
        let _context = self.threads[session.thread].enter();
        let (reader, writer) = match socket.open() {
            Ok(halves) => halves,
            Err(error) => {
                session.interrupt();
                let shared = Arc::clone(shared);
                tokio::spawn(async move { shared.disconnect(&mut client) });
                return tracing::debug!("Lost a connection: {error}");
            }
        };
        let mut info = session.info.lock();
        (info.fd, (info.forwarded_to, info.forwarded_by)) = (writer.as_fd().as_raw_fd(), forwarded);
        drop(info);
        let link = Arc::new(Link::new(session, writer, permit));
        // The first turn sends what the session has got while it was detached.
        link.full.store(!is_new, Ordering::Relaxed);
        shared.add(&link);
        shared.atomics.connections_received.fetch_add(1, Ordering::Relaxed);
        event_loop::register(shared, Connection::new(Arc::clone(shared), link, reader, client, departure));
    }

    /// Adds a session to the registry.
    fn new_client(&self, info: ClientInfo, socket: &NewSocket) -> Client {
        let (shared, id) = (&self.shared, self.shared.next_id());
        let session = Session::new(id, Session::thread_of(id, self.threads.len()), shared.clock.now(), info);
        let client = Client::new(Arc::clone(&session), !shared.atomics.auth_required.load(Ordering::Relaxed));
        let cluster = shared.cluster.as_ref().filter(|cluster| cluster.can_move(socket));
        session.change_attachment(|fixed| if cluster.is_some() { Attachment::Movable } else { fixed });
        shared.registry.insert(id, Arc::clone(&session));
        // The engine may have released its clients since this one was routed.
        let leave = |it| if it == Attachment::Movable { Attachment::Leaving(None) } else { it };
        if cluster.is_some_and(|cluster| *cluster.leadership().borrow() != Leadership::Own)
            && session.change_attachment(leave) == Attachment::Leaving(None)
        {
            session.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
        }
        client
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
