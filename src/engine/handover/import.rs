//! The new leader's part of a handover.

use super::{HANDED_FLAGS, HandedSession, HandedWait, Handover, KINDS};
use crate::engine::Engine;
use crate::pubsub::Kind;
use crate::request::{Argv, ClientId};
use crate::session::{Attachment, Client, ClientInfo, Muted, Session, SessionFlags};
use crate::time::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Detached sessions end if no connection has arrived for this time. A client must first read all replies of the old
/// leader.
pub(crate) const DETACHED_MS_MAX: i64 = 30_000;
/// The same for blocked clients. If their node has failed, they would take locks and elements that no client gets.
const DETACHED_WAIT_MS_MAX: i64 = 2_000;

impl Engine {
    /// Keeps the handover of the leader until this server leads.
    pub(crate) fn expect_clients(&mut self, handover: Handover) {
        self.local.handovers.expected = Some(handover);
    }

    /// Drops the expected handover if the log has continued after it.
    pub(in crate::engine) fn drop_outdated_handover(&mut self) {
        let index = self.journal_offset();
        self.local.handovers.expected.take_if(|handover| handover.index < index);
    }

    /// Takes over the clients of the leader before this one, if it has sent them. `index` is that of the newest entry
    /// at the start of this leadership. No request may have run yet.
    pub(in crate::engine) fn import_clients(&mut self, index: u64) {
        let fits = |handover: &Handover| handover.index == index && handover.term + 1 == self.replica.term();
        let Some(handover) = self.local.handovers.expected.take().filter(fits) else { return };
        let sessions: BTreeMap<ClientId, Arc<Session>> = handover
            .sessions
            .into_iter()
            .filter_map(|handed| Some((handed.id, self.import_session(handed)?)))
            .collect();
        // This server does not know which keys the clients cache.
        self.invalidate_all();
        self.finish_command();
        for lock in handover.session_locks {
            self.replica.state.import_session_lock(&lock, |client| sessions.contains_key(&client), self.replica.now);
        }
        for place in handover.places {
            self.local.blocked_clients.locks.import(place, self.replica.now);
        }
        for wait in handover.waits {
            if let Some(session) = sessions.get(&wait.client) {
                self.import_wait(session, &wait);
            }
        }
        self.local.handovers.detached = sessions.into_values().collect();
        self.local.handovers.progress_at = self.replica.now;
    }

    /// `None` if the client lacks a right on this server, whose files may have other users.
    fn import_session(&mut self, handed: HandedSession) -> Option<Arc<Session>> {
        let HandedSession { id, addr, laddr, name, lib_name, lib_ver, user, subscriptions, tracker, .. } = handed;
        let subscriptions =
            || KINDS.into_iter().zip(&subscriptions).flat_map(|(kind, names)| names.iter().map(move |it| (kind, it)));
        let rights = self.local.rights.users.of(user.as_deref())?;
        // A connection of an earlier leadership may still have the id.
        if self.local.sessions.contains_key(&id)
            || !subscriptions().all(|(kind, name)| rights.allows_channel(name, kind == Kind::Pattern))
        {
            return None;
        }
        let (user, prefixes) = (user.map(Arc::from), tracker.as_ref().map_or(0, |tracker| tracker.prefixes.len()));
        let info = ClientInfo { addr, laddr, fd: -1, name, lib_name, lib_ver, user, prefixes, ..ClientInfo::default() };
        let thread = Session::thread_of(id, self.local.config.io_threads.max(1));
        let session = Session::new(id, thread, Millis(handed.created_ms), info);
        session.set_flags(SessionFlags::from_bits_truncate(handed.flags) & HANDED_FLAGS);
        session.outbox.lock().push(&handed.output, None);
        let mut client = Client::of(Arc::clone(&session));
        if handed.monitors {
            self.run_again(&mut client, true, &[b"MONITOR"]);
            session.has(SessionFlags::MONITOR).then_some(())?;
        }
        for (kind, name) in subscriptions() {
            self.local.pubsub.subscribe(kind, id, Arc::clone(&session), name);
        }
        self.local.mark_subscribed(&client);
        if let Some(tracker) = tracker {
            self.local.tracking.import(id, tracker);
        }
        session.change_attachment(|_| Attachment::Detached(handed.handover));
        self.local.sessions.insert(id, Arc::clone(&session));
        Some(session)
    }

    fn import_wait(&mut self, session: &Arc<Session>, wait: &HandedWait) {
        let mut client = Client { db: wait.db, ..Client::of(Arc::clone(session)) };
        self.run_again(&mut client, wait.silent, &wait.request.argv());
        if let Some(deadline_ms) = wait.deadline_ms {
            self.local.blocked_clients.set_deadline(wait.client, Millis(deadline_ms));
        }
    }

    /// Runs a request of a detached session, with all checks.
    fn run_again(&mut self, client: &mut Client, is_silent: bool, argv: Argv<'_>) {
        client.muted.set(Muted::THIS, is_silent);
        self.execute(client, argv);
        self.finish_turn(client);
    }

    /// Ends the detached sessions whose connection does not arrive.
    pub(in crate::engine) fn end_abandoned_sessions(&mut self) {
        let (handovers, now) = (&mut self.local.handovers, self.replica.now);
        let before = handovers.detached.len();
        handovers.detached.retain(|session| matches!(session.attachment(), Attachment::Detached(_)));
        if handovers.detached.len() < before {
            handovers.progress_at = now;
        }
        let waited_ms = now.since(handovers.progress_at);
        let is_abandoned = |session: &mut Arc<Session>| {
            let ms_max = if session.has(SessionFlags::BLOCKED) { DETACHED_WAIT_MS_MAX } else { DETACHED_MS_MAX };
            // The connection may arrive at this moment.
            let give_up = |it| if matches!(it, Attachment::Detached(_)) { Attachment::Leaving(None) } else { it };
            waited_ms > ms_max && session.change_attachment(give_up) == Attachment::Leaving(None)
        };
        for session in handovers.detached.extract_if(.., is_abandoned).collect::<Vec<_>>() {
            session.interrupt();
            self.local.sessions.remove(&session.id);
            self.disconnect(&mut Client::of(session));
        }
    }
}
