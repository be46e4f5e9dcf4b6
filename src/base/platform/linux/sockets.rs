//! Options, flags and addresses of sockets.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::SendFlags;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

/// With these flags, a write to a closed connection fails and does not end the process.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// Makes the kernel close a TCP connection if the peer has not answered for `timeout`, and not earlier. The kernel
/// probes an idle connection each `probe`, which is at least a second.
pub(crate) fn close_after_silence(socket: &impl AsFd, probe: Duration, timeout: Duration) -> io::Result<()> {
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(probe).with_interval(probe))?;
    socket.set_tcp_user_timeout(Some(timeout))
}

/// Makes writes to a TCP socket wait while the kernel has so many bytes that it has not sent yet.
pub(crate) fn limit_unsent_bytes(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Whether the peer has closed at least its sending side, even if some of its input is not read yet.
pub(crate) fn has_peer_closed(socket: &impl AsFd) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::RDHUP)], Some(&Timespec::default())).is_ok_and(|count| count > 0)
}

/// The address of a Unix socket that has no file.
pub(crate) fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}
