//! [`ClientRelay`]: the agent's side of one connection. Bytes and events go in; bytes and a [`Phase`] come out.
//!
//! ```text
//! Detached ── link opened ──> Attaching ── frame Leader ──> Serving
//!  │ ^                          │                            │
//!  │ └────────── link lost ─────┴────────────────────────────┘
//!  └── link opened for an operator at `maxclients` ──> Forwarding ── link lost ──> Closed
//! ```
//!
//! A *link* is the channel or socket that carries this connection to a node. Requests are numbered from 1. The first
//! `answered` have their replies, those up to `sent` may have run, and later ones have not left the agent. A new link
//! first *attaches*: the leader closes the earlier link, and sends the stored replies (*receipts*) of the requests that
//! have taken effect. Only then does the relay send the others again, so none runs twice.
//!
//! In a planned failover, the link ends with the frame `Moved`. The next link then continues its session.
//!
//! The relay adds no command to those of its client, and changes no reply. It only writes errors before it closes.
//!
//! This file has the events of the client and the link. In `relay/`, `answers.rs` reads what the server sends,
//! `giving_up.rs` has the timeouts, and `full_server.rs` lets an operator in at `maxclients`.

mod answers;
mod full_server;
mod giving_up;
mod library;
mod requests;
mod saved_state;
mod stamps;
#[cfg(test)]
mod tests;

pub(crate) use giving_up::Timeouts;
pub(crate) use library::SeenLibraries;

use super::Buffer;
use super::control::{Attach, ConnectionId, Control, LinkOptions};
use super::frame::{CloseReason, LeaderInfo, Member, Moved, ReplyFlags, Stamp};
use crate::base::limits::{AGENT_INPUT_BYTES_MAX, AGENT_WHOLE_REPLY_BYTES_MAX, LOGIN_INPUT_BYTES_MAX};
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Millis;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;
use full_server::Admission;
use parking_lot::Mutex;
use requests::Requests;
use saved_state::SavedState;
use stamps::Stamps;
use std::sync::Arc;

/// What the caller must do with the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Close it, if there is one, and open another one.
    Detached,
    /// The relay waits for the receipts, and sends no request of its client.
    Attaching,
    Serving,
    /// The relay only copies bytes, because the server would refuse a link of this operator.
    Forwarding,
    /// Close it, send the rest of the output, and close the connection of the client.
    Closed(CloseReason),
}

/// What has happened since the caller last took this.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) replies: u64,
    pub(crate) replies_from_receipts: u64,
    /// Requests that had not run on an earlier link, and were sent again.
    pub(crate) repeated_requests: u64,
    pub(crate) members: Option<Vec<Member>>,
    /// [`ClientRelay::leader`] has handed over to another node.
    pub(crate) has_leader_resigned: bool,
}

/// One connection of a client.
pub(crate) struct ClientRelay {
    /// The caller sends these bytes, and removes them.
    pub(crate) to_client: Buffer,
    pub(crate) to_link: Buffer,
    pub(crate) report: Report,
    pub(crate) id: ConnectionId,
    /// See [`LinkOptions`].
    pub(crate) restores_subscriptions: bool,
    timeouts: Timeouts,
    /// Whether a request is a write or a script. Only the server has the table of commands.
    may_write: fn(Argv<'_>) -> bool,
    phase: Phase,
    admission: Admission,
    requests: Requests,
    saved: SavedState,
    /// So many requests have their replies.
    answered: u64,
    /// So many requests were written to any link, and so may have run.
    sent: u64,
    stamps: Stamps,
    link: CurrentLink,
    /// The server of the last link that has served.
    leader: Option<LeaderInfo>,
    /// The last frame, if it has ended a link. Boxed, because it is rare.
    moved: Option<Box<Moved>>,
    /// When the last link that has served ended, the connection had state that no request can restore, such as a
    /// subscription that must miss no message.
    was_fixed: bool,
    /// The oldest request has reached a second leader.
    is_second_leader: bool,
    /// When the last link that has served was lost, or else when the client has connected.
    detached_at: Millis,
    answered_at: Millis,
    /// When the oldest request was blocked, if it is.
    blocked_at: Option<Millis>,
    /// The client has closed its side, or the agent stops.
    ending: Option<CloseReason>,
    /// See [`ClientRelay::drain`].
    is_drained: bool,
    /// See [`ClientRelay::expects_latecomers`].
    expects_latecomers: bool,
}

/// What ends with a link.
#[derive(Default)]
struct CurrentLink {
    input: Buffer,
    /// The number of the last request on this link.
    sent: u64,
    /// The missing bytes of a long output, of which the client has got a part.
    passing_bytes: usize,
    /// The relay sends no further request, and detaches as soon as that loses nothing.
    is_leaving: bool,
    has_asked_to_move: bool,
    /// The relay sends nothing more.
    is_finished: bool,
}

/// Events.
impl ClientRelay {
    pub(crate) fn new(id: ConnectionId, timeouts: Timeouts, may_write: fn(Argv<'_>) -> bool, now: Millis) -> Self {
        let mut saved = SavedState::default();
        saved.flags = ReplyFlags::MUST_LOG_IN;
        Self {
            to_client: Buffer::default(),
            to_link: Buffer::default(),
            report: Report::default(),
            id,
            timeouts,
            may_write,
            phase: Phase::Detached,
            admission: Admission::Ordinary,
            requests: Requests::default(),
            saved,
            answered: 0,
            sent: 0,
            stamps: Stamps::default(),
            link: CurrentLink::default(),
            leader: None,
            is_second_leader: false,
            detached_at: now,
            answered_at: now,
            blocked_at: None,
            ending: None,
            restores_subscriptions: false,
            moved: None,
            was_fixed: false,
            is_drained: false,
            expects_latecomers: false,
        }
    }

    /// All connections of an agent must get the same `seen`, before their first request.
    pub(crate) fn share_seen_libraries(&mut self, seen: &Arc<Mutex<SeenLibraries>>) {
        self.requests.library.seen = Arc::clone(seen);
    }

    /// Takes the newest answer to [`Control::Stamp`]. The caller must pass it before any input of the client, because
    /// an idle link gets no stamps of its own.
    pub(crate) fn share_stamp(&mut self, stamp: Stamp) {
        let sent = if is_made(Mistake::SharedStampFirst) { self.answered } else { self.sent };
        self.stamps.share(stamp, sent, self.answered);
    }

    pub(crate) fn receive_from_client(&mut self, bytes: &[u8], now: Millis) {
        if self.phase == Phase::Forwarding {
            return self.to_link.push(bytes);
        }
        self.requests.unparsed.push(bytes);
        self.advance(now);
    }

    /// The client has closed at least its sending side, or the agent stops. Open requests still get their replies.
    pub(crate) fn end(&mut self, reason: CloseReason, now: Millis) {
        if !self.has_client_left() {
            self.ending = Some(reason);
        }
        self.advance(now);
    }

    /// The agent stops, and the server will close the connection between two requests. True only for the first call.
    pub(crate) fn drain(&mut self, now: Millis) -> bool {
        let is_new = !std::mem::replace(&mut self.is_drained, true);
        self.advance(now);
        is_new
    }

    /// The client cannot be reached, but has not left.
    pub(crate) fn abort(&mut self) {
        self.phase = Phase::Closed(CloseReason::Client);
    }

    pub(crate) fn link_opened(&mut self) {
        debug_assert_eq!(self.phase, Phase::Detached, "a connection has one link at a time");
        if self.needs_spare_connection() {
            return self.begin_forwarding();
        }

        self.phase = Phase::Attaching;
        self.attach();

        let mut skips_attaching = false;
        Mistake::SendBeforeAttached.replace(&mut skips_attaching, self.sent == 0);
        if skips_attaching {
            self.phase = Phase::Serving;
            self.send_requests();
        }
    }

    /// The link has closed, or the caller gives it up. It has not worked `since` then.
    pub(crate) fn link_lost(&mut self, since: Millis) {
        let link = std::mem::take(&mut self.link);
        self.to_link.clear();

        // A failed attempt to attach does not restart the wait for a leader.
        if self.phase == Phase::Serving {
            self.detached_at = since.max(self.answered_at);
            self.was_fixed = self.saved.flags.contains(ReplyFlags::FIXED);
        }

        self.phase = match (self.phase, self.ending) {
            (Phase::Closed(_), _) => self.phase,
            // A leader keeps the session. Even a client that has left needs a link, to release its session locks.
            _ if self.handover().is_some() => Phase::Detached,
            (_, Some(reason)) if link.is_finished || self.has_client_left() => Phase::Closed(reason),
            (Phase::Forwarding, _) => Phase::Closed(CloseReason::Unprotected),
            // The client has a part of a long reply, and no receipt has the rest.
            _ if link.passing_bytes > 0 => Phase::Closed(CloseReason::NoReceipt),
            // With open requests, the client first gets the replies from its receipts.
            _ if self.was_fixed && self.sent == self.answered => Phase::Closed(CloseReason::State),
            _ => Phase::Detached,
        };
    }

    /// Another node is better than that of the link, or no longer is.
    pub(crate) fn prefer_other_node(&mut self, prefers: bool, now: Millis) {
        self.link.is_leaving = prefers;

        // A link that still attaches carries no request, so dropping it loses nothing. But it may be the one link that
        // gets a handed-over session, and a client that has left would get no further link.
        if prefers && self.phase == Phase::Attaching && !self.has_client_left() && self.handover().is_none() {
            self.link_lost(now);
        }
        self.advance(now);
    }

    /// The caller has delayed the next link of an [idle](Self::is_idle) client until `now`, although a node served.
    pub(crate) fn restart_wait(&mut self, now: Millis) {
        self.detached_at = now;
    }

    /// Closes the connection after this error, which includes its line end.
    pub(crate) fn refuse(&mut self, error: &[u8]) {
        // The client would take it for the reply to a request that may have run.
        if self.sent == self.answered {
            self.to_client.push(error);
        }
        self.phase = Phase::Closed(CloseReason::Server);
    }
}

/// Queries.
impl ClientRelay {
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// The server of the last link that has served.
    pub(crate) fn leader(&self) -> Option<LeaderInfo> {
        self.leader
    }

    /// Since when the relay waits for a reply that a healthy server sends at once.
    pub(crate) fn waiting_since(&self) -> Option<Millis> {
        let arrived = self.requests.oldest_arrival().filter(|_| self.blocked_at.is_none())?;
        Some(arrived.max(self.answered_at))
    }

    /// Whether the client would not notice if its next link came later.
    pub(crate) fn is_idle(&self) -> bool {
        let is_open = self.leader.is_some() && self.ending.is_none() && !self.is_drained;
        is_open && self.requests.is_empty() && self.requests.unparsed.is_empty() && !self.saved.needs_link()
    }

    pub(crate) fn wants_client_input(&self) -> bool {
        let is_within_request = !self.requests.unparsed.is_empty() || self.is_in_transaction();
        let has_space = match self.phase {
            Phase::Closed(_) => false,
            Phase::Forwarding => self.to_link.len() < AGENT_WHOLE_REPLY_BYTES_MAX,
            // Input waits only while replies will make space. A client that does not read them may first want to send
            // its whole pipeline, and the close of a blocked client must be noticed.
            _ if self.requests.is_full() && self.wants_link_input() && self.blocked_at.is_none() => false,
            _ => !self.is_input_full(),
        };

        // While the agent stops, a client may only complete the request or transaction that it has begun.
        has_space && !self.has_client_left() && (self.ending.is_none() || is_within_request)
    }

    /// A client that does not read stops its link, so that the output limits of the server apply to it.
    pub(crate) fn wants_link_input(&self) -> bool {
        self.to_client.len() < AGENT_WHOLE_REPLY_BYTES_MAX || self.phase == Phase::Attaching
    }

    /// Whether the caller must close the sending side of the link after [`ClientRelay::to_link`].
    pub(crate) fn is_link_finished(&self) -> bool {
        self.link.is_finished
    }

    /// Whether the client has closed at least its sending side.
    pub(crate) fn has_client_left(&self) -> bool {
        self.ending == Some(CloseReason::Client)
    }

    /// Set while a session waits for the next link. Only one link can get it.
    pub(crate) fn handover(&self) -> Option<u64> {
        self.moved.as_ref()?.handover
    }

    fn is_in_transaction(&self) -> bool {
        self.saved.flags.contains(ReplyFlags::IN_TRANSACTION)
    }

    fn is_input_full(&self) -> bool {
        let must_log_in = self.saved.flags.contains(ReplyFlags::MUST_LOG_IN);
        self.requests.unparsed.len() >= if must_log_in { LOGIN_INPUT_BYTES_MAX } else { AGENT_INPUT_BYTES_MAX }
    }
}

/// Decisions.
impl ClientRelay {
    fn attach(&mut self) {
        let attach = Attach { id: self.id, answered: self.answered, sent: self.sent, stamp: self.stamps.valid };
        let options = LinkOptions { handover: self.handover(), restores_subscriptions: self.restores_subscriptions };
        Control::Attach(attach, options).write(self.to_link.end());
    }

    /// Passes all input of the client to the link unchanged, now and later. No request may have been sent.
    fn begin_forwarding(&mut self) {
        self.to_link.push(&std::mem::take(&mut self.requests).to_bytes());
        self.phase = Phase::Forwarding;
        self.link.is_finished = self.ending.is_some();
    }

    /// Does what has become possible after an event.
    fn advance(&mut self, now: Millis) {
        self.requests.parse(now);
        self.decide_admission();

        match (self.phase, self.ending) {
            (Phase::Serving, _) if !self.link.is_finished => self.serve(),
            (Phase::Forwarding, Some(_)) => self.link.is_finished = true,
            // The next link must reach the session that waits on the leader, even if only to end it.
            _ if self.handover().is_some() => {}
            // Only a new client may have closed its sending side and still wait. Any other has given up.
            (Phase::Detached | Phase::Attaching, Some(reason))
                if self.requests.is_empty() || self.has_client_left() && self.leader.is_some() =>
            {
                self.phase = Phase::Closed(reason);
            }
            _ => {}
        }
    }

    /// Sends what the attached link may carry now.
    fn serve(&mut self) {
        if self.link.is_leaving && self.can_leave() {
            // New requests wait until this link has brought all its replies.
            if self.link.sent != self.answered || self.link.passing_bytes > 0 {
                return;
            }

            // The server may ignore this, so requests continue. `Moved` says which of them it has taken.
            self.link.has_asked_to_move = true;
            Control::Move.write(self.to_link.end());
        }

        self.send_requests();
        self.end_if_due();
    }

    /// Closes the connection, or the sending side of its link, if no further request can follow.
    fn end_if_due(&mut self) {
        // As in Redis, the requests before invalid input get their replies first.
        let has_all_replies = self.requests.is_empty() && self.link.passing_bytes == 0;
        if has_all_replies && (self.requests.error.is_some() || self.is_input_full()) {
            if let Some(error) = self.requests.error {
                Encoder::new(self.to_client.end(), false).error(&error.wire_text());
            }
            self.phase = Phase::Closed(CloseReason::Protocol);
            return;
        }

        let is_at_rest = || has_all_replies && self.requests.unparsed.is_empty() && !self.is_in_transaction();
        let has_sent_all = match self.ending {
            None if self.saved.flags.contains(ReplyFlags::CLOSES_AT_REST) && is_at_rest() => {
                self.phase = Phase::Closed(CloseReason::Stop);
                return;
            }
            None => return,
            // Beyond the limit for open requests, the client may have left input that must still run.
            Some(CloseReason::Client) => !self.requests.is_full() && self.requests.error.is_none(),
            // Until the replies are there, the connection can still continue on another link.
            Some(_) => is_at_rest(),
        };

        // A blocked request may never end, and must not take a lock or an element for a client that is gone.
        self.link.is_finished = has_sent_all || self.blocked_at.is_some();
        if self.link.is_finished && self.has_client_left() {
            // Without this, the server assumes that only the agent has failed, and keeps the session locks.
            Control::Bye.write(self.to_link.end());
        }
    }

    /// Whether the connection loses nothing if it continues through another node.
    fn can_leave(&self) -> bool {
        let watches = self.saved.flags.contains(ReplyFlags::WATCHES);
        !watches && !self.link.has_asked_to_move && self.ending.is_none() && !self.is_drained
    }

    fn send_requests(&mut self) {
        let last = self.answered + self.requests.len() as u64;
        if self.link.sent < last {
            // `AGENT ACK` lets the server drop old receipts. But a server that drains the connection delays pipelines,
            // and would take it for the start of one.
            if !self.is_drained {
                Control::Ack(self.answered).write(self.to_link.end());
            }

            let unsent = self.requests.after((self.link.sent - self.answered) as usize);
            unsent.for_each(|request| self.to_link.push(request));
            self.link.sent = last;
            self.sent = last;
        }
    }
}
