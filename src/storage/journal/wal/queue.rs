//! The queue of records and other work for the log's thread.
//!
//! The records are in a buffer in the form of a batch, and the engine and the thread exchange buffers. So no record is
//! copied twice, and none needs an allocation of its own.

use super::frame::{BATCH_HEAD, count_records};
use super::snapshot::SnapshotWriter;
use bytes::Bytes;

/// The thread writes a queue of this size without waiting for [`WalShared::flush`](super::shared::WalShared::flush).
pub(super) const FLUSHED_BYTES: usize = 1 << 20;

/// Larger buffers are freed after use.
pub(super) const KEPT_BYTES: usize = 4 << 20;

/// The work that waits for the log's thread. In a cluster, the batcher takes the records and the snapshot.
#[derive(Default)]
pub(super) struct Queue {
    /// A batch without its head.
    pub(super) batch: Vec<u8>,
    /// Earlier records that must be a batch of their own, because a snapshot ends with them.
    pub(super) full_batches: Vec<Bytes>,
    pub(super) records: u32,
    /// Index of the newest record.
    pub(super) last: u64,
    /// Index of the newest record at the time when the log began to refuse writes.
    pub(super) last_before_refusal: u64,
    /// Free bytes of the log, without those that the queue needs. Kept up to date while writes are refused.
    pub(super) free_bytes: u64,
    /// The records are to be written now. Until then they wait, so that one write takes more of them.
    pub(super) flush_wanted: bool,
    /// In a cluster, the last batch is not committed yet. A flush has no effect meanwhile (`batcher.rs`).
    pub(super) ignores_flush: bool,
    /// A caller waits until all records are durable.
    pub(super) sync_wanted: bool,
    /// The thread is to look for deleted files.
    pub(super) check_wanted: bool,
    /// The thread waits for work.
    pub(super) is_idle: bool,
    pub(super) is_closing: bool,
    /// In a cluster, the Raft node has taken its last records.
    pub(super) has_batcher_ended: bool,
    pub(super) has_snapshot_under_way: bool,
    /// The snapshot of a Raft node that only has to be committed.
    pub(super) snapshot: Option<Box<SnapshotWriter>>,
}

impl Queue {
    /// The bytes of the records in `batch`.
    pub(super) fn record_bytes(&self) -> usize {
        self.batch.len() - BATCH_HEAD
    }

    /// Removes the records from `batch`.
    pub(super) fn take_batch(&mut self) -> Bytes {
        // Raft takes an entry without records for one of its own.
        assert!(self.records > 0, "a batch has records");
        debug_assert_eq!(count_records(&self.batch[BATCH_HEAD..]), Some(self.records), "each record is counted");
        self.records = 0;
        if self.batch.len() > KEPT_BYTES {
            // Spare capacity would count for `maxmemory`.
            self.batch.shrink_to_fit();
            return Bytes::from(std::mem::replace(&mut self.batch, vec![0; BATCH_HEAD])).slice(BATCH_HEAD..);
        }
        let records = Bytes::copy_from_slice(&self.batch[BATCH_HEAD..]);
        self.batch.truncate(BATCH_HEAD);
        self.batch.shrink_to(KEPT_BYTES);
        records
    }

    /// Whether it has records for which a caller waits.
    pub(super) fn is_awaited(&self) -> bool {
        self.records > 0 && (self.sync_wanted || self.is_closing)
    }

    /// Whether the thread is at work, or has been woken for some.
    pub(super) fn needs_thread(&self) -> bool {
        !self.is_idle || self.is_due() || self.sync_wanted || self.check_wanted || self.is_closing
    }

    /// Whether its records are to be written now.
    pub(super) fn is_due(&self) -> bool {
        !self.full_batches.is_empty() || self.records > 0 && (self.flush_wanted || self.batch.len() > FLUSHED_BYTES)
    }
}
