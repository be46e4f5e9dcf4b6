//! Brings replies and messages into the outboxes of sessions, each with the ticket for which it must wait.
//!
//! A client that gets a reply at the end of the running command has its *own* buffers: its messages must keep their
//! place before or after that reply.

use super::Clients;
use super::messages::{Departure, EncodedMessage, PendingMessage, PendingMessages};
use crate::agent_protocol::frame::write_message;
use crate::base::event::EventClasses;
use crate::base::limits::{LOGIN_OUTPUT_BYTES_MAX, REPLY_BYTES_MAX};
use crate::base::time::Millis;
use crate::database::keyspace::Event;
use crate::execution::pubsub::Kind;
use crate::execution::session::{Client, OutputLevel, Session, SessionFlags};
use crate::lock::libraries::turns::SubscriptionId;
use crate::protocol::request::ClientId;
use crate::storage::journal::Ticket;
use std::sync::Arc;

/// The message buffers are reused up to these capacities, and freed above them.
const REUSED_BYTES_MAX: usize = 16 * 1024;
const REUSED_RECEIVERS_MAX: usize = 16 * 1024;
/// Between its batches, a client keeps a buffer for replies up to this size.
const IDLE_REPLY_BYTES_MAX: usize = 16 * 1024;

/// The messages of one client that gets a reply at the end of the running command.
#[derive(Default)]
pub(in crate::execution::engine) struct OwnMessages {
    /// 0 for no client.
    pub(super) client: ClientId,
    pub(in crate::execution::engine) before_reply: Vec<u8>,
    pub(in crate::execution::engine) after_reply: Vec<u8>,
}

fn add_own_message(session: &Session, own: &mut Vec<u8>, text: &[u8]) {
    if session.is_link() {
        write_message(text, |part| own.extend_from_slice(part))
    } else {
        own.extend_from_slice(text)
    }
}

impl Clients {
    /// Closes a connection because its output takes too much memory, and counts and logs that.
    #[cold]
    pub(in crate::execution::engine) fn close_for_output(&mut self, session: &Session) {
        self.closed.for_output += 1;
        session.interrupt();

        // The text is that of Redis, with the id instead of the address, because the caller may have locked the outbox.
        tracing::warn!(
            limited = true,
            "Client id={} scheduled to be closed ASAP for overcoming of output buffer limits.",
            session.id
        );
    }

    /// A request of `client` begins. Returns the maximum length of its reply.
    #[inline]
    pub(in crate::execution::engine) fn begin_request(&mut self, client: &Client) -> usize {
        self.running.client = client.session.id;
        match client.session.output_limit(&self.output_limits).hard_bytes {
            0 => REPLY_BYTES_MAX,
            bytes => bytes as usize,
        }
    }

    /// Adds the own messages of the running client to its reply, which begins at `start`.
    #[inline]
    pub(in crate::execution::engine) fn end_request(&mut self, reply: &mut Vec<u8>, start: usize) {
        if !self.running.before_reply.is_empty() {
            // As in Redis 7.0.15, a client gets its own message before the reply of the command that sent it.
            reply.splice(start..start, self.running.before_reply.drain(..));
        }
        reply.append(&mut self.running.after_reply);
    }

    /// Moves the replies of a batch into the outbox of the client, and closes it if that exceeds its limit. Returns the
    /// length of the outbox.
    #[inline]
    pub(in crate::execution::engine) fn end_batch(
        &mut self,
        client: &mut Client,
        ticket: Option<Ticket>,
        must_log_in: bool,
        now: Millis,
    ) -> usize {
        self.running.client = 0;
        let mut outbox_bytes = 0;
        if !client.reply.is_empty() {
            let mut outbox = client.session.outbox.lock();
            if client.session.has(SessionFlags::KILLED) {
                client.reply.clear();
                return 0;
            }
            outbox.push_all(&mut client.reply, ticket);
            outbox_bytes = outbox.len();
            let limit = client.session.output_limit(&self.output_limits);
            if (must_log_in && outbox_bytes > LOGIN_OUTPUT_BYTES_MAX)
                || outbox.check_limit(limit, now) == OutputLevel::Overrun
            {
                self.close_for_output(&client.session);
            }
        }
        if client.reply.capacity() > IDLE_REPLY_BYTES_MAX {
            client.reply = Vec::new();
        }
        outbox_bytes
    }

    /// From now on the engine serves blocked clients: the one with this id, or with 0 none in particular. `None` ends
    /// that. Returns the messages of the client that it has served until now.
    pub(in crate::execution::engine) fn serve(&mut self, client: Option<ClientId>) -> OwnMessages {
        let next = client.map(|client| OwnMessages { client, ..OwnMessages::default() });
        std::mem::replace(&mut self.served, next).unwrap_or_default()
    }

    /// Sends output to a blocked client. A wait can end before the batch in which it began: the replies to the earlier
    /// requests of that batch are not in the outbox yet, and must come first. They wait for the ticket, too. For the
    /// link of an agent, the output must have frames.
    pub(in crate::execution::engine) fn send_to_blocked(
        &mut self,
        session: &Session,
        output: &[u8],
        ticket: Option<Ticket>,
    ) {
        if session.id == self.running.client {
            self.running.after_reply.extend_from_slice(output);
        } else {
            session.outbox.lock().push_raw(output, ticket);
        }
    }

    /// Sends a line of MONITOR. A monitor gets its own command after the reply.
    pub(crate) fn send_to_monitors(&mut self, monitors: &[Arc<Session>], line: &str) {
        self.messages.drop_excess(&self.output_limits);
        let text = self.messages.write(false, |out| out.status(line));
        for monitor in monitors {
            if monitor.id == self.running.client {
                add_own_message(monitor, &mut self.running.after_reply, &self.messages.bytes[text.clone()]);
            } else {
                self.messages.address(monitor, text.clone());
            }
        }
    }

    /// Sends a message to the subscribers of a channel and of matching patterns. Returns the number of messages.
    pub(crate) fn publish(&mut self, channel: &[u8], message: &[u8]) -> usize {
        self.publish_without_patterns(Kind::Channel, Departure::AfterCommit, channel, message)
            + self.publish_to_patterns(channel, message)
    }

    /// Sends a message to the subscribers of the patterns that match `channel`. Returns the number of messages.
    pub(crate) fn publish_to_patterns(&mut self, channel: &[u8], message: &[u8]) -> usize {
        let (mut texts, mut last_pattern, mut count) = (EncodedMessage::default(), None, 0);
        for (pattern, to) in self.pubsub.pattern_receivers(channel) {
            if last_pattern.replace(pattern) != Some(pattern) {
                // This moves the texts, so it must not happen while one of them is in use.
                self.messages.drop_excess(&self.output_limits);
                texts = EncodedMessage::default();
            }
            count += usize::from(self.messages.send(to, &mut texts, &[b"pmessage", pattern, channel, message]));
        }
        count
    }

    /// Sends a message only to the subscribers of this channel or shard channel. Returns their number.
    pub(crate) fn publish_without_patterns(
        &mut self,
        kind: Kind,
        departure: Departure,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        self.publish_to_some(kind, departure, (channel, message), |_| true)
    }

    /// The same for the subscriptions that `is_chosen`. The others still count.
    #[inline]
    pub(crate) fn publish_to_some(
        &mut self,
        kind: Kind,
        departure: Departure,
        (channel, message): (&[u8], &[u8]),
        is_chosen: impl Fn(SubscriptionId) -> bool,
    ) -> usize {
        let mut texts = EncodedMessage::new(departure);
        self.messages.drop_excess(&self.output_limits);
        let words: &[&[u8]] = &[if kind == Kind::Shard { b"smessage" } else { b"message" }, channel, message];
        let subscriptions = self.pubsub.subscriptions(kind, channel);
        subscriptions.filter(|(id, to)| !is_chosen(*id) || self.messages.send(to, &mut texts, words)).count()
    }

    /// Publishes a keyspace event to those of its two channels that `classes` turn on.
    pub(in crate::execution::engine) fn publish_event(
        &mut self,
        classes: EventClasses,
        db: usize,
        key: &[u8],
        event: Event,
    ) {
        let channels = [
            (EventClasses::KEYSPACE, "__keyspace@", key, event.name.as_bytes()),
            (EventClasses::KEYEVENT, "__keyevent@", event.name.as_bytes(), key),
        ];
        for (class, prefix, name, message) in channels {
            if classes.contains(class) {
                let mut channel = std::mem::take(&mut self.event_channel);
                channel.clear();
                channel.extend_from_slice(prefix.as_bytes());
                channel.extend_from_slice(itoa::Buffer::new().format(db).as_bytes());
                channel.extend_from_slice(b"__:");
                channel.extend_from_slice(name);
                self.publish(&channel, message);
                self.event_channel = channel;
            }
        }
    }

    /// Puts all pending messages into the outboxes, in order. They wait for `ticket`, if their [`Departure`] says so.
    /// Closes clients whose outbox exceeds its limit.
    pub(in crate::execution::engine) fn deliver(&mut self, ticket: Option<Ticket>, now: Millis) {
        let PendingMessages { mut bytes, mut to, overrun, .. } = std::mem::take(&mut self.messages);
        overrun.iter().for_each(|session| self.close_for_output(session));
        self.ready.extend(overrun);
        for PendingMessage { to: session, text, after_reply, departure } in to.drain(..) {
            let text = &bytes[text];
            let limit = session.message_limit(&self.output_limits);
            if let Some(own) = self.own_message_buffer(session.id, after_reply) {
                // One command can serve thousands of blocked clients, each of which causes messages.
                if (own.len() as u64) < limit.hard_bytes {
                    add_own_message(&session, own, text);
                } else if !session.has(SessionFlags::KILLED) {
                    self.close_for_output(&session);
                }
                continue;
            }
            let mut outbox = session.outbox.lock();
            if session.has(SessionFlags::KILLED) {
                continue;
            }
            outbox.push(text, ticket.filter(|_| departure == Departure::AfterCommit));
            let mut scheduled = std::mem::replace(&mut outbox.flush_scheduled, true);
            if outbox.check_limit(limit, now) == OutputLevel::Overrun {
                outbox.drop_all();
                self.close_for_output(&session);
                // The scheduled flush may wait for the journal, but the connection must close now.
                scheduled = false;
            }
            drop(outbox);
            if self.atomics.limits_clients() {
                session.account(&self.atomics.client_bytes);
            }
            if !scheduled {
                self.ready.push(session);
            }
        }
        if bytes.capacity() <= REUSED_BYTES_MAX && to.capacity() <= REUSED_RECEIVERS_MAX {
            bytes.clear();
            self.messages = PendingMessages { bytes, to, ..PendingMessages::default() };
        }
    }

    /// The own buffer of a client; `None` if its messages go into its outbox.
    fn own_message_buffer(&mut self, id: ClientId, after_reply: bool) -> Option<&mut Vec<u8>> {
        let (own, after_reply) = match &mut self.served {
            served if id == self.running.client => (&mut self.running, after_reply || served.is_some()),
            served => (served.as_mut().filter(|served| served.client == id)?, after_reply),
        };
        Some(if after_reply { &mut own.after_reply } else { &mut own.before_reply })
    }

    /// The client that makes the present changes: the blocked client that is being served, or the one whose request
    /// runs.
    pub(super) fn acting_client(&self) -> ClientId {
        self.served.as_ref().map(|served| served.client).filter(|id| *id != 0).unwrap_or(self.running.client)
    }
}
