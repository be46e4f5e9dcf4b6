//! Notices that the machine of a client has vanished, without closing the connection of one that only reads slowly.
//!
//! The kernel's own timeout for that (`TCP_USER_TIMEOUT`) also ends a connection whose peer answers each probe, but has
//! no space for more data. So the owner of a socket asks the kernel from time to time, and decides itself.
//! Only where the kernel does not tell, as in an emulator or a sandbox, the socket gets that timeout instead.

use super::SharedServer;
use super::link::Link;
use super::stream::{WriteHalf, keepalive_times};
use crate::base::platform::{Silence, keepalive, sockets};
use crate::base::shrink::Shrink;
use crate::execution::session::SessionFlags;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use parking_lot::Mutex;
use socket2::SockRef;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

/// The shortest time between two checks of a socket.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// The time in which a peer must answer. It is less than [`CHECK_PAUSE`], because the kernel's clock is coarse.
const ANSWER_TIME: Duration = Duration::from_millis(950);

/// Decides for one TCP socket when its peer has been silent for too long.
pub(crate) struct SilenceWatch {
    timeout: Duration,
    /// The length of the silence at the last check, if the kernel was waiting for an answer then.
    unanswered: Option<Duration>,
    /// Whether the socket has the kernel's own timeout, because the last check has learned nothing.
    has_send_timeout: bool,
}

impl SilenceWatch {
    /// Also makes the kernel probe the connection while it is idle, so that a living peer is never silent for long.
    pub(crate) fn start(socket: &impl AsFd, timeout: Duration) -> io::Result<Self> {
        let (probe, limit) = keepalive_times(timeout);
        keepalive::probe_while_idle(socket, probe, limit)?;
        Ok(Self::new(timeout))
    }

    fn new(timeout: Duration) -> Self {
        Self { timeout, unanswered: None, has_send_timeout: false }
    }

    /// Returns the time until the next check is due.
    ///
    /// # Errors
    /// The peer has vanished. The caller must treat that like an error of the socket.
    pub(crate) fn check(&mut self, socket: &impl AsFd) -> io::Result<Duration> {
        self.check_with(socket, sockets::silence(socket))
    }

    fn check_with(&mut self, socket: &impl AsFd, silence: Option<Silence>) -> io::Result<Duration> {
        self.use_send_timeout(socket, silence.is_none());
        let Some(silence) = silence else {
            self.unanswered = None;
            return Ok(CHECK_PAUSE);
        };

        self.judge(silence).inspect_err(|_| {
            // Otherwise the kernel would keep the unsent data for minutes after the close.
            let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
        })
    }

    /// The timeout counts from the oldest unacknowledged data, so it also covers the time before this call.
    fn use_send_timeout(&mut self, socket: &impl AsFd, is_needed: bool) {
        if is_needed == self.has_send_timeout {
            return;
        }

        self.has_send_timeout = is_needed;
        let (_, limit) = keepalive_times(self.timeout);
        if let Err(error) = sockets::set_send_timeout(socket, is_needed.then_some(limit)) {
            tracing::debug!("Cannot set options of a socket: {error}");
        }
    }

    fn judge(&mut self, Silence { duration, awaits_answer }: Silence) -> io::Result<Duration> {
        let earlier = std::mem::replace(&mut self.unanswered, awaits_answer.then_some(duration));
        if !awaits_answer {
            return Ok(self.timeout.saturating_sub(duration + CHECK_PAUSE).max(CHECK_PAUSE));
        }

        // The probes of a closed window can be minutes apart, so a long silence alone proves nothing.
        let is_overdue = earlier.is_some_and(|earlier| duration >= earlier + ANSWER_TIME);
        if is_overdue && duration >= self.timeout { Err(io::ErrorKind::TimedOut.into()) } else { Ok(CHECK_PAUSE) }
    }
}

impl WriteHalf {
    /// The socket, unless its peer is on this machine or other clients share it with this one.
    pub(crate) fn own_tcp_socket(&self) -> Option<impl AsFd + Send + '_> {
        self.socket().filter(|_| matches!(self, Self::Tcp(_) | Self::Tls(_)))
    }

    /// Returns only with an error: when the client's machine has not answered for `timeout`.
    pub(crate) async fn fail_after_silence<T>(&self, timeout: Duration) -> io::Result<T> {
        let Some(socket) = self.own_tcp_socket() else { return std::future::pending().await };
        let mut watch = SilenceWatch::start(&socket, timeout)?;
        let mut pause = CHECK_PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            pause = watch.check(&socket)?;
        }
    }
}

/// The connections on which a lock depends. Each has the number of checks that it can skip.
#[derive(Default)]
pub(super) struct WatchedLinks(Mutex<AHashMap<ClientId, (SilenceWatch, u64)>>);

impl SharedServer {
    /// From now on the connection closes if the machine of its client has not answered for `lock-session-timeout`.
    pub(crate) fn watch_silence(&self, link: &Link) {
        if link.session.info.lock().forwarded_by.is_some() {
            // The other node watches the client, and always reads from this socket unless it hangs.
            return link.shorten_keepalive(self);
        }

        let Some(socket) = link.writer.own_tcp_socket() else { return };
        let timeout = self.session_timeout();
        let mut watched = self.watched_links.0.lock();
        if watched.get(&link.session.id).is_none_or(|(watch, _)| watch.timeout != timeout) {
            match SilenceWatch::start(&socket, timeout) {
                Ok(watch) => drop(watched.insert(link.session.id, (watch, 0))),
                Err(error) => tracing::debug!("Cannot set options of a socket: {error}"),
            }
        }
    }

    /// Closes a watched connection if its peer has vanished. Must be called once a second for each connection.
    pub(crate) fn check_silence(&self, link: &Link) {
        let mut watched = self.watched_links.0.lock();
        let Some((watch, skipped)) = watched.get_mut(&link.session.id) else { return };
        if *skipped > 0 {
            *skipped -= 1;
            return;
        }

        let checked = link.writer.own_tcp_socket().map(|socket| watch.check(&socket));
        match checked {
            Some(Ok(pause)) => *skipped = pause.as_secs().saturating_sub(1),
            Some(Err(error)) => {
                link.note_error(&error);
                link.session.set_flags(SessionFlags::KILLED);
                link.wake();
            }
            None => {}
        }
    }

    /// The session leaves, and may return with another socket.
    pub(super) fn end_silence_watch(&self, link: &Link) {
        self.watched_links.0.lock().remove(&link.session.id);
    }

    /// Forgets the connections that have closed.
    pub(crate) fn forget_closed_links(&self) {
        let mut watched = self.watched_links.0.lock();
        watched.retain(|id, _| self.links.contains_key(id));
        watched.shrink_if_sparse();
    }
}

/// Says why the connection of a client has ended although neither side has closed it.
pub(crate) fn log_vanished(addr: &str) {
    tracing::warn!(
        limited = true,
        "Closed the connection from {addr}, because its machine has stopped answering. It is down, or the network has \
         cut it off"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the check that gives up. Each has the seconds of silence, and whether an answer is missing.
    fn gives_up_at(checks: &[(u64, bool)]) -> Option<usize> {
        let mut watch = SilenceWatch::new(Duration::from_secs(10));
        checks.iter().position(|&(seconds, awaits_answer)| {
            watch.judge(Silence { duration: Duration::from_secs(seconds), awaits_answer }).is_err()
        })
    }

    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    #[test]
    fn socket_has_the_timeout_of_the_kernel_only_while_its_silence_is_unknown() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let timeout = Duration::from_secs(10);
        let mut watch = SilenceWatch::new(timeout);
        let known = Silence { duration: Duration::ZERO, awaits_answer: false };
        for (silence, expected) in [(None, Some(timeout)), (Some(known), None)] {
            watch.check_with(&socket, silence).expect("the peer has not vanished");
            assert_eq!(SockRef::from(&socket).tcp_user_timeout().expect("an option"), expected);
        }
    }

    #[test]
    fn peer_that_does_not_answer_has_the_whole_timeout() {
        assert_eq!(gives_up_at(&[(1, false), (8, true), (9, true), (10, true)]), Some(3));
    }

    #[test]
    fn peer_with_a_closed_window_stays_until_it_misses_a_probe() {
        assert_eq!(gives_up_at(&[(59, false), (60, true), (1, false), (119, false), (120, true), (1, true)]), None);
        assert_eq!(gives_up_at(&[(59, false), (60, true), (61, true)]), Some(2));
    }
}
