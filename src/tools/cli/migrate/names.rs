//! [`UsedNames`]: how the clients of the proxy have used the keys with each name, such as `order:*`, since its start.
//!
//! It forgets nothing, because a forgotten name could leave a held lock behind. The names that do not fit into its
//! table go into a Bloom filter, which can only err by finding a use that has not happened.

use crate::lock::recognition::naming::Name;
use crate::tools::cli::system::{Uptime, now};
use ahash::AHashMap;
use bitflags::bitflags;
use xxhash_rust::xxh3::xxh3_128;

const TABLE_MAX: usize = 10_000;
/// With 200,000 names in the filter, it mistakes five of a million others for one of them.
const FILTER_BYTES: usize = 16 << 20;

bitflags! {
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub(super) struct Uses: u8 {
        /// Any request has named such a key.
        const NAMED = 1;
        const WRITTEN = 1 << 1;
        /// It has got a TTL in a request of its own, as some locks do, and many other keys.
        const EXPIRED = 1 << 2;
        /// A script or a conditional SET has used it, as libraries use a lock.
        const TAKEN = 1 << 3;
        const LOCK_LIKE = Self::EXPIRED.bits() | Self::TAKEN.bits();
    }
}

pub(super) struct UsedNames {
    table: AHashMap<Name, Uses>,
    /// Each byte has the uses of all its names. Empty until the table is full.
    filter: Vec<u8>,
    pub(super) since: Uptime,
}

impl Default for UsedNames {
    fn default() -> Self {
        Self { table: AHashMap::new(), filter: Vec::new(), since: now() }
    }
}

impl UsedNames {
    pub(super) fn note(&mut self, name: Name, uses: Uses) {
        let uses = uses | Uses::NAMED;
        if let Some(known) = self.table.get_mut(&name) {
            *known |= uses;
        } else if self.table.len() < TABLE_MAX {
            self.table.insert(name, uses);
        } else {
            if self.filter.is_empty() {
                self.filter = vec![0; FILTER_BYTES];
            }
            cells(&name).for_each(|at| self.filter[at] |= uses.bits());
        }
    }

    pub(super) fn uses(&self, name: &Name) -> Uses {
        match self.table.get(name) {
            Some(uses) => *uses,
            None if self.filter.is_empty() => Uses::empty(),
            None => Uses::from_bits_truncate(cells(name).fold(u8::MAX, |bits, at| bits & self.filter[at])),
        }
    }

    /// The first 10,000 names.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Name> {
        self.table.keys()
    }
}

fn cells(name: &[u8]) -> impl Iterator<Item = usize> + use<> {
    let hash = xxh3_128(name);
    (0..4).map(move |part| (hash >> (32 * part)) as u32 as usize % FILTER_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_forgets_no_use() {
        let name = |number: usize| Name::from(format!("job:{number}").as_bytes());
        let uses = |number: usize| if number.is_multiple_of(2) { Uses::TAKEN } else { Uses::WRITTEN };
        let mut names = UsedNames::default();
        (0..3 * TABLE_MAX).for_each(|number| names.note(name(number), uses(number)));

        assert_eq!(names.iter().count(), TABLE_MAX);
        assert!((0..3 * TABLE_MAX).all(|number| names.uses(&name(number)) == uses(number) | Uses::NAMED));
        assert!((3 * TABLE_MAX..4 * TABLE_MAX).all(|number| names.uses(&name(number)).is_empty()));
    }
}
