//! Measures the memory usage of the server, and compares it with `maxmemory`.
//!
//! Used memory is what the allocator has given out, as in Redis: keys, clients, scripts and the server's own tables.
//! INFO also reports the resident set, which includes the program's code and the allocator's free memory.
//!
//! The log that a node of a cluster keeps in memory does not count for `maxmemory`, as Redis does not count its
//! replication buffers. Otherwise taking and releasing locks would fill an empty server.
//!
//! All else that is no data is *overhead*. While a snapshot runs or the server evicts, the meter knows the usual
//! overhead, and what exceeds that is *transient*. So one subtraction finds all that a snapshot keeps: copied pages,
//! replaced or evicted values, and its buffers.
//!
//! The levels `critical` and `exhausted` count all used memory. Eviction and the level `tight` leave out memory without
//! data: the cells of deleted keys, values that another thread is still freeing, and transient memory. They leave out
//! up to a quarter of `maxmemory` plus 16 MB, but at most half the distance to `critical`. The size of the largest
//! changed value is added to that, because a snapshot may copy all of it.

use crate::base::allocator::allocated_bytes;
use crate::config::Config;
use crate::database::keyspace::{State, pending_garbage_bytes};
use crate::protocol::request::Argv;
use crate::storage::journal::Journal;

/// Measures the used memory, and remembers its peak.
#[derive(Debug)]
pub(crate) struct MemoryMeter {
    /// The greatest used memory that was measured.
    pub(crate) peak_bytes: u64,
    /// What the process used before it loaded any data.
    pub(crate) startup_bytes: u64,
    /// The deleted data that another thread was about to free at the last measurement.
    garbage_bytes: u64,
    /// Valid while State counts its growth. It includes the data from before that count.
    usual_overhead_bytes: i64,
    /// Tests share the allocator. With this, the used memory is the size of the data plus so many bytes.
    #[cfg(test)]
    pub(crate) simulated_overhead_bytes: Option<u64>,
}

impl Default for MemoryMeter {
    fn default() -> Self {
        let bytes = allocated_bytes();
        Self {
            peak_bytes: bytes,
            startup_bytes: bytes,
            garbage_bytes: 0,
            usual_overhead_bytes: 0,
            #[cfg(test)]
            simulated_overhead_bytes: None,
        }
    }
}

impl MemoryMeter {
    /// Allocated bytes. Also updates the peak.
    #[cfg_attr(not(test), expect(unused_variables, reason = "only tests measure the data instead"))]
    pub(super) fn used_bytes(&mut self, state: &State) -> u64 {
        #[cfg(test)]
        if let Some(overhead_bytes) = self.simulated_overhead_bytes {
            return overhead_bytes + state.sum_of_item_bytes() as u64;
        }
        self.garbage_bytes = pending_garbage_bytes();
        let bytes = allocated_bytes();
        self.peak_bytes = self.peak_bytes.max(bytes);
        bytes
    }

    /// The cells of deleted keys.
    fn vacant_bytes(&self, state: &State) -> u64 {
        #[cfg(test)]
        if self.simulated_overhead_bytes.is_some() {
            return 0;
        }
        state.vacant_bytes() as u64
    }

    /// By how much the overhead exceeds the usual one; 0 while it is not watched.
    fn extra_overhead_bytes(&mut self, state: &State, journal: &dyn Journal) -> i64 {
        let Some(grown_bytes) = state.grown_bytes() else { return 0 };
        let known_bytes = grown_bytes + (journal.memory_bytes() + self.vacant_bytes(state)) as i64;
        self.used_bytes(state) as i64 - known_bytes - self.usual_overhead_bytes
    }

    /// Takes the present overhead as the usual one, except for what is known to be transient.
    pub(in crate::execution::engine) fn watch_overhead(&mut self, state: &mut State, journal: &dyn Journal) {
        let transient_bytes = self.extra_overhead_bytes(state, journal).max(0);
        state.count_growth(true);
        self.usual_overhead_bytes += self.extra_overhead_bytes(state, journal) - transient_bytes;
    }

    /// Lets the usual overhead follow the present one, but rise by at most `step_bytes`.
    pub(super) fn adjust_overhead(&mut self, state: &State, journal: &dyn Journal, step_bytes: u64) {
        self.usual_overhead_bytes += self.extra_overhead_bytes(state, journal).min(step_bytes as i64);
    }

    /// What a snapshot keeps, and the buffers of a burst.
    pub(super) fn transient_bytes(&mut self, state: &State, journal: &dyn Journal) -> u64 {
        // The usual overhead falls at once. Otherwise data would take its room, and exceed the limit when it returns.
        let extra_bytes = self.extra_overhead_bytes(state, journal);
        self.usual_overhead_bytes += extra_bytes.min(0);
        extra_bytes.max(0) as u64 + state.flushed_bytes()
    }

    /// The used memory that holds no data, up to `bytes_max`. Deleted data that another thread is about to free have no
    /// such limit, but they make no room if even an empty server exceeds `maxmemory`.
    pub(super) fn spare_bytes(&mut self, state: &State, config: &Config, journal: &dyn Journal, bytes_max: u64) -> u64 {
        let transient_bytes = self.transient_bytes(state, journal);
        let garbage_bytes =
            if config.effective_maxmemory_bytes() > self.startup_bytes { self.garbage_bytes } else { 0 };
        garbage_bytes + (self.vacant_bytes(state) + transient_bytes.saturating_sub(garbage_bytes)).min(bytes_max)
    }

    /// By how much the server exceeds `maxmemory` after it has allocated `added_bytes` more.
    #[inline(always)]
    pub(super) fn excess_bytes(
        &mut self,
        state: &State,
        config: &Config,
        journal: &dyn Journal,
        added_bytes: usize,
    ) -> u64 {
        let limit_bytes = config.effective_maxmemory_bytes();
        if limit_bytes == 0 {
            return 0;
        }
        match (self.used_bytes(state) + added_bytes as u64).saturating_sub(limit_bytes) {
            0 => 0,
            excess_bytes => excess_bytes.saturating_sub(journal.memory_bytes()),
        }
    }
}

/// The memory for a copy of the request.
pub(crate) fn request_bytes(argv: Argv<'_>) -> usize {
    argv.iter().map(|word| size_of::<Vec<u8>>() + word.len()).sum()
}
