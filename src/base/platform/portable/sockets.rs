//! Options, flags and addresses of sockets.

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::net::SendFlags;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::SocketAddr;
use std::time::Duration;

/// No flag is needed, because a Rust program ignores SIGPIPE from its start.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::empty();

/// Works only for an idle connection. With unacknowledged data, the kernel waits for its own time limit.
pub(crate) fn close_after_silence(socket: &impl AsFd, probe: Duration, timeout: Duration) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(probe).with_interval(probe);
    SockRef::from(socket).set_tcp_keepalive(&keepalive.with_retries(probe_count(probe, timeout)))
}

/// The kernel waits for `probe`, in whole seconds, before the first probe and after each one.
fn probe_count(probe: Duration, timeout: Duration) -> u32 {
    let waits = timeout.as_millis().div_ceil(u128::from(probe.as_secs()) * 1000);
    waits.saturating_sub(1).max(1) as u32
}

pub(crate) fn limit_unsent_bytes(_: &impl AsFd, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn has_peer_closed(socket: &impl AsFd) -> bool {
    let mut events = Events::with_capacity(1);
    let polled = Poll::new().and_then(|mut poll| {
        poll.registry().register(&mut SourceFd(&socket.as_fd().as_raw_fd()), Token(0), Interest::READABLE)?;
        poll.poll(&mut events, Some(Duration::ZERO))
    });
    polled.is_ok() && events.iter().any(|event| event.is_read_closed())
}

pub(crate) fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract addresses"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_last_at_least_as_long_as_the_timeout() {
        let count =
            |probe_ms, timeout_ms| probe_count(Duration::from_millis(probe_ms), Duration::from_millis(timeout_ms));
        assert_eq!([count(1000, 1000), count(1000, 2000), count(3000, 9000), count(3333, 10_000)], [1, 1, 2, 3]);
    }
}
