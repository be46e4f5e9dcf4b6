//! In a cluster, decides when the queued records become a batch for Raft. Never uses the disk.

use super::shared::WalShared;
use super::snapshot::SnapshotWriter;
use bytes::Bytes;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The bounds of [`gather_us`].
const GATHER_US: RangeInclusive<i64> = 100..=5_000;
/// A shorter round trip consists mostly of work for the CPU, to which further batches would only add.
pub(super) const DISTANT_ROUND_TRIP_US: i64 = 500;

/// The longest time for which records wait for the commit of the batch before them.
///
/// Near nodes commit in little more than a sync, so the limit matters only if one of them stalls. Between distant nodes
/// the disks are idle during the round trip, so the next batch leaves early enough to keep them busy.
fn gather_us(sync_us: i64, round_trip_us: i64) -> i64 {
    let is_distant = round_trip_us >= DISTANT_ROUND_TRIP_US.max(sync_us / 2);
    let gather_us = if is_distant { (sync_us / 2).max(round_trip_us / 8) } else { 8 * sync_us };
    gather_us.clamp(*GATHER_US.start(), *GATHER_US.end())
}

/// What the engine has passed to the log.
#[derive(Default)]
pub(crate) struct Appended {
    /// The records of each batch.
    pub(crate) batches: Vec<Bytes>,
    /// The epoch of their positions, and the index of the last record.
    pub(crate) epoch: u32,
    pub(crate) last: u64,
    /// A complete snapshot that is not published yet.
    pub(crate) snapshot: Option<Box<SnapshotWriter>>,
    /// The log closes, so nothing follows.
    pub(crate) is_final: bool,
}

impl Appended {
    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.snapshot.is_none()
    }
}

/// Takes records from the queue. The log's thread ends after this is dropped.
///
/// Each batch costs a sync on each node and four messages, as much as twenty requests. So a leader begins no batch
/// while the last one is not committed. The server flushes again when it has sent the replies for that one, and has run
/// the requests that have arrived meanwhile. But between zones, commits must overlap, or each request would wait for
/// two round trips. [`gather_us`] decides between these cases.
pub(crate) struct Batcher {
    shared: Arc<WalShared>,
    gather_deadline_us: Option<i64>,
}

impl Batcher {
    pub(super) fn new(shared: Arc<WalShared>) -> Self {
        Self { shared, gather_deadline_us: None }
    }

    /// When records have waited long enough for the last batch; `None` after that time.
    pub(crate) fn gather_deadline_us(&self) -> Option<i64> {
        self.gather_deadline_us
    }

    /// Takes the records that are due. With `is_tick`, they need no flush for that.
    pub(crate) fn take(&mut self, now_us: i64, is_tick: bool) -> Appended {
        let shared = &*self.shared;
        let mut queue = shared.queue();
        if self.gather_deadline_us.take_if(|deadline_us| *deadline_us <= now_us).is_some() {
            (queue.ignores_flush, queue.flush_wanted) = (false, true);
        }
        let is_due = queue.is_due() || queue.is_awaited() || is_tick && !queue.ignores_flush;
        (queue.flush_wanted, queue.sync_wanted) = (false, false);
        let may_take = !shared.is_disk_far_behind() || queue.is_closing;
        let mut batches = if may_take { std::mem::take(&mut queue.full_batches) } else { Vec::new() };
        if may_take && is_due && queue.records > 0 {
            let round_trip_us = shared.round_trip_us.load(Ordering::Relaxed) as i64;
            self.gather_deadline_us = Some(now_us + gather_us(shared.disk_time.sync_us(), round_trip_us));
            batches.push(queue.take_batch());
            queue.ignores_flush = true;
        }
        let (snapshot, is_final) = (queue.snapshot.take(), queue.is_closing);
        Appended { batches, epoch: shared.epoch(), last: queue.last, snapshot, is_final }
    }
}

impl Drop for Batcher {
    fn drop(&mut self) {
        self.shared.queue().has_batcher_ended = true;
        self.shared.wake_writer();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_overlap_only_if_the_round_trip_is_a_large_part_of_them() {
        let cases = [(0, 0), (300, 150), (1_000, 0), (4_000, 1_000), (1_000, 2_000), (200, 8_000), (1_000, 70_000)];
        let limits = cases.map(|(sync_us, round_trip_us)| gather_us(sync_us, round_trip_us));
        assert_eq!(limits, [100, 2_400, 5_000, 5_000, 500, 1_000, 5_000]);
    }
}
