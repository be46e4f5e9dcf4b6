//! The types of values: string, list, hash, set, sorted set, stream. They are pure data: no keys, TTL, replies or
//! clock. The caller passes the random number generator.
//!
//! The storage format is private; [`Value::encoding`] returns the name that Redis 7.0 would report. The layout is
//! optimised for locks: a `Value` takes 10 bytes, and a held Redisson lock, a hash with one 38-byte owner, adds one
//! heap block of 40 bytes. To achieve this, pointers are stored unaligned (`byte_string.rs`) and each small
//! collection is one block (`packed.rs`).
//!
//! A snapshot shares a large collection with the keyspace, and a command copies only the pages that it changes
//! (`pages.rs`, `shared.rs`).

use std::ops::Range;

mod byte_string;
mod hash;
mod list;
mod packed;
mod pages;
mod rank_tree;
mod scalar;
mod set;
mod shared;
mod sorted_set;
pub(crate) mod stream;
mod string;
mod table;

pub(crate) use hash::{FieldDeadline, FieldRow, FieldTime};
pub(crate) use hash::{Hash, HashFiller, IncrementError};
pub(crate) use list::List;
pub(crate) use scalar::{IntBuffer, Scalar};
pub(crate) use set::{Set, SetFiller};
pub(crate) use sorted_set::{Inserted, LexBound, SortedSet, SortedSetFiller};
pub(crate) use stream::Stream;
pub(crate) use string::StringValue;
use table::TableValue;

/// A value of one of the six types.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    /// Bytes or an integer.
    String(StringValue),
    /// A sequence.
    List(List),
    /// A map.
    Hash(Hash),
    /// A set.
    Set(Set),
    /// A set ordered by score.
    SortedSet(SortedSet),
    /// Entries with ascending ids, and consumer groups.
    Stream(Stream),
}

const _: () = assert!(size_of::<Value>() == 10 && align_of::<Value>() == 1 && size_of::<Option<Value>>() == 10);

impl Value {
    /// The reply of TYPE: `string`, `list`, `hash`, `set`, `zset` or `stream`.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Value::String(_) => "string",
            Value::List(_) => "list",
            Value::Hash(_) => "hash",
            Value::Set(_) => "set",
            Value::SortedSet(_) => "zset",
            Value::Stream(_) => "stream",
        }
    }

    /// A copy that takes its memory at once. A clone of a large collection does so at the first change, which may be a
    /// command that `maxmemory` does not refuse.
    pub(crate) fn deep_copy(&self) -> Value {
        let mut copy = self.clone();
        match &mut copy {
            Value::String(string) => string.unshare(),
            Value::List(list) => list.unshare(),
            Value::Hash(hash) => hash.unshare(),
            Value::Set(set) => set.unshare(),
            Value::SortedSet(set) => set.unshare(),
            Value::Stream(stream) => stream.unshare(),
        }
        copy
    }

    /// A clone for a snapshot. A later change of a large collection copies only the pages that it concerns, while after
    /// [`Clone::clone`] it may copy all. O(number of pages).
    pub(crate) fn share(&mut self) -> Value {
        match self {
            Value::List(list) => Value::List(list.share()),
            Value::Hash(hash) => Value::Hash(hash.share()),
            Value::Set(set) => Value::Set(set.share()),
            Value::SortedSet(set) => Value::SortedSet(set.share()),
            Value::String(_) | Value::Stream(_) => self.clone(),
        }
    }

    /// Whether this is a hash in which a field has a deadline.
    #[inline]
    pub(crate) fn has_field_deadlines(&self) -> bool {
        matches!(self, Value::Hash(hash) if hash.has_deadlines())
    }

    /// The reply of OBJECT ENCODING in Redis 7.0.
    pub(crate) fn encoding(&self) -> &'static str {
        match self {
            Value::String(string) => string.encoding(),
            Value::List(list) => list.encoding(),
            Value::Hash(hash) => hash.encoding(),
            Value::Set(set) => set.encoding(),
            Value::SortedSet(set) => set.encoding(),
            Value::Stream(_) => "stream",
        }
    }

    /// The number of bytes of a string, or the number of elements, fields, members or entries of the other types.
    pub(crate) fn len(&self) -> usize {
        match self {
            Value::String(string) => string.len(),
            Value::List(list) => list.len(),
            Value::Hash(hash) => hash.len(),
            Value::Set(set) => set.len(),
            Value::SortedSet(set) => set.len(),
            Value::Stream(stream) => stream.entries().len(),
        }
    }

    /// Whether [`Value::len`] is 0.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Value::String(string) => string.is_empty(),
            Value::List(list) => list.is_empty(),
            Value::Hash(hash) => hash.is_empty(),
            Value::Set(set) => set.is_empty(),
            Value::SortedSet(set) => set.is_empty(),
            Value::Stream(stream) => stream.entries().len() == 0,
        }
    }

    /// Whether a key can have this value. A key with an empty collection must be deleted, but an empty string or stream
    /// stays.
    pub(crate) fn can_be_stored(&self) -> bool {
        matches!(self, Value::String(_) | Value::Stream(_)) || !self.is_empty()
    }

    /// Heap bytes, without the 10 bytes of the `Value` itself. O(1), or O(number of groups) for a stream.
    pub(crate) fn memory_usage(&self) -> usize {
        match self {
            Value::String(string) => string.memory_usage(),
            Value::List(list) => list.memory_usage(),
            Value::Hash(hash) => hash.memory_usage(),
            Value::Set(set) => set.memory_usage(),
            Value::SortedSet(set) => set.memory_usage(),
            Value::Stream(stream) => stream.memory_usage(),
        }
    }

    /// Like [`Value::memory_usage`], but without spare capacity. So the removal of an element takes off as much as its
    /// addition has added.
    pub(crate) fn data_bytes(&self) -> usize {
        match self {
            Value::String(string) => string.len(),
            Value::List(list) => list.data_bytes(),
            Value::Hash(hash) => hash.data_bytes(),
            Value::Set(set) => set.data_bytes(),
            Value::SortedSet(set) => set.data_bytes(),
            Value::Stream(stream) => stream.memory_usage(),
        }
    }
}

/// The indexes from `start` to `end`, both inclusive and counted from the end if negative, as LRANGE, LTRIM, ZRANGE and
/// ZREMRANGEBYRANK of Redis 7.0 read them for `len` elements: empty if in the wrong order or outside.
pub(crate) fn index_range(start: i64, end: i64, len: usize) -> Range<usize> {
    let len = len as i64;
    let absolute = |index: i64| if index < 0 { index + len } else { index };
    let (start, end) = (absolute(start).max(0), absolute(end).min(len - 1));
    if start > end { 0..0 } else { start as usize..end as usize + 1 }
}

/// Size limits of the compact encodings, from the settings with the same names. A value that exceeds a limit changes
/// its encoding permanently; raising a limit does not change existing values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EncodingLimits {
    /// Fields of a `listpack` hash.
    pub(crate) hash_max_listpack_entries: usize,
    /// Bytes of a field or value of a `listpack` hash.
    pub(crate) hash_max_listpack_value: usize,
    /// Members of an `intset`.
    pub(crate) set_max_intset_entries: usize,
    /// Members of a `listpack` sorted set.
    pub(crate) zset_max_listpack_entries: usize,
    /// Bytes of a member of a `listpack` sorted set.
    pub(crate) zset_max_listpack_value: usize,
    /// Size of one node of a list in Redis. Without effect here: a list is always a `quicklist`.
    pub(crate) list_max_listpack_size: i64,
}

impl Default for EncodingLimits {
    fn default() -> EncodingLimits {
        EncodingLimits {
            hash_max_listpack_entries: 128,
            hash_max_listpack_value: 64,
            set_max_intset_entries: 512,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            list_max_listpack_size: -2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_indexes_count_from_the_end() {
        assert_eq!(index_range(0, -1, 3), 0..3);
        assert_eq!(index_range(-100, 100, 3), 0..3);
        assert_eq!(index_range(-2, -2, 3), 1..2);
        assert!(index_range(2, 1, 3).is_empty());
        assert!(index_range(-10, -5, 3).is_empty());
        assert!(index_range(3, 5, 3).is_empty());
        assert!(index_range(0, -1, 0).is_empty());
        assert_eq!(index_range(i64::MIN, i64::MAX, 3), 0..3);
    }

    #[test]
    fn clone_shares_a_large_collection_until_it_changes() {
        let limits = EncodingLimits::default();
        let mut hash = Hash::new();
        hash.insert(b"field", &[b'x'; 1000], &limits);
        let value = Value::Hash(hash.clone());
        let address = |value: &Value| {
            let Value::Hash(hash) = value else { panic!("a hash") };
            hash.get(b"field").map(|text| text.bytes(&mut IntBuffer::new()).as_ptr())
        };
        assert_eq!(address(&value), address(&value.clone()));
        assert_ne!(address(&value), address(&value.deep_copy()));
        hash.insert(b"other", b"1", &limits);
        assert_eq!((value.len(), hash.len()), (1, 2));
    }

    /// The addresses of the elements of a collection.
    fn addresses(value: &Value) -> Vec<*const u8> {
        let address = |element: Scalar<'_>| element.bytes(&mut IntBuffer::new()).as_ptr();
        match value {
            Value::List(list) => list.iter().map(address).collect(),
            Value::Hash(hash) => hash.iter().map(|(field, _)| field.as_ptr()).collect(),
            Value::Set(set) => set.iter().map(address).collect(),
            Value::SortedSet(set) => set.iter().map(|(member, _)| member.as_ptr()).collect(),
            Value::String(_) | Value::Stream(_) => unreachable!("no test has them"),
        }
    }

    fn add_job(value: &mut Value, number: u32, bytes: usize) {
        let (job, limits) = (format!("job {number:bytes$}").into_bytes(), EncodingLimits::default());
        match value {
            Value::List(list) => list.push_back(&job),
            Value::Hash(hash) => drop(hash.insert(&job, b"1", &limits)),
            Value::Set(set) => drop(set.insert(&job, &limits)),
            Value::SortedSet(set) => drop(set.insert(&job, f64::from(number), &limits)),
            Value::String(_) | Value::Stream(_) => unreachable!("no test has them"),
        }
    }

    #[test]
    fn addition_during_a_snapshot_copies_few_elements_and_a_deep_copy_all() {
        let empty = [
            Value::List(List::new()),
            Value::Hash(Hash::new()),
            Value::Set(Set::new()),
            Value::SortedSet(SortedSet::new()),
        ];
        for (mut value, bytes) in empty.iter().flat_map(|value| [(value.clone(), 20), (value.clone(), 300)]) {
            (0..2000).for_each(|number| add_job(&mut value, number, bytes));
            let (before, snapshot) = (value.deep_copy(), value.share());
            add_job(&mut value, 2000, bytes);

            let copied_in =
                |other: &Value| addresses(&snapshot).into_iter().zip(addresses(other)).filter(|(a, b)| a != b).count();
            assert!(copied_in(&value) < 100, "{}", value.type_name());
            assert_eq!(copied_in(&value.deep_copy()), 2000);
            assert!(before == snapshot && value.len() == 2001);
        }
    }

    #[test]
    fn copy_of_a_value_is_equal_and_independent() {
        let limits = EncodingLimits::default();
        let mut hash = Hash::new();
        hash.insert(b"field", b"1", &limits);
        let value = Value::Hash(hash);
        let mut copy = value.clone();
        assert_eq!(value, copy);
        let Value::Hash(hash) = &mut copy else { panic!("a copy has the type of its original") };
        hash.insert(b"field", b"2", &limits);
        assert_ne!(value, copy);
        assert_eq!((value.type_name(), value.encoding(), value.len()), ("hash", "listpack", 1));
    }
}
