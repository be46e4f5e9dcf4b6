//! Sends the [wake-ups](crate::lock::libraries::wakeups) to the clients that wait for a lock on a channel.

use crate::database::keyspace::DbHandle;
use crate::execution::acl::AclRequest;
use crate::execution::engine::Engine;
use crate::execution::engine::clients::messages::{Departure, EncodedMessage, PendingMessages};
use crate::execution::engine::local::Local;
use crate::execution::pubsub::Kind;
use crate::execution::session::{Session, SessionFlags};
use crate::lock::libraries::channels::Awaited;
use crate::lock::libraries::wakeups::{Wakeup, missed_message, wakeups_of};
use crate::lock::native::queue::CHANNEL_PREFIX;
use std::sync::Arc;

/// One subscription of one client.
#[derive(Clone, Copy)]
struct Subscription<'a> {
    session: &'a Arc<Session>,
    kind: Kind,
    /// The channel, or a pattern whose final `*` stands for the message.
    name: &'a [u8],
}

impl Subscription<'_> {
    /// Sends `message` so many times, after the reply to a running request of the client.
    fn send(self, messages: &mut PendingMessages, message: &[u8], count: i64) {
        let words: &[&[u8]] = match self.kind {
            Kind::Channel => &[b"message", self.name, message],
            Kind::Shard => &[b"smessage", self.name, message],
            Kind::Pattern => &[b"pmessage", self.name, &[&self.name[..self.name.len() - 1], message].concat(), message],
        };
        let mut texts = EncodedMessage::default();
        for _ in (0..count).take_while(|_| !self.session.has(SessionFlags::KILLED)) {
            messages.post(self.session, &mut texts, true, |out| {
                out.push(words.len());
                words.iter().for_each(|word| out.bulk(word));
            });
        }
    }
}

impl Engine {
    /// The messages for the clients that wait on a channel for the lock `key`. O(1) while no lock has such clients.
    #[inline]
    pub(super) fn wakeups(&mut self, db: usize, key: &[u8]) -> Vec<Wakeup> {
        let channels = self.local.clients.pubsub().awaited();
        if !channels.has_locks() {
            return Vec::new();
        }

        let keys = self.dataset.db_handle(db);
        let unix_ms = keys.now.0.saturating_add(keys.state.wall_offset_ms());
        wakeups_of(key, channels, unix_ms, |key| keys.peek(key))
    }

    pub(super) fn wake_subscribers(&mut self, db: usize, key: &[u8]) {
        let wakeups = self.wakeups(db, key);
        self.local.send_wakeups(&wakeups);
    }

    /// Tells the subscribers of the free locks without a queue, unless a client has done so.
    pub(in crate::execution::engine) fn announce_freed_locks(&mut self) {
        for (db, key) in self.local.waiters.wakeups_mut().take_unannounced() {
            if self.dataset.db_handle(db).peek(&key).is_none() {
                self.wake_subscribers(db, &key);
            }
        }
    }

    /// Sends the [announcements](crate::lock::libraries::announcements) of the command that ends.
    #[cold]
    pub(in crate::execution::engine) fn send_announcements(&mut self) {
        let wakeups =
            self.dataset.recorder.output.locks.announcements_mut().take(self.local.clients.pubsub().awaited());
        self.local.send_wakeups(&wakeups);
    }
}

impl Local {
    /// Publishes each message. A signal also goes to the subscribers of its shard channel, but not to those of
    /// patterns, because matching a million freed locks takes too long.
    pub(super) fn send_wakeups(&mut self, wakeups: &[Wakeup]) {
        for wakeup in wakeups {
            match wakeup {
                Wakeup::Signal(channel, message) => {
                    for kind in [Kind::Channel, Kind::Shard] {
                        self.clients.publish_without_patterns(kind, Departure::AfterCommit, channel, message);
                    }
                }
                Wakeup::Key { name, is_pattern, key } => {
                    let kind = if *is_pattern { Kind::Pattern } else { Kind::Channel };
                    let sessions: Vec<_> = self.clients.pubsub().receivers(kind, name).cloned().collect();
                    sessions.iter().for_each(|session| self.name_free_lock(Subscription { session, kind, name }, key));
                }
            }
        }
    }

    /// Sends a new subscriber of `channel` the messages that it may have missed.
    pub(in crate::execution::engine) fn send_missed_messages(
        &mut self,
        keys: &DbHandle<'_>,
        kind: Kind,
        channel: &[u8],
        session: &Arc<Session>,
    ) {
        if kind == Kind::Channel && channel.starts_with(CHANNEL_PREFIX) {
            self.waiters.locks_mut().subscribed(channel);
            return self.timer.request_any(self.waiters.locks().next_timer());
        }
        let Some((awaited, name)) = Awaited::of_subscription(channel, kind == Kind::Pattern) else { return };
        self.sleepers.subscribed(&*keys.state, keys.db, channel, keys.now);
        if self.waiters.locks().is_reserved(keys.db, channel) {
            return;
        }

        let to = Subscription { session, kind, name: channel };
        let may_sleep = |key: &[u8]| self.sleepers.may_include(&session.info.lock().lib_name, key, keys.now);
        let unix_ms = keys.now.0.saturating_add(keys.state.wall_offset_ms());
        if let Some((message, count)) = missed_message((awaited, name), unix_ms, |key| keys.peek(key), may_sleep) {
            to.send(self.clients.messages_mut(), message, count);
        } else if kind != Kind::Shard {
            // Of all databases, as PUBLISH would.
            for (db, key) in keys.state.locks.freed_locks().recent(name, keys.now) {
                if keys.state.value(db, key).is_none() {
                    self.name_free_lock(to, key);
                }
            }
        }
    }

    /// Sends the key of a free lock to a subscriber, if its user may read that key.
    fn name_free_lock(&mut self, to: Subscription<'_>, key: &[u8]) {
        if let Some(get) = self.commands.by_full_name(b"get")
            && let Some(user) = { self.permissions.users.of(to.session.info.lock().user.as_deref()) }
            && user.check(&AclRequest::new(get.id, get.spec, &[b"get", key])).is_ok()
        {
            to.send(self.clients.messages_mut(), key, 1);
        }
    }
}
