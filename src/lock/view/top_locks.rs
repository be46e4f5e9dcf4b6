//! Selects the locks with the highest ranks during a scan.

use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::{LockName, NAME_BYTES_MAX};
use indexmap::IndexMap;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The `count` locks with the highest ranks so far. Copies only the keys of these.
pub(crate) struct TopLocks {
    count: usize,
    found: BinaryHeap<Reverse<(i64, LockName)>>,
}

impl TopLocks {
    pub(crate) fn new(count: usize) -> Self {
        Self { count, found: BinaryHeap::new() }
    }

    /// Adds a lock if its rank is high enough, and its key is not too long. O(log count).
    pub(crate) fn offer(&mut self, rank: i64, db: usize, key: &[u8]) {
        let full = self.found.len() >= self.count;
        if key.len() > NAME_BYTES_MAX || full && self.found.peek().is_none_or(|Reverse((lowest, _))| rank <= *lowest) {
            return;
        }
        if full {
            self.found.pop();
        }
        self.found.push(Reverse((rank, (db, key.into()))));
    }

    /// The greatest number of locks.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The number of locks that fit before one is dropped.
    pub(crate) fn room(&self) -> usize {
        self.count - self.found.len()
    }

    /// The locks with their ranks, highest rank first.
    pub(crate) fn into_ranked(self) -> impl Iterator<Item = (LockName, i64)> {
        self.found.into_sorted_vec().into_iter().map(|Reverse((rank, name))| (name, rank))
    }

    /// The locks, highest rank first.
    pub(crate) fn into_names(self) -> impl Iterator<Item = LockName> {
        self.into_ranked().map(|(name, _)| name)
    }
}

/// The oldest locks so far, and the oldest one of each name.
pub(crate) struct OldestLocks {
    of_all: TopLocks,
    by_name: IndexMap<Name, (i64, LockName), ahash::RandomState>,
}

impl OldestLocks {
    pub(crate) fn new(count: usize) -> Self {
        Self { of_all: TopLocks::new(count), by_name: IndexMap::default() }
    }

    pub(crate) fn offer(&mut self, age_ms: i64, db: usize, key: &[u8]) {
        const NAMES_MAX: usize = 1000;
        self.of_all.offer(age_ms, db, key);
        let (name, has_room) = (name_of(key), self.by_name.len() < NAMES_MAX);
        if key.len() <= NAME_BYTES_MAX && self.by_name.get(&name).map_or(has_room, |(known_ms, _)| age_ms > *known_ms) {
            self.by_name.insert(name, (age_ms, (db, key.into())));
        }
    }

    /// A lock can occur twice.
    pub(crate) fn into_names(self) -> impl Iterator<Item = LockName> {
        self.of_all.into_names().chain(self.by_name.into_values().map(|(_, lock)| lock))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_highest_ranks_are_kept() {
        for count in [0, 1, 3, 100] {
            let mut top = TopLocks::new(count);
            (0..50_i64).for_each(|n| top.offer(n * 7 % 50, 0, n.to_string().as_bytes()));
            let found: Vec<i64> =
                top.into_names().map(|(_, key)| String::from_utf8_lossy(&key).parse().expect("a number")).collect();
            let mut all: Vec<i64> = (0..50).collect();
            all.sort_by_key(|n| Reverse(n * 7 % 50));
            all.truncate(count);
            assert_eq!(found, all);
        }
    }
}
