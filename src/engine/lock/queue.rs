//! The queue of a lock: the owners that wait in LOCK, in their order, and the turn of Redisson's clients.
//!
//! A place in the queue belongs to an owner, not to a connection: a client that timed out and sends its request again
//! gets its old place. Redisson's clients have no places of their own. They share one turn: for a moment, the lock is
//! left free for them. Their turn alternates with grants to the queue.

use crate::engine::blocked_clients::{BlockedClient, BlockedClients, MISSING};
use crate::request::ClientId;
use crate::shrink::Shrink;
use crate::time::Millis;
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// How long an owner keeps its place after its last call has ended.
const PLACE_KEPT_MS: i64 = 1000;
/// The length of a turn of Redisson's clients.
const REDISSON_TURN_MS: i64 = 20;
/// If Redisson's clients miss their turns, the next turn comes after more grants, up to 2^10.
const MISSED_TURNS_MAX: u32 = 10;

/// The queue of one lock. The engine drops it once the lock is free and no owner has a place.
#[derive(Default)]
pub(crate) struct LockQueue {
    owners: AHashMap<Box<[u8]>, QueuedOwner>,
    /// The end of the turn of Redisson's clients; `None` if it is not their turn.
    redisson_turn_ends: Option<Millis>,
    /// The number of grants to owners before the next turn of Redisson's clients.
    grants_before_redisson: u32,
    /// The number of turns in a row in which none of Redisson's clients took the lock.
    missed_turns: u32,
}

impl LockQueue {
    fn remove_owner(&mut self, owner: &[u8]) -> Option<QueuedOwner> {
        let place = self.owners.remove(owner);
        // The queue stays as long as the lock is held.
        self.owners.shrink_if_sparse();
        place
    }
}

/// The place of one owner.
struct QueuedOwner {
    /// Owners with lower numbers get the lock first.
    order: u64,
    waiting_since: Millis,
    /// The client that sent the latest call.
    client: ClientId,
    /// The number of calls that wait. Several clients can wait for the same owner.
    call_count: usize,
    /// When the owner loses its place, if no call waits.
    expires_at: Millis,
}

/// A place, for the next leader.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedPlace {
    db: usize,
    key: Box<[u8]>,
    owner: Box<[u8]>,
    client: ClientId,
    waiting_since_ms: i64,
}

/// The times at which places and turns end, each with the database, the key, and the owner of the place; `None` for a
/// turn of Redisson's clients.
pub(crate) type LockTimers = BTreeSet<(Millis, usize, Box<[u8]>, Option<Box<[u8]>>)>;

impl BlockedClients {
    fn lock_queue(&self, db: usize, key: &[u8]) -> Option<&LockQueue> {
        self.by_key.get(db)?.get(key)?.lock.as_deref()
    }

    fn lock_queue_mut(&mut self, db: usize, key: &[u8]) -> Option<&mut LockQueue> {
        self.by_key.get_mut(db)?.get_mut(key)?.lock.as_deref_mut()
    }

    /// The queue of a lock. A new one begins with this number of grants before the turn of Redisson's clients.
    fn lock_queue_or_new(&mut self, db: usize, key: &[u8], grants_before_redisson: u32) -> &mut LockQueue {
        let lock = &mut self.queue_mut(db, key).lock;
        lock.get_or_insert_with(|| Box::new(LockQueue { grants_before_redisson, ..LockQueue::default() }))
    }

    /// Must be called before a client waits in LOCK. Returns the [order](BlockedClient::order) of its owner, which gets
    /// the last place if it has none yet.
    pub(super) fn begin_lock_call(
        &mut self,
        client: ClientId,
        db: usize,
        key: &[u8],
        owner: &[u8],
        now: Millis,
    ) -> u64 {
        let last =
            QueuedOwner { order: self.last_order + 1, waiting_since: now, client, call_count: 0, expires_at: now };
        let place = self.lock_queue_or_new(db, key, 1).owners.entry(owner.into()).or_insert(last);
        place.client = client;
        place.call_count += 1;
        let order = place.order;
        self.last_order = self.last_order.max(order);
        order
    }

    /// Must be called after a client has stopped waiting in LOCK. Its owner keeps its place for [`PLACE_KEPT_MS`],
    /// unless it has left the queue.
    pub(in crate::engine) fn end_lock_call(&mut self, blocked: &BlockedClient, now: Millis) {
        let (db, key, argv) = (blocked.db, &blocked.keys[0], blocked.request.argv());
        // The engine has removed the request if it granted the lock.
        let Some(owner) = argv.get(2).copied() else { return };
        self.end_call_of(db, key, owner, blocked.order, now);
    }

    fn end_call_of(&mut self, db: usize, key: &[u8], owner: &[u8], order: u64, now: Millis) {
        let place = self.lock_queue_mut(db, key).and_then(|lock| lock.owners.get_mut(owner));
        // The owner may have left the queue since, and have a new place.
        let Some(place) = place.filter(|place| place.order == order) else { return };
        place.call_count -= 1;
        if place.call_count == 0 {
            place.expires_at = Millis(now.0 + PLACE_KEPT_MS);
            let timer = (place.expires_at, db, key.into(), Some(owner.into()));
            self.lock_timers.insert(timer);
        }
    }

    /// The places in all queues, first to last.
    pub(in crate::engine) fn export_places(&self) -> Vec<HandedPlace> {
        let keys = self.by_key.iter().enumerate().flat_map(|(db, queues)| queues.keys().map(move |key| (db, key)));
        let places = keys.flat_map(|(db, key)| {
            self.queued_owners(db, key).map(move |(owner, client, since)| HandedPlace {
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
    pub(in crate::engine) fn import_place(&mut self, place: HandedPlace, now: Millis) {
        let HandedPlace { db, key, owner, client, waiting_since_ms } = place;
        let order = self.begin_lock_call(client, db, &key, &owner, Millis(waiting_since_ms));
        self.end_call_of(db, &key, &owner, order, now);
    }

    /// Removes an owner from the queue. Returns the clients that still wait for it; the caller must end their waits.
    pub(super) fn leave_lock_queue(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Vec<ClientId> {
        let place = self.lock_queue_mut(db, key).and_then(|lock| lock.remove_owner(owner));
        let Some(QueuedOwner { order, .. }) = place else { return Vec::new() };
        self.lock_calls_at(db, key, order)
    }

    /// The clients that wait for the owner with this `order`.
    pub(super) fn lock_calls_at(&self, db: usize, key: &[u8], order: u64) -> Vec<ClientId> {
        let waiting = &self.by_key[db][key].waiting;
        waiting.range((MISSING, order, 0)..=(MISSING, order, ClientId::MAX)).map(|(_, _, id)| *id).collect()
    }

    /// The owners in the queue of a lock, first to last, each with its latest client and the start of its wait.
    pub(crate) fn queued_owners(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&[u8], ClientId, Millis)> {
        let owners = self.lock_queue(db, key).into_iter().flat_map(|lock| &lock.owners);
        let mut owners: Vec<_> = owners.collect();
        owners.sort_unstable_by_key(|(_, place)| place.order);
        owners.into_iter().map(|(owner, place)| (&**owner, place.client, place.waiting_since))
    }

    /// The number of owners in the queue of a lock.
    pub(crate) fn queued_owner_count(&self, db: usize, key: &[u8]) -> usize {
        self.lock_queue(db, key).map_or(0, |lock| lock.owners.len())
    }

    /// Whether an owner has a place in the queue of a lock.
    pub(crate) fn is_queued_owner(&self, db: usize, key: &[u8], owner: &[u8]) -> bool {
        self.lock_queue(db, key).is_some_and(|lock| lock.owners.contains_key(owner))
    }

    /// Whether a client waits for the lock in LOCK.
    pub(super) fn any_lock_call(&self, db: usize, key: &[u8]) -> bool {
        self.next_waiting(db, key, MISSING, 0).is_some()
    }

    /// Whether the lock has a queue, which may be empty.
    pub(super) fn has_lock_queue(&self, db: usize, key: &[u8]) -> bool {
        self.lock_queue(db, key).is_some()
    }

    /// Whether the lock is left free for Redisson's clients now.
    pub(super) fn is_redisson_turn(&self, db: usize, key: &[u8]) -> bool {
        self.lock_queue(db, key).is_some_and(|lock| lock.redisson_turn_ends.is_some())
    }

    /// Whether the turn of Redisson's clients comes before the next grant to the queue.
    pub(super) fn is_redisson_next(&self, db: usize, key: &[u8]) -> bool {
        self.lock_queue(db, key).is_none_or(|lock| lock.grants_before_redisson == 0)
    }

    /// Must be called before an owner releases the lock while Redisson's clients wait for it. Gives them a turn even if
    /// no owner waits. Otherwise the owner could take the lock again before they notice that it is free.
    pub(super) fn schedule_redisson_turn(&mut self, db: usize, key: &[u8]) {
        self.lock_queue_or_new(db, key, 0);
    }

    /// Begins a turn of Redisson's clients, and returns its end; `None` if the lock has no queue.
    pub(super) fn begin_redisson_turn(&mut self, db: usize, key: &[u8], now: Millis) -> Option<Millis> {
        let end = Millis(now.0 + REDISSON_TURN_MS);
        self.lock_queue_mut(db, key)?.redisson_turn_ends = Some(end);
        self.lock_timers.insert((end, db, key.into(), None));
        Some(end)
    }

    /// Ends the turn of Redisson's clients. `used`: one of them has taken the lock. No effect if it is not their turn.
    pub(super) fn end_redisson_turn(&mut self, db: usize, key: &[u8], used: bool) {
        let Some(lock) = self.lock_queue_mut(db, key) else { return };
        let Some(end) = lock.redisson_turn_ends.take() else { return };
        lock.missed_turns = if used { 0 } else { (lock.missed_turns + 1).min(MISSED_TURNS_MAX) };
        lock.grants_before_redisson = 1 << lock.missed_turns;
        let had_timer = self.lock_timers.remove(&(end, db, key.into(), None));
        debug_assert!(had_timer || !used, "each turn has a timer until it ends");
    }

    /// Must be called when a client holds the lock that did not take it with LOCK. The next grant goes to the queue.
    pub(super) fn lock_taken_by_other_command(&mut self, db: usize, key: &[u8]) {
        self.end_redisson_turn(db, key, true);
        if let Some(lock) = self.lock_queue_mut(db, key) {
            lock.grants_before_redisson = lock.grants_before_redisson.max(1);
        }
    }

    /// Must be called when an owner in the queue gets the lock.
    pub(super) fn count_lock_grant(&mut self, db: usize, key: &[u8]) {
        if let Some(lock) = self.lock_queue_mut(db, key) {
            lock.grants_before_redisson = lock.grants_before_redisson.saturating_sub(1);
        }
    }

    /// Drops the queue of a free lock if no owner has a place in it.
    pub(super) fn drop_lock_queue_if_empty(&mut self, db: usize, key: &[u8]) {
        let Some(queue) = self.by_key.get_mut(db).and_then(|queues| queues.get_mut(key)) else { return };
        if queue.lock.as_ref().is_some_and(|lock| lock.owners.is_empty()) {
            queue.lock = None;
            if queue.waiting.is_empty() {
                self.by_key[db].remove(key);
                self.queue_count -= 1;
            }
            if !self.postponed_locks.is_empty() {
                self.postponed_locks.remove(&(db, key.into()));
            }
        }
    }

    /// Ends one place or one turn whose time has passed, and returns the lock; `None` if there is none.
    pub(super) fn end_lock_timer(&mut self, now: Millis) -> Option<(usize, Box<[u8]>)> {
        if self.lock_timers.first()?.0 > now {
            return None;
        }
        let (at, db, key, owner) = self.lock_timers.pop_first()?;
        match (owner, self.lock_queue_mut(db, &key)) {
            (Some(owner), Some(lock)) => {
                // The owner may have sent another call since, or have a later timer.
                if lock.owners.get(&owner).is_some_and(|place| place.call_count == 0 && place.expires_at == at) {
                    lock.remove_owner(&owner);
                }
            }
            _ => self.end_redisson_turn(db, &key, false),
        }
        Some((db, key))
    }
}
