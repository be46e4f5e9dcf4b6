//! The socket of a connection between two nodes. `node/cluster/connecting.rs` opens and authenticates it.
//!
//! All its bytes are checked: the handshake by its proofs, and the rest by TLS or by a [`CheckedStream`].

use super::checked_stream::{CheckedStream, WrongChecksum};
use super::multiplexer::Channel;
use super::stream::{ReadHalf, WriteHalf, split_channel};
use super::tls;
use crate::storage::replication::LevelSupport;
use socket2::SockRef;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsStream;

static DAMAGED_CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// How many connections between nodes this process has closed because it has received damaged bytes.
pub(crate) fn damaged_connections() -> u64 {
    DAMAGED_CONNECTIONS.load(Ordering::Relaxed)
}

/// Logs and counts the error of a read from `socket`, if damaged bytes have caused it.
fn note_damage(error: &io::Error, socket: &TcpStream) {
    if error.get_ref().is_some_and(|why| why.is::<WrongChecksum>()) || tls::is_damaged(error) {
        DAMAGED_CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        let peer = socket.peer_addr().map_or_else(|_| "another node".to_owned(), |address| address.to_string());
        tracing::error!(
            limited = true,
            "Damaged bytes from {peer}: {error}. Closing this connection. If this repeats, check the network and the \
             memory of both machines"
        );
    }
}

/// An authenticated connection to another node.
pub(crate) struct PeerStream {
    pub(crate) transport: Transport,
    /// The levels of the other node. The level of the cluster may be lower.
    pub(crate) peer_support: LevelSupport,
}

pub(crate) enum Transport {
    /// Only during the handshake.
    Tcp(TcpStream),
    Checked(Box<CheckedStream<TcpStream>>),
    Tls(Box<TlsStream<TcpStream>>),
    /// A part of a multiplexed connection.
    Channel {
        channel: Channel,
        is_tls: bool,
    },
}

/// What a channel inherits from its connection.
#[derive(Clone, Copy)]
pub(crate) struct PeerProperties {
    support: LevelSupport,
    is_tls: bool,
}

impl PeerStream {
    pub(crate) fn of_channel(channel: Channel, PeerProperties { support, is_tls }: PeerProperties) -> Self {
        Self { transport: Transport::Channel { channel, is_tls }, peer_support: support }
    }

    /// The stream after the handshake with a node that has these levels.
    pub(crate) fn authenticated(self, peer_support: LevelSupport) -> Self {
        let transport = match self.transport {
            Transport::Tcp(socket) => Transport::Checked(Box::new(CheckedStream::new(socket))),
            transport => transport,
        };
        Self { transport, peer_support }
    }

    pub(crate) fn properties(&self) -> PeerProperties {
        PeerProperties { support: self.peer_support, is_tls: self.is_tls() }
    }

    /// Whether the connection is encrypted.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.transport, Transport::Tls(_) | Transport::Channel { is_tls: true, .. })
    }

    /// A value that only the two ends of this TLS session know; zeros without a session of its own.
    pub(crate) fn session_key(&self) -> io::Result<[u8; 32]> {
        match &self.transport {
            Transport::Tcp(_) | Transport::Checked(_) | Transport::Channel { .. } => Ok([0; 32]),
            Transport::Tls(stream) => tls::session_key(stream),
        }
    }

    /// From now on the other node gets a reset, unless this one shuts the stream down. It also gets one if this process
    /// ends.
    pub(crate) fn reset_on_drop(&self) -> io::Result<()> {
        let Transport::Channel { channel, .. } = &self.transport else {
            return SockRef::from(self).set_linger(Some(Duration::ZERO));
        };
        channel.reset_on_drop();
        Ok(())
    }

    /// Makes the reactor of `runtime` poll the socket.
    pub(crate) fn register_with(&mut self, runtime: &Handle) -> io::Result<()> {
        let socket = match &mut self.transport {
            Transport::Tcp(stream) => stream,
            Transport::Checked(stream) => &mut stream.socket,
            Transport::Tls(stream) => stream.get_mut().0,
            Transport::Channel { .. } => return Ok(()),
        };
        let _context = runtime.enter();
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    /// The halves that an I/O thread serves. Only for a channel, because each forwarded client has one.
    pub(crate) fn split(self) -> io::Result<(ReadHalf, WriteHalf)> {
        let Transport::Channel { channel, .. } = self.transport else { return Err(io::ErrorKind::InvalidInput.into()) };
        Ok(split_channel(channel))
    }
}

impl AsFd for PeerStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.transport {
            Transport::Tcp(stream) => stream.as_fd(),
            Transport::Checked(stream) => stream.socket.as_fd(),
            Transport::Tls(stream) => stream.get_ref().0.as_fd(),
            Transport::Channel { channel, .. } => channel.socket().expect("it leads to a node"),
        }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Transport::Checked(stream) => {
                let read = ready!(Pin::new(&mut *stream).poll_read(cx, buf));
                Poll::Ready(read.inspect_err(|error| note_damage(error, &stream.socket)))
            }
            Transport::Tls(stream) => {
                let read = ready!(Pin::new(&mut *stream).poll_read(cx, buf));
                Poll::Ready(read.inspect_err(|error| note_damage(error, stream.get_ref().0)))
            }
            Transport::Channel { channel, .. } => Pin::new(channel).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Checked(stream) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Channel { channel, .. } => Pin::new(channel).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Transport::Checked(stream) => Pin::new(stream).poll_flush(cx),
            Transport::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Transport::Channel { .. } => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Transport::Checked(stream) => Pin::new(stream).poll_shutdown(cx),
            Transport::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Transport::Channel { channel, .. } => Pin::new(channel).poll_shutdown(cx),
        }
    }
}
