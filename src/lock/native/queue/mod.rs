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
//! *Outsiders* wait for a lock without a place, and take it with another command. `outsiders.rs` gives them turns,
//! and `attempts.rs` makes them wait for these.
//!
//! This file has the events, and `grants.rs` the decisions. `place.rs` has the life of a place, `invitations.rs` the
//! waits without a call, `table.rs` the indexes, and `succession.rs` what the next leader gets.

mod attempts;
mod grants;
#[cfg(any(test, debug_assertions))]
mod invariants;
mod invitations;
mod outsiders;
mod place;
mod succession;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use grants::{KeyState, Next, OtherRequestWaits, Surroundings};
pub(crate) use invitations::{CHANNEL_PREFIX, Message};
pub(crate) use place::{Contact, Place};
pub(crate) use succession::HandedClaim;

use super::claim::{Claim, Order};
use super::request::LockRequest;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::libraries::contention::{Contention, LockThread};
use crate::lock::{LockName, Name};
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use attempts::DelayedAttempt;
use outsiders::EndedTurns;
use place::Presence;
use std::collections::BTreeSet;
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
    /// The ends of the turns of the outsiders.
    turn_ends: BTreeSet<(Millis, usize, Name)>,
    /// The outsiders of each lock, as far as their attempts show them.
    contention: Contention,
    delayed_attempts: AHashMap<LockThread, DelayedAttempt>,
    ended_turns: EndedTurns,
    /// What the caller has not published yet.
    messages: Vec<Message>,
    durability: Durability,
    last_order: Order,
}

/// Events.
impl Queues {
    /// A client begins to wait, after [`Queues::admits`] has returned no error. Its owner gets the last place if it has
    /// none.
    pub(crate) fn begin_call(&mut self, client: ClientId, request: &LockRequest<'_>, now: Millis) {
        let newest = self.last_order;
        let order = self.renew_place(client, request, Presence::Calling, None, now);
        let earlier = self.calls.insert(client, order);
        assert!(earlier.is_none(), "a client that waits sends no second request");
        if order <= newest && request.mode.is_shared() {
            // Its limit may be larger than that of the other calls of its owner.
            self.table.mark_keys_changed(order);
        }
    }

    /// Gives the place of an owner the terms of its latest request. An owner without a place gets the last one.
    fn renew_place(
        &mut self,
        client: ClientId,
        request: &LockRequest<'_>,
        presence: Presence,
        contact: Option<Contact>,
        now: Millis,
    ) -> Order {
        let order = self.order_of(request.db, request.keys[0], request.owner).unwrap_or_else(|| {
            self.last_order += 1;
            self.table.insert(self.last_order, Place::new(Claim::of(request, now), client, presence));
            self.last_order
        });
        self.table.update(order, |place| {
            debug_assert!(place.claim.is_repeated_by(request), "an owner waits for a lock with one request");
            (place.client, place.presence, place.contact) = (client, presence, contact);
            (place.claim.mode, place.refuses_deadlock) = (request.mode, request.refuses_deadlock);
            place.calls.extend(place.is_calling().then_some(client));
            self.durability.owner_came(order, place);
        });
        order
    }

    /// A client no longer waits. Its owner keeps its place for a second. No effect if it has no call.
    pub(crate) fn end_call(&mut self, client: ClientId, now: Millis) {
        let Some(order) = self.calls.remove(&client) else { return };
        self.table.update(order, |place| {
            place.calls.remove(&client);
            if place.calls.is_empty() {
                place.presence = Presence::between_calls(now);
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
    fn remove(&mut self, order: Order) -> BTreeSet<ClientId> {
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

    /// The server can grant locks again.
    pub(crate) fn resume(&mut self) {
        for (db, key) in std::mem::take(&mut self.postponed) {
            self.key_changed(db, &key);
        }
    }

    /// Time has passed: ends places, and turns of the outsiders. [`Queues::take_ended_turns`] may then have work.
    pub(crate) fn run_timers(&mut self, now: Millis) {
        while let Some((_, order)) = self.table.next_timer().filter(|(at, _)| *at <= now) {
            match self.table.place(order).expect("each timer has a place").presence {
                Presence::Awaited { kept_until, .. } => {
                    self.set_presence(order, Presence::Absent { until: kept_until })
                }
                Presence::Invited { .. } => self.suspend_channel_of(order),
                _ => drop(self.remove(order)),
            }
        }
        self.end_late_turns(now);
        self.durability.run_timer(&mut self.table, now);
        #[cfg(debug_assertions)]
        self.assert_invariants_if_few();
    }

    /// Changes a presence in a way that may give a lock to another place.
    fn set_presence(&mut self, order: Order, presence: Presence) {
        self.table.update(order, |place| place.presence = presence);
        self.table.mark_keys_changed(order);
    }

    fn drop_if_empty(&mut self, db: usize, key: &[u8]) {
        if let Some(queue) = self.table.remove_if_empty(db, key) {
            self.postponed.remove(&(db, queue.key));
        }
    }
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

    /// Whether [`Queues::next_changed`] has a lock, or [`Queues::take_messages`] a message. A turn that a
    /// command ends counts as a change of its lock, so this also covers [`Queues::take_ended_turns`].
    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        self.table.has_changes() || !self.messages.is_empty()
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

    /// The places in the queue of a lock, unsorted. A request for several locks has the same one in each queue.
    pub(crate) fn places_of(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (Order, &Place)> + use<'_> {
        let orders = self.table.queue(db, key).into_iter().flat_map(|queue| queue.orders());
        orders.filter_map(|order| Some((order, self.table.place(order)?)))
    }

    /// The number of owners in the queue of a lock.
    pub(crate) fn owner_count(&self, db: usize, key: &[u8]) -> usize {
        self.table.queue(db, key).map_or(0, |queue| queue.orders().len())
    }

    /// Whether an owner has a place in the queue of a lock.
    pub(crate) fn has_place(&self, db: usize, key: &[u8], owner: &[u8]) -> bool {
        self.order_of(db, key, owner).is_some()
    }

    /// The place that the owner of a request has for one of its keys.
    fn place_of(&self, request: &LockRequest<'_>) -> Option<(Order, &Place)> {
        let order = request.keys.iter().find_map(|key| self.order_of(request.db, key, request.owner))?;
        Some((order, self.table.place(order)?))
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
