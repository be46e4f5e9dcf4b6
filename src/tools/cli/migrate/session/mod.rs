//! [`Session`]: follows the requests and replies of one client. It has no sockets.
//!
//! A switch needs two things from each connection. It must know when no request is running on the source any more, and
//! it must build the same connection on the target: with the same user, database, subscriptions and so on.
//!
//! So the relay calls [`Session::send`] for each request, and [`Session::receive`] for each frame from the source. The
//! source replies in order, so a queue of the *open* requests tells which one a reply answers. A request changes the
//! connection only when its reply arrives: after `SELECT 2`, the database is 2 if the reply is `OK`, and otherwise not.
//!
//! - `request` has the entries of that queue, and says what kind each request is.
//! - `state` has what the replies have changed, and the requests that tell the target the same.
//! - `subscriptions` and `blocked` handle the requests that have several replies, or none for a long time.
//! - `substitutes` and `topology` have the few requests and replies that the proxy changes.

mod blocked;
mod request;
mod state;
mod subscriptions;
mod substitutes;
#[cfg(test)]
mod tests;
mod topology;

pub(super) use blocked::destination_of;
pub(super) use state::Step;

use super::leases::DbKey;
use super::traffic::{Traffic, remember};
use crate::execution::engine::{Commands, Family, RegisteredCommand};
use crate::execution::server_commands::FAMILIES;
use crate::protocol::request::{Argv, Owned};
use crate::tools::cli::address::Address;
use crate::tools::cli::frames::{self, error_of, is_message};
use crate::tools::cli::system::{Uptime, now};
use blocked::Blocked;
use request::{Kind, OpenRequest};
use state::{ReplyMode, State};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::time::Duration;
use subscriptions::Progress;

#[derive(Default)]
pub(super) struct Session {
    /// The requests without a reply, oldest first.
    open: VecDeque<OpenRequest>,
    /// The connection as it is after the last reply.
    state: State,
    /// The connection as it will be after the last request, if all open requests succeed.
    expected: Expected,
    /// The time of the last reply, or of the oldest open request if that is later.
    waiting_since: Uptime,
    /// Whether the client has sent a request.
    pub(super) has_begun: bool,
    /// Whether the source has accepted a request, so the client has logged in or needs no login.
    pub(super) is_accepted: bool,
}

/// What the session must know about the next request before the replies to the earlier ones have arrived.
#[derive(Default)]
struct Expected {
    is_after_multi: bool,
    is_watching: bool,
    /// Whether a login is open, or queued in a transaction, so that the user of the next request is not known yet.
    may_change_user: bool,
}

impl Expected {
    fn follow(&mut self, command: &str) {
        self.may_change_user |= matches!(command, "auth" | "hello" | "reset");
        match command {
            "multi" => self.is_after_multi = true,
            "watch" | "unwatch" if !self.is_after_multi => self.is_watching = command == "watch",
            "exec" | "discard" | "reset" => (self.is_after_multi, self.is_watching) = (false, false),
            _ => {}
        }
    }
}

/// The command of a request. `None` if holdfast lacks it.
pub(super) fn command_of(argv: Argv<'_>) -> Option<&'static RegisteredCommand> {
    Commands::standard(Family::commands(FAMILIES)).resolve(argv)
}

/// Requests.
impl Session {
    /// The relay is about to send this request of the client. Returns another one if that must go in its place.
    pub(super) fn send(&mut self, argv: Argv<'_>, traffic: &mut Traffic) -> Option<Vec<u8>> {
        let row = command_of(argv);
        let command = row.map_or("", |row| row.full_name);
        let is_after_multi = self.expected.is_after_multi;
        self.has_begun = true;
        if self.open.is_empty() {
            // Each earlier login has its reply, except one that waits for EXEC.
            self.expected.may_change_user &= is_after_multi;
            self.waiting_since = now();
        }

        if let Some(refusal) = substitutes::refusal(command, argv, is_after_multi) {
            self.open.push_back(OpenRequest::own(Kind::Ordinary));
            return Some(refusal);
        }

        traffic.note_own_request(argv);
        let knows_user = !self.expected.may_change_user || self.open.is_empty();
        self.open.push_back(OpenRequest {
            sample: if knows_user { traffic.note_request(&self.state.user, row, argv) } else { None },
            awaiting_user: (!knows_user).then(|| Owned::new(argv)),
            queued: is_after_multi.then(|| frames::request(argv)),
            kind: Kind::of(command, argv, is_after_multi, traffic),
        });
        self.expected.follow(command);
        substitutes::replacement(command, argv, traffic)
    }

    /// Returns a PING for the relay to send, whose reply shows that the source has run the requests before it. An error
    /// shows that too. If the last request may block, the PING must precede it. Returns nothing after MULTI, because
    /// the source would only queue it.
    pub(super) fn own_ping(&mut self, traffic: &mut Traffic) -> Vec<u8> {
        if self.expected.is_after_multi {
            return Vec::new();
        }
        let at = self.open.len() - usize::from(self.may_block());
        self.open.insert(at, OpenRequest::own(Kind::OwnPing));
        traffic.note_own_request(&[b"PING"]);
        frames::request(&[b"PING"])
    }
}

/// Replies.
impl Session {
    /// The source has sent a frame. Returns what the client gets.
    pub(super) fn receive<'a>(&mut self, frame: &'a [u8], traffic: &mut Traffic) -> Option<Cow<'a, [u8]>> {
        let for_client = if self.take_confirmation(frame) {
            Some(frame.into())
        } else if self.answers_no_request(frame) {
            traffic.note_message(frame);
            Some(frame.into())
        } else {
            self.take_reply(frame, traffic)
        };

        // No login precedes the oldest open request any more, so its user is known.
        if let Some(oldest) = self.open.front_mut()
            && let Some(request) = oldest.awaiting_user.take()
        {
            let argv = request.argv();
            oldest.sample = traffic.note_request(&self.state.user, command_of(&argv), &argv);
        }
        for_client
    }

    /// Returns whether the frame confirms a subscription, or its end. The last one closes its request.
    fn take_confirmation(&mut self, frame: &[u8]) -> bool {
        let Some(OpenRequest { kind: Kind::Subscription(confirmations), .. }) = self.open.front_mut() else {
            return false;
        };
        let progress = confirmations.apply(frame, &mut self.state.subscriptions);
        if let Progress::Complete = progress {
            self.open.pop_front();
            self.state.count_reply();
        }
        !matches!(progress, Progress::Unrelated)
    }

    /// Whether the frame is a push of RESP3, a message for a subscriber in RESP2, or a line of MONITOR.
    fn answers_no_request(&self, frame: &[u8]) -> bool {
        match frame {
            [b'>', ..] => true,
            [b'*', ..] => !self.state.is_resp3 && self.is_subscriber() && is_message(frame),
            [b'+', b'0'..=b'9', ..] => self.state.is_monitor,
            _ => false,
        }
    }

    /// Closes the oldest open request with this reply. Returns what the client gets.
    fn take_reply<'a>(&mut self, reply: &'a [u8], traffic: &mut Traffic) -> Option<Cow<'a, [u8]>> {
        let Some(OpenRequest { kind, queued, sample, .. }) = self.open.pop_front() else { return Some(reply.into()) };
        if !self.open.is_empty() {
            self.waiting_since = now();
        }
        if let Kind::OwnPing = kind {
            return None;
        }

        let error = error_of(reply);
        let mut is_wanted = self.state.count_reply();
        let without_addresses = if let Kind::Topology = kind { topology::without_addresses(reply) } else { None };
        // QUIT and RESET need no login, so their replies are no proof of one.
        let proves_login = error.is_none() && !matches!(kind, Kind::StateChange("quit" | "reset", _));
        if let Some(refused) = sample.filter(|_| error.is_some()) {
            traffic.samples.remove(refused);
        }

        if let Kind::StateChange(command, request) = kind {
            self.state.apply(command, request, queued, reply, traffic);
            // These two set the mode of CLIENT REPLY, which applies to their own reply already.
            if error.is_none() && matches!(command, "client|reply" | "reset") {
                is_wanted = self.state.reply_mode == ReplyMode::On;
            }
        } else {
            note_needs(kind, error, queued.is_some(), traffic);
            self.state.queue(queued.filter(|_| error.is_none()));
        }

        if proves_login && !self.is_accepted {
            self.is_accepted = true;
            if !self.state.has_login() {
                traffic.note_login(b"", Vec::new());
            }
        }
        is_wanted.then(|| without_addresses.map_or(reply.into(), Cow::Owned))
    }
}

/// Notes the script or the command that the target must have too, unless the source has refused it.
fn note_needs(kind: Kind, error: Option<&[u8]>, is_queued: bool, traffic: &mut Traffic) {
    match kind {
        // The source also keeps a script that fails while it runs, but none that it refuses with NOAUTH or NOPERM. Only
        // a result proves that the code is valid.
        Kind::NewScript(code) if error.is_none_or(|error| !error.starts_with(b"NO")) => {
            traffic.note_script(&code, error.is_none() && !is_queued);
        }
        Kind::UnseenScript(sha) if error.is_none() && !traffic.has_sha(&sha) => {
            remember(&mut traffic.unseen_scripts, sha.to_ascii_lowercase());
        }
        Kind::MissingCommand(name) if error.is_none() => remember(&mut traffic.missing_commands, name),
        _ => {}
    }
}

/// What the pause waits for.
impl Session {
    pub(super) fn has_open_requests(&self) -> bool {
        !self.open.is_empty()
    }

    /// How long the client has waited for a reply that the pause would have to wait for, too.
    pub(super) fn waiting_time(&self) -> Duration {
        if self.open.is_empty() || self.is_blocked() { Duration::ZERO } else { now() - self.waiting_since }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.expected.is_after_multi || self.expected.is_watching
    }

    /// Whether the last request may block. The relay sends no other before its reply, so that it can be ended alone.
    pub(super) fn may_block(&self) -> bool {
        self.blocking().is_some()
    }

    /// Whether such a request is the only open one.
    pub(super) fn is_blocked(&self) -> bool {
        self.open.len() == 1 && self.may_block()
    }

    fn blocking(&self) -> Option<&Blocked> {
        if let Kind::Blocking(blocked) = &self.open.back()?.kind { Some(blocked) } else { None }
    }

    /// See [`Blocked::reads_from_end`].
    pub(super) fn reads_from_end(&self) -> bool {
        self.blocking().is_some_and(Blocked::reads_from_end)
    }

    /// See [`destination_of`].
    pub(super) fn blocked_destination(&self) -> Option<DbKey> {
        Some((self.state.db, self.blocking()?.destination()?))
    }
}

/// What the target must be told.
impl Session {
    /// The requests that give a connection to the target the same state. `None` if it must close instead.
    pub(super) fn steps(&self, administrator: &Address) -> Option<Vec<Step>> {
        self.state.steps(administrator)
    }

    /// The request with which the target takes over the dropping of replies. It has no reply.
    pub(super) fn reply_mode_request(&self) -> Vec<u8> {
        match self.state.reply_mode {
            ReplyMode::On => Vec::new(),
            ReplyMode::Off => frames::request(&[b"CLIENT", b"REPLY", b"OFF"]),
            ReplyMode::Skip => frames::request(&[b"CLIENT", b"REPLY", b"SKIP"]),
        }
    }

    /// The blocked request, with the rest of its timeout.
    pub(super) fn blocked_request(&self) -> Option<Vec<u8>> {
        self.blocking().map(Blocked::remainder)
    }

    pub(super) fn is_subscriber(&self) -> bool {
        self.subscriptions().next().is_some()
    }

    /// The channels and patterns.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.state.subscriptions.iter().map(|(_, channel)| channel)
    }
}
