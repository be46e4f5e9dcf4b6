//! What the leader learns from its clients: which names they use as locks, and which scripts take a lock.

use crate::base::limits::{EVENTS_PER_COMMAND_MAX, LEARNED_NAMES_MAX, LEARNED_SCRIPTS_MAX};
use crate::lock::naming::shape_cache::ShapeCache;
use crate::lock::naming::{name_of, shape_hash};
use crate::lock::usage::{Usage, Use};
use crate::lock::values::may_identify_holder;
use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;
use xxhash_rust::xxh3::xxh3_64;

/// The [`Usage`] of each name whose keys are created like locks.
#[derive(Default)]
pub(super) struct LearnedNames {
    /// By the hash of the name.
    usages: IndexMap<u64, Usage, ahash::RandomState>,
    cache: ShapeCache,
    has_changed: bool,
    /// The keys that the running request has deleted: the index of each usage, and hashes of the key and value.
    unjudged: Vec<(usize, [u64; 2])>,
}

impl LearnedNames {
    /// Counts a use of `key`. Returns the usage of its name.
    #[inline]
    pub(super) fn count(&mut self, key: &[u8], what: Use) -> Usage {
        let index = self.index(key);
        self.count_at(index, what)
    }

    /// A request that may have compared `owner` has deleted `key`. [`LearnedNames::judge_releases`] must follow.
    pub(super) fn count_conditional_release(&mut self, key: &[u8], owner: &[u8]) {
        let index = self.index(key);
        if !may_identify_holder(owner) {
            self.count_at(index, Use::Release);
        } else if self.usages[index].is_certain() {
            // A known lock saves the comparison in each of its cycles.
            self.count_at(index, Use::CheckedRelease);
        } else if self.unjudged.len() < EVENTS_PER_COMMAND_MAX {
            self.unjudged.push((index, [key, owner].map(xxh3_64)));
        }
    }

    /// That request has ended. It has released a lock if it names both the key and its owner. A job queue also compares
    /// the id of a finished job with keys that its script builds, but these are not locks.
    #[inline]
    pub(super) fn judge_releases(&mut self, keys: &[&[u8]], args: &[&[u8]]) {
        if !self.unjudged.is_empty() {
            self.count_unjudged(keys, args);
        }
    }

    #[cold]
    fn count_unjudged(&mut self, keys: &[&[u8]], args: &[&[u8]]) {
        let named: AHashSet<u64> = keys.iter().chain(args).map(|arg| xxh3_64(arg)).collect();
        for (index, hashes) in std::mem::take(&mut self.unjudged) {
            let is_checked = hashes.iter().all(|hash| named.contains(hash));
            self.count_at(index, if is_checked { Use::CheckedRelease } else { Use::Release });
        }
    }

    #[inline(always)]
    fn index(&mut self, key: &[u8]) -> usize {
        let shape = shape_hash(key);
        self.cache.get(shape, key).unwrap_or_else(|| self.find_or_add(shape, key))
    }

    #[inline(always)]
    fn count_at(&mut self, index: usize, what: Use) -> Usage {
        let usage = &mut self.usages[index];
        let was_lock = usage.is_lock();
        usage.count(what);
        self.has_changed |= usage.is_lock() != was_lock;
        *usage
    }

    /// The usage of the name of `key`.
    pub(super) fn usage(&self, key: &[u8]) -> Usage {
        let index = self.cache.get(shape_hash(key), key).or_else(|| self.usages.get_index_of(&xxh3_64(&name_of(key))));
        index.map_or_else(Usage::default, |index| self.usages[index])
    }

    /// Whether a verdict has changed since the last call, so that existing keys must be judged again.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    #[inline(never)]
    fn find_or_add(&mut self, shape: u64, key: &[u8]) -> usize {
        if self.usages.len() == LEARNED_NAMES_MAX {
            // Random names are used once or twice, so the established ones stay.
            self.usages.sort_by_cached_key(|_, usage| std::cmp::Reverse(usage.total()));
            self.usages.truncate(LEARNED_NAMES_MAX / 2);
            self.cache.clear();
            self.unjudged.clear();
        }
        let name = name_of(key);
        let entry = self.usages.entry(xxh3_64(&name));
        let index = entry.index();
        entry.or_default();
        self.cache.insert(shape, key, &name, index);
        index
    }
}

/// Where a script that takes a lock gets the lock and its owner from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AcquiringScript {
    /// The index of the lock in KEYS. Further locks may follow it.
    pub(crate) key: usize,
    /// The index of the owner in ARGV; `None` if the script computes it.
    pub(crate) owner: Option<usize>,
}

/// The scripts and functions that have taken a lock, by the hashes of their names.
#[derive(Default)]
pub(super) struct LearnedScripts(AHashMap<u64, AcquiringScript>);

/// Most names are a SHA-1, which needs no second hash. Both ends count, because a function may have such a long name.
#[inline]
fn script_id(name: &[u8]) -> u64 {
    const SHA_DIGITS: usize = 40;
    match name.first_chunk().zip(name.last_chunk()).filter(|_| name.len() == SHA_DIGITS) {
        Some((first, last)) => u64::from_le_bytes(*first) ^ u64::from_le_bytes(*last).rotate_left(4),
        None => xxh3_64(name),
    }
}

impl LearnedScripts {
    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<AcquiringScript> {
        if self.0.is_empty() { None } else { self.0.get(&script_id(name)).copied() }
    }

    pub(super) fn insert(&mut self, name: &[u8], script: AcquiringScript) {
        if self.0.len() == LEARNED_SCRIPTS_MAX {
            self.0.clear();
        }
        self.0.insert(script_id(name), script);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_names_do_not_push_out_a_lock() {
        let mut names = LearnedNames::default();
        for what in [Use::Take, Use::Release].repeat(2) {
            names.count(b"b2b:7", what);
        }
        assert!(names.take_change() && !names.usage(b"b3b:7").is_lock());
        for nth in 0..3 * LEARNED_NAMES_MAX {
            let word: Vec<u8> = nth.to_string().bytes().map(|digit| digit - b'0' + b'k').collect();
            assert!(!names.count(&word, Use::Take).is_lock() && names.usages.len() <= LEARNED_NAMES_MAX);
        }
        assert!(names.usage(b"b2b:42").is_lock() && !names.take_change());
    }
}
