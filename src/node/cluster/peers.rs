//! The exchange of Raft messages. Each node has two connections to each other node, on which it only sends: one for
//! entries and snapshots, and one for all other messages. So heartbeats do not wait until 100 MB have arrived.
//!
//! A message may be lost; Raft sends it again. So a queue that is full drops messages, and the sender never waits
//! for the network.

mod queue;

use super::bootstrap::Statement;
use super::formation::explain;
use super::{Cluster, ConnectionKind, Leadership, PeerStream};
use crate::config::ConfigError;
use crate::storage::journal::NodeId;
use crate::storage::replication::{LevelSupport, carries_data};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use parking_lot::Mutex;
use queue::Queue;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

/// The pause before another attempt to connect. It doubles with each attempt.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// After so many bytes of a long message, other connections run, because heartbeats must not wait.
const PIECE_BYTES: usize = 1 << 20;
/// Tells the sender of messages that it is no member. The number of a committed entry follows, as of which this is so.
const NO_MEMBER: u8 = b'-';
/// Tells the sender of messages that it is a copy (`copies.rs`). Eight zeros follow. The receiver of messages sends
/// nothing but these two notices.
const COPY: u8 = b'=';
const MESSAGES_PER_NOTICE: u64 = 8;
/// The pause between two notices to a node that sends no messages.
const NOTICE_PAUSE: Duration = Duration::from_secs(1);
/// A message up to this length takes one system call to write, and one to read.
const SHORT_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The queues for all other members: one for messages that carry data, and one for all others.
#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<NodeId, [Arc<Queue>; 2]>>);

impl Queues {
    /// Sends or queues a message for `node`. Never waits. Drops the message if `node` is no member.
    pub(super) fn send(&self, node: NodeId, message: Vec<u8>) {
        if let Some([data, other]) = self.0.lock().get(&node) {
            if carries_data(&message) { data.send(message) } else { other.send(message) }
        }
    }

    /// Like [`Queues::send`], for a long message with entries.
    pub(super) fn send_parts(&self, node: NodeId, parts: Vec<Bytes>) {
        if let Some([data, _]) = self.0.lock().get(&node) {
            data.send_parts(parts);
        }
    }

    /// Whether this node has a connection to `node`.
    pub(super) fn is_connected(&self, node: NodeId) -> bool {
        self.support(node).is_some()
    }

    /// The levels of `node`, if this node has a connection to it.
    pub(super) fn support(&self, node: NodeId) -> Option<LevelSupport> {
        self.0.lock().get(&node).and_then(|[_, other]| other.support())
    }

    /// Connects to exactly these nodes.
    pub(super) fn update(&self, cluster: &Arc<Cluster>, nodes: impl Iterator<Item = NodeId>) {
        let mut queues = self.0.lock();
        let mut before = std::mem::take(&mut *queues);
        for node in nodes {
            let queue = |reports| {
                let queue = Arc::<Queue>::default();
                cluster.runtime().spawn(send_messages(Arc::clone(cluster), node, Arc::clone(&queue), reports));
                queue
            };
            queues.insert(node, before.remove(&node).unwrap_or_else(|| [queue(false), queue(true)]));
        }
        before.values().flatten().for_each(|queue| queue.close());
    }
}

/// Sends the messages in the queue to `node`, and connects again after each failure, until the queue is closed. Of
/// several connections to a node only one `reports` to the server's log.
async fn send_messages(cluster: Arc<Cluster>, node: NodeId, queue: Arc<Queue>, reports: bool) {
    let (mut retry, mut is_known) = (RETRY, !reports);
    while !queue.is_closed() {
        cluster.expect_connection(node);
        match cluster.connect(node, ConnectionKind::Messages).await {
            Ok(stream) => {
                if reports {
                    tracing::info!(limited = true, "Connected to node {}", cluster.name(node));
                }
                (retry, is_known) = (RETRY, !reports);
                let statement = reports.then(|| cluster.describe_self());
                let written = write_messages(&cluster, stream, statement, &queue).await;
                queue.disconnect();
                let Err(error) = written else { return };
                if reports {
                    let why = ConfigError::reason(&error);
                    tracing::warn!(limited = true, "Lost the connection to node {}: {why}", cluster.name(node));
                }
            }
            Err(error) => {
                // At first the other node may not have started or bootstrapped the cluster yet.
                if retry == RETRY_MAX
                    && let Some(address) = cluster.address(node)
                    && !std::mem::replace(&mut is_known, true)
                {
                    let why = explain(&error, address.cluster_port);
                    tracing::warn!("Cannot reach node {node:016x} at {address}: {why}");
                }
            }
        }
        sleep(retry).await;
        retry = (retry * 2).min(RETRY_MAX);
    }
}

/// Sends `statement`, and then the messages in the queue. Returns `Ok` if the node stops, or is no member any more.
async fn write_messages(
    cluster: &Cluster,
    stream: PeerStream,
    statement: Option<String>,
    queue: &Queue,
) -> io::Result<()> {
    let support = stream.peer_support;
    let (mut reader, writer) = tokio::io::split(stream);
    queue.connect(writer, support, statement.map(String::into_bytes));
    let mut notice = Vec::new();
    loop {
        tokio::select! {
            read = reader.read_buf(&mut notice) => {
                if read? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            written = poll_fn(|cx| queue.poll_write(cx)) => return written,
        }
        if let Some(&[kind, ref number @ ..]) = notice.first_chunk::<9>() {
            let must_retire = match kind {
                NO_MEMBER => cluster.confirms_removal(u64::from_le_bytes(*number)),
                COPY => cluster.confirms_copy(),
                _ => false,
            };
            if must_retire {
                cluster.member.retirement.notify_one();
                return Ok(());
            }
            notice.drain(..9);
        }
    }
}

/// Hands the messages of `node` to the log, until the connection ends. The first one may be what the node states about
/// itself. If it is no member, sends it [`NO_MEMBER`], because a removed node continues until it gets that.
pub(super) async fn read_messages(
    cluster: &Cluster,
    node: NodeId,
    stream: PeerStream,
    statement: oneshot::Sender<Statement>,
) -> io::Result<()> {
    let (mut reader, mut statement) = (BufReader::with_capacity(SHORT_MESSAGE_BYTES_MAX, stream), Some(statement));
    for count in 0_u64.. {
        // A node that does not stand for election only answers, so it sends nothing after its removal.
        while timeout(NOTICE_PAUSE, reader.fill_buf()).await.ok().transpose()?.is_none() {
            report_removal(cluster, node, reader.get_mut()).await?;
        }
        let message = read_frame(&mut reader, u32::MAX).await?;
        // A follower may lack the entry that has added the node. So it waits for more messages.
        let first = if *cluster.leader.leadership.borrow() == Leadership::Own { 0 } else { MESSAGES_PER_NOTICE - 1 };
        if count % MESSAGES_PER_NOTICE == first {
            report_removal(cluster, node, reader.get_mut()).await?;
        }
        let sender = statement.take();
        if let Some(stated) = sender.as_ref().and_then(|_| Statement::decode(str::from_utf8(&message).ok()?)) {
            if let Some(sender) = sender.filter(|_| stated.node == node) {
                // Fails only when the connection ends.
                let _ = sender.send(stated);
            }
        } else if !cluster.has_removed(node) {
            cluster.receive(node, message);
        }
    }
    Ok(())
}

/// Sends [`NO_MEMBER`] to `node` if it is no member.
async fn report_removal(cluster: &Cluster, node: NodeId, stream: &mut PeerStream) -> io::Result<()> {
    let Some(number) = cluster.find_removal(node) else { return Ok(()) };
    send_notice(stream, NO_MEMBER, number).await
}

/// Sends [`COPY`], and discards all messages until the connection ends. Closing it could lose the notice.
pub(super) async fn report_copy(stream: &mut PeerStream) -> io::Result<()> {
    send_notice(stream, COPY, 0).await?;
    tokio::io::copy(stream, &mut tokio::io::sink()).await.map(drop)
}

async fn send_notice(stream: &mut PeerStream, kind: u8, number: u64) -> io::Result<()> {
    stream.write_all(&[&[kind][..], &number.to_le_bytes()].concat()).await?;
    stream.flush().await
}

/// Sends a value in one frame.
pub(super) async fn send(stream: &mut PeerStream, message: &impl BorshSerialize) -> io::Result<()> {
    let mut frame = Vec::new();
    write_frame(&mut frame, &borsh::to_vec(message)?).await?;
    stream.write_all(&frame).await?;
    stream.flush().await
}

/// Reads a value of [`send`].
pub(super) async fn receive<T: BorshDeserialize>(stream: &mut PeerStream) -> io::Result<T> {
    borsh::from_slice(&read_frame(stream, u32::MAX).await?)
}

/// Writes a message with its length.
pub(super) async fn write_frame(writer: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u32::try_from(message.len()).map_err(io::Error::other)?;
    writer.write_u32_le(length).await?;
    for piece in message.chunks(PIECE_BYTES) {
        writer.write_all(piece).await?;
        if piece.len() == PIECE_BYTES {
            yield_now().await;
        }
    }
    Ok(())
}

/// Reads a message with at most `bytes_max` bytes. Its memory grows with what arrives, whatever length is announced.
pub(super) async fn read_frame(reader: &mut (impl AsyncRead + Unpin), bytes_max: u32) -> io::Result<Bytes> {
    let length = reader.read_u32_le().await?;
    if length > bytes_max {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a message is too long"));
    }
    let mut message = Vec::with_capacity((length as usize).min(SHORT_MESSAGE_BYTES_MAX));
    while message.len() < length as usize {
        let piece = (length as usize - message.len()).min(PIECE_BYTES);
        if (&mut *reader).take(piece as u64).read_to_end(&mut message).await? < piece {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if piece == PIECE_BYTES {
            yield_now().await;
        }
    }
    // The log keeps the entries in this buffer, and spare capacity would count for `maxmemory`.
    message.shrink_to_fit();
    Ok(message.into())
}
