//! Logs the server time, and its offset from the wall clock.

use super::Engine;
use crate::journal::{Position, WriteClass};
use crate::time::Millis;

/// The server logs the time if it has logged nothing else for so long.
const IDLE_MS: i64 = 60_000;
/// The same for the leader of a cluster. If it fails, the next leader continues from the newest entry, so leases last
/// longer by this time. Less than the second between two calls of [`Engine::tick`], which are not exact.
const IDLE_IN_CLUSTER_MS: i64 = 900;

/// The engine ignores a smaller change of the difference between wall time and server time.
const STEP_MS: i64 = 100;

/// The newest entry, and the time since when it is the newest.
#[derive(Debug, Default)]
pub(super) struct NewestEntry {
    position: Position,
    since: Millis,
}

impl Engine {
    /// Wall time minus server time, if it differs from the offset in State by more than 100 ms.
    pub(super) fn stepped_wall_offset_ms(&self) -> Option<i64> {
        let measure = || self.measure_wall_step(self.replica.clock.now_us());
        // Twice, because a pause of this thread between the two clocks looks like a step.
        measure().and_then(|_| measure())
    }

    /// One measurement for [`Engine::stepped_wall_offset_ms`], with a server time that the caller has just read.
    pub(super) fn measure_wall_step(&self, now_us: i64) -> Option<i64> {
        let offset_ms = (self.replica.clock.wall_us() - now_us).div_euclid(1000);
        ((offset_ms - self.replica.state.wall_offset_ms()).abs() > STEP_MS).then_some(offset_ms)
    }

    /// If the wall clock was stepped, adjusts the deadlines that were given as Unix time.
    pub(super) fn apply_wall_clock_step(&mut self) {
        if let Some(offset_ms) = self.stepped_wall_offset_ms()
            && self.journal.check_space(WriteClass::Release).is_ok()
        {
            self.keep_omitted_keys_expired();
            self.replica.state.set_wall_offset(offset_ms);
            if let Some(next) = self.replica.state.next_deadline() {
                self.local.request_timer(next);
            }
            self.log_clock();
        }
    }

    /// Sets server time back to `start`, so that the time since then counts for no lease. No command and no timer may
    /// have run since `start`. Does nothing if at most [`STEP_MS`] have passed.
    pub(super) fn rewind_clock(&mut self, start: Millis) {
        debug_assert!(self.replica.now <= start, "no entry is newer than the clock");
        let end = self.replica.clock.now();
        if end.since(start) <= STEP_MS {
            return;
        }
        // Both times are rounded down. If the log keeps the old anchor, the clock must return to it: otherwise a
        // restart would shorten leases.
        for time in [start, end] {
            self.replica.clock.continue_from(Millis(time.0 + 1));
            if self.journal.keep_anchor(self.replica.clock.anchor()) {
                break;
            }
        }
        self.apply_wall_clock_step();
    }

    /// Logs the server time and the offset of the wall clock.
    pub(super) fn log_clock(&mut self) {
        let offset_ms = self.replica.state.wall_offset_ms().to_string();
        self.replica.recorder.log(0, &[b"CLOCK", offset_ms.as_bytes()]);
        self.finish_command();
    }

    /// Logs the time if any key has a deadline. After a boot, server time continues from the newest entry, so leases
    /// last longer by the time between that entry and the end of the server.
    pub(super) fn log_time(&mut self) {
        let state = &self.replica.state;
        let is_needed = self.journal.records() && (state.next_deadline().is_some() || state.sessions.has_holds());
        if is_needed && self.journal.check_space(WriteClass::Expiry).is_ok() {
            self.log_clock();
        }
    }

    /// Logs the time if nothing else was logged for a minute, or in a cluster for a second.
    pub(super) fn log_time_if_idle(&mut self) {
        let idle_ms = if self.replica.term() > 0 { IDLE_IN_CLUSTER_MS } else { IDLE_MS };
        let newest = &self.local.newest_entry;
        let is_newer = newest.position != self.journal.last();
        if !is_newer && self.replica.now.since(newest.since) < idle_ms {
            return;
        }
        if !is_newer {
            self.log_time();
        }
        self.local.newest_entry = NewestEntry { position: self.journal.last(), since: self.replica.now };
    }
}

#[cfg(test)]
mod tests;
