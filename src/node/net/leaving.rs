//! What an I/O thread gives up when a connection leaves for another leader. `node/cluster/planned_failover/` brings it
//! there.

use super::SharedServer;
use super::link::Link;
use super::stream::{ReadHalf, poll_read_with};
use crate::execution::planned_failover::timeline::{REPLY_PAUSE_MS, duration};
use crate::execution::session::{Resumption, SessionFlags};
use borsh::{BorshDeserialize, BorshSerialize};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::select;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

/// How long an agent may take to close a link that has ended. A close with unread input could destroy the last frames.
const LINGER: Duration = Duration::from_millis(500);

/// What a connection takes from one leader to the next.
#[derive(Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Departure {
    /// `None` if no request of the connection has run.
    pub(crate) resumption: Option<Resumption>,
    /// The bytes of requests that have not run.
    pub(crate) input: Vec<u8>,
}

/// A connection that its I/O thread has given up.
pub(crate) struct LeavingConnection {
    pub(crate) link: Arc<Link>,
    pub(crate) reader: ReadHalf,
    pub(crate) departure: Departure,
    /// The query buffer limit of the client.
    pub(crate) input_bytes_max: usize,
}

impl LeavingConnection {
    /// Sends the last output of a link with [`SessionFlags::LINK_ENDS`], and closes it. The agent sends the remaining
    /// requests again on its next link.
    pub(crate) async fn end_link(self, shared: &SharedServer) -> io::Result<()> {
        let Self { link, mut reader, .. } = self;
        let (session, writer, _permit) = link.into_parts().await;
        let mut writer = &writer;
        let mut output = session.take_last_output().unwrap_or_default();
        let send = async {
            while !output.is_empty() {
                match output.ready(shared.commits.committed()) {
                    // The journal may have lost entries.
                    _ if session.has(SessionFlags::KILLED) => return Err(io::ErrorKind::ConnectionAborted.into()),
                    [] => sleep(duration(REPLY_PAUSE_MS)).await,
                    ready => {
                        let count = writer.write_all(ready).await.map(|()| ready.len())?;
                        output.advance(count);
                    }
                }
            }
            writer.flush().await
        };
        let (mut send, mut discard) = (pin!(send), pin!(discard_input(&mut reader)));
        select! {
            sent = &mut send => sent?,
            _ = &mut discard => return send.await,
        }
        timeout(LINGER, discard).await?
    }
}

/// Reads until the end. The buffer of `tokio::io::copy` would be too small for a record of TLS.
async fn discard_input(reader: &mut ReadHalf) -> io::Result<()> {
    while poll_fn(|cx| poll_read_with(reader, cx, |_| ())).await?.is_some() {
        yield_now().await;
    }
    Ok(())
}
