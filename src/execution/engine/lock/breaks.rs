//! Tells the rule for [forgotten holds](crate::lock::leases::forgotten) when requests or replies may have been lost.

use crate::base::mistake::{Mistake, is_made};
use crate::database::effect::Hint;
use crate::database::effect::apply::apply_hint;
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::lock::leases::forgotten::LATE_MS;
use crate::storage::journal::WriteClass;

impl Engine {
    /// Whether a single server has stopped on purpose, and so recently that no client has given up. Must be asked
    /// before this server logs a step of the wall clock, which is the only one that runs while no server does.
    pub(in crate::execution::engine) fn follows_short_stop(&self) -> bool {
        let (state, wall_ms) = (&self.dataset.state, self.dataset.clock.wall_us() / 1000);
        let late_ms = if is_made(Mistake::IgnoreLongStop) { i64::MAX } else { LATE_MS };
        state.locks.stopped_at().is_some_and(|at| wall_ms - at.0 - state.wall_offset_ms() <= late_ms)
    }

    /// This server begins to run requests. With `is_seamless`, none was lost since the last leader stopped.
    pub(in crate::execution::engine) fn begin_serving(&mut self, mut is_seamless: bool) {
        self.start_stall_watch();
        let dataset = &mut self.dataset;
        dataset.db_handle(0).forget_breaks();

        Mistake::BreakAtPlannedChange.replace(&mut is_seamless, false);
        if !is_seamless && dataset.state.has_reentrant_holds() {
            self.record_break(0, Hint::Break);
        }
    }

    /// This server stops on purpose, and no client waits for it. No request may run afterwards.
    pub(crate) fn stop_serving(&mut self) {
        self.store_names();
        if self.dataset.state.has_reentrant_holds() {
            self.record_break(0, Hint::CleanStop);
        }
    }

    /// Must be called once a second while this server runs requests.
    pub(in crate::execution::engine) fn tend_breaks(&mut self) {
        self.dataset.recorder.locks.lost_links_mut().forget_old(self.dataset.now);
        self.doubt_late_grants();
    }

    /// Must be called after each commit, and with the timers.
    pub(in crate::execution::engine) fn doubt_late_grants(&mut self) {
        if self.dataset.recorder.locks.late_grants().is_empty() || !self.runs_requests() {
            return;
        }

        self.read_clock();
        let (committed, now) = (self.delays_replies().then(|| self.committed()), self.dataset.now);
        while let Some(grant) = self.dataset.recorder.locks.late_grants_mut().pop_late(committed, now) {
            let Some(key) = self.dataset.state.key_of_late_grant(grant).map(<[u8]>::to_vec) else { continue };
            self.record_break(
                grant.hold.db(),
                if is_made(Mistake::DoubtPromptGrant) { Hint::Break } else { Hint::BreakOfHold(&key) },
            );
        }
    }

    /// On a full disk, only this server learns of the break.
    fn record_break(&mut self, db: usize, hint: Hint<'_>) {
        let fits = self.journal.check_space(WriteClass::Expiry).is_ok();
        self.change_keys(Caller::SERVER, db, |mut keys| {
            apply_hint(&mut keys, hint);
            if fits {
                keys.log_break(hint);
            }
        });
        self.finish_changes();
    }
}
