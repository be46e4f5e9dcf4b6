//! Listening sockets. They are bound before anything else starts, so that a server whose port is in use ends with one
//! clear error.

use super::cluster::{Leadership, forwarding, sentinel};
use super::connection::{Connection, Link};
use super::event_loop;
use super::http::HttpThread;
use super::process::StartError;
use super::shared::{ClientPermit, Shared};
use super::stream::NewSocket;
use super::tls::{self, HANDSHAKE_TIMEOUT, PeerTls, ServerConfig, server_config};
use crate::config::Config;
use crate::engine::{Engine, ListenError};
use crate::session::{Client, ClientInfo, Session, SessionFlags};
use parking_lot::Mutex;
use socket2::{Domain, SockAddr, SockRef, Socket, TcpKeepalive, Type};
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

/// Sockets that are bound but accept no connections yet.
pub(super) struct BoundListeners {
    tcp: Vec<(ListenAddress, Vec<std::net::TcpListener>)>,
    tls: Option<Arc<ServerConfig>>,
    unix: Option<(std::os::unix::net::UnixListener, PathBuf)>,
}

/// A TCP port and the addresses on which the server opens it.
#[derive(Clone, PartialEq, Eq)]
struct ListenAddress {
    port: u16,
    protocol: Protocol,
    bind: Vec<String>,
    backlog: i32,
}

/// What the clients of a port speak.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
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

/// Accepts connections on one port.
struct Listener {
    address: ListenAddress,
    /// Duplicates of the sockets that the tasks own. They allow closing a socket without waiting for its task.
    sockets: Vec<std::net::TcpListener>,
    tasks: Vec<AbortHandle>,
}

/// All TCP ports that accept connections.
struct ActiveListeners {
    listeners: Vec<Listener>,
    acceptor: Arc<Acceptor>,
}

/// Changes and closes the listening TCP sockets. `None` before the server accepts connections, and once it shuts down.
#[derive(Default)]
pub(super) struct ListenerHandle(Mutex<Option<ActiveListeners>>);

impl BoundListeners {
    /// Binds the ports and the Unix socket of `config`.
    ///
    /// # Errors
    /// An address that cannot be bound, or invalid TLS settings. An address with a leading `-` may be missing on this
    /// machine.
    pub(super) fn bind(config: &Config) -> Result<Self, StartError> {
        let refused = |why| StartError::Other(format!("Failed to configure TLS: {why}"));
        let tls = tls_config(config).map_err(refused)?;
        let mut tcp = Vec::new();
        for address in ListenAddress::all(config) {
            let sockets = address.open()?;
            tcp.push((address, sockets));
        }
        let unix = match &config.unixsocket {
            None => None,
            Some(path) => Some((bind_unix(path, config)?, path.clone())),
        };
        if tcp.iter().all(|(_, sockets)| sockets.is_empty()) && unix.is_none() {
            return Err(StartError::Other("Configured to not listen anywhere, exiting.".to_owned()));
        }
        Ok(Self { tcp, tls, unix })
    }

    /// Starts accepting connections and distributes them evenly among the I/O `threads`.
    pub(super) fn serve(self, shared: &Arc<Shared>, threads: &[Handle], handle: &ListenerHandle) -> io::Result<()> {
        let tls = Mutex::new(self.tls);
        let http = Mutex::new(None);
        let refusals = Arc::new(Semaphore::new(REFUSED_AT_ONCE));
        let acceptor =
            Arc::new(Acceptor { shared: Arc::clone(shared), threads: threads.to_vec(), tls, http, refusals });
        let mut listeners = Vec::new();
        // Locked until all sockets accept connections, because the first request may change the port or stop the
        // server.
        let mut active = handle.0.lock();
        for (address, bound) in self.tcp {
            let mut listener = Listener { address, sockets: Vec::new(), tasks: Vec::new() };
            listener.serve(bound, &acceptor)?;
            listeners.push(listener);
        }
        *active = Some(ActiveListeners { listeners, acceptor: Arc::clone(&acceptor) });
        drop(active);
        if let Some((listener, path)) = self.unix {
            listener.set_nonblocking(true)?;
            let _context = acceptor.accepting_thread().enter();
            let listener = UnixListener::from_std(listener)?;
            tracing::info!("The server is now ready to accept connections at {}", path.display());
            tokio::spawn(ListeningSocket::Unix(listener, path).serve(Arc::clone(&acceptor)));
        }
        Ok(())
    }
}

/// `None` without a TLS port.
fn tls_config(config: &Config) -> Result<Option<Arc<ServerConfig>>, String> {
    if config.tls.port == 0 { Ok(None) } else { server_config(&config.tls).map(Some) }
}

impl ListenAddress {
    /// One port for each protocol. Each may be 0, which means none.
    fn all(config: &Config) -> [Self; 5] {
        // A client uses TLS either for both or for none: the Sentinel port, and the port to which it leads.
        let sentinel = Protocol::Sentinel { is_tls: config.port == 0 };
        let of =
            |port, protocol, bind: &[String]| Self { port, protocol, bind: bind.to_vec(), backlog: config.tcp_backlog };
        [
            of(config.port, Protocol::Plain, &config.bind),
            of(config.tls.port, Protocol::Tls, &config.bind),
            of(config.http_port, Protocol::Http, &config.http_bind),
            of(config.cluster_port(), Protocol::Cluster, &config.bind),
            of(config.sentinel_port(), sentinel, &config.bind),
        ]
    }

    fn open(&self) -> Result<Vec<std::net::TcpListener>, StartError> {
        let mut tcp = Vec::new();
        if self.port == 0 {
            return Ok(tcp);
        }
        for bind in &self.bind {
            match bind_tcp(bind.trim_start_matches('-'), self.port, self.backlog) {
                Ok(listener) => tcp.push(listener),
                Err(error) if bind.starts_with('-') && is_absent(&error) => {}
                Err(error) => return Err(StartError::bind(bind, self.port, &error)),
            }
        }
        if tcp.is_empty() && !self.bind.is_empty() {
            let kind = match self.protocol {
                Protocol::Plain => "TCP",
                Protocol::Tls => "TLS",
                Protocol::Http => "HTTP",
                Protocol::Cluster => "cluster",
                Protocol::Sentinel { .. } => "Sentinel",
            };
            return Err(StartError::Other(format!("Failed listening on port {} ({kind}), aborting.", self.port)));
        }
        Ok(tcp)
    }
}

impl Listener {
    fn serve(&mut self, listeners: Vec<std::net::TcpListener>, acceptor: &Arc<Acceptor>) -> io::Result<()> {
        let protocol = self.address.protocol;
        if protocol == Protocol::Http && !listeners.is_empty() {
            acceptor.start_http()?;
        }
        for listener in listeners {
            listener.set_nonblocking(true)?;
            self.sockets.push(listener.try_clone()?);
            let task_acceptor = Arc::clone(acceptor);
            let thread = match (&acceptor.shared.cluster, protocol) {
                (Some(cluster), Protocol::Cluster) => cluster.runtime(),
                (Some(cluster), Protocol::Sentinel { .. }) => cluster.sentinel_runtime(),
                _ => acceptor.accepting_thread(),
            };
            let task = thread.spawn(async move {
                match TcpListener::from_std(listener) {
                    Ok(listener) => ListeningSocket::Tcp(listener, protocol).serve(task_acceptor).await,
                    Err(error) => tracing::warn!("Cannot accept connections: {error}"),
                }
            });
            self.tasks.push(task.abort_handle());
        }
        Ok(())
    }

    fn close(&mut self) {
        self.tasks.drain(..).for_each(|task| task.abort());
        for socket in self.sockets.drain(..) {
            // The aborted task may keep its duplicate open a little longer, and must accept nothing more.
            let _ = SockRef::from(&socket).shutdown(std::net::Shutdown::Both);
        }
    }

    /// Listens on `address` instead. After an error the old address is open again.
    fn move_to(&mut self, address: ListenAddress, acceptor: &Arc<Acceptor>) -> Result<(), String> {
        if address == self.address {
            return Ok(());
        }
        // A new port is opened before the old one is closed. On the same port, old and new addresses may overlap.
        let new_port = address.port != self.address.port;
        let opened_early = if new_port { Some(address.open().map_err(|error| error.to_string())?) } else { None };
        self.close();
        let opened = opened_early.map_or_else(|| address.open(), Ok);
        match opened {
            Ok(listeners) => {
                self.address = address;
                self.serve(listeners, acceptor).map_err(|error| error.to_string())
            }
            Err(error) => {
                let old = self.address.open().map_err(|error| error.to_string())?;
                self.serve(old, acceptor).map_err(|error| error.to_string())?;
                Err(error.to_string())
            }
        }
    }
}

impl ActiveListeners {
    /// Changes the address of all listeners. After an error none has changed.
    fn move_to(&mut self, addresses: [ListenAddress; 5]) -> Result<(), String> {
        let before: Vec<ListenAddress> = self.listeners.iter().map(|listener| listener.address.clone()).collect();
        for (at, address) in addresses.into_iter().enumerate() {
            if let Err(reason) = self.listeners[at].move_to(address, &self.acceptor) {
                for (listener, address) in self.listeners.iter_mut().zip(before) {
                    listener.move_to(address, &self.acceptor)?;
                }
                return Err(reason);
            }
        }
        Ok(())
    }
}

impl ListenerHandle {
    /// Changes the TCP ports and addresses to those of `config`. With `renew_tls` it reads the certificates again.
    /// After an error nothing has changed.
    pub(super) fn listen(&self, config: &Config, renew_tls: bool) -> Result<(), ListenError> {
        let mut active = self.0.lock();
        let active = active.as_mut().ok_or(ListenError::Address)?;
        let renewed = renew_tls.then(|| Ok((tls_config(config)?, PeerTls::new(config)?))).transpose();
        let renewed = renewed.map_err(|reason: String| {
            tracing::warn!("{reason}");
            ListenError::Tls
        })?;
        let (tls, peer_tls) = renewed.unzip();
        // Replaced first, because connections may arrive as soon as the port is open.
        let old_tls = tls.map(|tls| std::mem::replace(&mut *active.acceptor.tls.lock(), tls));
        active.move_to(ListenAddress::all(config)).map_err(|reason| {
            tracing::warn!("Cannot change the listening addresses: {reason}");
            if let Some(old) = old_tls {
                *active.acceptor.tls.lock() = old;
            }
            ListenError::Address
        })?;
        if let (Some(cluster), Some(tls)) = (&active.acceptor.shared.cluster, peer_tls) {
            cluster.set_tls(tls);
        }
        Ok(())
    }

    /// Stops accepting TCP connections.
    pub(super) fn close(&self) {
        if let Some(mut active) = self.0.lock().take() {
            active.listeners.iter_mut().for_each(Listener::close);
        }
    }
}

/// Whether the error means that this machine does not have the address. A leading `-` allows that (Redis 7.0).
fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(code) if [nix::libc::EADDRNOTAVAIL, nix::libc::EAFNOSUPPORT, nix::libc::EPROTONOSUPPORT].contains(&code)
    )
}

fn bind_tcp(bind: &str, port: u16, backlog: i32) -> io::Result<std::net::TcpListener> {
    let address = match bind {
        "*" => SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port),
        "::*" => SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port),
        name => (name, port)
            .to_socket_addrs()?
            .next()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "Name or service not known"))?,
    };
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(socket2::Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&SockAddr::from(address))?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

fn bind_unix(path: &Path, config: &Config) -> Result<std::os::unix::net::UnixListener, StartError> {
    // A killed server leaves its socket file, and binding would fail. Redis removes the file too.
    let _ = std::fs::remove_file(path);
    let fail =
        |error: io::Error| StartError::Other(format!("Failed opening Unix socket: bind: {}: {error}", path.display()));
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(fail)?;
    socket.bind(&SockAddr::unix(path).map_err(fail)?).map_err(fail)?;
    if config.unixsocketperm != 0 {
        // Before clients can connect (CVE-2023-45145).
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(config.unixsocketperm)).map_err(fail)?;
    }
    socket.listen(config.tcp_backlog).map_err(fail)?;
    Ok(socket.into())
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
    tls: Mutex<Option<Arc<ServerConfig>>>,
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
const ACCEPTED_PER_ROUND: usize = 16;

enum ListeningSocket {
    Tcp(TcpListener, Protocol),
    Unix(UnixListener, PathBuf),
}

impl ListeningSocket {
    async fn serve(self, acceptor: Arc<Acceptor>) {
        loop {
            for _ in 0..ACCEPTED_PER_ROUND {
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
            tokio::task::yield_now().await;
        }
    }
}

/// The process may have no file descriptors left. Without a pause the task would use a whole core until one is free.
async fn pause_after(error: &io::Error) {
    tracing::warn!(limited = true, "Error accepting a connection: {error}");
    tokio::time::sleep(Duration::from_millis(50)).await;
}

impl Acceptor {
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
                // If this fails, the client only sees a closed connection. With TLS it would need a handshake first.
                let _ = stream.try_write(MAXCLIENTS_REACHED);
            }
            return;
        };
        if self.is_protected_from(peer) {
            self.count_refusal(&peer, "protected-mode is on, and the default user has no password");
            return match tls {
                None => drop(stream.try_write(PROTECTED_MODE)),
                Some(tls) => self.refuse_after_handshake(permit, stream, tls),
            };
        }
        if let Err(error) = set_tcp_options(&stream, atomics.tcp_keepalive_s.load(Ordering::Relaxed)) {
            tracing::debug!("Cannot set options of a socket: {error}");
        }
        let laddr = stream.local_addr().map_or(String::new(), |addr| addr.to_string());
        let info = ClientInfo { addr: peer.to_string(), laddr, fd: stream.as_raw_fd(), ..ClientInfo::default() };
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

    fn start_http(&self) -> io::Result<()> {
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
        let info =
            ClientInfo { addr: peer.to_string(), name: b"http".to_vec(), fd: far.as_raw_fd(), ..ClientInfo::default() };
        let permit = self.shared.acquire_extra_permit();
        self.serve(NewClient { permit, info, flags: SessionFlags::empty(), socket: NewSocket::Unix(far) });
        UnixStream::from_std(near)
    }

    /// Calls `run` with the engine. Returns false without calling it while a slow script holds the engine.
    pub(super) fn with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.shared.with_engine(run)
    }

    fn accept_unix(self: &Arc<Self>, stream: UnixStream, path: &Path) {
        let Some(permit) = self.shared.acquire_permit() else {
            self.count_refusal(&path.display(), "maxclients is reached");
            return drop(stream.try_write(MAXCLIENTS_REACHED));
        };
        let addr = format!("{}:0", path.display());
        let info = ClientInfo { addr: addr.clone(), laddr: addr, fd: stream.as_raw_fd(), ..ClientInfo::default() };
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
            _ => self.start(client),
        }
    }

    /// The thread that accepts clients. I/O threads may wait for the engine, which takes seconds while a node of a
    /// cluster loads the data of the leader.
    fn accepting_thread(&self) -> &Handle {
        self.shared.cluster.as_ref().map_or(&self.threads[0], |cluster| cluster.forwarding_runtime())
    }

    /// Gives the connection to its I/O thread, which opens the socket.
    pub(super) fn start(&self, client: NewClient) {
        let NewClient { permit, info, flags, socket } = client;
        tracing::debug!("Accepted {}", info.addr);
        let id = self.shared.next_id();
        let thread = (id as usize - 1) % self.threads.len();
        let session = Session::new(id, thread, self.shared.clock.now(), info);
        session.set_flags(flags);
        let client = Client::new(Arc::clone(&session), !self.shared.atomics.auth_required.load(Ordering::Relaxed));
        let shared = Arc::clone(&self.shared);
        self.threads[thread].spawn(async move {
            // Opened here, so that tokio registers the socket with the reactor of this thread.
            let (reader, writer) = match socket.open() {
                Ok(halves) => halves,
                Err(error) => return tracing::debug!("Lost a connection: {error}"),
            };
            let link = Arc::new(Link::new(session, writer, permit));
            shared.add(&link);
            shared.atomics.connections_received.fetch_add(1, Ordering::Relaxed);
            let connection = Connection::new(Arc::clone(&shared), link, reader, client);
            event_loop::register(&shared, connection);
        });
    }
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
