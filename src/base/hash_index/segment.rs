//! A segment of the table: an array of cells, ordered by hash.

/// A table with at most this many cells does not shrink.
const TINY_TABLE_CELLS: usize = 8;

/// The handle of an empty cell.
pub(super) const EMPTY: u32 = u32::MAX;

/// A segment with this number of cells splits instead of growing.
pub(super) const MAX_CELLS: usize = 2048;

/// A hash and its handle: 8 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) hash: u32,
    pub(super) handle: u32,
}

/// An empty cell. It has the greatest hash, so a search for a smaller one stops at it without another comparison.
const EMPTY_CELL: Cell = Cell { hash: u32::MAX, handle: EMPTY };

impl Cell {
    pub(super) fn is_empty(self) -> bool {
        self.handle == EMPTY
    }
}

/// All entries whose hashes share their top `depth` bits.
///
/// Each hash has a *home*: the fraction given by its remaining bits, times `homes`, rounded down. Its entry is stored
/// there or after it, with no empty cell in between. The array is longer than `homes`, so that entries displaced from
/// the last homes fit, and nothing wraps around.
///
/// Invariant: the entries are in the order of their hashes.
#[derive(Debug, Clone)]
pub(super) struct Segment {
    cells: Box<[Cell]>,
    len: u32,
    homes: u32,
    /// With more entries the segment is never [sparse](Segment::is_sparse).
    sparse_len_max: u32,
    depth: u8,
}

impl Segment {
    /// A segment without cells.
    pub(super) fn vacant(depth: u8) -> Segment {
        Segment { cells: Box::default(), len: 0, homes: 0, sparse_len_max: 0, depth }
    }

    /// A segment without entries that has `capacity` cells.
    pub(super) fn empty(capacity: usize, depth: u8) -> Segment {
        Segment { sparse_len_max: u32::MAX, ..Segment::build(std::iter::empty(), capacity, depth) }
    }

    /// Builds a segment of `entries`, which must be ordered by hash and share `depth` bits. It gets `capacity` cells,
    /// or more if many entries are displaced at its end.
    pub(super) fn build(entries: impl Iterator<Item = Cell>, capacity: usize, depth: u8) -> Segment {
        let homes = capacity - overhang(capacity);
        let mut cells = vec![EMPTY_CELL; capacity];
        let (mut len, mut end) = (0, 0);
        let mut last_hash = 0;
        // Without link-time optimisation, a `for` loop would call the iterator for each entry.
        entries.for_each(|entry| {
            debug_assert!(last_hash <= entry.hash, "entries are ordered by hash");
            last_hash = entry.hash;
            let index = home(entry.hash, depth, homes as u32).max(end);
            match cells.get_mut(index) {
                Some(cell) => *cell = entry,
                None => cells.push(entry),
            }
            (len, end) = (len + 1, index + 1);
        });
        if end >= capacity && capacity > 0 {
            // A tiny array, or many equal hashes: adds an eighth, so that not every further insertion rebuilds the
            // segment.
            cells.resize(cells.len() + cells.len() / 8 + 1, EMPTY_CELL);
        }
        let cells = cells.into_boxed_slice();
        let mut segment = Segment { cells, len, homes: homes as u32, sparse_len_max: u32::MAX, depth };
        if segment.is_sparse() {
            // Its entries crowd at the end, so building it again after the next removal would not make it smaller.
            segment.sparse_len_max = len - len / 8;
        }
        segment
    }

    pub(super) fn len(&self) -> usize {
        self.len as usize
    }

    pub(super) fn depth(&self) -> u8 {
        self.depth
    }

    /// All cells, including empty ones.
    pub(super) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// The entries in the order of their hashes.
    pub(super) fn entries(&self) -> impl Iterator<Item = Cell> {
        self.cells.iter().copied().filter(|cell| !cell.is_empty())
    }

    /// The entries whose hash is at least `hash`, which has this segment's prefix.
    pub(super) fn entries_from(&self, hash: u32) -> impl Iterator<Item = Cell> {
        let home = self.home(hash);
        self.cells[home..].iter().copied().filter(move |cell| !cell.is_empty() && cell.hash >= hash)
    }

    /// The index of the entry with this hash whose handle satisfies `eq`.
    pub(super) fn position(&self, hash: u32, eq: impl Fn(u32) -> bool) -> Option<usize> {
        let home = self.home(hash);
        for (offset, cell) in self.cells[home..].iter().enumerate() {
            if cell.hash < hash {
                continue;
            }
            if cell.hash > hash || cell.is_empty() {
                return None;
            }
            if eq(cell.handle) {
                return Some(home + offset);
            }
        }
        None
    }

    /// Inserts an entry after those with the same hash. Returns false and changes nothing if the segment is full.
    pub(super) fn insert(&mut self, entry: Cell) -> bool {
        if self.len() >= max_entries(self.cells.len()) {
            return false;
        }
        let home = self.home(entry.hash);
        let Some(run) = self.cells[home..].iter().position(|cell| cell.is_empty()) else { return false };
        let cells = &mut self.cells[home..=home + run];
        let index = cells[..run].iter().position(|cell| cell.hash > entry.hash).unwrap_or(run);
        cells.copy_within(index..run, index + 1);
        debug_assert!(index == 0 || cells[index - 1].hash <= entry.hash, "entries are ordered by hash");
        debug_assert!(index == run || entry.hash < cells[index + 1].hash, "entries are ordered by hash");
        cells[index] = entry;
        self.len += 1;
        true
    }

    /// Changes the handle of the entry at `index`.
    pub(super) fn set_handle(&mut self, index: usize, handle: u32) {
        self.cells[index].handle = handle;
    }

    /// Removes the entry at `index`, and moves the entries after it towards their homes.
    pub(super) fn remove(&mut self, index: usize) {
        let mut hole = index;
        while let Some(&next) = self.cells.get(hole + 1) {
            if next.is_empty() || self.home(next.hash) > hole {
                break;
            }
            self.cells[hole] = next;
            hole += 1;
        }
        self.cells[hole] = EMPTY_CELL;
        self.len -= 1;
    }

    /// Whether less than 70 % of the cells are used and a smaller array is sufficient.
    pub(super) fn is_sparse(&self) -> bool {
        let cells = self.cells.len();
        // Otherwise a database that has one lock at a time would build its table twice for each lock.
        let is_tiny_table = self.depth == 0 && cells <= TINY_TABLE_CELLS;
        self.len() * 10 < cells * 7
            && !is_tiny_table
            && self.len <= self.sparse_len_max
            && capacity_for(self.len()) < cells
    }

    /// The index of the cell where the search for a hash begins.
    pub(super) fn home(&self, hash: u32) -> usize {
        home(hash, self.depth, self.homes)
    }

    /// Panics if an entry is out of order, too far left, or after an empty cell.
    #[cfg(test)]
    pub(super) fn audit(&self, prefix: u32) {
        let mut last = 0;
        let mut gap_end = 0;
        for (index, cell) in self.cells.iter().enumerate() {
            if cell.is_empty() {
                assert_eq!(cell.hash, u32::MAX);
                gap_end = index + 1;
                continue;
            }
            let home = self.home(cell.hash);
            assert!(gap_end <= home && home <= index && last <= cell.hash);
            assert_eq!(u64::from(cell.hash) >> (32 - self.depth), u64::from(prefix));
            last = cell.hash;
        }
        assert_eq!(self.len(), self.entries().count());
    }
}

fn home(hash: u32, depth: u8, homes: u32) -> usize {
    ((u64::from(hash << depth) * u64::from(homes)) >> 32) as usize
}

/// The number of cells at the end of an array that are no home.
fn overhang(capacity: usize) -> usize {
    (capacity / 16).clamp(1, 16).min(capacity)
}

/// The maximum number of entries in an array of this capacity: seven eighths, because fuller arrays displace entries
/// too far.
pub(super) fn max_entries(capacity: usize) -> usize {
    capacity - capacity.div_ceil(8)
}

/// The capacity after `capacity`, in steps of an eighth of a power of two: ..., 1024, 1152, ..., 1920, 2048, 2304.
///
/// An array grows when it is seven eighths full, so after a step it is still more than 77 % full.
pub(super) fn next_capacity(capacity: usize) -> usize {
    let step = (1_usize << capacity.max(64).ilog2()) / 8;
    (capacity / step + 1) * step
}

/// The least capacity for `len` entries.
pub(super) fn capacity_for(len: usize) -> usize {
    if len == 0 {
        return 0;
    }
    // From `least` on, `max_entries` suffices; then round up to the next step.
    let least = (len * 8).div_ceil(7);
    next_capacity(least - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_for_is_the_least_step_that_suffices() {
        let mut capacity = 0;
        for len in 0..100_000 {
            while max_entries(capacity) < len {
                capacity = next_capacity(capacity);
            }
            assert_eq!(capacity_for(len), capacity, "for {len}");
        }
    }

    #[test]
    fn steps_are_an_eighth_or_less() {
        assert_eq!(
            (next_capacity(0), next_capacity(64), next_capacity(1024), next_capacity(1920)),
            (8, 72, 1152, 2048)
        );
        let mut capacity = 64;
        while capacity < 1 << 20 {
            let next = next_capacity(capacity);
            assert!(next - capacity <= capacity / 8);
            capacity = next;
        }
    }

    #[test]
    fn cell_is_8_bytes_and_a_segment_32() {
        assert_eq!((size_of::<Cell>(), size_of::<Segment>()), (8, 32));
    }
}
