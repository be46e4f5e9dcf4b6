//! [`Queues`]: the owners that wait in LOCK, in their order, and the rule that gives a free lock to one of them.
//!
//! A *place* belongs to an owner, not to a connection: a client that timed out and sends its request again gets its old
//! place. A *call* is a request that waits now. Only a place with a call gets the lock.
//!
//! The caller reports each change of a key that has a queue. When the command has ended, it takes these locks with
//! [`Queues::next_changed`], and calls [`Queues::serve`] for each one that is free.

use super::LockName;
use super::request::{Lease, LockRequest};
use super::turns::Turns;
use crate::limits::LOCK_PLACE_KEPT_MS;
use crate::request::ClientId;
use crate::shrink::Shrink;
use crate::time::Millis;
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

#[cfg(test)]
mod tests;

/// A key or an owner. Calls, places and timers share one copy.
type Name = Arc<[u8]>;

/// The queues of all locks.
#[derive(Default)]
pub(crate) struct Queues {
    /// By database and key. A queue stays until its lock is free and no owner has a place.
    by_key: Vec<AHashMap<Name, Queue>>,
    len: usize,
    calls: AHashMap<ClientId, Call>,
    /// The locks whose keys have changed, in the order of their first change.
    changed: VecDeque<(usize, Name)>,
    /// Free locks that the server could not grant.
    postponed: BTreeSet<(usize, Name)>,
    timers: BTreeSet<Timer>,
    last_order: u64,
}

/// The end of a place without a call, or without an owner the end of a turn of Redisson's clients.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    at: Millis,
    db: usize,
    key: Name,
    owner: Option<Name>,
}

struct Queue {
    key: Name,
    places: AHashMap<Name, Place>,
    /// The order of its place and the client of each call.
    calls: BTreeSet<(u64, ClientId)>,
    turns: Turns,
    /// Whether [`Queues::changed`] contains the lock.
    is_changed: bool,
}

struct Place {
    owner: Name,
    /// Owners with lower numbers get the lock first. The numbers of all queues have one order.
    order: u64,
    waiting_since: Millis,
    /// The client that sent the latest call.
    client: ClientId,
    /// When the owner loses its place; `None` while it has a call.
    expires_at: Option<Millis>,
}

struct Call {
    db: usize,
    key: Name,
    owner: Name,
    lease: Lease,
}

/// A place, for the next leader. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedPlace {
    db: usize,
    key: Box<[u8]>,
    owner: Box<[u8]>,
    client: ClientId,
    waiting_since_ms: i64,
}

/// What [`Queues::serve`] must know about the rest of the server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) now: Millis,
    /// Whether clients of Redisson subscribe to the channel of the lock.
    pub(crate) redisson_waits: bool,
    /// Whether the server can write a new hold. If not, the lock waits for [`Queues::resume`].
    pub(crate) may_grant: bool,
}

/// The next holder of a free lock.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// This owner, which has left the queue. The caller takes the lock for each call, and replies.
    Owner(Name, Vec<(ClientId, Lease)>),
    /// The clients of Redisson have a turn. The caller wakes them.
    Redisson,
}

impl Queue {
    fn calls_at(&self, order: u64) -> impl Iterator<Item = ClientId> {
        self.calls.range((order, 0)..=(order, ClientId::MAX)).map(|(_, client)| *client)
    }
}

/// Events.
impl Queues {
    /// A client begins to wait. Its owner gets the last place if it has none.
    pub(crate) fn begin_call(&mut self, client: ClientId, request: &LockRequest<'_>, now: Millis) {
        let LockRequest { db, key, owner, lease, .. } = *request;
        self.last_order += 1;
        let (order, owner) = (self.last_order, Name::from(owner));
        let queue = self.queue_or_new(db, key, 1);
        let last = Place { owner: Arc::clone(&owner), order, waiting_since: now, client, expires_at: None };
        let place = queue.places.entry(owner).or_insert(last);
        (place.client, place.expires_at) = (client, None);
        queue.calls.insert((place.order, client));
        let call = Call { db, key: Arc::clone(&queue.key), owner: Arc::clone(&place.owner), lease };
        let earlier = self.calls.insert(client, call);
        assert!(earlier.is_none(), "a client that waits sends no second request");
    }

    /// A client no longer waits. Its owner keeps its place for [`LOCK_PLACE_KEPT_MS`]. No effect if it has no call.
    pub(crate) fn end_call(&mut self, client: ClientId, now: Millis) {
        let Some(Call { db, key, owner, .. }) = self.calls.remove(&client) else { return };
        let queue = self.by_key[db].get_mut(&key).expect("each call has a queue");
        let order = queue.places[&owner].order;
        queue.calls.remove(&(order, client));
        if queue.calls_at(order).next().is_none() {
            let at = Millis(now.0 + LOCK_PLACE_KEPT_MS);
            queue.places.get_mut(&owner).expect("each call has a place").expires_at = Some(at);
            self.timers.insert(Timer { at, db, key, owner: Some(owner) });
        }
    }

    /// An owner gives up its place. Returns its calls, to which the caller must reply.
    pub(crate) fn leave(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Vec<(ClientId, Lease)> {
        let Some(queue) = self.by_key.get_mut(db).and_then(|queues| queues.get_mut(key)) else { return Vec::new() };
        let Some(Place { order, .. }) = queue.places.remove(owner) else { return Vec::new() };
        queue.places.shrink_if_sparse();
        let clients: Vec<_> = queue.calls_at(order).collect();
        let end = |client| {
            queue.calls.remove(&(order, client));
            (client, self.calls.remove(&client).expect("the queue has only known calls").lease)
        };
        clients.into_iter().map(end).collect()
    }

    /// A key has changed. Returns whether it has a queue.
    pub(crate) fn key_changed(&mut self, db: usize, key: &[u8]) -> bool {
        let Some(queue) = self.by_key.get_mut(db).and_then(|queues| queues.get_mut(key)) else { return false };
        if !std::mem::replace(&mut queue.is_changed, true) {
            self.changed.push_back((db, Arc::clone(&queue.key)));
        }
        true
    }

    /// A client holds the lock that did not take it with LOCK. The next grant goes to the queue.
    pub(crate) fn taken_by_other_command(&mut self, db: usize, key: &[u8]) {
        if let Some(queue) = self.queue_mut(db, key)
            && let Some(at) = queue.turns.used()
        {
            let timer = Timer { at, db, key: Arc::clone(&queue.key), owner: None };
            self.timers.remove(&timer);
        }
    }

    /// An owner is about to release the lock while Redisson's clients wait for it. They get a turn even if no owner
    /// waits. Otherwise the owner could take the lock again before they notice that it is free.
    pub(crate) fn releasing_for_redisson(&mut self, db: usize, key: &[u8]) {
        self.queue_or_new(db, key, 0);
    }

    /// The server can grant locks again.
    pub(crate) fn resume(&mut self) {
        for (db, key) in std::mem::take(&mut self.postponed) {
            self.key_changed(db, &key);
        }
    }

    /// Time has passed: ends places, and turns of Redisson's clients.
    pub(crate) fn run_timers(&mut self, now: Millis, mut is_free: impl FnMut(usize, &[u8]) -> bool) {
        while self.next_timer().is_some_and(|at| at <= now)
            && let Some(Timer { at, db, key, owner }) = self.timers.pop_first()
        {
            let Some(queue) = self.queue_mut(db, &key) else { continue };
            match owner {
                // The owner may have sent another call since.
                Some(owner) if queue.places.get(&owner).is_some_and(|place| place.expires_at == Some(at)) => {
                    queue.places.remove(&owner);
                    queue.places.shrink_if_sparse();
                }
                Some(_) => {}
                None => queue.turns.timed_out(at),
            }
            // Without a call, `serve` would only give Redisson's clients one turn after the other.
            match (is_free(db, &key), queue.calls.is_empty()) {
                (true, true) => self.drop_if_empty(db, &key),
                (true, false) => drop(self.key_changed(db, &key)),
                (false, _) => {}
            }
        }
    }
}

/// Decisions.
impl Queues {
    /// Whether a free lock is promised to others, so that a new request must not take it.
    pub(crate) fn is_reserved(&self, db: usize, key: &[u8]) -> bool {
        self.queue(db, key).is_some_and(|queue| queue.turns.is_running() || !queue.calls.is_empty())
    }

    /// Removes and returns the lock that changed first.
    pub(crate) fn next_changed(&mut self) -> Option<(usize, Name)> {
        let (db, key) = self.changed.pop_front()?;
        if let Some(queue) = self.queue_mut(db, &key) {
            queue.is_changed = false;
        }
        Some((db, key))
    }

    /// Chooses the next holder of a free lock: Redisson's clients if it is their turn, or else the first owner with a
    /// call whose connection `is_open`. `None` if the lock stays free.
    pub(crate) fn serve(
        &mut self,
        (db, key): (usize, &[u8]),
        conditions: Conditions,
        is_open: impl Fn(ClientId) -> bool,
    ) -> Option<Next> {
        let queue = self.by_key.get_mut(db)?.get_mut(key).filter(|queue| !queue.turns.is_running())?;
        if conditions.redisson_waits && (queue.calls.is_empty() || queue.turns.is_due()) {
            let at = queue.turns.begin(conditions.now);
            self.timers.insert(Timer { at, db, key: Arc::clone(&queue.key), owner: None });
            return Some(Next::Redisson);
        }
        let Some((_, first)) = queue.calls.iter().find(|(_, client)| is_open(*client)) else {
            self.drop_if_empty(db, key);
            return None;
        };
        if !conditions.may_grant {
            self.postponed.insert((db, Arc::clone(&queue.key)));
            return None;
        }
        let owner = Arc::clone(&self.calls[first].owner);
        queue.turns.granted();
        let mut calls = self.leave(db, key, &owner);
        calls.retain(|(client, _)| is_open(*client));
        Some(Next::Owner(owner, calls))
    }
}

/// Queries, and the change of the leader.
impl Queues {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether any client waits.
    #[inline]
    pub(crate) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Whether [`Queues::next_changed`] has a lock.
    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Whether a free lock waits for [`Queues::resume`].
    pub(crate) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    /// When [`Queues::run_timers`] has work.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        self.timers.first().map(|timer| timer.at)
    }

    /// All locks that have a queue.
    pub(crate) fn locks(&self) -> impl Iterator<Item = LockName> {
        let dbs = self.by_key.iter().enumerate();
        dbs.flat_map(|(db, queues)| queues.keys().map(move |key| (db, Box::from(&**key))))
    }

    /// The owners in the queue of a lock, first to last, each with its latest client and the start of its wait.
    pub(crate) fn owners(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&[u8], ClientId, Millis)> + use<'_> {
        let mut places: Vec<_> = self.queue(db, key).into_iter().flat_map(|queue| queue.places.values()).collect();
        places.sort_unstable_by_key(|place| place.order);
        places.into_iter().map(|place| (&*place.owner, place.client, place.waiting_since))
    }

    /// The number of owners in the queue of a lock.
    pub(crate) fn owner_count(&self, db: usize, key: &[u8]) -> usize {
        self.queue(db, key).map_or(0, |queue| queue.places.len())
    }

    /// Whether an owner has a place in the queue of a lock.
    pub(crate) fn has_place(&self, db: usize, key: &[u8], owner: &[u8]) -> bool {
        self.queue(db, key).is_some_and(|queue| queue.places.contains_key(owner))
    }

    /// The order of the place for which a client waits; `None` if it has no call.
    pub(crate) fn order_of(&self, client: ClientId) -> Option<u64> {
        let Call { db, key, owner, .. } = self.calls.get(&client)?;
        Some(self.queue(*db, key)?.places[owner].order)
    }

    /// The places in all queues, first to last.
    pub(crate) fn export(&self) -> Vec<HandedPlace> {
        let places = self.locks().flat_map(|(db, key)| {
            self.owners(db, &key).map(move |(owner, client, since)| HandedPlace {
                db,
                key: key.clone(),
                owner: owner.into(),
                client,
                waiting_since_ms: since.0,
            })
        });
        places.collect()
    }

    /// Gives an owner the last place, as if its call had just ended.
    pub(crate) fn import(&mut self, place: HandedPlace, now: Millis) {
        let HandedPlace { db, key, owner, client, waiting_since_ms } = place;
        self.last_order += 1;
        let (order, owner, at) = (self.last_order, Name::from(owner), Millis(now.0 + LOCK_PLACE_KEPT_MS));
        let queue = self.queue_or_new(db, &key, 1);
        let waiting_since = Millis(waiting_since_ms);
        let place = Place { owner: Arc::clone(&owner), order, waiting_since, client, expires_at: Some(at) };
        queue.places.entry(Arc::clone(&owner)).or_insert(place);
        let timer = Timer { at, db, key: Arc::clone(&queue.key), owner: Some(owner) };
        self.timers.insert(timer);
    }

    fn queue(&self, db: usize, key: &[u8]) -> Option<&Queue> {
        self.by_key.get(db)?.get(key)
    }

    fn queue_mut(&mut self, db: usize, key: &[u8]) -> Option<&mut Queue> {
        self.by_key.get_mut(db)?.get_mut(key)
    }

    /// The queue of a lock. A new one begins with this number of grants before the turn of Redisson's clients.
    fn queue_or_new(&mut self, db: usize, key: &[u8], grants: u32) -> &mut Queue {
        if self.by_key.len() <= db {
            self.by_key.resize_with(db + 1, AHashMap::new);
        }
        self.by_key[db].entry(key.into()).or_insert_with_key(|key| {
            self.len += 1;
            let (key, turns) = (Arc::clone(key), Turns::after_grants(grants));
            Queue { key, places: AHashMap::new(), calls: BTreeSet::new(), turns, is_changed: false }
        })
    }

    /// Drops the queue of a free lock if no owner has a place in it.
    fn drop_if_empty(&mut self, db: usize, key: &[u8]) {
        if self.owner_count(db, key) == 0
            && let Some(queue) = self.by_key[db].remove(key)
        {
            debug_assert!(queue.calls.is_empty(), "each call has a place");
            self.len -= 1;
            self.postponed.remove(&(db, queue.key));
        }
    }
}

impl Shrink for Queues {
    fn shrink_if_sparse(&mut self) {
        self.by_key.iter_mut().for_each(Shrink::shrink_if_sparse);
        self.calls.shrink_if_sparse();
        self.changed.shrink_if_sparse();
    }
}
