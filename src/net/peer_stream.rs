//! The socket of a connection between two nodes. `cluster/connecting.rs` opens and authenticates it.

use super::multiplexer::Channel;
use super::stream::{Reader, Writer, split_tcp};
use super::tls;
use crate::replication::{FeatureLevel, LevelSupport};
use socket2::SockRef;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsStream;

/// An authenticated connection to another node.
pub(crate) struct PeerStream {
    pub(crate) transport: Transport,
    pub(crate) peer_support: LevelSupport,
}

pub(crate) enum Transport {
    Tcp(TcpStream),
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

    pub(crate) fn properties(&self) -> PeerProperties {
        PeerProperties { support: self.peer_support, is_tls: self.is_tls() }
    }

    /// The highest level that the program of the other node supports. The level of the cluster may be lower.
    pub(crate) fn peer_level(&self) -> FeatureLevel {
        self.peer_support.supported
    }

    /// Whether a client on this connection can move to another leader. The output of the leader then has frames.
    pub(crate) fn moves_clients(&self) -> bool {
        self.peer_level() >= FeatureLevel::ONE
    }

    /// Whether the connection is encrypted.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.transport, Transport::Tls(_) | Transport::Channel { is_tls: true, .. })
    }

    /// A value that only the two ends of this TLS session know; zeros without a session of its own.
    pub(crate) fn session_key(&self) -> io::Result<[u8; 32]> {
        match &self.transport {
            Transport::Tcp(_) | Transport::Channel { .. } => Ok([0; 32]),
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
            Transport::Tls(stream) => stream.get_mut().0,
            Transport::Channel { .. } => return Ok(()),
        };
        let _context = runtime.enter();
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    /// The halves that an I/O thread serves. Registers the socket with the reactor of the current tokio runtime.
    /// Only for a connection that this node has accepted.
    pub(crate) fn split(self) -> io::Result<(Reader, Writer)> {
        match self.transport {
            Transport::Tcp(stream) => TcpStream::from_std(stream.into_std()?).map(split_tcp),
            Transport::Tls(stream) => {
                let TlsStream::Server(stream) = *stream else { return Err(io::ErrorKind::InvalidInput.into()) };
                // The session contains no request: the other node sends none during the handshake.
                let (socket, session) = stream.into_inner();
                let (reader, writer) = tls::split_session(TcpStream::from_std(socket.into_std()?)?, session);
                Ok((Reader::Tls(Box::new(reader)), Writer::Tls(Box::new(writer))))
            }
            Transport::Channel { channel, .. } => {
                let channel = Arc::new(channel);
                Ok((Reader::Channel(Arc::clone(&channel)), Writer::Channel(channel)))
            }
        }
    }
}

impl AsFd for PeerStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.transport {
            Transport::Tcp(stream) => stream.as_fd(),
            Transport::Tls(stream) => stream.get_ref().0.as_fd(),
            Transport::Channel { channel, .. } => channel.as_fd(),
        }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Transport::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
            Transport::Channel { channel, .. } => {
                channel.poll_read(cx, buf.initialize_unfilled()).map_ok(|count| buf.advance(count))
            }
        }
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Channel { channel, .. } => {
                ready!(channel.poll_write_ready(cx));
                Poll::Ready(channel.try_write(bytes))
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Transport::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Transport::Channel { .. } => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Transport::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Transport::Channel { channel, .. } => {
                channel.end();
                Poll::Ready(Ok(()))
            }
        }
    }
}
