//! Finds the holds and waits that are slow now. If there are too many to list, each name gets its share.

use super::monitor::{LockMonitor, SlowScan, scan_slice};
use super::waits::LockView;
use crate::base::limits::SLOW_LOCKS_MAX;
use crate::base::time::Millis;
use crate::database::keyspace::{HeldLock, LockCursor};
use crate::execution::engine::Engine;
use crate::lock::LockName;
use crate::lock::usage::Evidence;
use crate::lock::view::attempts::Attempts;
use crate::lock::view::fair_order::fair_order;
use crate::lock::view::slow::{Owner, SlowEntry, SlowKind};
use crate::lock::view::top_locks::OldestLocks;
use indexmap::{IndexMap, IndexSet};

/// The minimum time between two scans for slow holds, and this time as a multiple of the duration of the last scan.
const SLOW_SCAN_PAUSE_MS: i64 = 100;
const SLOW_SCAN_PAUSE_FACTOR: i64 = 10;

impl LockMonitor {
    /// Scans for slow holds for one slice of time. Returns true when the scan is complete.
    pub(super) fn continue_slow_scan(&mut self, engine: &mut Engine) -> bool {
        let (now, slow_ms) = (engine.replica.now, engine.replica.recorder.locks.slow_ms);
        let SlowScan { cursor, found, stuck, next, .. } = self.slow_scan.get_or_insert_with(|| SlowScan {
            began: now,
            cursor: LockCursor::default(),
            found: OldestLocks::new(SLOW_LOCKS_MAX),
            stuck: OldestLocks::new(SLOW_LOCKS_MAX),
            next: Millis(now.0.saturating_add(slow_ms)),
        });
        let done = scan_slice(engine, |engine, count| {
            let state = &engine.replica.state;
            let recorder = &engine.replica.recorder;
            state.scan_locks(cursor, count, |lock| {
                let held_ms = lock.lease.age_ms(now);
                if held_ms >= slow_ms {
                    let is_alarming = lock.stuck(state, 0, slow_ms, now).is_some()
                        && state.evidence(lock.db, lock.key, recorder).is_certain();
                    let oldest = if is_alarming { &mut *stuck } else { &mut *found };
                    oldest.offer(held_ms, lock.db, lock.key);
                } else {
                    *next = (*next).min(Millis(now.0.saturating_add(slow_ms - held_ms)));
                }
            })
        });
        if done && let Some(scan) = self.slow_scan.take() {
            let pause_ms = SLOW_SCAN_PAUSE_MS.max(now.since(scan.began) * SLOW_SCAN_PAUSE_FACTOR);
            self.next_slow_scan = scan.next.max(Millis(now.0 + pause_ms));
            self.end_slow_scan(engine, scan);
        }
        done
    }

    /// Updates the log of slow locks with the slow holds that a scan has found, and with the slow waits.
    fn end_slow_scan(&mut self, engine: &mut Engine, scan: SlowScan) {
        let [stuck, found] = [scan.stuck, scan.found]
            .map(|oldest| oldest.into_names().collect::<IndexSet<LockName, ahash::RandomState>>());
        let (now, slow_ms) = (engine.replica.now, engine.replica.recorder.locks.slow_ms);
        let is_slow = |since| now.since(since) >= slow_ms;
        let mut waits: Vec<_> =
            self.attempts.iter().filter(|(.., it)| it.is_measured_wait() && is_slow(it.first)).collect();
        waits.sort_unstable_by_key(|(.., attempts)| attempts.first);
        let waits = fair_share(waits, |(key, ..)| key);
        let view = LockView { engine, monitor: self };
        // A holder for which others wait is always listed, even if many locks have been held for longer.
        let holds = [
            view.slow_holds(waits.iter().map(|(key, _, attempts)| (attempts.db, *key))),
            view.slow_holds(self.attempts.keys()),
            view.slow_holds(stuck.iter().map(|(db, key)| (*db, &**key))),
            view.slow_holds(found.iter().map(|(db, key)| (*db, &**key))),
        ];
        let holds: IndexMap<_, _, ahash::RandomState> =
            holds.into_iter().flatten().map(|lock| ((lock.db, lock.key), lock)).collect();
        let mut ongoing: Vec<SlowEntry> = holds.into_values().filter_map(|lock| view.ongoing_hold(lock)).collect();
        ongoing.extend(waits.into_iter().map(|(key, owner, attempts)| view.ongoing_wait(key, owner, attempts)));
        let next_wait = self.attempts.iter().map(|(.., attempts)| Millis(attempts.first.0.saturating_add(slow_ms)));
        if let Some(next) = next_wait.filter(|at| *at > now).min() {
            self.next_slow_scan = self.next_slow_scan.min(next.max(Millis(now.0 + SLOW_SCAN_PAUSE_MS)));
        }
        engine.replica.recorder.observed_mut().slow_locks_found(ongoing, now);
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
    /// A fair share of the locks with these keys that have been held for long.
    fn slow_holds<'k>(self, keys: impl Iterator<Item = (usize, &'k [u8])>) -> Vec<HeldLock<'a>> {
        let replica = &self.engine.replica;
        let age_ms = |lock: &HeldLock<'_>| lock.lease.age_ms(replica.now);
        let keys = keys.filter(|(db, key)| !replica.state.is_unconfirmed_lock(*db, key, &replica.recorder));
        let locks = keys.filter_map(|(db, key)| replica.state.lock(db, key));
        let mut locks: Vec<_> = locks.filter(|lock| age_ms(lock) >= replica.recorder.locks.slow_ms).collect();
        locks.sort_by_key(|lock| -age_ms(lock));
        fair_share(locks, |lock| lock.key)
    }

    pub(super) fn ongoing_wait(self, key: &[u8], owner: &[u8], attempts: &Attempts) -> SlowEntry {
        SlowEntry {
            kind: SlowKind::Wait,
            db: attempts.db,
            key: key.into(),
            owner: Owner::waiting(owner, attempts),
            // A request of LOCK or Redisson says itself that it wants a lock.
            evidence: if attempts.owner_is_value { self.evidence(attempts.db, key) } else { Evidence::Declared },
            stuck: None,
            began: attempts.first,
            end: None,
            client: self.monitor.clients.get(self.engine, attempts.client),
        }
    }

    fn ongoing_hold(self, lock: HeldLock<'_>) -> Option<SlowEntry> {
        let found = lock.holders()?;
        let client = self.monitor.clients.find(self.engine, self.hold_of(lock, found.first_owner()).lease.client());
        let began = Millis(self.engine.replica.now.0 - lock.lease.age_ms(self.engine.replica.now));
        Some(SlowEntry {
            kind: SlowKind::Hold,
            db: lock.db,
            key: lock.key.into(),
            owner: Owner { name: found.first_owner().to_vec(), source: found.source },
            evidence: self.evidence(lock.db, lock.key),
            stuck: self.stuck(lock.db, lock.key),
            began,
            end: None,
            client,
        })
    }
}
