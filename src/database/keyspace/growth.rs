//! [`Growth`]: by how much the keys and values have grown.
//!
//! The allocator counts data together with everything else: the copies that a snapshot keeps, buffers, and values that
//! are about to be freed. With this count, the quota can tell them apart. It runs only while the quota needs it.
//!
//! A command announces each item before it changes it. The change of its size is added when the next one is announced.

use super::db::Item;
use super::state::State;

/// The count, since [`State::count_growth`] has begun it.
#[derive(Default)]
pub(super) struct Growth {
    /// Without the change of the open item.
    settled_bytes: i64,
    open: Option<OpenItem>,
    largest_bytes: usize,
}

/// The item that was announced last.
#[derive(Clone, Copy)]
struct OpenItem {
    db: usize,
    handle: u32,
    before_bytes: usize,
}

impl State {
    /// Begins the count at 0, or ends it.
    pub(crate) fn count_growth(&mut self, is_on: bool) {
        self.growth = is_on.then(Growth::default);
    }

    /// What commands have added, minus what they have removed; `None` while nothing is counted. The removal of a whole
    /// database does not count, because its size is not known.
    pub(crate) fn grown_bytes(&self) -> Option<i64> {
        let Growth { settled_bytes, open, .. } = self.growth.as_ref()?;
        let change = |open: OpenItem| self.cell_bytes(open.db, open.handle) as i64 - open.before_bytes as i64;
        Some(settled_bytes + open.map_or(0, change))
    }

    /// The size that the largest of the changed items had before its change.
    pub(crate) fn largest_change_bytes(&self) -> u64 {
        self.growth.as_ref().map_or(0, |growth| growth.largest_bytes as u64)
    }

    /// Announces an item that is about to change or to be removed, or one that `is_new`.
    #[inline(always)]
    pub(super) fn announce_change(&mut self, db: usize, handle: u32, is_new: bool) {
        if let Some(Growth { open, .. }) = &self.growth
            && open.is_none_or(|open| (open.db, open.handle) != (db, handle))
        {
            self.open_item(db, handle, is_new);
        }
    }

    #[inline(never)]
    fn open_item(&mut self, db: usize, handle: u32, is_new: bool) {
        let before_bytes = if is_new { 0 } else { self.cell_bytes(db, handle) };
        self.settle_growth();
        if let Some(growth) = &mut self.growth {
            growth.open = Some(OpenItem { db, handle, before_bytes });
            growth.largest_bytes = growth.largest_bytes.max(before_bytes);
        }
    }

    /// Must be called before items get another database or handle.
    pub(super) fn settle_growth(&mut self) {
        if let (Some(bytes), Some(growth)) = (self.grown_bytes(), &mut self.growth) {
            growth.settled_bytes = bytes;
            growth.open = None;
        }
    }

    /// The size of all items, whose change [`State::grown_bytes`] is.
    #[cfg(test)]
    pub(crate) fn sum_of_item_bytes(&self) -> usize {
        self.dbs.iter().flat_map(|db| db.items.iter()).map(|(_, item)| item.bytes()).sum()
    }

    fn cell_bytes(&self, db: usize, handle: u32) -> usize {
        self.dbs[db].items.get(handle).map_or(0, Item::bytes)
    }
}
