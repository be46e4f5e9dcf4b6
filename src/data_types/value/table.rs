//! The hash table of large hashes, sets and sorted sets, and its scan order.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use indexmap::IndexMap;

use super::byte_string::ByteString;

/// A map from strings to `V` in which each entry has an index. A removal moves the last entry to the freed index.
pub(super) type Table<V> = IndexMap<ByteString, V, ProcessSeed>;

/// The hasher of all tables. Its secret seed is the same for the whole process, so a table does not store one. The
/// order of entries does not depend on the seed.
#[derive(Clone, Copy, Default)]
pub(super) struct ProcessSeed;

static SEED: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

impl BuildHasher for ProcessSeed {
    type Hasher = ahash::AHasher;

    #[inline]
    fn build_hasher(&self) -> ahash::AHasher {
        SEED.build_hasher()
    }
}

/// Scans indexes downwards. The cursor is the number of entries, from the first, that are still to be visited; 0 begins
/// and ends a scan.
///
/// Each entry that exists during the whole scan is visited: an entry moves only when it is the last and another one is
/// removed, and then to a lower index. So it never moves from the unvisited part to the visited part.
pub(super) fn scan_down(cursor: u64, count: usize, len: usize, visit: impl FnMut(usize)) -> u64 {
    let unvisited = match usize::try_from(cursor) {
        Ok(0) | Err(_) => len,
        Ok(unvisited) => unvisited.min(len),
    };
    let rest = unvisited.saturating_sub(count.max(1));
    (rest..unvisited).rev().for_each(visit);
    rest as u64
}

/// Heap bytes of a table without those that its keys and values own.
pub(super) fn table_usage<V>(table: &Table<V>) -> usize {
    // One stored hash per entry, one index and one control byte per bucket.
    table.capacity() * (size_of::<(usize, ByteString, V)>() + size_of::<usize>() + 1)
}
