//! [`Session`]: follows the requests and replies of one client, so that the proxy knows which requests are open, and
//! can build the same connection on another server. It has no sockets.

mod blocked;
mod state;
#[cfg(test)]
mod tests;
mod topology;

pub(super) use state::Step;

use super::samples::SampleId;
use super::traffic::{Traffic, remember};
use crate::execution::engine::{Commands, Family, RegisteredCommand};
use crate::execution::server_commands::FAMILIES;
use crate::protocol::request::{Argv, Owned};
use crate::tools::cli::address::Address;
use crate::tools::cli::frames::{self, error_of, is_message, leading_strings};
use crate::tools::cli::system::{Uptime, now};
use blocked::Blocked;
use state::{ReplyMode, State};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::time::Duration;

/// The names of the commands for channels, patterns and shard channels, which their confirmations repeat.
const SUBSCRIBE: [&str; 3] = ["subscribe", "psubscribe", "ssubscribe"];
const UNSUBSCRIBE: [&str; 3] = ["unsubscribe", "punsubscribe", "sunsubscribe"];

/// What the reply to a request means.
enum Awaited {
    Nothing,
    /// The reply to a PING of the proxy, which the client must not get.
    OwnPing,
    /// If it succeeds, the request has changed the connection.
    Change(&'static str, Owned),
    /// One confirmation for each channel, or one error. Without a channel, UNSUBSCRIBE has one for each subscription.
    Confirmations {
        kind: usize,
        adds: bool,
        missing: Option<usize>,
    },
    Blocked(Box<Blocked>),
    /// The reply may name other servers.
    Topology,
    Script(Vec<u8>),
    UnseenScript(Vec<u8>),
    MissingCommand(Vec<u8>),
}

struct OpenRequest {
    awaited: Awaited,
    /// The request, if it follows MULTI.
    queued: Option<Vec<u8>>,
    sample: Option<SampleId>,
    /// The request, until the replies before it have shown its user. Only then does the [`Traffic`] learn of it.
    unnoted: Option<Owned>,
}

impl OpenRequest {
    fn plain(awaited: Awaited) -> Self {
        Self { awaited, queued: None, sample: None, unnoted: None }
    }
}

#[derive(Default)]
pub(super) struct Session {
    /// The requests without a reply, oldest first.
    open: VecDeque<OpenRequest>,
    /// The connection after the last reply.
    state: State,
    /// Whether an open request, or one in the open transaction, may change the user.
    may_change_user: bool,
    /// These two describe the connection after the last request, if all open requests succeed.
    has_sent_multi: bool,
    has_sent_watch: bool,
    /// The time of the last reply, or of the oldest open request if that is later.
    waiting_since: Uptime,
    /// Whether a request was sent.
    pub(super) has_begun: bool,
    /// Whether the source has accepted a request, so the client has logged in or needs no login.
    pub(super) is_accepted: bool,
}

pub(super) fn command_of(argv: Argv<'_>) -> Option<&'static RegisteredCommand> {
    Commands::standard(Family::commands(FAMILIES)).resolve(argv)
}

impl Session {
    /// The client's request goes to the source. Returns another one if that must go in its place.
    pub(super) fn send(&mut self, argv: Argv<'_>, traffic: &mut Traffic) -> Option<Vec<u8>> {
        let row = command_of(argv);
        let name = row.map_or("", |row| row.full_name);
        self.has_begun = true;
        if self.open.is_empty() {
            self.may_change_user &= self.has_sent_multi;
            self.waiting_since = now();
        }
        if self.is_refused(name, argv) {
            // The source reports the unknown command in the right order, and aborts a transaction.
            let words = argv[..argv.len().min(2)].join(&b' ').to_ascii_uppercase();
            self.open.push_back(OpenRequest::plain(Awaited::Nothing));
            return Some(frames::request(
                &[&[&words[..], b" (not available through holdfast migrate proxy)"].concat()],
            ));
        }

        traffic.note_own_request(argv);
        let unnoted = (self.may_change_user && !self.open.is_empty()).then(|| Owned::new(argv));
        let sample = if unnoted.is_none() { traffic.note_request(&self.state.user, row, argv) } else { None };
        let queued = self.has_sent_multi.then(|| frames::request(argv));
        let awaited = self.awaited(name, argv, traffic);
        self.open.push_back(OpenRequest { awaited, queued, sample, unnoted });
        self.may_change_user |= matches!(name, "auth" | "hello" | "reset");

        match (name, argv) {
            ("multi", _) => self.has_sent_multi = true,
            ("watch" | "unwatch", _) if !self.has_sent_multi => self.has_sent_watch = name == "watch",
            ("exec" | "discard" | "reset", _) => (self.has_sent_multi, self.has_sent_watch) = (false, false),
            // The proxy drops the replies itself, because it could not tell otherwise when a request has run.
            ("client|reply", [_, _, mode]) if ReplyMode::of(mode).is_some() => {
                return Some(frames::request(&[b"CLIENT", b"REPLY", b"ON"]));
            }
            // If the proxy lacks a script, the client must load it, or its next EVALSHA could fail after the switch.
            ("script|exists", [_, _, shas @ ..]) => {
                let known = shas.iter().map(|sha| if traffic.has_sha(sha) { *sha } else { b"unknown" });
                return Some(frames::request(&Vec::from_iter(argv[..2].iter().copied().chain(known))));
            }
            _ => {}
        }
        None
    }

    /// Whether the request could lead the client around the proxy, or has replies that the proxy cannot count.
    fn is_refused(&self, name: &str, argv: Argv<'_>) -> bool {
        let is = |at: usize, word: &str| argv.get(at).is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        match name {
            "cluster|slots" | "cluster|shards" | "cluster|nodes" | "cluster|replicas" | "cluster|slaves" => true,
            "sync" | "psync" | "replconf" | "script|debug" => true,
            "client|reply" | "monitor" => self.has_sent_multi,
            "" if is(0, "cluster") => is(1, "replicas") || is(1, "slaves"),
            "" => is(0, "sentinel") || is(0, "psync") || is(0, "client") && is(1, "maint_notifications"),
            _ => name.starts_with("sentinel") || self.has_sent_multi && name.ends_with("subscribe"),
        }
    }

    fn awaited(&self, name: &'static str, argv: Argv<'_>, traffic: &Traffic) -> Awaited {
        match (name, argv) {
            ("", _) => {
                // The second word is a subcommand only if the first one is known. Otherwise it may be a secret.
                let is_container = command_of(&argv[..1]).is_some();
                Awaited::MissingCommand(argv[..1 + usize::from(is_container)].join(&b' ').to_ascii_uppercase())
            }
            ("eval" | "eval_ro", [_, code, ..]) | ("script|load", [_, _, code]) if !traffic.has_valid_code(code) => {
                Awaited::Script(code.to_vec())
            }
            ("evalsha" | "evalsha_ro", [_, sha, ..]) if !traffic.has_sha(sha) => Awaited::UnseenScript(sha.to_vec()),
            _ if State::is_changed_by(name) => Awaited::Change(name, Owned::new(argv)),
            _ if name.ends_with("subscribe") => {
                let at = SUBSCRIBE.iter().chain(&UNSUBSCRIBE).position(|it| *it == name).expect("there are six");
                let missing = (argv.len() > 1).then(|| argv.len() - 1);
                Awaited::Confirmations { kind: at % SUBSCRIBE.len(), adds: at < SUBSCRIBE.len(), missing }
            }
            _ if self.has_sent_multi => Awaited::Nothing,
            ("info" | "role", _) => Awaited::Topology,
            _ => Blocked::of(name, argv).map_or(Awaited::Nothing, |blocked| Awaited::Blocked(Box::new(blocked))),
        }
    }

    /// The source has sent a frame. Returns what the client gets.
    pub(super) fn receive<'a>(&mut self, frame: &'a [u8], traffic: &mut Traffic) -> Option<Cow<'a, [u8]>> {
        let shown = self.apply_frame(frame, traffic);
        if let Some(oldest) = self.open.front_mut()
            && let Some(request) = oldest.unnoted.take()
        {
            let argv = request.argv();
            oldest.sample = traffic.note_request(&self.state.user, command_of(&argv), &argv);
        }
        shown
    }

    fn apply_frame<'a>(&mut self, frame: &'a [u8], traffic: &mut Traffic) -> Option<Cow<'a, [u8]>> {
        let mut shown = Cow::Borrowed(frame);
        if self.confirm(frame) {
            return Some(shown);
        }
        if self.is_unrequested(frame) {
            traffic.note_message(frame);
            return Some(shown);
        }
        let Some(OpenRequest { awaited, queued, sample, .. }) = self.open.pop_front() else { return Some(shown) };
        if !self.open.is_empty() {
            self.waiting_since = now();
        }
        if let Awaited::OwnPing = awaited {
            return None;
        }

        let error = error_of(frame);
        let is_shown = self.state.take_reply();
        if let Some(refused) = sample.filter(|_| error.is_some()) {
            traffic.samples.remove(refused);
        }
        match awaited {
            Awaited::Change(name, request) => {
                self.state.apply(name, request, queued, frame, traffic);
                self.note_success(error, !matches!(name, "reset" | "quit"), traffic);
                // CLIENT REPLY decides about its own reply.
                let decides = error.is_none() && matches!(name, "client|reply" | "reset");
                let is_shown = if decides { self.state.reply_mode == ReplyMode::On } else { is_shown };
                return is_shown.then_some(shown);
            }
            Awaited::Topology => shown = topology::without_addresses(frame).map_or(shown, Cow::Owned),
            // A script that fails while it runs is cached too. Only a result proves that the source has accepted the
            // code.
            Awaited::Script(code) if error.is_none_or(|error| !error.starts_with(b"NO")) => {
                traffic.note_script(&code, error.is_none() && queued.is_none());
            }
            Awaited::UnseenScript(sha) if error.is_none() && !traffic.has_sha(&sha) => {
                remember(&mut traffic.unseen_scripts, sha.to_ascii_lowercase());
            }
            Awaited::MissingCommand(name) if error.is_none() => remember(&mut traffic.missing_commands, name),
            _ => {}
        }
        self.state.queue(queued.filter(|_| error.is_none()));
        self.note_success(error, true, traffic);
        is_shown.then_some(shown)
    }

    /// QUIT and RESET need no login, so their replies are no proof of one.
    fn note_success(&mut self, error: Option<&[u8]>, is_proof: bool, traffic: &mut Traffic) {
        if error.is_none() && is_proof && !std::mem::replace(&mut self.is_accepted, true) && !self.state.has_login() {
            traffic.note_login(b"", Vec::new());
        }
    }

    /// Returns whether the frame confirms a subscription, or its end.
    fn confirm(&mut self, frame: &[u8]) -> bool {
        let Some(OpenRequest { awaited: Awaited::Confirmations { kind, adds, missing }, .. }) = self.open.front_mut()
        else {
            return false;
        };
        let mut words = leading_strings(frame);
        if words.next() != Some(if *adds { SUBSCRIBE } else { UNSUBSCRIBE }[*kind].as_bytes()) {
            return false;
        }

        let channels = &mut self.state.subscriptions[*kind];
        match words.next() {
            Some(channel) if *adds => drop(channels.insert(channel.to_vec())),
            Some(channel) => drop(channels.remove(channel)),
            None => {}
        }
        *missing = missing.map(|missing| missing - 1);
        if missing.map_or(channels.is_empty(), |missing| missing == 0) {
            self.open.pop_front();
            self.state.take_reply();
        }
        true
    }

    fn is_unrequested(&self, frame: &[u8]) -> bool {
        match frame {
            [b'>', ..] => true,
            [b'*', ..] => !self.state.is_resp3 && self.is_subscriber() && is_message(frame),
            [b'+', b'0'..=b'9', ..] => self.state.is_monitor,
            _ => false,
        }
    }

    pub(super) fn is_subscriber(&self) -> bool {
        self.state.subscriptions.iter().any(|channels| !channels.is_empty())
    }

    /// The channels and patterns.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.state.subscriptions.iter().flatten()
    }

    /// How long the client has waited for a reply that the pause would have to wait for, too.
    pub(super) fn waiting_time(&self) -> Duration {
        if self.open.is_empty() || self.is_blocked() { Duration::ZERO } else { now() - self.waiting_since }
    }

    pub(super) fn has_open_requests(&self) -> bool {
        !self.open.is_empty()
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.has_sent_multi || self.has_sent_watch
    }

    /// Whether the last request may block. No other may follow it before its reply, so that it can be ended alone.
    pub(super) fn may_block(&self) -> bool {
        matches!(self.open.back(), Some(OpenRequest { awaited: Awaited::Blocked(_), .. }))
    }

    /// Whether such a request is the only open one.
    pub(super) fn is_blocked(&self) -> bool {
        self.open.len() == 1 && self.may_block()
    }

    /// See [`Blocked::reads_from_end`].
    pub(super) fn reads_from_end(&self) -> bool {
        matches!(self.open.back(), Some(OpenRequest { awaited: Awaited::Blocked(it), .. }) if it.reads_from_end())
    }

    /// The blocked request, with the rest of its timeout.
    pub(super) fn blocked_request(&self) -> Option<Vec<u8>> {
        let Awaited::Blocked(blocked) = &self.open.back()?.awaited else { return None };
        Some(blocked.remainder())
    }

    /// Returns a PING that follows the open requests, except one that may block. Its reply, even an error, shows that
    /// The source has come this far. Returns nothing after MULTI, which would queue it.
    pub(super) fn own_ping(&mut self, traffic: &mut Traffic) -> Vec<u8> {
        if self.has_sent_multi {
            return Vec::new();
        }
        let at = self.open.len() - usize::from(self.may_block());
        self.open.insert(at, OpenRequest::plain(Awaited::OwnPing));
        traffic.note_own_request(&[b"PING"]);
        frames::request(&[b"PING"])
    }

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
}
