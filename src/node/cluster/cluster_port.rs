//! The cluster port: accepts connections from other nodes only.
//!
//! A stranger costs one task, one socket and a few hundred bytes for at most two seconds. When too many strangers
//! connect, this node ends some of their handshakes, but none from an address from which a node has connected before.

use super::PeerStream;
use super::connecting::is_own;
use super::peers::{read_messages, write_frame};
use super::processes::Process;
use super::{Cluster, ConnectionKind, forwarding, operations};
use crate::base::limits::{PEER_HANDSHAKE_TIMEOUT, PEER_HANDSHAKES_MAX};
use crate::config::Config;
use crate::node::net::dispatcher::Dispatcher;
use crate::node::net::resolver::resolve;
use crate::node::net::tls::pace;
use crate::storage::journal::NodeId;
use parking_lot::Mutex;
use rand::TryRng;
use rand::rngs::SysRng;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::select;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// The pause between the starts of TLS handshakes of strangers. Each takes a millisecond or more, and the
/// handshakes of nodes must not wait.
const STRANGER_PAUSE: Duration = Duration::from_millis(10);

/// The handshakes under way.
#[derive(Default)]
pub(super) struct Handshakes {
    with_nodes: Mutex<Vec<AbortHandle>>,
    with_strangers: Mutex<Vec<AbortHandle>>,
    /// Held by the task that does the next TLS handshake with a stranger.
    next_stranger: tokio::sync::Mutex<()>,
}

/// The addresses from which nodes connect. In a cluster without a secret, no other one may.
#[derive(Default)]
pub(super) struct KnownAddresses(Mutex<Vec<IpAddr>>);

impl Handshakes {
    fn add(&self, handshake: AbortHandle, is_node: bool) {
        let mut handshakes = if is_node { self.with_nodes.lock() } else { self.with_strangers.lock() };
        handshakes.retain(|handshake| !handshake.is_finished());
        if handshakes.len() >= PEER_HANDSHAKES_MAX {
            // Not the oldest one: a node that comes from a new address would never get through.
            let random = SysRng.try_next_u64().unwrap_or_default() as usize;
            handshakes.swap_remove(random % PEER_HANDSHAKES_MAX).abort();
        }
        handshakes.push(handshake);
    }
}

impl KnownAddresses {
    fn contains(&self, ip: IpAddr) -> bool {
        self.0.lock().contains(&ip)
    }

    fn add(&self, ip: IpAddr) {
        let mut known = self.0.lock();
        if !known.contains(&ip) {
            known.push(ip);
        }
    }
}

/// Warns of the settings that let more programs connect than a cluster needs.
pub(super) fn warn_of_weak_checks(config: &Config) {
    const OPEN: &str = "any process that runs at an address in `cluster-nodes` can join the cluster";
    match &config.cluster_secrets()[..] {
        [own, ..] if own.is_empty() => tracing::warn!("`masterauth` is not set: {OPEN}"),
        [_, other] if other.is_empty() => tracing::warn!("`masterauth-alternate` is nopass: {OPEN}"),
        [_, _] => tracing::warn!("This node accepts two secrets. Remove `masterauth-alternate` after the change"),
        _ => {}
    }
    if config.is_cluster_tls_optional() {
        tracing::warn!("This node accepts nodes without TLS. Remove `tls-cluster-optional` after the change");
    }
}

impl Cluster {
    /// Serves a new connection on the cluster port, if another node has opened it.
    pub(crate) fn accept(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr, dispatcher: Arc<Dispatcher>) {
        let cluster = Arc::clone(self);
        let ip = peer.ip().to_canonical();
        let is_node = self.network.known_addresses.contains(ip);
        // The thread of the cluster still polls the socket, so other handshakes cannot delay its messages.
        let handshake = self.threads.handshakes.spawn(async move {
            let admitted = timeout(PEER_HANDSHAKE_TIMEOUT, cluster.admit(stream, ip, is_node)).await;
            match admitted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok((stream, process, purpose)) => {
                    cluster.network.known_addresses.add(ip);
                    let runtime = cluster.threads.cluster.clone();
                    // A task of its own, because this one may be given up.
                    runtime.spawn(async move { cluster.serve(stream, ip, process, purpose, &dispatcher).await });
                }
                // Each node asks all addresses, its own one too.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !is_own(&error) => {
                    tracing::warn!(limited = true, "Refused a connection from {peer} to the cluster port: {error}");
                }
                Err(error) => tracing::debug!("A handshake on the cluster port failed (addr={peer}): {error}"),
            }
        });
        self.network.handshakes.add(handshake.abort_handle(), is_node);
    }

    async fn admit(
        &self,
        stream: TcpStream,
        ip: IpAddr,
        is_node: bool,
    ) -> io::Result<(PeerStream, Process, ConnectionKind)> {
        if self.network.secrets.iter().any(Vec::is_empty) && !self.lists(ip).await {
            let why = "no node has its address. If a node has moved to that address, run `holdfast members add` with \
                its new address. This is not needed if all nodes have the same `masterauth`";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        let identity = self.identity();
        if identity.tls.is_none() || is_node {
            return PeerStream::accept(identity, stream).await;
        }
        let guard = self.network.handshakes.next_stranger.lock().await;
        sleep(STRANGER_PAUSE).await;
        drop(guard);
        pace(PeerStream::accept(identity, stream)).await
    }

    /// Notes that `node` will probably connect from the address where this node reaches it. After a start, its
    /// handshakes would otherwise compete with those of strangers.
    pub(super) fn expect_connection(self: &Arc<Self>, node: NodeId) {
        if let Some(address) = self.address(node) {
            let cluster = Arc::clone(self);
            // A task of its own, because the lookup can take seconds.
            self.threads.cluster.spawn(async move {
                resolve(&address.host).await.into_iter().for_each(|ip| cluster.network.known_addresses.add(ip));
            });
        }
    }

    /// Whether a node has this address.
    async fn lists(&self, ip: IpAddr) -> bool {
        if self.network.known_addresses.contains(ip) {
            return true;
        }
        // All at once, because the lookup for a machine that is off can take seconds.
        let hosts =
            self.formation.listed.iter().cloned().chain(self.known_nodes().into_values()).map(|address| address.host);
        let mut lookups: JoinSet<_> = hosts.map(|host| async move { resolve(&host).await }).collect();
        let mut found = Vec::new();
        while let Some(addresses) = lookups.join_next().await {
            found.extend(addresses.into_iter().flatten());
            if found.contains(&ip) {
                return true;
            }
        }
        *self.network.known_addresses.0.lock() = found;
        false
    }

    /// Serves an authenticated connection of `process`, which comes from `ip`.
    async fn serve(
        self: &Arc<Self>,
        mut stream: PeerStream,
        ip: IpAddr,
        process: Process,
        purpose: ConnectionKind,
        dispatcher: &Arc<Dispatcher>,
    ) {
        let node = process.node;
        if let Err(error) = self.refuse_copy(&mut stream, process, &ip.to_string(), &purpose).await {
            return tracing::debug!("Closed a connection from {ip} for node {}: {error}", self.name(node));
        }
        let ended = match purpose {
            ConnectionKind::Messages => {
                let (sender, statement) = oneshot::channel();
                // Without the address of the other node, this one could not answer its messages.
                let follow_address = async {
                    self.find_address(node).await;
                    if let Ok(statement) = statement.await {
                        self.follow_address(&statement, ip).await;
                    }
                    self.keep_address(node).await
                };
                let ended = select! {
                    ended = read_messages(self, node, stream, sender) => ended,
                    ended = follow_address => ended,
                    () = self.processes.wait_until_replaced(process) => Ok(()),
                };
                self.suspect(node).await;
                ended
            }
            ConnectionKind::Bootstrap => {
                let written = write_frame(&mut stream, self.answer().as_bytes()).await;
                written.and(stream.shutdown().await)
            }
            ConnectionKind::Client(_) | ConnectionKind::Resume(_) => Err(io::ErrorKind::InvalidData.into()),
            ConnectionKind::Channels => self.accept_channels(stream, node, Arc::clone(dispatcher)).await,
            ConnectionKind::Announcement => self.accept_announcement(stream, node, &dispatcher.shared).await,
            ConnectionKind::Probe => stream.shutdown().await,
            ConnectionKind::Reports => self.send_reports(stream).await,
            ConnectionKind::Save => self.run_save(stream, &dispatcher.shared).await,
            ConnectionKind::Operation => self.run_operation(stream, dispatcher).await,
        };
        if let Err(error) = ended {
            tracing::debug!("Lost a connection from node {}: {error}", self.name(node));
        }
    }

    /// Runs the operation that another node passes on. Closes the connection if this node does not lead.
    async fn run_operation(self: &Arc<Self>, mut stream: PeerStream, dispatcher: &Dispatcher) -> io::Result<()> {
        if !forwarding::confirm_serving(&mut stream, self).await? {
            return Ok(());
        }
        stream.flush().await?;
        operations::accept(stream, self, &dispatcher.shared).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test]
    async fn strangers_end_only_handshakes_of_strangers() {
        let handshakes = Handshakes::default();
        let node = tokio::spawn(pending::<()>());
        let strangers: Vec<_> = (0..1000).map(|_| tokio::spawn(pending::<()>())).collect();
        handshakes.add(node.abort_handle(), true);
        strangers.iter().for_each(|stranger| handshakes.add(stranger.abort_handle(), false));
        while strangers.iter().filter(|stranger| !stranger.is_finished()).count() > PEER_HANDSHAKES_MAX {
            tokio::task::yield_now().await;
        }
        assert!(!node.is_finished());
    }
}
