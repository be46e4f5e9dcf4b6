//! Finds locks among the keys: one by name, or all of them in small steps.

use crate::base::limits::{NAMED_LOCK_ELEMENTS_MAX, TOKEN_BYTES_MAX};
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::Value;
use crate::database::keyspace::{Db, LeaseInfo, Recorder, State};
use crate::lock::shared::is_hold_key;
use crate::lock::view::lease_info::NEVER;
use crate::lock::view::observation::Observation;
use crate::lock::view::shown::ShownHolders;
use crate::lock::view::stuck::Stuck;
use crate::lock::{self, Certainty, LockNames, Origin, Shape};

/// A key that is a lock. Its deadline may have passed.
#[derive(Clone, Copy)]
pub struct HeldLock<'a> {
    /// Its database.
    pub db: usize,
    /// Its key.
    pub key: &'a [u8],
    /// Its value, which contains the owner.
    pub value: &'a Value,
    /// The end of the lease. The greatest possible time if the lock never expires.
    pub deadline: Deadline,
    /// When a client took the lock, and which client.
    pub lease: LeaseInfo,
}

impl HeldLock<'_> {
    /// The time until the lease ends; `None` if the lock never expires.
    pub(crate) fn left_ms(&self, now: Millis) -> Option<i64> {
        (self.deadline != NEVER).then(|| self.deadline.at.since(now).max(0))
    }

    /// `None` if the key is data. A hash in the format of a lock has holders even without a deadline.
    pub(crate) fn holders(&self) -> Option<ShownHolders> {
        let has_format = || matches!(self.value, Value::Hash(hash) if lock::kind_of(hash).is_some());
        (self.lease.is_lock() || self.lease.is_candidate() || has_format())
            .then(|| ShownHolders::of(self.value, self.lease.origin()))?
    }

    /// Why the lock may be stuck, if so many owners wait for it.
    pub(crate) fn stuck(&self, state: &State, waiters: usize, slow_ms: i64, now: Millis) -> Option<Stuck> {
        let has_refused = || state.has_refused_past_lease(self.db, self.key);
        Stuck::of(self.value, self.lease.age_ms(now), self.deadline != NEVER, waiters, slow_ms, has_refused)
    }

    /// Whether `SET .. NX` or SETNX created the key.
    pub(crate) fn is_nx(&self) -> bool {
        self.lease.origin() == Origin::Nx
    }
}

/// The progress of a scan. A scan begins with the default.
///
/// It visits each lock exactly once that is held during the whole scan, unless SWAPDB runs meanwhile.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LockCursor {
    pub(crate) db: usize,
    pub(crate) next_handle: u32,
}

impl LockCursor {
    /// The next `count` handles of `db`, some of which have an item. At the end of the database, moves the cursor to
    /// the next database and returns `None`.
    fn next_handles(&mut self, db: &Db, count: usize) -> Option<std::ops::Range<u32>> {
        let (first, end) = (self.next_handle, db.items.extent() as u32);
        if first >= end {
            *self = Self { db: self.db + 1, next_handle: 0 };
            return None;
        }
        self.next_handle = first.saturating_add(count as u32).min(end);
        Some(first..self.next_handle)
    }
}

impl State {
    /// The number of locks in all databases. Includes expired locks that are not deleted yet.
    pub fn lock_count(&self) -> usize {
        self.dbs.iter().map(|db| db.lock_count).sum()
    }

    /// The lock `key`; `None` if the key is missing or is not a lock.
    pub fn lock(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>> {
        self.key_as_lock(db, key).filter(|lock| lock.lease.is_lock())
    }

    /// [`LockNames::classify`], for which the patterns of `lock-watchdog` are names of locks, too.
    pub(crate) fn classify(&self, key: &[u8], shape: Shape, names: &LockNames) -> Certainty {
        let is_watched = shape != Shape::Data && self.watchdog.find(key).is_some();
        if is_watched { Certainty::Certain } else { names.classify(key, shape) }
    }

    /// Whether `key` exists and is a lock.
    pub(crate) fn classify_stored(&self, db: usize, key: &[u8], names: &LockNames) -> Certainty {
        let Some(item) = self.key_as_lock(db, key) else { return Certainty::NoLock };
        let has_deadline = item.deadline != NEVER;
        let shape = match item.value {
            Value::String(owner) if owner.len() > TOKEN_BYTES_MAX => Shape::Data,
            Value::String(_) if item.is_nx() => Shape::Acquisition,
            _ if !has_deadline => Shape::Data,
            Value::String(_) if self.origin(db, key) == Origin::Script => Shape::Acquisition,
            Value::String(_) => Shape::Token,
            Value::Hash(hash) if lock::kind_of(hash).is_some() => Shape::Lock,
            collection if collection.len() <= NAMED_LOCK_ELEMENTS_MAX => Shape::Small,
            _ => Shape::Data,
        };
        self.classify(key, shape, names)
    }

    /// Any key, as if it were a lock; `None` if it is missing.
    pub(crate) fn key_as_lock(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>> {
        Some(self.item_as_lock(db, self.dbs[db].find(self.hash(key), key)?))
    }

    fn item_as_lock(&self, db: usize, handle: u32) -> HeldLock<'_> {
        let (item, deadline) = (&self.dbs[db].items[handle], self.deadline(db, handle).unwrap_or(NEVER));
        HeldLock { db, key: item.key.as_bytes(), value: &item.value, deadline, lease: item.lease }
    }

    /// Visits the locks among the next `count` handles. Returns false when the scan is complete.
    pub fn scan_locks<'a>(&'a self, cursor: &mut LockCursor, count: usize, visit: impl FnMut(HeldLock<'a>)) -> bool {
        self.scan_holds(cursor, count, false, visit)
    }

    /// [`State::scan_locks`], which also visits all strings that `SET .. NX` created if `with_nx`.
    pub(crate) fn scan_holds<'a>(
        &'a self,
        cursor: &mut LockCursor,
        count: usize,
        with_nx: bool,
        mut visit: impl FnMut(HeldLock<'a>),
    ) -> bool {
        let is_wanted = |lease: LeaseInfo| lease.is_lock() || with_nx && lease.origin() == Origin::Nx;
        while let Some(db) = self.dbs.get(cursor.db) {
            if db.lock_count == 0 && !with_nx {
                *cursor = LockCursor { db: cursor.db + 1, next_handle: 0 };
            } else if let Some(handles) = cursor.next_handles(db, count) {
                let wanted = handles.filter(|handle| db.items.get(*handle).is_some_and(|item| is_wanted(item.lease)));
                wanted.for_each(|handle| visit(self.item_as_lock(cursor.db, handle)));
                return true;
            }
        }
        false
    }

    /// Among the first `count` keys of the databases that have locks: the locks and their hold keys, and then the other
    /// strings that `SET .. NX` created.
    pub(crate) fn holds_among_first(&self, count: usize) -> impl Iterator<Item = HeldLock<'_>> {
        let items = move |has_any: fn(&Db) -> bool| {
            let dbs = self.dbs.iter().enumerate().filter(move |(_, db)| has_any(db));
            dbs.flat_map(|(index, db)| db.items.iter().map(move |(handle, item)| (index, handle, item))).take(count)
        };
        let locks = items(|db| db.lock_count > 0)
            .filter(|(.., item)| item.lease.is_lock() || item.lease.has_begun() && is_hold_key(item.key.as_bytes()));
        let others = items(|db| db.unlisted_nx_count > 0)
            .filter(|(.., item)| !item.lease.is_lock() && item.lease.origin() == Origin::Nx);
        locks.chain(others).map(|(db, handle, _)| self.item_as_lock(db, handle))
    }

    /// Checks again which of the next `count` handles have locks. Returns false when the scan is complete. Such a scan
    /// is necessary after `names` have changed, after State was rebuilt, and at least every 24 days: it also calls
    /// `LeaseInfo::limit_age`.
    pub fn recheck_locks(&mut self, cursor: &mut LockCursor, count: usize, names: &LockNames, now: Millis) -> bool {
        self.recheck_next(cursor, count, names, None, now)
    }

    /// [`State::recheck_locks`], which also knows the names that clients use as locks.
    pub(crate) fn recheck_observed_locks(
        &mut self,
        cursor: &mut LockCursor,
        count: usize,
        recorder: &Recorder,
        now: Millis,
    ) -> bool {
        match recorder.observation.as_deref() {
            None => self.recheck_locks(cursor, count, &recorder.locks.names, now),
            observation => self.recheck_next(cursor, count, &recorder.locks.names, observation, now),
        }
    }

    fn recheck_next(
        &mut self,
        cursor: &mut LockCursor,
        count: usize,
        names: &LockNames,
        observation: Option<&Observation>,
        now: Millis,
    ) -> bool {
        while let Some(db) = self.dbs.get_mut(cursor.db) {
            let Some(handles) = cursor.next_handles(db, count) else { continue };
            handles.for_each(|handle| db.recheck_lock(handle, names, observation, now));
            return true;
        }
        false
    }

    /// [`State::recheck_observed_locks`] for one key.
    pub(crate) fn recheck_lock(&mut self, db: usize, key: &[u8], recorder: &Recorder, now: Millis) {
        if let Some(handle) = self.dbs[db].find(self.hash(key), key) {
            self.dbs[db].recheck_lock(handle, &recorder.locks.names, recorder.observation.as_deref(), now);
        }
    }
}

impl Db {
    fn recheck_lock(&mut self, handle: u32, names: &LockNames, observation: Option<&Observation>, now: Millis) {
        let Some(item) = self.items.get_mut(handle).filter(|item| item.lease.has_begun()) else { return };
        item.lease.limit_age(now);
        let is_lock = item.is_known_lock(names, observation)
            || self.contention.is_promoted(handle)
            || !names.excludes(self.items[handle].key.as_bytes()) && self.was_extended(handle);
        self.set_lock(handle, is_lock);
    }
}
