//! [`Waiters`]: the clients that are blocked in a command, and the queues of the keys that they wait for.
//!
//! This file only stores them. `serve.rs` blocks and serves them.

pub(super) mod acknowledgements;
mod serve;

use super::lock::DeadlockSearch;
use super::timers::state::Timer;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::database::command::{CommandError, DataContext};
use crate::execution::session::{Session, SessionFlags};
use crate::lock::libraries::wakeups::Wakeups;
use crate::lock::native::queue::Queues;
use crate::protocol::reply::{Reply, Sink};
use crate::protocol::request::{ClientId, Owned};
use crate::storage::journal::Position;
use acknowledgements::DiskWait;
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Tries to run the request in `cx.args` with one key. Returns true if it has written the reply and logged its effects;
/// otherwise it must not change or write anything.
pub(crate) type Attempt = fn(&mut DataContext<'_>, key: &[u8], &mut dyn Sink) -> Result<bool, CommandError>;

/// The [`Wait::wanted_type`] of a command that must try again after each change of its key, also after its deletion.
pub(crate) const ANY_STATE: &str = "*";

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
struct Queue {
    /// [`BlockedClient::wanted_type`], [`BlockedClient::order`] and client. Sorted by type first, so that a change to a
    /// list skips clients that wait for a sorted set.
    waiting: BTreeSet<(&'static str, u64, ClientId)>,
    /// Whether [`Waiters::signalled`] contains the key.
    signalled: bool,
}

/// All blocked clients.
#[derive(Default)]
pub(crate) struct Waiters {
    by_client: AHashMap<ClientId, BlockedClient>,
    /// The queues by database and key.
    by_key: Vec<AHashMap<Box<[u8]>, Queue>>,
    /// The number of these queues.
    queue_count: usize,
    /// The deadlines of all clients that have one.
    timeouts: BTreeSet<(Millis, ClientId)>,
    /// Changed keys for which clients wait, in the order of their first change.
    signalled: VecDeque<(usize, Box<[u8]>)>,
    /// The greatest [`BlockedClient::order`] so far.
    last_order: u64,
    /// The clients that wait in WAIT or WAITAOF.
    disk_waits: Vec<DiskWait>,
    locks: Queues,
    deadlock_search: DeadlockSearch,
    /// The free locks of which Redisson's clients do not know yet.
    wakeups: Wakeups,
    #[cfg(test)]
    pub(super) checked_holds: super::lock::invariants::CheckedHolds,
}

/// Identifies one wait. Its client may have begun another one since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WaitId {
    pub(crate) client: ClientId,
    order: u64,
}

/// A blocked command. It has changed nothing, so the new leader runs it again. Nodes of different versions
/// exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct HandedWait {
    pub(super) client: ClientId,
    pub(super) db: usize,
    pub(super) silent: bool,
    pub(super) request: Owned,
    /// In server time, which the new leader continues.
    pub(super) deadline_ms: Option<i64>,
}

/// How a blocking command waits.
pub(crate) struct Wait {
    pub(crate) keys: Vec<Box<[u8]>>,
    pub(crate) attempt: Option<Attempt>,
    /// The type that a key must have, as [`Value::type_name`](crate::data_types::value::Value::type_name) returns it,
    /// or [`ANY_STATE`].
    pub(crate) wanted_type: &'static str,
    /// `None` for no timeout.
    pub(crate) ttl_ms: Option<i64>,
    pub(crate) on_timeout: Reply,
}

impl Shrink for Waiters {
    fn shrink_if_sparse(&mut self) {
        self.by_key.iter_mut().for_each(Shrink::shrink_if_sparse);
        self.signalled.shrink_if_sparse();
        self.locks.shrink_if_sparse();
    }
}

impl Waiters {
    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    /// The number of clients that wait with a timeout.
    pub(crate) fn with_timeout(&self) -> usize {
        self.timeouts.len()
    }

    /// The number of keys for which clients wait, and of those whose deletion ends a wait (XREADGROUP). O(waits).
    pub(crate) fn key_counts(&self) -> (usize, usize) {
        let readers = self.by_client.values().filter(|it| it.request.argv()[0].eq_ignore_ascii_case(b"xreadgroup"));
        let read: BTreeSet<_> = readers.flat_map(|it| it.keys.iter().map(|key| (it.db, key))).collect();
        (self.queue_count + self.locks.locks().count(), read.len())
    }

    /// Whether a key has changed for which clients wait.
    pub(crate) fn any_signalled(&self) -> bool {
        !self.signalled.is_empty() || self.locks.has_changes() || !self.wakeups.is_empty()
    }

    pub(crate) fn next_timeout(&self) -> Option<Millis> {
        let timeout = self.timeouts.first().map(|(at, _)| *at);
        [timeout, self.locks.next_timer(), self.deadlock_search.next_timer()].into_iter().flatten().min()
    }

    /// Whether the engine must report changed keys.
    #[inline]
    pub(super) fn listen_to_keys(&self) -> bool {
        self.queue_count > 0 || !self.locks.is_empty()
    }

    /// The keys that have a queue, with their databases.
    pub(super) fn keys(&self) -> impl Iterator<Item = (usize, Box<[u8]>)> {
        let dbs = self.by_key.iter().enumerate();
        dbs.flat_map(|(db, queues)| queues.keys().map(move |key| (db, key.clone()))).chain(self.locks.locks())
    }

    /// Whether a command such as BLPOP waits for this key.
    pub(in crate::execution::engine) fn has_blocked_client(&self, db: usize, key: &[u8]) -> bool {
        self.next_waiting(db, key, "list", 0).is_some()
    }

    pub(crate) fn get(&self, id: ClientId) -> Option<&BlockedClient> {
        self.by_client.get(&id)
    }

    /// The present wait of a client; `None` if it is not blocked.
    pub(crate) fn wait_of(&self, client: ClientId) -> Option<WaitId> {
        self.get(client).map(|blocked| WaitId { client, order: blocked.order })
    }

    /// The queues of LOCK.
    pub(crate) fn locks(&self) -> &Queues {
        &self.locks
    }

    pub(super) fn locks_mut(&mut self) -> &mut Queues {
        &mut self.locks
    }

    pub(super) fn wakeups_mut(&mut self) -> &mut Wakeups {
        &mut self.wakeups
    }

    pub(super) fn deadlock_search_mut(&mut self) -> &mut DeadlockSearch {
        &mut self.deadlock_search
    }

    /// The queues of LOCK, and whether one of their clients can get a lock: one that is being closed cannot.
    pub(super) fn locks_and_openness(&mut self) -> (&mut Queues, impl Fn(ClientId) -> bool) {
        (&mut self.locks, |id| !self.by_client[&id].session.has(SessionFlags::KILLED))
    }

    /// All waits for the next leader, oldest first. Those of LOCK have the order of their places, because the first one
    /// that runs again takes a lock that is free.
    pub(super) fn export(&self) -> Vec<HandedWait> {
        let mut blocked: Vec<_> = self.by_client.values().collect();
        blocked.sort_by_cached_key(|blocked| (self.locks.order_of_call(blocked.session.id), blocked.order));
        let waits = blocked.into_iter().map(|blocked| HandedWait {
            client: blocked.session.id,
            db: blocked.db,
            silent: blocked.silent,
            request: blocked.request.clone(),
            deadline_ms: blocked.deadline.map(|deadline| deadline.0),
        });
        waits.collect()
    }

    /// A key has changed. If clients wait for it in another command than LOCK, the engine tries to serve them at the
    /// end of the command.
    pub(super) fn signal(&mut self, db: usize, key: &[u8]) {
        let Some(queue) = self.by_key.get_mut(db).and_then(|queues| queues.get_mut(key)) else {
            return;
        };
        if !std::mem::replace(&mut queue.signalled, true) {
            self.signalled.push_back((db, Box::from(key)));
        }
    }

    /// Removes and returns the key that changed first.
    fn next_signalled(&mut self) -> Option<(usize, Box<[u8]>)> {
        let (db, key) = self.signalled.pop_front()?;
        if let Some(queue) = self.by_key[db].get_mut(&key) {
            queue.signalled = false;
        }
        Some((db, key))
    }

    /// The client with the lowest [`BlockedClient::order`] greater than `after` that waits for `key` to have the
    /// type `kind`.
    fn next_waiting(&self, db: usize, key: &[u8], kind: &'static str, after: u64) -> Option<(u64, ClientId)> {
        let queue = self.by_key.get(db)?.get(key)?;
        let mut later = queue.waiting.range((kind, after + 1, 0)..=(kind, u64::MAX, ClientId::MAX));
        later.next().map(|(_, order, id)| (*order, *id))
    }

    /// Adds a client to the queues of its keys.
    fn add(&mut self, blocked: BlockedClient) {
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
    pub(in crate::execution::engine) fn set_deadline(&mut self, id: ClientId, at: Millis) {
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
    pub(super) fn remove(&mut self, id: ClientId, now: Millis, timer: &mut Timer) -> Option<BlockedClient> {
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
        timer.request_any(self.locks.next_timer());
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

#[cfg(test)]
mod tests {
    use crate::testing::transcript::Stage;

    #[test]
    fn a_repeated_lock_request_is_handed_over_in_the_order_of_its_place() {
        let mut stage = Stage::new();
        stage.play("H: LOCK k h SESSION\nH~ :\nA: LOCK k a PX 1000 BLOCK 100\nB: LOCK k b PX 1000 BLOCK 0");
        stage.play("advance 150\nA= nil\nA: LOCK k a PX 1000 BLOCK 100");
        assert!(stage.engine.local.waiters.export().iter().map(|wait| wait.client).eq([2, 3]));
    }

    #[test]
    fn a_read_of_new_stream_entries_is_handed_over_with_the_last_id_that_it_saw() {
        let mut stage = Stage::new();
        stage.play("A: XADD s 7 a 1\nA= \"7-0\"\nB: XREAD BLOCK 0 STREAMS s missing $ $\nA: XSETID s 9\nA= +OK");
        let waits = stage.engine.local.waiters.export();
        assert_eq!(waits[0].request.argv().join(&b' '), b"XREAD BLOCK 0 STREAMS s missing 7-0 0-0");
    }
}
