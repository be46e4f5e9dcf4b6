//! The string type, which is also the type of list elements and hash values. It has no TTL or replies.

use std::fmt;

use super::byte_string::{ByteString, CowBox};
use super::scalar::{IntBuffer, Scalar};
use super::table::TableValue;
use crate::base::number::parse_int;

/// A binary-safe string in 9 bytes: an integer or up to 7 bytes are stored inline, up to 255 bytes in a heap block of a
/// fitting size class.
///
/// Equality is by bytes.
#[derive(Clone)]
pub(crate) struct StringValue(Encoding);

#[derive(Clone)]
enum Encoding {
    /// An `i64` in native byte order; as an `i64` it would need alignment.
    Int([u8; 8]),
    ByteString(ByteString),
    /// A string that was modified in place, and may be again.
    Raw(CowBox<Vec<u8>>),
}

const _: () = assert!(size_of::<StringValue>() == 9);

/// The maximum length of a string that Redis 7.0 reports as `embstr`.
const EMBSTR_MAX: usize = 44;

impl StringValue {
    /// Stores `bytes` as SET does: as an integer if [`parse_int`] accepts them.
    #[inline]
    pub(crate) fn new(bytes: &[u8]) -> StringValue {
        match parse_int(bytes) {
            Some(int) => StringValue::from(int),
            None => StringValue::plain(bytes),
        }
    }

    /// Stores `bytes`, never as an integer. INCRBYFLOAT stores its result this way, which OBJECT ENCODING shows.
    pub(crate) fn plain(bytes: &[u8]) -> StringValue {
        StringValue(Encoding::ByteString(ByteString::from(bytes)))
    }

    /// An empty string with encoding `raw`, which SETRANGE, SETBIT and BITFIELD create for a missing key.
    pub(crate) fn raw() -> StringValue {
        StringValue::from_raw(Vec::new())
    }

    /// Stores `bytes` without a copy, with encoding `raw`.
    pub(crate) fn from_raw(bytes: Vec<u8>) -> StringValue {
        StringValue(Encoding::Raw(CowBox::new(bytes)))
    }

    pub(super) fn from_byte_string(byte_string: ByteString) -> StringValue {
        StringValue(Encoding::ByteString(byte_string))
    }

    /// The string in its stored form.
    #[inline]
    pub(crate) fn scalar(&self) -> Scalar<'_> {
        match &self.0 {
            Encoding::Int(int) => Scalar::Int(i64::from_ne_bytes(*int)),
            Encoding::ByteString(byte_string) => Scalar::Bytes(byte_string.as_slice()),
            Encoding::Raw(bytes) => Scalar::Bytes(bytes),
        }
    }

    /// The bytes. The text of an integer is written to `buffer`.
    #[inline]
    pub(crate) fn bytes<'a>(&'a self, buffer: &'a mut IntBuffer) -> &'a [u8] {
        self.scalar().bytes(buffer)
    }

    /// The bytes as a new vector.
    pub(crate) fn to_vec(&self) -> Vec<u8> {
        self.scalar().to_vec()
    }

    /// The integer, if [`parse_int`] accepts the bytes.
    #[inline]
    pub(crate) fn as_int(&self) -> Option<i64> {
        self.scalar().as_int()
    }

    /// Replaces the content by an integer, with encoding `int`.
    #[inline]
    pub(crate) fn set_int(&mut self, value: i64) {
        *self = StringValue::from(value);
    }

    /// The number of bytes.
    #[inline(always)]
    pub(crate) fn len(&self) -> usize {
        self.scalar().len()
    }

    /// Whether the string is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.scalar().is_empty()
    }

    /// The bytes from index `start` to `end`, both inclusive, by the rules of GETRANGE in Redis 7.0: negative indexes
    /// count from the end; those before the first byte become 0, unless both are negative and in the wrong order.
    pub(crate) fn range<'a>(&'a self, start: i64, end: i64, buffer: &'a mut IntBuffer) -> &'a [u8] {
        let bytes = self.bytes(buffer);
        if bytes.is_empty() || (start < 0 && end < 0 && start > end) {
            return &[];
        }
        let len = bytes.len() as i64;
        let absolute = |index: i64| if index < 0 { (index + len).max(0) } else { index };
        let (start, end) = (absolute(start), absolute(end).min(len - 1));
        if start > end { &[] } else { &bytes[start as usize..=end as usize] }
    }

    /// Whether a command has modified the string in place.
    pub(crate) fn is_edited(&self) -> bool {
        matches!(self.0, Encoding::Raw(_))
    }

    /// The bytes, to be modified. Changes the encoding to `raw`, even if nothing is written afterwards.
    pub(crate) fn raw_mut(&mut self) -> &mut Vec<u8> {
        if !matches!(self.0, Encoding::Raw(_)) {
            self.0 = Encoding::Raw(CowBox::new(self.to_vec()));
        }
        match &mut self.0 {
            Encoding::Raw(bytes) => bytes,
            _ => unreachable!("converted above"),
        }
    }

    /// Appends `tail`. Changes the encoding to `raw`, as APPEND does even for an empty tail. Amortised O(tail).
    pub(crate) fn append(&mut self, tail: &[u8]) {
        self.raw_mut().extend_from_slice(tail);
    }

    /// Overwrites the bytes from `offset` on, and fills a gap before them with zero bytes. An empty patch changes
    /// nothing (SETRANGE). Changes the encoding to `raw`. The caller has checked the resulting length against
    /// proto-max-bulk-len.
    pub(crate) fn set_range(&mut self, offset: usize, patch: &[u8]) {
        if patch.is_empty() {
            return;
        }
        let bytes = self.raw_mut();
        let end = offset + patch.len();
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[offset..end].copy_from_slice(patch);
    }

    /// The reply of OBJECT ENCODING in Redis 7.0: `int`, `embstr` (up to 44 bytes, never modified) or `raw`.
    pub(crate) fn encoding(&self) -> &'static str {
        match &self.0 {
            Encoding::Int(_) => "int",
            Encoding::ByteString(byte_string) if byte_string.as_slice().len() <= EMBSTR_MAX => "embstr",
            Encoding::ByteString(_) | Encoding::Raw(_) => "raw",
        }
    }

    /// Heap bytes.
    pub(crate) fn memory_usage(&self) -> usize {
        match &self.0 {
            Encoding::Int(_) => 0,
            Encoding::ByteString(byte_string) => byte_string.memory_usage(),
            Encoding::Raw(bytes) => size_of::<Vec<u8>>() + bytes.capacity(),
        }
    }
}

impl TableValue for StringValue {
    fn memory_usage(&self) -> usize {
        StringValue::memory_usage(self)
    }

    fn unshare(&mut self) {
        match &mut self.0 {
            Encoding::Int(_) => {}
            Encoding::ByteString(byte_string) => byte_string.unshare(),
            Encoding::Raw(bytes) => *bytes = CowBox::new(bytes.to_vec()),
        }
    }
}

impl From<i64> for StringValue {
    fn from(value: i64) -> StringValue {
        StringValue(Encoding::Int(value.to_ne_bytes()))
    }
}

impl From<Scalar<'_>> for StringValue {
    fn from(scalar: Scalar<'_>) -> StringValue {
        match scalar {
            Scalar::Int(int) => StringValue::from(int),
            Scalar::Bytes(bytes) => StringValue::new(bytes),
        }
    }
}

impl PartialEq for StringValue {
    fn eq(&self, other: &StringValue) -> bool {
        self.scalar() == other.scalar()
    }
}

impl Eq for StringValue {}

impl fmt::Debug for StringValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.scalar().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn token_of_36_bytes_takes_40_heap_bytes() {
        assert_eq!(StringValue::new(b"8743c9c0-0795-4907-87fd-6c719a6b4586").memory_usage(), 40);
        assert_eq!(StringValue::new(b"7 bytes").memory_usage(), 0);
        assert_eq!(StringValue::new(b"-9223372036854775808").memory_usage(), 0);
    }

    #[test]
    fn encodings_match_redis() {
        assert_eq!(StringValue::new(b"12").encoding(), "int");
        assert_eq!(StringValue::new(b"012").encoding(), "embstr");
        assert_eq!(StringValue::plain(b"6").encoding(), "embstr");
        assert_eq!(StringValue::new(&[b'x'; 44]).encoding(), "embstr");
        assert_eq!(StringValue::new(&[b'x'; 45]).encoding(), "raw");
        let mut appended = StringValue::new(b"12");
        appended.append(b"");
        assert_eq!(appended.encoding(), "raw");
        appended.set_int(13);
        assert_eq!(appended.encoding(), "int");
    }

    #[test]
    fn empty_patch_changes_nothing() {
        let mut string = StringValue::new(b"abc");
        string.set_range(100, b"");
        assert_eq!((string.len(), string.encoding()), (3, "embstr"));
    }

    #[test]
    fn ranges_match_getrange() {
        let string = StringValue::new(b"abc");
        let range = |start, end| string.range(start, end, &mut IntBuffer::new()).to_vec();
        assert_eq!(range(-10, -5), b"a");
        assert_eq!(range(-1, -2), b"");
        assert_eq!(range(0, -1), b"abc");
        assert_eq!(range(1, i64::MAX), b"bc");
        assert_eq!(range(i64::MIN, i64::MIN), b"a");
        assert_eq!(range(3, 5), b"");
    }

    #[derive(Debug, Clone)]
    enum Op {
        New(Vec<u8>),
        Int(i64),
        Append(Vec<u8>),
        SetRange(usize, Vec<u8>),
    }

    fn op() -> impl Strategy<Value = Op> {
        let bytes =
            || prop_oneof![prop::collection::vec(any::<u8>(), 0..300), "-?[0-9]{1,4}".prop_map(String::into_bytes)];
        prop_oneof![
            bytes().prop_map(Op::New),
            any::<i64>().prop_map(Op::Int),
            bytes().prop_map(Op::Append),
            (0usize..300, bytes()).prop_map(|(offset, patch)| Op::SetRange(offset, patch)),
        ]
    }

    proptest! {
        #[test]
        fn strings_match_byte_vectors(ops in prop::collection::vec(op(), 1..20)) {
            let (mut string, mut model) = (StringValue::raw(), Vec::new());
            for op in ops {
                match op {
                    Op::New(bytes) => (string, model) = (StringValue::new(&bytes), bytes),
                    Op::Int(int) => {
                        string.set_int(int);
                        model = int.to_string().into_bytes();
                    }
                    Op::Append(tail) => {
                        string.append(&tail);
                        model.extend(tail);
                    }
                    Op::SetRange(offset, patch) => {
                        string.set_range(offset, &patch);
                        if !patch.is_empty() {
                            model.resize(model.len().max(offset + patch.len()), 0);
                            model[offset..offset + patch.len()].copy_from_slice(&patch);
                        }
                    }
                }
                prop_assert_eq!(string.to_vec(), model.clone());
                prop_assert_eq!(string.len(), model.len());
                prop_assert_eq!(string.as_int(), parse_int(&model));
                prop_assert_eq!(&string, &StringValue::new(&model));
                prop_assert_eq!(&string.clone(), &string);
            }
        }
    }
}
