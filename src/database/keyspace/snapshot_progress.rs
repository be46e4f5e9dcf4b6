//! The progress of a snapshot scan in one database.

use super::slab::Slab;

/// The position of the scan, and the items that it must not visit again.
pub(super) struct SnapshotProgress {
    /// The index of the database when the snapshot began.
    pub(super) db: usize,
    /// Items with a smaller handle have been visited.
    pub(super) next: u32,
    pub(super) done: HandleSet,
    /// Wall time minus server time when the snapshot began.
    pub(super) wall_offset_ms: i64,
}

/// A set of the handles that were in use when the snapshot began. Later handles always count as members: their items
/// are not part of the snapshot.
pub(super) struct HandleSet(Vec<u64>);

impl HandleSet {
    /// All handles from this one on are members.
    pub(super) fn end(&self) -> u32 {
        (self.0.len() * 64) as u32
    }

    pub(super) fn contains(&self, handle: u32) -> bool {
        self.0.get(handle as usize / 64).is_none_or(|word| word >> (handle % 64) & 1 != 0)
    }

    pub(super) fn insert(&mut self, handle: u32) {
        if let Some(word) = self.0.get_mut(handle as usize / 64) {
            *word |= 1 << (handle % 64);
        }
    }
}

impl SnapshotProgress {
    pub(super) fn begin<T>(db: usize, items: &Slab<T>, wall_offset_ms: i64) -> Box<Self> {
        Box::new(Self { db, next: 0, done: HandleSet(vec![0; items.extent().div_ceil(64)]), wall_offset_ms })
    }

    /// Excludes an item that was created after the snapshot began.
    pub(super) fn skip(&mut self, handle: u32) {
        self.done.insert(handle);
    }
}
