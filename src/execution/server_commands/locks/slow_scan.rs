//! Finds the holds and waits that are slow now. If there are too many to list, each name gets its share.
//!
//! Many locks are held for days on purpose, so a list of the oldest would hide the ones that matter. The holds are
//! therefore chosen in four groups, each with room for [`SLOW_LOCKS_MAX`], and a lock in several groups counts once:
//!
//! 1. locks for which somebody has waited for long;
//! 2. other locks for which somebody waits;
//! 3. locks that may be stuck even without waiters;
//! 4. all others.

use super::monitor::{LockMonitor, scan_slice};
use super::waits::LockView;
use crate::base::limits::SLOW_LOCKS_MAX;
use crate::base::time::Millis;
use crate::database::keyspace::{HeldLock, LockCursor};
use crate::execution::engine::Engine;
use crate::lock::format::Lock;
use crate::lock::usage::Evidence;
use crate::lock::view::attempts::Attempts;
use crate::lock::view::fair_order::fair_order;
use crate::lock::view::slow::{Owner, SlowEntry, SlowKind};
use crate::lock::view::stuck::Stuck;
use crate::lock::view::top_locks::OldestLocks;
use crate::lock::{LockName, shorten_owner};
use indexmap::IndexMap;

/// The minimum time between two scans for slow holds, and this time as a multiple of the duration of the last scan.
const SLOW_SCAN_PAUSE_MS: i64 = 100;
const SLOW_SCAN_PAUSE_FACTOR: i64 = 10;

/// A scan of all locks for the last two groups. The first two need none, because the waiters name their locks.
pub(super) struct SlowScan {
    began: Millis,
    cursor: LockCursor,
    stuck: OldestLocks,
    others: OldestLocks,
    /// The first time at which another hold can become slow.
    next: Millis,
}

/// The key, the owner and the attempts of a wait.
type Wait<'a> = (&'a [u8], &'a [u8], &'a Attempts);

impl SlowScan {
    fn new(now: Millis, slow_ms: i64) -> Self {
        Self {
            began: now,
            cursor: LockCursor::default(),
            stuck: OldestLocks::new(SLOW_LOCKS_MAX),
            others: OldestLocks::new(SLOW_LOCKS_MAX),
            next: Millis(now.0.saturating_add(slow_ms)),
        }
    }

    /// Visits the next `count` handles. Returns false when the scan is complete.
    fn step(&mut self, engine: &Engine, count: usize) -> bool {
        let (state, recorder, now) = (&engine.replica.state, &engine.replica.recorder, engine.replica.now);
        let slow_ms = recorder.locks.slow_ms;
        state.scan_locks(&mut self.cursor, count, |item| {
            // No hold is older than its key, so only an old key needs a look at its holds.
            let lock = Lock { item, keys: state, now };
            let key_age_ms = item.lease.age_ms(now);
            let held_ms = if key_age_ms < slow_ms { key_age_ms } else { lock.age_ms() };
            if held_ms < slow_ms {
                self.next = self.next.min(Millis(now.0.saturating_add(slow_ms - held_ms)));
                return;
            }

            let is_alarming =
                Stuck::of(lock, 0, slow_ms).is_some() && state.evidence(item.db, item.key, recorder).is_certain();
            let group = if is_alarming { &mut self.stuck } else { &mut self.others };
            group.offer(held_ms, item.db, item.key);
        })
    }
}

impl LockMonitor {
    /// Scans for slow holds for one slice of time. Returns true when the scan is complete.
    pub(super) fn continue_slow_scan(&mut self, engine: &mut Engine) -> bool {
        let (now, slow_ms) = (engine.replica.now, engine.replica.recorder.locks.slow_ms);
        let mut scan = self.slow_scan.take().unwrap_or_else(|| SlowScan::new(now, slow_ms));
        if !scan_slice(engine, |engine, count| scan.step(engine, count)) {
            self.slow_scan = Some(scan);
            return false;
        }

        // The next scan is due when another hold or wait becomes slow, but scans take a small share of the time.
        let view = self.view(engine);
        let pause_ms = SLOW_SCAN_PAUSE_MS.max(now.since(scan.began) * SLOW_SCAN_PAUSE_FACTOR);
        let for_holds = scan.next.max(Millis(now.0 + pause_ms));
        let for_waits = view.next_slow_wait().map(|at| at.max(Millis(now.0 + SLOW_SCAN_PAUSE_MS)));

        let ongoing = view.slow_entries(scan);
        self.next_slow_scan = for_waits.map_or(for_holds, |at| at.min(for_holds));
        engine.replica.recorder.observed_mut().slow_locks_found(ongoing, now);
        true
    }
}

/// At most [`SLOW_LOCKS_MAX`] of these items, which are given oldest first.
fn fair_share<T>(mut items: Vec<T>, key_of: impl Fn(&T) -> &[u8]) -> Vec<T> {
    if items.len() > SLOW_LOCKS_MAX {
        items = fair_order(items, key_of);
        items.truncate(SLOW_LOCKS_MAX);
    }
    items
}

impl<'a> LockView<'a> {
    fn slow_ms(self) -> i64 {
        self.engine.replica.recorder.locks.slow_ms
    }

    fn next_slow_wait(self) -> Option<Millis> {
        let times = self.attempts().iter().map(|(.., it)| Millis(it.first.0.saturating_add(self.slow_ms())));
        times.filter(|at| *at > self.engine.replica.now).min()
    }

    /// The holds of the four groups, and then the waits.
    fn slow_entries(self, scan: SlowScan) -> Vec<SlowEntry> {
        let waits = self.slow_waits();
        let stuck: Vec<LockName> = scan.stuck.into_names().collect();
        let others: Vec<LockName> = scan.others.into_names().collect();
        let groups = [
            self.slow_holds(waits.iter().map(|(key, _, attempts)| (attempts.db, *key))),
            self.slow_holds(self.attempts().keys()),
            self.slow_holds(stuck.iter().map(|(db, key)| (*db, &**key))),
            self.slow_holds(others.iter().map(|(db, key)| (*db, &**key))),
        ];

        let locks: IndexMap<_, _, ahash::RandomState> =
            groups.into_iter().flatten().map(|lock| ((lock.db, lock.key), lock)).collect();
        let holds = locks.into_values().filter_map(|lock| self.ongoing_hold(self.read(lock)));
        holds.chain(waits.iter().map(|(key, owner, attempts)| self.ongoing_wait(key, owner, attempts))).collect()
    }

    /// A fair share of the waits that have lasted for long.
    fn slow_waits(self) -> Vec<Wait<'a>> {
        let is_slow =
            |it: &Attempts| it.is_measured_wait() && self.engine.replica.now.since(it.first) >= self.slow_ms();
        let mut waits: Vec<_> = self.attempts().iter().filter(|(.., attempts)| is_slow(attempts)).collect();
        waits.sort_unstable_by_key(|(.., attempts)| attempts.first);
        fair_share(waits, |(key, ..)| key)
    }

    /// A fair share of the locks with these keys that have been held for long.
    fn slow_holds<'k>(self, keys: impl Iterator<Item = (usize, &'k [u8])>) -> Vec<HeldLock<'a>> {
        let replica = &self.engine.replica;
        let keys = keys.filter(|(db, key)| !replica.state.is_unconfirmed_lock(*db, key, &replica.recorder));
        let locks = keys.filter_map(|(db, key)| replica.state.lock(db, key));

        let aged = locks.map(|lock| (self.read(lock).age_ms(), lock));
        let mut slow: Vec<_> = aged.filter(|(age_ms, _)| *age_ms >= self.slow_ms()).collect();
        slow.sort_by_key(|(age_ms, _)| -age_ms);
        fair_share(slow.into_iter().map(|(_, lock)| lock).collect(), |lock| lock.key)
    }

    pub(super) fn ongoing_wait(self, key: &[u8], owner: &[u8], attempts: &Attempts) -> SlowEntry {
        SlowEntry {
            kind: SlowKind::Wait,
            db: attempts.db,
            key: key.into(),
            owner: Owner::waiting(owner, attempts),
            // A request that names an owner, and not a value, says itself that it wants a lock.
            evidence: if attempts.owner_is_value { self.evidence(attempts.db, key) } else { Evidence::Declared },
            stuck: None,
            began: attempts.first,
            end: None,
            client: self.clients.get(self.engine, attempts.client),
        }
    }

    /// The oldest hold of a lock; `None` for a counter, which nobody holds.
    fn ongoing_hold(self, lock: Lock<'_>) -> Option<SlowEntry> {
        lock.shown_format().filter(|_| !lock.is_counter())?;
        let HeldLock { db, key, .. } = lock.item;
        let oldest = lock.holds().into_iter().next();
        let (name, item) = oldest.map_or((Vec::new(), lock.item), |hold| (shorten_owner(&hold.owner), hold.item));

        Some(SlowEntry {
            kind: SlowKind::Hold,
            db,
            key: key.into(),
            owner: Owner { name, source: lock.owner_source() },
            evidence: self.evidence(db, key),
            stuck: self.stuck(db, key),
            began: Millis(lock.now.0 - item.lease.age_ms(lock.now)),
            end: None,
            client: self.client(item),
        })
    }
}
