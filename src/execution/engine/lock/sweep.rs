//! The [`Sweep`] judges all keys again, in slices. The keyspace judges a key when its hold begins, but that verdict can
//! become wrong: `lock-names` changes, the use of a name proves it a lock, or a follower becomes the leader.
//! The first sweep also finds the queues of fair locks, whose waiters may have died with an earlier server.

use crate::base::time::{Clock, Millis};
use crate::database::dataset::Dataset;
use crate::database::keyspace::{Caller, LockCursor};
use crate::execution::engine::Engine;
use crate::storage::journal::WriteClass;

/// Scans run in slices of this length. The engine serves other clients between them, for at least [`SCAN_PAUSE_MS`].
const SLICE_US: i64 = 500;
pub(crate) const SCAN_PAUSE_MS: i64 = 1;
/// The number of handles that a scan visits between two readings of the clock.
const HANDLES_PER_CLOCK_READ: usize = 1000;
/// However often clients change their use of a name, sweeps take at most half a percent of the time.
const REST_MS_PER_SLICE: i64 = 100;
/// A sweep also keeps the ages of holds from wrapping.
const DAY_MS: i64 = 24 * 3600 * 1000;

/// Repeats `step` until it returns false, at most for one slice of time. Returns true if the scan is complete.
pub(crate) fn scan_slice(clock: &Clock, mut step: impl FnMut(usize) -> bool) -> bool {
    let start_us = clock.now_us();
    while step(HANDLES_PER_CLOCK_READ) {
        if clock.now_us() - start_us > SLICE_US {
            return false;
        }
    }
    true
}

/// The progress of a sweep, or the time until the next one.
#[derive(Default)]
pub(in crate::execution::engine) struct Sweep {
    /// `None` between two sweeps.
    cursor: Option<LockCursor>,
    pub(in crate::execution::engine) next_slice: Millis,
    /// What clients do begins no sweep before this time.
    rest_end: Millis,
    has_found_queues: bool,
}

impl Sweep {
    /// Begins again with the first key, at once.
    pub(in crate::execution::engine) fn restart(&mut self) {
        *self = Self::default();
    }
}

impl Engine {
    /// Logs what has changed in the use of names. Called once a second, and before a planned stop or failover.
    pub(in crate::execution::engine) fn store_names(&mut self) {
        if self.journal.check_space(WriteClass::Update).is_ok() {
            self.change_keys(Caller::SERVER, 0, |mut keys| keys.store_names());
            self.finish_changes();
        }
    }

    /// Judges the new keys, and continues the sweep if it is due. Returns whether the keyspace knows all its locks.
    pub(crate) fn find_locks(&mut self) -> bool {
        let (Dataset { state, recorder, clock, now, .. }, sweep) = (&mut self.dataset, &mut self.local.sweep);
        state.judge_new_keys(recorder.locks.names());
        if sweep.cursor.is_none() && recorder.locks.known_mut().learned.take_change() {
            sweep.next_slice = sweep.next_slice.min(sweep.rest_end.max(*now));
            self.local.timer.request(sweep.next_slice);
        }
        if sweep.next_slice > *now {
            return sweep.cursor.is_none();
        }

        let cursor = sweep.cursor.get_or_insert_default();
        let is_complete = scan_slice(clock, |count| {
            if !sweep.has_found_queues {
                state.peek_lists(*cursor, count, |key, list| self.local.dead_waiters.waiters.found(key, list));
            }
            state.recheck_locks(cursor, count, recorder, *now)
        });
        sweep.has_found_queues |= is_complete;
        sweep.cursor.take_if(|_| is_complete);
        sweep.rest_end = Millis(sweep.rest_end.max(*now).0 + REST_MS_PER_SLICE);
        sweep.next_slice = Millis(now.0 + if is_complete { DAY_MS } else { SCAN_PAUSE_MS });

        // The scan for slow holds waits for the sweep, and then follows at once: a new lock may be slow already.
        self.local.view.next_slow_scan = if is_complete { *now } else { sweep.next_slice };
        self.local.timer.request(self.local.view.next_slow_scan);
        is_complete
    }
}
