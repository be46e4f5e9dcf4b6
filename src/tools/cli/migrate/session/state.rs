//! [`State`]: what the source knows about a connection, and the requests that tell another server the same.

use super::subscriptions::Subscriptions;
use crate::protocol::request::{Argv, Owned};
use crate::tools::cli::address::Address;
use crate::tools::cli::connection::login;
use crate::tools::cli::frames::{self, error_of};
use crate::tools::cli::migrate::record::RECORD_KEY;
use crate::tools::cli::migrate::traffic::{DEFAULT_USER, Traffic, remember};
use std::collections::BTreeMap;

/// A request with one reply.
pub(crate) struct Step {
    pub(crate) request: Vec<u8>,
    /// The command, if the connection is unusable after its refusal.
    pub(crate) required: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ReplyMode {
    #[default]
    On,
    Off,
    Skip,
}

impl ReplyMode {
    pub(super) fn of(word: &[u8]) -> Option<Self> {
        match &word.to_ascii_lowercase()[..] {
            b"on" => Some(Self::On),
            b"off" => Some(Self::Off),
            b"skip" => Some(Self::Skip),
            _ => None,
        }
    }
}

/// The requests after MULTI.
#[derive(Default)]
struct Transaction {
    requests: Vec<Vec<u8>>,
    /// Those that change the connection when EXEC runs them.
    changes: Vec<(&'static str, Owned)>,
}

#[derive(Default)]
pub(super) struct State {
    /// The request AUTH.
    login: Option<Vec<u8>>,
    /// Empty without a login.
    pub(super) user: Vec<u8>,
    pub(super) is_resp3: bool,
    name: Vec<u8>,
    pub(super) db: u32,
    /// Requests such as CLIENT SETINFO, by all their words except the value.
    options: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) subscriptions: Subscriptions,
    pub(super) reply_mode: ReplyMode,
    pub(super) is_monitor: bool,
    is_tracking: bool,
    is_watching: bool,
    transaction: Option<Transaction>,
}

fn number(word: &[u8]) -> Option<u32> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// The user in the arguments of AUTH.
fn user_of<'a>(login: Argv<'a>) -> &'a [u8] {
    if let [user, _] = login { user } else { DEFAULT_USER }
}

impl State {
    pub(super) fn is_changed_by(name: &str) -> bool {
        matches!(name, "auth" | "hello" | "select" | "reset" | "quit" | "monitor")
            || matches!(name, "multi" | "exec" | "discard" | "watch" | "unwatch")
            || matches!(
                name.strip_prefix("client|"),
                Some("setname" | "setinfo" | "no-evict" | "no-touch" | "tracking" | "reply")
            )
    }

    pub(super) fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Counts a reply for CLIENT REPLY SKIP. Returns whether the client wants it.
    pub(super) fn count_reply(&mut self) -> bool {
        let mode = self.reply_mode;
        if mode == ReplyMode::Skip {
            self.reply_mode = ReplyMode::On;
        }
        mode == ReplyMode::On
    }

    /// Adds a request to the open transaction, if there is one. `None` stands for one that the source has refused.
    pub(super) fn queue(&mut self, request: Option<Vec<u8>>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.requests.push(request.unwrap_or_else(|| frames::request(&[b"REFUSED-BY-REDIS"])));
        }
    }

    /// The source has sent the `reply` to a request for which [`State::is_changed_by`] holds.
    pub(super) fn apply(
        &mut self,
        name: &'static str,
        request: Owned,
        queued: Option<Vec<u8>>,
        reply: &[u8],
        traffic: &mut Traffic,
    ) {
        let has_failed = error_of(reply).is_some();
        match (name, &mut self.transaction) {
            ("exec", Some(_)) => {
                let changes = self.transaction.take().unwrap_or_default().changes;
                let has_run = reply.starts_with(b"*") && !reply.starts_with(b"*-");
                self.is_watching = false;
                changes.iter().filter(|_| has_run).for_each(|(name, it)| self.change(name, &it.argv(), traffic));
            }
            // These errors leave a transaction as it is.
            ("multi" | "watch", _) if has_failed => {}
            _ if has_failed => self.queue(None),
            (_, Some(transaction)) if reply == b"+QUEUED\r\n" => {
                transaction.changes.push((name, request));
                self.queue(queued);
            }
            _ => self.change(name, &request.argv(), traffic),
        }
    }

    fn change(&mut self, name: &str, argv: Argv<'_>, traffic: &mut Traffic) {
        match (name, &argv[1..]) {
            ("auth", login) => self.log_in(login, traffic),
            ("hello", [version, options @ ..]) => {
                self.is_resp3 = *version == b"3";
                self.greet(options, traffic);
            }
            ("select", [db]) => {
                self.db = number(db).unwrap_or_default();
                remember(&mut traffic.databases, self.db);
            }
            ("reset", _) => *self = Self::default(),
            ("monitor", _) => self.is_monitor = true,
            ("multi", _) => self.transaction = Some(Transaction::default()),
            ("discard", _) => (self.transaction, self.is_watching) = (None, false),
            ("watch" | "unwatch", _) => self.is_watching = name == "watch",
            ("client|setname", [_, name]) => self.name = name.to_vec(),
            ("client|tracking", [_, switch, ..]) => self.is_tracking = switch.eq_ignore_ascii_case(b"ON"),
            ("client|reply", [_, mode]) => match ReplyMode::of(mode) {
                Some(ReplyMode::Skip) if self.reply_mode == ReplyMode::Off => {}
                mode => self.reply_mode = mode.unwrap_or(self.reply_mode),
            },
            ("client|setinfo" | "client|no-evict" | "client|no-touch", [option @ .., _]) => {
                self.options.insert(option.concat().to_ascii_lowercase(), frames::request(argv));
            }
            _ => {}
        }
    }

    /// Applies the options of HELLO.
    fn greet(&mut self, options: Argv<'_>, traffic: &mut Traffic) {
        match options {
            [option, user, password, rest @ ..] if option.eq_ignore_ascii_case(b"AUTH") => {
                self.log_in(&[user, password], traffic);
                self.greet(rest, traffic);
            }
            [option, name, rest @ ..] if option.eq_ignore_ascii_case(b"SETNAME") => {
                self.name = name.to_vec();
                self.greet(rest, traffic);
            }
            _ => {}
        }
    }

    fn log_in(&mut self, login: Argv<'_>, traffic: &mut Traffic) {
        let request = frames::request(&[&[&b"AUTH"[..]], login].concat());
        self.user = user_of(login).to_vec();
        traffic.note_login(&self.user, request.clone());
        self.login = Some(request);
    }

    /// `None` if the client would miss a change of a key that it caches. `administrator` has the proxy's own login.
    pub(super) fn steps(&self, administrator: &Address) -> Option<Vec<Step>> {
        if self.is_tracking || self.subscriptions.has_channel(b"__redis__:invalidate") {
            return None;
        }
        let required = |name: &'static str, arguments: Argv<'_>| Step {
            request: frames::request(&[&[name.as_bytes()], arguments].concat()),
            required: Some(name),
        };
        let optional = |request: &Vec<u8>| Step { request: request.clone(), required: None };

        let mut steps = Vec::new();
        let mut client_login = self.login.clone();
        if self.is_watching {
            // The commit changes this key, so EXEC fails as it would if a watched key had changed on the source. The
            // client may lack the permission for it. It gets the connection only if its own login has replaced the
            // proxy's.
            if let Some(words) = login(administrator) {
                steps.push(optional(&frames::request(&Vec::from_iter(words.iter().map(Vec::as_slice)))));
                client_login.get_or_insert_with(|| frames::request(&[b"AUTH", DEFAULT_USER, b""]));
            }
            steps.push(required("WATCH", &[RECORD_KEY]));
        }
        steps.extend(client_login.map(|request| Step { request, required: Some("AUTH") }));
        if self.is_resp3 || !self.name.is_empty() {
            // Unlike CLIENT SETNAME, this needs no permission.
            steps.push(required("HELLO", &[if self.is_resp3 { b"3" } else { b"2" }, b"SETNAME", &self.name]));
        }
        steps.extend(self.options.values().map(optional));
        steps.extend((self.db != 0).then(|| required("SELECT", &[self.db.to_string().as_bytes()])));

        steps.extend(self.subscriptions.iter().map(|(command, channel)| required(command, &[channel])));
        steps.extend(self.is_monitor.then(|| required("MONITOR", &[])));
        if let Some(transaction) = &self.transaction {
            steps.push(required("MULTI", &[]));
            steps.extend(transaction.requests.iter().map(optional));
        }
        Some(steps)
    }
}
