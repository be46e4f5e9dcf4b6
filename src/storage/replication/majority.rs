//! The free space of the other nodes, as the leader of a cluster knows it. A follower cannot refuse an entry, and an
//! entry that waits for space delays all later ones. So the leader refuses writes for which a majority has no space.

use super::work::Space;
use crate::storage::journal::Full;
use std::sync::atomic::{AtomicU64, Ordering};

/// The [`Space`] of a majority of the nodes.
pub(super) struct MajoritySpace {
    reserve_bytes: AtomicU64,
    total_bytes: AtomicU64,
    /// New data must leave this many bytes free. That is less than the reserve, so that followers notice their full
    /// disks, and compact their logs.
    left_bytes_min: u64,
}

impl MajoritySpace {
    pub(super) fn new(segment_bytes: u64) -> Self {
        let [reserve_bytes, total_bytes] = [u64::MAX; 2].map(AtomicU64::new);
        Self { reserve_bytes, total_bytes, left_bytes_min: segment_bytes / 8 * 3 }
    }

    pub(super) fn set(&self, space: Space) {
        self.total_bytes.store(space.total_bytes, Ordering::Relaxed);
        let before = self.reserve_bytes.swap(space.reserve_bytes, Ordering::Relaxed);
        if before == u64::MAX && space.reserve_bytes < u64::MAX {
            tracing::warn!(
                "The disks of other nodes are full, so the cluster takes no new data. Locks can still be released"
            );
        } else if before < u64::MAX && space.reserve_bytes == u64::MAX {
            tracing::warn!("Enough nodes have space for new data again");
        }
    }

    /// Whether a majority still has `needed_bytes` after it has written `queued_bytes`, which the leader has not sent
    /// yet. For new data, the caller passes `u64::MAX` as `needed_bytes`.
    pub(super) fn check(&self, needed_bytes: u64, queued_bytes: u64) -> Result<(), Full> {
        let left_bytes = self.total_bytes.load(Ordering::Relaxed).saturating_sub(queued_bytes);
        let is_full = self.reserve_bytes.load(Ordering::Relaxed) < needed_bytes
            || left_bytes < needed_bytes.min(self.left_bytes_min);
        if is_full { Err(Full("No space left on the disks of other nodes".to_owned())) } else { Ok(()) }
    }
}
