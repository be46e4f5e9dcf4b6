//! The dense encoding: six bits for each register, lowest bit first. So three bytes contain four registers.

use super::sketch::{REGISTERS, Registers};

/// The length of the encoding.
pub(super) const BYTES: usize = REGISTERS / 4 * 3;

const BITS: usize = 6;
const MASK: u32 = (1 << BITS) - 1;

fn unpack(group: [u8; 3]) -> [u8; 4] {
    let bits = u32::from_le_bytes([group[0], group[1], group[2], 0]);
    [bits & MASK, bits >> BITS & MASK, bits >> (2 * BITS) & MASK, bits >> (3 * BITS)].map(|value| value as u8)
}

fn pack(values: [u8; 4]) -> [u8; 3] {
    let [a, b, c, d] = values.map(u32::from);
    let [group @ .., _] = (a | b << BITS | c << (2 * BITS) | d << (3 * BITS)).to_le_bytes();
    group
}

/// Raises a register to `value`; returns false if it is not lower.
#[inline]
pub(super) fn raise(encoded: &mut [u8], index: usize, value: u8) -> bool {
    let group = &mut encoded.as_chunks_mut().0[index / 4];
    let mut values = unpack(*group);
    let is_lower = values[index % 4] < value;
    if is_lower {
        values[index % 4] = value;
        *group = pack(values);
    }
    is_lower
}

/// Raises each of `registers` to its value in `encoded`.
pub(super) fn merge_into(encoded: &[u8], registers: &mut Registers) {
    // Three whole words contain 32 registers.
    let groups = encoded.as_chunks::<8>().0.as_chunks::<3>().0;
    for ([low, middle, high], values) in groups.iter().zip(registers.as_chunks_mut::<8>().0.as_chunks_mut::<4>().0) {
        let (low, middle, high) = (u64::from_le_bytes(*low), u64::from_le_bytes(*middle), u64::from_le_bytes(*high));
        let eights = [low, low >> 48 | middle << 16, middle >> 32 | high << 32, high >> 16];
        for (old, eight) in values.iter_mut().zip(&eights) {
            *old = max_of_each(u64::from_le_bytes(*old), spread(eight & (u64::MAX >> 16))).to_le_bytes();
        }
    }
}

/// Overwrites all registers in `encoded`.
pub(super) fn encode(registers: &Registers, encoded: &mut [u8]) {
    for (values, group) in registers.as_chunks().0.iter().zip(encoded.as_chunks_mut().0) {
        let [bits @ .., _, _] = gather(u64::from_le_bytes(*values)).to_le_bytes();
        *group = bits;
    }
}

/// The greater one of each two bytes. All must be below 128, so that no subtraction borrows from a neighbour.
fn max_of_each(first: u64, second: u64) -> u64 {
    const TOPS: u64 = u64::from_ne_bytes([0x80; 8]);
    let is_first = (((first | TOPS) - second) & TOPS) >> 7;
    second ^ ((first ^ second) & (is_first * 0xff))
}

/// The lower half of eight registers, of each four of them, and of each two, once the halves are apart.
const HALVES: [u64; 3] = [0x0000_0000_00ff_ffff, 0x0000_0fff_0000_0fff, 0x003f_003f_003f_003f];

/// Gives each of eight registers a byte of its own.
fn spread(bits: u64) -> u64 {
    let bits = bits & HALVES[0] | (bits & !HALVES[0]) << 8;
    let bits = bits & HALVES[1] | (bits & !HALVES[1]) << 4;
    bits & HALVES[2] | (bits & !HALVES[2]) << 2
}

/// The inverse of [`spread`].
fn gather(bits: u64) -> u64 {
    let bits = bits & HALVES[2] | (bits & !HALVES[2]) >> 2;
    let bits = bits & HALVES[1] | (bits & !HALVES[1]) >> 4;
    bits & HALVES[0] | (bits & !HALVES[0]) >> 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_encoding_agrees_with_single_registers() {
        let registers: Registers = std::array::from_fn(|index| ((index * index / 7 + index) % 64) as u8);
        let (mut whole, mut single) = ([0xff; BYTES], [0; BYTES]);
        encode(&registers, &mut whole);
        registers.iter().enumerate().for_each(|(index, value)| _ = raise(&mut single, index, *value));
        assert_eq!(whole, single);

        let mut merged = [20; REGISTERS];
        merge_into(&whole, &mut merged);
        assert_eq!(merged, registers.map(|value| value.max(20)));
    }
}
