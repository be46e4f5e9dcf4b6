//! [`LockMonitor`] adds the clients to the events of locks, and schedules the scans. It keeps no counter and no
//! history, but reports what it finds to the [observation](crate::lock::view::observation).

use super::clients::ClientLabels;
use super::endings::Ending;
use super::held::listed_holds;
use super::list::ListRequest;
use super::slow_scan::SlowScan;
use super::waits::LockView;
use crate::base::time::Millis;
use crate::config::Config;
use crate::database::keyspace::LockCursor;
use crate::execution::engine::{Call, Engine, Observer};
use crate::execution::session::Session;
use crate::lock::LockNames;
use crate::lock::clients::HandedHolds;
use crate::lock::deadlock::{Cycle, Wait};
use crate::lock::view::activity::{KeyEvent, LockEvent};

/// Scans run in slices of this length. The engine serves other clients between them, for at least `PAUSE_MS`.
const SLICE_US: i64 = 500;
pub(super) const PAUSE_MS: i64 = 1;
/// The number of handles that a scan visits between two readings of the clock.
const HANDLES_PER_CLOCK_READ: usize = 1000;
/// However often verdicts change, the checks take at most half a percent of the time.
const RECHECK_PAUSE_MS_PER_SLICE: i64 = 100;
const DAY_MS: i64 = 24 * 3600 * 1000;

/// The state of the LOCKS commands. The engine notifies it of events, and calls it when a scan must continue.
#[derive(Default)]
pub(in crate::execution::server_commands) struct LockMonitor {
    pub(super) clients: ClientLabels,
    /// The LOCKS LIST requests whose scans have not finished.
    pub(super) list_requests: Vec<ListRequest>,
    pub(super) slow_scan: Option<SlowScan>,
    pub(super) next_slow_scan: Millis,
    /// When [`LockMonitor::sweep`] is due; `None` while there are no failed attempts.
    pub(super) next_sweep: Option<Millis>,
    /// The setting `lock-names`.
    pub(super) names: LockNames,
    /// The progress of [`State::recheck_locks`](crate::database::keyspace::State::recheck_locks), if it runs.
    recheck: Option<LockCursor>,
    next_recheck: Millis,
    /// A name that becomes a lock by its use causes no check before this time.
    recheck_pause_end: Millis,
    /// When the running scan continues; `None` if no scan runs.
    next_slice: Option<Millis>,
    /// The number of the newest [identity](crate::lock::identity). It outlasts State, so that no number is used twice.
    last_identity: u64,
}

/// Repeats `step` until it returns false, at most for one slice of time. Returns true if the scan is complete.
pub(super) fn scan_slice(engine: &mut Engine, mut step: impl FnMut(&mut Engine, usize) -> bool) -> bool {
    let start_us = engine.clock().now_us();
    while step(engine, HANDLES_PER_CLOCK_READ) {
        if engine.clock().now_us() - start_us > SLICE_US {
            return false;
        }
    }
    true
}

impl LockMonitor {
    pub(super) fn view<'a>(&'a self, engine: &'a Engine) -> LockView<'a> {
        LockView { engine, clients: &self.clients }
    }

    /// Gives an identity to each hold that LOCKS GET is about to show.
    pub(super) fn identify_holds(&mut self, engine: &mut Engine, db: usize, key: &[u8], skipped: usize) {
        let holds =
            engine.state().read_lock(db, key, engine.now()).into_iter().flat_map(|it| listed_holds(it, skipped));
        let holds: Vec<_> = holds.map(|hold| (hold.item.key.to_vec(), hold.owner.into_owned())).collect();
        for (lease_key, owner) in holds {
            self.last_identity += 1;
            engine.identify_hold(db, &lease_key, &owner, self.last_identity);
        }
    }

    /// Adds a request. [`Observer::timers_run`] continues its scan and replies.
    pub(super) fn add_list_request(&mut self, request: ListRequest, now: Millis) {
        self.list_requests.push(request);
        self.next_slice = Some(now);
    }

    /// Continues a check that has begun. Returns whether the keyspace knows all locks now.
    pub(super) fn finish_recheck(&mut self, engine: &mut Engine) -> bool {
        self.recheck.is_none() || self.continue_recheck(engine)
    }

    /// Checks for one slice of time which keys are locks. Returns true when all keys are checked. This is necessary
    /// after `lock-names` or the verdict on a name has changed, and once a day.
    fn continue_recheck(&mut self, engine: &mut Engine) -> bool {
        let cursor = self.recheck.get_or_insert_default();
        let now = engine.now();
        let done = scan_slice(engine, |engine, count| engine.recheck_locks(cursor, count));
        self.recheck_pause_end = Millis(self.recheck_pause_end.max(now).0 + RECHECK_PAUSE_MS_PER_SLICE);
        if done {
            // A lock that it has found may be slow already.
            self.next_slow_scan = self.next_slow_scan.min(now);
            self.recheck = None;
            self.next_recheck = Millis(now.0 + DAY_MS);
        }
        done
    }
}

impl Observer for LockMonitor {
    fn locks_changed(&mut self, engine: &mut Engine, call: Option<Call<'_>>) {
        for KeyEvent { key, owner, what } in &std::mem::take(&mut engine.diagnose_locks().observation.events) {
            match *what {
                LockEvent::Refused { db } => {
                    engine.expect_long_wait();
                    if let Some(call) = call.filter(|_| !self.names.excludes(key)) {
                        self.refused(engine, (db, key, owner), call);
                    }
                }
                LockEvent::Taken { db } => self.taken(engine, db, key),
                LockEvent::Joined { db } => self.taken_by(engine, (db, key, owner), key),
                LockEvent::Ended(end, details) => {
                    engine.diagnose_locks().observation.attempts.hold_ended(key, details.hold.ended);
                    self.hold_ended(engine, Ending { key, owner, end, details }, call);
                }
                LockEvent::Flushed { db, count } => self.locks_flushed(engine, db, count, call),
            }
        }
        self.report_late_holders(engine, call);
    }

    fn queue_left(&mut self, engine: &mut Engine, db: usize, key: &[u8], owner: &[u8]) {
        if let Some(attempts) = engine.diagnose_locks().observation.attempts.remove(db, key, owner) {
            let now = engine.now();
            engine.diagnose_locks().observation.gave_up(key, now.since(attempts.first), now);
        }
    }

    fn polling_waits(&self, engine: &Engine) -> Vec<Wait> {
        self.view(engine).polling_waits()
    }

    fn deadlocks_found(&mut self, engine: &mut Engine, cycles: &[Cycle]) {
        self.report_deadlocks(engine, cycles);
    }

    fn deadlock_refused(&mut self, engine: &mut Engine, cycle: &Cycle) {
        let found = self.deadlock_of(engine, cycle);
        engine.diagnose_locks().observation.deadlock_refused(cycle, found);
    }

    fn timers_run(&mut self, engine: &mut Engine) {
        let now = engine.now();
        engine.diagnose_locks().observation.time_passed(now);
        if self.next_sweep.is_some_and(|next| next <= now) {
            self.sweep(engine);
        }
        if self.recheck.is_none() && engine.take_verdict_change() {
            self.next_recheck = self.next_recheck.min(self.recheck_pause_end.max(now));
        }
        if self.next_timer().is_none_or(|next| next > now) {
            return;
        }
        engine.judge_new_keys();
        let done = if !self.list_requests.is_empty() {
            self.finish_recheck(engine) && self.continue_list_request(engine)
        } else if self.recheck.is_some() || self.next_recheck <= now {
            self.continue_recheck(engine)
        } else {
            self.continue_slow_scan(engine)
        };
        self.next_slice = (!done).then_some(Millis(now.0 + PAUSE_MS));
    }

    fn next_timer(&self) -> Option<Millis> {
        let next_scan = self.next_slice.unwrap_or(self.next_slow_scan.min(self.next_recheck));
        Some(self.next_sweep.map_or(next_scan, |next| next.min(next_scan)))
    }

    fn config_changed(&mut self, config: &Config) {
        let names = LockNames::new(&config.lock_names).excluding(&config.lock_names_exclude);
        if self.names != names {
            self.names = names;
            self.recheck = Some(LockCursor::default());
        }
        // The threshold may be lower now.
        self.next_slow_scan = Millis(0);
        self.next_slice = Some(Millis(0));
    }

    fn leadership_began(&mut self) {
        self.next_sweep = Some(Millis(0));
        // A slice at a time, so that clients of a new leader do not wait until all keys are checked.
        self.recheck = Some(LockCursor::default());
        self.next_slice = Some(Millis(0));
    }

    fn export_holds(&self, engine: &Engine) -> Vec<HandedHolds> {
        self.view(engine).export_holds()
    }

    fn import_holds(&mut self, engine: &mut Engine, holds: &[HandedHolds]) {
        holds.iter().for_each(|of_client| self.import_client(engine, of_client));
    }

    fn client_left(&mut self, session: &Session) {
        self.clients.add_disconnected(session);
        self.list_requests.retain(|request| request.wait.client != session.id);
    }
}
