//! A connection leaves the old leader after a planned change.
//!
//! The old leader first sends the rest of its output. If the client is connected to this node, the node then forwards
//! it. Otherwise the node that has the client gets all that it needs to do so:
//!
//! ```text
//! old leader   the last frame
//! other node   stops copying requests, and closes its sending side
//! old leader   a `Departure`, with all input that it has not executed
//! ```

use super::relay::{read_more, read_until_end};
use super::{MovingClient, route};
use crate::engine::DETACHED_MS_MAX;
use crate::server::acceptor::NewClient;
use crate::server::frames::LAST_FRAME;
use crate::server::link::Link;
use crate::server::shared::Shared;
use crate::server::stream::{NewSocket, Reader, Writer, has_left};
use crate::session::{Resumption, SessionFlags};
use borsh::{BorshDeserialize, BorshSerialize};
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::select;
use tokio::time::timeout;

/// After this time, the new leader has given up the session.
const TIMEOUT: Duration = Duration::from_millis(DETACHED_MS_MAX as u64);

/// What a connection takes from one leader to the next.
#[derive(Default, BorshSerialize, BorshDeserialize)]
pub(in crate::server) struct Departure {
    /// `None` if no request of the connection has run.
    pub(in crate::server) resumption: Option<Resumption>,
    /// The bytes of requests that have not run.
    pub(in crate::server) input: Vec<u8>,
}

impl Departure {
    /// The socket of the client has failed. The connection still goes to the new leader, to end its session there.
    pub(super) fn note_error(&mut self, error: &io::Error) {
        self.input.clear();
        if let Some(resumption) = &mut self.resumption {
            resumption.has_ended = true;
            resumption.is_interrupted |= !has_left(error);
        }
    }

    /// Returns when the client has sent something or has left, or at once if it waits for a reply.
    pub(super) async fn wait_for_request(&mut self, reader: &mut Reader) {
        let is_idle = self.resumption.as_ref().is_some_and(|it| !it.is_blocked && !it.has_ended);
        if is_idle
            && self.input.is_empty()
            && let Err(error) = read_more(reader, &mut self.input).await
        {
            self.note_error(&error);
        }
    }
}

/// A connection that its I/O thread has given up.
pub(in crate::server) struct LeavingConnection {
    pub(in crate::server) link: Arc<Link>,
    pub(in crate::server) reader: Reader,
    pub(in crate::server) departure: Departure,
    /// The query buffer limit of the client.
    pub(in crate::server) input_bytes_max: usize,
}

impl LeavingConnection {
    /// Brings the connection to the new leader.
    pub(in crate::server) fn spawn(self, shared: &Shared) {
        let cluster = Arc::clone(shared.cluster.as_ref().expect("only a node hands over its clients"));
        let (acceptor, moving) = (shared.acceptor(), cluster.moving_clients.add());
        shared.remove_link(&self.link);
        cluster.forwarding_runtime.clone().spawn(async move {
            match timeout(TIMEOUT, self.leave()).await.unwrap_or_else(|ended| Err(ended.into())) {
                Ok(Some((client, departure))) => {
                    route(MovingClient { client, departure, moving }, &acceptor, &cluster).await;
                }
                Ok(None) => {}
                Err(error) => tracing::debug!("Lost a connection on its way to the new leader: {error}"),
            }
        });
    }

    /// Returns the client if it is connected to this node.
    async fn leave(self) -> io::Result<Option<(NewClient, Departure)>> {
        let Self { link, mut reader, mut departure, input_bytes_max } = self;
        let (session, mut writer, permit) = link.into_parts().await;
        // The leader has resigned only after all its output was safe.
        let output = std::mem::take(&mut *session.outbox.lock()).to_vec();
        // Many clients send a whole pipeline before they read a reply.
        let read_ahead = async {
            read_until_end(&mut reader, &mut departure.input, input_bytes_max).await?;
            pending().await
        };
        let sent = select! {
            biased;
            sent = send(&mut writer, &output) => sent,
            failed = read_ahead => failed,
        };
        if let Writer::Frames(frames) = &mut writer {
            sent?;
            send(&mut frames.socket, &LAST_FRAME).await?;
            if !read_until_end(&mut reader, &mut departure.input, input_bytes_max).await? {
                return Err(io::Error::other("it has reached the query buffer limit"));
            }
            return send(&mut frames.socket, &borsh::to_vec(&departure)?).await.map(|()| None);
        }
        if let Err(error) = sent {
            departure.note_error(&error);
        }
        let (reader, writer) = NewSocket::Open(reader, writer).open()?;
        let (info, flags) = (session.info.lock().clone(), session.flags());
        let flags = flags & (SessionFlags::LOCAL | SessionFlags::UNIX_SOCKET);
        Ok(Some((NewClient { permit, info, flags, socket: NewSocket::Open(reader, writer) }, departure)))
    }
}

async fn send(writer: &mut Writer, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}
