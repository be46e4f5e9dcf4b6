//! When a server that evicts keys defragments its memory. `database/keyspace/defragmentation.rs` moves the keys.
//!
//! The kernel limits the resident memory, which also contains the holes between the values. They grow when a cache
//! changes from small entries to large ones, or back. That can take as little as a second, so the work is in proportion
//! to the data that turn over. Each node decides for itself, because each has its own allocator.
//!
//! If the resident memory still comes near the sizing rule, the leader evicts up to a third of the cache.

use crate::base::allocator::release_free_memory;
use crate::base::limits::MEMORY_LIMIT_RESERVE_BYTES;
use crate::base::platform::process::resident_bytes;
use crate::base::time::Millis;
use crate::database::keyspace::DefragmentationScan;
use crate::execution::engine::Engine;

/// The resident memory is measured whenever so many bytes have turned over, and by the leader once a second.
const MEASUREMENT_INTERVAL_BYTES: usize = 1 << 20;
/// The bytes that may be copied for each one that turns over.
const WORK_PER_BYTE: usize = 4;

/// The allocator is asked at most this often to return its free memory, because it then looks at all of its pages.
const RELEASE_INTERVAL_MS: i64 = 900;

/// The state of defragmentation.
#[derive(Default)]
pub(in crate::execution::engine) struct Defragmentation {
    /// `None` while there is little to gain.
    scan: Option<DefragmentationScan>,
    unmeasured_bytes: usize,
    /// The least waste since the last defragmentation has ended. Another one would not remove it.
    lasting_waste_bytes: u64,
    last_release: Option<Millis>,
    /// By how much eviction stays below `maxmemory`, according to the last measurement.
    pub(super) pressure_bytes: usize,
}

impl Engine {
    /// Must be called between requests, when the leader has evicted so many bytes, or a follower has applied them.
    pub(in crate::execution::engine) fn defragment(&mut self, turnover_bytes: usize) {
        if !self.evicts() {
            return;
        }
        self.watch_resident_memory(turnover_bytes);

        // The eviction of one huge collection must not make the next request wait.
        let work_bytes = WORK_PER_BYTE * turnover_bytes.min(MEASUREMENT_INTERVAL_BYTES);
        if let Some(scan) = &mut self.local.defragmentation.scan
            && !self.dataset.state.defragment(scan, work_bytes)
        {
            self.local.defragmentation.scan = None;
            self.local.defragmentation.lasting_waste_bytes = u64::MAX;
        }
    }

    /// Counts bytes that were added or evicted, and measures the resident memory if that is due.
    pub(super) fn watch_resident_memory(&mut self, turnover_bytes: usize) {
        self.local.defragmentation.unmeasured_bytes += turnover_bytes;
        if self.local.defragmentation.unmeasured_bytes >= MEASUREMENT_INTERVAL_BYTES {
            self.review_resident_memory();
        }
    }

    /// Measures the resident memory. Before keys are evicted for it, the allocator returns what is free. It would
    /// otherwise keep that until it is busy again, so an idle server would evict each new key.
    pub(super) fn review_resident_memory(&mut self) {
        self.measure_resident_memory();
        let (now, defragmentation) = (self.dataset.now, &mut self.local.defragmentation);
        let may_release = defragmentation.last_release.is_none_or(|at| now.since(at) >= RELEASE_INTERVAL_MS);
        if defragmentation.pressure_bytes > 0 && may_release {
            defragmentation.last_release = Some(now);
            release_free_memory();
            self.measure_resident_memory();
        }
    }

    /// Begins a defragmentation if the waste has grown, and finds the pressure.
    fn measure_resident_memory(&mut self) {
        #[cfg(test)]
        if self.local.quota.memory.simulated_overhead_bytes.is_some() {
            return;
        }
        let copied_bytes = self.local.persistence.running_snapshot().map_or(0, |_| self.transient_bytes());
        let used_bytes = self.used_memory();
        let hole_bytes = resident_bytes().saturating_sub(used_bytes);
        let waste_bytes = hole_bytes + self.dataset.state.vacant_bytes() as u64;
        let (config, defragmentation) = (&self.local.config, &mut self.local.defragmentation);
        defragmentation.unmeasured_bytes = 0;

        // The binary and the stacks of the threads count as waste too.
        defragmentation.lasting_waste_bytes = defragmentation.lasting_waste_bytes.min(waste_bytes);
        let usual_bytes = defragmentation.lasting_waste_bytes.max(MEMORY_LIMIT_RESERVE_BYTES / 2);
        if waste_bytes > usual_bytes + config.margin_bytes() {
            defragmentation.scan.get_or_insert_default();
        }

        // Memory in use above `maxmemory` is left out, because the buffers of clients must not empty the cache.
        let limit_bytes = config.effective_maxmemory_bytes();
        let calm_bytes = limit_bytes + limit_bytes / 8 + MEMORY_LIMIT_RESERVE_BYTES;
        let for_holes = (used_bytes.min(limit_bytes) + hole_bytes).saturating_sub(calm_bytes);
        // Copies count only just below the rule, because a key that the snapshot still needs frees nothing.
        let rule_bytes = (limit_bytes + MEMORY_LIMIT_RESERVE_BYTES) / 3 * 4;
        let for_copies = (used_bytes + hole_bytes + limit_bytes / 8).saturating_sub(rule_bytes).min(copied_bytes);

        // In a small server, most of the resident memory is not the cache's.
        let pressure_bytes_max = (limit_bytes / 3).min(limit_bytes.saturating_sub(MEMORY_LIMIT_RESERVE_BYTES));
        defragmentation.pressure_bytes = (3 * for_holes.max(for_copies)).min(pressure_bytes_max) as usize;
    }
}
