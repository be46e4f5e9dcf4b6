//! Client-side caching (CLIENT TRACKING): records which keys a client reads, and sends it an invalidation message when
//! such a key changes.
//!
//! The order of messages is that of Redis 7.0.15. A client gets the message about its own change after the reply. Other
//! clients get it when the change happens. Clients in BCAST mode get one message at the end of a batch. Redis can write
//! a message into the middle of the reply of EXEC; this server writes it before that reply. Like all messages, these
//! are sent after the journal has committed the change.

use super::Clients;
use crate::database::command::{Flags, Group, keys_with_access};
use crate::database::keyspace::{Change, ChangeKind};
use crate::execution::acl::Users;
use crate::execution::engine::clients::messages::EncodedMessage;
use crate::execution::engine::commands::{Commands, RegisteredCommand};
use crate::execution::session::{Client, Session, SessionFlags};
use crate::execution::tracking::Broadcast;
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, ClientId};
use crate::storage::journal::Position;
use rand::rngs::SmallRng;
use std::sync::Arc;

/// The channel of messages that are redirected to a RESP2 client.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The number of keys that [`Clients::limit_tracking_table`] evicts at once, so that a lowered limit does not delay
/// clients. It evicts more with each call while the table is too large.
const EVICTIONS_PER_CALL: usize = 100;

/// The content of an invalidation message.
#[derive(Clone, Copy)]
enum InvalidKeys<'a> {
    Key(&'a [u8]),
    Keys(&'a [Arc<[u8]>]),
    All,
}

impl InvalidKeys<'_> {
    fn write(self, out: &mut dyn Sink) {
        match self {
            Self::Key(key) => {
                out.array(1);
                out.bulk(key);
            }
            Self::Keys(keys) => {
                out.array(keys.len());
                keys.iter().for_each(|key| out.bulk(key));
            }
            // If the message is redirected to a RESP2 client, Redis 7.0.15 also writes the nil of RESP3.
            Self::All => out.nil(),
        }
    }
}

/// The bytes of a message, encoded once for all clients that get it directly, and once for those that get it
/// redirected.
#[derive(Default)]
struct EncodedInvalidation {
    direct: EncodedMessage,
    redirected: EncodedMessage,
}

impl Clients {
    /// If the command reads, records that the client caches its keys.
    pub(crate) fn track_reads(&mut self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) {
        if !row.is(Flags::READONLY) || row.spec.group == Group::Scripting || !self.tracking.wants(client.session.id) {
            return;
        }
        for (at, _) in keys_with_access(row.spec, argv) {
            self.tracking.remember(client.session.id, argv[at]);
        }
    }

    /// Records that the client caches all keys of a script, one of whose commands has read.
    pub(crate) fn track_keys(&mut self, client: &Client, keys: Argv<'_>) {
        let id = client.session.id;
        if self.tracking.wants(id) {
            keys.iter().for_each(|key| self.tracking.remember(id, key));
        }
    }

    /// Ends the effect of CLIENT CACHING, which applies to the next command or transaction. CLIENT commands do not
    /// count.
    pub(crate) fn end_caching(&mut self, client: &Client, commands: &Commands) {
        let name = client.command.map(|id| commands.name(id as usize));
        if client.transaction.is_none() && !name.is_some_and(|name| name.starts_with("client|")) {
            self.tracking.end_caching(client.session.id);
        }
    }

    /// Sends invalidation messages for `changes`. `author` is the client that made them.
    pub(crate) fn invalidate_changes(&mut self, changes: &[Change], author: Option<ClientId>) {
        let mut flushed = false;
        for change in changes {
            match change.kind {
                ChangeKind::Modified => self.invalidate(&change.key, author),
                ChangeKind::Expired => self.invalidate(&change.key, None),
                // One message for each command, even if it empties several databases.
                ChangeKind::Flushed if !flushed => {
                    flushed = true;
                    self.invalidate_all();
                }
                // Redis 7.0 sends no message after SWAPDB.
                ChangeKind::Flushed | ChangeKind::Replaced | ChangeKind::EventOnly => {}
            }
        }
    }

    fn invalidate(&mut self, key: &[u8], author: Option<ClientId>) {
        let acting_client = self.acting_client();
        let mut encoded = EncodedInvalidation::default();
        for client in self.tracking.change(key, author, acting_client) {
            if client == acting_client {
                self.own_invalidations.push(Some(key.into()));
            } else {
                self.send_invalidation(client, InvalidKeys::Key(key), &mut encoded, false);
            }
        }
    }

    /// Tells all clients with tracked keys that every key is invalid.
    pub(crate) fn invalidate_all(&mut self) {
        let mut encoded = EncodedInvalidation::default();
        for client in self.tracking.flush() {
            if client == self.acting_client() {
                self.own_invalidations.push(None);
            } else {
                self.send_invalidation(client, InvalidKeys::All, &mut encoded, false);
            }
        }
    }

    /// Ends the messages of a command with those about the acting client's own changes. `ticket` is what they depend
    /// on.
    #[inline]
    pub(crate) fn end_invalidations(&mut self, ticket: Position) {
        if self.tracking.has_broadcasts() {
            self.broadcast_ticket = self.broadcast_ticket.max(ticket);
        }
        if !self.own_invalidations.is_empty() {
            self.send_own_invalidations();
        }
    }

    fn send_own_invalidations(&mut self) {
        for key in std::mem::take(&mut self.own_invalidations) {
            let keys = key.as_deref().map_or(InvalidKeys::All, InvalidKeys::Key);
            self.send_invalidation(self.acting_client(), keys, &mut EncodedInvalidation::default(), true);
        }
    }

    /// Sends an invalidation message to a client that caches, or to the client to which it redirects its messages.
    fn send_invalidation(
        &mut self,
        client: ClientId,
        keys: InvalidKeys<'_>,
        encoded: &mut EncodedInvalidation,
        after_reply: bool,
    ) {
        let find =
            |id| self.sessions.get(&id).map(|found| Arc::clone(&found)).filter(|to| !to.has(SessionFlags::KILLED));
        let Some(tracker) = self.tracking.tracker(client) else { return };
        let Some(redirect) = tracker.redirect else {
            // RESP2 has no messages between replies.
            if let Some(to) = find(client).filter(|to| to.has(SessionFlags::RESP3)) {
                self.queue_invalidation(&to, keys, &mut encoded.direct, after_reply);
            }
            return;
        };
        // Unread messages can end a connection, and with it its session locks. No other user may cause that.
        let user = |session: &Session| session.info.lock().user.clone();
        let may_receive = |to: &Arc<Session>| {
            !to.has(SessionFlags::SESSION_LOCK) || find(client).is_some_and(|from| user(&from) == user(to))
        };
        match find(redirect).filter(may_receive) {
            Some(to) if to.has(SessionFlags::RESP3 | SessionFlags::SUBSCRIBED) => {
                self.queue_invalidation(&to, keys, &mut encoded.redirected, after_reply);
            }
            Some(_) => {}
            None => {
                let own = find(client).filter(|to| to.has(SessionFlags::RESP3));
                self.tracking.mark_broken(client);
                if let Some(to) = own {
                    self.messages.post(&to, &mut EncodedMessage::default(), after_reply, |out| {
                        out.push(2);
                        out.bulk(b"tracking-redir-broken");
                        out.int(redirect as i64);
                    });
                }
            }
        }
    }

    fn queue_invalidation(
        &mut self,
        to: &Arc<Session>,
        keys: InvalidKeys<'_>,
        encoded: &mut EncodedMessage,
        after_reply: bool,
    ) {
        let resp3 = to.has(SessionFlags::RESP3);
        self.messages.post(to, encoded, after_reply, |out| {
            if resp3 {
                out.push(2);
                out.bulk(b"invalidate");
            } else {
                out.push(3);
                out.bulk(b"message");
                out.bulk(CHANNEL);
            }
            keys.write(out);
        });
    }

    /// Removes random keys while the table has more than `max_keys`, and sends invalidation messages for
    /// them. Called before each command and once a second.
    pub(crate) fn limit_tracking_table(&mut self, max_keys: usize, random: &mut SmallRng) {
        if max_keys == 0 || !self.tracking.is_full(max_keys) {
            self.evictions_in_a_row = 0;
            return;
        }
        for _ in 0..EVICTIONS_PER_CALL * (self.evictions_in_a_row + 1) {
            let Some((key, clients)) = self.tracking.evict(max_keys, random) else { break };
            let mut encoded = EncodedInvalidation::default();
            for client in clients {
                self.send_invalidation(client, InvalidKeys::Key(&key), &mut encoded, false);
            }
        }
        self.evictions_in_a_row += 1;
    }

    /// Sends the changes since the last call to clients in BCAST mode. Returns the ticket of these messages.
    pub(crate) fn broadcast(&mut self, users: &Users) -> Position {
        let ticket = std::mem::take(&mut self.broadcast_ticket);
        if !self.tracking.has_broadcasts() {
            return ticket;
        }
        // Clients with the same list of keys share the encoded message.
        let mut encoded = EncodedInvalidation::default();
        let mut last: Option<Arc<[Arc<[u8]>]>> = None;
        for Broadcast { client, keys } in self.tracking.take_broadcasts() {
            let Some(keys) = keys else {
                self.send_invalidation(client, InvalidKeys::All, &mut EncodedInvalidation::default(), false);
                continue;
            };
            let keys = self.readable_keys(client, keys, users);
            if keys.is_empty() {
                continue;
            }
            if last.as_ref().is_none_or(|last| !Arc::ptr_eq(last, &keys)) {
                encoded = EncodedInvalidation::default();
                self.messages.drop_excess(&self.output_limits);
            }
            self.send_invalidation(client, InvalidKeys::Keys(&keys), &mut encoded, false);
            last = Some(keys);
        }
        ticket
    }

    /// Those of `keys` that the user of `client` may read. It is the same list if that are all.
    fn readable_keys(&self, client: ClientId, keys: Arc<[Arc<[u8]>]>, users: &Users) -> Arc<[Arc<[u8]>]> {
        let session = self.sessions.get(&client).map(|found| Arc::clone(&found));
        let user = session.and_then(|session| users.of(session.info.lock().user.as_deref()));
        let may_read = |key: &&Arc<[u8]>| user.is_some_and(|user| user.reads_key(key));
        if keys.iter().all(|key| may_read(&key)) { keys } else { keys.iter().filter(may_read).cloned().collect() }
    }
}

#[cfg(test)]
mod tests;
