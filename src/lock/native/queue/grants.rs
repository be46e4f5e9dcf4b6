//! The grant rule: a request gets its locks when it fits all of them and is first in all of their queues.

use super::Queues;
use super::outsiders::End;
use super::place::{Class, Place};
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::libraries::turns::Stage;
use crate::lock::native::claim::{Claim, Order};
use crate::lock::native::request::{Action, LockRequest, Occupancy};
use crate::protocol::request::ClientId;
use std::collections::BTreeSet;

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
    /// Free, and outsiders wait for a message that says so.
    AwaitedByOutsiders,
}

/// The next holder of a lock.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The owner of these calls, which has left the queues. The caller runs the request of each, and replies.
    Owner(BTreeSet<ClientId>),
    /// The caller wakes the outsiders.
    Outsiders,
}

/// The owner has a place for one of the keys, but with another mode or other keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OtherRequestWaits;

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
        let order = match self.place_of(request) {
            Some((_, place)) if !place.claim.is_repeated_by(request) => return Err(OtherRequestWaits),
            // All calls of an owner get their locks together, from `serve`.
            Some((_, place)) if place.is_calling() => return Ok(false),
            Some((_, place)) if place.refusal.is_some() => return Ok(false),
            Some((order, place)) => rank(order, place),
            None => Order::MAX,
        };
        let class = Class::of(request.mode, request.keys.len());
        let mut keys = request.keys.iter().zip(actions);
        Ok(keys.all(|(key, action)| self.allows(request.db, key, *action, (order, class))))
    }

    /// A request that [`Queues::admits`] takes its locks. If the owner waits for them again, its place is the last one.
    #[inline]
    pub(crate) fn admitted(&mut self, request: &LockRequest<'_>) {
        if self.is_empty() {
            return;
        }
        for key in request.keys {
            if self.stage(request.db, key).and_then(Stage::chosen).is_some() {
                self.end_turn((request.db, key), End::Taken);
            }
        }
        if let Some((order, place)) = self.place_of(request) {
            let calls = if place.is_reachable() { self.grant(order) } else { self.remove(order) };
            debug_assert!(calls.is_empty(), "only the queue grants to an owner with a call");
        }
    }

    /// Whether a request with this rank and class may carry out `action` on one lock.
    fn allows(&self, db: usize, key: &[u8], action: Option<Action>, (rank, class): (Order, Class)) -> bool {
        match action {
            Some(Action::Take) => self.table.queue(db, key).is_none_or(|queue| queue.admits(rank, class)),
            Some(Action::Renew) => true,
            None => false,
        }
    }

    /// Removes and returns the lock that changed first.
    pub(crate) fn next_changed(&mut self) -> Option<(usize, Name)> {
        #[cfg(debug_assertions)]
        self.assert_invariants_if_few();
        self.table.next_changed()
    }

    /// Chooses the next holder of a lock: the outsiders if it is their turn, or else the first owner. `None` if no
    /// hold begins now. After a grant the lock counts as changed again, because the next owner may fit, too.
    pub(crate) fn serve(
        &mut self,
        (db, key): (usize, &[u8]),
        state: KeyState,
        surroundings: &mut impl Surroundings,
    ) -> Option<Next> {
        let now = surroundings.now();
        let is_for_outsiders = state == KeyState::AwaitedByOutsiders && self.table.queue(db, key)?.is_turn_next();
        if state != KeyState::Held && self.stage(db, key) == Some(Stage::Emptying) {
            self.end_turn(
                (db, key),
                if is_for_outsiders { End::Emptied(Stage::All, now) } else { End::Abandoned(now) },
            );
        }
        if self.turn(db, key).is_some() {
            return None;
        }
        if is_for_outsiders {
            self.begin_turn((db, key), Stage::All, Vec::new(), now);
            return Some(Next::Outsiders);
        }

        while let Some(head) = self.table.queue(db, key).and_then(|queue| queue.head()) {
            if self.end_closed_calls(head, surroundings) {
                continue;
            }
            if !self.is_grantable(head, surroundings) {
                break;
            }
            if !surroundings.may_grant() {
                self.postponed.insert((db, key.into()));
                return None;
            }
            let calls = self.grant_or_invite(head, surroundings.now());
            // An invited reader is no longer the head, and the next one may fit, too.
            if calls.is_some() || self.table.queue(db, key)?.head() == Some(head) {
                return calls.map(Next::Owner);
            }
        }
        if self.table.queue(db, key)?.awaits_reader() {
            return None;
        }
        if state != KeyState::Held {
            self.drop_if_empty(db, key);
        }
        // The first owner may be waiting for another lock, which an outsider holds.
        (state == KeyState::AwaitedByOutsiders).then_some(Next::Outsiders)
    }

    /// Lets a place go first, because the places before it wait for its owner. If it gets its locks now, returns its
    /// calls as [`Next::Owner`] does. Otherwise its next request may take them.
    pub(crate) fn overtake(
        &mut self,
        order: Order,
        surroundings: &mut impl Surroundings,
    ) -> Option<BTreeSet<ClientId>> {
        self.table.place(order)?;
        self.end_closed_calls(order, surroundings);
        self.table.update(order, |place| place.overtakes = true);
        let is_due = self.is_grantable(order, surroundings) && surroundings.may_grant();
        if is_due { self.grant_or_invite(order, surroundings.now()) } else { None }
    }

    /// Ends the calls of connections that are being closed. Returns whether the place had any.
    fn end_closed_calls(&mut self, order: Order, surroundings: &impl Surroundings) -> bool {
        let calls = self.table.place(order).into_iter().flat_map(|place| &place.calls);
        let closed: Vec<_> = calls.copied().filter(|client| !surroundings.is_open(*client)).collect();
        closed.iter().for_each(|client| self.end_call(*client, surroundings.now()));
        !closed.is_empty()
    }

    fn is_grantable(&self, order: Order, surroundings: &mut impl Surroundings) -> bool {
        let Some(place) = self.table.place(order).filter(|place| place.is_reachable()) else { return false };
        let Claim { db, keys, owner, mode, .. } = &place.claim;
        keys.iter().all(|key| {
            let action = mode.action(surroundings.occupancy(*db, key, owner));
            self.allows(*db, key, action, (rank(order, place), place.class()))
        })
    }

    /// Returns the calls that get the locks; `None` if the owner must come for them.
    fn grant_or_invite(&mut self, order: Order, now: Millis) -> Option<BTreeSet<ClientId>> {
        if self.table.place(order)?.is_calling() {
            return Some(self.grant(order));
        }
        self.invite(order, now);
        None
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
