//! [`HashIndex`]: the hash table behind each database and each large collection. It maps 32-bit hashes to the handles
//! of items, and grows and shrinks in small steps. It does not access items; the caller compares keys.
//!
//! It uses extendible hashing and keeps the order of the hashes. A directory of 2^D places, indexed by the top D bits
//! of a hash, refers to *segments* of up to 2048 cells. A segment contains all hashes with a common prefix of `depth`
//! bits. It grows in steps of an eighth, then it splits in two by the next bit. After deletions it shrinks, and merges
//! with its other half. So arrays are 70 to 87 % full at any size, and the table never moves more than one segment at a
//! time. (The directory doubles too: 32 bytes for 500 to 1800 keys, so 64 KiB for a million keys.)
//!
//! Entries are always ordered by hash, within a segment and across segments. So the cursor of [`HashIndex::scan`] is
//! just the hash of the next entry.
//!
//! A segment whose depth is less than D owns several adjacent places. It is stored in the first of them; the others
//! contain a vacant segment with the same depth, from which the first can be computed.
//!
//! Hashes must come from a keyed hash function, or segments fill unevenly. The table still works then: a segment of
//! entries with the same hash cannot split, so it grows, and the number of entries limits the size of the directory.

mod segment;

use rand::RngExt;
use rand::rngs::SmallRng;

use segment::{Cell, EMPTY, MAX_CELLS, Segment, capacity_for, next_capacity};

/// Two segments merge if they have no more entries than this in total. This is half of the size at which a segment
/// splits, so that a few insertions and removals do not split and merge repeatedly.
const MAX_MERGED_LEN: usize = 1024;

/// The most entries that [`HashIndex::reserve`] expects in one segment. Chance can give it more before it must split.
const RESERVED_LEN_MAX: usize = 1600;

/// The maximum number of bits of a hash that the directory uses.
const MAX_DEPTH: u8 = 24;

/// A map from 32-bit hashes, which may repeat, to u32 handles. A table that was never used allocates nothing.
#[derive(Debug, Default, Clone)]
pub(crate) struct HashIndex {
    /// 2^depth places; empty if the table was never used.
    directory: Vec<Segment>,
    depth: u8,
    /// The number of segments with the depth of the directory. If it is 0, the directory can be halved.
    deepest_segments: usize,
    len: usize,
    /// Cells in all segments.
    cells: usize,
    /// An upper bound for the number of cells in a segment.
    max_cells: usize,
}

impl HashIndex {
    /// A table without entries.
    pub(crate) const fn new() -> HashIndex {
        HashIndex { directory: Vec::new(), depth: 0, deepest_segments: 0, len: 0, cells: 0, max_cells: 0 }
    }

    /// Gives an empty table the segments for `len` entries, so that it rebuilds few of them until it has these entries.
    /// [`HashIndex::random`] is slow meanwhile. Does nothing if the table has entries, or if one segment is enough.
    pub(crate) fn reserve(&mut self, len: u32) {
        let count = (len as usize).div_ceil(RESERVED_LEN_MAX).next_power_of_two();
        if self.len > 0 || count == 1 {
            return;
        }
        let (depth, mean_len) = (count.ilog2() as u8, len as usize / count);
        let capacity = capacity_for(mean_len + mean_len / 32);
        let directory = (0..count).map(|_| Segment::empty(capacity, depth)).collect();
        let cells = count * capacity;
        *self = HashIndex { directory, depth, deepest_segments: count, len: 0, cells, max_cells: MAX_CELLS };
    }

    /// Reads the first cell for each hash. The processor waits for these reads at the same time, which is much faster
    /// than one cache miss in each of the later operations.
    pub(crate) fn prefetch(&self, hashes: &[u32]) {
        if self.len > 0 {
            let first_hash = |hash: &u32| {
                let segment = &self.directory[self.place(*hash)];
                segment.cells().get(segment.home(*hash)).map_or(0, |cell| cell.hash)
            };
            std::hint::black_box(hashes.iter().map(first_hash).fold(0, u32::wrapping_add));
        }
    }

    /// The number of entries.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The handle with this hash for which `eq` returns true. `eq` is called only for handles with exactly this hash.
    #[inline]
    pub(crate) fn find(&self, hash: u32, eq: impl Fn(u32) -> bool) -> Option<u32> {
        if self.len == 0 {
            return None;
        }
        let segment = &self.directory[self.place(hash)];
        segment.position(hash, eq).map(|index| segment.cells()[index].handle)
    }

    /// Adds `handle` under `hash`; it must not exist yet. Rebuilds at most one segment.
    ///
    /// # Panics
    /// If the handle is `u32::MAX`.
    pub(crate) fn insert(&mut self, hash: u32, handle: u32) {
        assert!(handle != EMPTY, "handle out of range");
        if self.directory.is_empty() {
            self.directory = vec![Segment::vacant(0)];
            self.deepest_segments = 1;
        }
        loop {
            let place = self.place(hash);
            if self.directory[place].insert(Cell { hash, handle }) {
                self.len += 1;
                return;
            }
            self.grow_or_split(place);
        }
    }

    /// Removes `handle` from `hash`; returns false if it does not exist. Rebuilds at most one segment.
    pub(crate) fn remove(&mut self, hash: u32, handle: u32) -> bool {
        let Some((place, index)) = self.locate(hash, handle) else { return false };
        self.directory[place].remove(index);
        self.len -= 1;
        if self.directory[place].is_sparse() {
            self.shrink(place);
        }
        true
    }

    /// Gives the entry of `hash` and `old` another handle; returns false if it does not exist.
    pub(crate) fn replace(&mut self, hash: u32, old: u32, new: u32) -> bool {
        assert!(new != EMPTY, "handle out of range");
        let Some((place, index)) = self.locate(hash, old) else { return false };
        self.directory[place].set_handle(index, new);
        true
    }

    /// All handles, in the order of their hashes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> {
        self.directory.iter().flat_map(Segment::entries).map(|entry| entry.handle)
    }

    /// Visits at least `count` entries from `cursor` on (at least one if `count` is 0), unless fewer are left. Returns
    /// the next cursor, or 0 at the end. Begin with 0.
    ///
    /// An entry that exists during the whole scan is visited exactly once, whatever is inserted and removed between the
    /// calls: the cursor is the hash of the next entry, and one call visits all entries with the same hash. Any number
    /// is a valid cursor.
    pub(crate) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(u32)) -> u64 {
        let Ok(from) = u32::try_from(cursor) else { return 0 };
        if self.len == 0 {
            return 0;
        }
        let first = self.place(from);
        let rest = self.directory[first + 1..].iter().flat_map(Segment::entries);
        let mut last = None;
        for (visited, entry) in self.directory[first].entries_from(from).chain(rest).enumerate() {
            if visited >= count.max(1) && last != Some(entry.hash) {
                return u64::from(entry.hash);
            }
            visit(entry.handle);
            last = Some(entry.hash);
        }
        0
    }

    /// A random handle, each equally likely; `None` if the table is empty. Expected O(1).
    ///
    /// Chooses one of the 2^D places and one of `max_cells` cell numbers at random, until there is an entry. Only the
    /// first place of a segment has cells, so each entry belongs to exactly one of the 2^D * `max_cells` pairs, and all
    /// pairs are equally likely, whatever the depths and sizes of the segments.
    pub(crate) fn random(&self, rng: &mut SmallRng) -> Option<u32> {
        if self.len == 0 {
            return None;
        }
        loop {
            let segment = &self.directory[rng.random_range(0..self.directory.len())];
            match segment.cells().get(rng.random_range(0..self.max_cells)) {
                Some(cell) if !cell.is_empty() => return Some(cell.handle),
                _ => {}
            }
        }
    }

    /// Allocated bytes. O(1).
    pub(crate) fn memory_usage(&self) -> usize {
        self.directory.capacity() * size_of::<Segment>() + self.cells * size_of::<Cell>()
    }

    /// The first place of the segment for `hash`, which contains the segment.
    fn place(&self, hash: u32) -> usize {
        let place = (u64::from(hash) >> (32 - u32::from(self.depth))) as usize;
        place & !(self.span(self.directory[place].depth()) - 1)
    }

    /// The number of places that a segment of this depth owns.
    fn span(&self, depth: u8) -> usize {
        1 << (self.depth - depth)
    }

    #[inline]
    fn locate(&self, hash: u32, handle: u32) -> Option<(usize, usize)> {
        if self.len == 0 {
            return None;
        }
        let place = self.place(hash);
        self.directory[place].position(hash, |it| it == handle).map(|index| (place, index))
    }

    /// Grows the segment at `place`, or splits it if it has the maximum size.
    fn grow_or_split(&mut self, place: usize) {
        let segment = &self.directory[place];
        let depth = segment.depth();
        let capacity = next_capacity(segment.cells().len());
        if capacity <= MAX_CELLS || !self.may_split(depth) {
            self.put(place, Segment::build(segment.entries(), capacity, depth));
        } else if depth < self.depth {
            self.split(place);
        } else {
            self.double_directory();
            self.split(place * 2);
        }
    }

    /// Whether a segment of this depth may split. If the directory must double for it, the directory must stay small
    /// compared with the entries. The limit is high, because the cursor of SCAN lets a client choose keys with
    /// similar hashes, and operations on a segment that cannot split take linear time.
    fn may_split(&self, depth: u8) -> bool {
        depth < self.depth || self.depth < MAX_DEPTH && 2 << self.depth <= (self.len / 4).max(8)
    }

    fn split(&mut self, place: usize) {
        let segment = &self.directory[place];
        let depth = segment.depth() + 1;
        let is_low = |entry: &Cell| entry.hash << (depth - 1) >> 31 == 0;
        let low_len = segment.entries().take_while(is_low).count();
        let low = Segment::build(segment.entries().take(low_len), capacity_for(low_len), depth);
        let high_len = segment.len() - low_len;
        let high = Segment::build(segment.entries().skip(low_len), capacity_for(high_len), depth);
        self.put(place, low);
        self.put(place + self.span(depth), high);
        if depth == self.depth {
            self.deepest_segments += 2;
        }
    }

    /// Rebuilds a sparse segment, and merges it with its other half if both are small.
    fn shrink(&mut self, mut place: usize) {
        let mut merged = false;
        while let Some(other) = self.mergeable(place) {
            place = self.merge(place.min(other), place.max(other));
            merged = true;
        }
        if merged {
            self.halve_directory();
        } else {
            let segment = &self.directory[place];
            let smaller = Segment::build(segment.entries(), capacity_for(segment.len()), segment.depth());
            self.put(place, smaller);
        }
    }

    /// The place of the segment's other half, if that has the same depth and both together are small.
    fn mergeable(&self, place: usize) -> Option<usize> {
        let segment = &self.directory[place];
        let other = (segment.depth() > 0).then(|| place ^ self.span(segment.depth()))?;
        let half = &self.directory[other];
        (half.depth() == segment.depth() && half.len() + segment.len() <= MAX_MERGED_LEN).then_some(other)
    }

    fn merge(&mut self, low_place: usize, high_place: usize) -> usize {
        let (low, high) = (&self.directory[low_place], &self.directory[high_place]);
        let depth = low.depth() - 1;
        let entries = low.entries().chain(high.entries());
        let both = Segment::build(entries, capacity_for(low.len() + high.len()), depth);
        if depth + 1 == self.depth {
            self.deepest_segments -= 2;
        }
        // `put` replaces the upper segment by a vacant one.
        self.cells -= high.cells().len();
        self.put(low_place, both);
        low_place
    }

    /// Stores a segment at `place`, and vacant segments of the same depth in its other places.
    fn put(&mut self, place: usize, segment: Segment) {
        let (depth, cells) = (segment.depth(), segment.cells().len());
        let old = std::mem::replace(&mut self.directory[place], segment);
        self.cells = self.cells + cells - old.cells().len();
        let span = self.span(depth);
        debug_assert!(place.is_multiple_of(span));
        if old.depth() != depth {
            self.directory[place + 1..place + span].fill_with(|| Segment::vacant(depth));
        }
        if self.directory.len() == 1 {
            self.max_cells = cells;
        } else if cells >= self.max_cells {
            self.max_cells = cells.max(MAX_CELLS);
        } else if old.cells().len() == self.max_cells && self.max_cells > MAX_CELLS {
            let max_cells = self.directory.iter().map(|segment| segment.cells().len()).max();
            self.max_cells = max_cells.unwrap_or(0).max(MAX_CELLS);
        }
    }

    fn double_directory(&mut self) {
        let mut doubled = Vec::with_capacity(self.directory.len() * 2);
        for segment in self.directory.drain(..) {
            let depth = segment.depth();
            doubled.extend([segment, Segment::vacant(depth)]);
        }
        self.directory = doubled;
        self.depth += 1;
        self.deepest_segments = 0;
        self.max_cells = self.max_cells.max(MAX_CELLS);
    }

    /// Halves the directory while no segment needs the last bit.
    fn halve_directory(&mut self) {
        while self.deepest_segments == 0 && self.depth > 0 {
            self.directory = std::mem::take(&mut self.directory).into_iter().step_by(2).collect();
            self.directory.shrink_to_fit();
            self.depth -= 1;
            // Vacant segments are not counted: they have a smaller depth than the directory.
            self.deepest_segments = self.directory.iter().filter(|segment| segment.depth() == self.depth).count();
        }
        if self.directory.len() == 1 {
            self.max_cells = self.directory[0].cells().len();
        }
    }
}

#[cfg(test)]
mod tests;
