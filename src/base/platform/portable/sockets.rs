//! Options and flags of sockets.

use crate::base::platform::{Silence, keepalive};
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::net::SendFlags;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

/// No flag is needed, because a Rust program ignores SIGPIPE from its start.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::empty();

/// Works only for an idle connection. With unacknowledged data, the kernel waits for its own time limit.
pub(crate) fn close_after_silence(socket: &impl AsFd, probe: Duration, timeout: Duration) -> io::Result<()> {
    keepalive::probe_while_idle(socket, probe, timeout)
}

/// Has no effect.
pub(crate) fn set_send_timeout(_: &impl AsFd, _: Option<Duration>) -> io::Result<()> {
    Ok(())
}

/// Always `None`, so only an idle connection closes soon after its peer has vanished.
pub(crate) fn silence(_: &impl AsFd) -> Option<Silence> {
    None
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
