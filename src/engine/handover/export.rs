//! The old leader's part of a handover.

use super::{HANDED_FLAGS, HandedSession, HandedWait, Handover, KINDS};
use crate::engine::Engine;
use crate::session::{Attachment, ClientInfo, HandoverId, Session, SessionFlags};
use rand::Rng;

impl Engine {
    /// Describes all clients for the next leader. Their connections then stay open until [`Engine::end_transfer`].
    /// `None` if this server has lost its leadership since [`Engine::hold_requests`].
    pub(crate) fn export_clients(&mut self) -> Option<Handover> {
        if !self.leads() || !self.local.pause.is_transferring() {
            return None;
        }
        self.local.handovers.is_exported = true;
        let id = self.local.random.random();
        let blocked_clients = &self.local.blocked_clients;
        let mut blocked: Vec<_> = blocked_clients.by_client.values().collect();
        blocked.sort_unstable_by_key(|blocked| (blocked.order, blocked.session.id));
        let waits = blocked.into_iter().map(|blocked| HandedWait {
            client: blocked.session.id,
            db: blocked.db,
            silent: blocked.silent,
            request: blocked.request.clone(),
            deadline_ms: blocked.deadline.map(|deadline| deadline.0),
        });
        Some(Handover {
            term: self.replica.term(),
            index: self.journal_offset(),
            sessions: self.open_sessions().iter().filter_map(|session| self.export_session(session, id)).collect(),
            session_locks: self.replica.state.export_session_locks(),
            places: blocked_clients.locks.export(),
            waits: waits.collect(),
        })
    }

    /// `None` if the connection cannot continue on another node.
    fn export_session(&self, session: &Session, id: HandoverId) -> Option<HandedSession> {
        let local = &self.local;
        let migrates = session.has(SessionFlags::BLOCKED) && !local.blocked_clients.by_client.contains_key(&session.id);
        let must_close = migrates || session.has(SessionFlags::SYNC_STREAM | SessionFlags::CLOSE_AFTER_REPLY);
        let (handover, output) = match session.change_attachment(|attachment| match attachment {
            Attachment::Movable if must_close => Attachment::Fixed,
            Attachment::Movable => Attachment::HandedOver(id),
            Attachment::Detached(earlier) => Attachment::PassedOn(earlier),
            other => other,
        }) {
            Attachment::HandedOver(id) => (id, Vec::new()),
            Attachment::PassedOn(earlier) => (earlier, session.outbox.lock().to_vec()),
            _ => return None,
        };
        let ClientInfo { addr, laddr, name, lib_name, lib_ver, user, .. } = session.info.lock().clone();
        Some(HandedSession {
            id: session.id,
            handover,
            created_ms: session.created.0,
            flags: (session.flags() & HANDED_FLAGS).bits(),
            addr,
            laddr,
            name,
            lib_name,
            lib_ver,
            user: user.map(|user| user.to_vec()),
            subscriptions: KINDS
                .map(|kind| local.pubsub.names(kind, session.id).iter().map(|it| it.to_vec()).collect()),
            tracker: local.tracking.tracker(session.id).cloned(),
            monitors: session.has(SessionFlags::MONITOR),
            output,
        })
    }

    /// Keeps the clients after all, because no other node has led.
    pub(in crate::engine) fn cancel_handover(&mut self) {
        if !std::mem::take(&mut self.local.handovers.is_exported) {
            return;
        }
        for session in self.open_sessions() {
            session.change_attachment(|attachment| match attachment {
                Attachment::HandedOver(_) => Attachment::Movable,
                Attachment::PassedOn(earlier) => Attachment::Detached(earlier),
                other => other,
            });
            // The connection may have waited to close.
            self.wake(&session);
        }
        // The other node still has the handover. After this entry, it does not fit any more.
        self.log_transfer_time();
    }

    /// Makes the connections of the handover leave for the next leader. All others close after their replies.
    pub(in crate::engine) fn release_clients(&mut self) {
        // A server that halts has not waited until all replies were safe.
        if std::mem::take(&mut self.local.handovers.is_exported) && !self.replica.leads() {
            for session in self.open_sessions() {
                session.change_attachment(|attachment| match attachment {
                    Attachment::HandedOver(id) => Attachment::Leaving(Some(id)),
                    // It was accepted after the export.
                    Attachment::Movable => Attachment::Leaving(None),
                    other => other,
                });
            }
        }
        self.close_connections(true);
    }

    /// Removes the sessions for which no connection will call [`Engine::disconnect`], after all were closed.
    pub(in crate::engine) fn forget_unattached_sessions(&mut self) {
        self.local.handovers.detached = Vec::new();
        self.local.sessions.retain(|_, session| {
            let is_attached =
                matches!(session.attachment(), Attachment::Fixed | Attachment::Movable | Attachment::HandedOver(_));
            if !is_attached {
                session.unaccount(&self.local.atomics.client_bytes);
            }
            is_attached
        });
    }
}
