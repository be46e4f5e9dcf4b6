//! Finds locks among the keys: one by name, or all of them in small steps.

use super::lifecycle::NewKey;
use crate::base::limits::NAMED_LOCK_ELEMENTS_MAX;
use crate::base::time::Millis;
use crate::data_types::value::{List, Value};
use crate::database::keyspace::{Db, HeldLock, LeaseInfo, Recorder, State};
use crate::lock::StringOrigin;
use crate::lock::format::Keys;
use crate::lock::format::hold_key::is_hold_key;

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
        self.dbs.iter().map(|db| db.locks.lock_count).sum()
    }

    /// The lock `key`; `None` if the key is missing or is not a lock.
    pub(crate) fn lock(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>> {
        self.stored(db, key).filter(|lock| lock.lease.is_lock())
    }

    /// Visits the locks among the next `count` handles, and `with_nx` all strings that `SET .. NX` created. Returns
    /// false when the scan is complete.
    pub(crate) fn scan_locks<'a>(
        &'a self,
        cursor: &mut LockCursor,
        count: usize,
        with_nx: bool,
        mut visit: impl FnMut(HeldLock<'a>),
    ) -> bool {
        let is_wanted = |lease: LeaseInfo| lease.is_lock() || with_nx && lease.origin() == StringOrigin::Nx;
        while let Some(db) = self.dbs.get(cursor.db) {
            if db.locks.lock_count == 0 && !with_nx {
                *cursor = LockCursor { db: cursor.db + 1, next_handle: 0 };
            } else if let Some(handles) = cursor.next_handles(db, count) {
                for handle in handles.filter(|handle| db.items.get(*handle).is_some_and(|item| is_wanted(item.lease))) {
                    let lock = self.item_as_lock(cursor.db, handle);
                    visit(lock);

                    // Each of many holders takes as long as a key, so the caller must get to read its clock.
                    if !matches!(lock.value, Value::String(_)) && lock.value.len() > NAMED_LOCK_ELEMENTS_MAX {
                        cursor.next_handle = handle + 1;
                        break;
                    }
                }
                return true;
            }
        }
        false
    }

    /// Visits the lists among the handles that [`State::recheck_locks`] checks next.
    pub(crate) fn peek_lists(&self, mut cursor: LockCursor, count: usize, mut visit: impl FnMut(&[u8], &List)) {
        while let Some(db) = self.dbs.get(cursor.db) {
            let Some(handles) = cursor.next_handles(db, count) else { continue };
            for item in handles.filter_map(|handle| db.items.get(handle)) {
                if let Value::List(list) = &item.value {
                    visit(item.key.as_bytes(), list);
                }
            }
            return;
        }
    }

    /// Among the first `count` keys of the databases that have locks: the locks and their hold keys, and then the other
    /// strings that `SET .. NX` created.
    pub(crate) fn holds_among_first(&self, count: usize) -> impl Iterator<Item = HeldLock<'_>> {
        let items = move |has_any: fn(&Db) -> bool| {
            let dbs = self.dbs.iter().enumerate().filter(move |(_, db)| has_any(db));
            dbs.flat_map(|(index, db)| db.items.iter().map(move |(handle, item)| (index, handle, item))).take(count)
        };
        let locks = items(|db| db.locks.lock_count > 0)
            .filter(|(.., item)| item.lease.is_lock() || item.lease.has_begun() && is_hold_key(item.key.as_bytes()));
        let others = items(|db| db.locks.unlisted_nx_count > 0)
            .filter(|(.., item)| !item.lease.is_lock() && item.lease.origin() == StringOrigin::Nx);
        locks.chain(others).map(|(db, handle, _)| self.item_as_lock(db, handle))
    }

    /// Checks again which of the next `count` handles have locks. Returns false when the scan is complete. Such a scan
    /// is necessary after `lock-names` has changed, after State was rebuilt, and at least every 24 days: it also calls
    /// `LeaseInfo::limit_age`.
    pub(crate) fn recheck_locks(
        &mut self,
        cursor: &mut LockCursor,
        count: usize,
        recorder: &Recorder,
        now: Millis,
    ) -> bool {
        while let Some(db) = self.dbs.get(cursor.db) {
            let Some(handles) = cursor.next_handles(db, count) else { continue };
            handles.for_each(|handle| self.recheck_item(cursor.db, handle, recorder, now));
            return true;
        }
        false
    }

    /// [`State::recheck_locks`] for one key.
    pub(crate) fn recheck_lock(&mut self, db: usize, key: &[u8], recorder: &Recorder, now: Millis) {
        if let Some(handle) = self.handle_of(db, key) {
            self.recheck_item(db, handle, recorder, now);
        }
    }

    fn recheck_item(&mut self, db: usize, handle: u32, recorder: &Recorder, now: Millis) {
        let Some(item) = self.dbs[db].items.get_mut(handle) else { return };
        if item.lease.has_begun() {
            item.lease.limit_age(now);
            let is_lock = self.is_listed(db, handle, &recorder.locks.known, now);
            self.dbs[db].set_lock(handle, is_lock);
        } else {
            self.adopt_if_lock(db, NewKey { handle, client: 0, at: now }, &recorder.locks.known.names);
        }
    }
}
