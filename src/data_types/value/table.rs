//! The hash table of large hashes, sets and sorted sets, and its scan order. No operation moves more than one page of
//! its entries and one segment of its index, so it grows and shrinks without a pause.

use std::sync::{LazyLock, OnceLock};

use super::byte_string::ByteString;
use super::pages::{HeapBytes, Pages};
use crate::base::hash_index::HashIndex;

/// The secret seed is the same for the whole process, so a table does not store one. The order of entries does not
/// depend on it.
static SEED: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

/// A table of up to so many entries is searched linearly. Jobs are such hashes, with one long value, and an index would
/// add a quarter to their memory.
const UNINDEXED_LEN_MAX: usize = 16;

/// A map from strings to `V` in which each entry has an index. New entries get the highest one.
#[derive(Clone)]
pub(super) struct Table<V> {
    entries: Pages<Entry<V>>,
    /// The index of each entry, by its hash. A table builds them when it outgrows [`UNINDEXED_LEN_MAX`]. A snapshot
    /// mostly iterates, so its table builds them only on demand.
    indexes: OnceLock<Box<HashIndex>>,
}

#[derive(Clone)]
struct Entry<V> {
    key: ByteString,
    value: V,
}

#[inline]
fn hash_of(key: &[u8]) -> u32 {
    (SEED.hash_one(key) >> 32) as u32
}

/// What a [`Table`] stores for a key.
pub(super) trait TableValue: Clone {
    /// Heap bytes.
    fn memory_usage(&self) -> usize {
        0
    }

    /// Copies all that a clone shares.
    fn unshare(&mut self) {}
}

impl TableValue for () {}

impl<V: TableValue> HeapBytes for Entry<V> {
    fn heap_bytes(&self) -> usize {
        self.key.memory_usage() + self.value.memory_usage()
    }
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self { entries: Pages::default(), indexes: OnceLock::new() }
    }
}

impl<V: TableValue> Table<V> {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// See [`Pages::is_short`].
    pub(super) fn is_short(&self) -> bool {
        self.entries.is_short()
    }

    #[inline]
    pub(super) fn index_of(&self, key: &[u8]) -> Option<usize> {
        let has_key = |index: u32| self.entries[index as usize].key.as_slice() == key;
        let found = match self.indexes() {
            Some(indexes) => indexes.find(hash_of(key), has_key),
            None => (0..self.len() as u32).find(|index| has_key(*index)),
        };
        found.map(|index| index as usize)
    }

    pub(super) fn contains_key(&self, key: &[u8]) -> bool {
        self.index_of(key).is_some()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        self.index_of(key).map(|index| &self.entries[index].value)
    }

    #[inline]
    pub(super) fn entry_at(&self, index: usize) -> Option<(&ByteString, &V)> {
        self.entries.get(index).map(|entry| (&entry.key, &entry.value))
    }

    /// Replaces the value at `index`, which must exist.
    pub(super) fn set_value(&mut self, index: usize, value: V) {
        self.entries.update(index, |entry| entry.value = value);
    }

    /// The value at `index`, which must exist. A change must not alter its heap bytes.
    #[inline]
    pub(super) fn value_mut(&mut self, index: usize) -> &mut V {
        &mut self.entries[index].value
    }

    /// Adds a key that must be absent, and returns its index.
    pub(super) fn push(&mut self, key: ByteString, value: V) -> usize {
        debug_assert!(!self.contains_key(key.as_slice()), "the caller has looked for the key");
        let index = self.len();
        assert!(index < u32::MAX as usize, "a table names its entries by 32 bits");

        if let Some(indexes) = self.indexes.get_mut() {
            indexes.insert(hash_of(key.as_slice()), index as u32);
        }
        self.entries.push_back(Entry { key, value });

        // Now, because the first search may come only when the table is huge.
        self.indexes();
        index
    }

    /// Removes the entry at `index`, which must exist, and moves the last entry there.
    pub(super) fn swap_remove(&mut self, index: usize) -> (ByteString, V) {
        if let Some(indexes) = self.indexes.get_mut() {
            let hash_at = |index: usize| hash_of(self.entries[index].key.as_slice());
            let last = self.entries.len() - 1;
            let is_removed = indexes.remove(hash_at(index), index as u32);
            let is_moved = index == last || indexes.replace(hash_at(last), last as u32, index as u32);
            assert!(is_removed && is_moved, "each entry has an index");
        }

        let Entry { key, value } = self.entries.swap_remove(index);
        (key, value)
    }

    /// Heap bytes, with those of the keys and values.
    pub(super) fn memory_usage(&self) -> usize {
        let index_bytes = self.indexes.get().map_or(0, |indexes| size_of::<HashIndex>() + indexes.memory_usage());
        self.entries.memory_usage() + index_bytes
    }

    pub(super) fn data_bytes(&self) -> usize {
        self.entries.data_bytes()
    }

    /// A clone that shares the pages of the entries.
    pub(super) fn share(&mut self) -> Self {
        Self { entries: self.entries.share(), indexes: OnceLock::new() }
    }

    /// Copies all that a clone shares.
    pub(super) fn unshare(&mut self) {
        self.entries.unshare(|entry| {
            entry.key.unshare();
            entry.value.unshare();
        });
    }

    /// Builds them if necessary; `None` if the table needs none.
    #[inline]
    fn indexes(&self) -> Option<&HashIndex> {
        let build = || {
            let mut indexes = HashIndex::new();
            indexes.reserve(self.len() as u32);
            (0..self.len()).for_each(|index| indexes.insert(hash_of(self.entries[index].key.as_slice()), index as u32));
            Box::new(indexes)
        };
        (self.len() > UNINDEXED_LEN_MAX).then(|| &**self.indexes.get_or_init(build))
    }
}

/// The keys must be distinct.
impl<V: TableValue> FromIterator<(ByteString, V)> for Table<V> {
    fn from_iter<I: IntoIterator<Item = (ByteString, V)>>(pairs: I) -> Self {
        let mut table = Self::default();
        for (key, value) in pairs {
            table.push(key, value);
        }
        table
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn matches(table: &Table<()>, model: &[u8]) -> bool {
        let keys = (0..).map_while(|index| Some(table.entry_at(index)?.0.as_slice()[0]));
        let has_index = |key: u8| table.index_of(&[key]) == model.iter().position(|other| *other == key);
        keys.eq(model.iter().copied()) && (0..=u8::MAX).all(has_index)
    }

    #[test]
    fn index_grows_and_shrinks_by_one_segment_at_a_time() {
        const STEP_BYTES_MAX: usize = 32 << 10;
        let (mut table, key) = (Table::default(), |number: u32| number.to_le_bytes());
        let index_bytes = |table: &Table<()>| table.indexes.get().map_or(0, |indexes| indexes.memory_usage());
        for number in 0..20_000 {
            let before = index_bytes(&table);
            table.push(ByteString::from(&key(number)[..]), ());
            assert!(index_bytes(&table).abs_diff(before) < STEP_BYTES_MAX);
        }
        assert!(index_bytes(&table) > 4 * STEP_BYTES_MAX);

        let snapshot = table.share();
        for number in 0..20_000 {
            let before = index_bytes(&table);
            table.swap_remove(table.index_of(&key(number)).expect("it was added"));
            assert!(index_bytes(&table).abs_diff(before) < STEP_BYTES_MAX);
        }
        assert!(table.len() == 0 && index_bytes(&table) < 256);
        assert!((0..20_000).all(|number| snapshot.index_of(&key(number)) == Some(number as usize)));
    }

    proptest! {
        #[test]
        fn table_and_its_snapshots_find_each_key(ops in prop::collection::vec((0u8..20, any::<u8>()), 1..300)) {
            let (mut table, mut model, mut snapshots) = (Table::default(), Vec::new(), Vec::new());
            for (action, key) in ops {
                match (action, table.index_of(&[key])) {
                    (0, _) => snapshots.push((table.share(), model.clone())),
                    (_, None) => {
                        table.push(ByteString::from(&[key][..]), ());
                        model.push(key);
                    }
                    (_, Some(index)) => drop((table.swap_remove(index), model.swap_remove(index))),
                }
            }
            prop_assert!(matches(&table, &model));
            prop_assert!(snapshots.iter().all(|(snapshot, model)| matches(snapshot, model)));
        }
    }
}
