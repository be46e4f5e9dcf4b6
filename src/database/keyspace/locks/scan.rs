//! Finds locks among the keys: one by name, or all of them in small steps.

use crate::base::time::Millis;
use crate::database::keyspace::{Db, HeldLock, LeaseInfo, Recorder, State};
use crate::lock::format::Keys;
use crate::lock::format::readers::is_hold_key;
use crate::lock::format::recognition::{Declarations, is_shown};
use crate::lock::view::observation::Observation;
use crate::lock::{Certainty, LockNames, StringOrigin};

/// The progress of a scan. A scan begins with the default.
///
/// It visits each lock exactly once that is held during the whole scan, unless SWAPDB runs meanwhile.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LockCursor {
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
    pub(crate) fn lock_count(&self) -> usize {
        self.dbs.iter().map(|db| db.lock_count).sum()
    }

    /// The lock `key`; `None` if the key is missing or is not a lock.
    pub(crate) fn lock(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>> {
        self.stored(db, key).filter(|lock| lock.lease.is_lock())
    }

    pub(crate) fn declarations<'a>(&'a self, names: &'a LockNames) -> Declarations<'a> {
        Declarations { names, watchdog: &self.watchdog }
    }

    /// Whether `key` exists and is a lock.
    pub(crate) fn classify_stored(&self, db: usize, key: &[u8], names: &LockNames) -> Certainty {
        let classify = |item| self.declarations(names).classify_stored(item, self.origin(db, key));
        self.stored(db, key).map_or(Certainty::NoLock, classify)
    }

    /// Visits the locks among the next `count` handles. Returns false when the scan is complete.
    pub(crate) fn scan_locks<'a>(
        &'a self,
        cursor: &mut LockCursor,
        count: usize,
        visit: impl FnMut(HeldLock<'a>),
    ) -> bool {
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
        let is_wanted = |lease: LeaseInfo| lease.is_lock() || with_nx && lease.origin() == StringOrigin::Nx;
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
            .filter(|(.., item)| !item.lease.is_lock() && item.lease.origin() == StringOrigin::Nx);
        locks.chain(others).map(|(db, handle, _)| self.item_as_lock(db, handle))
    }

    /// Checks again which of the next `count` handles have locks. Returns false when the scan is complete. Such a scan
    /// is necessary after `names` have changed, after State was rebuilt, and at least every 24 days: it also calls
    /// `LeaseInfo::limit_age`.
    pub(crate) fn recheck_locks(
        &mut self,
        cursor: &mut LockCursor,
        count: usize,
        names: &LockNames,
        now: Millis,
    ) -> bool {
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
            handles.for_each(|handle| db.recheck_lock(cursor.db, handle, names, observation, now));
            return true;
        }
        false
    }

    /// [`State::recheck_observed_locks`] for one key.
    pub(crate) fn recheck_lock(&mut self, db: usize, key: &[u8], recorder: &Recorder, now: Millis) {
        if let Some(handle) = self.dbs[db].find(self.hash(key), key) {
            self.dbs[db].recheck_lock(db, handle, &recorder.locks.names, recorder.observation.as_deref(), now);
        }
    }
}

impl Db {
    fn recheck_lock(&mut self, db: usize, at: u32, names: &LockNames, observation: Option<&Observation>, now: Millis) {
        if let Some(item) = self.items.get_mut(at).filter(|item| item.lease.has_begun()) {
            item.lease.limit_age(now);
            self.judge_lock(db, at, names, observation);
        }
    }

    /// Decides again whether an item whose hold has begun counts as a lock.
    pub(super) fn judge_lock(&mut self, db: usize, handle: u32, names: &LockNames, observation: Option<&Observation>) {
        let item = self.as_lock(db, handle);
        let is_lock = is_shown(item.key, item.value, item.lease.origin(), names)
            || observation.is_some_and(|it| it.is_used_as_lock(item, names))
            || self.contention.is_promoted(handle)
            || !names.excludes(item.key) && self.was_extended(handle);
        self.set_lock(handle, is_lock);
    }
}
