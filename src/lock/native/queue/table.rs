//! [`Table`]: all places, indexed by order, key, channel and timer. It keeps these indexes equal, and decides nothing.

use super::place::{Blocks, Class, Place};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::libraries::turns::{Stage, Turn, Turns};
use crate::lock::native::claim::Order;
use ahash::AHashMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeBounds;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Table {
    places: BTreeMap<Order, Place>,
    /// By database and key. A queue stays until its lock is free and no owner has a place.
    queues: Vec<AHashMap<Name, Queue>>,
    queue_count: usize,
    /// [`Place::timer`] of each place that has one.
    timers: BTreeSet<(Millis, Order)>,
    channels: Channels,
    /// The locks whose next holder may have changed, in the order of their first change.
    changed: VecDeque<(usize, Name)>,
}

/// The places of each channel that has any.
#[derive(Default)]
#[cfg_attr(any(test, debug_assertions), derive(Debug, PartialEq))]
struct Channels(BTreeMap<Name, BTreeSet<Order>>);

impl Channels {
    fn insert(&mut self, channel: Option<&Name>, order: Order) {
        if let Some(channel) = channel {
            self.0.entry(Arc::clone(channel)).or_default().insert(order);
        }
    }

    fn remove(&mut self, channel: Option<&Name>, order: Order) {
        let Some(channel) = channel else { return };
        let orders = self.0.get_mut(channel).expect("the index has the channel of each place");
        orders.remove(&order);
        if orders.is_empty() {
            self.0.remove(channel);
        }
    }
}

/// The places of one lock.
pub(super) struct Queue {
    pub(super) key: Name,
    by_owner: AHashMap<Name, Order>,
    /// The places with [`Blocks::All`].
    blocking_all: BTreeSet<Order>,
    /// The places with [`Blocks::NonPlain`].
    blocking_non_plain: BTreeSet<Order>,
    /// The places with [`Blocks::NonReaders`].
    invited_readers: BTreeSet<Order>,
    pub(super) turns: Turns,
    /// Whether [`Table::changed`] contains the lock.
    is_changed: bool,
}

impl Queue {
    pub(super) fn order_of(&self, owner: &[u8]) -> Option<Order> {
        self.by_owner.get(owner).copied()
    }

    /// The places, in no order.
    pub(super) fn orders(&self) -> impl ExactSizeIterator<Item = Order> {
        self.by_owner.values().copied()
    }

    /// The only place that can get the lock next, apart from invited readers and a place that overtakes.
    pub(super) fn head(&self) -> Option<Order> {
        self.blocking_all.first().copied()
    }

    /// Whether the first place is that of an invited reader.
    pub(super) fn awaits_reader(&self) -> bool {
        self.invited_readers.first().is_some_and(|reader| self.head().is_none_or(|head| *reader < head))
    }

    /// Whether any place may take the lock once it is free.
    pub(super) fn has_candidate(&self) -> bool {
        self.head().is_some() || self.awaits_reader()
    }

    /// Whether the outsiders get the lock next, if they wait for it.
    pub(super) fn is_turn_next(&self) -> bool {
        let may_follow = self.turns.running.as_ref().is_none_or(|turn| turn.stage == Stage::Emptying);
        may_follow && (!self.has_candidate() || self.turns.is_due())
    }

    /// Whether no place keeps the lock from a request with this order, and it is not the turn of the outsiders.
    pub(super) fn admits(&self, order: Order, class: Class) -> bool {
        let is_first = |places: &BTreeSet<Order>| places.first().is_none_or(|first| *first >= order);
        // The other stages only order the outsiders. A request that cannot wait would never get a hot lock.
        let is_open = |turn: &Turn| turn.stage != Stage::All && !self.has_candidate();
        self.turns.running.as_ref().is_none_or(is_open)
            && is_first(&self.blocking_all)
            && (class == Class::Plain || is_first(&self.blocking_non_plain))
            && (class == Class::Reader || is_first(&self.invited_readers))
    }

    fn set_blocking(&mut self, order: Order, blocks: Blocks, is_blocking: bool) {
        let places = match blocks {
            Blocks::All => &mut self.blocking_all,
            Blocks::NonPlain => &mut self.blocking_non_plain,
            Blocks::NonReaders => &mut self.invited_readers,
            Blocks::Nobody => return,
        };
        let has_changed = if is_blocking { places.insert(order) } else { places.remove(&order) };
        debug_assert!(has_changed, "the index agrees with the presence of the place");
    }
}

/// Places.
impl Table {
    pub(super) fn place(&self, order: Order) -> Option<&Place> {
        self.places.get(&order)
    }

    pub(super) fn place_count(&self) -> usize {
        self.places.len()
    }

    /// First to last.
    pub(super) fn places(&self, orders: impl RangeBounds<Order>) -> impl Iterator<Item = (Order, &Place)> {
        self.places.range(orders).map(|(order, place)| (*order, place))
    }

    /// Adds a place to the queue of each of its keys.
    pub(super) fn insert(&mut self, order: Order, mut place: Place) {
        let (db, blocks) = (place.claim.db, place.blocks());
        for key in &mut place.claim.keys {
            let queue = self.queue_or_new(db, key, 1);
            *key = Arc::clone(&queue.key);
            let earlier = queue.by_owner.insert(Arc::clone(&place.claim.owner), order);
            assert!(earlier.is_none(), "an owner has one place in a queue");
            queue.set_blocking(order, blocks, true);
        }
        self.timers.extend(place.timer().map(|at| (at, order)));
        self.channels.insert(place.channel(), order);
        let earlier = self.places.insert(order, place);
        assert!(earlier.is_none(), "each place has its own order");
    }

    /// Changes a place, except its keys and its owner.
    pub(super) fn update<T>(&mut self, order: Order, change: impl FnOnce(&mut Place) -> T) -> T {
        let place = self.places.get_mut(&order).expect("the place exists");
        let (blocks, timer, channel) = (place.blocks(), place.timer(), place.channel().cloned());
        let result = change(place);
        debug_assert_eq!(place.is_calling(), !place.calls.is_empty(), "the presence agrees with the calls");
        if let Some(at) = timer {
            self.timers.remove(&(at, order));
        }
        self.timers.extend(place.timer().map(|at| (at, order)));
        if channel.as_ref() != place.channel() {
            self.channels.remove(channel.as_ref(), order);
            self.channels.insert(place.channel(), order);
        }
        for key in place.claim.keys.iter().filter(|_| place.blocks() != blocks) {
            let queue = self.queues[place.claim.db].get_mut(key).expect("each key of a place has a queue");
            queue.set_blocking(order, blocks, false);
            queue.set_blocking(order, place.blocks(), true);
        }
        result
    }

    /// Removes a place from all queues. Their locks count as changed.
    pub(super) fn remove(&mut self, order: Order) -> Option<Place> {
        let place = self.places.remove(&order)?;
        if let Some(at) = place.timer() {
            self.timers.remove(&(at, order));
        }
        self.channels.remove(place.channel(), order);
        for key in &place.claim.keys {
            let queue = self.queue_mut(place.claim.db, key).expect("each key of a place has a queue");
            queue.by_owner.remove(&place.claim.owner);
            queue.by_owner.shrink_if_sparse();
            queue.set_blocking(order, place.blocks(), false);
            self.mark_changed(place.claim.db, key);
        }
        Some(place)
    }

    /// The places of a channel, first to last.
    pub(super) fn orders_of_channel(&self, channel: &[u8]) -> Vec<Order> {
        self.channels.0.get(channel).into_iter().flatten().copied().collect()
    }

    pub(super) fn channels(&self) -> impl Iterator<Item = &Name> {
        self.channels.0.keys()
    }

    /// The earliest timer, and its place.
    pub(super) fn next_timer(&self) -> Option<(Millis, Order)> {
        self.timers.first().copied()
    }
}

/// Queues.
impl Table {
    #[inline]
    pub(super) fn has_queues(&self) -> bool {
        self.queue_count > 0
    }

    pub(super) fn queue(&self, db: usize, key: &[u8]) -> Option<&Queue> {
        self.queues.get(db)?.get(key)
    }

    pub(super) fn queue_mut(&mut self, db: usize, key: &[u8]) -> Option<&mut Queue> {
        self.queues.get_mut(db)?.get_mut(key)
    }

    /// The database and key of each queue.
    pub(super) fn locks(&self) -> impl Iterator<Item = (usize, &Name)> {
        self.queues.iter().enumerate().flat_map(|(db, queues)| queues.keys().map(move |key| (db, key)))
    }

    /// The queue of a lock. A new one begins with this number of grants before the turn of the outsiders.
    pub(super) fn queue_or_new(&mut self, db: usize, key: &Name, grants: u32) -> &mut Queue {
        if self.queues.len() <= db {
            self.queues.resize_with(db + 1, AHashMap::new);
        }
        self.queues[db].entry(Arc::clone(key)).or_insert_with(|| {
            self.queue_count += 1;
            Queue {
                key: Arc::clone(key),
                by_owner: AHashMap::new(),
                blocking_all: BTreeSet::new(),
                blocking_non_plain: BTreeSet::new(),
                invited_readers: BTreeSet::new(),
                turns: Turns::after_grants(grants),
                is_changed: false,
            }
        })
    }

    /// Removes the queue of a lock if no owner has a place in it, and no turn runs.
    pub(super) fn remove_if_empty(&mut self, db: usize, key: &[u8]) -> Option<Queue> {
        self.queue(db, key).filter(|queue| queue.by_owner.is_empty() && queue.turns.running.is_none())?;
        self.queue_count -= 1;
        self.queues[db].remove(key)
    }

    /// Returns whether the lock has a queue.
    pub(super) fn mark_changed(&mut self, db: usize, key: &[u8]) -> bool {
        let Some(queue) = self.queues.get_mut(db).and_then(|queues| queues.get_mut(key)) else { return false };
        if !std::mem::replace(&mut queue.is_changed, true) {
            self.changed.push_back((db, Arc::clone(&queue.key)));
        }
        true
    }

    /// Marks all locks of a place.
    pub(super) fn mark_keys_changed(&mut self, order: Order) {
        let claim = &self.places[&order].claim;
        let (db, keys) = (claim.db, claim.keys.clone());
        for key in keys {
            self.mark_changed(db, &key);
        }
    }

    #[inline]
    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Removes and returns the lock that changed first.
    pub(super) fn next_changed(&mut self) -> Option<(usize, Name)> {
        let (db, key) = self.changed.pop_front()?;
        if let Some(queue) = self.queue_mut(db, &key) {
            queue.is_changed = false;
        }
        Some((db, key))
    }
}

impl Shrink for Table {
    fn shrink_if_sparse(&mut self) {
        self.queues.iter_mut().for_each(Shrink::shrink_if_sparse);
        self.changed.shrink_if_sparse();
    }
}

#[cfg(any(test, debug_assertions))]
impl Table {
    /// The indexes have all places and nothing else. So an owner has at most one place in a queue, and two places have
    /// the same order in all queues.
    pub(super) fn assert_indexes(&self) {
        let (mut timers, mut channels) = (BTreeSet::new(), Channels::default());
        for (order, place) in self.places(..) {
            timers.extend(place.timer().map(|at| (at, order)));
            channels.insert(place.channel(), order);
            for key in &place.claim.keys {
                let queue = self.queue(place.claim.db, key).expect("each key of a place has a queue");
                assert_eq!(queue.order_of(&place.claim.owner), Some(order), "an owner has one place in a queue");
                assert_eq!(queue.blocking_all.contains(&order), place.blocks() == Blocks::All);
                assert_eq!(queue.blocking_non_plain.contains(&order), place.blocks() == Blocks::NonPlain);
                assert_eq!(queue.invited_readers.contains(&order), place.blocks() == Blocks::NonReaders);
                assert!(queue.orders().chain(queue.head()).all(|order| self.places.contains_key(&order)));
            }
        }
        assert_eq!((&timers, &channels), (&self.timers, &self.channels));
    }
}
