//! The clients that are blocked in a command, and the queues of the keys that they wait for.
//!
//! This file only stores them. `serve_blocked.rs` serves them.

use super::acknowledgements::DiskWait;
use crate::command::{CommandError, DataContext};
use crate::journal::Position;
use crate::lock::queue::Queues;
use crate::lock::wakeups::Wakeups;
use crate::reply::{Reply, Sink};
use crate::request::{ClientId, Owned};
use crate::session::Session;
use crate::shrink::Shrink;
use crate::time::Millis;
use ahash::AHashMap;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Tries to run the request in `cx.args` with one key. Returns true if it has written the reply and logged its effects;
/// otherwise it must not change or write anything.
pub(crate) type Attempt = fn(&mut DataContext<'_>, key: &[u8], &mut dyn Sink) -> Result<bool, CommandError>;

/// A blocked client.
pub(crate) struct BlockedClient {
    pub(crate) session: Arc<Session>,
    /// The place in the queues: clients that were blocked earlier have lower numbers.
    pub(crate) order: u64,
    pub(crate) db: usize,
    pub(crate) resp3: bool,
    /// Whether CLIENT REPLY OFF or SKIP suppresses the reply.
    pub(crate) silent: bool,
    pub(crate) request: Owned,
    pub(crate) keys: Vec<Box<[u8]>>,
    /// `None` if the client is in no queue of a key: WAIT waits for no key, and LOCK has [`Queues`].
    pub(crate) attempt: Option<Attempt>,
    /// The type that a key must have to serve the client.
    pub(crate) wanted_type: &'static str,
    pub(crate) deadline: Option<Millis>,
    pub(crate) on_timeout: Reply,
    /// The ticket of the state that the client saw when it was blocked. The reply after a timeout depends on it.
    pub(crate) seen: Position,
}

impl BlockedClient {
    fn queued_keys(&self) -> &[Box<[u8]>] {
        if self.attempt.is_some() { &self.keys } else { &[] }
    }
}

/// The clients that wait for one key.
#[derive(Default)]
pub(super) struct Queue {
    /// [`BlockedClient::wanted_type`], [`BlockedClient::order`] and client. Sorted by type first, so that a change to a
    /// list skips clients that wait for a sorted set.
    pub(super) waiting: BTreeSet<(&'static str, u64, ClientId)>,
    /// Whether [`BlockedClients::signalled`] contains the key.
    pub(super) signalled: bool,
}

/// All blocked clients.
#[derive(Default)]
pub(crate) struct BlockedClients {
    pub(crate) by_client: AHashMap<ClientId, BlockedClient>,
    /// The queues by database and key.
    pub(super) by_key: Vec<AHashMap<Box<[u8]>, Queue>>,
    /// The number of these queues.
    pub(super) queue_count: usize,
    /// The deadlines of all clients that have one.
    pub(crate) timeouts: BTreeSet<(Millis, ClientId)>,
    /// Changed keys for which clients wait, in the order of their first change.
    pub(crate) signalled: VecDeque<(usize, Box<[u8]>)>,
    /// The greatest [`BlockedClient::order`] so far.
    pub(crate) last_order: u64,
    /// The clients that wait in WAIT or WAITAOF.
    pub(crate) disk_waits: Vec<DiskWait>,
    /// The queues of LOCK.
    pub(crate) locks: Queues,
    /// The free locks of which Redisson's clients do not know yet.
    pub(super) wakeups: Wakeups,
}

/// The blocked client that the engine is serving, and the messages that it must get before and after its reply.
#[derive(Default)]
pub(crate) struct Served {
    /// 0 while the engine serves no particular client.
    pub(crate) id: ClientId,
    pub(crate) before_reply: Vec<u8>,
    pub(crate) after_reply: Vec<u8>,
}

/// How a blocking command waits.
pub(crate) struct Wait {
    pub(crate) keys: Vec<Box<[u8]>>,
    pub(crate) attempt: Option<Attempt>,
    /// The type that a key must have, as [`Value::type_name`](crate::value::Value::type_name) returns it.
    pub(crate) wanted_type: &'static str,
    /// `None` for no timeout.
    pub(crate) ttl_ms: Option<i64>,
    pub(crate) on_timeout: Reply,
}

impl Shrink for BlockedClients {
    fn shrink_if_sparse(&mut self) {
        self.by_key.iter_mut().for_each(Shrink::shrink_if_sparse);
        self.signalled.shrink_if_sparse();
        self.locks.shrink_if_sparse();
    }
}

impl BlockedClients {
    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    /// The number of clients that wait with a timeout.
    pub(crate) fn with_timeout(&self) -> usize {
        self.timeouts.len()
    }

    /// Whether a key has changed for which clients wait.
    pub(crate) fn any_signalled(&self) -> bool {
        !self.signalled.is_empty() || self.locks.has_changes() || !self.wakeups.is_empty()
    }

    pub(crate) fn next_timeout(&self) -> Option<Millis> {
        self.timeouts.first().map(|(at, _)| *at).into_iter().chain(self.locks.next_timer()).min()
    }

    /// Must be called after a key has changed. If clients wait for it, the engine tries to serve them at the end of the
    /// command.
    pub(crate) fn signal(&mut self, db: usize, key: &[u8]) {
        let Some(queue) = self.by_key.get_mut(db).and_then(|queues| queues.get_mut(key)) else {
            return;
        };
        if !std::mem::replace(&mut queue.signalled, true) {
            self.signalled.push_back((db, Box::from(key)));
        }
    }

    /// Removes and returns the key that changed first.
    pub(crate) fn next_signalled(&mut self) -> Option<(usize, Box<[u8]>)> {
        let (db, key) = self.signalled.pop_front()?;
        if let Some(queue) = self.by_key[db].get_mut(&key) {
            queue.signalled = false;
        }
        Some((db, key))
    }

    /// The client with the lowest [`BlockedClient::order`] greater than `after` that waits for `key` to have the
    /// type `kind`.
    pub(crate) fn next_waiting(
        &self,
        db: usize,
        key: &[u8],
        kind: &'static str,
        after: u64,
    ) -> Option<(u64, ClientId)> {
        let queue = self.by_key.get(db)?.get(key)?;
        let mut later = queue.waiting.range((kind, after + 1, 0)..=(kind, u64::MAX, ClientId::MAX));
        later.next().map(|(_, order, id)| (*order, *id))
    }

    /// Adds a client to the queues of its keys.
    pub(crate) fn add(&mut self, blocked: BlockedClient) {
        let id = blocked.session.id;
        for key in blocked.queued_keys() {
            self.queue_mut(blocked.db, key).waiting.insert((blocked.wanted_type, blocked.order, id));
        }
        if let Some(deadline) = blocked.deadline {
            self.timeouts.insert((deadline, id));
        }
        let before = self.by_client.insert(id, blocked);
        assert!(before.is_none(), "a blocked client sends no second request");
    }

    /// Replaces the deadline of a client. No effect unless it waits with one.
    pub(super) fn set_deadline(&mut self, id: ClientId, at: Millis) {
        if let Some(deadline) = self.by_client.get_mut(&id).and_then(|blocked| blocked.deadline.as_mut()) {
            self.timeouts.remove(&(std::mem::replace(deadline, at), id));
            self.timeouts.insert((at, id));
        }
    }

    /// The queue of a key; creates it if there is none.
    fn queue_mut(&mut self, db: usize, key: &[u8]) -> &mut Queue {
        if self.by_key.len() <= db {
            self.by_key.resize_with(db + 1, AHashMap::new);
        }
        self.by_key[db].entry(key.into()).or_insert_with(|| {
            self.queue_count += 1;
            Queue::default()
        })
    }

    /// Removes a client from all queues; `None` if it was not blocked. An owner that did not get its lock keeps its
    /// place in the queue of the lock for a second.
    pub(crate) fn remove(&mut self, id: ClientId, now: Millis) -> Option<BlockedClient> {
        let blocked = self.by_client.remove(&id)?;
        for key in blocked.queued_keys() {
            let queues = &mut self.by_key[blocked.db];
            if let Some(queue) = queues.get_mut(key) {
                queue.waiting.remove(&(blocked.wanted_type, blocked.order, id));
                if queue.waiting.is_empty() {
                    queues.remove(key);
                    self.queue_count -= 1;
                }
            }
        }
        self.locks.end_call(id, now);
        if let Some(deadline) = blocked.deadline {
            let had_timeout = self.timeouts.remove(&(deadline, id));
            debug_assert!(had_timeout, "`timeouts` contains the deadlines of all clients");
        }
        debug_assert!(
            !self.by_client.is_empty() || !self.locks.has_calls() && self.timeouts.is_empty(),
            "all fields agree on the blocked clients"
        );
        Some(blocked)
    }
}
