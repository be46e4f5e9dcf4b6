//! [`ShapeCache`]: finds the row of a key's name without deriving the name, which is slow.
//!
//! The *shape* of a key is a hash that ignores the values of its digits and of a UUID. So `orders:17` and `orders:42`
//! have one shape, and `orders:123` has another. Keys of one shape have the same name, here `orders:*`. After the first
//! of them has stored the index of that name's row, the others need only their hash and one load.
//!
//! The exception is a name that keeps a digit: `b2b:17` and `b3b:17` have one shape, but the names `b2b:*` and `b3b:*`.
//! Such a key is stored under a hash that includes its first digit, and a lookup tries that hash second.
//!
//! The cache is an array of *slots*. The highest bits of a hash choose one, and a new entry overwrites the old one. A
//! slot has the upper 48 bits of the hash, to recognize it, and the index in the lower 16.

use super::{keeps_digit, mix};

const SLOT_BITS: u32 = 10;
/// The bits of a slot that have the index of the row. The others are those of the hash.
const INDEX: u64 = 0xffff;

/// Maps the [shape](super::shape_hash) of a key to an index. It must be cleared when rows move.
#[derive(Default)]
pub(in crate::lock) struct ShapeCache(Vec<u64>);

impl ShapeCache {
    #[inline(always)]
    pub(in crate::lock) fn get(&self, shape: u64, key: &[u8]) -> Option<usize> {
        self.find(shape).or_else(|| self.find(with_first_digit(shape, key)))
    }

    pub(in crate::lock) fn insert(&mut self, shape: u64, key: &[u8], name: &[u8], index: usize) {
        debug_assert!(index as u64 <= INDEX, "a slot has room for the index");
        let hash = if keeps_digit(name) { with_first_digit(shape, key) } else { shape };
        self.0.resize(1 << SLOT_BITS, 0);
        self.0[slot(hash)] = hash & !INDEX | index as u64;
    }

    pub(in crate::lock) fn clear(&mut self) {
        self.0.clear();
    }

    #[inline(always)]
    fn find(&self, hash: u64) -> Option<usize> {
        // The XOR leaves only bits of the index if the upper bits are equal.
        self.0.get(slot(hash)).filter(|entry| *entry ^ hash <= INDEX).map(|entry| (entry & INDEX) as usize)
    }
}

fn slot(hash: u64) -> usize {
    (hash >> (u64::BITS - SLOT_BITS)) as usize
}

#[inline(never)]
fn with_first_digit(shape: u64, key: &[u8]) -> u64 {
    mix(shape ^ key.iter().find(|byte| byte.is_ascii_digit()).map_or(1, |digit| u64::from(*digit)))
}
