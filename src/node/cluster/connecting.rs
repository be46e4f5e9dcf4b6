//! Opens and accepts connections between nodes, and runs the handshake of `authentication.rs` on them.

use super::authentication::{Greeting, Greetings, MESSAGE_BYTES_MAX, Nonce, Refusal};
use super::processes::Process;
use super::{Cluster, ClusterId, ConnectionKind};
use crate::base::limits::PEER_HANDSHAKE_TIMEOUT;
use crate::base::platform::sockets::close_after_silence;
use crate::config::NodeAddress;
use crate::execution::planned_failover::timeline::duration;
use crate::execution::planned_failover::timeouts::{PROBE_PAUSE_MS, Timeouts};
use crate::node::net::peer_stream::{PeerStream, Transport};
use crate::node::net::resolver::socket_addresses;
use crate::node::net::tls::PeerTls;
use crate::storage::journal::NodeId;
use crate::storage::replication::LevelSupport;
use rand::TryRng;
use rand::rngs::SysRng;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// What a node says of itself in a handshake.
pub(super) struct Identity<'a> {
    pub(super) node: &'a Cluster,
    pub(super) cluster: ClusterId,
    /// `None` if no connection uses TLS.
    pub(super) tls: Option<PeerTls>,
}

impl Identity<'_> {
    fn greeting(&self) -> io::Result<Greeting> {
        let mut nonce = Nonce::default();
        SysRng.try_fill_bytes(&mut nonce).map_err(|_| io::ErrorKind::Other)?;
        Ok(Greeting::new(self.node.node, self.cluster, self.node.levels.own, self.node.processes.own, nonce))
    }
}

impl Cluster {
    /// Like [`PeerStream::connect`], unless this node avoids the address (`relocation.rs`).
    pub(super) async fn dial(
        &self,
        address: &NodeAddress,
        expected: Option<NodeId>,
        purpose: &ConnectionKind,
    ) -> io::Result<(PeerStream, Process)> {
        if self.network.avoided.contains(address) {
            return Err(io::Error::other(
                "this node has moved, and its `cluster-nodes` lacks that address. Unless this node is a copy, add the \
                 current address of that member, and restart this node",
            ));
        }
        PeerStream::connect(self.identity(), address, expected, purpose).await
    }
}

impl PeerStream {
    /// Connects to `address`, where node `expected` must answer if it is given. Returns its process, too.
    pub(super) async fn connect(
        own: Identity<'_>,
        address: &NodeAddress,
        expected: Option<NodeId>,
        purpose: &ConnectionKind,
    ) -> io::Result<(Self, Process)> {
        let opened = timeout(PEER_HANDSHAKE_TIMEOUT, async {
            let socket = TcpStream::connect(&*socket_addresses(&address.host, address.cluster_port).await?).await?;
            set_options(&socket, own.node.timeouts)?;
            let transport = match &own.tls {
                Some(tls) if tls.connects => Transport::Tls(Box::new(tls.connect(socket).await?)),
                _ => Transport::Tcp(socket),
            };
            let mut stream = Self { transport, peer_support: LevelSupport::default() };
            let greeting = own.greeting()?;
            send(&mut stream, &greeting.encode()).await?;
            let received = receive(&mut stream).await?;
            let mut greetings = Greetings::of_client(greeting, &received, expected).map_err(refused)?;
            greetings.server.check_level(own.node.levels.current()).map_err(refused)?;
            greetings.session_key = stream.session_key()?;
            let (message, proof) = greetings.prove(&own.node.network.secrets[0], purpose).map_err(refused)?;
            send(&mut stream, &message).await?;
            proof.check(&receive(&mut stream).await?).map_err(refused)?;
            Ok((stream.authenticated(greetings.server.support()), Process::of(&greetings.server)))
        });
        opened.await.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "it does not answer")))
    }

    /// Does the server's part of the handshake. Returns the other process, too.
    pub(super) async fn accept(own: Identity<'_>, socket: TcpStream) -> io::Result<(Self, Process, ConnectionKind)> {
        set_options(&socket, own.node.timeouts)?;
        let transport = match &own.tls {
            Some(tls) if tls.applies_to(&socket).await? => Transport::Tls(Box::new(tls.accept(socket).await?)),
            _ => Transport::Tcp(socket),
        };
        let mut stream = Self { transport, peer_support: LevelSupport::default() };
        let greeting = own.greeting()?;
        let received = receive(&mut stream).await?;
        let greetings = Greetings::of_server(greeting.clone(), &received);
        let greetings = greetings.and_then(|both| both.client.check_level(own.node.levels.current()).map(|()| both));
        let answer = match greetings {
            Err(Refusal::TooOld { level, .. }) => Greeting::of_later_version(level),
            _ => greeting.encode(),
        };
        send(&mut stream, &answer).await?;
        let mut greetings = greetings.map_err(refused)?;
        greetings.session_key = stream.session_key()?;
        let message = receive(&mut stream).await?;
        let mut outcomes = own.node.network.secrets.iter().map(|secret| greetings.accept(secret, &message));
        match outcomes.find(|outcome| *outcome != Err(Refusal::Secret)).unwrap_or(Err(Refusal::Secret)) {
            Ok((purpose, proof)) => {
                send(&mut stream, &proof).await?;
                Ok((stream.authenticated(greetings.client.support()), Process::of(&greetings.client), purpose))
            }
            Err(why) => {
                // An empty proof tells the client that its own one was wrong.
                send(&mut stream, &[]).await?;
                Err(refused(why))
            }
        }
    }
}

fn refused(why: Refusal) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

/// Whether a connection failed because both sides are this node.
pub(super) fn is_own(error: &io::Error) -> bool {
    error.get_ref().and_then(|why| why.downcast_ref()) == Some(&Refusal::Own)
}

fn set_options(stream: &TcpStream, timeouts: Timeouts) -> io::Result<()> {
    stream.set_nodelay(true)?;
    close_after_silence(stream, duration(PROBE_PAUSE_MS), duration(timeouts.socket_silence_ms()))
}

/// Sends a message of the handshake.
async fn send(stream: &mut PeerStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).ok().filter(|length| usize::from(*length) <= MESSAGE_BYTES_MAX);
    let length = length.ok_or(io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&length.to_le_bytes(), message].concat()).await?;
    stream.flush().await
}

/// Receives a message of the handshake.
async fn receive(stream: &mut PeerStream) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16_le().await?);
    if length > MESSAGE_BYTES_MAX {
        return Err(refused(Refusal::Stranger));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message)
}
