//! Work that no request triggers: expiry of keys, timeouts, and periodic tasks.
//!
//! The caller runs the timer: it calls [`Engine::run_timers`] at the time that this returned or that
//! [`Engine::take_next_wakeup`] returns, and [`Engine::tick`] once a second.

use super::log_start::LogStart;
use super::{Engine, saving};
use crate::journal::WriteClass;
use crate::shrink::Shrink;
use crate::time::Millis;

/// The number of expired keys that are deleted between two readings of the clock. Reading it takes a tenth of the time
/// that deleting a key takes.
const EXPIRIES_PER_CLOCK_READ: u32 = 8;

impl Engine {
    /// Does everything that is due: deletes expired keys, ends waits and pauses that have timed out, and continues a
    /// snapshot. Stops after `budget_us`. Returns the server time at which the caller must call it again; a time that
    /// is not after now means at once.
    pub fn run_timers(&mut self, budget_us: i64) -> Option<Millis> {
        // A slow follower would apply entries much longer than it scans, and never complete its snapshot.
        let only_scans = !self.replica.leads() && self.scanned_keys().is_some();
        if only_scans || self.recover_if_lost() && self.is_stale() {
            return self.continue_follower_snapshot();
        }
        if self.local.pause.is_transferring() {
            return None;
        }
        self.local.has_just_appended = false;
        let start_us = self.replica.clock.now_us();
        self.replica.read_clock();
        self.apply_wall_clock_step();
        self.end_expired_waits();
        self.replica.recorder.has_listeners = self.local.has_listeners();
        self.run_lock_timers();
        self.continue_log_start();
        self.snapshot_slice(saving::SLICE_US);
        if self.local.compactions.is_check_due() && !self.local.tick_paused {
            self.compact_if_due();
        }
        self.notify(|observer, engine| observer.timers_run(engine));
        let all_expired = self.expire_due(start_us, budget_us);
        self.broadcast();
        if all_expired { self.next_timer() } else { Some(self.replica.now) }
    }

    /// Deletes keys whose deadline has passed; false if `budget_us` since `start_us` were not enough for all.
    pub(super) fn expire_due(&mut self, start_us: i64, budget_us: i64) -> bool {
        let mut expired: u32 = 0;
        let mut in_time = true;
        while in_time && self.expires_keys() && self.replica.expire_one() {
            self.throttle_cleanup(self.replica.recorder.effects.as_bytes().len());
            self.notify_of_changes(None);
            // One entry for each key, so that a client that reads one key does not wait for the others.
            self.finish_command();
            expired += 1;
            in_time =
                !expired.is_multiple_of(EXPIRIES_PER_CLOCK_READ) || self.replica.clock.now_us() - start_us <= budget_us;
        }
        self.local.is_expiry_unfinished = !in_time;
        if expired > 0 {
            self.end_expiry(start_us);
        }
        in_time
    }

    /// Whether a timer of a key is due.
    pub(super) fn is_expiry_due(&self) -> bool {
        self.replica.state.next_deadline().is_some_and(|at| at <= self.replica.now)
    }

    /// Whether State may contain expired keys. The locks of an ended session expire without a timer.
    pub(super) fn has_expired_keys(&self) -> bool {
        self.is_expiry_due() || self.replica.state.sessions.has_ended()
    }

    /// Whether the timer deletes expired keys now.
    pub(super) fn expires_keys(&self) -> bool {
        self.local.active_expire && !self.local.backpressure.throttles_cleanup() && !self.defers_expiry()
    }

    /// Whether expired keys stay in the database for now, and only count as missing: during CLIENT PAUSE, and while the
    /// disk is full. Readers of such a key would otherwise wait for its deletion to be logged.
    pub(super) fn defers_expiry(&self) -> bool {
        self.local.pause.runs(self.replica.now)
            || self.journal.check_space(WriteClass::Expiry).is_err()
            || !self.can_log_long_keys()
    }

    /// Whether the disk has space for the expiry of all very long keys.
    pub(super) fn can_log_long_keys(&self) -> bool {
        self.check_entry_size(self.replica.state.long_expiring_key_bytes()).is_ok()
    }

    /// Continues what had to wait because the disk was full or the log was replaced.
    pub(super) fn resume_deferred(&mut self) {
        if self.expires_keys() && self.is_expiry_due() {
            self.local.request_timer(self.replica.now);
        }
        self.resume_locks();
    }

    /// The next server time at which [`Engine::run_timers`] has work.
    pub fn next_timer(&self) -> Option<Millis> {
        let expiry = if self.expires_keys() { self.replica.state.next_deadline() } else { None };
        let observers = self.local.observers.iter().filter_map(|observer| observer.next_timer()).min();
        let log_start = self.local.log_start.as_ref().map(LogStart::next);
        [
            expiry,
            self.next_wait_timeout(),
            self.next_slice(),
            log_start,
            observers,
            self.replica.state.sessions.next_timer(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn end_expiry(&mut self, start_us: i64) {
        let elapsed_us = self.replica.clock.now_us() - start_us;
        self.notify(|observer, engine| observer.expiry_ended(engine, elapsed_us));
    }

    /// The earliest time since the last call for which a command has requested [`Engine::run_timers`].
    pub fn take_next_wakeup(&mut self) -> Option<Millis> {
        let next_wakeup = [self.local.next_wakeup.take(), self.replica.recorder.next_wakeup.take()];
        next_wakeup.into_iter().flatten().min()
    }

    /// Does the periodic work: statistics, memory limits, and saves and compactions that are due. Must be called once a
    /// second.
    pub fn tick(&mut self) {
        self.local.atomics.reset_measurement_threshold();
        if self.recover_if_lost() {
            if !self.halted {
                // The journal of a follower fails if this finds a deleted file.
                self.replace_deleted_log();
                self.compact_if_due();
            }
            return;
        }
        if self.local.pause.is_transferring() {
            return;
        }
        self.replica.read_clock();
        self.apply_wall_clock_step();
        self.resume_deferred();
        self.update_directory_locks();
        self.end_abandoned_sessions();
        if !self.local.tick_paused {
            self.sample_rates();
            self.used_memory();
            self.free_unused_memory();
            self.save_if_due();
            self.replace_deleted_log();
            self.compact_if_due();
            self.serve_disk_waits();
            self.evict_clients(None);
            self.limit_tracking_table();
            self.log_time_if_idle();
        }
    }

    /// Frees memory that earlier requests needed. Otherwise one large request could leave an empty server above
    /// `maxmemory`, where no client can take a lock. Must be called regularly.
    fn free_unused_memory(&mut self) {
        let local = &mut self.local;
        local.pubsub.shrink_if_sparse();
        local.watchers.shrink_if_sparse();
        local.blocked_clients.shrink_if_sparse();
        local.own_messages.shrink_if_sparse();
        local.own_messages_after_reply.shrink_if_sparse();
        local.own_invalidations.shrink_if_sparse();
        local.event_channel.clear();
        local.event_channel.shrink_if_sparse();
        self.replica.recorder.listened_keys = Vec::new();
        self.replica.recorder.changes.shrink_if_sparse();
        self.replica.recorder.locks.events.shrink_if_sparse();
        // Lua collects its garbage only while scripts run. A full collection stops all clients.
        if self.out_of_memory() {
            self.local.vm.iter().for_each(|vm| vm.free_garbage());
            self.local.functions.iter_mut().for_each(|functions| functions.free_garbage());
        }
    }
}
