//! [`Clients`]: all connections, and what each has asked to be told of: channels, watched keys and cached keys.
//!
//! It reaches the shared state of a connection ([`Session`]), never a socket. It changes no key and knows no journal:
//! the caller passes the ticket for which output must wait.

mod connections;
mod delivery;
mod description;
mod eviction;
mod handover;
pub(super) mod messages;
mod tracking;
mod watches;

pub(crate) use description::redirection;
pub(super) use handover::HandedSession;

use super::local::shared_atomics::SharedAtomics;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::config::OutputLimits;
use crate::execution::pubsub::{Kind, PubSub};
use crate::execution::session::{Registry, Session, SessionFlags, WatchedKey};
use crate::execution::tracking::Tracking;
use crate::lock::libraries::channels::AwaitedChannels;
use crate::protocol::request::ClientId;
use crate::storage::journal::Position;
use ahash::AHashMap;
use delivery::OwnMessages;
use handover::DetachedSessions;
use messages::PendingMessages;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The connections that the server has closed because of a limit, for INFO.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Closed {
    /// `client-output-buffer-limit`.
    pub(crate) for_output: u64,
    /// `maxmemory-clients`.
    pub(crate) evicted: u64,
}

/// All connections.
#[derive(Default)]
pub(crate) struct Clients {
    sessions: Arc<Registry>,
    atomics: Arc<SharedAtomics>,
    output_limits: OutputLimits,
    pubsub: PubSub<Arc<Session>>,
    /// Thousands of clients may watch the same key, and disconnect at once.
    watchers: AHashMap<WatchedKey, BTreeMap<ClientId, Arc<Session>>>,
    tracking: Tracking,
    /// Keys that the acting client caches and has changed itself; `None` stands for all keys.
    own_invalidations: Vec<Option<Box<[u8]>>>,
    /// The ticket of the pending messages to clients in BCAST mode.
    broadcast_ticket: Position,
    /// How many times in a row the tracking table was larger than `tracking-table-max-keys`.
    evictions_in_a_row: usize,
    messages: PendingMessages,
    /// A reused buffer for the channel names of keyspace events.
    event_channel: Vec<u8>,
    /// The client whose request runs.
    running: OwnMessages,
    /// Set while the engine serves blocked clients.
    served: Option<OwnMessages>,
    /// The bytes of large replies to blocked clients since such replies last made the engine evict clients.
    unmeasured_reply_bytes: usize,
    /// Sessions that must be flushed once the engine is unlocked: they got a message or were woken.
    ready: Vec<Arc<Session>>,
    detached: DetachedSessions,
    closed: Closed,
}

impl Clients {
    pub(super) fn new(sessions: Arc<Registry>, atomics: Arc<SharedAtomics>) -> Self {
        Self { sessions, atomics, ..Self::default() }
    }

    pub(super) fn set_output_limits(&mut self, limits: OutputLimits) {
        self.output_limits = limits;
    }

    pub(crate) fn sessions(&self) -> &Arc<Registry> {
        &self.sessions
    }

    /// All connections except those that are being closed, oldest first.
    pub(crate) fn open(&self) -> Vec<Arc<Session>> {
        self.open_where(|_| true)
    }

    fn open_where(&self, is_wanted: impl Fn(&Session) -> bool) -> Vec<Arc<Session>> {
        let wanted = self.sessions.iter().filter(|session| !session.has(SessionFlags::KILLED) && is_wanted(session));
        let mut sessions: Vec<_> = wanted.map(|session| Arc::clone(&session)).collect();
        sessions.sort_unstable_by_key(|session| session.id);
        sessions
    }

    /// The client whose request runs; 0 if none runs.
    pub(crate) fn running(&self) -> ClientId {
        self.running.client
    }

    pub(crate) fn pubsub(&self) -> &PubSub<Arc<Session>> {
        &self.pubsub
    }

    pub(crate) fn awaited_channels_mut(&mut self) -> &mut AwaitedChannels {
        self.pubsub.awaited_mut()
    }

    pub(crate) fn tracking(&self) -> &Tracking {
        &self.tracking
    }

    pub(crate) fn tracking_mut(&mut self) -> &mut Tracking {
        &mut self.tracking
    }

    /// The messages of the running command.
    pub(crate) fn messages_mut(&mut self) -> &mut PendingMessages {
        &mut self.messages
    }

    /// Whether [`Clients::deliver`] has work.
    #[inline]
    pub(super) fn has_messages(&self) -> bool {
        self.messages.output_bytes > 0
    }

    pub(crate) fn closed(&self) -> Closed {
        self.closed
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset_counters(&mut self) {
        self.closed = Closed::default();
    }

    /// Whether a client must learn of changed keys: it watches or caches keys, or waits on the channel of a lock.
    #[inline]
    pub(super) fn listen_to_keys(&self) -> bool {
        !self.watchers.is_empty() || !self.tracking.is_empty() || self.pubsub.has_lock_channels()
    }

    /// Returns whether the subscription is new.
    pub(super) fn subscribe(&mut self, session: &Arc<Session>, kind: Kind, name: &[u8]) -> bool {
        let is_new = self.pubsub.subscribe(kind, session.id, Arc::clone(session), name);
        self.show_subscriptions(session);
        is_new
    }

    pub(super) fn unsubscribe(&mut self, session: &Session, kind: Kind, name: &[u8]) {
        self.pubsub.unsubscribe(kind, session.id, name);
        self.show_subscriptions(session);
    }

    /// Removes all subscriptions of one kind, and returns their names.
    pub(super) fn unsubscribe_all(&mut self, session: &Session, kind: Kind) -> Vec<Arc<[u8]>> {
        let names = self.pubsub.unsubscribe_all(kind, session.id);
        self.show_subscriptions(session);
        names
    }

    /// The number of subscriptions in a reply: of channels and patterns together, or of shard channels.
    pub(super) fn subscription_count(&self, kind: Kind, id: ClientId) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.pubsub.subscription_count(id),
            Kind::Shard => self.pubsub.shard_subscription_count(id),
        }
    }

    /// Copies the numbers of subscriptions to the session, where other threads read them.
    fn show_subscriptions(&self, session: &Session) {
        let counts = [Kind::Channel, Kind::Pattern, Kind::Shard].map(|kind| self.pubsub.count(kind, session.id));
        session.assign_flags(SessionFlags::SUBSCRIBED, counts.iter().sum::<usize>() > 0);
        let mut shown = session.info.lock();
        [shown.subscriptions, shown.patterns, shown.shard_subscriptions] = counts;
    }

    /// Makes the I/O thread of `session` continue with its requests.
    pub(super) fn wake(&mut self, session: &Arc<Session>, now: Millis) {
        // The time that a client was blocked does not count as idle.
        session.activity.touch(now);
        session.set_flags(SessionFlags::WOKEN);
        self.ready.push(Arc::clone(session));
    }

    /// Makes the caller of [`Clients::take_ready`] flush these sessions before all others.
    pub(super) fn flush_first(&mut self, sessions: Vec<Arc<Session>>) {
        self.ready.splice(..0, sessions);
    }

    pub(super) fn take_ready(&mut self) -> Vec<Arc<Session>> {
        std::mem::take(&mut self.ready)
    }

    /// Removes the subscriptions and cached keys of a client.
    pub(super) fn remove(&mut self, id: ClientId) {
        self.pubsub.drop_client(id);
        self.tracking.stop(id);
    }

    /// Closes all connections, and forgets their watches and messages. Replies that are not sent yet are discarded, or
    /// with `after_replies` sent. Returns the sessions.
    pub(super) fn close_all(&mut self, after_replies: bool) -> Vec<Arc<Session>> {
        let sessions: Vec<_> = self.sessions.iter().map(|session| Arc::clone(&session)).collect();
        for session in &sessions {
            if after_replies {
                session.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
            } else {
                session.set_flags(SessionFlags::KILLED);
                session.outbox.lock().drop_all();
            }
        }
        self.ready.extend(sessions.iter().filter(|session| !session.is_idle_ended_link()).cloned());
        self.forget_unattached();
        self.watchers.clear();
        self.tracking = Tracking::default();
        self.own_invalidations.clear();
        self.broadcast_ticket = Position::default();
        self.messages = PendingMessages::default();
        self.running = OwnMessages::default();
        sessions
    }
}

impl Shrink for Clients {
    fn shrink_if_sparse(&mut self) {
        self.pubsub.shrink_if_sparse();
        self.watchers.shrink_if_sparse();
        self.running.before_reply.shrink_if_sparse();
        self.running.after_reply.shrink_if_sparse();
        self.own_invalidations.shrink_if_sparse();
        self.event_channel.clear();
        self.event_channel.shrink_if_sparse();
    }
}
