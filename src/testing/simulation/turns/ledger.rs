//! [`Ledger`]: what the callers of a [crowd](super::crowd) have got, and the bounds that they must never notice.

use crate::base::limits::{TURN_MS, TURN_ROUNDS_MAX};
use std::collections::BTreeMap;

/// The database and the number of a lock.
pub(super) type LockId = (usize, usize);

/// For the way of a release, of a message and of an attempt.
const TRAVEL_US: i64 = 3000;

pub(super) struct Call {
    pub(super) app: usize,
    pub(super) is_reader: bool,
    pub(super) began_us: i64,
    pub(super) ended_us: i64,
    pub(super) is_granted: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Those that were not interrupted, in the order of their ends.
    pub(super) calls: Vec<Call>,
    pub(super) scripts: usize,
    /// The holds that the request of an interrupted thread has taken.
    pub(super) orphans: usize,
    /// The attempts that have won after a noticeable delay, during which an interrupt would have made them orphans.
    pub(super) late_grants: usize,
    /// The time for which all requests together have waited for a connection.
    pub(super) pool_wait_us: i64,
    /// Whether the timing of the servers is exact enough to check the bounds.
    pub(super) checks_bounds: bool,
    locks: BTreeMap<LockId, Lock>,
}

#[derive(Default)]
struct Lock {
    readers: usize,
    has_writer: bool,
    /// When it was released, unless it was taken since.
    freed_us: Option<i64>,
    last_grant_us: i64,
    /// When each process that subscribes has last got a message, or subscribed.
    heard_us: BTreeMap<usize, i64>,
    /// For each process, the releases since its last message during which it has subscribed.
    passed: BTreeMap<usize, u64>,
}

/// Events, at the time at which the clients see them.
impl Ledger {
    pub(super) fn heard(&mut self, lock: LockId, app: usize, now_us: i64) {
        self.locks.entry(lock).or_default().heard_us.insert(app, now_us);
    }

    pub(super) fn woken(&mut self, lock: LockId, app: usize) {
        self.locks.entry(lock).or_default().passed.remove(&app);
    }

    pub(super) fn unsubscribed(&mut self, lock: LockId, app: usize) {
        self.locks.entry(lock).or_default().heard_us.remove(&app);
    }

    /// The server has granted the lock, whether or not a thread still wants it.
    pub(super) fn granted(&mut self, lock: LockId, sent_us: i64, now_us: i64) {
        self.late_grants += usize::from(now_us - sent_us > TRAVEL_US);
        let lock = self.locks.entry(lock).or_default();
        (lock.freed_us, lock.last_grant_us) = (None, now_us);
    }

    pub(super) fn work_began(&mut self, lock: LockId, is_reader: bool) {
        let lock = self.locks.entry(lock).or_default();
        assert!(!lock.has_writer && (is_reader || lock.readers == 0), "two threads hold the lock");
        (lock.readers, lock.has_writer) = (lock.readers + usize::from(is_reader), !is_reader);
    }

    pub(super) fn work_ended(&mut self, lock: LockId, is_reader: bool) {
        let lock = self.locks.entry(lock).or_default();
        (lock.readers, lock.has_writer) = (lock.readers - usize::from(is_reader), false);
    }

    /// A release has left the lock free. There are `apps` processes, each of which may be overdue at the same time.
    pub(super) fn freed(&mut self, lock: LockId, apps: usize, now_us: i64) {
        let lock = self.locks.entry(lock).or_default();
        // The reply to the next holder can arrive first.
        lock.freed_us = (now_us > lock.last_grant_us + 500).then_some(now_us);

        let releases_max = (TURN_ROUNDS_MAX + 1) * apps as u64 + 1;
        for app in lock.heard_us.keys() {
            let passed = lock.passed.entry(*app).or_default();
            *passed += 1;
            let is_passed_over = *passed > releases_max;
            assert!(!is_passed_over || !self.checks_bounds, "process {app} has waited for {releases_max} turns");
        }
    }

    /// `attempts` are those of one process that have no reply yet, each with its key and the time at which it was sent.
    pub(super) fn assert_pool_is_shared(&self, attempts: impl Iterator<Item = (usize, i64)>, pool: usize, now_us: i64) {
        let delayed = attempts.filter(|(_, sent_us)| self.checks_bounds && now_us - sent_us > TRAVEL_US);
        let keys: Vec<_> = delayed.map(|(key, _)| key).collect();
        let is_one_lock = keys.iter().all(|key| *key == keys[0]);
        assert!(is_one_lock || keys.len() <= pool / 2, "{} of {pool} connections wait for turns", keys.len());
    }

    pub(super) fn assert_announced(&self, now_us: i64) {
        for lock in self.locks.values().filter(|_| self.checks_bounds) {
            let Some(freed_us) = lock.freed_us.filter(|at_us| now_us > at_us + TURN_MS * 1000 + TRAVEL_US) else {
                continue;
            };
            for (app, heard_us) in &lock.heard_us {
                assert!(*heard_us > freed_us - TRAVEL_US, "process {app} has not heard of a free lock");
            }
        }
    }
}

/// Results.
impl Ledger {
    pub(super) fn grants(&self, app: usize) -> usize {
        self.calls.iter().filter(|call| call.app == app && call.is_granted).count()
    }
}
