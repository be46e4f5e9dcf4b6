//! While the log gets no more space, it refuses new data and counts down the bytes that it has reserved.
//!
//! These are methods of [`WalShared`], because the count must change together with the queue of records.
//!
//! A log that no restart would use yet refuses nothing, because the server still runs as if it had no log.

use crate::base::limits::CLUSTER_LOG_BYTES_MAX;
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::wal::{NO_SPACE, log_warning};
use std::sync::atomic::Ordering;

/// The fields of [`WalStatus`](crate::storage::journal::WalStatus) that have the same names.
pub(in crate::storage::journal::wal) struct SpaceStatus {
    pub(in crate::storage::journal::wal) log_bytes: u64,
    pub(in crate::storage::journal::wal) snapshot_bytes: u64,
    pub(in crate::storage::journal::wal) wants_snapshot: bool,
    pub(in crate::storage::journal::wal) write_error: Option<String>,
}

impl WalShared {
    /// How many bytes this log can still take; `u64::MAX` while it takes all writes.
    #[inline]
    pub(in crate::storage::journal::wal) fn usable_bytes(&self) -> u64 {
        let is_limited = self.space.refuses_writes.load(Ordering::Acquire) && self.is_used_at_restart();
        if is_limited { self.space.free_bytes.load(Ordering::Relaxed) } else { u64::MAX }
    }

    /// Refuses writes from now on, except those that [`Admission`](super::Admission) admits while the `free` bytes
    /// of the log last.
    pub(in crate::storage::journal::wal) fn refuse_writes(&self, text: String, free: u64) {
        let left = self.set_free(free);
        let was_refusing = self.space.refusal.lock().replace(text.clone()).is_some();
        self.space.refuses_writes.store(true, Ordering::Release);

        if !was_refusing {
            let mut queue = self.queue();
            queue.last_before_refusal = queue.last;
            drop(queue);

            log_warning(&format!(
                "The journal takes no new data: {text}. Locks can still be released and renewed while the journal's \
                 reserve of {left} bytes lasts. If the disk is full, it needs up to {} MB more",
                (self.space.segment_bytes / 4 * 3) >> 20
            ));
        }
    }

    /// Whether the log refused new data when it admitted record `index`, and still does.
    pub(super) fn is_admitted_for_reserve(&self, index: u64) -> bool {
        self.space.refuses_writes() && index > self.queue().last_before_refusal
    }

    /// Sets the free space of the log to `free` bytes. Returns how many of them the queued records leave.
    pub(super) fn set_free(&self, free: u64) -> u64 {
        let mut queue = self.queue();
        let queued_bytes = queue.batch.len() as u64 + self.unwritten_bytes.load(Ordering::Relaxed);
        queue.free_bytes = free.saturating_sub(queued_bytes);
        self.space.free_bytes.store(queue.free_bytes, Ordering::Relaxed);
        queue.free_bytes
    }

    pub(super) fn admit_writes(&self) {
        self.space.refuses_writes.store(false, Ordering::Release);
        if self.space.refusal.lock().take().is_some() {
            log_warning("The journal takes all writes again");
        }
    }

    /// Must be called when the writer has written all records that it took, and has reserved space for more.
    pub(super) fn reset_backlog(&self) {
        let queue = self.queue();
        let bytes = queue.record_bytes() as u64 + self.unwritten_bytes.load(Ordering::Relaxed);
        self.space.backlog_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the data are too large for the log to take more.
    #[inline]
    pub(super) fn exceeds_data_limit(&self) -> bool {
        !self.space.data_size.is_within_limit(self.space.uncounted_bytes()) && self.is_used_at_restart()
    }

    pub(in crate::storage::journal::wal) fn space_status(&self) -> SpaceStatus {
        let refusal = self.space.refusal.lock().clone();
        SpaceStatus {
            log_bytes: self.space.data_size.log_bytes(),
            snapshot_bytes: self.space.data_size.snapshot_bytes(),
            wants_snapshot: self.space.data_size.wants_snapshot()
                || self.snapshot_may_end_refusal()
                || self.has_too_many_records(),
            write_error: refusal.or_else(|| self.exceeds_data_limit().then(|| NO_SPACE.to_owned())),
        }
    }

    /// Whether the log refuses writes, and has files that a compaction would remove.
    fn snapshot_may_end_refusal(&self) -> bool {
        self.space.refuses_writes() && (self.space.has_spare_files() || self.space.data_size.may_free_segment())
    }

    /// Whether the records since the last snapshot need a compaction, whatever the options say.
    fn has_too_many_records(&self) -> bool {
        let size = &self.space.data_size;
        let bytes_max = if self.is_cluster() {
            // A node reads its records again whenever it loses the leadership.
            CLUSTER_LOG_BYTES_MAX.max(size.snapshot_bytes())
        } else {
            // A log that gets no more space keeps as many bytes for releases as it has records
            // (`DataSize::update_bytes_min`). So with more records, it would soon refuse renewals.
            (self.usable_bytes() / 2).max(self.space.release_bytes_min())
        };
        size.log_bytes() > bytes_max
    }
}
