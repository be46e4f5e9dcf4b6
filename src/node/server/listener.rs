//! Listening sockets. They are bound before anything else starts, so that a server whose port is in use ends with one
//! clear error.

use super::acceptor::{Acceptor, ClosableListener, ListeningSocket, Protocol};
use super::certificate_expiry;
use super::early_clients::EarlyClients;
use super::process::StartError;
use crate::config::Config;
use crate::execution::engine::ListenError;
use crate::node::cluster::Cluster;
use crate::node::net::SharedServer;
use crate::node::net::tls::{PeerTls, PortTls, expiry_s};
use parking_lot::Mutex;
use socket2::{Domain, SockAddr, SockRef, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::net::UnixListener;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// Sockets that are bound while the server loads its data.
pub(super) struct BoundListeners {
    tcp: Vec<(ListenAddress, Vec<std::net::TcpListener>)>,
    tls: Option<PortTls>,
    certificate_expiry_s: Option<i64>,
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

/// Accepts connections on one port.
struct Listener {
    address: ListenAddress,
    sockets: Vec<ClosableListener>,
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
        let tls = load_tls(config)?;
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
        Ok(Self { tcp, tls, certificate_expiry_s: expiry_s(config), unix })
    }

    /// Accepts clients on another thread until [`BoundListeners::serve`] is called.
    pub(super) fn accept_early_clients(&self, config: &Config) -> io::Result<EarlyClients> {
        let listeners = (self.tcp.iter())
            .filter(|(address, _)| matches!(address.protocol, Protocol::Plain | Protocol::Tls))
            .flat_map(|(address, sockets)| sockets.iter().map(|socket| (SockRef::from(socket), address.protocol)))
            .chain(self.unix.iter().map(|(socket, _)| (SockRef::from(socket), Protocol::Plain)))
            .map(|(socket, protocol)| Ok((socket.try_clone()?, protocol)));
        EarlyClients::accept(listeners.collect::<io::Result<_>>()?, config.maxclients as usize)
    }

    /// Starts accepting connections and distributes them evenly among the I/O `threads`. No request may run on the
    /// engine meanwhile, because it could change the port or stop the server. And after its reply, the next
    /// connection of its client could count as one that has waited for the start.
    pub(super) fn serve(
        self,
        early_clients: EarlyClients,
        shared: &Arc<SharedServer>,
        cluster: Option<Arc<Cluster>>,
        threads: &[Handle],
        handle: &ListenerHandle,
    ) -> io::Result<()> {
        certificate_expiry::note_loaded(shared, self.certificate_expiry_s);
        let acceptor = Acceptor::new(shared, cluster, threads, self.tls);
        early_clients.finish()?.into_iter().try_for_each(|client| acceptor.accept_early(client))?;
        let mut listeners = Vec::new();
        for (address, bound) in self.tcp {
            let mut listener = Listener { address, sockets: Vec::new(), tasks: Vec::new() };
            listener.serve(bound, &acceptor)?;
            listeners.push(listener);
        }
        *handle.0.lock() = Some(ActiveListeners { listeners, acceptor: Arc::clone(&acceptor) });
        if let Some((listener, path)) = self.unix {
            let _context = acceptor.accepting_thread().enter();
            let listener = UnixListener::from_std(listener)?;
            tracing::info!("The server is now ready to accept connections at {}", path.display());
            tokio::spawn(ListeningSocket::Unix(listener, path).serve(Arc::clone(&acceptor)));
        }
        Ok(())
    }
}

/// [`tls_config`] for a start.
pub(super) fn load_tls(config: &Config) -> Result<Option<PortTls>, StartError> {
    tls_config(config).map_err(|why| StartError::Other(format!("Failed to configure TLS: {why}")))
}

/// `None` without a TLS port.
fn tls_config(config: &Config) -> Result<Option<PortTls>, String> {
    if config.tls.port == 0 { Ok(None) } else { PortTls::new(&config.tls).map(Some) }
}

impl ListenAddress {
    /// One port for each protocol. Each may be 0, which means none.
    fn all(config: &Config) -> [Self; 5] {
        let sentinel = Protocol::Sentinel { is_tls: config.sentinel_uses_tls() };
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
            match bind_word(bind, &self.bind, self.port, self.backlog) {
                Ok(listeners) => tcp.extend(listeners),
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
            let thread = match (&acceptor.cluster, protocol) {
                (Some(cluster), Protocol::Cluster) => cluster.runtime(),
                (Some(cluster), Protocol::Sentinel { .. }) => cluster.sentinel_runtime(),
                _ => acceptor.accepting_thread(),
            };
            let socket = ClosableListener::new(listener, thread)?;
            self.sockets.push(socket.clone());
            let task = thread.spawn(ListeningSocket::Tcp(socket, protocol).serve(Arc::clone(acceptor)));
            self.tasks.push(task.abort_handle());
        }
        Ok(())
    }

    /// Listens again after [`Listener::close`].
    fn open(&mut self, acceptor: &Arc<Acceptor>) -> Result<(), String> {
        let sockets = self.address.open().map_err(|error| error.to_string())?;
        self.serve(sockets, acceptor).map_err(|error| error.to_string())
    }

    fn close(&mut self) {
        self.tasks.drain(..).for_each(|task| task.abort());
        self.sockets.drain(..).for_each(|socket| socket.close());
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
                self.open(acceptor)?;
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
        if let (Some(cluster), Some(tls)) = (&active.acceptor.cluster, peer_tls) {
            cluster.set_tls(tls);
        }
        if renew_tls {
            certificate_expiry::note_loaded(&active.acceptor.shared, expiry_s(config));
        }
        Ok(())
    }

    /// Closes the ports for clients and turns `/readyz` to 503, or undoes that.
    pub(super) fn set_stopping(&self, is_stopping: bool) {
        let Some(ActiveListeners { listeners, acceptor }) = &mut *self.0.lock() else { return };
        acceptor.shared.stopping.store(is_stopping, Ordering::Relaxed);
        for listener in
            listeners.iter_mut().filter(|it| !matches!(it.address.protocol, Protocol::Http | Protocol::Cluster))
        {
            listener.close();
            if !is_stopping && let Err(error) = listener.open(acceptor) {
                tracing::error!("Cannot accept clients again: {error}");
            }
        }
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

/// The addresses for one word of `bind`: first the one that the system prefers, because other nodes connect there. If
/// that is IPv6, the first IPv4 address of the name follows, because Redis binds that.
fn resolve_bind(bind: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = match bind {
        "*" => vec![SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)],
        "::*" => vec![SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port)],
        name => (name, port).to_socket_addrs()?.collect(),
    };
    let preferred =
        *found.first().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "Name or service not known"))?;
    let ipv4 = found.into_iter().find(SocketAddr::is_ipv4).filter(|_| preferred.is_ipv6());
    Ok([preferred].into_iter().chain(ipv4).collect())
}

/// Binds those of the addresses of one word that this machine has. Fails if it has none. It leaves out a second address
/// if another word of `all_words` covers that, as in `bind localhost 127.0.0.1`.
fn bind_word(word: &str, all_words: &[String], port: u16, backlog: i32) -> io::Result<Vec<std::net::TcpListener>> {
    let resolve = |word: &str| resolve_bind(word.trim_start_matches('-'), port);
    let mut addresses = resolve(word)?;
    if let [_, second] = addresses[..] {
        let mut firsts = all_words.iter().filter_map(|other| Some(resolve(other).ok()?[0]));
        if firsts.any(|first| first == second || first.ip() == Ipv4Addr::UNSPECIFIED) {
            addresses.pop();
        }
    }

    let results = addresses.into_iter().map(|address| bind_tcp(address, backlog));
    let (absent, present): (Vec<_>, Vec<_>) = results.partition(|result| result.as_ref().is_err_and(is_absent));
    let decisive = if present.is_empty() { absent } else { present };
    decisive.into_iter().collect()
}

fn bind_tcp(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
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
