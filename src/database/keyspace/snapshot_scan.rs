//! A scan over all keys in slices while commands run. It returns each key as it was when the scan began.
//!
//! The scan visits each database in the order of its memory. Before a command changes an item that the scan has not
//! visited, a copy of the item goes to the snapshot, and the scan skips the item later. It also skips items that were
//! created after it began. A database that is emptied is kept until the scan has visited it.
//!
//! While no scan runs, a command checks one pointer of its database and does nothing else.

use super::db::Db;
use super::garbage::Garbage;
use super::snapshot_progress::SnapshotProgress;
use super::state::State;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::Value;
use crate::lock::leases::watchdog::Rules;
use crate::lock::native::sessions::SessionLocks;
use crate::lock::native::tokens::Token;
use crate::lock::{HoldId, StringOrigin};

/// A key as it was when the snapshot began.
#[derive(Debug)]
pub(crate) struct SnapshotItem {
    /// The index that its database had then.
    pub(crate) db: usize,
    /// The key.
    pub(crate) key: Box<[u8]>,
    /// Its value.
    pub(crate) value: Value,
    /// Its deadline; it may have passed.
    pub(crate) deadline: Option<Deadline>,
    /// Its fencing token.
    pub(crate) token: Option<Token>,
}

/// A [`SnapshotItem`] with the origin of its key.
#[derive(Debug)]
pub(crate) struct CapturedItem {
    item: SnapshotItem,
    pub(crate) origin: StringOrigin,
    /// The watchdog may keep the key until then.
    pub(crate) watchdog_limit: Option<Millis>,
}

impl std::ops::Deref for CapturedItem {
    type Target = SnapshotItem;

    fn deref(&self) -> &SnapshotItem {
        &self.item
    }
}

/// One step of the scan ends when the [lengths](Value::len) of the copied values exceed this. A skipped
/// handle counts as one.
const LENGTH_PER_STEP: usize = 16 * 1024;

/// The data of a scan that does not belong to a single database.
#[derive(Default)]
pub(super) struct SnapshotScan {
    /// Copies of items that were about to change before the scan reached them.
    captured: Vec<CapturedItem>,
    /// Emptied databases that the scan has not finished, each with its size.
    flushed_dbs: Vec<(Db, u64)>,
}

/// What keeps the items of a database past their deadlines.
#[derive(Clone, Copy)]
struct Extenders<'a> {
    sessions: &'a SessionLocks,
    watchdog: &'a Rules,
    /// The present index of the database; `None` for an emptied one, whose items belong to no session.
    db: Option<usize>,
}

impl Db {
    fn capture(&mut self, snapshot: &SnapshotProgress, handle: u32, extenders: Extenders<'_>) -> CapturedItem {
        let value = self.items[handle].value.share();
        let item = &self.items[handle];
        let seen =
            |stored| extenders.db.map_or(stored, |db| extenders.sessions.deadline(HoldId::new(db, handle), stored));
        let deadline = item.deadline(snapshot.wall_offset_ms).map(seen);
        let token = self.locks.token(handle);
        CapturedItem {
            item: SnapshotItem { db: snapshot.db, key: item.key.as_bytes().into(), value, deadline, token },
            origin: self.stored_origin(handle),
            watchdog_limit: self.watchdog_limit(handle, extenders.watchdog),
        }
    }

    /// Copies an item that is about to change, if the scan still has to visit it.
    fn capture_before_change(&mut self, handle: u32, extenders: Extenders<'_>) -> Option<CapturedItem> {
        let mut snapshot = self.snapshot.take_if(|it| handle >= it.next && !it.done.contains(handle))?;
        let captured = self.capture(&snapshot, handle, extenders);
        snapshot.done.insert(handle);
        self.snapshot = Some(snapshot);
        Some(captured)
    }

    /// Visits about `count` more keys, fewer if their values are large; false when none are left.
    fn scan_snapshot(&mut self, count: usize, out: &mut Vec<CapturedItem>, extenders: Extenders<'_>) -> bool {
        let Some(mut snapshot) = self.snapshot.take() else { return false };
        let (len_max, mut length) = (out.len().saturating_add(count), 0);
        while snapshot.next < snapshot.done.end() {
            if out.len() >= len_max || length > LENGTH_PER_STEP {
                self.snapshot = Some(snapshot);
                return true;
            }
            let handle = snapshot.next;
            snapshot.next += 1;
            if snapshot.done.contains(handle) || self.items.get(handle).is_none() {
                length += 1;
            } else {
                let item = self.capture(&snapshot, handle, extenders);
                length += item.value.len();
                out.push(item);
            }
        }
        false
    }
}

impl State {
    /// Begins a scan over all keys. A scan that runs ends.
    pub(crate) fn begin_snapshot_scan(&mut self) {
        let wall_offset_ms = self.wall_offset_ms();
        for (index, db) in self.dbs.iter_mut().enumerate() {
            db.snapshot = (!db.is_empty()).then(|| SnapshotProgress::begin(index, &db.items, wall_offset_ms));
        }
        self.snapshot_scan = Some(Box::default());
    }

    /// [`State::capture_next`] without the origins of the keys.
    #[cfg(test)]
    pub(crate) fn scan_snapshot(
        &mut self,
        count: usize,
        out: &mut Vec<SnapshotItem>,
        garbage: &mut Vec<Garbage>,
    ) -> bool {
        let mut captured = Vec::new();
        let has_more = self.capture_next(count, &mut captured, garbage);
        out.extend(captured.into_iter().map(|captured| captured.item));
        has_more
    }

    /// Visits about `count` more keys, fewer if their values are large, and adds those of the snapshot to `out`, in no
    /// order. False when the scan is complete. Emptied databases that it has finished go to `garbage`.
    pub(crate) fn capture_next(
        &mut self,
        count: usize,
        out: &mut Vec<CapturedItem>,
        garbage: &mut Vec<Garbage>,
    ) -> bool {
        let Some(scan) = &mut self.snapshot_scan else { return false };
        let extenders = Extenders { sessions: self.locks.sessions(), watchdog: self.locks.watchdog(), db: None };
        out.append(&mut scan.captured);
        if let Some((mut db, bytes)) = scan.flushed_dbs.pop() {
            if db.scan_snapshot(count, out, extenders) {
                scan.flushed_dbs.push((db, bytes));
            } else {
                garbage.push(Garbage::Db(Box::new(db)));
            }
            return true;
        }
        match self.dbs.iter_mut().enumerate().find(|(_, db)| db.snapshot.is_some()) {
            Some((index, db)) => drop(db.scan_snapshot(count, out, Extenders { db: Some(index), ..extenders })),
            None => self.snapshot_scan = None,
        }
        self.snapshot_scan.is_some()
    }

    /// Ends the scan before it is complete.
    pub(crate) fn end_snapshot_scan(&mut self, garbage: &mut Vec<Garbage>) {
        self.dbs.iter_mut().for_each(|db| db.snapshot = None);
        let flushed_dbs = self.snapshot_scan.take().map(|scan| scan.flushed_dbs).unwrap_or_default();
        garbage.extend(flushed_dbs.into_iter().map(|(db, _)| Garbage::Db(Box::new(db))));
    }

    /// The size of the emptied databases that the scan keeps, or more.
    pub(crate) fn flushed_bytes(&self) -> u64 {
        self.snapshot_scan.iter().flat_map(|scan| &scan.flushed_dbs).map(|(_, bytes)| bytes).sum()
    }

    /// Copies an item of database `db` that is about to change, if a scan still has to visit it.
    #[cold]
    pub(super) fn capture_before_change(&mut self, db: usize, handle: u32) {
        let extenders = Extenders { sessions: self.locks.sessions(), watchdog: self.locks.watchdog(), db: Some(db) };
        if let (Some(captured), Some(scan)) =
            (self.dbs[db].capture_before_change(handle, extenders), &mut self.snapshot_scan)
        {
            scan.captured.push(captured);
        }
    }

    /// Keeps a database that was emptied if the scan has not finished it; gives it back otherwise.
    pub(super) fn keep_for_snapshot(&mut self, db: Db) -> Option<Db> {
        let Some(scan) = self.snapshot_scan.as_mut().filter(|_| db.snapshot.is_some()) else { return Some(db) };
        let bytes = db.estimate_bytes();
        scan.flushed_dbs.push((db, bytes));
        None
    }
}
