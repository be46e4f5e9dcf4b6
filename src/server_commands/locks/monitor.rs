//! [`LockMonitor`]: the state of the LOCKS commands. It follows failed attempts and finds slow holds and waits.

use super::clients::ClientLabels;
use super::deadlocks::DeadlockLog;
use super::endings::Ending;
use super::history::History;
use super::list::ListRequest;
use super::slow::{Owner, SlowEntry, SlowKind, SlowLockLog};
use super::waits::LockView;
use crate::config::Config;
use crate::engine::{Call, Engine, Observer};
use crate::keyspace::{HeldLock, LockCursor, LockEvent};
use crate::limits::SLOW_LOCKS_MAX;
use crate::lock::deadlock::{Cycle, Wait};
use crate::lock::libraries::redisson::script_owner;
use crate::lock::libraries::registry::{REGISTRY_WAIT_MS, is_registry_owner};
use crate::lock::shared::hold_key;
use crate::lock::view::attempts::{Attempts, FailedAttempts, Retries};
use crate::lock::view::clients::HandedHolds;
use crate::lock::view::shown::ShownHolders;
use crate::lock::view::top_locks::TopLocks;
use crate::lock::{LockName, LockNames, Origin};
use crate::session::Session;
use crate::time::Millis;
use crate::value::Value;
use indexmap::IndexSet;

/// Scans run in slices of this length. The engine serves other clients between them, for at least `PAUSE_MS`.
const SLICE_US: i64 = 500;
const PAUSE_MS: i64 = 1;
/// The number of handles that a scan visits between two readings of the clock.
const HANDLES_PER_CLOCK_READ: usize = 1000;
/// The minimum time between two scans for slow holds, and this time as a multiple of the duration of the last scan.
const SLOW_SCAN_PAUSE_MS: i64 = 100;
const SLOW_SCAN_PAUSE_FACTOR: i64 = 10;
/// The minimum time between two sweeps of the failed attempts, and the number of owners that add a millisecond to it.
const SWEEP_PAUSE_MS: i64 = 250;
const SWEPT_OWNERS_PER_MS: usize = 10;
const DAY_MS: i64 = 24 * 3600 * 1000;

/// A scan of all locks for slow holds.
struct SlowScan {
    began: Millis,
    cursor: LockCursor,
    found: TopLocks,
    /// The first time at which another hold can become slow.
    next: Millis,
}

/// The state of the LOCKS commands. The engine notifies it of events, and calls it when a scan must continue.
#[derive(Default)]
pub(in crate::server_commands) struct LockMonitor {
    pub(super) attempts: FailedAttempts,
    pub(super) clients: ClientLabels,
    pub(super) slow: SlowLockLog,
    pub(super) deadlocks: DeadlockLog,
    pub(super) history: History,
    /// The LOCKS LIST requests whose scans have not finished.
    pub(super) list_requests: Vec<ListRequest>,
    slow_scan: Option<SlowScan>,
    next_slow_scan: Millis,
    /// When [`LockMonitor::sweep`] is due; `None` while there are no failed attempts.
    next_sweep: Option<Millis>,
    /// The setting `lock-names`.
    names: LockNames,
    /// The progress of [`State::recheck_locks`](crate::keyspace::State::recheck_locks), if it runs.
    recheck: Option<LockCursor>,
    next_recheck: Millis,
    /// When the running scan continues; `None` if no scan runs.
    next_slice: Option<Millis>,
}

/// Repeats `step` until it returns false, at most for one slice of time. Returns true if the scan is complete.
pub(super) fn scan_slice(engine: &mut Engine, mut step: impl FnMut(&mut Engine, usize) -> bool) -> bool {
    let start_us = engine.replica.clock.now_us();
    while step(engine, HANDLES_PER_CLOCK_READ) {
        if engine.replica.clock.now_us() - start_us > SLICE_US {
            return false;
        }
    }
    true
}

impl LockMonitor {
    /// Adds a request. [`Observer::timers_run`] continues its scan and replies.
    pub(super) fn add_list_request(&mut self, request: ListRequest, now: Millis) {
        self.list_requests.push(request);
        self.next_slice = Some(now);
    }

    /// A client failed to take a lock.
    fn refused(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), call: Call<'_>) {
        let (scripted, now) = (owner.is_empty(), engine.replica.now);
        let owner = if scripted { script_owner(call.argv).unwrap_or_default() } else { owner };
        let retries = match engine.replica.state.key_as_lock(db, key) {
            _ if engine.local.waiters.locks().has_place(db, key, owner) => Retries::Queued,
            None => return,
            Some(lock) if scripted && matches!(lock.value, Value::Hash(owners) if owners.contains(owner)) => {
                // The script has read the deadline of a lock that it has just taken: Redisson's read lock.
                engine.replica.recorder.locks.refused -= 1;
                engine.replica.recorder.locks.taken += 1;
                return self.taken_by(engine, (db, key, owner), &hold_key(key, owner));
            }
            Some(lock) if scripted && lock.value.type_name() == "hash" => {
                Retries::AfterMessage(lock.deadline.at.since(now))
            }
            // A registry that is going to wait for a message tries a second time after it has subscribed.
            Some(lock) if is_registry_owner(owner) && self.attempts.get(db, key, owner).is_some() => {
                Retries::AfterMessage(lock.left_ms(now).unwrap_or(REGISTRY_WAIT_MS))
            }
            Some(_) => Retries::Soon,
        };
        let mut attempts = Attempts::new(db, call.client.session.id, now, retries);
        attempts.owner_is_value =
            !scripted && retries != Retries::Queued && !matches!(call.row.spec.name, "lock" | "mlock");
        self.attempts.add(key.into(), owner.into(), attempts);
        engine.replica.state.note_contention(db, key, None);
        if self.next_sweep.is_none() {
            engine.local.timer.request(*self.next_sweep.insert(Millis(now.0 + SWEEP_PAUSE_MS)));
        }
    }

    /// Forgets the owners that have given up. A string that only they made a lock is none any more.
    fn sweep(&mut self, engine: &mut Engine) {
        let (now, queues) = (engine.replica.now, engine.local.waiters.locks());
        if !self.attempts.remove_old(now, |db, key, owner| queues.has_place(db, key, owner)) {
            self.next_sweep = Some(Millis(now.0 + PAUSE_MS));
            return;
        }
        engine.replica.recorder.locks.reports_taken = !self.attempts.is_empty();
        let (view, mut unwanted, mut is_wanted) = (LockView { engine, monitor: self }, Vec::new(), false);
        for (db, key) in engine.replica.state.promoted_locks() {
            if view.count_named_waiters(db, &key) == 0 { unwanted.push((db, key)) } else { is_wanted = true }
        }
        unwanted.iter().for_each(|(db, key)| engine.replica.state.demote_lock(*db, key, &self.names));
        let pause_ms = SWEEP_PAUSE_MS.max((self.attempts.len() / SWEPT_OWNERS_PER_MS) as i64);
        self.next_sweep = (is_wanted || !self.attempts.is_empty()).then_some(Millis(now.0 + pause_ms));
    }

    /// The hold of `key` has begun: a lock, a string that may be one, or a hold key.
    fn taken(&mut self, engine: &mut Engine, db: usize, key: &[u8]) {
        let state = &engine.replica.state;
        if let Some(reader) = state.reader(db, key) {
            self.taken_by(engine, (db, reader.key, reader.owner), key);
        } else if self.attempts.of(db, key).next().is_some()
            && let Some(found) = state.value(db, key).and_then(|value| ShownHolders::of(value, Origin::Unknown))
        {
            engine.replica.state.note_contention(db, key, None);
            self.taken_by(engine, (db, key, found.first_owner()), key);
        }
    }

    /// An owner took a lock, and the key `hold` has its lease. If it has waited for the lock, records the wait.
    fn taken_by(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), hold: &[u8]) {
        let Some(attempts) = self.attempts.remove(db, key, owner) else { return };
        let waited_ms = engine.replica.now.since(attempts.first);
        engine.replica.state.note_contention(db, hold, Some(waited_ms));
        engine.replica.recorder.locks.waits.record(waited_ms);
        if waited_ms >= engine.replica.recorder.locks.slow_ms {
            let client = self.clients.get(engine, attempts.client);
            let (key, owner) = (key.into(), Owner::waiting(owner, &attempts));
            let end = Some((engine.replica.now, "taken"));
            self.slow.add_ended(
                SlowEntry { kind: SlowKind::Wait, db, key, owner, began: attempts.first, end, client },
                engine.replica.now,
            );
        }
    }

    /// Scans for slow holds for one slice of time. Returns true when the scan is complete.
    fn continue_slow_scan(&mut self, engine: &mut Engine) -> bool {
        let (now, slow_ms) = (engine.replica.now, engine.replica.recorder.locks.slow_ms);
        let scan = self.slow_scan.get_or_insert_with(|| SlowScan {
            began: now,
            cursor: LockCursor::default(),
            found: TopLocks::new(SLOW_LOCKS_MAX),
            next: Millis(now.0.saturating_add(slow_ms)),
        });
        let done = scan_slice(engine, |engine, count| {
            engine.replica.state.scan_locks(&mut scan.cursor, count, |lock| {
                let held_ms = lock.lease.age_ms(now);
                if held_ms >= slow_ms {
                    scan.found.offer(held_ms, lock.db, lock.key);
                } else {
                    scan.next = scan.next.min(Millis(now.0.saturating_add(slow_ms - held_ms)));
                }
            })
        });
        if done && let Some(scan) = self.slow_scan.take() {
            let pause_ms = SLOW_SCAN_PAUSE_MS.max(now.since(scan.began) * SLOW_SCAN_PAUSE_FACTOR);
            self.next_slow_scan = scan.next.max(Millis(now.0 + pause_ms));
            self.end_slow_scan(engine, scan.found);
        }
        done
    }

    /// Updates the log of slow locks with the slow holds that a scan has found, and with the slow waits.
    fn end_slow_scan(&mut self, engine: &mut Engine, found: TopLocks) {
        let (now, slow_ms) = (engine.replica.now, engine.replica.recorder.locks.slow_ms);
        let mut waits: Vec<_> =
            self.attempts.iter().filter(|(.., attempts)| now.since(attempts.first) >= slow_ms).collect();
        waits.sort_unstable_by_key(|(.., attempts)| attempts.first);
        waits.truncate(SLOW_LOCKS_MAX);
        // A holder for which others wait is always listed, even if many locks have been held for longer.
        let mut awaited = TopLocks::new(SLOW_LOCKS_MAX);
        for lock in self.attempts.keys().filter_map(|(db, key)| engine.replica.state.lock(db, key)) {
            awaited.offer(lock.lease.age_ms(now), lock.db, lock.key);
        }
        let awaited = awaited.into_names().chain(waits.iter().map(|(key, _, it)| (it.db, Box::from(*key))));
        let names: IndexSet<LockName, ahash::RandomState> = found.into_names().chain(awaited).collect();
        let view = LockView { engine, monitor: self };
        let holds = names.iter().filter_map(|(db, key)| engine.replica.state.lock(*db, key));
        let slow_holds = holds.filter(|lock| lock.lease.age_ms(now) >= slow_ms);
        let mut ongoing: Vec<SlowEntry> = slow_holds.filter_map(|lock| view.ongoing_hold(lock)).collect();
        ongoing.extend(waits.into_iter().map(|(key, owner, attempts)| SlowEntry {
            kind: SlowKind::Wait,
            db: attempts.db,
            key: key.into(),
            owner: Owner::waiting(owner, attempts),
            began: attempts.first,
            end: None,
            client: self.clients.get(engine, attempts.client),
        }));
        let next_wait = self.attempts.iter().map(|(.., attempts)| Millis(attempts.first.0.saturating_add(slow_ms)));
        if let Some(next) = next_wait.filter(|at| *at > now).min() {
            self.next_slow_scan = self.next_slow_scan.min(next.max(Millis(now.0 + SLOW_SCAN_PAUSE_MS)));
        }
        self.slow.update(ongoing, now);
    }

    /// Continues a check that has begun. Returns whether the keyspace knows all locks now.
    pub(super) fn finish_recheck(&mut self, engine: &mut Engine) -> bool {
        self.recheck.is_none() || self.continue_recheck(engine)
    }

    /// Checks for one slice of time which keys are locks. Returns true when all keys are checked. This is necessary
    /// after `lock-names` has changed, and once a day.
    fn continue_recheck(&mut self, engine: &mut Engine) -> bool {
        let cursor = self.recheck.get_or_insert_default();
        let (names, now) = (&self.names, engine.replica.now);
        let done = scan_slice(engine, |engine, count| engine.replica.state.recheck_locks(cursor, count, names, now));
        if done {
            self.recheck = None;
            self.next_recheck = Millis(now.0 + DAY_MS);
        }
        done
    }
}

impl LockView<'_> {
    fn ongoing_hold(self, lock: HeldLock<'_>) -> Option<SlowEntry> {
        let found = lock.holders()?;
        let client = self.monitor.clients.find(self.engine, self.hold_of(lock, found.first_owner()).lease.client());
        let began = Millis(self.engine.replica.now.0 - lock.lease.age_ms(self.engine.replica.now));
        Some(SlowEntry {
            kind: SlowKind::Hold,
            db: lock.db,
            key: lock.key.into(),
            owner: Owner { name: found.first_owner().to_vec(), source: found.source },
            began,
            end: None,
            client,
        })
    }
}

impl Observer for LockMonitor {
    fn locks_changed(&mut self, engine: &mut Engine, events: &[LockEvent], call: Option<Call<'_>>) {
        let details = std::mem::take(&mut engine.replica.recorder.ended_holds.details);
        // Further details belong to events that this observer has missed, because it caused them.
        let missed = details.len() - events.iter().filter(|event| matches!(event, LockEvent::Ended { .. })).count();
        let mut details = details.into_iter().skip(missed);
        for event in events {
            match event {
                LockEvent::Refused { db, key, owner } => {
                    if let Some(call) = call {
                        self.refused(engine, (*db, key, owner), call);
                    }
                }
                LockEvent::Taken { db, key } => self.taken(engine, *db, key),
                LockEvent::Ended { key, owner, end, .. } => {
                    let details = details.next().expect("the keyspace records both together");
                    self.hold_ended(engine, Ending { key, owner, end: *end, details }, call);
                }
                LockEvent::Flushed { db, count } => self.locks_flushed(engine, *db, *count, call),
            }
        }
        engine.replica.recorder.locks.reports_taken = !self.attempts.is_empty();
    }

    fn polling_waits(&self, engine: &Engine) -> Vec<Wait> {
        LockView { engine, monitor: self }.polling_waits()
    }

    fn deadlocks_found(&mut self, engine: &mut Engine, cycles: &[Cycle]) {
        self.deadlocks.update(engine, cycles, &self.clients, &self.attempts);
    }

    fn deadlock_refused(&mut self, engine: &mut Engine, cycle: &Cycle) {
        self.deadlocks.add_refused(engine, cycle, &self.clients);
    }

    fn timers_run(&mut self, engine: &mut Engine) {
        let now = engine.replica.now;
        if self.next_sweep.is_some_and(|next| next <= now) {
            self.sweep(engine);
        }
        if self.next_timer().is_none_or(|next| next > now) {
            return;
        }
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
        let names = LockNames::new(&config.lock_names);
        if self.names != names {
            self.names = names;
            self.recheck = Some(LockCursor::default());
        }
        // The threshold may be lower now.
        self.next_slow_scan = Millis(0);
        self.next_slice = Some(Millis(0));
    }

    fn leadership_began(&mut self) {
        self.deadlocks.forget_probable();
        self.next_sweep = Some(Millis(0));
        // A slice at a time, so that clients of a new leader do not wait until all keys are checked.
        self.recheck = Some(LockCursor::default());
        self.next_slice = Some(Millis(0));
    }

    fn export_holds(&self, engine: &Engine) -> Vec<HandedHolds> {
        LockView { engine, monitor: self }.export_holds()
    }

    fn import_holds(&mut self, engine: &mut Engine, holds: &[HandedHolds]) {
        holds.iter().for_each(|of_client| self.import_client(engine, of_client));
    }

    fn client_left(&mut self, session: &Session) {
        self.clients.add_disconnected(session);
        self.list_requests.retain(|request| request.wait.client != session.id);
    }
}
