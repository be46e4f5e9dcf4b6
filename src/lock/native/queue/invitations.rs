//! Waits without a call: `LOCK .. QUEUE ms channel`.
//!
//! Where a place with a call would get its locks, a queued place gets an *invitation*: its owner is published on its
//! channel, and has [`LOCK_TURN_MS`] to repeat the request. Only that request takes the locks, by the usual rule. So a
//! lost, repeated or forged message cannot make two holders, and an owner that has gone never gets a lease.
//!
//! Consecutive readers are invited at once, and may come in any order.
//!
//! A channel stands for one process. If that misses a turn or stops listening, all of its places give way at once.

use super::Queues;
use super::place::{Contact, Place, Presence};
use crate::base::limits::{LOCK_PLACE_KEPT_MS, LOCK_TURN_MS, QUEUE_PLACES_MAX};
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::native::claim::Order;
use crate::lock::native::deadlock::Cycle;
use crate::lock::native::request::LockRequest;
use crate::protocol::request::ClientId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The beginning of each channel of QUEUE.
pub(crate) const CHANNEL_PREFIX: &[u8] = b"holdfast_queue:";

/// Asks the subscribers of a channel to repeat a request.
pub(crate) struct Message {
    pub(crate) channel: Name,
    /// `None` for all owners of the channel.
    pub(crate) owner: Option<Name>,
}

/// Events.
impl Queues {
    /// Whether [`Queues::enqueue`] may be asked for a new place. Calls need no such limit, because each one takes a
    /// connection.
    pub(crate) fn has_room(&self) -> bool {
        self.table.place_count() < QUEUE_PLACES_MAX
    }

    /// An owner waits for an invitation, after [`Queues::admits`] has returned no error. It gets the last place if it
    /// has none. No effect while it has a call, which will get the locks.
    pub(crate) fn enqueue(
        &mut self,
        client: ClientId,
        request: &LockRequest<'_>,
        contact: Contact,
        has_subscriber: bool,
        now: Millis,
    ) {
        if self.place_of(request).is_some_and(|(_, place)| place.is_calling()) {
            return;
        }
        let presence = if has_subscriber { Presence::Queued } else { Presence::between_calls(now) };
        self.renew_place(client, request, presence, Some(contact), now);
    }

    /// A client has subscribed to a channel. It gets the messages that still matter.
    pub(crate) fn subscribed(&mut self, channel: &[u8]) {
        let mut has_suspended = false;
        for order in self.table.orders_of_channel(channel) {
            let place = self.table.place(order).expect("the index has only places that exist");
            match place.presence {
                Presence::BetweenCalls { .. } => {
                    self.set_presence(order, Presence::Queued);
                    self.table.update(order, |place| self.durability.owner_came(order, place));
                }
                Presence::Suspended if place.refusal.is_none() => has_suspended = true,
                Presence::Suspended | Presence::Invited { .. } => self.publish_owner(order),
                _ => {}
            }
        }
        self.messages.extend(has_suspended.then(|| Message { channel: channel.into(), owner: None }));
    }

    /// A channel has lost its last subscriber. Its places last as if their calls had ended.
    pub(crate) fn unsubscribed(&mut self, channel: &[u8], now: Millis) {
        let latest = Millis(now.0 + LOCK_PLACE_KEPT_MS);
        for order in self.table.orders_of_channel(channel) {
            self.table.update(order, |place| {
                let until = place.timer().map_or(latest, |at| at.min(latest));
                match (place.presence, &mut place.contact) {
                    (Presence::Suspended, Some(contact)) => contact.until = Some(until),
                    _ => place.presence = Presence::BetweenCalls { until },
                }
            });
            self.table.mark_keys_changed(order);
        }
    }

    /// Ends a wait that closes a cycle. Returns its calls, to which the caller must reply. A queued place stays, and
    /// delays no request, until its owner asks for the reason with [`Queues::take_refusal`].
    pub(crate) fn refuse(&mut self, order: Order, cycle: &Cycle) -> BTreeSet<ClientId> {
        if self.table.place(order).is_none_or(Place::is_calling) {
            return self.remove(order);
        }
        self.set_presence(order, Presence::Suspended);
        self.table.update(order, |place| place.refusal = Some(cycle.as_slice().into()));
        self.publish_owner(order);
        BTreeSet::new()
    }

    /// If the wait that this request repeats was refused, ends its place and returns the cycle.
    pub(crate) fn take_refusal(&mut self, request: &LockRequest<'_>) -> Option<Cycle> {
        let (order, place) = self.place_of(request)?;
        let cycle = place.refusal.as_deref()?.to_vec();
        self.remove(order);
        Some(cycle)
    }

    /// The turn of a queued place has come. No effect if it is invited already.
    pub(super) fn invite(&mut self, order: Order, now: Millis) {
        if self.table.place(order).is_some_and(|place| place.presence == Presence::Queued) {
            self.table
                .update(order, |place| place.presence = Presence::Invited { until: Millis(now.0 + LOCK_TURN_MS) });
            self.publish_owner(order);
        }
    }

    /// The owner of this place has missed its turn. Its process would probably miss the other ones, too.
    pub(super) fn suspend_channel_of(&mut self, order: Order) {
        let Message { channel, .. } = self.message_for(order);
        for order in self.table.orders_of_channel(&channel) {
            if self.table.place(order).is_some_and(Place::is_reachable) {
                self.set_presence(order, Presence::Suspended);
            }
        }
        self.messages.push(Message { channel, owner: None });
    }

    fn publish_owner(&mut self, order: Order) {
        self.messages.push(self.message_for(order));
    }

    fn message_for(&self, order: Order) -> Message {
        let place = self.table.place(order).expect("the place exists");
        let channel = place.channel().expect("a queued place has a channel");
        Message { channel: Arc::clone(channel), owner: Some(Arc::clone(&place.claim.owner)) }
    }
}

/// Decisions and queries.
impl Queues {
    /// Removes and returns the messages that the caller must publish.
    pub(crate) fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.messages)
    }

    /// The channels of all places, each once.
    pub(crate) fn channels(&self) -> impl Iterator<Item = &Name> {
        self.table.channels()
    }
}
