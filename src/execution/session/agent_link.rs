//! [`AgentLink`]: what a session needs in addition if its client is behind an agent (`agent_protocol/`).
//!
//! The client's *connection* ends at the agent, which carries its requests to the leader over a *link*. After a
//! failure, the agent opens a new link for the same connection. Both sides number the requests from 1. The reply to a
//! write is stored in the journal as a *receipt*, so that a new leader can send it again instead of running the request
//! twice.
//!
//! For example, a client has sent `SELECT 2` and `INCR n`, and the leader crashes before the second reply has left:
//!
//! 1. The reply to `SELECT` told the agent how to restore the connection: by sending `SELECT 2` ([`RestoreRequests`]).
//! 2. The agent *attaches* a link to the new leader, with 1 request answered and 2 sent ([`Session::become_link`]).
//!    The leader finds the receipt of `INCR`, and sends it.
//! 3. The agent sends `SELECT 2` while the link is in [`LinkPhase::Restoring`], and then `AGENT RESUME`.
//! 4. The client's next request is number 3.

use super::{Client, Muted, Outbox, Session, SessionFlags};
use crate::agent_protocol::control::{Attach, Control, Hold, IdHash, LinkOptions};
use crate::agent_protocol::frame::{ReplyFlags, Stamp};
use crate::agent_protocol::replies::Replies;
use crate::base::limits::AGENT_STATE_BYTES_MAX;
use borsh::{BorshDeserialize, BorshSerialize};
use parking_lot::{Mutex, MutexGuard};

/// The requests with which the agent can restore a connection on a new link. The server keeps a copy, so that it sends
/// them only when they change.
#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) enum RestoreRequests {
    /// The first `settings_bytes` restore the *settings*, such as the database and the name. Session locks follow.
    Requests { bytes: Vec<u8>, settings_bytes: usize },
    /// No requests can restore the connection, for example after MONITOR. It closes if its link fails.
    Fixed,
    /// The next reply must describe the connection.
    #[default]
    Outdated,
}

impl RestoreRequests {
    /// Returns whether the settings have changed; the state then has no session locks. `None` stands for
    /// [`RestoreRequests::Fixed`].
    pub(crate) fn set_settings(&mut self, settings: Option<&[u8]>) -> bool {
        match (&*self, settings) {
            (Self::Requests { bytes, settings_bytes }, Some(new)) if bytes[..*settings_bytes] == *new => return false,
            (Self::Fixed, None) => return false,
            (_, Some(new)) => *self = Self::Requests { bytes: new.to_vec(), settings_bytes: new.len() },
            (_, None) => *self = Self::Fixed,
        }
        true
    }

    /// Replaces the session locks, each a database, a key and a token.
    #[inline]
    pub(crate) fn set_locks<'a>(&mut self, locks: impl Iterator<Item = (usize, &'a [u8], u64)>) {
        let Self::Requests { bytes, settings_bytes } = self else { return };
        bytes.truncate(*settings_bytes);
        for (db, key, token) in locks {
            Control::Hold(Hold { db, key, token }).write(bytes);
            if bytes.len() > AGENT_STATE_BYTES_MAX {
                *self = Self::Fixed;
                return;
            }
        }
    }
}

/// Whose requests a link carries. Those that restore the connection have no number and no reply.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LinkPhase {
    /// The agent restores the connection in a new session, which is too incomplete to be handed over.
    Restoring,
    /// The session has survived a planned failover, and the agent restores only its open transaction.
    RestoringTransaction,
    /// The requests are those of the client.
    #[default]
    Serving,
}

impl LinkPhase {
    /// The phase in which the next link continues a session whose client has these `flags`.
    pub(super) fn after_move(flags: ReplyFlags) -> Self {
        if flags.contains(ReplyFlags::IN_TRANSACTION) { Self::RestoringTransaction } else { Self::Serving }
    }

    pub(crate) fn is_restoring(self) -> bool {
        self != Self::Serving
    }
}

/// The server's side of a link.
#[derive(Default)]
pub(crate) struct AgentLink {
    /// Names the connection on all its links, and its receipts.
    pub(crate) id: IdHash,
    /// The agent has the replies to so many requests.
    pub(crate) confirmed: u64,
    /// The later replies that are in no receipt yet, such as those of reads. The next receipt includes them.
    pub(crate) unlogged: Replies,
    /// The requests up to this one may have reached a server before.
    pub(crate) last_repeated: u64,
    pub(crate) phase: LinkPhase,
    /// See [`LinkOptions`].
    pub(crate) restores_subscriptions: bool,
    /// What the socket of a link that ends must still send. See [`SessionFlags::LINK_ENDS`].
    pub(super) last_output: Option<Box<Outbox>>,
    /// How long the next request has been blocked on earlier links.
    pub(crate) waited_ms: u32,
    pub(crate) state: RestoreRequests,
    /// The version of the connection's session locks that `state` describes.
    pub(crate) locks_version: u64,
    /// A transaction has chosen the user, and the agent cannot repeat that.
    pub(crate) has_hidden_login: bool,
    /// The flags and the database of the client after its last request, for the reply to a blocked one.
    pub(crate) flags: ReplyFlags,
    pub(crate) db: usize,
    /// The number of requests in the open transaction, with MULTI.
    pub(crate) queued: usize,
    /// The newest *stamp* that the agent has got: the count of all receipts, from which a later leader can tell whether
    /// it may have forgotten one of this connection.
    pub(crate) stamp: Stamp,
    /// The version of the list of members that the agent has got.
    pub(crate) members_version: u64,
}

impl Session {
    /// Makes this connection a link whose requests up to `last` have run. From now on its output has frames.
    pub(crate) fn become_link(&self, attach: &Attach, options: LinkOptions, last: u64, stamp: Stamp) {
        let is_restoring = attach.sent > 0;
        let link = AgentLink {
            id: attach.id.hash(),
            confirmed: attach.answered,
            unlogged: Replies::after(last),
            last_repeated: attach.sent,
            phase: if is_restoring { LinkPhase::Restoring } else { LinkPhase::Serving },
            restores_subscriptions: options.restores_subscriptions,
            state: if is_restoring {
                RestoreRequests::Outdated
            } else {
                RestoreRequests::Requests { bytes: Vec::new(), settings_bytes: 0 }
            },
            stamp,
            ..AgentLink::default()
        };
        // The drain of a node may have taken it for a client, and the session can outlast that node.
        self.clear_flags(SessionFlags::DRAINING | SessionFlags::REFUSED | SessionFlags::INTERRUPTED);
        self.set_link(link);
    }

    pub(super) fn set_link(&self, link: AgentLink) {
        assert!(self.agent_link.set(Box::new(Mutex::new(link))).is_ok(), "a link refuses LINK");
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
        self.break_lost_watches(flags.contains(ReplyFlags::WATCHES));
        self.muted.set(Muted::ALL, flags.contains(ReplyFlags::MUTED));
        self.muted.set(Muted::THIS, flags.contains(ReplyFlags::SKIPS));
    }
}
