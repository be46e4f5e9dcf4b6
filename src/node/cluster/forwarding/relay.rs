//! Copies bytes between a client and one leader.

use super::{CLOSE_TIMEOUT, Stream};
use crate::execution::planned_failover::timeline::{DEPARTURE_MS_MAX, duration};
use crate::node::cluster::planned_failover::wait_for_switch;
use crate::node::net::frames::FrameReader;
use crate::node::net::leaving::Departure;
use crate::node::net::stream::{has_left, poll_read_with};
use std::future::{pending, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::select;
use tokio::sync::watch;
use tokio::time::timeout;

/// A client of this node, for as long as one leader serves it.
pub(super) struct ForwardedConnection {
    /// Requests that were read from the client before.
    pub(super) input: Vec<u8>,
    /// See [`wait_for_switch`].
    pub(super) delay: Option<Duration>,
    pub(super) closes: watch::Receiver<bool>,
}

impl ForwardedConnection {
    /// Copies requests to the leader, and replies and messages to the client, until the leader closes the connection.
    /// It does so after the last reply, when the client has closed it, or when `closes` becomes true. After a planned
    /// failover, it ends with a [`Departure`] instead: the result, with which the connection continues on the next
    /// leader.
    ///
    /// The leader's machine may vanish without a close, so the copy also ends if the future of `give_up` completes
    /// while the leader sends nothing. A node that stops waits for `moving`, which is dropped once the client's
    /// requests are on their way to this leader.
    ///
    /// After an error, this function closes the connection to the leader normally only if the client [`has_left`].
    /// Otherwise the leader gets a reset, and keeps the session locks of the client. It also gets one if the client is
    /// silent, because only the leader knows `lock-session-timeout` for certain: this node may lack entries.
    pub(super) async fn run<F: Future<Output = ()>>(
        self,
        (requests, client): (&mut (impl AsyncRead + Unpin), &mut (impl AsyncWrite + Unpin)),
        leader: impl Stream,
        moving: impl Send,
        give_up: impl Fn() -> F,
    ) -> io::Result<Option<Departure>> {
        let Self { mut input, delay, mut closes } = self;
        let (replies, mut leader) = split(leader);
        let (mut replies, mut output) = (FrameReader::new(replies), Vec::new());
        let requests = async {
            let copied = async {
                if let Some(delay) = delay {
                    wait_for_switch(requests, &mut leader, &mut input, delay).await?;
                }
                drop(moving);
                copy(requests, &mut leader, &mut input, pending).await
            };
            let ended = select! {
                copied = copied => copied,
                _ = closes.wait_for(|closes| *closes) => Ok(()),
            };
            match ended {
                Err(error) if !has_left(&error) => return Err(error),
                // Either side may have failed. The leader may have sent an error before it closed the connection.
                _ => drop(leader.shutdown().await),
            }
            pending().await
        };
        let ended = select! {
            ended = copy(&mut replies, client, &mut output, give_up) => ended,
            ended = requests => ended,
        };
        let Some((mut rest, mut trailer)) = replies.into_trailer() else {
            if ended.as_ref().is_err_and(has_left) {
                // The client has left, or the connection to the leader is broken already.
                let _ = timeout(CLOSE_TIMEOUT, leader.shutdown()).await;
            }
            return ended.map(|()| None);
        };
        // The side may be closed already. After any other error, the departure is incomplete.
        let received = async { (leader.shutdown().await, rest.read_to_end(&mut trailer).await) };
        let _ = timeout(duration(DEPARTURE_MS_MAX), received).await;
        let mut departure: Departure = borsh::from_slice(&trailer)?;
        departure.input.append(&mut input);
        if let Err(error) = ended {
            departure.note_error(&error);
        }
        Ok(Some(departure))
    }
}

/// Writes the first `count` bytes, and removes each as soon as it is written.
pub(in crate::node::cluster) async fn write_start(
    to: &mut (impl AsyncWrite + Unpin),
    bytes: &mut Vec<u8>,
    mut count: usize,
) -> io::Result<()> {
    while count > 0 {
        match to.write(&bytes[..count]).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => count -= bytes.drain(..written).len(),
        }
    }
    to.flush().await
}

/// Adds the next bytes to `input`. False at the end of the stream.
pub(in crate::node::cluster) async fn read_more(
    from: &mut (impl AsyncRead + Unpin),
    input: &mut Vec<u8>,
) -> io::Result<bool> {
    pass_on(from, input, &mut Vec::new()).await
}

/// Adds all bytes to `input`. False if that has grown beyond `bytes_max` before the end of the stream.
pub(in crate::node::cluster) async fn read_until_end(
    from: &mut (impl AsyncRead + Unpin),
    input: &mut Vec<u8>,
    bytes_max: usize,
) -> io::Result<bool> {
    while input.len() <= bytes_max {
        if !read_more(from, input).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads once, and writes what `to` accepts at once. Adds the rest to `unsent`. False at the end of the stream.
async fn pass_on(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    unsent: &mut Vec<u8>,
) -> io::Result<bool> {
    let passed = poll_fn(|cx| {
        let writing = &mut Context::from_waker(cx.waker());
        poll_read_with(from, cx, |mut bytes| {
            while !bytes.is_empty()
                && let Poll::Ready(written @ 1..) = Pin::new(&mut *to).poll_write(writing, bytes)?
            {
                bytes = &bytes[written..];
            }
            unsent.extend_from_slice(bytes);
            Ok(true)
        })
    });
    passed.await?.unwrap_or(Ok(false))
}

/// Copies `unsent`, and then all bytes until the end of the stream. Reads nothing more while `to` accepts nothing. If
/// the future is dropped, `unsent` has the bytes that were read and not written. Calls `give_up` each time that it
/// waits for `from`, and ends if that future completes first.
async fn copy<F: Future<Output = ()>>(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    unsent: &mut Vec<u8>,
    give_up: impl Fn() -> F,
) -> io::Result<()> {
    loop {
        write_start(to, unsent, unsent.len()).await?;
        unsent.shrink_to_fit();
        select! {
            biased;
            has_more = pass_on(from, to, unsent) => if !has_more? {
                return Ok(());
            },
            () = give_up() => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::pair;
    use super::*;
    use crate::node::cluster::peers::write_frame;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::io::duplex;
    use tokio::time::sleep;

    async fn relay(client: impl Stream, leader: impl Stream) -> io::Result<Option<Departure>> {
        let ((_sender, closes), (mut reader, mut writer)) = (watch::channel(false), split(client));
        let relay = ForwardedConnection { input: Vec::new(), delay: None, closes };
        relay.run((&mut reader, &mut writer), leader, (), pending).await
    }

    #[tokio::test]
    async fn half_closed_client_gets_pending_replies() {
        let ((mut client, near), (far, mut leader)) = (pair().await, pair().await);
        let relay = tokio::spawn(relay(near, far));
        client.write_all(b"PING").await.expect("open");
        client.shutdown().await.expect("open");
        let mut request = String::new();
        leader.read_to_string(&mut request).await.expect("the end of the requests");
        assert_eq!(request, "PING");
        write_frame(&mut leader, b"+PONG").await.expect("open");
        drop(leader);
        let mut reply = String::new();
        client.read_to_string(&mut reply).await.expect("the end of the replies");
        assert_eq!(reply, "+PONG");
        assert!(relay.await.expect("no panic").is_ok());
    }

    #[tokio::test]
    async fn slow_reader_stops_the_sender_and_loses_nothing() {
        let ((mut client, near), (far, mut leader)) = (duplex(1000), duplex(1000));
        tokio::spawn(relay(near, far));
        let sent = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&sent);
        tokio::spawn(async move {
            for number in 0..1_000_000_u32 {
                write_frame(&mut leader, &number.to_le_bytes()).await.expect("open");
                count.fetch_add(4, Ordering::Relaxed);
            }
        });
        sleep(Duration::from_millis(50)).await;
        assert!(sent.load(Ordering::Relaxed) < 200_000, "the relay buffers at most a read");
        for number in 0..1_000_000 {
            assert_eq!(client.read_u32_le().await.expect("open"), number);
        }
    }
}
