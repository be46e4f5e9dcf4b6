//! Advances server time, and turns each [stall](crate::lock::leases::stall) on its way into an outage.

use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::lock::leases::stall::{Gap, Stall};
use crate::storage::journal::{Journal, Position, WriteClass};

impl Engine {
    /// The caller promises to run the timers when they are due. So from now on, a long time without a call is a stall.
    pub(crate) fn watch_for_stalls(&mut self) {
        self.local.timer.is_punctual = true;
        self.dataset.read_clock();
        self.start_stall_watch();
    }

    pub(in crate::execution::engine) fn start_stall_watch(&mut self) {
        if self.local.timer.is_punctual && self.dataset.leads() {
            self.dataset.stalls.start(self.dataset.now);
            self.local.timer.request_any(self.dataset.stalls.next_check());
        }
    }

    /// This server has lost its leadership or its entries, or begins a new term. Whoever continues does so from the
    /// newest entry, which has no time after a stall.
    pub(in crate::execution::engine) fn stop_stall_watch(&mut self) {
        if self.dataset.leads() {
            self.dataset.stalls.stall_in(self.gap()).into_iter().for_each(|stall| self.report_stall(stall));
        }
        self.dataset.stalls.stop();
        self.resume_stalled_clients();
    }

    /// Advances server time to the present, unless the disk hangs. No entry may be under way, because this can append
    /// one.
    pub(in crate::execution::engine) fn read_clock(&mut self) {
        if !self.dataset.read_clock() {
            self.end_stall();
        }
    }

    /// The time for all that must not stand still while the disk hangs, such as the timeout of a blocked client.
    #[inline]
    pub(in crate::execution::engine) fn running_time(&self) -> Millis {
        if self.dataset.stalls.is_stalled() { self.dataset.clock.now() } else { self.dataset.now }
    }

    /// See [`StallWatch::is_behind`](crate::lock::leases::stall::StallWatch::is_behind).
    pub(crate) fn is_behind(&self) -> bool {
        self.dataset.leads() && self.dataset.stalls.is_behind(self.dataset.clock.now())
    }

    /// Must be called after each commit.
    pub(crate) fn follow_commit(&mut self) {
        if self.dataset.stalls.is_stalled() {
            self.read_clock();
        }
        self.doubt_late_grants();
    }

    /// Must be called with the timers.
    pub(super) fn check_for_hanging_disk(&mut self) {
        let (now, journal) = (self.running_time(), &*self.journal);
        if self.dataset.stalls.check(now, || stuck_at(journal)) {
            self.local.pause.start_for_stall();
        }
    }

    /// Server time has refused to advance. Ends the stall, unless the disk still hangs.
    #[cold]
    pub(in crate::execution::engine) fn end_stall(&mut self) {
        // A leader that hands over must append nothing. If it leads on, the stall ends then.
        if !self.runs_requests() || self.dataset.stalls.still_hangs(stuck_at(&*self.journal)) {
            return;
        }
        let Some(stall) = self.dataset.stalls.stall_in(self.gap()) else { return };

        self.report_stall(stall);
        self.dataset.stalls.stop();
        self.give_time_back(stall.outage());

        // The watch is off, so the time that this work has taken is not the next stall.
        self.dataset.read_clock();
        self.batch.skip_to(&self.dataset.clock);
        self.dataset.stalls.end_stall(self.dataset.now);

        // The clients of the requests that run next may have given them up.
        self.dataset.recorder.locks.late_grants_mut().expect_backlog(self.dataset.now);
        self.resume_stalled_clients();
        self.local.timer.request(self.dataset.now);
    }

    fn gap(&self) -> Gap {
        let command_end = Millis(self.batch.now_us().div_euclid(1000));
        Gap { from: self.dataset.now, command_end, to: self.dataset.clock.now() }
    }

    fn report_stall(&mut self, stall: Stall) {
        tracing::warn!("The server stalled for {:.1} seconds, because {}", stall.ms() as f64 / 1e3, stall.cause.text());
        self.local.stats.stalls[stall.cause as usize] += 1;
        self.local.stats.stall_ms[stall.cause as usize] += stall.ms() as u64;
    }

    fn resume_stalled_clients(&mut self) {
        self.local.pause.end_for_stall().iter().for_each(|session| self.wake(session));
    }
}

/// The commit position, if entries wait behind it. Those that wait for space do not count, because clients get errors
/// then, and must be able to read and delete keys.
fn stuck_at(journal: &dyn Journal) -> Option<Position> {
    let committed = journal.progress().committed();
    (committed < journal.last() && journal.check_space(WriteClass::Release).is_ok()).then_some(committed)
}
