//! [`Deliveries`]: what one command changes in a consumer group, and the effects for that.

use super::group::CONSUMER_CREATED;
use super::is_logging;
use crate::data_types::value::IntBuffer;
use crate::data_types::value::stream::{ConsumerGroup, Delivery, StreamId};
use crate::database::keyspace::DbHandle;
use crate::storage::journal::Effects;
use smallvec::SmallVec;

/// The names of a consumer.
#[derive(Clone, Copy)]
pub(super) struct Recipient<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
}

impl Recipient<'_> {
    /// The size of the effects for this number of deliveries, at most.
    pub(super) fn effect_bytes(self, deliveries: usize) -> usize {
        /// The keywords, the numbers, and the id twice.
        const OTHER_BYTES_MAX: usize = 200;
        deliveries.saturating_mul(Effects::bytes_of(&[self.key, self.group, self.consumer]) + OTHER_BYTES_MAX)
    }
}

/// Changes a group, and collects the changes until the command no longer borrows the stream.
pub(super) struct Deliveries<'a> {
    recipient: Recipient<'a>,
    now_unix_ms: i64,
    /// Whether the consumer is new; `None` until it is needed. A claim that gets nothing creates no consumer.
    is_new: Option<bool>,
    /// The new position of the group, unless the deliveries imply it.
    position: Option<(StreamId, Option<i64>)>,
    /// Whether each delivery has [advanced](ConsumerGroup::advance) the group.
    pub(super) advances: bool,
    pub(super) delivered: SmallVec<(StreamId, Delivery), 4>,
    /// Pending entries that were removed, because the stream no longer has them.
    pub(super) dropped: Vec<StreamId>,
}

impl<'a> Deliveries<'a> {
    pub(super) fn new(recipient: Recipient<'a>, now_unix_ms: i64) -> Self {
        let (delivered, dropped) = Default::default();
        Self { recipient, now_unix_ms, is_new: None, position: None, advances: false, delivered, dropped }
    }

    /// Creates the consumer, or updates the time at which it was seen.
    pub(super) fn see_consumer(&mut self, group: &mut ConsumerGroup) {
        self.is_new.get_or_insert_with(|| group.see_consumer(self.recipient.consumer, self.now_unix_ms));
    }

    pub(super) fn deliver(&mut self, group: &mut ConsumerGroup, id: StreamId, delivery: Delivery) {
        self.see_consumer(group);
        group.assign(id, self.recipient.consumer, delivery);
        self.delivered.push((id, delivery));
    }

    pub(super) fn drop_pending(&mut self, group: &mut ConsumerGroup, id: StreamId) {
        if group.acknowledge(id) {
            self.dropped.push(id);
        }
    }

    /// Notes that the group has moved without a delivery.
    pub(super) fn note_position(&mut self, group: &ConsumerGroup) {
        self.position = Some((group.last_delivered, group.entries_read));
    }

    /// Records and logs the changes.
    pub(super) fn finish(&self, keys: &mut DbHandle<'_>) {
        let Recipient { key, group, consumer } = self.recipient;
        let is_new = self.is_new == Some(true);
        let changes = self.delivered.len() + self.dropped.len() + usize::from(self.position.is_some() || is_new);
        if changes == 0 {
            return;
        }
        keys.changed_unobserved(key, is_new.then_some(CONSUMER_CREATED), changes as u64);
        if !is_logging(keys) {
            return;
        }
        if is_new && self.delivered.is_empty() {
            keys.log(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
        }
        let (mut first_buffer, mut second_buffer) = (IntBuffer::new(), IntBuffer::new());
        if let Some((id, entries_read)) = self.position {
            let entries_read = first_buffer.format(entries_read.unwrap_or(-1));
            keys.log(&[b"XGROUP", b"SETID", key, group, &id.text(), b"ENTRIESREAD", entries_read]);
        }
        for (id, delivery) in &self.delivered {
            let id: &[u8] = &id.text();
            let (time, count) = (first_buffer.format(delivery.unix_ms), second_buffer.format(delivery.count));
            #[rustfmt::skip]
            let effect: [&[u8]; 14] = [
                b"XCLAIM", key, group, consumer, b"0", id, b"TIME", time, b"RETRYCOUNT", count, b"FORCE", b"JUSTID",
                b"LASTID", id,
            ];
            keys.log(if self.advances { &effect } else { &effect[..effect.len() - 2] });
        }
        for id in &self.dropped {
            keys.log(&[b"XACK", key, group, &id.text()]);
        }
    }
}
