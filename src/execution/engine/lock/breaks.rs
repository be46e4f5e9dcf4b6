//! Tells the rule for [forgotten holds](crate::lock::leases::forgotten) when requests or replies may have been lost.

use crate::base::mistake::{Mistake, is_made};
use crate::database::effect::Hint;
use crate::database::effect::apply::apply_hint;
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::lock::leases::forgotten::LATE_MS;
use crate::storage::journal::WriteClass;

/// The events of the engine that begin or end a break.
pub(crate) struct Breaks<'a>(&'a mut Engine);

impl<'a> Breaks<'a> {
    pub(crate) fn of(engine: &'a mut Engine) -> Self {
        Self(engine)
    }

    /// Whether a single server has stopped on purpose, and so recently that no client has given up. Must be asked
    /// before this server logs a step of the wall clock, which is the only one that runs while no server does.
    pub(in crate::execution::engine) fn follows_short_stop(&self) -> bool {
        let (state, wall_ms) = (&self.0.dataset.state, self.0.dataset.clock.wall_us() / 1000);
        let is_short = |down_ms| down_ms <= LATE_MS || is_made(Mistake::IgnoreLongStop);
        state.locks.stopped_at().is_some_and(|at| is_short(wall_ms - at.0 - state.wall_offset_ms()))
    }

    /// This server begins to run requests. With `is_seamless`, none was lost since the last leader stopped.
    pub(in crate::execution::engine) fn begin_serving(&mut self, is_seamless: bool) {
        let dataset = &mut self.0.dataset;
        dataset.db_handle(0).forget_breaks();

        if (!is_seamless || is_made(Mistake::BreakAtPlannedChange)) && dataset.state.has_reentrant_holds() {
            self.record(0, Hint::Break);
        }
    }

    /// This server stops on purpose, and no client waits for it. No request may run afterwards.
    pub(in crate::execution::engine) fn stop_serving(&mut self) {
        if self.0.dataset.state.has_reentrant_holds() {
            self.record(0, Hint::CleanStop);
        }
    }

    /// Must be called once a second while this server runs requests.
    pub(in crate::execution::engine) fn tick(&mut self) {
        let dataset = &mut self.0.dataset;
        dataset.recorder.locks.stalls_mut().note_running(dataset.now);
        dataset.recorder.locks.lost_links_mut().forget_old(dataset.now);
        self.doubt_late_grants();
    }

    /// Must be called after each commit, and with the timers.
    pub(crate) fn doubt_late_grants(&mut self) {
        if self.0.dataset.recorder.locks.stalls().is_empty() || !self.0.runs_requests() {
            return;
        }

        self.0.dataset.read_clock();
        let (committed, now) = (self.0.delays_replies().then(|| self.0.committed()), self.0.dataset.now);
        while let Some(grant) = self.0.dataset.recorder.locks.stalls_mut().pop_late(committed, now) {
            let Some(key) = self.0.dataset.state.unrenewed_key(grant).map(<[u8]>::to_vec) else { continue };
            let before = self.0.journal.last();
            self.record(
                grant.hold.db(),
                if is_made(Mistake::DoubtPromptGrant) { Hint::Break } else { Hint::BreakOfHold(&key) },
            );
            if committed.is_some() && self.0.journal.last() > before {
                self.0.dataset.recorder.locks.stalls_mut().follow_up(grant, before, now);
            }
        }
    }

    /// On a full disk, only this server learns of the break.
    fn record(&mut self, db: usize, hint: Hint<'_>) {
        let fits = self.0.journal.check_space(WriteClass::Expiry).is_ok();
        self.0.change_keys(Caller::SERVER, db, |mut keys| {
            apply_hint(&mut keys, hint);
            if fits {
                keys.log_break(hint);
            }
        });
        self.0.finish_changes();
    }
}
