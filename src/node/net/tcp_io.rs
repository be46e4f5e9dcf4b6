//! Reads and writes on the TCP socket of a client.
//!
//! These functions bypass the C library, whose `recv` and `send` each take two atomic operations to support the
//! cancellation of threads.

use crate::base::platform::sockets::SEND_FLAGS;
use rustix::net::{RecvFlags, recv, send};
use std::io;
use std::task::{Context, Poll, ready};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Reads available bytes; 0 at the end of the stream. Like tokio's `poll_read`, it assumes that the socket is empty
/// after a read that did not fill the buffer.
#[inline]
pub(crate) fn poll_read(socket: &TcpStream, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_read_ready(cx))?;
        let mut received = None;
        let result = socket.try_io(Interest::READABLE, || {
            let (count, _) = recv(socket, &mut *buffer, RecvFlags::empty())?;
            received = Some(count);
            let stays_readable = count == 0 || count == buffer.len();
            // After `WouldBlock`, tokio waits for new input. That saves a system call which would find none.
            if stays_readable { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
        });
        match (received, result) {
            (Some(count), _) => return Poll::Ready(Ok(count)),
            (None, Err(error)) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
            _ => {}
        }
    }
}

/// Writes as much as the socket accepts without waiting.
#[inline]
pub(crate) fn try_write(socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    socket.try_io(Interest::WRITABLE, || Ok(send(socket, bytes, SEND_FLAGS)?))
}
