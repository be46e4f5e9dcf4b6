//! The socket of a connection: TCP, TLS or Unix. It is open in two halves. Only the I/O thread of the connection reads;
//! all threads can write.

use super::cluster::PeerStream;
use super::tcp_io;
use super::tls::{self, ServerConfig, TlsReader, TlsWriter};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::{TcpStream, UnixStream, tcp, unix};

/// The reading half.
pub(super) enum Reader {
    Tcp(tcp::OwnedReadHalf),
    Unix(unix::OwnedReadHalf),
    /// Boxed, so that connections without TLS take less memory.
    Tls(Box<TlsReader>),
}

/// The writing half.
pub(super) enum Writer {
    Tcp(tcp::OwnedWriteHalf),
    Unix(unix::OwnedWriteHalf),
    Tls(Box<TlsWriter>),
}

pub(super) fn split_tcp(stream: TcpStream) -> (Reader, Writer) {
    let (reader, writer) = stream.into_split();
    (Reader::Tcp(reader), Writer::Tcp(writer))
}

fn split_unix(stream: UnixStream) -> (Reader, Writer) {
    let (reader, writer) = stream.into_split();
    (Reader::Unix(reader), Writer::Unix(writer))
}

/// The socket of a new connection. No thread reads from it yet.
pub(super) enum NewSocket {
    Tcp(std::net::TcpStream),
    Tls(std::net::TcpStream, Arc<ServerConfig>),
    Unix(std::os::unix::net::UnixStream),
    /// A connection that another node forwards.
    Peer(PeerStream),
}

impl AsFd for NewSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(socket) | Self::Tls(socket, _) => socket.as_fd(),
            Self::Unix(socket) => socket.as_fd(),
            Self::Peer(stream) => stream.as_fd(),
        }
    }
}

impl NewSocket {
    /// Registers the socket with the reactor of the current tokio runtime.
    pub(super) fn open(self) -> io::Result<(Reader, Writer)> {
        match self {
            Self::Tcp(socket) => TcpStream::from_std(socket).map(split_tcp),
            Self::Tls(socket, config) => {
                let (reader, writer) = tls::split(TcpStream::from_std(socket)?, config)?;
                Ok((Reader::Tls(Box::new(reader)), Writer::Tls(Box::new(writer))))
            }
            Self::Unix(socket) => UnixStream::from_std(socket).map(split_unix),
            Self::Peer(stream) => stream.split(),
        }
    }
}

/// Makes the kernel close a TCP connection if the peer has not answered for `timeout`.
pub(super) fn close_after_silence(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    // The kernel refuses other values.
    let probe = (timeout / 3).clamp(Duration::from_secs(1), Duration::from_secs(i16::MAX as u64));
    let timeout = timeout.min(Duration::from_millis(i32::MAX as u64));
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(probe).with_interval(probe))?;
    socket.set_tcp_user_timeout(Some(timeout))
}

/// Whether a client has left if its connection ends with `error`. False after invalid TLS data, and after silence.
pub(super) fn has_left(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | UnexpectedEof)
}

impl Reader {
    pub(super) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// At most so many bytes were received and wait for the rest of their TLS message.
    pub(super) fn buffered_bytes(&self) -> usize {
        if let Self::Tls(reader) = self { reader.buffered_bytes } else { 0 }
    }

    /// Reads available bytes, at most `bytes_max` from the socket; 0 at the end of the stream. Makes no second system
    /// call after a read that did not fill the buffer.
    pub(super) fn poll_read(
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
        }
    }

    /// Ready when more can be written.
    pub(super) fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(half) => half.as_ref().poll_write_ready(cx),
            Self::Unix(half) => half.as_ref().poll_write_ready(cx),
            Self::Tls(half) => half.poll_write_ready(cx),
        }
    }
}

impl Writer {
    /// Writes as much as the socket accepts without waiting.
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(half) => tcp_io::try_write(half.as_ref(), bytes),
            Self::Unix(half) => half.try_write(bytes),
            Self::Tls(half) => half.try_write(bytes),
        }
    }

    /// Writes encrypted bytes that the socket has not accepted yet. An error of kind `WouldBlock` if some are left.
    /// Only TLS has such bytes.
    pub(super) fn try_flush(&self) -> io::Result<()> {
        match self {
            Self::Tcp(_) | Self::Unix(_) => Ok(()),
            Self::Tls(half) => half.try_flush(),
        }
    }

    /// Makes the kernel close the connection if the peer has not answered for `timeout`. No effect on a Unix socket:
    /// its peer is on this machine.
    pub(super) fn close_after_silence(&self, timeout: Duration) -> io::Result<()> {
        let socket: &TcpStream = match self {
            Self::Tcp(half) => half.as_ref(),
            Self::Tls(half) => half.socket(),
            Self::Unix(_) => return Ok(()),
        };
        close_after_silence(socket, timeout)
    }

    /// Whether [`Writer::try_flush`] has anything to write.
    pub(super) fn has_output(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) => false,
            Self::Tls(half) => half.has_output(),
        }
    }

    /// Whether the TLS handshake has not finished.
    pub(super) fn is_handshaking(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) => false,
            Self::Tls(half) => half.is_handshaking(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise followers and Sentinel ports close each connection after `CONFIG SET lock-session-timeout 100000`.
    #[test]
    fn kernel_accepts_each_session_timeout() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        for seconds in [1, 100_000, u32::MAX.into()] {
            close_after_silence(&socket, Duration::from_secs(seconds)).expect("options in the range");
        }
    }
}
