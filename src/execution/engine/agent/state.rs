//! Describes the state of a connection as requests, and restores it on a new link.
//!
//! The agent sends the login, these requests, the open transaction, and `AGENT RESUME`. They run with all checks, so
//! the state needs no signature. If one fails, the connection of the client closes.
//!
//! The description travels in the frame of the reply that changes it. A session lock is restored by its token. The
//! session locks are described again only after one was added or removed, so a renewal costs the same with any number
//! of them.

use super::close;
use super::replies::note_request;
use crate::agent_protocol::control::{Hold, Resume, write_request};
use crate::agent_protocol::frame::{self, CloseReason, HEADER_BYTES, ReplyFlags};
use crate::base::limits::AGENT_STATE_BYTES_MAX;
use crate::database::keyspace::State;
use crate::execution::acl::Origin;
use crate::execution::engine::{Engine, Flow};
use crate::execution::pubsub::Kind;
use crate::execution::session::{AgentLink, Client, LinkPhase, RestoreRequests, Session, SessionFlags};
use crate::execution::tracking::{Mode, Tracker};
use crate::lock::format::readers::as_shared;
use crate::lock::libraries::channels::awaited_key_kind;
use crate::lock::native::queue::CHANNEL_PREFIX;
use crate::lock::native::sessions::HandedLock;
use crate::lock::native::tokens::Token;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// More channels or locks than this cannot fit into the state, so a request does not visit them.
const NAMES_MAX: usize = AGENT_STATE_BYTES_MAX / 24;

/// Describing.
impl Engine {
    /// Updates [`AgentLink::state`] after a request. Returns whether it has changed.
    #[inline]
    pub(super) fn update_state(&mut self, session: &Session, link: &mut AgentLink, may_differ: bool) -> bool {
        let tracking = self.local.clients.tracking();
        let is_tracking = !tracking.is_empty() && tracking.tracker(session.id).is_some();
        let has_locks = session.has(SessionFlags::SESSION_LOCK);
        let may_differ = match link.state {
            RestoreRequests::Requests { .. } => may_differ || is_tracking,
            // The locks may fit again.
            RestoreRequests::Fixed => may_differ || is_tracking || has_locks,
            RestoreRequests::Outdated => true,
        };
        let mut has_changed = may_differ && self.update_settings(session, link);
        if has_locks {
            let (locks, version) = self.dataset.state.session_locks_of(session.id);
            has_changed |= std::mem::replace(&mut link.locks_version, version) != version;
            match locks.len() {
                _ if !has_changed => return false,
                ..=NAMES_MAX if self.dataset.state.locks.has_shared_holds() => {
                    link.state.set_locks(owned(&self.dataset.state, locks))
                }
                ..=NAMES_MAX => link.state.set_locks(locks),
                _ => link.state = RestoreRequests::Fixed,
            }
            // The agent must not forget a lock whose release by another client is not committed.
            self.dataset.recorder.touch_all();
        }
        has_changed
    }

    /// See [`RestoreRequests::set_settings`].
    fn update_settings(&mut self, session: &Session, link: &mut AgentLink) -> bool {
        let mut requests = std::mem::take(&mut self.local.links.state_buffer);
        requests.clear();
        let description = self.describe_settings(session, link, &mut requests).map(|()| &*requests);
        let has_changed = link.state.set_settings(description);
        if requests.len() <= AGENT_STATE_BYTES_MAX {
            self.local.links.state_buffer = requests;
        }
        has_changed
    }

    /// `None` if no requests can restore the connection.
    fn describe_settings(&self, session: &Session, link: &AgentLink, out: &mut Vec<u8>) -> Option<()> {
        if session.has(SessionFlags::MONITOR | SessionFlags::SYNC_STREAM) {
            return None;
        }
        write_options(session, link.db, out);
        let tracker = self.local.clients.tracking().tracker(session.id);
        if let Some(tracker) = tracker {
            write_tracking(tracker, out)?;
        }
        if session.has(SessionFlags::SUBSCRIBED) {
            // After them, RESP2 allows no other command.
            self.write_subscriptions(session, link.restores_subscriptions, out)?;
        }
        if let Some(Tracker { caching: true, mode, .. }) = tracker {
            write_request(out, &[b"CLIENT", b"CACHING", if *mode == Mode::OptIn { b"YES" } else { b"NO" }]);
        }
        (out.len() <= AGENT_STATE_BYTES_MAX).then_some(())
    }

    /// `None` if the client could miss a message between two links, unless it `accepts_gaps`. A close is its only sign
    /// of that.
    fn write_subscriptions(&self, session: &Session, accepts_gaps: bool, out: &mut Vec<u8>) -> Option<()> {
        let pubsub = self.local.clients.pubsub();
        for (kind, command) in
            [(Kind::Pattern, "PSUBSCRIBE"), (Kind::Channel, "SUBSCRIBE"), (Kind::Shard, "SSUBSCRIBE")]
        {
            let names = (pubsub.count(kind, session.id) <= NAMES_MAX).then(|| pubsub.names(kind, session.id))?;
            for name in names {
                // A cache that misses an invalidation stays wrong.
                let may_miss = accepts_gaps && *name != *b"__redis__:invalidate";
                let is_restored = may_miss || kind != Kind::Pattern && gets_missed_messages(&name);
                is_restored.then(|| write_request(out, &[command.as_bytes(), &name]))?;
            }
        }
        Some(())
    }
}

/// A database, a key and a token.
type SessionLock<'a> = (usize, &'a [u8], u64);

/// Omits the hashes of shared locks in which the client has no hold. They stay in its session after its release, and
/// end when the other owners release.
fn owned<'a>(state: &'a State, locks: impl Iterator<Item = SessionLock<'a>>) -> impl Iterator<Item = SessionLock<'a>> {
    let locks: SmallVec<_, 4> = locks.collect();
    let held: BTreeSet<_> =
        locks.iter().filter_map(|&(db, key, _)| Some((db, state.lock_of_hold_key(db, key)?))).collect();
    locks
        .into_iter()
        .filter(move |&(db, key, _)| held.contains(&(db, key)) || state.value(db, key).and_then(as_shared).is_none())
}

/// Whether the server tells a new subscriber of this channel all that it needs.
fn gets_missed_messages(channel: &[u8]) -> bool {
    channel.starts_with(CHANNEL_PREFIX) || awaited_key_kind(channel).is_some()
}

fn write_options(session: &Session, db: usize, out: &mut Vec<u8>) {
    let (info, is_resp3) = (session.info.lock(), session.has(SessionFlags::RESP3));
    if is_resp3 || !info.name.is_empty() {
        // Unlike CLIENT SETNAME, each user may run this.
        write_request(out, &[b"HELLO", if is_resp3 { b"3" } else { b"2" }, b"SETNAME", &info.name]);
    }
    if db != 0 {
        write_request(out, &[b"SELECT", db.to_string().as_bytes()]);
    }
    for (field, value) in [("LIB-NAME", &info.lib_name), ("LIB-VER", &info.lib_ver)] {
        // They outlast RESET, after which the client may have to log in.
        if !value.is_empty() && !session.has(SessionFlags::NOT_LOGGED_IN) {
            write_request(out, &[b"CLIENT", b"SETINFO", field.as_bytes(), value]);
        }
    }
    for (option, flag) in [("NO-EVICT", SessionFlags::NO_EVICT), ("NO-TOUCH", SessionFlags::NO_TOUCH)] {
        if session.has(flag) {
            write_request(out, &[b"CLIENT", option.as_bytes(), b"ON"]);
        }
    }
}

/// `None` with REDIRECT, because the other client gets a new id.
fn write_tracking(tracker: &Tracker, out: &mut Vec<u8>) -> Option<()> {
    let mut request: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON"];
    match tracker.mode {
        Mode::Reads => {}
        Mode::OptIn => request.push(b"OPTIN"),
        Mode::OptOut => request.push(b"OPTOUT"),
        Mode::Broadcast => request.push(b"BCAST"),
    }
    request.extend(tracker.noloop.then_some(&b"NOLOOP"[..]));
    request.extend(tracker.prefixes.iter().flat_map(|prefix| [&b"PREFIX"[..], prefix]));
    tracker.redirect.is_none().then(|| write_request(out, &request))
}

/// Drops the reply to a request that restores the connection. Its frame begins at `start`.
#[cold]
pub(super) fn end_restoring_request(client: &mut Client, flow: Flow, reply: &mut Vec<u8>, start: usize) -> Flow {
    let has_failed = flow != Flow::Next || reply.get(start + HEADER_BYTES) == Some(&b'-');
    reply.truncate(start);
    if client.session.has(SessionFlags::USER_CHOSEN) {
        client.session.clear_flags(SessionFlags::USER_CHOSEN);
        // The login may be a HELLO whose other options the client has changed since.
        client.speak_resp3(false);
        client.session.set_name(b"");
    }
    if has_failed { close(reply, CloseReason::State) } else { flow }
}

/// Restoring.
impl Engine {
    /// Gives a session lock to the new link. If the lock is lost, the connection closes, so that its holder notices.
    pub(super) fn restore_hold(&mut self, client: &mut Client, hold: Hold<'_>) -> Flow {
        if !self.may_hold(client, hold) {
            return close(&mut client.reply, CloseReason::State);
        }
        let Hold { db, key, token } = hold;
        // `None` stands for other connections of the owner, which may still be on their way.
        let lock = HandedLock { db, key: key.into(), token, clients: vec![None, Some(client.session.id)] };
        self.dataset.state.import_session_lock(&lock, |_| true, self.dataset.now);
        self.local.timer.request_any(self.dataset.state.locks.sessions().next_timer());
        client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE | SessionFlags::SESSION_LOCK);
        Flow::Next
    }

    /// Whether the hold still exists, and the user may renew it with LOCK.
    fn may_hold(&mut self, client: &Client, Hold { db, key, token }: Hold<'_>) -> bool {
        let (state, commands) = (&self.dataset.state, self.local.commands);
        let exists = db < state.databases()
            && state.live_value(db, key, self.dataset.now).is_some()
            && state.token(db, key) == Some(Token { number: token, session: true });
        if !exists || self.must_log_in(client) {
            return false;
        }
        let lock = state.lock_of_hold_key(db, key);
        let request: [&[u8]; 4] = [b"LOCK", lock.unwrap_or(key), b"owner", b"SESSION"];
        let row = commands.by_full_name(b"lock");
        row.is_some_and(|row| self.check_permissions(client, row, &request, Origin::TopLevel).is_ok())
    }

    /// The messages that tell a client what this server does not know about it.
    fn messages_after_gap(&self, client: &Client) -> Vec<u8> {
        let (clients, mut messages) = (&self.local.clients, Vec::new());
        let mut out = Encoder::new(&mut messages, client.resp3);
        if client.resp3 && clients.tracking().tracker(client.session.id).is_some() {
            // The client empties its cache.
            out.push(2);
            out.bulk(b"invalidate");
            out.nil();
        }
        let channels = clients.pubsub().names(Kind::Channel, client.session.id);
        for channel in channels.iter().filter(|channel| channel.starts_with(CHANNEL_PREFIX)) {
            // The client repeats its requests with QUEUE.
            out.push(3);
            [&b"message"[..], channel, b""].into_iter().for_each(|word| out.bulk(word));
        }
        messages
    }

    /// The next request is one of the client.
    pub(super) fn resume_link(&mut self, client: &mut Client, Resume { flags, waited_ms }: Resume) -> Flow {
        let must_log_in = self.must_log_in(client);
        if must_log_in && !flags.contains(ReplyFlags::MUST_LOG_IN) {
            return close(&mut client.reply, CloseReason::State);
        }
        client.restore_flags(flags);
        let mut link = client.session.link();
        note_request(client, &mut link, None, must_log_in);
        link.waited_ms = waited_ms;

        // A session that has continued has lacked only its transaction.
        if std::mem::replace(&mut link.phase, LinkPhase::Serving) == LinkPhase::Restoring {
            frame::write_message(&self.messages_after_gap(client), |bytes| client.reply.extend_from_slice(bytes));
            // The agent has just sent this state.
            self.update_state(&client.session, &mut link, true);
        }
        Flow::Next
    }
}
