//! Moves keys and values, so that the memory around them becomes free. No client can notice a move, and the journal
//! does not record it.
//!
//! The allocator keeps blocks of one size together in a page, and the slab keeps items together in a chunk. When most
//! entries of a cache are evicted, the few that are still in use keep all those pages and chunks from being freed.
//!
//! An item moves to the lowest vacant cell. A value gets a new allocation, which fills a hole in another page. That
//! frees a page only if all its blocks leave before new ones arrive. So each *pass* over the keys empties only one
//! region of the address space in [`PASSES`].

use super::State;
use super::db::{Db, Item, top};
use crate::base::allocator::LARGE_BLOCK_BYTES;
use crate::data_types::value::{Scalar, Value};
use crate::lock::belongs_to_lock;

/// The passes in which each block moves once.
const PASSES: usize = 8;
/// The size of a region, which has several of the largest pages.
const REGION_BYTES: usize = 2 << 20;
/// A look at a cell takes about as long as a copy of so many bytes.
const VISIT_BYTES: usize = 8;

/// The position of a defragmentation.
#[derive(Debug, Default)]
pub(crate) struct DefragmentationScan {
    pass: usize,
    db: usize,
    next_handle: u32,
}

/// Where a value lies. The blocks of a collection move together, so the longest of its first elements stands for all.
fn address_of(value: &Value) -> usize {
    fn longest<'a>(elements: impl Iterator<Item = Scalar<'a>>) -> Option<&'a [u8]> {
        let texts = elements.take(8).filter_map(|it| if let Scalar::Bytes(text) = it { Some(text) } else { None });
        texts.max_by_key(|text| text.len())
    }
    let text = match value {
        Value::String(string) => longest([string.scalar()].into_iter()),
        Value::List(list) => longest(list.iter()),
        Value::Hash(hash) => longest(hash.iter().flat_map(|(field, value)| [Scalar::Bytes(field), value])),
        Value::Set(set) => longest(set.iter()),
        Value::SortedSet(set) => longest(set.iter().map(|(member, _)| Scalar::Bytes(member))),
        Value::Stream(_) => None,
    };
    text.map_or(0, |text| text.as_ptr().addr())
}

impl State {
    /// Continues a defragmentation for about as long as a copy of `work_bytes` takes. Returns false at its end.
    pub(crate) fn defragment(&mut self, scan: &mut DefragmentationScan, mut work_bytes: usize) -> bool {
        self.settle_growth();
        while work_bytes > 0 && scan.pass < PASSES {
            let handle = scan.next_handle;
            let mut done_bytes = VISIT_BYTES;
            if handle as usize >= self.dbs[scan.db].items.extent() {
                scan.next_handle = 0;
                scan.db = (scan.db + 1) % self.databases();
                scan.pass += usize::from(scan.db == 0);
            } else {
                scan.next_handle += 1;
                done_bytes += self.defragment_item(scan, handle);
            }
            work_bytes = work_bytes.saturating_sub(done_bytes);
        }
        scan.pass < PASSES
    }

    /// Returns the bytes that it has copied.
    fn defragment_item(&mut self, scan: &DefragmentationScan, handle: u32) -> usize {
        let database = &mut self.dbs[scan.db];
        let Some(item) = database.items.get_mut(handle) else { return 0 };
        let is_due = |address: usize| address / REGION_BYTES % PASSES == scan.pass;
        let mut copied_bytes = 0;

        if is_due(item.key.as_bytes().as_ptr().addr()) {
            item.key.reallocate();
            copied_bytes += item.key.heap_bytes();
        }

        if is_due(address_of(&item.value)) && item.value.data_bytes() <= LARGE_BLOCK_BYTES {
            item.value = item.value.deep_copy();
            copied_bytes += item.value.data_bytes();
        }

        if database.items.can_move_down(handle) && database.is_movable(handle) {
            let hash = self.hash(self.dbs[scan.db].items[handle].key.as_bytes());
            self.dbs[scan.db].move_item(hash, handle);
        }
        copied_bytes
    }
}

impl Db {
    /// Whether only the index and a timer refer to an item by its handle. Other references exist for all that may be a
    /// lock, for the deadlines of fields, and during a snapshot.
    fn is_movable(&self, handle: u32) -> bool {
        let item = &self.items[handle];
        let may_be_lock = item.lease.is_lock()
            || item.lease.is_candidate()
            || self.locks.refers_to(handle, &item.value)
            || belongs_to_lock(item.key.as_bytes());
        !may_be_lock && !item.value.has_field_deadlines() && self.snapshot.is_none()
    }

    /// Moves an item to the lowest vacant cell.
    fn move_item(&mut self, hash: u64, handle: u32) {
        self.locks.forget_hold(handle);
        let deadline = self.deadline(handle);
        // The hold of a key with a deadline continues, although its timer is removed for a moment.
        let lease = std::mem::take(&mut self.items[handle].lease);
        let item = Item { lease, ..self.remove(hash, handle) };
        let handle = self.items.insert(item);
        self.table.insert(top(hash), handle);
        if let Some(deadline) = deadline {
            // The engine's timer is set for this deadline already.
            self.set_deadline(handle, deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::Stage;

    #[test]
    fn keys_keep_their_values_and_deadlines_and_locks_their_holders() {
        let mut stage = Stage::new();
        let fill = "for n = 1, 60000 do redis.call('set', n, 1) end";
        let empty = "for n = 1, 60000 do redis.call('del', n) end";
        let value = "x".repeat(500);
        for request in [
            &format!("EVAL \"{fill}\" 0"),
            &format!("SET a-key-that-is-not-stored-inline {value} PX 5000"),
            &format!("HSET hash field {value}"),
            "SET short-lived 1 PX 1000",
            "LOCK job me PX 5000",
            &format!("EVAL \"{empty}\" 0"),
        ] {
            assert!(!stage.ask(request).starts_with('-'), "{request}");
        }

        let state = stage.engine.state_mut();
        assert!(!state.defragment(&mut DefragmentationScan::default(), usize::MAX));
        let moved = state.dbs[0].items.iter().filter(|(handle, _)| *handle < 3).count();
        assert_eq!((moved, state.key_count()), (3, 4));

        stage.advance(1001);
        assert_eq!(stage.engine.state().key_count(), 3);
        assert_eq!(stage.ask("PTTL a-key-that-is-not-stored-inline"), ":3999");
        assert_eq!(
            [stage.ask("GET a-key-that-is-not-stored-inline"), stage.ask("HGET hash field")],
            [(); 2].map(|()| format!("\"{value}\""))
        );
        assert_eq!(stage.ask("UNLOCK job me"), ":1");
    }
}
