//! [`Growth`]: by how much the keys and values have grown.
//!
//! The allocator counts data together with everything else: the copies that a snapshot keeps, buffers, and values that
//! are about to be freed. With this count, the quota can tell them apart. It runs only while the quota needs it.
//!
//! A command announces each item before it changes it. The change of its size is added when the next one is announced.

use super::db::{Db, Item};

/// What commands have added, minus what they have removed. The removal of a whole database does not count, because its
/// size is not known.
#[derive(Default)]
pub(super) struct Growth {
    /// Without the change of the open item.
    settled_bytes: i64,
    open: Option<OpenItem>,
    /// The size that the largest of the announced items had.
    pub(super) largest_bytes: usize,
}

/// The item that was announced last.
#[derive(Clone, Copy)]
struct OpenItem {
    db: usize,
    handle: u32,
    before_bytes: usize,
}

impl Growth {
    pub(super) fn bytes(&self, dbs: &[Db]) -> i64 {
        let change = |open: OpenItem| cell_bytes(&dbs[open.db], open.handle) as i64 - open.before_bytes as i64;
        self.settled_bytes + self.open.map_or(0, change)
    }

    /// Announces an item that is about to change or to be removed, or one that `is_new`.
    #[inline(never)]
    pub(super) fn announce(&mut self, dbs: &[Db], db: usize, handle: u32, is_new: bool) {
        // A new item in the cell of the open one continues its count.
        if self.open.is_some_and(|open| (open.db, open.handle) == (db, handle)) {
            return;
        }
        self.settle(dbs);

        let before_bytes = if is_new { 0 } else { cell_bytes(&dbs[db], handle) };
        self.open = Some(OpenItem { db, handle, before_bytes });
        self.largest_bytes = self.largest_bytes.max(before_bytes);
    }

    /// Must be called before items get another database or handle.
    pub(super) fn settle(&mut self, dbs: &[Db]) {
        self.settled_bytes = self.bytes(dbs);
        self.open = None;
    }
}

fn cell_bytes(db: &Db, handle: u32) -> usize {
    db.items.get(handle).map_or(0, Item::bytes)
}
