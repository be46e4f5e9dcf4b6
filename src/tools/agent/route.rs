//! [`Route`]: how the agent reaches one node. All links and questions to it are channels of one connection, which the
//! probe of that node opens ahead of time. So a failover needs no handshake.

use super::Agent;
use super::shared::SharedConnection;
use crate::agent_protocol::control::{CHANNELS, CHANNELS_ACCEPTED};
use crate::agent_protocol::frame::Received;
use crate::agent_protocol::routing::NodeKey;
use crate::node::net::endpoint::{Socket, Stream, reset_on_close};
use crate::node::net::multiplexer::{Multiplexer, Peer, limit_kernel_queue};
use crate::node::net::stream::{close_after_silence, has_left};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Weak};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(super) const CLOSED: &str = "it has closed the connection";
pub(super) const NO_SERVER: &str = "it is not a holdfast server, and the agent works with no other";

#[derive(Clone, PartialEq)]
pub(super) struct Route {
    pub(super) node: NodeKey,
    pub(super) socket: Socket,
    /// The address of its host that has answered, so that a link needs no lookup. `None` for a Unix socket.
    pub(super) address: Option<SocketAddr>,
    /// `None` if the node has refused channels, because shared sockets use half of its `maxclients`. Then each link has
    /// its own socket.
    pub(super) shared: Option<Arc<SharedConnection>>,
}

/// A new connection to a node.
pub(super) struct NodeSocket {
    pub(super) stream: Box<dyn Stream>,
    /// A second descriptor of its TCP socket, for [`SharedConnection`].
    tcp: Option<Arc<OwnedFd>>,
}

impl Agent {
    /// Opens a channel if the route has them, and otherwise a socket.
    pub(super) async fn connect(&self, route: &Route) -> io::Result<Box<dyn Stream>> {
        match &route.shared {
            Some(shared) => Ok(Box::new(shared.open().ok_or_else(|| io::Error::other(CLOSED))?)),
            // Boxed, so that a client that waits for a channel does not keep the memory for a handshake.
            None => Ok(Box::pin(self.open_socket(route)).await?.stream),
        }
    }

    pub(super) async fn open_socket(&self, route: &Route) -> io::Result<NodeSocket> {
        let tls = self.connector.lock().clone();
        let Some(address) = route.address else {
            return Ok(NodeSocket { stream: route.socket.connect(tls.as_ref()).await?, tcp: None });
        };

        let stream = TcpStream::connect(address).await?;
        close_after_silence(&stream, self.options.connection_timeout)?;
        limit_kernel_queue(&stream);
        reset_on_close(&stream)?;

        let tcp = Some(Arc::new(stream.as_fd().try_clone_to_owned()?));
        Ok(NodeSocket { stream: route.socket.open(stream, tls.as_ref()).await?, tcp })
    }

    /// Makes a socket the shared connection of `route`, after [`ask_for_channels`].
    pub(super) fn share(self: &Arc<Self>, route: &mut Route, NodeSocket { stream, tcp }: NodeSocket) {
        let (multiplexer, task) = Multiplexer::new(Peer::Server, stream, drop);
        let shared = SharedConnection::new(multiplexer, tcp.as_ref().map_or_else(Weak::new, Arc::downgrade));
        let (agent, unshared) = (Arc::clone(self), route.clone());
        route.shared = Some(Arc::new(shared));
        tokio::spawn(async move {
            let ended = task.await;
            drop(tcp);

            // The probe reports a node that has ended.
            if let Err(error) = ended
                && !has_left(&error)
            {
                agent.note_link_failure(&unshared, &error);
            }
            if agent.nodes.best().is_some_and(|best| best.node == unshared.node) {
                agent.nodes.leader_lost.notify_waiters();
            }
        });
    }
}

/// Returns the error of the node if it refuses.
pub(super) async fn ask_for_channels(socket: &mut Box<dyn Stream>) -> io::Result<Result<(), String>> {
    socket.write_all(CHANNELS).await?;
    socket.flush().await?;
    let mut input = Vec::new();
    while input != CHANNELS_ACCEPTED {
        match Received::parse(&input) {
            Received::Incomplete => read_more(socket, &mut input).await?,
            Received::Error(error) => return Ok(Err(String::from_utf8_lossy(error).into_owned())),
            Received::Frame(..) | Received::Invalid => return Err(io::Error::other(NO_SERVER)),
        }
    }
    Ok(Ok(()))
}

/// The end of the stream is an error.
pub(super) async fn read_more(stream: &mut Box<dyn Stream>, input: &mut Vec<u8>) -> io::Result<()> {
    if stream.read_buf(input).await? == 0 { Err(io::Error::other(CLOSED)) } else { Ok(()) }
}
