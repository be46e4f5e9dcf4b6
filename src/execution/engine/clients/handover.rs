//! The sessions in a [handover](crate::execution::engine::Handover).
//!
//! Until its connection arrives at the new leader, a session is *detached*: it gets replies and messages like any
//! other, and they stay in its outbox.

use super::Clients;
use crate::agent_protocol::frame::ReplyFlags;
use crate::base::time::Millis;
use crate::execution::acl::Users;
use crate::execution::engine::waiters::Waiters;
use crate::execution::planned_failover::timeline::{HANDOVER_BLOCKED_MS_MAX, HANDOVER_MS_MAX};
use crate::execution::pubsub::Kind;
use crate::execution::session::{Attachment, ClientInfo, HandoverId, Session, SessionFlags};
use crate::execution::tracking::Tracker;
use crate::protocol::request::ClientId;
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// The flags that describe the client, and not its socket or the work of one leader.
const HANDED_FLAGS: SessionFlags = SessionFlags::RESP3
    .union(SessionFlags::NOT_LOGGED_IN)
    .union(SessionFlags::TRANSACTION)
    .union(SessionFlags::NO_EVICT)
    .union(SessionFlags::NO_TOUCH)
    .union(SessionFlags::SESSION_LOCK)
    .union(SessionFlags::HAD_MESSAGES)
    .union(SessionFlags::INTERRUPTED);

/// The order of [`HandedSession::subscriptions`].
const KINDS: [Kind; 3] = [Kind::Channel, Kind::Pattern, Kind::Shard];

/// A session, for the next leader. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(in crate::execution::engine) struct HandedSession {
    id: ClientId,
    /// The handover that its connection names: an earlier one if the session was still detached.
    handover: HandoverId,
    created_ms: i64,
    flags: u32,
    addr: String,
    laddr: String,
    name: Vec<u8>,
    lib_name: Vec<u8>,
    lib_ver: Vec<u8>,
    user: Option<Vec<u8>>,
    subscriptions: [Vec<Vec<u8>>; 3],
    tracker: Option<Tracker>,
    monitors: bool,
    /// What the session has got while it was detached.
    output: Vec<u8>,
}

/// The sessions that were detached at the last check.
#[derive(Default)]
pub(super) struct DetachedSessions {
    sessions: Vec<Arc<Session>>,
    /// When their number last changed.
    progress_at: Millis,
}

impl HandedSession {
    pub(in crate::execution::engine) fn id(&self) -> ClientId {
        self.id
    }

    pub(in crate::execution::engine) fn monitors(&self) -> bool {
        self.monitors
    }

    pub(in crate::execution::engine) fn to_session(&self, io_threads: usize) -> Arc<Session> {
        let info = ClientInfo {
            addr: self.addr.clone(),
            laddr: self.laddr.clone(),
            fd: -1,
            name: self.name.clone(),
            lib_name: self.lib_name.clone(),
            lib_ver: self.lib_ver.clone(),
            user: self.user.as_deref().map(Arc::from),
            prefixes: self.tracker.as_ref().map_or(0, |tracker| tracker.prefixes.len()),
            ..ClientInfo::default()
        };
        let thread = Session::thread_of(self.id, io_threads.max(1));
        let session = Session::new(self.id, thread, Millis(self.created_ms), info);
        session.set_flags(SessionFlags::from_bits_truncate(self.flags) & HANDED_FLAGS);
        session.outbox.lock().push(&self.output, None);
        session
    }

    fn subscriptions(&self) -> impl Iterator<Item = (Kind, &[u8])> {
        let by_kind = KINDS.into_iter().zip(&self.subscriptions);
        by_kind.flat_map(|(kind, names)| names.iter().map(move |name| (kind, &name[..])))
    }
}

/// The old leader.
impl Clients {
    /// Describes the sessions that can continue on another node. Their connections stay open for now.
    /// Those of links are included only `with_links`, and those with a confirmed copy are omitted.
    pub(in crate::execution::engine) fn export(
        &self,
        id: HandoverId,
        waiters: &Waiters,
    ) -> Vec<(Arc<Session>, HandedSession)> {
        let can_move = |session: &Session| !session.is_link() || session.can_move_link();
        let sessions = self.open_where(|session| !session.has(SessionFlags::COPIED) && can_move(session));
        sessions.iter().filter_map(|it| Some((Arc::clone(it), self.export_session(it, id, waiters)?))).collect()
    }

    /// `None` if the connection cannot continue on another node.
    fn export_session(&self, session: &Session, id: HandoverId, waiters: &Waiters) -> Option<HandedSession> {
        let migrates = session.has(SessionFlags::BLOCKED) && waiters.get(session.id).is_none();
        if migrates || session.has(SessionFlags::SYNC_STREAM | SessionFlags::CLOSE_AFTER_REPLY) {
            session.try_fix();
        }

        let (handover, output) = match session.hand_over(id) {
            Attachment::HandedOver(id) => (id, Vec::new()),
            Attachment::PassedOn(earlier) => (earlier, session.outbox.lock().to_vec()),
            _ => return None,
        };
        Some(HandedSession { handover, output, ..self.describe_for_handover(session) })
    }

    /// The result names no handover, and has no output.
    pub(in crate::execution::engine) fn describe_for_handover(&self, session: &Session) -> HandedSession {
        let ClientInfo { addr, laddr, name, lib_name, lib_ver, user, .. } = session.info.lock().clone();
        HandedSession {
            id: session.id,
            handover: 0,
            created_ms: session.created.0,
            flags: (session.flags() & HANDED_FLAGS).bits(),
            addr,
            laddr,
            name,
            lib_name,
            lib_ver,
            user: user.map(|user| user.to_vec()),
            subscriptions: KINDS.map(|kind| self.pubsub.names(kind, session.id).iter().map(|it| it.to_vec()).collect()),
            tracker: self.tracking.tracker(session.id).cloned(),
            monitors: session.has(SessionFlags::MONITOR),
            output: Vec::new(),
        }
    }

    /// Undoes [`Clients::export`], because no other node has led.
    pub(in crate::execution::engine) fn cancel_export(&mut self, now: Millis) {
        for session in self.open() {
            session.clear_flags(SessionFlags::COPIED);
            session.change_attachment(|attachment| match attachment {
                Attachment::HandedOver(_) => Attachment::Movable,
                Attachment::PassedOn(earlier) => Attachment::Detached(earlier),
                other => other,
            });
            if session.has(SessionFlags::WOKEN) {
                // The connection may have waited to close.
                self.wake(&session, now);
            }
        }
    }

    /// Makes the connections leave for the next leader.
    pub(in crate::execution::engine) fn complete_export(&self) {
        for session in self.sessions.iter().filter(|session| !session.has(SessionFlags::KILLED)) {
            let attachment = session.change_attachment(|attachment| match attachment {
                Attachment::HandedOver(id) => Attachment::Leaving(Some(id)),
                // It was accepted after the export.
                Attachment::Movable => Attachment::Leaving(None),
                other => other,
            });
            if let (Attachment::Leaving(handover), true) = (attachment, session.is_link()) {
                session.end_link(handover, true);
            }
        }
    }

    /// Ends a link, and keeps its session on this leader for the next one. Returns false if it cannot move.
    pub(in crate::execution::engine) fn detach_link(
        &mut self,
        session: &Arc<Session>,
        id: HandoverId,
        now: Millis,
    ) -> bool {
        let detach = |it| if it == Attachment::Movable { Attachment::Detached(id) } else { it };
        if !session.can_move_link() || session.change_attachment(detach) != Attachment::Detached(id) {
            return false;
        }
        if session.link().flags.contains(ReplyFlags::WATCHES) {
            self.detach_watches(session);
        }
        session.end_link(Some(id), false);
        self.await_connection(session, now);
        self.wake(session, now);
        true
    }

    /// Removes the sessions for which no connection will call `Engine::disconnect`, after all were closed.
    pub(super) fn forget_unattached(&mut self) {
        self.detached.sessions = Vec::new();
        self.sessions.retain(|_, session| {
            let is_attached =
                matches!(session.attachment(), Attachment::Fixed | Attachment::Movable | Attachment::HandedOver(_));
            if !is_attached {
                session.unaccount(&self.atomics.client_bytes);
            }
            is_attached
        });
    }
}

/// The new leader.
impl Clients {
    /// The session for a client of the old leader, not yet registered. `None` if the client lacks a right on this
    /// server, whose files may have other users.
    pub(in crate::execution::engine) fn prepare_import(
        &self,
        handed: &HandedSession,
        users: &Users,
        io_threads: usize,
    ) -> Option<Arc<Session>> {
        let permissions = users.of(handed.user.as_deref())?;
        // A connection of an earlier leadership may still have the id.
        if self.sessions.contains_key(&handed.id)
            || !handed.subscriptions().all(|(kind, name)| permissions.allows_channel(name, kind == Kind::Pattern))
        {
            return None;
        }
        Some(handed.to_session(io_threads))
    }

    /// Registers the result of [`Clients::prepare_import`] as a detached session.
    pub(in crate::execution::engine) fn import(&mut self, session: &Arc<Session>, handed: HandedSession, now: Millis) {
        for (kind, name) in handed.subscriptions() {
            self.subscribe(session, kind, name);
        }
        if let Some(tracker) = handed.tracker {
            self.tracking.import(session.id, tracker);
        }
        self.register_detached(session, handed.handover, now);
    }

    /// Registers a session of the old leader, whose connection will name `handover`.
    pub(in crate::execution::engine) fn register_detached(
        &mut self,
        session: &Arc<Session>,
        handover: HandoverId,
        now: Millis,
    ) {
        session.change_attachment(|_| Attachment::Detached(handover));
        self.sessions.insert(session.id, Arc::clone(session));
        self.await_connection(session, now);
    }

    /// Whether sessions were detached at the last check, or since.
    pub(in crate::execution::engine) fn awaits_connections(&self) -> bool {
        !self.detached.sessions.is_empty()
    }

    fn await_connection(&mut self, session: &Arc<Session>, now: Millis) {
        self.detached.sessions.push(Arc::clone(session));
        self.detached.progress_at = now;
    }

    /// Forgets a killed session at once, if no connection will do that.
    pub(in crate::execution::engine) fn drop_if_detached(&mut self, session: &Session) {
        if give_up(session) {
            self.drop_kept_watches(session);
            self.sessions.remove(&session.id);
            session.unaccount(&self.atomics.client_bytes);
        }
    }

    /// Removes and returns the detached sessions whose connection does not arrive. The caller must disconnect them.
    pub(in crate::execution::engine) fn take_abandoned(&mut self, now: Millis) -> Vec<Arc<Session>> {
        let DetachedSessions { sessions, progress_at } = &mut self.detached;
        let before = sessions.len();
        sessions.retain(|session| matches!(session.attachment(), Attachment::Detached(_)));
        if sessions.len() < before {
            *progress_at = now;
        }
        let waited_ms = now.since(*progress_at);
        let is_abandoned = |session: &mut Arc<Session>| {
            let ms_max = if session.has(SessionFlags::BLOCKED) { HANDOVER_BLOCKED_MS_MAX } else { HANDOVER_MS_MAX };
            waited_ms > ms_max && give_up(session)
        };
        let abandoned: Vec<_> = sessions.extract_if(.., is_abandoned).collect();
        for session in &abandoned {
            session.interrupt_for_node();
            self.sessions.remove(&session.id);
        }
        abandoned
    }
}

/// Makes sure that no connection gets a detached session. Returns false if one has arrived.
fn give_up(session: &Session) -> bool {
    let leave = |it| if matches!(it, Attachment::Detached(_)) { Attachment::Leaving(None) } else { it };
    session.change_attachment(leave) == Attachment::Leaving(None)
}
