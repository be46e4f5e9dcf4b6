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
    for (group, values) in encoded.as_chunks().0.iter().zip(registers.as_chunks_mut::<4>().0) {
        let new = unpack(*group);
        *values = [values[0].max(new[0]), values[1].max(new[1]), values[2].max(new[2]), values[3].max(new[3])];
    }
}

pub(super) fn encode(registers: &Registers) -> impl Iterator<Item = u8> {
    registers.as_chunks().0.iter().flat_map(|values| pack(*values))
}
