//! How the order of the queues reaches the next leader: in the journal, and in the handover of a planned failover.
//!
//! The journal gets a place once it is [`LOCK_PLACE_DURABLE_MS`] old, so a short wait costs nothing. No reply depends
//! on these effects: if one is missing, an owner loses its position, or others wait for two seconds.

use super::Queues;
use super::place::{Contact, Place, Presence};
use super::table::Table;
use crate::base::limits::{LOCK_PLACE_DURABLE_MS, NAME_BYTES_MAX};
use crate::base::time::Millis;
use crate::lock::native::claim::{Claim, Order, StoredPlaces, number};
use crate::lock::native::request::Mode;
use crate::protocol::request::{ClientId, Owned};
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// Follows which places the journal should have.
#[derive(Default)]
pub(super) struct Durability {
    /// The places up to this one are old enough.
    last_old: Order,
    /// No other place becomes old enough before this time.
    next_timer: Option<Millis>,
    /// The places that have become durable, or have ended as such, since the last [`Queues::write_places`].
    unwritten: Vec<Order>,
    /// The journal may differ in other places, too.
    pub(super) needs_review: bool,
}

impl Durability {
    pub(super) fn owner_came(&mut self, order: Order, place: &mut Place) {
        if order <= self.last_old {
            self.make_durable(order, place);
        } else if self.next_timer.is_none() {
            self.next_timer = Some(Millis(place.claim.since.0 + LOCK_PLACE_DURABLE_MS));
        }
    }

    pub(super) fn place_ended(&mut self, order: Order, place: &Place) {
        self.unwritten.extend(place.is_durable.then_some(order));
    }

    pub(super) fn next_timer(&self) -> Option<Millis> {
        self.next_timer
    }

    pub(super) fn run_timer(&mut self, table: &mut Table, now: Millis) {
        while self.next_timer.is_some_and(|at| at <= now) {
            let next = table.places(self.last_old + 1..).next().map(|(order, place)| (order, place.claim.since));
            self.next_timer = next.map(|(_, since)| Millis(since.0 + LOCK_PLACE_DURABLE_MS));
            if let Some((order, _)) = next.filter(|_| self.next_timer <= Some(now)) {
                self.last_old = order;
                table.update(order, |place| self.make_durable(order, place));
            }
        }
    }

    /// An owner that is not reachable has probably given up, so its place becomes durable only when it comes again.
    fn make_durable(&mut self, order: Order, place: &mut Place) {
        let is_short = place.claim.keys.iter().chain([&place.claim.owner]).all(|name| name.len() <= NAME_BYTES_MAX);
        if place.is_reachable() && is_short && !std::mem::replace(&mut place.is_durable, true) {
            self.unwritten.push(order);
        }
    }
}

/// Whether the owner has asked this server for the place.
fn has_come(place: &Place) -> bool {
    place.is_waiting() || place.contact.is_some()
}

/// The journal.
impl Queues {
    /// Whether [`Queues::write_places`] has work.
    #[inline]
    pub(crate) fn has_unwritten_places(&self) -> bool {
        !self.durability.unwritten.is_empty()
    }

    /// Updates the places in State, and calls `log` with the database and the effect of each change. Unless
    /// `is_enabled`, it only removes places.
    pub(crate) fn write_places(
        &mut self,
        stored: &mut StoredPlaces,
        is_enabled: bool,
        mut log: impl FnMut(usize, Order, Option<&Claim>),
    ) {
        for order in std::mem::take(&mut self.durability.unwritten) {
            let place = self.table.place(order).filter(|place| is_enabled && place.is_durable);
            stored.set(order, place.map(|place| &place.claim), &mut log);
        }
    }

    /// The server cannot write now, or a setting has changed: [`Queues::review_places`] will compare all places.
    pub(crate) fn postpone_places(&mut self) {
        self.durability.unwritten.clear();
        self.durability.needs_review = true;
    }

    /// Gives [`Queues::write_places`] the work that [`Queues::postpone_places`] has taken from it.
    pub(crate) fn review_places(&mut self, stored: &StoredPlaces) {
        if std::mem::take(&mut self.durability.needs_review) {
            let durable = self.table.places(..).filter(|(_, place)| place.is_durable).map(|(order, _)| order);
            self.durability.unwritten.extend(stored.iter().map(|(order, _)| order).chain(durable));
        }
    }

    /// This server begins to lead, and gives the owners of the stored places time to connect: see
    /// [`Presence::awaited`]. Unless `is_enabled`, the places end.
    pub(crate) fn restore(&mut self, stored: &StoredPlaces, is_enabled: bool, now: Millis, kept_ms: i64) {
        for (order, claim) in stored.iter() {
            self.last_order = self.last_order.max(order);
            if !is_enabled {
                self.durability.unwritten.push(order);
            } else if !self.table.place(order).is_some_and(has_come) {
                let place = Place::new(claim.clone(), 0, Presence::awaited(now, kept_ms));
                self.replace(order, Place { is_durable: true, ..place });
            }
        }
    }

    /// Treats the places of these clients as [`Queues::restore`] does, because a handover has lacked their connections.
    pub(crate) fn await_owners(&mut self, is_absent: impl Fn(ClientId) -> bool, now: Millis, kept_ms: i64) {
        let absent = self.table.places(..).filter(|(_, place)| is_absent(place.client));
        for order in absent.map(|(order, _)| order).collect::<Vec<_>>() {
            self.await_owner(order, now, kept_ms);
        }
    }

    /// The same for one place, whose call will be sent again. No effect if its owner still has a call or a contact.
    pub(crate) fn await_owner(&mut self, order: Order, now: Millis, kept_ms: i64) {
        if self.table.place(order).is_some_and(|place| !place.is_calling() && place.contact.is_none()) {
            self.table.update(order, |place| place.presence = Presence::awaited(now, kept_ms));
        }
    }

    /// Adds a place of an earlier leader. It replaces those that its owner has in the same queues: they have ended,
    /// but the journal did not get that.
    fn replace(&mut self, order: Order, mut place: Place) {
        place.is_durable |= self.table.remove(order).is_some_and(|same| same.is_durable);
        let Claim { db, keys, owner, .. } = &place.claim;
        let earlier: Vec<_> = keys.iter().filter_map(|key| self.order_of(*db, key, owner)).collect();
        if earlier.iter().any(|order| self.table.place(*order).is_some_and(Place::is_reachable)) {
            return self.durability.place_ended(order, &place);
        }
        earlier.into_iter().for_each(|order| drop(self.remove(order)));
        self.last_order = self.last_order.max(order);
        self.table.insert(order, place);
    }
}

/// A place, for the next leader. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedClaim {
    db: usize,
    client: ClientId,
    /// [`CLAIM`] and the words of the claim. The next leader runs a call again, but not a request with QUEUE. So the
    /// rest of such a request comes first: `QUEUE channel until-ms tolerated-holds nodeadlock`.
    effect: Owned,
}

const QUEUE: &[u8] = b"QUEUE";
const CLAIM: &[u8] = b"PLACE";

impl HandedClaim {
    fn of(order: Order, place: &Place) -> Self {
        let Place { claim, client, contact, refuses_deadlock, .. } = place;
        let effect = claim.with_words(order, |words| {
            let effect = &[&[CLAIM], words].concat()[..];
            let Some(Contact { channel, until }) = contact else { return Owned::new(effect) };
            let until = until.map(|until| until.0.to_string()).unwrap_or_default();
            let (holds, promise) = (claim.mode.tolerated_holds().to_string(), refuses_deadlock.to_string());
            Owned::new(&[&[QUEUE, channel, until.as_bytes(), holds.as_bytes(), promise.as_bytes()], effect].concat())
        });
        Self { db: claim.db, client: *client, effect }
    }

    fn to_place(&self, now: Millis) -> Option<(Order, Place)> {
        let read = |effect: &[&[u8]]| {
            let (order, claim) = Claim::from_words(self.db, effect.strip_prefix(&[CLAIM])?)?;
            Some((order, Place::new(claim, self.client, Presence::between_calls(now))))
        };
        let words = self.effect.argv();
        let [QUEUE, channel, until, holds, promise, effect @ ..] = &words[..] else { return read(&words) };
        let (order, mut place) = read(effect)?;
        if let Mode::Shared { limit } = &mut place.claim.mode {
            *limit = number::<usize>(holds)?.saturating_add(1);
        }
        place.contact = Some(Contact { channel: Arc::from(*channel), until: number(until).map(Millis) });
        place.refuses_deadlock = *promise == b"true";
        Some((order, place))
    }
}

/// The handover. An imported place is one whose call or subscription has just ended.
impl Queues {
    /// The places whose owners have come to this server, first to last.
    fn handed_places(&self) -> impl Iterator<Item = (Order, &Place)> {
        self.table.places(..).filter(|(_, place)| has_come(place))
    }

    pub(crate) fn export(&self) -> Vec<HandedClaim> {
        self.handed_places().map(|(order, place)| HandedClaim::of(order, place)).collect()
    }

    pub(crate) fn import(&mut self, handed: &HandedClaim, now: Millis) {
        if let Some((order, place)) = handed.to_place(now) {
            self.replace(order, place);
        }
    }
}
