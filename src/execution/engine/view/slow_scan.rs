//! Finds the holds and waits that are slow now. If there are too many to list, each name gets its share.
//!
//! Many locks are held for days on purpose, so a list of the oldest would hide the ones that matter. The holds are
//! therefore chosen in four groups, each with room for [`SLOW_LOCKS_MAX`], and a lock in several groups counts once:
//!
//! 1. locks for which somebody has waited for long;
//! 2. other locks for which somebody waits;
//! 3. locks that may be stuck even without waiters;
//! 4. all others.

use super::{LockView, ViewMut};
use crate::base::limits::SLOW_LOCKS_MAX;
use crate::base::time::{Clock, Millis};
use crate::database::keyspace::{HeldLock, LockCursor};
use crate::execution::engine::lock::{SCAN_PAUSE_MS, scan_slice};
use crate::lock::Verdict;
use crate::lock::format::Lock;
use crate::lock::recognition::logged_key::logged_key;
use crate::lock::view::attempts::Attempts;
use crate::lock::view::fair_order::fair_order;
use crate::lock::view::owner::OwnerSource;
use crate::lock::view::slow::{Owner, SlowEntry, SlowKind};
use crate::lock::view::stuck::Stuck;
use crate::lock::view::top_locks::OldestLocks;
use crate::lock::{LockName, is_revoked, shorten_owner};
use indexmap::IndexSet;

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
    /// After the last key, the locks of all groups that have no entry yet. One with many readers takes long to read.
    chosen: Option<std::vec::IntoIter<LockName>>,
    entries: Vec<SlowEntry>,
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
            chosen: None,
            entries: Vec::new(),
        }
    }

    /// Visits the next `count` handles, or makes one entry. Returns false when the scan is complete.
    fn step(&mut self, view: LockView<'_>, count: usize) -> bool {
        if let Some(chosen) = &mut self.chosen {
            return chosen.next().map(|(db, key)| self.entries.extend(view.ongoing_hold(db, &key))).is_some();
        }
        if !self.visit_keys(view, count) {
            self.chosen = Some(view.choose_slow_holds(self).into_iter());
        }
        true
    }

    /// Returns false after the last key.
    fn visit_keys(&mut self, view: LockView<'_>, count: usize) -> bool {
        let (state, now, slow_ms) = (view.state, view.now, view.observation.slow_ms);
        state.scan_locks(&mut self.cursor, count, false, |item| {
            // No hold is older than its key, so only an old key needs a look at its holds.
            let lock = Lock { item, keys: state, now };
            let key_age_ms = item.lease.age_ms(now);
            let holds = if key_age_ms < slow_ms { Vec::new() } else { lock.holds() };
            let held_ms = holds.first().map_or(key_age_ms, |oldest| oldest.item.lease.age_ms(now));
            if held_ms < slow_ms {
                self.next = self.next.min(Millis(now.0.saturating_add(slow_ms - held_ms)));
                return;
            }

            let is_alarming =
                Stuck::of(lock, holds.first(), 0, slow_ms).is_some() && view.verdict(item.db, item.key).is_certain();
            let group = if is_alarming { &mut self.stuck } else { &mut self.others };
            group.offer(held_ms, item.db, item.key);
        })
    }
}

impl ViewMut<'_> {
    /// Scans for slow holds for one slice of time.
    pub(super) fn continue_slow_scan(&mut self, clock: &Clock) {
        let (now, slow_ms) = (self.now, self.observation.slow_ms);
        let mut scan = self.own.slow_scan.take().unwrap_or_else(|| SlowScan::new(now, slow_ms));
        if !scan_slice(clock, |count| scan.step(self.read(), count)) {
            self.own.slow_scan = Some(scan);
            self.own.next_slow_scan = Millis(now.0 + SCAN_PAUSE_MS);
            return;
        }

        // The next scan is due when another hold or wait becomes slow, but scans take a small share of the time.
        let view = self.read();
        let pause_ms = SLOW_SCAN_PAUSE_MS.max(now.since(scan.began) * SLOW_SCAN_PAUSE_FACTOR);
        let for_holds = scan.next.max(Millis(now.0 + pause_ms));
        let for_waits = view.next_slow_wait().map(|at| at.max(Millis(now.0 + SLOW_SCAN_PAUSE_MS)));

        // A hold may have ended while the scan paused.
        let mut ongoing = scan.entries;
        ongoing.retain(|slow| view.lock(slow.db, &slow.key).is_some_and(|lock| lock.lease.age_ms(now) >= slow_ms));
        ongoing.extend(view.slow_waits().iter().map(|(key, owner, attempts)| view.ongoing_wait(key, owner, attempts)));
        self.own.next_slow_scan = for_waits.map_or(for_holds, |at| at.min(for_holds));
        self.own.slow.update(ongoing, now);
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
        self.observation.slow_ms
    }

    fn next_slow_wait(self) -> Option<Millis> {
        let times = self.attempts().iter().map(|(.., it)| Millis(it.first.0.saturating_add(self.slow_ms())));
        times.filter(|at| *at > self.now).min()
    }

    /// The locks of the four groups.
    fn choose_slow_holds(self, scan: &mut SlowScan) -> Vec<LockName> {
        let names = |group: &mut OldestLocks| -> Vec<_> {
            std::mem::replace(group, OldestLocks::new(0)).into_names().collect()
        };
        let (stuck, others) = (names(&mut scan.stuck), names(&mut scan.others));
        let groups = [
            self.old_locks(self.slow_waits().iter().map(|(key, _, attempts)| (attempts.db, *key))),
            self.old_locks(self.attempts().keys()),
            self.old_locks(stuck.iter().map(|(db, key)| (*db, &**key))),
            self.old_locks(others.iter().map(|(db, key)| (*db, &**key))),
        ];

        let locks: IndexSet<_, ahash::RandomState> = groups.iter().flatten().map(|lock| (lock.db, lock.key)).collect();
        locks.into_iter().map(|(db, key)| (db, key.into())).collect()
    }

    /// A fair share of the waits that have lasted for long.
    fn slow_waits(self) -> Vec<Wait<'a>> {
        let is_slow = |it: &Attempts| it.is_measured_wait() && self.now.since(it.first) >= self.slow_ms();
        let mut waits: Vec<_> = self.attempts().iter().filter(|(.., attempts)| is_slow(attempts)).collect();
        waits.sort_unstable_by_key(|(.., attempts)| attempts.first);
        fair_share(waits, |(key, ..)| key)
    }

    /// A fair share of the locks with these keys that have existed for long. Their present holders may be younger.
    fn old_locks<'k>(self, keys: impl Iterator<Item = (usize, &'k [u8])>) -> Vec<HeldLock<'a>> {
        let keys = keys.filter(|(db, key)| !self.is_unconfirmed(*db, key));
        let locks = keys.filter_map(|(db, key)| self.lock(db, key));

        let aged = locks.map(|lock| (lock.lease.age_ms(self.now), lock));
        let mut slow: Vec<_> = aged.filter(|(age_ms, _)| *age_ms >= self.slow_ms()).collect();
        slow.sort_by_key(|(age_ms, _)| -age_ms);
        fair_share(slow.into_iter().map(|(_, lock)| lock).collect(), |lock| lock.key)
    }

    pub(super) fn ongoing_wait(self, key: &[u8], owner: &[u8], attempts: &Attempts) -> SlowEntry {
        // A request that names an owner, and not a value, says itself that it wants a lock.
        let verdict = if attempts.owner_is_value { self.verdict(attempts.db, key) } else { Verdict::Declared };
        SlowEntry {
            kind: SlowKind::Wait,
            db: attempts.db,
            key: key.into(),
            logged_key: logged_key(key, verdict, &self.known.names),
            owner: Owner::waiting(owner, attempts),
            verdict,
            stuck: None,
            began: attempts.first,
            end: None,
            client: self.label(attempts.client),
        }
    }

    /// The oldest hold of a lock, if it is slow; `None` for a counter, which nobody holds. As in the history, a hold
    /// has ended when it was revoked.
    fn ongoing_hold(self, db: usize, key: &[u8]) -> Option<SlowEntry> {
        let lock = self.read(self.lock(db, key)?);
        lock.shown_format().filter(|_| !lock.is_counter())?;
        let holds = lock.holds();
        let oldest = holds.iter().find(|hold| !is_revoked(&hold.owner));
        if oldest.is_none() && !holds.is_empty() {
            return None;
        }
        let (name, item) = oldest.map_or((Vec::new(), lock.item), |it| (shorten_owner(&it.owner), it.item));

        let verdict = self.verdict(db, key);
        (item.lease.age_ms(lock.now) >= self.slow_ms()).then(|| SlowEntry {
            kind: SlowKind::Hold,
            db,
            key: key.into(),
            logged_key: logged_key(key, verdict, &self.known.names),
            owner: Owner { name, source: OwnerSource::of(lock) },
            verdict,
            stuck: self.stuck(lock, oldest),
            began: Millis(lock.now.0 - item.lease.age_ms(lock.now)),
            end: None,
            client: self.client(item),
        })
    }
}
