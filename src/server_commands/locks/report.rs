//! Describes one lock for LOCKS LIST and LOCKS GET: who holds it, and who waits for it.

use super::clients::ClientLabel;
use super::monitor::LockMonitor;
use crate::engine::Engine;
use crate::keyspace::HeldLock;
use crate::limits::LOCK_OWNERS_MAX;
use crate::lock::attempts::Attempts;
use crate::lock::channels::Awaited;
use crate::lock::{self, LockKind, redisson};
use crate::reply::Reply;
use crate::request::ClientId;
use crate::time::Millis;
use crate::value::{IntBuffer, List, Value};
use indexmap::IndexMap;

/// An owner that waits for a lock.
pub(super) struct Waiter {
    pub(super) owner: Vec<u8>,
    /// The start of the wait; `None` if the owner is only known from the queue of Redisson's fair lock.
    pub(super) since: Option<Millis>,
    pub(super) client: Option<ClientLabel>,
}

/// The start of the wait and the client of each owner that waits, if they are known.
type WaitsByOwner = IndexMap<Vec<u8>, Option<(Millis, ClientId)>, ahash::RandomState>;

/// Reads what the engine and the monitor know about locks.
#[derive(Clone, Copy)]
pub(super) struct LockView<'a> {
    pub(super) engine: &'a Engine,
    pub(super) monitor: &'a LockMonitor,
}

pub(super) fn text(text: &str) -> Reply {
    Reply::Bulk(text.as_bytes().to_vec())
}

fn map(pairs: Vec<(&str, Reply)>) -> Reply {
    Reply::Map(pairs.into_iter().map(|(name, value)| (text(name), value)).collect())
}

/// The three fields that describe a client: 0 and empty strings if it is unknown.
pub(super) fn client_fields(client: Option<ClientLabel>) -> [(&'static str, Reply); 3] {
    let client = client.unwrap_or_default();
    [
        ("client-id", Reply::Int(client.id as i64)),
        ("client-addr", text(&client.addr)),
        ("client-name", Reply::Bulk(client.name)),
    ]
}

impl<'a> LockView<'a> {
    /// The description of a lock; `None` if it has no owner any more. Includes the waiters if `with_waiters`, and only
    /// their number otherwise.
    pub(super) fn report(self, lock: HeldLock<'_>, with_waiters: bool) -> Option<Reply> {
        let now = self.engine.replica.now;
        let found = lock::holders(lock.key, lock.value, &self.engine.replica.recorder.locks.names)?;
        let waiting = if with_waiters { self.waiters(lock) } else { Vec::new() };
        let waiters = if with_waiters { waiting.len() + self.unread_waiters(lock) } else { self.count_waiters(lock) };
        let mut pairs = vec![
            ("key", Reply::Bulk(lock.key.to_vec())),
            ("db", Reply::Int(lock.db as i64)),
            ("kind", text(found.kind.name())),
            ("owner", Reply::Bulk(found.owner)),
            ("owners", Reply::Int(found.owner_count as i64)),
            ("holds", Reply::Int(found.hold_count)),
            ("token", self.token(lock, found.kind).map_or(Reply::Nil, Reply::Int)),
            ("held-ms", Reply::Int(lock.lease.age_ms(now))),
            ("renewed-ms", Reply::Int(lock.lease.renewed_ms(now, lock.deadline))),
            ("left-ms", Reply::Int(lock.deadline.at.since(now).max(0))),
        ];
        pairs.extend(client_fields(self.monitor.clients.find(self.engine, lock.lease.client())));
        pairs.push(("waiters", Reply::Int(waiters as i64)));
        if with_waiters {
            pairs.push(("waiting", Reply::Array(waiting.into_iter().map(|waiter| waiter.reply(now)).collect())));
        }
        Some(map(pairs))
    }

    /// The fencing token of the lock; `None` if it has none.
    fn token(self, lock: HeldLock<'_>, kind: LockKind) -> Option<i64> {
        match kind {
            LockKind::Redisson => match self.value(lock.db, &redisson::token_counter(lock.key))? {
                Value::String(token) => token.as_int(),
                _ => None,
            },
            LockKind::Lock => self.engine.replica.state.token(lock.db, lock.key).map(|token| token.number as i64),
            _ => None,
        }
    }

    fn value(self, db: usize, key: &[u8]) -> Option<&'a Value> {
        self.engine.replica.state.value(db, key)
    }

    /// The owners in the queue of Redisson's fair lock.
    fn fair_queue(self, lock: HeldLock<'_>) -> Option<&'a List> {
        match (lock.value, self.value(lock.db, &redisson::fair_queue(lock.key))?) {
            (Value::Hash(_), Value::List(queue)) => Some(queue),
            _ => None,
        }
    }

    /// Whether a client subscribes to a channel on which Redisson reports that the lock is free.
    pub(super) fn has_subscribers(self, key: &[u8]) -> bool {
        let pubsub = self.engine.local.clients.pubsub();
        [Awaited::Lock, Awaited::ReadWriteLock]
            .iter()
            .any(|awaited| pubsub.has_receivers(&awaited.redisson_channel(key)))
    }

    /// The number of owners that wait for a lock. Does not read the queue of a fair lock, and assumes that the owners
    /// which try again and again are in it. O(number of these owners).
    pub(super) fn count_waiters(self, lock: HeldLock<'_>) -> usize {
        let queues = self.engine.local.waiters.locks();
        let trying = self.trying_owners(lock).filter(|(owner, _)| !queues.has_place(lock.db, lock.key, owner));
        queues.owner_count(lock.db, lock.key) + trying.count().max(self.fair_queue(lock).map_or(0, List::len))
    }

    /// The owners that try to take a lock again and again.
    fn trying_owners(self, lock: HeldLock<'_>) -> impl Iterator<Item = (&'a [u8], &'a Attempts)> {
        let mut owners = self.monitor.attempts.of(lock.db, lock.key).peekable();
        let subscribed = owners.peek().is_some() && self.has_subscribers(lock.key);
        owners.filter(move |(_, attempts)| attempts.is_trying(self.engine.replica.now, subscribed))
    }

    /// The number of owners in the queue of a fair lock that [`LockView::waiters`] leaves out.
    fn unread_waiters(self, lock: HeldLock<'_>) -> usize {
        self.fair_queue(lock).map_or(0, List::len).saturating_sub(LOCK_OWNERS_MAX)
    }

    /// The owners that wait for a lock: first the queue of LOCK, then the first [`LOCK_OWNERS_MAX`] in the queue of
    /// Redisson's fair lock, then the owners that try again and again.
    pub(super) fn waiters(self, lock: HeldLock<'_>) -> Vec<Waiter> {
        let waiters = self.waits_by_owner(lock).into_iter().map(|(owner, known)| Waiter {
            owner,
            since: known.map(|(since, _)| since),
            client: known.and_then(|(_, client)| self.monitor.clients.get(self.engine, client)),
        });
        waiters.collect()
    }

    fn waits_by_owner(self, lock: HeldLock<'_>) -> WaitsByOwner {
        let Self { engine, monitor } = self;
        let seen = |attempts: &Attempts| (attempts.first, attempts.client);
        let queue = engine.local.waiters.locks().owners(lock.db, lock.key);
        let mut owners: WaitsByOwner =
            queue.map(|(owner, client, since)| (lock::shorten_owner(owner), Some((since, client)))).collect();
        for owner in self.fair_queue(lock).into_iter().flat_map(List::iter).take(LOCK_OWNERS_MAX) {
            let owner = lock::shorten_owner(owner.bytes(&mut IntBuffer::new()));
            let known = monitor.attempts.get(lock.db, lock.key, &owner).map(seen);
            owners.entry(owner).or_insert(known);
        }
        for (owner, attempts) in self.trying_owners(lock) {
            owners.entry(owner.to_vec()).or_insert_with(|| Some(seen(attempts)));
        }
        owners
    }
}

impl Waiter {
    fn reply(self, now: Millis) -> Reply {
        let waited_ms = self.since.map_or(Reply::Nil, |since| Reply::Int(now.since(since)));
        let mut pairs = vec![("owner", Reply::Bulk(self.owner)), ("waited-ms", waited_ms)];
        pairs.extend(client_fields(self.client));
        map(pairs)
    }
}
