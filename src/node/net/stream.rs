//! The socket of a connection: TCP, TLS, Unix, or a channel from an agent or another node. It is open in two halves.
//! Only the I/O thread of the connection reads; all threads can write.

use super::frames::FrameWriter;
use super::multiplexer::Channel;
use super::peer_stream::PeerStream;
use super::tcp_io;
use super::tls::{self, ServerConfig, TlsReader, TlsWriter};
use crate::base::platform::sockets;
use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream, tcp, unix};

/// The reading half.
pub(crate) enum ReadHalf {
    Tcp(tcp::OwnedReadHalf),
    Unix(unix::OwnedReadHalf),
    /// Boxed, so that connections without TLS take less memory.
    Tls(Box<TlsReader>),
    Channel(Arc<Channel>),
}

/// The writing half.
pub(crate) enum WriteHalf {
    Tcp(tcp::OwnedWriteHalf),
    Unix(unix::OwnedWriteHalf),
    Tls(Box<TlsWriter>),
    Channel(Arc<Channel>),
    /// To a node that can move the connection to another leader.
    Frames(Box<FrameWriter>),
}

pub(crate) fn split_tcp(stream: TcpStream) -> (ReadHalf, WriteHalf) {
    let (reader, writer) = stream.into_split();
    (ReadHalf::Tcp(reader), WriteHalf::Tcp(writer))
}

pub(crate) fn split_channel(channel: Channel) -> (ReadHalf, WriteHalf) {
    let channel = Arc::new(channel);
    (ReadHalf::Channel(Arc::clone(&channel)), WriteHalf::Channel(channel))
}

fn split_unix(stream: UnixStream) -> (ReadHalf, WriteHalf) {
    let (reader, writer) = stream.into_split();
    (ReadHalf::Unix(reader), WriteHalf::Unix(writer))
}

/// The socket of a new connection. No thread reads from it yet.
pub(crate) enum NewSocket {
    Tcp(std::net::TcpStream),
    Tls(std::net::TcpStream, Arc<ServerConfig>),
    Unix(std::os::unix::net::UnixStream),
    /// A connection that another node forwards.
    Peer(PeerStream),
    /// The channel of an agent, or a connection that another thread has used.
    Open(ReadHalf, WriteHalf),
}

impl NewSocket {
    /// Whether a client of this node uses TLS.
    pub(crate) fn is_tls(&self) -> bool {
        match self {
            Self::Open(ReadHalf::Channel(channel), _) => channel.is_tls(),
            _ => matches!(self, Self::Tls(..) | Self::Open(ReadHalf::Tls(_), _)),
        }
    }

    /// Like [`NewSocket::open`], but an open socket stays with its reactor.
    pub(crate) fn into_halves(self) -> io::Result<(ReadHalf, WriteHalf)> {
        if let Self::Open(reader, writer) = self { Ok((reader, writer)) } else { self.open() }
    }

    /// Registers the socket with the reactor of the current tokio runtime.
    pub(crate) fn open(self) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Self::Tcp(socket) => TcpStream::from_std(socket).map(split_tcp),
            Self::Tls(socket, config) => {
                let (reader, writer) = tls::split(TcpStream::from_std(socket)?, config)?;
                Ok((ReadHalf::Tls(Box::new(reader)), WriteHalf::Tls(Box::new(writer))))
            }
            Self::Unix(socket) => UnixStream::from_std(socket).map(split_unix),
            Self::Peer(stream) => {
                stream.split().map(|(reader, writer)| (reader, WriteHalf::Frames(Box::new(FrameWriter::new(writer)))))
            }
            Self::Open(ReadHalf::Tcp(reader), WriteHalf::Tcp(writer)) => {
                Self::Tcp(reader.reunite(writer).map_err(io::Error::other)?.into_std()?).open()
            }
            Self::Open(ReadHalf::Unix(reader), WriteHalf::Unix(writer)) => {
                Self::Unix(reader.reunite(writer).map_err(io::Error::other)?.into_std()?).open()
            }
            Self::Open(ReadHalf::Tls(mut reader), WriteHalf::Tls(mut writer)) => {
                reader.register_again(&mut writer)?;
                Ok((ReadHalf::Tls(reader), WriteHalf::Tls(writer)))
            }
            Self::Open(reader, writer @ WriteHalf::Channel(_)) => Ok((reader, writer)),
            // A connection from another node ends with the leadership.
            Self::Open(..) => Err(io::ErrorKind::InvalidInput.into()),
        }
    }
}

/// Makes the kernel close a TCP connection if the peer has not answered, or has read nothing, for `timeout`. For a
/// client that may read slowly, use a [`SilenceWatch`](super::silence::SilenceWatch).
pub(crate) fn close_after_silence(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    let (probe, timeout) = keepalive_times(timeout);
    sockets::close_after_silence(socket, probe, timeout)
}

/// The time between two probes, and the timeout, within the ranges that the kernel accepts.
pub(super) fn keepalive_times(timeout: Duration) -> (Duration, Duration) {
    let probe = (timeout / 3).clamp(Duration::from_secs(1), Duration::from_secs(i16::MAX as u64));
    (probe, timeout.min(Duration::from_millis(i32::MAX as u64)))
}

/// Whether a client has left if its connection ends with `error`. False after invalid TLS data, and after silence.
pub(crate) fn has_left(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | UnexpectedEof)
}

/// Whether the kernel has ended a connection with `error` because packets were lost.
pub(crate) fn is_unreachable(error: &io::Error) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable)
}

/// Reads once, and passes the bytes to `take`; `None` at the end of the stream. All connections of a thread share the
/// buffer, so that an idle one needs none.
pub(crate) fn poll_read_with<T>(
    from: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
    take: impl FnOnce(&[u8]) -> T,
) -> Poll<io::Result<Option<T>>> {
    thread_local! {
        static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 * 1024]);
    }
    BUFFER.with_borrow_mut(|buffer| {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(from).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(Some(buffer.filled()).filter(|bytes| !bytes.is_empty()).map(take)))
    })
}

impl ReadHalf {
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    pub(crate) fn is_unix(&self) -> bool {
        matches!(self, Self::Unix(_))
    }

    /// At most so many bytes were received and not read: a part of a TLS message, or the input of a channel.
    pub(crate) fn buffered_bytes(&self) -> usize {
        match self {
            Self::Tcp(_) | Self::Unix(_) => 0,
            Self::Tls(reader) => reader.buffered_bytes,
            Self::Channel(channel) => channel.buffered_bytes(),
        }
    }

    /// Reads available bytes, at most `bytes_max` from the socket; 0 at the end of the stream. Makes no second system
    /// call after a read that did not fill the buffer.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut [u8],
        bytes_max: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Tcp(half) => tcp_io::poll_read(half.as_ref(), cx, &mut buf[..bytes_max]),
            Self::Unix(half) => {
                let mut part = ReadBuf::new(&mut buf[..bytes_max]);
                Pin::new(half).poll_read(cx, &mut part).map_ok(|()| part.filled().len())
            }
            Self::Tls(half) => half.poll_read(cx, buf, bytes_max),
            Self::Channel(channel) => Channel::poll_read(channel, cx, &mut buf[..bytes_max]),
        }
    }
}

impl WriteHalf {
    /// Writes as much as the socket accepts without waiting.
    #[inline]
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(half) => tcp_io::try_write(half.as_ref(), bytes),
            Self::Unix(half) => half.try_write(bytes),
            Self::Tls(half) => half.try_write(bytes),
            Self::Channel(channel) => channel.try_write(bytes),
            Self::Frames(frames) => frames.try_write(bytes),
        }
    }

    /// Writes bytes that the socket has not accepted yet. An error of kind `WouldBlock` if some are left. Only TLS and
    /// frames have such bytes.
    #[inline]
    pub(crate) fn try_flush(&self) -> io::Result<()> {
        match self {
            Self::Tcp(_) | Self::Unix(_) | Self::Channel(_) => Ok(()),
            Self::Tls(half) => half.try_flush(),
            Self::Frames(frames) => frames.try_flush(),
        }
    }

    /// See [`close_after_silence`]. No effect on a Unix socket: its peer is on this machine.
    pub(crate) fn close_after_silence(&self, timeout: Duration) -> io::Result<()> {
        let socket = self.socket().filter(|_| !matches!(self, Self::Unix(_)));
        socket.map_or(Ok(()), |socket| close_after_silence(&socket, timeout))
    }

    /// `None` for the channel of an agent, because one client must not change the socket that others share.
    pub(crate) fn socket(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Tcp(half) => Some(half.as_ref().as_fd()),
            Self::Unix(half) => Some(half.as_ref().as_fd()),
            Self::Tls(half) => Some(half.socket().as_fd()),
            Self::Channel(channel) => channel.socket(),
            Self::Frames(frames) => frames.socket.socket(),
        }
    }

    /// Ends the stream, while the reading half stays open.
    pub(crate) fn end(self) {
        if let Self::Channel(channel) = self {
            channel.end();
        }
    }

    /// Whether [`WriteHalf::try_flush`] has anything to write.
    pub(crate) fn has_output(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) | Self::Channel(_) => false,
            Self::Tls(half) => half.has_output(),
            Self::Frames(frames) => frames.has_output(),
        }
    }

    /// Whether the TLS handshake has not finished.
    pub(crate) fn is_handshaking(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) | Self::Channel(_) | Self::Frames(_) => false,
            Self::Tls(half) => half.is_handshaking(),
        }
    }

    /// Whether the first packet of the TLS handshake says that the client is an operator's tool.
    pub(crate) fn has_announced_operator(&self) -> bool {
        matches!(self, Self::Tls(half) if half.has_announced_operator())
    }

    /// Ready when more can be written.
    pub(crate) fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(half) => half.as_ref().poll_write_ready(cx),
            Self::Unix(half) => half.as_ref().poll_write_ready(cx),
            Self::Tls(half) => half.socket().poll_write_ready(cx),
            Self::Channel(channel) => channel.poll_write_ready(cx).map(Ok),
            Self::Frames(frames) => frames.socket.poll_write_ready(cx),
        }
    }

    /// Repeats `write` until the socket has space for it.
    fn poll_until_written<T>(&self, cx: &mut Context<'_>, write: impl Fn() -> io::Result<T>) -> Poll<io::Result<T>> {
        loop {
            match write() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready!(self.poll_write_ready(cx))?,
                result => return Poll::Ready(result),
            }
        }
    }
}

/// With TLS, the buffer must be larger than a record.
impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // Other tasks share the thread, and a TLS key update of 27 bytes takes as long as several requests.
        const TLS_BYTES_MAX: usize = 4096;
        // It decides the credit, and a node that forwards a client does not know whether that has logged in.
        const CHANNEL_BYTES_MAX: usize = 16 * 1024;
        let bytes_max = match *self {
            Self::Tls(_) => TLS_BYTES_MAX,
            Self::Channel(_) => buffer.remaining().min(CHANNEL_BYTES_MAX),
            Self::Tcp(_) | Self::Unix(_) => buffer.remaining(),
        };
        let count = ready!(ReadHalf::poll_read(self.get_mut(), cx, buffer.initialize_unfilled(), bytes_max))?;
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for &WriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_until_written(cx, || self.try_write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_until_written(cx, || self.try_flush())
    }

    /// The stream ends when the writer is dropped.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::net::silence::SilenceWatch;

    /// Otherwise followers and Sentinel ports close each connection after `CONFIG SET lock-session-timeout 100000`.
    #[test]
    fn kernel_accepts_each_session_timeout() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        for seconds in [1, 100_000, u32::MAX.into()] {
            close_after_silence(&socket, Duration::from_secs(seconds)).expect("options in the range");
            SilenceWatch::start(&socket, Duration::from_secs(seconds)).expect("options in the range");
        }
    }
}
