//! A connection leaves the old leader after a planned failover.
//!
//! The old leader first sends the rest of its output. If the client is connected to this node, the node then forwards
//! it. Otherwise the node that has the client gets all that it needs to do so:
//!
//! ```text
//! old leader   the last frame
//! other node   stops copying requests, and closes its sending side
//! old leader   a `Departure`, with all input that it has not executed
//! ```

use crate::execution::planned_failover::timeline::{HANDOVER_MS_MAX, IDLE_LINKS_MS, STOP_IDLE_LINKS_MS, duration};
use crate::execution::session::SessionFlags;
use crate::node::cluster::Cluster;
use crate::node::cluster::forwarding::{MovingClient, read_more, read_until_end, route};
use crate::node::net::SharedServer;
use crate::node::net::dispatcher::{Dispatcher, NewClient};
use crate::node::net::frames::LAST_FRAME;
use crate::node::net::leaving::{Departure, LeavingConnection};
use crate::node::net::link::Link;
use crate::node::net::stream::{NewSocket, ReadHalf, WriteHalf, has_left};
use std::future::pending;
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::select;
use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

/// The connections whose requests are on their way to a leader.
pub(in crate::node::cluster) struct MovingClients {
    /// Each of these connections has a reference.
    count: Arc<()>,
    /// Those that leave this node, from its I/O threads to [`route_leaving`].
    sender: UnboundedSender<(LeavingConnection, Arc<()>)>,
    receiver: Mutex<UnboundedReceiver<(LeavingConnection, Arc<()>)>>,
}

impl Default for MovingClients {
    fn default() -> Self {
        let (sender, receiver) = unbounded_channel();
        Self { count: Arc::default(), sender, receiver: Mutex::new(receiver) }
    }
}

impl MovingClients {
    /// A connection counts until the result is dropped.
    pub(in crate::node::cluster) fn add(&self) -> Arc<()> {
        Arc::clone(&self.count)
    }

    /// Passes a connection from its I/O thread to [`route_leaving`].
    pub(in crate::node::cluster) fn send(&self, connection: LeavingConnection) {
        let sent = self.sender.send((connection, self.add()));
        debug_assert!(sent.is_ok(), "the cluster owns the receiver");
    }

    pub(in crate::node::cluster) fn is_empty(&self) -> bool {
        Arc::strong_count(&self.count) == 1
    }
}

/// Starts a task for each connection of [`MovingClients::send`]. Runs until the process ends.
pub(crate) async fn route_leaving(dispatcher: Arc<Dispatcher>, cluster: Arc<Cluster>) {
    let mut leaving = cluster.planned.moving_clients.receiver.lock().await;
    while let Some((connection, moving)) = leaving.recv().await {
        let (dispatcher, cluster) = (Arc::clone(&dispatcher), Arc::clone(&cluster));
        dispatcher.shared.remove_link(&connection.link);
        tokio::spawn(async move {
            if connection.link.session.has(SessionFlags::LINK_ENDS) {
                // After a failure, the agent restores the connection as after a crash.
                return drop(timeout(duration(HANDOVER_MS_MAX), connection.end_link(&dispatcher.shared)).await);
            }
            // After this time, the new leader has given up the session.
            match timeout(duration(HANDOVER_MS_MAX), connection.leave()).await.unwrap_or_else(|ended| Err(ended.into()))
            {
                Ok(Some((client, departure))) => {
                    // Boxed, so that the task of a link that only ends is small.
                    Box::pin(route(MovingClient { client, departure, moving }, &dispatcher, &cluster)).await;
                }
                Ok(None) => {}
                Err(error) => tracing::debug!("Lost a connection on its way to the new leader: {error}"),
            }
        });
    }
}

/// Starts a task that makes idle links leave, a few at a time. If all left at once, the clients that wait for a reply
/// would queue behind them, here and in their agents. A link whose client sends a request leaves by itself.
pub(super) fn end_idle_links(shared: &SharedServer, is_stopping: bool) {
    const PAUSE_MS: i64 = 10;
    const BATCH_MIN: usize = 32;

    // Weak, because no link can leave while another thread has it.
    let agent_of =
        |link: &Link| if let WriteHalf::Channel(channel) = &link.writer { channel.connection_key() } else { 0 };
    let mut links =
        shared.map_links(|link| link.session.is_idle_ended_link().then(|| (agent_of(link), Arc::downgrade(link))));

    tokio::spawn(async move {
        // The links of one agent share a packet and a wake-up.
        links.sort_unstable_by_key(|(agent, _)| *agent);
        let batches = if is_stopping { STOP_IDLE_LINKS_MS } else { IDLE_LINKS_MS } / PAUSE_MS;
        for batch in links.chunks(BATCH_MIN.max(links.len() / batches as usize)) {
            sleep(duration(PAUSE_MS)).await;
            batch.iter().filter_map(|(_, link)| link.upgrade()).for_each(|link| link.wake());
        }
    });
}

impl Departure {
    /// The socket of the client has failed. The connection still goes to the new leader, to end its session there.
    pub(in crate::node::cluster) fn note_error(&mut self, error: &io::Error) {
        self.input.clear();
        if let Some(resumption) = &mut self.resumption {
            resumption.has_ended = true;
            resumption.is_interrupted |= !has_left(error);
        }
    }

    /// Returns when the client has sent something or has left, or at once if it waits for a reply.
    pub(super) async fn wait_for_request(&mut self, reader: &mut ReadHalf) {
        let is_idle = self.resumption.as_ref().is_some_and(|it| !it.is_blocked && !it.has_ended);
        if is_idle
            && self.input.is_empty()
            && let Err(error) = read_more(reader, &mut self.input).await
        {
            self.note_error(&error);
        }
    }
}

impl LeavingConnection {
    /// Returns the client if it is connected to this node.
    async fn leave(self) -> io::Result<Option<(NewClient, Departure)>> {
        let Self { link, mut reader, mut departure, input_bytes_max } = self;
        let (session, writer, permit) = link.into_parts().await;
        // The leader has resigned only after all its output was safe.
        let output = std::mem::take(&mut *session.outbox.lock()).to_vec();
        // Many clients send a whole pipeline before they read a reply.
        let read_ahead = async {
            read_until_end(&mut reader, &mut departure.input, input_bytes_max).await?;
            pending().await
        };
        let sent = select! {
            biased;
            sent = send(&writer, &output) => sent,
            failed = read_ahead => failed,
        };
        if let WriteHalf::Frames(frames) = &writer {
            sent?;
            send(&frames.socket, &LAST_FRAME).await?;
            if !read_until_end(&mut reader, &mut departure.input, input_bytes_max).await? {
                return Err(io::Error::other("it has reached the query buffer limit"));
            }
            return send(&frames.socket, &borsh::to_vec(&departure)?).await.map(|()| None);
        }
        if let Err(error) = sent {
            departure.note_error(&error);
        }
        let (reader, writer) = NewSocket::Open(reader, writer).open()?;
        Ok(Some((NewClient::parted_from(&session, permit, NewSocket::Open(reader, writer)), departure)))
    }
}

async fn send(mut writer: &WriteHalf, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}
