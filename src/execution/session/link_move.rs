//! How the session of a link outlasts its socket in a planned failover.
//!
//! The session is handed over like that of any client, or stays on its leader if only a forwarding node is left. But no
//! node carries the connection there. The link ends with the frame `Moved`, and the agent opens another one, which
//! [joins](Attachment::Joining) the detached session. So the output of both links is one stream without a gap.
//!
//! Only one link gets the session, and only if the agent has read the earlier one to its end. The leader treats any
//! other link as after a crash.

use super::{AgentLink, Attachment, HandoverId, LinkPhase, Outbox, RestoreRequests, Session, SessionFlags};
use crate::agent_protocol::control::IdHash;
use crate::agent_protocol::frame::{Kind, Moved, ReplyFlags, write_note};
use crate::agent_protocol::replies::{Replies, RepliesRef};
use crate::storage::journal::Ticket;
use borsh::{BorshDeserialize, BorshSerialize};

/// An [`AgentLink`], for the next leader. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedLink {
    id: IdHash,
    confirmed: u64,
    last: u64,
    unlogged: Vec<u8>,
    last_repeated: u64,
    waited_ms: u32,
    state: RestoreRequests,
    restores_subscriptions: bool,
    has_hidden_login: bool,
    flags: ReplyFlags,
    db: usize,
}

impl Session {
    /// Whether another link could continue the session of this one.
    pub(crate) fn can_move_link(&self) -> bool {
        !self.has(SessionFlags::CLIENT_LEFT | SessionFlags::DISMISSED) && self.link().phase != LinkPhase::Restoring
    }

    /// `None` unless the session is that of a link, and part of a handover.
    pub(crate) fn export_link(&self) -> Option<HandedLink> {
        // Otherwise the agent has all replies before the next receipt is logged.
        let needs_replies = match self.attachment() {
            Attachment::HandedOver(_) => self.has(SessionFlags::BLOCKED),
            Attachment::PassedOn(_) => true,
            _ => return None,
        };
        self.is_link().then(|| self.describe_link(needs_replies))
    }

    pub(crate) fn describe_link(&self, needs_replies: bool) -> HandedLink {
        let link = self.link();
        HandedLink {
            id: link.id,
            confirmed: link.confirmed,
            last: link.unlogged.last(),
            unlogged: if needs_replies { link.unlogged.frames().to_vec() } else { Vec::new() },
            last_repeated: link.last_repeated,
            waited_ms: link.waited_ms,
            state: link.state.clone(),
            restores_subscriptions: link.restores_subscriptions,
            has_hidden_login: link.has_hidden_login,
            flags: link.flags,
            db: link.db,
        }
    }

    pub(crate) fn import_link(&self, handed: HandedLink) {
        let mut unlogged = Replies::after(handed.last);
        RepliesRef::parse(handed.last, &handed.unlogged).into_iter().for_each(|replies| unlogged.append(replies));
        self.set_link(AgentLink {
            id: handed.id,
            confirmed: handed.confirmed,
            unlogged,
            last_repeated: handed.last_repeated,
            phase: LinkPhase::after_move(handed.flags),
            waited_ms: handed.waited_ms,
            state: handed.state,
            // Each leader counts for itself.
            locks_version: u64::MAX,
            restores_subscriptions: handed.restores_subscriptions,
            has_hidden_login: handed.has_hidden_login,
            flags: handed.flags,
            db: handed.db,
            ..AgentLink::default()
        });
    }

    /// Ends the link with the frame [`Moved`]. It runs no further request. The caller must hold the engine's lock, and
    /// wake the connection.
    pub(crate) fn end_link(&self, handover: Option<HandoverId>, has_resigned: bool) {
        let (mut link, mut frame) = (self.link(), Vec::new());
        let taken = link.unlogged.last() + u64::from(self.has(SessionFlags::BLOCKED));
        write_note(&mut frame, Kind::Moved, &Moved { handover, taken, has_resigned });
        // The queued requests end with the socket. The agent sends them again.
        link.phase = LinkPhase::after_move(link.flags);
        let mut outbox = self.outbox.lock();
        outbox.push_raw(&frame, None);
        if has_resigned {
            // A leader resigns only after all its output is safe.
            outbox.ready(Ticket::MAX);
        }
        link.last_output = Some(Box::new(std::mem::take(&mut *outbox)));
        outbox.use_frames();
        self.set_flags(SessionFlags::LINK_ENDS | SessionFlags::CLOSE_AFTER_REPLY);
    }

    /// The output that the socket lacks after [`Session::end_link`]; `None` for other sessions. No thread may use the
    /// socket for the session afterwards.
    pub(crate) fn take_last_output(&self) -> Option<Outbox> {
        let output = self.is_link().then(|| self.link().last_output.take())??;
        self.clear_flags(SessionFlags::LINK_ENDS | SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::OF_SOCKET);
        Some(*output)
    }

    /// Whether the link has ended, but its client waits for nothing. The engine does not wake such a connection.
    pub(crate) fn is_idle_ended_link(&self) -> bool {
        self.has(SessionFlags::COPIED) && self.has(SessionFlags::LINK_ENDS)
    }

    /// Whether the socket of an agent must part from this session: its link ends, or it joins another session.
    pub(crate) fn releases_socket(&self) -> bool {
        self.has(SessionFlags::LINK_ENDS) || matches!(self.attachment(), Attachment::Joining(..))
    }
}
