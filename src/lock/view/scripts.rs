//! The scripts that take a lock, as the leader has learned them from its clients.

use crate::base::limits::LEARNED_SCRIPTS_MAX;
use ahash::AHashMap;
use xxhash_rust::xxh3::xxh3_64;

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
