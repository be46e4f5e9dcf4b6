//! A HyperLogLog in the string format of Redis: a header, and the registers in the encoding `sparse` or `dense`.
//!
//! The header has 16 bytes: `HYLL`, the encoding, three unused bytes, and the last count as a little-endian integer,
//! whose highest bit is set if the count is stale.

use super::{dense, estimate, sparse};
use std::ops::{Deref, DerefMut};

pub(super) const REGISTERS: usize = 1 << 14;

/// The values of all registers.
pub(super) type Registers = [u8; REGISTERS];

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const COUNT_AT: usize = 8;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const STALE: u8 = 0x80;

/// The length of a dense HyperLogLog.
const DENSE_BYTES: usize = HEADER_BYTES + dense::BYTES;

/// The string has no valid header, or not the length of its encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoSketch;

/// The sparse encoding is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Corrupt;

/// The bytes of a HyperLogLog without elements.
pub(super) fn empty() -> Vec<u8> {
    [MAGIC, &[SPARSE], &[0; HEADER_BYTES - ENCODING_AT - 1], &sparse::EMPTY].concat()
}

/// A string with a valid header. `B` is `&[u8]` to read it, and `&mut Vec<u8>` to change it in place.
pub(super) struct Sketch<B>(B);

impl<B: Deref<Target: AsRef<[u8]>>> Sketch<B> {
    #[inline]
    pub(super) fn parse(string: B) -> Result<Self, NoSketch> {
        let bytes = string.deref().as_ref();
        let has_header = bytes.len() >= HEADER_BYTES && bytes.starts_with(MAGIC);
        match bytes.get(ENCODING_AT).filter(|_| has_header) {
            Some(&SPARSE) => Ok(Self(string)),
            Some(&DENSE) if bytes.len() == DENSE_BYTES => Ok(Self(string)),
            _ => Err(NoSketch),
        }
    }

    fn bytes(&self) -> &[u8] {
        self.0.deref().as_ref()
    }

    pub(super) fn len(&self) -> usize {
        self.bytes().len()
    }

    pub(super) fn is_dense(&self) -> bool {
        self.bytes()[ENCODING_AT] == DENSE
    }

    /// The string without its header.
    pub(super) fn encoded(&self) -> &[u8] {
        &self.bytes()[HEADER_BYTES..]
    }

    /// Raises each of `registers` to its value in this HyperLogLog.
    pub(super) fn merge_into(&self, registers: &mut Registers) -> Result<(), Corrupt> {
        if !self.is_dense() {
            return sparse::merge_into(self.encoded(), registers);
        }
        dense::merge_into(self.encoded(), registers);
        Ok(())
    }

    pub(super) fn registers(&self) -> Result<Registers, Corrupt> {
        let mut registers = [0; REGISTERS];
        self.merge_into(&mut registers)?;
        Ok(registers)
    }

    /// The count in the header; `None` if it is stale.
    pub(super) fn cached_count(&self) -> Option<i64> {
        let count = self.bytes()[COUNT_AT..].first_chunk().map(|count| i64::from_le_bytes(*count));
        count.filter(|count| *count >= 0)
    }

    pub(super) fn count(&self) -> Result<i64, Corrupt> {
        Ok(estimate::cardinality(&self.registers()?))
    }
}

/// Methods that fail leave the string unchanged.
impl<B: DerefMut<Target = Vec<u8>>> Sketch<B> {
    pub(super) fn cache_count(&mut self, count: i64) {
        self.0[COUNT_AT..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
    }

    pub(super) fn invalidate_count(&mut self) {
        self.0[HEADER_BYTES - 1] |= STALE;
    }

    /// Returns false if the encoding is dense already.
    pub(super) fn make_dense(&mut self) -> Result<bool, Corrupt> {
        if self.is_dense() {
            return Ok(false);
        }
        self.set_dense(&self.registers()?);
        Ok(true)
    }

    /// Replaces all registers, and makes the encoding dense.
    pub(super) fn set_dense(&mut self, registers: &Registers) {
        let mut bytes = vec![0; DENSE_BYTES];
        bytes[..HEADER_BYTES].copy_from_slice(&self.0[..HEADER_BYTES]);
        bytes[ENCODING_AT] = DENSE;
        dense::encode(registers, &mut bytes[HEADER_BYTES..]);
        *self.0 = bytes;
    }

    /// Raises a register to a value; returns false if it is not lower. A sparse string that would grow beyond
    /// `sparse_bytes_max` becomes dense.
    #[inline]
    pub(super) fn raise(&mut self, (index, value): (usize, u8), sparse_bytes_max: usize) -> Result<bool, Corrupt> {
        if !self.is_dense() {
            if let Some(was_lower) = sparse::raise(&mut self.0, HEADER_BYTES, (index, value), sparse_bytes_max)? {
                return Ok(was_lower);
            }
            self.make_dense()?;
        }
        Ok(dense::raise(&mut self.0[HEADER_BYTES..], index, value))
    }

    /// Adds elements, and returns the number of those that have raised a register.
    pub(super) fn add(&mut self, elements: &[&[u8]], sparse_bytes_max: usize) -> Result<u64, Corrupt> {
        // A copy is much cheaper than a check of all runs.
        let original = (elements.len() > 1 && !self.is_dense()).then(|| self.0.clone());
        let raised = elements.iter().try_fold(0, |raised, element| {
            Ok(raised + u64::from(self.raise(estimate::register_of(element), sparse_bytes_max)?))
        });
        if let (Err(Corrupt), Some(original)) = (raised, original) {
            *self.0 = original;
        }
        raised
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Valid strings with a few bytes replaced, inserted or removed, and valid headers with random runs.
    fn damaged() -> impl Strategy<Value = Vec<u8>> {
        let raises = prop::collection::vec((0..REGISTERS, 1u8..34), 0..40);
        let edits = prop::collection::vec((any::<usize>(), 0usize..3, prop::collection::vec(any::<u8>(), 0..3)), 0..3);
        let edited = (raises, edits).prop_map(|(raises, edits)| {
            let mut bytes = empty();
            let mut sketch = Sketch(&mut bytes);
            for raise in raises {
                sketch.raise(raise, 3000).expect("a valid string");
            }
            for (at, len, new) in edits {
                let at = at % bytes.len();
                bytes.splice(at..bytes.len().min(at + len), new);
            }
            bytes
        });
        let runs = prop::collection::vec(any::<u8>(), 0..60);
        prop_oneof![3 => edited, 1 => runs.prop_map(|runs| [&empty()[..HEADER_BYTES], &runs].concat())]
    }

    /// The number of registers in the runs, by a second reading of the format; `None` if the last run is incomplete.
    fn covered(runs: &[u8]) -> Option<usize> {
        let (mut bytes, mut sum) = (runs.iter().map(|byte| usize::from(*byte)), 0);
        while let Some(byte) = bytes.next() {
            sum += 1 + [byte, byte % 64 * 256, byte % 4, byte % 4][byte / 64];
            sum += if byte / 64 == 1 { bytes.next()? } else { 0 };
        }
        Some(sum)
    }

    proptest! {
        #[test]
        fn bad_bytes_get_an_error_and_stay_unchanged(mut bytes in damaged(), elements in any::<[[u8; 3]; 4]>()) {
            let before = bytes.clone();
            let Ok(mut sketch) = Sketch::parse(&mut bytes) else { return Ok(()) };
            let is_valid = sketch.is_dense() || covered(sketch.encoded()) == Some(REGISTERS);
            prop_assert_eq!(sketch.count().is_ok(), is_valid);
            match sketch.add(&elements.each_ref().map(|element| &element[..]), 60) {
                Ok(_) => prop_assert_eq!(sketch.registers().is_ok(), is_valid),
                Err(Corrupt) => prop_assert!(!is_valid && bytes == before),
            }
        }

        #[test]
        fn both_encodings_match_an_array(
            raises in prop::collection::vec((prop_oneof![0usize..40, 0usize..900, 0..REGISTERS], 1u8..4), 0..200),
            sparse_bytes_max in 0usize..600,
        ) {
            let (mut bytes, mut model) = (empty(), [0; REGISTERS]);
            let mut sketch = Sketch(&mut bytes);
            for (index, value) in raises {
                prop_assert_eq!(sketch.raise((index, value), sparse_bytes_max), Ok(model[index] < value));
                model[index] = model[index].max(value);
            }
            prop_assert!(sketch.registers() == Ok(model));
        }
    }
}
