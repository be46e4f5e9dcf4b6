//! A small hash in one heap block. It stores the pairs one after another and searches linearly.
//!
//! It applies no encoding limits: if a pair does not fit, the write fails, and [`Hash`](super::Hash) converts itself
//! into a table.
//!
//! A pair consists of one byte with the length of the field, the field, and the value. The first byte of a value is
//! 0..=127 for that integer, 128..=253 for a string of 0..=125 bytes that follow, 254 or 255 for an integer in the next
//! 4 or 8 bytes, little-endian. So `{38-byte owner -> "1"}` takes 40 bytes, which is a block size. The pairs end at the
//! end of the block or at a field length of 255.

use super::byte_string::Block;
use super::scalar::Scalar;

const END: u8 = 255;
const STRING: u8 = 128;
const INT32: u8 = 254;
const INT64: u8 = 255;
const MAX_FIELD_LEN: usize = 254;
const MAX_STRING_LEN: usize = 125;

/// Pairs of field and value in insertion order.
#[derive(Clone, Debug)]
pub(super) struct SmallHash(Block);

/// The position of a pair in the block; valid until the next write.
#[derive(Clone, Copy)]
pub(super) struct Position {
    field_at: usize,
    value_at: usize,
}

impl SmallHash {
    pub(super) const fn new() -> SmallHash {
        SmallHash(Block::Empty)
    }

    #[inline]
    pub(super) fn find(&self, field: &[u8]) -> Option<Position> {
        let bytes = self.0.as_slice();
        let mut at = 0;
        while let Some(&len) = bytes.get(at).filter(|&&len| len != END) {
            let value_at = at + 1 + usize::from(len);
            if bytes[at + 1..value_at] == *field {
                return Some(Position { field_at: at, value_at });
            }
            at = value_at + value_size(bytes[value_at]);
        }
        None
    }

    #[inline]
    pub(super) fn value(&self, position: Position) -> Scalar<'_> {
        read_value(&self.0.as_slice()[position.value_at..])
    }

    pub(super) fn iter(&self) -> SmallHashIter<'_> {
        SmallHashIter(self.0.as_slice())
    }

    pub(super) fn memory_usage(&self) -> usize {
        self.0.as_slice().len()
    }

    /// Replaces the value at `position`. Returns false and changes nothing if the result does not fit in a block.
    #[inline]
    pub(super) fn replace(&mut self, position: Position, value: Scalar<'_>) -> bool {
        let old = value_size(self.0.as_slice()[position.value_at]);
        if let Scalar::Int(small @ 0..=127) = value
            && old == 1
        {
            self.0.as_mut_slice()[position.value_at] = small as u8;
            return true;
        }
        match EncodedValue::of(value) {
            Some(value) => self.splice(position.value_at, old, &[value.head(), value.body]),
            None => false,
        }
    }

    /// Adds a pair, whose field must be absent. Returns false and changes nothing if the result does not fit in a
    /// block.
    pub(super) fn push(&mut self, field: &[u8], value: Scalar<'_>) -> bool {
        if let (Block::Empty, Scalar::Int(count @ 0..=127), ..=MAX_FIELD_LEN) = (&self.0, value, field.len()) {
            // The first owner of a lock.
            self.0 = Block::filled(field.len() + 2, END);
            let bytes = self.0.as_mut_slice();
            (bytes[0], bytes[field.len() + 1]) = (field.len() as u8, count as u8);
            bytes[1..=field.len()].copy_from_slice(field);
            return true;
        }
        match EncodedValue::of(value) {
            Some(value) if field.len() <= MAX_FIELD_LEN => {
                self.splice(self.used(), 0, &[&[field.len() as u8], field, value.head(), value.body])
            }
            _ => false,
        }
    }

    pub(super) fn remove(&mut self, position: Position) {
        let end = position.value_at + value_size(self.0.as_slice()[position.value_at]);
        let removed = self.splice(position.field_at, end - position.field_at, &[]);
        debug_assert!(removed, "what remains of a block fits into one");
    }

    fn used(&self) -> usize {
        let all = self.0.as_slice();
        let mut pairs = self.iter();
        while pairs.next().is_some() {}
        all.len() - pairs.0.len()
    }

    /// Replaces the `old` bytes at `at` by `parts`. Allocates a larger or smaller block if necessary.
    fn splice(&mut self, at: usize, old: usize, parts: &[&[u8]]) -> bool {
        let used = self.used();
        let new: usize = parts.iter().map(|part| part.len()).sum();
        let total = used - old + new;
        if total > Block::MAX_LEN {
            return false;
        }
        let size = self.0.as_slice().len();
        if total > size || Block::size_for(total) * 2 <= size {
            let from = self.0.as_slice();
            let mut block = Block::filled(total, END);
            let bytes = block.as_mut_slice();
            bytes[..at].copy_from_slice(&from[..at]);
            bytes[at + new..total].copy_from_slice(&from[at + old..used]);
            self.0 = block;
        } else {
            let bytes = self.0.as_mut_slice();
            bytes.copy_within(at + old..used, at + new);
            bytes[total..].fill(END);
        }
        let mut gap = &mut self.0.as_mut_slice()[at..at + new];
        for part in parts {
            let (target, rest) = gap.split_at_mut(part.len());
            target.copy_from_slice(part);
            gap = rest;
        }
        true
    }
}

/// The pairs of a [`SmallHash`] in insertion order.
#[derive(Clone, Debug)]
pub(super) struct SmallHashIter<'a>(&'a [u8]);

impl<'a> Iterator for SmallHashIter<'a> {
    type Item = (&'a [u8], Scalar<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (&len, rest) = self.0.split_first().filter(|(len, _)| **len != END)?;
        let (field, rest) = rest.split_at(usize::from(len));
        let (value, rest) = rest.split_at(value_size(rest[0]));
        self.0 = rest;
        Some((field, read_value(value)))
    }
}

/// The size of a value, which its first byte determines.
#[inline]
fn value_size(first: u8) -> usize {
    match first {
        0..STRING => 1,
        STRING..INT32 => 1 + usize::from(first - STRING),
        INT32 => 5,
        INT64 => 9,
    }
}

#[inline]
fn read_value(bytes: &[u8]) -> Scalar<'_> {
    let first = bytes[0];
    match first {
        0..STRING => Scalar::Int(i64::from(first)),
        STRING..INT32 => Scalar::Bytes(&bytes[1..value_size(first)]),
        INT32 => {
            let [_, a, b, c, d, ..] = *bytes else { unreachable!("a value is written whole") };
            Scalar::Int(i64::from(i32::from_le_bytes([a, b, c, d])))
        }
        INT64 => {
            let [_, a, b, c, d, e, f, g, h, ..] = *bytes else { unreachable!("a value is written whole") };
            Scalar::Int(i64::from_le_bytes([a, b, c, d, e, f, g, h]))
        }
    }
}

struct EncodedValue<'a> {
    head: [u8; 9],
    head_len: usize,
    body: &'a [u8],
}

impl<'a> EncodedValue<'a> {
    fn of(value: Scalar<'a>) -> Option<EncodedValue<'a>> {
        let mut encoded = EncodedValue { head: [0; 9], head_len: 1, body: &[] };
        match value {
            Scalar::Int(small @ 0..=127) => encoded.head[0] = small as u8,
            Scalar::Int(int) => match i32::try_from(int) {
                Ok(int) => {
                    encoded.head[0] = INT32;
                    encoded.head[1..5].copy_from_slice(&int.to_le_bytes());
                    encoded.head_len = 5;
                }
                Err(_) => {
                    encoded.head[0] = INT64;
                    encoded.head[1..].copy_from_slice(&int.to_le_bytes());
                    encoded.head_len = 9;
                }
            },
            Scalar::Bytes(bytes) if bytes.len() <= MAX_STRING_LEN => {
                encoded.head[0] = STRING + bytes.len() as u8;
                encoded.body = bytes;
            }
            Scalar::Bytes(_) => return None,
        }
        Some(encoded)
    }

    fn head(&self) -> &[u8] {
        &self.head[..self.head_len]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn full_block_needs_no_end_marker() {
        let mut small = SmallHash::new();
        assert!(small.push(&[b'o'; 38], Scalar::Int(1)));
        assert_eq!(small.memory_usage(), 40);
        assert_eq!(small.iter().collect::<Vec<_>>(), [(&[b'o'; 38][..], Scalar::Int(1))]);
        small.remove(small.find(&[b'o'; 38]).expect("pushed above"));
        assert_eq!(small.memory_usage(), 0);
    }

    #[test]
    fn pair_that_does_not_fit_changes_nothing() {
        let mut small = SmallHash::new();
        assert!(small.push(&[0; 254], Scalar::Int(1)));
        assert!(!small.push(b"", Scalar::Int(1)));
        let position = small.find(&[0; 254]).expect("pushed above");
        assert!(!small.replace(position, Scalar::Int(-1)));
        assert_eq!(small.iter().collect::<Vec<_>>(), [(&[0; 254][..], Scalar::Int(1))]);
        assert!(!SmallHash::new().push(&[0; 255], Scalar::Int(1)));
        assert!(!SmallHash::new().push(b"", Scalar::Bytes(&[b'x'; 126])));
    }

    /// Integers of any width, and short strings.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        (any::<i64>(), 0u32..64, any::<bool>())
            .prop_map(|(int, shift, text)| if text { format!("x{}", int >> 20) } else { (int >> shift).to_string() })
            .prop_map(String::into_bytes)
    }

    proptest! {
        #[test]
        fn packed_pairs_behave_like_a_vector_of_pairs(
            ops in prop::collection::vec(("[ab\u{ff}]{0,2}", prop::option::weighted(0.7, value())), 1..60),
        ) {
            let mut small = SmallHash::new();
            let mut model: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
            for (field, value) in ops {
                let field = field.into_bytes();
                let found = small.find(&field);
                let index = model.iter().position(|pair| pair.0 == field);
                prop_assert_eq!(found.is_some(), index.is_some());
                match (value, found.zip(index)) {
                    (Some(value), found) => match found {
                        Some((position, at)) if small.replace(position, Scalar::of(&value)) => model[at].1 = value,
                        None if small.push(&field, Scalar::of(&value)) => model.push((field, value)),
                        _ => prop_assert!(small.used() > 256 - 24),
                    },
                    (None, Some((position, index))) => {
                        small.remove(position);
                        model.remove(index);
                    }
                    (None, None) => {}
                }
                let content: Vec<_> = small.iter().map(|(field, value)| (field.to_vec(), value.to_vec())).collect();
                prop_assert_eq!(&content, &model);
            }
        }
    }
}
