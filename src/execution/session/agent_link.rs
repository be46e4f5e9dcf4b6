//! [`AgentLink`]: what a session has in addition if its connection is the link of an agent (`agent_protocol/`).

use super::{Client, Muted, Outbox, Session, SessionFlags};
use crate::agent_protocol::control::{Attach, Control, Hold, IdHash, LinkOptions};
use crate::agent_protocol::frame::{ReplyFlags, Stamp};
use crate::agent_protocol::replies::Replies;
use crate::base::limits::AGENT_STATE_BYTES_MAX;
use borsh::{BorshDeserialize, BorshSerialize};
use parking_lot::{Mutex, MutexGuard};

/// What the agent has for restoring a connection.
#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) enum LinkState {
    /// The first `settings_bytes` restore all but the session locks.
    Requests { bytes: Vec<u8>, settings_bytes: usize },
    /// No requests can restore the connection.
    Fixed,
    /// The next reply must describe the connection.
    #[default]
    Outdated,
}

impl LinkState {
    /// Returns whether the settings have changed; the state then has no session locks. `None` stands for
    /// [`LinkState::Fixed`].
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

/// The server's side of a link.
#[derive(Default)]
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
    /// The session has all the state of the connection, so it can be handed over.
    pub(crate) is_complete: bool,
    /// See [`LinkOptions`].
    pub(crate) restores_subscriptions: bool,
    /// See [`SessionFlags::LINK_ENDS`].
    pub(super) last_output: Option<Box<Outbox>>,
    /// How long the next request has been blocked on earlier links.
    pub(crate) waited_ms: u32,
    pub(crate) state: LinkState,
    /// That of the session locks in `state`.
    pub(crate) locks_version: u64,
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
    pub(crate) fn become_link(&self, attach: &Attach, options: Option<LinkOptions>, last: u64, stamp: Stamp) {
        let is_restoring = attach.sent > 0;
        let link = AgentLink {
            id: attach.id.hash(),
            confirmed: attach.answered,
            unlogged: Replies::after(last),
            last_repeated: attach.sent,
            is_restoring,
            is_complete: !is_restoring,
            restores_subscriptions: options.is_some_and(|it| it.restores_subscriptions),
            state: if is_restoring {
                LinkState::Outdated
            } else {
                LinkState::Requests { bytes: Vec::new(), settings_bytes: 0 }
            },
            stamp,
            ..AgentLink::default()
        };
        if options.is_none() {
            // For an older agent, a planned failover takes the path of a crash.
            self.try_fix();
        }
        // The drain of a node may have taken it for a client, and the session can outlast that node.
        self.clear_flags(SessionFlags::DRAINING | SessionFlags::REFUSED | SessionFlags::INTERRUPTED);
        self.set_link(link);
    }

    pub(super) fn set_link(&self, link: AgentLink) {
        assert!(self.agent_link.set(Box::new(Mutex::new(link))).is_ok(), "a link refuses ATTACH");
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
