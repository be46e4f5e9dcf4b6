//! Finds locks among the keys: one by name, or all of them in small steps.

use crate::keyspace::{Db, LeaseInfo, State};
use crate::lock::{self, LockNames};
use crate::time::{Deadline, Millis};
use crate::value::Value;

/// A key that is a lock. Its deadline may have passed.
#[derive(Clone, Copy)]
pub struct HeldLock<'a> {
    /// Its database.
    pub db: usize,
    /// Its key.
    pub key: &'a [u8],
    /// Its value, which contains the owner.
    pub value: &'a Value,
    /// The end of the lease.
    pub deadline: Deadline,
    /// When a client took the lock, and which client.
    pub lease: LeaseInfo,
}

/// The progress of a scan. A scan begins with the default.
///
/// It visits each lock exactly once that is held during the whole scan, unless SWAPDB runs meanwhile.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LockCursor {
    db: usize,
    next_handle: u32,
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
        self.item_as_lock(db, self.dbs[db].find(self.hash(key), key)?)
    }

    fn item_as_lock(&self, db: usize, handle: u32) -> Option<HeldLock<'_>> {
        let item = self.dbs[db].items.get(handle).filter(|item| item.lease.is_lock())?;
        let deadline = self.deadline(db, handle)?;
        Some(HeldLock { db, key: item.key.as_bytes(), value: &item.value, deadline, lease: item.lease })
    }

    /// Visits the locks among the next `count` handles. Returns false when the scan is complete.
    pub fn scan_locks<'a>(
        &'a self,
        cursor: &mut LockCursor,
        count: usize,
        mut visit: impl FnMut(HeldLock<'a>),
    ) -> bool {
        while let Some(db) = self.dbs.get(cursor.db) {
            if db.lock_count == 0 {
                *cursor = LockCursor { db: cursor.db + 1, next_handle: 0 };
            } else if let Some(handles) = cursor.next_handles(db, count) {
                handles.filter_map(|handle| self.item_as_lock(cursor.db, handle)).for_each(&mut visit);
                return true;
            }
        }
        false
    }

    /// Checks again which of the next `count` handles have locks. Returns false when the scan is complete. Such a scan
    /// is necessary after `names` have changed, after State was rebuilt, and at least every 24 days: it also calls
    /// `LeaseInfo::limit_age`.
    pub fn recheck_locks(&mut self, cursor: &mut LockCursor, count: usize, names: &LockNames, now: Millis) -> bool {
        while let Some(db) = self.dbs.get_mut(cursor.db) {
            let Some(handles) = cursor.next_handles(db, count) else { continue };
            for handle in handles {
                let Some(item) = db.items.get_mut(handle).filter(|item| item.has_deadline()) else { continue };
                let is_lock = lock::is_lock(item.key.as_bytes(), &item.value, names);
                db.lock_count = db.lock_count + usize::from(is_lock) - usize::from(item.lease.is_lock());
                item.lease.set_lock(is_lock);
                item.lease.limit_age(now);
            }
            return true;
        }
        false
    }
}
