//! [`AgentLink`]: what a session has in addition if its connection is the link of an agent (`agent_protocol/`).

use super::{Client, Muted, Session, SessionFlags};
use crate::agent_protocol::control::{Attach, IdHash};
use crate::agent_protocol::frame::{ReplyFlags, Stamp};
use crate::agent_protocol::replies::Replies;
use parking_lot::{Mutex, MutexGuard};

/// What the agent has for restoring a connection.
pub(crate) enum LinkState {
    Requests(Vec<u8>),
    /// No requests can restore the connection.
    Fixed,
    /// The next reply must describe the connection.
    Outdated,
}

impl LinkState {
    /// `None` stands for [`LinkState::Fixed`]. Returns whether the state has changed.
    #[inline]
    pub(crate) fn update(&mut self, requests: Option<&Vec<u8>>) -> bool {
        match (self, requests) {
            (Self::Requests(old), Some(new)) if *old == *new => return false,
            (Self::Fixed, None) => return false,
            (Self::Requests(old), Some(new)) => old.clone_from(new),
            (state, requests) => *state = requests.cloned().map_or(Self::Fixed, Self::Requests),
        }
        true
    }
}

/// The server's side of a link.
pub(crate) struct AgentLink {
    pub(crate) id: IdHash,
    /// The agent has the replies to so many requests.
    pub(crate) confirmed: u64,
    /// The later replies that are in no receipt.
    pub(crate) unlogged: Replies,
    /// The requests up to this one may have reached a server before.
    pub(crate) last_repeated: u64,
    /// The requests restore the connection. They have no number and no reply.
    pub(crate) is_restoring: bool,
    /// How long the next request has been blocked on earlier links.
    pub(crate) waited_ms: u32,
    pub(crate) state: LinkState,
    /// A transaction has chosen the user, and the agent cannot repeat that.
    pub(crate) has_hidden_login: bool,
    /// The flags and the database of the client after its last request, for the reply to a blocked one.
    pub(crate) flags: ReplyFlags,
    pub(crate) db: usize,
    /// The number of requests in the open transaction, with MULTI.
    pub(crate) queued: usize,
    /// The newest stamp, and the version of the members, that the agent has got.
    pub(crate) stamp: Stamp,
    pub(crate) members_version: u64,
}

impl Session {
    /// Makes this connection a link whose requests up to `last` have run. From now on its output has frames.
    pub(crate) fn become_link(&self, attach: &Attach, last: u64, stamp: Stamp) {
        let is_restoring = attach.sent > 0;
        let link = AgentLink {
            id: attach.id.hash(),
            confirmed: attach.answered,
            unlogged: Replies::after(last),
            last_repeated: attach.sent,
            is_restoring,
            waited_ms: 0,
            state: if is_restoring { LinkState::Outdated } else { LinkState::Requests(Vec::new()) },
            has_hidden_login: false,
            flags: ReplyFlags::empty(),
            db: 0,
            queued: 0,
            stamp,
            members_version: 0,
        };
        assert!(self.agent_link.set(Box::new(Mutex::new(link))).is_ok(), "a link refuses ATTACH");
        // Each planned change takes the path of a crash: the link closes, and the agent opens another one.
        self.try_fix();
        self.outbox.lock().use_frames();
        self.clear_flags(SessionFlags::USER_CHOSEN);
    }

    #[inline]
    pub(crate) fn is_link(&self) -> bool {
        self.agent_link.get().is_some()
    }

    /// No command may run while the result exists.
    ///
    /// # Panics
    /// Unless [`Session::is_link`].
    #[inline]
    pub(crate) fn link(&self) -> MutexGuard<'_, AgentLink> {
        self.agent_link.get().expect("the connection is a link").lock()
    }
}

impl Client {
    /// The state that [`Client::restore_flags`] restores.
    #[inline]
    pub(crate) fn reply_flags(&self) -> ReplyFlags {
        let mut flags = ReplyFlags::empty();
        if let Some(transaction) = &self.transaction {
            flags |= ReplyFlags::IN_TRANSACTION;
            flags.set(ReplyFlags::ABORTED, transaction.aborted);
        }
        flags.set(ReplyFlags::WATCHES, !self.watched.is_empty() || self.session.has(SessionFlags::WATCH_BROKEN));
        flags.set(ReplyFlags::MUTED, self.muted.contains(Muted::ALL));
        flags.set(ReplyFlags::SKIPS, self.muted.contains(Muted::THIS));
        flags
    }

    pub(crate) fn restore_flags(&mut self, flags: ReplyFlags) {
        if let Some(transaction) = &mut self.transaction {
            transaction.aborted |= flags.contains(ReplyFlags::ABORTED);
        }
        // The keys may have changed between the links.
        self.session.assign_flags(SessionFlags::WATCH_BROKEN, flags.contains(ReplyFlags::WATCHES));
        self.muted.set(Muted::ALL, flags.contains(ReplyFlags::MUTED));
        self.muted.set(Muted::THIS, flags.contains(ReplyFlags::SKIPS));
    }
}
