//! Sends the idle sessions of agents to the successor before any request is held.
//!
//! Most connections of a fleet are idle, and describing them in the [`Handover`](super::Handover) would make the pause
//! grow with the fleet. So the leader copies them while it still serves. The handover then only says which copies are
//! still valid. A session that has changed since is described in the handover like any other.
//!
//! The new leader registers all these sessions before its first command, so they keep their ids and logins, and CLIENT
//! LIST shows them. The old leader ends their links last, one agent after the other.

use crate::agent_protocol::frame::ReplyFlags;
use crate::base::mistake::Mistake;
use crate::execution::engine::Engine;
use crate::execution::engine::clients::HandedSession;
use crate::execution::session::{Attachment, HandedLink, HandoverId, Session, SessionFlags};
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// An idle session has no other flags.
const IDLE_FLAGS: SessionFlags = SessionFlags::OF_SOCKET
    .union(SessionFlags::RESP3)
    .union(SessionFlags::NOT_LOGGED_IN)
    .union(SessionFlags::NO_EVICT)
    .union(SessionFlags::NO_TOUCH)
    .union(SessionFlags::WOKEN)
    .union(SessionFlags::HAD_MESSAGES)
    .union(SessionFlags::IDENTIFIED)
    .union(SessionFlags::COPIED)
    .union(SessionFlags::QUIET)
    .union(SessionFlags::LINK_ENDS)
    .union(SessionFlags::DISMISSED)
    .union(SessionFlags::CLIENT_LEFT)
    .union(SessionFlags::USER_CHOSEN);

/// An idle session, for the successor. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct IdleCopy(HandedSession, HandedLink);

/// What the old leader remembers of an [`IdleCopy`].
pub(crate) struct CopiedSession {
    session: Arc<Session>,
    /// The number of its last request. Only a request changes what the copy describes.
    last_request: u64,
}

impl IdleCopy {
    /// The session on the successor. It is registered only if the handover confirms it.
    pub(crate) fn into_session(self, io_threads: usize) -> Arc<Session> {
        let session = self.0.to_session(io_threads);
        session.import_link(self.1);
        session
    }
}

impl CopiedSession {
    /// Makes the session part of the handover `id` if its copy is still valid. Returns the handover that its next link
    /// will name. The engine must hold all requests.
    pub(super) fn confirm(&self, id: HandoverId) -> Option<HandoverId> {
        let mut is_outdated = last_request_if_at_rest(&self.session)? != self.last_request;
        Mistake::ConfirmOutdatedCopy.replace(&mut is_outdated, false);
        if is_outdated {
            return None;
        }

        let (Attachment::HandedOver(handover) | Attachment::PassedOn(handover)) = self.session.hand_over(id) else {
            return None;
        };
        self.session.set_flags(SessionFlags::COPIED);
        Some(handover)
    }
}

/// `None` unless the session is that of a link without an open request, output, watch, subscription or session lock.
fn last_request_if_at_rest(session: &Session) -> Option<u64> {
    if !session.is_link() || !IDLE_FLAGS.contains(session.flags()) || !session.can_move_link() {
        return None;
    }

    let link = session.link();
    let has_transaction = link.flags.intersects(ReplyFlags::WATCHES | ReplyFlags::IN_TRANSACTION);
    (!has_transaction && session.outbox.lock().is_empty()).then(|| link.unlogged.last())
}

impl Engine {
    /// Copies those of `sessions` that are idle, and adds them to `copied` in the same order.
    pub(crate) fn copy_idle_sessions(
        &self,
        sessions: &[Arc<Session>],
        copied: &mut Vec<CopiedSession>,
    ) -> Vec<IdleCopy> {
        let clients = &self.local.clients;

        let mut copies = Vec::new();
        for session in sessions.iter().filter(|it| clients.tracking().tracker(it.id).is_none()) {
            if let Some(last_request) = last_request_if_at_rest(session) {
                // The next link gets the session only if the agent has read this one to its end, with all replies.
                let link = session.describe_link(false);
                copies.push(IdleCopy(clients.describe_for_handover(session), link));
                copied.push(CopiedSession { session: Arc::clone(session), last_request });
            }
        }
        copies
    }

    /// Registers the copies for which the handover has a result of [`CopiedSession::confirm`].
    pub(super) fn import_idle_sessions(&mut self, copies: Vec<Arc<Session>>, confirmations: Vec<Option<HandoverId>>) {
        self.local.links.reserve(copies.len());
        for (session, confirmation) in copies.into_iter().zip(confirmations) {
            // The files of this server may have other users, and a connection of an earlier leadership may have the id.
            let has_user = self.local.permissions.users.of(session.info.lock().user.as_deref()).is_some();
            if let Some(handover) = confirmation
                && has_user
                && !self.local.clients.sessions().contains_key(&session.id)
            {
                self.add_link(Arc::clone(&session));
                self.local.clients.register_detached(&session, handover, self.dataset.now);
            }
        }
    }
}
