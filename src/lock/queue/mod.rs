//! [`Queues`]: the owners that wait for locks, and the rule that says which one is next.
//!
//! A request has one place, which is in the queue of each of its keys. **It gets its locks when it fits all of them
//! and is first in all of their queues.** A lock that its owner holds already counts as granted. So a request is never
//! overtaken without end, requests for several keys never wait for each other in a cycle, and consecutive shared
//! requests enter together. A grant costs O(log n) for n places.
//!
//! The caller reports each changed key. When the command has ended, it takes these locks with
//! [`Queues::next_changed`], and calls [`Queues::serve`] for each one.
//!
//! `place.rs` has the life of a place, `table.rs` the indexes, and `succession.rs` what the next leader gets.

mod place;
mod succession;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use place::Place;
pub(crate) use succession::{HandedClaim, HandedPlace};

use super::claim::{Claim, Order};
use super::request::{Action, LockRequest, Occupancy};
use super::{LockName, Name};
use crate::limits::LOCK_PLACE_KEPT_MS;
use crate::request::ClientId;
use crate::shrink::Shrink;
use crate::time::Millis;
use ahash::AHashMap;
use place::{Presence, is_plain};
use std::collections::BTreeSet;
use std::sync::Arc;
use succession::Durability;
use table::Table;

/// The queues of all locks.
#[derive(Default)]
pub(crate) struct Queues {
    table: Table,
    /// The place for which each client waits.
    calls: AHashMap<ClientId, Order>,
    /// Locks that the server could not grant.
    postponed: BTreeSet<(usize, Name)>,
    /// The ends of the turns of Redisson's clients.
    turn_ends: BTreeSet<(Millis, usize, Name)>,
    durability: Durability,
    last_order: Order,
}

/// What [`Queues::serve`] must know about the rest of the server.
pub(crate) trait Surroundings {
    /// The holds of a lock, seen from `owner`.
    fn occupancy(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Occupancy;

    /// Whether the connection can still get a reply.
    fn is_open(&self, client: ClientId) -> bool;

    /// Whether the server can write a new hold. If not, the lock waits for [`Queues::resume`].
    fn may_grant(&self) -> bool;

    fn now(&self) -> Millis;
}

/// The state of the lock whose queue is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyState {
    Held,
    Free,
    /// Free, and clients of Redisson subscribe to its channel.
    AwaitedByRedisson,
}

/// The next holder of a lock.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The owner of these calls, which has left the queues. The caller runs the request of each, and replies.
    Owner(BTreeSet<ClientId>),
    /// The clients of Redisson. The caller wakes them.
    Redisson,
}

/// The owner has a place for one of the keys, but with another mode or other keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OtherRequestWaits;

/// Events.
impl Queues {
    /// A client begins to wait, after [`Queues::admits`] has returned no error. Its owner gets the last place if it has
    /// none.
    pub(crate) fn begin_call(&mut self, client: ClientId, request: &LockRequest<'_>, now: Millis) {
        let known = self.order_of(request.db, request.keys[0], request.owner);
        let order = known.unwrap_or_else(|| {
            self.last_order += 1;
            self.table.insert(self.last_order, Place::new(Claim::of(request, now), client, Presence::Calling));
            self.last_order
        });
        self.table.update(order, |place| {
            debug_assert!(place.claim.is_repeated_by(request), "an owner waits for a lock with one request");
            (place.client, place.presence) = (client, Presence::Calling);
            (place.claim.mode, place.refuses_deadlock) = (request.mode, request.refuses_deadlock);
            place.calls.insert(client);
            self.durability.call_began(order, place);
        });
        let earlier = self.calls.insert(client, order);
        assert!(earlier.is_none(), "a client that waits sends no second request");
        if known.is_some() && request.mode.is_shared() {
            // Its limit may be larger than that of the other calls of its owner.
            self.mark_keys_changed(order);
        }
    }

    /// A client no longer waits. Its owner keeps its place for [`LOCK_PLACE_KEPT_MS`]. No effect if it has no call.
    pub(crate) fn end_call(&mut self, client: ClientId, now: Millis) {
        let Some(order) = self.calls.remove(&client) else { return };
        self.table.update(order, |place| {
            place.calls.remove(&client);
            if place.calls.is_empty() {
                place.presence = Presence::BetweenCalls { until: Millis(now.0 + LOCK_PLACE_KEPT_MS) };
            }
        });
    }

    /// An owner gives up its place in the queue of a lock, and so in the queues of all keys of that request. Returns
    /// its calls, to which the caller must reply.
    #[inline]
    pub(crate) fn leave(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Option<BTreeSet<ClientId>> {
        if self.is_empty() { None } else { self.order_of(db, key, owner).map(|order| self.remove(order)) }
    }

    /// Ends a place. Returns its calls, to which the caller must reply.
    pub(crate) fn remove(&mut self, order: Order) -> BTreeSet<ClientId> {
        let Some(place) = self.table.remove(order) else { return BTreeSet::new() };
        self.durability.place_ended(order, &place);
        for client in &place.calls {
            self.calls.remove(client);
        }
        place.calls
    }

    /// A key has changed. Returns whether it has a queue.
    pub(crate) fn key_changed(&mut self, db: usize, key: &[u8]) -> bool {
        self.table.mark_changed(db, key)
    }

    /// A client holds the lock that did not take it with LOCK. The next grant goes to the queue.
    pub(crate) fn taken_by_other_command(&mut self, db: usize, key: &[u8]) {
        if let Some(queue) = self.table.queue_mut(db, key)
            && let Some(at) = queue.turns.used()
        {
            self.turn_ends.remove(&(at, db, Arc::clone(&queue.key)));
        }
    }

    /// An owner is about to release the lock while Redisson's clients wait for it. They get a turn even if no owner
    /// waits. Otherwise the owner could take the lock again before they notice that it is free.
    pub(crate) fn releasing_for_redisson(&mut self, db: usize, key: &[u8]) {
        self.table.queue_or_new(db, &key.into(), 0);
    }

    /// The server can grant locks again.
    pub(crate) fn resume(&mut self) {
        for (db, key) in std::mem::take(&mut self.postponed) {
            self.key_changed(db, &key);
        }
    }

    /// Time has passed: ends places, and turns of Redisson's clients.
    pub(crate) fn run_timers(&mut self, now: Millis, mut is_free: impl FnMut(usize, &[u8]) -> bool) {
        while let Some((_, order)) = self.table.next_timer().filter(|(at, _)| *at <= now) {
            match self.table.place(order).and_then(Place::presence_after_timer) {
                Some(presence) => {
                    self.table.update(order, |place| place.presence = presence);
                    self.mark_keys_changed(order);
                }
                None => drop(self.remove(order)),
            }
        }
        while self.turn_ends.first().is_some_and(|(at, ..)| *at <= now)
            && let Some((at, db, key)) = self.turn_ends.pop_first()
        {
            let Some(queue) = self.table.queue_mut(db, &key) else { continue };
            queue.turns.timed_out(at);
            // Without a place, `serve` would only give Redisson's clients one turn after the other.
            if queue.head().is_some() {
                self.key_changed(db, &key);
            } else if is_free(db, &key) {
                self.drop_if_empty(db, &key);
            }
        }
        self.durability.run_timer(&mut self.table, now);
    }

    fn mark_keys_changed(&mut self, order: Order) {
        let Some(Claim { db, keys, .. }) = self.table.place(order).map(|place| place.claim.clone()) else { return };
        for key in keys {
            self.key_changed(db, &key);
        }
    }

    fn drop_if_empty(&mut self, db: usize, key: &[u8]) {
        if let Some(queue) = self.table.remove_if_empty(db, key) {
            self.postponed.remove(&(db, queue.key));
        }
    }
}

/// Decisions.
impl Queues {
    /// Whether the queues let a new request take its locks. `actions` says for each key what the request would do;
    /// `None` if it does not fit.
    ///
    /// # Errors
    /// The owner waits for one of the keys with another request.
    #[inline]
    pub(crate) fn admits(
        &self,
        request: &LockRequest<'_>,
        actions: &[Option<Action>],
    ) -> Result<bool, OtherRequestWaits> {
        if self.is_empty() {
            return Ok(actions.iter().all(Option::is_some));
        }
        let own = request.keys.iter().find_map(|key| self.order_of(request.db, key, request.owner));
        let order = match own.and_then(|order| Some((order, self.table.place(order)?))) {
            Some((_, place)) if !place.claim.is_repeated_by(request) => return Err(OtherRequestWaits),
            // All calls of an owner get their locks together, from `serve`.
            Some((_, place)) if place.is_calling() => return Ok(false),
            Some((order, place)) => rank(order, place),
            None => Order::MAX,
        };
        let is_plain = is_plain(request.mode, request.keys.len());
        let mut keys = request.keys.iter().zip(actions);
        Ok(keys.all(|(key, action)| self.allows(request.db, key, *action, (order, is_plain))))
    }

    /// Whether a request with this rank, which is plain or not, may carry out `action` on one lock.
    fn allows(&self, db: usize, key: &[u8], action: Option<Action>, (rank, is_plain): (Order, bool)) -> bool {
        match action {
            Some(Action::Take) => self.table.queue(db, key).is_none_or(|queue| queue.admits(rank, is_plain)),
            Some(Action::Renew) => true,
            None => false,
        }
    }

    /// Removes and returns the lock that changed first.
    pub(crate) fn next_changed(&mut self) -> Option<(usize, Name)> {
        self.table.next_changed()
    }

    /// Chooses the next holder of a lock: Redisson's clients if it is their turn, or else the first owner. `None` if
    /// nothing changes. After a grant the lock counts as changed again, because the next owner may fit, too.
    pub(crate) fn serve(
        &mut self,
        (db, key): (usize, &[u8]),
        state: KeyState,
        surroundings: &mut impl Surroundings,
    ) -> Option<Next> {
        let queue = self.table.queue_mut(db, key).filter(|queue| !queue.turns.is_running())?;
        if state == KeyState::AwaitedByRedisson && (queue.head().is_none() || queue.turns.is_due()) {
            self.turn_ends.insert((queue.turns.begin(surroundings.now()), db, Arc::clone(&queue.key)));
            return Some(Next::Redisson);
        }
        while let Some(head) = self.table.queue(db, key).and_then(|queue| queue.head()) {
            if self.end_closed_calls(head, surroundings) {
                continue;
            }
            if !self.is_grantable(head, surroundings) {
                break;
            }
            if surroundings.may_grant() {
                return Some(Next::Owner(self.grant(head)));
            }
            self.postponed.insert((db, key.into()));
            return None;
        }
        if state != KeyState::Held {
            self.drop_if_empty(db, key);
        }
        // The first owner may be waiting for another lock, which one of Redisson's clients holds.
        (state == KeyState::AwaitedByRedisson).then_some(Next::Redisson)
    }

    /// Lets a place go first, because the places before it wait for its owner. If it gets its locks now, returns its
    /// calls as [`Next::Owner`] does. Otherwise its next call may take them.
    pub(crate) fn overtake(
        &mut self,
        order: Order,
        surroundings: &mut impl Surroundings,
    ) -> Option<BTreeSet<ClientId>> {
        self.table.place(order)?;
        self.end_closed_calls(order, surroundings);
        self.table.update(order, |place| place.overtakes = true);
        (self.is_grantable(order, surroundings) && surroundings.may_grant()).then(|| self.grant(order))
    }

    /// Ends the calls of connections that are being closed. Returns whether the place had any.
    fn end_closed_calls(&mut self, order: Order, surroundings: &impl Surroundings) -> bool {
        let calls = self.table.place(order).into_iter().flat_map(|place| &place.calls);
        let closed: Vec<_> = calls.copied().filter(|client| !surroundings.is_open(*client)).collect();
        closed.iter().for_each(|client| self.end_call(*client, surroundings.now()));
        !closed.is_empty()
    }

    fn is_grantable(&self, order: Order, surroundings: &mut impl Surroundings) -> bool {
        let Some(place) = self.table.place(order).filter(|place| place.is_calling()) else { return false };
        let Claim { db, keys, owner, mode, .. } = &place.claim;
        keys.iter().all(|key| {
            let action = mode.action(surroundings.occupancy(*db, key, owner));
            self.allows(*db, key, action, (rank(order, place), place.is_plain()))
        })
    }

    fn grant(&mut self, order: Order) -> BTreeSet<ClientId> {
        let Claim { db, keys, .. } = self.table.place(order).expect("the place is grantable").claim.clone();
        for key in &keys {
            self.table.queue_mut(db, key).expect("each key of a place has a queue").turns.granted();
        }
        self.remove(order)
    }
}

/// The position of a place for [`Queues::allows`].
fn rank(order: Order, place: &Place) -> Order {
    if place.overtakes { 0 } else { order }
}

/// Queries.
impl Queues {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.table.has_queues()
    }

    /// Whether any client waits.
    #[inline]
    pub(crate) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Whether [`Queues::next_changed`] has a lock.
    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        self.table.has_changes()
    }

    /// Whether a lock waits for [`Queues::resume`], or a place for [`Queues::review_places`].
    pub(crate) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty() || self.durability.needs_review
    }

    /// When [`Queues::run_timers`] has work.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        let (place, turn) = (self.table.next_timer().map(|(at, _)| at), self.turn_ends.first().map(|(at, ..)| *at));
        [place, turn, self.durability.next_timer()].into_iter().flatten().min()
    }

    /// All locks that have a queue.
    pub(crate) fn locks(&self) -> impl Iterator<Item = LockName> {
        self.table.locks().map(|(db, key)| (db, Box::from(&**key)))
    }

    pub(crate) fn place(&self, order: Order) -> Option<&Place> {
        self.table.place(order)
    }

    /// The places in all queues that come after the one with this order, first to last.
    pub(crate) fn places_after(&self, order: Order) -> impl Iterator<Item = (Order, &Place)> {
        self.table.places(order + 1..)
    }

    /// The owners in the queue of a lock, first to last, each with its latest client and the start of its wait.
    pub(crate) fn owners(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&[u8], ClientId, Millis)> + use<'_> {
        let mut orders: Vec<_> = self.table.queue(db, key).into_iter().flat_map(|queue| queue.orders()).collect();
        orders.sort_unstable();
        let places = orders.into_iter().filter_map(|order| self.table.place(order));
        places.map(|place| (&*place.claim.owner, place.client, place.claim.since))
    }

    /// The number of owners in the queue of a lock.
    pub(crate) fn owner_count(&self, db: usize, key: &[u8]) -> usize {
        self.table.queue(db, key).map_or(0, |queue| queue.orders().len())
    }

    /// Whether an owner has a place in the queue of a lock.
    pub(crate) fn has_place(&self, db: usize, key: &[u8], owner: &[u8]) -> bool {
        self.order_of(db, key, owner).is_some()
    }

    /// The place of an owner in the queue of a lock.
    fn order_of(&self, db: usize, key: &[u8], owner: &[u8]) -> Option<Order> {
        self.table.queue(db, key)?.order_of(owner)
    }

    /// The place for which a client waits; `None` if it has no call.
    pub(crate) fn order_of_call(&self, client: ClientId) -> Option<Order> {
        self.calls.get(&client).copied()
    }
}

impl Shrink for Queues {
    fn shrink_if_sparse(&mut self) {
        self.table.shrink_if_sparse();
        self.calls.shrink_if_sparse();
    }
}
