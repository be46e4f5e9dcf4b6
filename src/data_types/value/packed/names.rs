//! [`Names`]: tells a caller that adds many names to a packed collection which of them need no search.

use ahash::AHashSet;

/// So many names are searched for as usual. That is cheaper than hashing all names of the collection.
const SEARCHES_MAX: usize = 16;

/// The hashes of the names in one collection. A search for each new name would make filling it O(n²).
#[derive(Default)]
pub(in crate::data_types::value) struct Names {
    searches: usize,
    hashes: Option<AHashSet<u64>>,
}

impl Names {
    /// Notes a name that is about to be added. Returns true if the collection certainly lacks it; otherwise the caller
    /// must search. `stored` gives the names in the collection, which must get no name that is not noted here.
    #[inline]
    pub(in crate::data_types::value) fn is_new<'a, I: Iterator<Item = &'a [u8]>>(
        &mut self,
        name: &[u8],
        stored: impl FnOnce() -> I,
    ) -> bool {
        if self.searches < SEARCHES_MAX {
            self.searches += 1;
            return false;
        }
        note(self.hashes.get_or_insert_with(|| hashes_of(stored())), name)
    }
}

#[inline(never)]
fn hashes_of<'a>(names: impl Iterator<Item = &'a [u8]>) -> AHashSet<u64> {
    let mut hashes = AHashSet::with_capacity(32 * SEARCHES_MAX);
    for name in names {
        note(&mut hashes, name);
    }
    hashes
}

/// Returns whether the hash of `name` is new.
fn note(hashes: &mut AHashSet<u64>, name: &[u8]) -> bool {
    let hash = hashes.hasher().hash_one(name);
    hashes.insert(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_names_and_repeated_ones_need_a_search() {
        let all = Vec::from_iter((0..1000_u32).map(u32::to_le_bytes));
        let mut names = Names::default();
        let mut is_new = |index: usize| names.is_new(&all[index], || all[..index].iter().map(|name| &name[..]));
        assert!((0..1000).filter(|index| !is_new(*index)).eq(0..SEARCHES_MAX));
        assert!(!(0..1000).any(is_new));
    }
}
