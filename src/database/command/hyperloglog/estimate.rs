//! The mathematics of HyperLogLog: the register of an element, and the number of elements for given registers.
//!
//! The journal contains the commands, not their results. So this module uses only operations that IEEE 754 defines
//! exactly, and which give the same result on each machine.

use super::sketch::{REGISTERS, Registers};

/// The bits of a hash that choose the register, and the others.
const INDEX_BITS: u32 = REGISTERS.ilog2();
const RANK_BITS: usize = (u64::BITS - INDEX_BITS) as usize;

/// MurmurHash64A by Austin Appleby, with the seed that the format of Redis uses.
#[inline]
fn hash(element: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    let fold = |bits: u64| bits ^ bits >> 47;
    let (words, tail) = element.as_chunks();
    let mut hash = SEED ^ (element.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        hash = (hash ^ fold(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        hash = (hash ^ tail.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte))).wrapping_mul(FACTOR);
    }
    fold(fold(hash).wrapping_mul(FACTOR))
}

/// The index of the register of an element, and the least value that the register has after the element is added.
#[inline]
pub(super) fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = hash(element);
    (hash as usize % REGISTERS, (hash >> INDEX_BITS | 1 << RANK_BITS).trailing_zeros() as u8 + 1)
}

/// The estimated number of elements: the improved raw estimator in Otmar Ertl, "New cardinality estimation algorithms
/// for HyperLogLog sketches" (2017), whose names the functions below have.
pub(super) fn cardinality(registers: &Registers) -> i64 {
    const ALPHA: f64 = 0.5 / std::f64::consts::LN_2;
    const M: f64 = REGISTERS as f64;
    let histogram = histogram(registers);
    let saturated = M * tau((M - f64::from(histogram[RANK_BITS + 1])) / M);
    let sum = histogram[1..=RANK_BITS].iter().rfold(saturated, |sum, count| (sum + f64::from(*count)) * 0.5);
    (ALPHA * M * M / (sum + M * sigma(f64::from(histogram[0]) / M))).round() as i64
}

/// How many registers have each value.
fn histogram(registers: &Registers) -> [u32; 64] {
    // Neighbours often have the same value. With one counter for it, each addition would wait for the one before.
    let mut lanes = [[0u32; 64]; 4];
    for &[a, b, c, d] in registers.as_chunks().0 {
        lanes[0][usize::from(a % 64)] += 1;
        lanes[1][usize::from(b % 64)] += 1;
        lanes[2][usize::from(c % 64)] += 1;
        lanes[3][usize::from(d % 64)] += 1;
    }
    std::array::from_fn(|value| lanes.iter().map(|lane| lane[value]).sum())
}

/// Adds terms to `sum` until they no longer change it.
fn series(mut sum: f64, mut next_term: impl FnMut() -> f64) -> f64 {
    loop {
        let next = sum + next_term();
        if next == sum {
            return sum;
        }
        sum = next;
    }
}

/// The correction for the share `x` of registers that are zero.
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight) = (x, 0.5);
    series(x, || {
        (power, weight) = (power * power, weight * 2.0);
        power * weight
    })
}

/// The correction for the share `x` of registers that are below the highest value.
fn tau(x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let (mut root, mut weight) = (x, 1.0);
    let sum = series(1.0 - x, || {
        (root, weight) = (root.sqrt(), weight * 0.5);
        -(1.0 - root) * (1.0 - root) * weight
    });
    sum / 3.0
}
