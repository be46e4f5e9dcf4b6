//! Stores items under stable u32 handles. It allocates in chunks, so growing never moves many items.

use std::ops::{Index, IndexMut};

/// The number of items in a chunk. With 56 bytes each, they fill 14 times 64 KiB, the granularity of the allocator for
/// large blocks.
const CHUNK: usize = 16_384;

/// Marks the end of a chunk's list of vacant cells.
const NIL: u32 = u32::MAX;

/// A cell for an item. It takes no more space than `T` if `T` has a niche, such as an enum with unused tags.
enum SlabCell<T> {
    /// Vacant; contains the offset of the next vacant cell of the chunk.
    Vacant(u32),
    Occupied(T),
}

/// Up to `CHUNK` cells; those after the end of `cells` were never used.
struct Chunk<T> {
    cells: Vec<SlabCell<T>>,
    vacant: u32,
    len: u32,
}

impl<T> Chunk<T> {
    fn is_full(&self) -> bool {
        self.len as usize == CHUNK
    }

    /// Stores an item in a chunk that is not full; returns its offset.
    fn insert(&mut self, item: T) -> usize {
        self.len += 1;
        if self.vacant == NIL {
            self.cells.push(SlabCell::Occupied(item));
            return self.cells.len() - 1;
        }
        let offset = self.vacant as usize;
        match std::mem::replace(&mut self.cells[offset], SlabCell::Occupied(item)) {
            SlabCell::Vacant(next) => self.vacant = next,
            SlabCell::Occupied(_) => unreachable!("the list of vacant cells leads to an occupied one"),
        }
        offset
    }

    fn remove(&mut self, offset: usize) -> Option<T> {
        let cell = self.cells.get_mut(offset)?;
        if let SlabCell::Vacant(_) = cell {
            return None;
        }
        let SlabCell::Occupied(item) = std::mem::replace(cell, SlabCell::Vacant(self.vacant)) else { unreachable!() };
        self.vacant = offset as u32;
        self.len -= 1;
        Some(item)
    }
}

/// Items under u32 handles. A handle stays valid until its item is removed; then another item may get it.
///
/// New items go to the lowest chunk with a vacant cell, so the chunks of a shrinking slab become empty. An empty chunk
/// releases its memory, except one that is kept for the next chunk. An empty slab allocates nothing.
pub(super) struct Slab<T> {
    chunks: Vec<Chunk<T>>,
    /// One bit for each chunk: set if it has a vacant cell.
    open: Vec<u64>,
    /// No word of `open` below this one has a bit set.
    first_open: usize,
    spare: Vec<SlabCell<T>>,
    /// The number of chunks after the first that have memory.
    full_size_chunks: usize,
    len: usize,
}

impl<T> Slab<T> {
    /// A slab without items.
    pub(super) const fn new() -> Slab<T> {
        Slab { chunks: Vec::new(), open: Vec::new(), first_open: 0, spare: Vec::new(), full_size_chunks: 0, len: 0 }
    }

    /// The number of items.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Stores an item and returns its handle. O(1); items move only while the first chunk is small and grows.
    ///
    /// # Panics
    /// If all handles are in use, with more than four billion items.
    pub(super) fn insert(&mut self, item: T) -> u32 {
        let number = self.open_chunk();
        let chunk = &mut self.chunks[number];
        let handle = (number * CHUNK + chunk.insert(item)) as u32;
        if chunk.is_full() {
            self.open[number / 64] &= !(1 << (number % 64));
        }
        self.len += 1;
        handle
    }

    /// Removes an item; its handle may be reused.
    ///
    /// # Panics
    /// If there is no such item.
    #[inline]
    pub(super) fn remove(&mut self, handle: u32) -> T {
        let (number, offset) = split(handle);
        let item =
            self.chunks.get_mut(number).and_then(|chunk| chunk.remove(offset)).expect("remove of a vacant handle");
        self.open[number / 64] |= 1 << (number % 64);
        self.first_open = self.first_open.min(number / 64);
        self.len -= 1;
        if self.chunks[number].len == 0 {
            self.release(number);
        }
        item
    }

    /// Whether the item would get a cell in a lower chunk if it were inserted again.
    pub(super) fn can_move_down(&self, handle: u32) -> bool {
        split(handle).0 > self.len / CHUNK
    }

    /// All handles in use are smaller than this.
    pub(super) fn extent(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK + last.cells.len())
    }

    /// The item of a handle; `None` if there is none.
    #[inline]
    pub(super) fn get(&self, handle: u32) -> Option<&T> {
        let (number, offset) = split(handle);
        match self.chunks.get(number)?.cells.get(offset)? {
            SlabCell::Occupied(item) => Some(item),
            SlabCell::Vacant(_) => None,
        }
    }

    /// The item of a handle, to modify it; `None` if there is none.
    #[inline]
    pub(super) fn get_mut(&mut self, handle: u32) -> Option<&mut T> {
        let (number, offset) = split(handle);
        match self.chunks.get_mut(number)?.cells.get_mut(offset)? {
            SlabCell::Occupied(item) => Some(item),
            SlabCell::Vacant(_) => None,
        }
    }

    /// All items with their handles, in the order of the handles.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.chunks.iter().enumerate().flat_map(|(number, chunk)| {
            chunk.cells.iter().enumerate().filter_map(move |(offset, cell)| match cell {
                SlabCell::Occupied(item) => Some(((number * CHUNK + offset) as u32, item)),
                SlabCell::Vacant(_) => None,
            })
        })
    }

    /// The number of cells that have memory.
    fn capacity(&self) -> usize {
        let first = self.chunks.first().map_or(0, |chunk| chunk.cells.capacity());
        first + self.full_size_chunks * CHUNK + self.spare.capacity()
    }

    /// Allocated bytes that new items can use.
    pub(super) fn vacant_bytes(&self) -> usize {
        (self.capacity() - self.len) * size_of::<SlabCell<T>>()
    }

    /// Allocated bytes, without those that the items own.
    pub(super) fn memory_usage(&self) -> usize {
        self.capacity() * size_of::<SlabCell<T>>()
            + self.chunks.capacity() * size_of::<Chunk<T>>()
            + self.open.capacity() * size_of::<u64>()
    }

    /// The lowest chunk with a vacant cell; adds a chunk if all are full.
    fn open_chunk(&mut self) -> usize {
        let word = (self.first_open..self.open.len()).find(|&word| self.open[word] != 0);
        self.first_open = word.unwrap_or(self.open.len());
        let number = match word {
            Some(word) => word * 64 + self.open[word].trailing_zeros() as usize,
            None => self.add_chunk(),
        };
        let cells = &mut self.chunks[number].cells;
        if cells.capacity() == 0 {
            *cells = std::mem::take(&mut self.spare);
            if number > 0 {
                // The first chunk grows by doubling, so that a small slab takes little memory; the others get their
                // final size.
                cells.reserve_exact(CHUNK);
                self.full_size_chunks += 1;
            }
        }
        number
    }

    fn add_chunk(&mut self) -> usize {
        let number = self.chunks.len();
        assert!(number < NIL as usize / CHUNK, "out of handles");
        self.chunks.push(Chunk { cells: Vec::new(), vacant: NIL, len: 0 });
        if number.is_multiple_of(64) {
            self.open.push(0);
        }
        self.first_open = number / 64;
        self.open[number / 64] |= 1 << (number % 64);
        number
    }

    /// Releases the memory of an empty chunk, or keeps it as the spare, and removes empty chunks at the end.
    fn release(&mut self, number: usize) {
        let chunk = &mut self.chunks[number];
        chunk.vacant = NIL;
        self.full_size_chunks -= usize::from(number > 0);
        let mut cells = std::mem::take(&mut chunk.cells);
        cells.clear();
        if cells.capacity() > self.spare.capacity() {
            self.spare = cells;
        }
        while self.chunks.last().is_some_and(|chunk| chunk.len == 0) {
            self.chunks.pop();
            let last = self.chunks.len();
            self.open[last / 64] &= !(1 << (last % 64));
            self.open.truncate(last.div_ceil(64));
        }
        self.first_open = self.first_open.min(self.open.len());
    }
}

/// The chunk of a handle, and its offset in the chunk.
#[inline]
fn split(handle: u32) -> (usize, usize) {
    (handle as usize / CHUNK, handle as usize % CHUNK)
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab::new()
    }
}

impl<T> Index<u32> for Slab<T> {
    type Output = T;

    /// Panics if there is no such item.
    #[inline]
    fn index(&self, handle: u32) -> &T {
        self.get(handle).expect("index by a vacant handle")
    }
}

impl<T> IndexMut<u32> for Slab<T> {
    #[inline]
    fn index_mut(&mut self, handle: u32) -> &mut T {
        self.get_mut(handle).expect("index by a vacant handle")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use proptest::prelude::*;

    use super::*;

    /// The shape of an item of the keyspace: links, a deadline, a key, and a value that is an enum with spare tags.
    #[allow(dead_code, reason = "only its size matters")]
    struct Item {
        links: [u32; 2],
        deadline: u64,
        key: [u64; 3],
        value: Value,
    }

    #[allow(dead_code, reason = "only its size matters")]
    enum Value {
        Int(i64),
        Boxed(Box<[u8; 40]>),
    }

    #[test]
    fn cell_of_an_item_with_a_niche_needs_no_extra_space() {
        assert_eq!(size_of::<Value>(), 16);
        assert_eq!(size_of::<Item>(), 56);
        assert_eq!(size_of::<SlabCell<Item>>(), size_of::<Item>());
    }

    #[test]
    fn empty_slab_allocates_nothing_and_a_small_one_little() {
        let mut slab = Slab::new();
        assert_eq!(slab.memory_usage(), 0);
        slab.insert(1_u64);
        assert!(slab.memory_usage() < 512, "{}", slab.memory_usage());
    }

    #[test]
    fn items_do_not_move_when_a_second_chunk_is_added() {
        let mut slab = Slab::new();
        (0..CHUNK as u64).for_each(|item| assert_eq!(u64::from(slab.insert(item)), item));
        let address = &raw const slab[7];
        (CHUNK as u64..100_000).for_each(|item| assert_eq!(u64::from(slab.insert(item)), item));
        assert_eq!(address, &raw const slab[7]);
        assert_eq!(slab[99_999], 99_999);
    }

    #[test]
    fn empty_chunks_release_their_memory() {
        let mut slab = Slab::new();
        (0..100 * CHUNK).for_each(|item| _ = slab.insert(item));
        // Removes all chunks except the last, from the front.
        (0..99 * CHUNK).for_each(|handle| _ = slab.remove(handle as u32));
        let cells: usize = slab.chunks.iter().map(|chunk| chunk.cells.capacity()).sum();
        assert_eq!(slab.capacity(), cells + slab.spare.capacity());
        assert!(slab.memory_usage() < 40_000 + 2 * CHUNK * size_of::<SlabCell<usize>>(), "{}", slab.memory_usage());
        assert_eq!(slab.iter().map(|(_, &item)| item).min(), Some(99 * CHUNK));
        assert_eq!(slab.insert(5), 0);
    }

    /// Runs `act`, which must panic, and returns the message.
    fn panic_of<T>(act: impl FnOnce() -> T) -> String {
        let payload = catch_unwind(AssertUnwindSafe(|| drop(act()))).expect_err("it should have panicked");
        *payload.downcast::<String>().expect("a message")
    }

    #[test]
    fn second_removal_panics() {
        let mut slab = Slab::new();
        let handle = slab.insert("item");
        slab.insert("other");
        slab.remove(handle);
        assert_eq!(panic_of(|| slab.remove(handle)), "remove of a vacant handle");
    }

    #[test]
    fn index_of_a_vacant_handle_panics() {
        assert_eq!(panic_of(|| Slab::<u64>::new()[3]), "index by a vacant handle");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn slab_agrees_with_a_map(steps in prop::collection::vec((0..3000_usize, any::<bool>()), 1..30)) {
            let mut slab = Slab::new();
            let mut model = BTreeMap::new();
            let mut serial = 0_u64;
            for (count, grow) in steps {
                for i in 0..count {
                    if grow {
                        serial += 1;
                        prop_assert_eq!(model.insert(slab.insert(serial), serial), None, "duplicate handle");
                    } else if let Some((&handle, _)) = model.range((i as u32 * 977 % 9000)..).next() {
                        prop_assert_eq!(slab.remove(handle), model.remove(&handle).unwrap());
                        prop_assert!(slab.get(handle).is_none());
                    }
                }
                prop_assert_eq!(slab.len(), model.len());
                prop_assert!(slab.iter().map(|(handle, &item)| (handle, item)).eq(model.clone()));
            }
        }
    }
}
