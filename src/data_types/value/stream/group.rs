//! [`ConsumerGroup`]: how far a group has read a stream, and the entries that its consumers have not acknowledged.

use super::id_map::IdMap;
use super::{Entries, StreamId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// When an entry was last delivered, and how often.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) unix_ms: i64,
    /// Not negative.
    pub(crate) count: i64,
}

impl Delivery {
    pub(crate) fn first(unix_ms: i64) -> Self {
        Self { unix_ms, count: 1 }
    }

    pub(crate) fn repeated(self, unix_ms: i64) -> Self {
        Self { unix_ms, count: self.count.saturating_add(1) }
    }

    /// The time since the delivery; 0 if the wall clock was set back.
    pub(crate) fn idle_ms(self, now_unix_ms: i64) -> i64 {
        now_unix_ms.saturating_sub(self.unix_ms).max(0)
    }
}

/// An entry that was delivered and not acknowledged. The stream may no longer contain it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    pub(crate) consumer: Arc<[u8]>,
    pub(crate) delivery: Delivery,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) name: Arc<[u8]>,
    /// When it last read or claimed. Like the access time of a key it changes without a journal entry, so equality
    /// ignores it.
    pub(crate) seen_unix_ms: i64,
    pub(crate) pending: IdMap<()>,
}

impl PartialEq for Consumer {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.pending == other.pending
    }
}

/// Each pending entry is in the list of the group, and in that of its consumer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ConsumerGroup {
    pub(crate) last_delivered: StreamId,
    /// The number of entries that were ever added up to `last_delivered`; `None` if it is unknown.
    pub(crate) entries_read: Option<i64>,
    pending: IdMap<Pending>,
    consumers: BTreeMap<Arc<[u8]>, Consumer>,
}

impl ConsumerGroup {
    pub(crate) fn new(last_delivered: StreamId, entries_read: Option<i64>) -> Self {
        Self { last_delivered, entries_read, pending: IdMap::default(), consumers: BTreeMap::new() }
    }

    pub(crate) fn pending(&self) -> &IdMap<Pending> {
        &self.pending
    }

    /// In the order of their names.
    pub(crate) fn consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> + Clone {
        self.consumers.values()
    }

    pub(crate) fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name)
    }

    /// The pending entries of a consumer with at least the id `start`.
    pub(crate) fn pending_of<'a>(
        &'a self,
        consumer: &'a Consumer,
        start: StreamId,
    ) -> impl Iterator<Item = (StreamId, &'a Pending)> + Clone {
        consumer.pending.iter_from(start).map(|(id, ())| (id, self.pending.get(id).expect("both lists have it")))
    }

    /// Sets the time at which a consumer was seen. Creates it if it is missing, and returns true then.
    pub(crate) fn see_consumer(&mut self, name: &[u8], unix_ms: i64) -> bool {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.seen_unix_ms = unix_ms;
            return false;
        }
        let consumer = Consumer { name: name.into(), seen_unix_ms: unix_ms, pending: IdMap::default() };
        self.consumers.insert(Arc::clone(&consumer.name), consumer);
        true
    }

    /// Removes a consumer with its pending entries, and returns their number; `None` if it does not exist.
    pub(crate) fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        for (id, ()) in consumer.pending.iter() {
            self.pending.remove(id);
        }
        Some(consumer.pending.len())
    }

    /// Makes an entry pending for a consumer, which must exist, and takes it from any other one.
    pub(crate) fn assign(&mut self, id: StreamId, consumer: &[u8], delivery: Delivery) {
        let owner = self.consumers.get_mut(consumer).expect("the caller has created the consumer");
        owner.pending.insert(id, ());
        let before = self.pending.insert(id, Pending { consumer: Arc::clone(&owner.name), delivery });
        if let Some(before) = before.filter(|before| *before.consumer != *consumer) {
            self.remove_from_consumer(id, &before);
        }
    }

    /// Removes a pending entry; false if it is not pending.
    pub(crate) fn acknowledge(&mut self, id: StreamId) -> bool {
        self.pending.remove(id).inspect(|pending| self.remove_from_consumer(id, pending)).is_some()
    }

    fn remove_from_consumer(&mut self, id: StreamId, pending: &Pending) {
        let removed = self.consumers.get_mut(&pending.consumer).and_then(|consumer| consumer.pending.remove(id));
        debug_assert!(removed.is_some(), "both lists have each pending entry");
    }

    /// Moves the group to the next entry, which has this id.
    pub(crate) fn advance(&mut self, entries: &Entries, id: StreamId) {
        self.entries_read = match self.entries_read {
            Some(read) if !entries.has_gap_from(id) && !self.is_before_start(entries) => Some(read.saturating_add(1)),
            _ => entries.added_up_to(id),
        };
        self.last_delivered = id;
    }

    /// The number of entries that the group has still to read; `None` if the counters do not determine it.
    pub(crate) fn lag(&self, entries: &Entries) -> Option<i64> {
        let added = entries.counters.added;
        let is_exact = added > 0 && !entries.has_gap_from(self.last_delivered) && !self.is_before_start(entries);
        let counted = self.entries_read.filter(|_| is_exact);
        counted.or_else(|| entries.added_up_to(self.last_delivered)).map(|read| added.saturating_sub(read))
    }

    /// Whether a trim may have removed entries that the group has not read. `entries_read` does not count them.
    fn is_before_start(&self, entries: &Entries) -> bool {
        self.last_delivered < if entries.len() == 0 { entries.counters.last_id } else { entries.first_id() }
    }

    /// Without the names of the consumers.
    pub(super) fn memory_usage(&self) -> usize {
        let pending_bytes = IdMap::<Pending>::ITEM_BYTES + IdMap::<()>::ITEM_BYTES;
        size_of::<Self>() + self.pending.len() * pending_bytes + self.consumers.len() * 2 * size_of::<Consumer>()
    }

    pub(super) fn unshare(&mut self) {
        self.pending.for_each_mut(|_| ());
        self.consumers.values_mut().for_each(|consumer| consumer.pending.for_each_mut(|()| ()));
    }
}
