//! Work that time triggers: expiry and eviction of keys, timeouts, periodic tasks, stalls, and steps of the wall clock.
//!
//! The caller runs the timer: it calls [`Engine::run_timers`] at the time that this returned or that
//! [`Engine::take_next_wakeup`] returns, and [`Engine::tick`] once a second.

mod stalls;
pub(super) mod state;

use super::Engine;
use super::persistence::SLICE_US;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::database::dataset::CLOCK_STEP_MS;
use crate::database::effect::Effect;
use crate::database::keyspace::Caller;
use crate::storage::journal::WriteClass;

/// The number of expired keys that are deleted between two readings of the clock. Reading it takes a tenth of the time
/// that deleting a key takes.
const EXPIRIES_PER_CLOCK_READ: u32 = 8;

/// The server logs the time if it has logged nothing else for so long, so that its successor knows when an outage
/// began. Less than the second between two calls of [`Engine::tick`], which are not exact.
const IDLE_MS: i64 = 900;

impl Engine {
    /// Does everything that is due: deletes expired keys, ends waits and pauses that have timed out, and continues a
    /// snapshot. Stops after `budget_us`. Returns the server time at which the caller must call it again; a time that
    /// is not after now means at once.
    pub(crate) fn run_timers(&mut self, budget_us: i64) -> Option<Millis> {
        // A slow follower would apply entries much longer than it scans, and never complete its snapshot.
        let only_scans = !self.dataset.leads() && self.local.persistence.scanned_keys().is_some();
        if only_scans || self.recover_if_lost() && self.is_stale() {
            if self.journal.is_lost() || self.is_halted() {
                return None;
            }
            // The next slice is due by the clock of this server: the time of the leader moves only with entries.
            self.snapshot_slice(SLICE_US);
            self.discard_garbage();
            return self.local.persistence.next_slice();
        }
        if self.local.pause.is_transferring() {
            return None;
        }
        self.has_just_appended = false;
        let start_us = self.dataset.clock.now_us();
        self.read_clock();
        self.check_for_hanging_disk();
        self.apply_wall_clock_step();
        self.end_expired_waits();
        self.run_lock_timers();
        self.doubt_late_grants();
        self.continue_journal_start();
        self.snapshot_slice(SLICE_US);
        if self.local.persistence.compactions().is_check_due() && !self.local.debug.tick_paused {
            self.compact_if_due();
        }
        self.run_view_timers();
        self.notify(|observer, engine| observer.timers_run(engine));
        let all_expired = self.expire_due(start_us, budget_us);
        let all_evicted = self.evict_due(start_us, budget_us);
        self.broadcast();
        if all_expired && all_evicted { self.next_timer() } else { Some(self.dataset.now) }
    }

    /// Deletes keys whose deadline has passed; false if `budget_us` since `start_us` were not enough for all.
    pub(super) fn expire_due(&mut self, start_us: i64, budget_us: i64) -> bool {
        let mut expired: u32 = 0;
        let mut in_time = true;
        while in_time && self.expires_keys() && self.expire_one() {
            let bytes = self.dataset.recorder.entry.effects.as_bytes().len();
            self.storage().throttle_cleanup(bytes);
            // One entry for each key, so that a client that reads one key does not wait for the others.
            self.finish_command();
            expired += 1;
            in_time =
                !expired.is_multiple_of(EXPIRIES_PER_CLOCK_READ) || self.dataset.clock.now_us() - start_us <= budget_us;
        }
        self.local.timer.is_expiry_unfinished = !in_time;
        if expired > 0 {
            self.end_expiry(start_us);
        }
        in_time
    }

    /// Deletes one key whose deadline has passed; false if there is none.
    pub(super) fn expire_one(&mut self) -> bool {
        self.change_data(Caller::SERVER, |engine| engine.dataset.expire_one())
    }

    /// Whether the timer deletes expired keys now.
    pub(super) fn expires_keys(&self) -> bool {
        let is_enabled = self.local.debug.active_expire && !self.dataset.state.has_source();
        is_enabled && !self.local.persistence.throttles_cleanup() && !self.defers_expiry()
    }

    /// Whether expired keys stay in the database for now, and only count as missing: during CLIENT PAUSE, and while the
    /// disk is full. Readers of such a key would otherwise wait for its deletion to be logged.
    pub(super) fn defers_expiry(&self) -> bool {
        self.local.pause.runs(self.dataset.now)
            || self.journal.check_space(WriteClass::Expiry).is_err()
            || !self.can_log_long_keys()
    }

    /// Whether the disk has space for the expiry of all very long keys.
    pub(super) fn can_log_long_keys(&self) -> bool {
        self.check_entry_size(self.dataset.state.long_expiring_key_bytes()).is_ok()
    }

    /// Continues what had to wait because the disk was full or the log was replaced.
    pub(super) fn resume_deferred(&mut self) {
        if self.expires_keys() && self.dataset.is_expiry_due() || self.can_evict() {
            self.local.timer.request(self.dataset.now);
        }
        self.resume_locks();
    }

    /// The next server time at which [`Engine::run_timers`] has work.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        // While server time stands still, a timer that seems due by the clock would fire again and again.
        if self.dataset.stalls.is_stalled() {
            return self.dataset.stalls.next_check();
        }

        let expiry = if self.expires_keys() { self.dataset.state.next_deadline() } else { None };
        let observers = self.local.observers.iter().filter_map(|observer| observer.next_timer()).min();
        [
            expiry,
            self.next_wait_timeout(),
            self.local.persistence.next_timer(),
            observers,
            Some(self.local.view.next_timer().min(self.local.sweep.next_slice)),
            self.dataset.state.locks.sessions().next_timer(),
            self.dataset.stalls.next_check().filter(|_| self.dataset.leads()),
            self.dataset.recorder.locks.late_grants().next_timer(self.dataset.now),
            self.dataset.recorder.locks.holders().and_then(|holders| holders.next_timer()),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn end_expiry(&mut self, start_us: i64) {
        let elapsed_us = self.dataset.clock.now_us() - start_us;
        self.notify(|observer, engine| observer.expiry_ended(engine, elapsed_us));
    }

    /// The earliest time since the last call for which a command has requested [`Engine::run_timers`].
    pub(crate) fn take_next_wakeup(&mut self) -> Option<Millis> {
        let next_wakeup = [self.local.timer.take_request(), self.dataset.recorder.output.next_wakeup.take()];
        next_wakeup.into_iter().flatten().min().filter(|_| !self.dataset.stalls.is_stalled())
    }

    /// Does the periodic work: statistics, memory limits, and saves and compactions that are due.
    pub(crate) fn tick(&mut self) {
        self.local.atomics.reset_measurement_threshold();
        if self.recover_if_lost() {
            if !self.is_halted() {
                // The journal of a follower fails if this finds a deleted file.
                self.replace_deleted_journal();
                self.storage().save_if_scheduled();
                self.compact_if_due();
            }
            return;
        }
        if self.local.pause.is_transferring() {
            return;
        }
        self.read_clock();
        self.apply_wall_clock_step();
        self.tend_breaks();
        self.resume_deferred();
        self.request_link();
        self.storage().update_directory_locks();
        self.drop_abandoned_sessions();
        if !self.local.debug.tick_paused {
            self.local.stats.sample_rates(&self.local.atomics, self.dataset.clock.now_us());
            self.used_memory();
            self.free_unused_memory();
            self.tend_quota();
            self.storage().save_if_due();
            self.replace_deleted_journal();
            self.compact_if_due();
            self.serve_disk_waits();
            self.evict_clients(None);
            self.limit_tracking_table();
            self.tend_links();
            self.tend_watchdog();
            self.pass_dead_waiters();
            self.local.sleepers.remove_old(self.dataset.now);
            self.local.waiters.locks_mut().forget_outsiders(self.local.clients.pubsub(), self.dataset.now);
            self.finish_turns();
            self.store_names();
            self.log_time_if_idle();
        }
    }

    /// Frees memory that earlier requests needed. Otherwise one large request could leave an empty server above
    /// `maxmemory`, where no client can add data.
    fn free_unused_memory(&mut self) {
        self.local.clients.shrink_if_sparse();
        self.local.waiters.shrink_if_sparse();
        self.dataset.recorder.output.changes.shrink_if_sparse();
        self.dataset.recorder.observed_mut().events.shrink_if_sparse();
        if self.out_of_memory(&[]) {
            self.local.scripts.free_garbage();
        }
    }
}

/// The clock in the journal.
impl Engine {
    /// If the wall clock was stepped, adjusts the deadlines that were given as Unix time.
    pub(super) fn apply_wall_clock_step(&mut self) {
        if let Some(offset_ms) = self.dataset.stepped_wall_offset_ms()
            && self.journal.check_space(WriteClass::Release).is_ok()
        {
            self.storage().set_wall_offset(offset_ms);
            self.local.timer.request_any(self.dataset.state.next_deadline());
            self.log_clock();
        }
    }

    /// Sets server time back to `start`, so that the time since then counts for no lease. No command and no timer may
    /// have run since `start`. Does nothing if at most [`CLOCK_STEP_MS`] have passed.
    pub(super) fn rewind_clock(&mut self, start: Millis) {
        debug_assert!(self.dataset.now <= start, "no entry is newer than the clock");
        let end = self.dataset.clock.now();
        if end.since(start) <= CLOCK_STEP_MS {
            return;
        }
        // Both times are rounded down. If the log keeps the old anchor, the clock must return to it: otherwise a
        // restart would shorten leases.
        for time in [start, end] {
            self.dataset.clock.continue_from(Millis(time.0 + 1));
            if self.journal.keep_anchor(self.dataset.clock.anchor()) {
                break;
            }
        }
        self.apply_wall_clock_step();
    }

    /// Logs the server time and the offset of the wall clock.
    pub(super) fn log_clock(&mut self) {
        let wall_offset_ms = self.dataset.state.wall_offset_ms();
        self.dataset.recorder.log_effect(0, &Effect::Clock { wall_offset_ms });
        self.finish_command();
    }

    /// Logs the time if any key has a deadline. An outage counts from the newest entry, and locks get that time back.
    pub(super) fn log_time(&mut self) {
        let state = &self.dataset.state;
        let is_needed =
            self.journal.records() && (state.next_deadline().is_some() || state.locks.sessions().has_holds());
        if is_needed && self.journal.check_space(WriteClass::Expiry).is_ok() {
            self.log_clock();
        }
    }

    /// Logs the time if nothing else was logged for a second.
    pub(super) fn log_time_if_idle(&mut self) {
        let (position, since) = self.local.timer.newest_entry;
        let is_newer = position != self.journal.last();
        if !is_newer && self.dataset.now.since(since) < IDLE_MS {
            return;
        }
        if !is_newer {
            self.log_time();
        }
        self.local.timer.newest_entry = (self.journal.last(), self.dataset.now);
    }
}

#[cfg(test)]
mod tests;
