//! When a [`ClientRelay`] stops waiting, and what its client gets for the open requests.
//!
//! A lease begins when the server runs a request, but many clients count it from the reply. So a request that is not
//! blocked is *overdue* after [`Timeouts::connection_ms`] without a reply, whether or not there is a leader. It gets an
//! error, and its connection closes.
//!
//! Most libraries notice a close, and then repeat their request or fail. Redisson does not: it waits for its whole
//! timeout, and its watchdog sends no further renewal meanwhile. So the agent keeps its idle connections open through
//! an outage of any length. If one must close, each request gets an error. Redisson then passes the connection to its
//! next caller before it notices the close, so after an overdue request those *latecomers* get an error too.
//!
//! An error for a request that may have run can leave a forgotten hold. The link then ends without `AGENT BYE`, which
//! the leader counts as a break.

use super::full_server::Admission;
use super::requests::Request;
use super::{ClientRelay, Phase};
use crate::agent_protocol::frame::{CloseReason, ReplyFlags};
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::limits::AGENT_HALF_CLOSED_MS;
use crate::base::time::Millis;

/// The errors for requests that have certainly not run. Each includes its line end.
#[derive(Clone, Copy)]
pub(super) struct Errors {
    pub(super) write: &'static [u8],
    pub(super) other: &'static [u8],
}

impl Errors {
    pub(super) const fn all(error: &'static [u8]) -> Self {
        Self { write: error, other: error }
    }
}

/// Clients recognize READONLY, and connect again. Like Redis, the agent sends it only for writes: if CONFIG GET or INFO
/// gets it, StackExchange.Redis takes the server for a replica, and stops writing.
pub(super) const NO_LEADER: Errors = Errors {
    write: b"-READONLY You can't write against a read only replica. (no leader in time: the request has not run)\r\n",
    other: b"-LOADING The agent waits for a server (no leader in time: the request has not run)\r\n",
};
const CLOSES: Errors =
    Errors::all(b"-LOADING The agent closes the connection, and has not executed the request. Send it again\r\n");
const UNKNOWN_OUTCOME: &[u8] = b"-ERR The agent closes the connection. The request may have run\r\n";

/// Redisson's own timeout should be at most this much above [`Timeouts::request_ms`]. So close to it, Redisson gets no
/// error, because it repeats a renewal after a timeout, while before version 3.44 an error stops its watchdog.
const OWN_TIMEOUT_MS: i64 = 5000;

/// How long a connection waits for a leader or a reply.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// After this time, a request that has not run gets an error. Its client may be about to give it up.
    pub(crate) request_ms: i64,
    /// After this time, a connection without a leader closes, and a request without a reply is overdue.
    pub(crate) connection_ms: i64,
}

impl ClientRelay {
    /// When the connection stops waiting for a reply or a leader; `None` if it waits without a limit, or not at all.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        match self.phase {
            Phase::Forwarding | Phase::Closed(_) => return None,
            Phase::Serving => return self.overdue_at(),
            Phase::Detached | Phase::Attaching => {}
        }

        let closes_at = match self.admission {
            Admission::Undecided { deadline } => Some(deadline),
            _ if self.requests.library.may_miss_close() && !self.saved.relies_on_close() => None,
            _ => Some(Millis(self.detached_at.0 + self.timeouts.connection_ms)),
        };

        // A request is refused only if it has certainly not run.
        let refuses_at = self.request_deadline().filter(|_| self.sent == self.answered);
        [closes_at, refuses_at, self.overdue_at()].into_iter().flatten().min()
    }

    /// Must be called at [`ClientRelay::deadline`], and several times a second while a reply is late.
    pub(crate) fn check_time(&mut self, now: Millis) {
        // No reply is late while the client is still reading the earlier ones.
        if self.phase == Phase::Serving && (!self.wants_link_input() || self.link.passing_bytes > 0) {
            self.answered_at = now;
        }
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return;
        }

        match self.admission {
            Admission::Ordinary => self.give_up_without_leader(now),
            Admission::Undecided { .. } | Admission::Operator => self.refuse(MAXCLIENTS_REACHED),
        }
    }

    /// From then on, the client must not get the reply to its oldest request.
    fn overdue_at(&self) -> Option<Millis> {
        self.waiting_since().map(|since| Millis(since.0 + self.timeouts.connection_ms))
    }

    /// No leader has answered in time, or the agent is about to exit.
    pub(crate) fn give_up_without_leader(&mut self, now: Millis) {
        self.give_up(self.requests.library.errors_without_leader(), CloseReason::NoLeader, now);
    }

    /// From then on, the oldest request must not begin on a new link.
    pub(super) fn request_deadline(&self) -> Option<Millis> {
        let ms = if self.has_client_left() { AGENT_HALF_CLOSED_MS } else { self.timeouts.request_ms };
        self.waiting_since().map(|since| Millis(since.0 + ms))
    }

    /// Closes a connection that cannot continue although there is a leader. Only Redisson gets errors.
    pub(super) fn close(&mut self, reason: CloseReason, now: Millis) {
        self.give_up(self.requests.library.retries_once().then_some(CLOSES), reason, now);
    }

    /// Closes the connection. `not_run` are the errors that are safe for its client.
    pub(super) fn give_up(&mut self, not_run: Option<Errors>, reason: CloseReason, now: Millis) {
        self.phase = Phase::Closed(reason);
        if self.saved.flags.intersects(ReplyFlags::MUTED | ReplyFlags::SKIPS) || self.link.passing_bytes > 0 {
            return;
        }

        let is_overdue = self.overdue_at().is_some_and(|at| at <= now);
        let mut requests = self.requests.iter().peekable();

        // Replies come in order, so no refusal can follow a request with an unknown outcome.
        if let Some(errors) = not_run.filter(|_| self.sent == self.answered) {
            let may_write = self.may_write;
            let error = |it: &Request| if it.read(may_write) { errors.write } else { errors.other };
            requests.by_ref().for_each(|it| self.to_client.push(error(it)));
        } else if self.requests.library.may_miss_close() && self.blocked_at.is_none() {
            // Redisson repeats only a blocked request when it reconnects.
            let would_wait = |arrived| (now.since(arrived) - self.timeouts.request_ms).abs() > OWN_TIMEOUT_MS;
            while requests.next_if(|it| would_wait(it.arrived)).is_some() {
                self.to_client.push(UNKNOWN_OUTCOME);
            }
        } else if is_overdue {
            // After a bare close, many libraries would send the request again, although it has probably run.
            requests.by_ref().for_each(|_| self.to_client.push(UNKNOWN_OUTCOME));
        }

        // Otherwise the client would take the error of a latecomer for that of a request that may have run.
        let has_answered_all = requests.next().is_none() && self.requests.unparsed.is_empty();

        // Before 3.44, an error stops the watchdog. So an older Redisson gets one only if it has a long timeout.
        let (library, Timeouts { request_ms, connection_ms }) = (&self.requests.library, self.timeouts);
        let needs_error = library.retries_once() || library.may_miss_close() && request_ms > connection_ms;
        self.expects_latecomers = is_overdue && has_answered_all && needs_error;
    }

    /// Whether the caller should pass the client's input to [`ClientRelay::refuse_latecomers`], and close the
    /// connection in a pause.
    pub(crate) fn expects_latecomers(&self) -> bool {
        self.expects_latecomers
    }

    pub(crate) fn refuse_latecomers(&mut self, bytes: &[u8], now: Millis) {
        debug_assert!(self.expects_latecomers);
        while self.requests.take_oldest().is_some() {}

        self.requests.unparsed.push(bytes);
        self.requests.parse(now);
        let error = if self.requests.library.retries_once() { CLOSES.other } else { UNKNOWN_OUTCOME };
        self.requests.iter().for_each(|_| self.to_client.push(error));
        self.expects_latecomers = self.requests.unparsed.is_empty();
    }
}
