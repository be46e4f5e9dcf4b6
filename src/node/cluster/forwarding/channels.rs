//! A follower forwards all its clients on one connection, with one channel for each (`node/net/multiplexer/`). A
//! channel begins with its [`ConnectionKind`], and needs no handshake.

use crate::node::cluster::authentication::{MESSAGE_BYTES_MAX, decode_purpose, encode_purpose};
use crate::node::cluster::peers::{read_frame, write_frame};
use crate::node::cluster::{Cluster, ConnectionKind, PeerStream};
use crate::node::net::dispatcher::Dispatcher;
use crate::node::net::multiplexer::{Channel, Multiplexer, OutputWatch, Peer};
use crate::node::net::peer_stream::PeerProperties;
use crate::storage::journal::NodeId;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// The multiplexed connections of a node.
#[derive(Default)]
pub(in crate::node::cluster) struct Multiplexers {
    /// The connection on which this node opens channels. Locked while it is being opened.
    to_leader: tokio::sync::Mutex<Option<LeaderConnection>>,
    /// The connection to the successor in the last planned failover, until a client needs it.
    to_successor: Mutex<Option<(NodeId, JoinHandle<io::Result<LeaderConnection>>)>>,
    all: Mutex<Vec<OutputWatch>>,
}

struct LeaderConnection {
    node: NodeId,
    multiplexer: Multiplexer,
    properties: PeerProperties,
}

impl LeaderConnection {
    fn open_channel(&self) -> Option<PeerStream> {
        self.multiplexer.open().map(|channel| PeerStream::of_channel(channel, self.properties))
    }
}

impl Multiplexers {
    /// Whether some bytes would be lost if the process ended now.
    pub(in crate::node::cluster) fn have_output(&self) -> bool {
        self.all.lock().iter().any(|watch| watch.has_output() == Some(true))
    }

    /// Makes the next channel use a new connection. After a partition, TCP can wait for seconds before it sends the
    /// bytes of an old connection again.
    pub(super) fn forget_leader(&self) {
        if let Ok(mut connection) = self.to_leader.try_lock() {
            *connection = None;
        }
    }

    fn add(&self, multiplexer: &Multiplexer) {
        let mut all = self.all.lock();
        all.retain(|watch| watch.has_output().is_some());
        all.push(multiplexer.watch_output());
    }
}

impl Cluster {
    /// Like [`Cluster::connect`], but returns a channel if it is for a client.
    pub(super) async fn connect_or_open_channel(
        &self,
        node: NodeId,
        purpose: ConnectionKind,
    ) -> io::Result<PeerStream> {
        if !matches!(purpose, ConnectionKind::Client(_) | ConnectionKind::Resume(_)) {
            return self.connect(node, purpose).await;
        }
        let mut stream = self.open_channel(node).await?;
        write_frame(&mut stream, &encode_purpose(&purpose)).await.map(|()| stream)
    }

    /// Connects to the node that is about to lead, so that no client waits for the round trips of the handshake.
    pub(in crate::node::cluster) fn connect_to_successor(self: &Arc<Self>, node: NodeId) {
        let cluster = Arc::clone(self);
        let opening = self.threads.forwarding.spawn(async move { cluster.open_multiplexer(node).await });
        *self.multiplexers.to_successor.lock() = Some((node, opening));
    }

    async fn open_channel(&self, node: NodeId) -> io::Result<PeerStream> {
        let mut connection = self.multiplexers.to_leader.lock().await;
        let prepared = self.multiplexers.to_successor.lock().take_if(|(successor, _)| *successor == node);
        if let Some((_, opening)) = prepared {
            *connection = opening.await?.ok();
        }
        if let Some(stream) = connection.as_ref().filter(|it| it.node == node).and_then(LeaderConnection::open_channel)
        {
            return Ok(stream);
        }
        let opened = connection.insert(self.open_multiplexer(node).await?).open_channel();
        opened.ok_or_else(|| io::ErrorKind::ConnectionReset.into())
    }

    async fn open_multiplexer(&self, node: NodeId) -> io::Result<LeaderConnection> {
        let stream = self.connect(node, ConnectionKind::Channels).await?;
        let properties = stream.properties();
        let (multiplexer, task) = Multiplexer::new(Peer::node(&stream)?, stream, drop);
        self.multiplexers.add(&multiplexer);
        // If it fails, each channel reports that.
        self.threads.forwarding.spawn(task);
        Ok(LeaderConnection { node, multiplexer, properties })
    }

    /// Serves the channels that `node` opens on `stream`, until that ends.
    pub(in crate::node::cluster) async fn accept_channels(
        self: &Arc<Self>,
        mut stream: PeerStream,
        node: NodeId,
        dispatcher: Arc<Dispatcher>,
    ) -> io::Result<()> {
        let (cluster, properties) = (Arc::clone(self), stream.properties());
        let accept = move |channel: Channel| {
            let (cluster, dispatcher) = (Arc::clone(&cluster), Arc::clone(&dispatcher));
            tokio::spawn(async move {
                let stream = PeerStream::of_channel(channel, properties);
                if let Err(error) = cluster.serve_channel(stream, node, &dispatcher).await {
                    tracing::debug!("Lost a channel from node {}: {error}", cluster.name(node));
                }
            });
        };
        // Not on the thread of the cluster, where the bytes of clients would delay heartbeats.
        stream.register_with(&self.threads.forwarding)?;
        let (multiplexer, task) = Multiplexer::new(Peer::node(&stream)?, stream, accept);
        self.multiplexers.add(&multiplexer);
        self.threads.forwarding.spawn(task).await?
    }

    async fn serve_channel(&self, mut stream: PeerStream, node: NodeId, dispatcher: &Dispatcher) -> io::Result<()> {
        match decode_purpose(&read_frame(&mut stream, MESSAGE_BYTES_MAX as u32).await?) {
            Some(ConnectionKind::Client(origin)) => super::accept(stream, node, origin, false, dispatcher, self).await,
            Some(ConnectionKind::Resume(origin)) => super::accept(stream, node, origin, true, dispatcher, self).await,
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}
