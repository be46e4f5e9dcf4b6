//! How a session and its connection part and meet again in a planned failover.
//!
//! The old leader sends the session to the new one, in a *handover* (`execution/engine/leadership/planned_failover/`).
//! The connection goes its own way, with a [`Resumption`]. The engine and the thread of the connection both change the
//! [`Attachment`], so each step is one function that holds its lock.

use super::{Client, Muted, Registry, Session, SessionFlags, Transaction, WatchedKeys};
use crate::protocol::request::{ClientId, Owned};
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// Identifies a handover. Random, so that no connection resumes a session of another handover.
pub(crate) type HandoverId = u64;

/// The relation between a session and its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Attachment {
    /// The connection closes when another node leads.
    #[default]
    Fixed,
    /// The connection can continue on the next leader.
    Movable,
    /// The session is part of a handover, and no other node leads yet. The connection must not close, because the next
    /// leader would not notice it.
    HandedOver(HandoverId),
    /// Another node leads, and the connection must go there. `None` if none of its requests has run.
    Leaving(Option<HandoverId>),
    /// The session has come with this handover, and its connection has not arrived yet.
    Detached(HandoverId),
    /// The session is still detached, and already part of the next handover.
    PassedOn(HandoverId),
    /// The connection is a new link of an agent. It leaves its own session for this detached one.
    Joining(HandoverId, ClientId),
}

/// Why a connection does not get its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum ResumeError {
    /// The leader changes again. The connection must try again.
    Later,
    /// This node does not have the session.
    Unknown,
}

impl Session {
    pub(crate) fn attachment(&self) -> Attachment {
        *self.attachment.lock()
    }

    /// Replaces the attachment by the result of `change`, and returns that.
    pub(crate) fn change_attachment(&self, change: impl FnOnce(Attachment) -> Attachment) -> Attachment {
        let mut attachment = self.attachment.lock();
        *attachment = change(*attachment);
        *attachment
    }

    /// Whether the session waits for its connection.
    pub(crate) fn is_detached(&self) -> bool {
        matches!(self.attachment(), Attachment::Detached(_) | Attachment::PassedOn(_))
    }

    /// Keeps the watched keys of a detached session until its connection arrives. The engine must watch all of them, or
    /// have set [`SessionFlags::WATCH_BROKEN`].
    pub(crate) fn keep_watches(&self, watched: WatchedKeys) {
        *self.kept_watches.lock() = Some(Box::new(watched));
    }

    /// Removes and returns the keys of [`Session::keep_watches`].
    pub(crate) fn take_kept_watches(&self) -> WatchedKeys {
        self.kept_watches.lock().take().map_or_else(WatchedKeys::default, |watched| *watched)
    }

    /// Makes the session part of a handover, if it can continue on another node. Returns the new attachment.
    pub(crate) fn hand_over(&self, id: HandoverId) -> Attachment {
        self.change_attachment(|attachment| match attachment {
            Attachment::Movable => Attachment::HandedOver(id),
            Attachment::Detached(earlier) => Attachment::PassedOn(earlier),
            other => other,
        })
    }

    /// Keeps the session out of all handovers. False if it is part of one already.
    pub(crate) fn try_fix(&self) -> bool {
        self.change_attachment(|it| if it == Attachment::Movable { Attachment::Fixed } else { it }) == Attachment::Fixed
    }
}

/// What a connection needs to continue on another leader: the name of its session, and its [`Client`].
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Resumption {
    handover: HandoverId,
    id: ClientId,
    db: usize,
    muted: u8,
    transaction: Option<QueuedRequests>,
    /// The client has sent WATCH. The keys are in the handover, if at all.
    watches: bool,
    /// The connection has ended during the change. The new leader must only remove its session.
    pub(crate) has_ended: bool,
    /// See [`SessionFlags::INTERRUPTED`].
    pub(crate) is_interrupted: bool,
    /// The client waits for the reply to a blocking command.
    pub(crate) is_blocked: bool,
}

/// A [`Transaction`].
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct QueuedRequests {
    queue: Vec<Owned>,
    selected_db: Option<usize>,
    aborted: bool,
}

impl Resumption {
    /// `None` if the session of `client` has not left with a handover.
    pub(crate) fn of(client: Client, has_ended: bool) -> Option<Self> {
        let Client { session, db, muted, transaction, watched, .. } = client;
        let handover = match session.attachment() {
            Attachment::Leaving(Some(handover)) => handover,
            // The agent may wait for output. The session of a link has the other fields.
            Attachment::Joining(handover, id) => {
                return Some(Self { handover, id, is_blocked: true, ..Self::default() });
            }
            _ => return None,
        };
        let transaction = transaction.map(|transaction| {
            let Transaction { queue, selected_db, aborted, .. } = *transaction;
            QueuedRequests { queue, selected_db, aborted }
        });
        Some(Self {
            handover,
            id: session.id,
            db,
            muted: muted.bits(),
            transaction,
            watches: !watched.is_empty() || session.has(SessionFlags::WATCH_BROKEN),
            has_ended,
            is_interrupted: session.has(SessionFlags::INTERRUPTED | SessionFlags::UNREACHABLE),
            is_blocked: session.has(SessionFlags::BLOCKED),
        })
    }

    /// Attaches the connection to its session on the new leader. This succeeds at most once.
    pub(crate) fn resume(&self, sessions: &Registry) -> Result<Client, ResumeError> {
        let session = sessions.get(&self.id).map(|session| Arc::clone(&session)).ok_or(ResumeError::Unknown)?;
        let watched = match &mut *session.attachment.lock() {
            attachment if *attachment == Attachment::Detached(self.handover) => {
                *attachment = Attachment::Movable;
                session.take_kept_watches()
            }
            Attachment::PassedOn(_) => return Err(ResumeError::Later),
            _ => return Err(ResumeError::Unknown),
        };
        let client = Client::watching(session, watched);
        if client.session.is_link() {
            return Ok(client);
        }
        client.break_lost_watches(self.watches);
        let transaction = self.transaction.clone().map(|QueuedRequests { queue, selected_db, aborted }| {
            Box::new(Transaction { bytes: queue.iter().map(Owned::memory_usage).sum(), queue, selected_db, aborted })
        });
        Ok(Client { db: self.db, muted: Muted::from_bits_truncate(self.muted), transaction, ..client })
    }
}

impl Client {
    /// A client with the user, the protocol, the options and the watches of a detached session. That of a link also has
    /// its database and its flags.
    pub(crate) fn of(session: Arc<Session>) -> Self {
        let watched = session.kept_watches.lock().as_deref().cloned().unwrap_or_default();
        Self::watching(session, watched)
    }

    fn watching(session: Arc<Session>, watched: WatchedKeys) -> Self {
        let (flags, user) = (session.flags(), session.info.lock().user.clone());
        let link = session.is_link().then(|| session.link()).map(|link| (link.db, link.flags));
        let mut client = Self {
            user,
            watched,
            resp3: flags.contains(SessionFlags::RESP3),
            no_touch: flags.contains(SessionFlags::NO_TOUCH),
            ..Self::new(session, !flags.contains(SessionFlags::NOT_LOGGED_IN))
        };
        if let Some((db, flags)) = link {
            client.db = db;
            client.restore_flags(flags);
        }
        client
    }

    /// Makes EXEC fail if the client has sent WATCH, but its session has not kept the keys: they may have changed.
    ///
    /// It never clears the flag, which the engine can set at any time.
    pub(super) fn break_lost_watches(&self, has_sent_watch: bool) {
        if has_sent_watch && self.watched.is_empty() {
            self.session.set_flags(SessionFlags::WATCH_BROKEN);
        }
    }
}
