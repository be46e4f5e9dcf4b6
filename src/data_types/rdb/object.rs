//! Values: a byte for type and encoding, followed by the data. Written as Redis 7.0 does for the result of
//! [`Value::encoding`]; read in all encodings of Redis and Valkey.

use super::expiring_hash;
use super::foreign::skip_value;
use super::format::Format;
use super::listpack::{self, Listpack};
use super::read::{Error, Reader};
use super::stream::{StreamFormat, read_stream, write_stream};
use super::write::{IN_MEMORY, Strings, write_length, write_string};
use super::ziplist::{self, Zipmap};
use crate::base::number::{format_double, parse_double};
use crate::data_types::value::{
    EncodingLimits, Hash, HashFiller, Inserted, IntBuffer, List, Scalar, Set, SetFiller, SortedSet, SortedSetFiller,
    StringValue, Value,
};
use std::io::{self, Read, Write};

const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const SORTED_SET_TEXT: u8 = 3;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const HASH_ZIPMAP: u8 = 9;
const LIST_ZIPLIST: u8 = 10;
const SET_INTSET: u8 = 11;
const SORTED_SET_ZIPLIST: u8 = 12;
const HASH_ZIPLIST: u8 = 13;
const QUICKLIST: u8 = 14;
const HASH_LISTPACK: u8 = 16;
const SORTED_SET_LISTPACK: u8 = 17;
const QUICKLIST2: u8 = 18;
const SET_LISTPACK: u8 = 20;

/// The types of quicklist nodes.
const PLAIN: u64 = 1;
const PACKED: u64 = 2;
/// The maximum bytes in one node of a list (`list-max-listpack-size -2`).
const NODE: usize = 8 << 10;
/// Redis stores larger data in no listpack.
const LISTPACK_MAX: usize = 1 << 30;

pub(super) const DUPLICATE_FIELD: Error = Error::Corrupt("duplicate field in a hash");

/// Whether holdfast knows the layout that a type byte has on the server of this format.
pub(super) fn is_known_type(kind: u8, format: Format) -> bool {
    let is_basic = matches!(kind, STRING..=QUICKLIST | HASH_LISTPACK..=QUICKLIST2 | SET_LISTPACK);
    let is_read = is_basic || StreamFormat::of(kind).is_some() || expiring_hash::TYPES.contains(&kind);
    // The later bytes are those of Redis, and Valkey may give them another meaning.
    is_read && (kind <= expiring_hash::VALKEY_TABLE || !format.is_valkey())
}

/// The type byte of a value. In the payload of DUMP the value follows immediately, in an image after the key.
pub(crate) fn value_type(value: &Value) -> u8 {
    let compact = fits_listpack(value);
    match value {
        Value::String(_) => STRING,
        Value::List(_) => QUICKLIST2,
        Value::Set(_) if value.encoding() == "intset" => SET_INTSET,
        Value::Set(_) => SET,
        Value::Hash(hash) if hash.has_deadlines() => expiring_hash::TABLE,
        Value::Hash(_) if compact => HASH_LISTPACK,
        Value::Hash(_) => HASH,
        Value::SortedSet(_) if compact => SORTED_SET_LISTPACK,
        Value::SortedSet(_) => SORTED_SET,
        Value::Stream(_) => StreamFormat::Redis7 as u8,
    }
}

/// Appends the data that follow the type byte of [`value_type`].
pub(crate) fn push_value(out: &mut Vec<u8>, value: &Value, strings: Strings, wall_offset_ms: i64) {
    write_value(out, value, strings, wall_offset_ms).expect(IN_MEMORY);
}

/// See [`push_value`]. Writes a large collection element by element, or node by node. `wall_offset_ms` converts the
/// deadlines of hash fields to Unix time.
pub(super) fn write_value(
    out: &mut impl Write,
    value: &Value,
    strings: Strings,
    wall_offset_ms: i64,
) -> io::Result<()> {
    let compact = fits_listpack(value);
    match value {
        Value::String(string) => write_scalar(out, string.scalar(), strings),
        Value::List(list) => write_list(out, list, strings),
        Value::Stream(stream) => write_stream(out, stream, strings),
        Value::Set(set) if value.encoding() == "intset" => write_string(out, &intset(set), strings),
        Value::Set(set) => {
            write_length(out, set.len() as u64)?;
            set.iter().try_for_each(|member| write_scalar(out, member, strings))
        }
        Value::Hash(hash) if hash.has_deadlines() => expiring_hash::write_hash(out, hash, strings, wall_offset_ms),
        Value::Hash(hash) if compact => {
            let mut listpack = Listpack::new();
            for (field, value) in hash.iter() {
                listpack.push(Scalar::Bytes(field));
                listpack.push(value);
            }
            write_string(out, &listpack.finish(), strings)
        }
        Value::Hash(hash) => {
            write_length(out, hash.len() as u64)?;
            hash.iter().try_for_each(|(field, value)| {
                write_string(out, field, strings)?;
                write_scalar(out, value, strings)
            })
        }
        Value::SortedSet(set) if compact => {
            let mut listpack = Listpack::new();
            for (member, score) in set.iter() {
                listpack.push(Scalar::Bytes(member));
                listpack.push(Scalar::Bytes(&format_double(score)));
            }
            write_string(out, &listpack.finish(), strings)
        }
        Value::SortedSet(set) => {
            write_length(out, set.len() as u64)?;
            // The highest score comes first, as in Redis: then loading a skiplist inserts at its head.
            set.iter().rev().try_for_each(|(member, score)| {
                write_string(out, member, strings)?;
                out.write_all(&score.to_le_bytes())
            })
        }
    }
}

/// Whether a hash or sorted set is written as a listpack. This follows from its encoding, unless the configured limits
/// are unreasonably high.
fn fits_listpack(value: &Value) -> bool {
    value.encoding() == "listpack" && value.memory_usage() < LISTPACK_MAX
}

fn write_scalar(out: &mut impl Write, scalar: Scalar<'_>, strings: Strings) -> io::Result<()> {
    write_string(out, scalar.bytes(&mut IntBuffer::new()), strings)
}

fn write_list(out: &mut impl Write, list: &List, strings: Strings) -> io::Result<()> {
    // The number of nodes precedes them, and only packing them determines it.
    write_length(out, list_nodes(list).count() as u64)?;
    list_nodes(list).try_for_each(|node| match node {
        ListNode::Plain(element) => {
            write_length(out, PLAIN)?;
            write_scalar(out, element, strings)
        }
        ListNode::Packed(listpack) => {
            write_length(out, PACKED)?;
            write_string(out, &listpack.finish(), strings)
        }
    })
}

enum ListNode<'a> {
    Plain(Scalar<'a>),
    Packed(Listpack),
}

fn list_nodes(list: &List) -> impl Iterator<Item = ListNode<'_>> {
    let mut elements = list.iter().peekable();
    std::iter::from_fn(move || {
        let first = elements.next()?;
        if first.len() >= LISTPACK_MAX {
            return Some(ListNode::Plain(first));
        }

        let mut listpack = Listpack::new();
        listpack.push(first);
        while let Some(element) = elements.next_if(|element| listpack.size_with(element.len()) <= NODE) {
            listpack.push(element);
        }
        Some(ListNode::Packed(listpack))
    })
}

/// The size of an integer and the number of integers, each in 32 bits, followed by the integers in ascending order.
fn intset(set: &Set) -> Vec<u8> {
    let ints = || set.iter().filter_map(Scalar::as_int);
    let width = match (ints().min(), ints().max()) {
        (Some(min), Some(max)) if i32::try_from(min).is_err() || i32::try_from(max).is_err() => 8,
        (Some(min), Some(max)) if i16::try_from(min).is_err() || i16::try_from(max).is_err() => 4,
        _ => 2,
    };
    let mut out = Vec::with_capacity(8 + width * set.len());
    out.extend_from_slice(&(width as u32).to_le_bytes());
    out.extend_from_slice(&(set.len() as u32).to_le_bytes());
    ints().for_each(|int| out.extend_from_slice(&int.to_le_bytes()[..width]));
    out
}

/// Reads the data that follow the type byte `kind`. A collection may be empty; the caller decides whether that is
/// valid.
///
/// # Errors
/// [`Error`]
pub(crate) fn read_value<R: Read>(kind: u8, from: &mut Reader<R>, limits: &EncodingLimits) -> Result<Value, Error> {
    if let Some(format) = StreamFormat::of(kind) {
        return read_stream(format, from).map(Value::Stream);
    }
    match kind {
        STRING => Ok(Value::String(StringValue::new(&from.string()?))),
        LIST => read_elements(from, List::new(), |list, from| push_back(list, Scalar::Bytes(&from.string()?)))
            .map(Value::List),
        SET => fill_set(limits, |set| (0..from.length()?).try_for_each(|_| add(set, Scalar::Bytes(&from.string()?)))),
        HASH => fill_hash(limits, |hash| {
            (0..from.length()?).try_for_each(|_| {
                let (field, value) = (from.string()?, from.string()?);
                put(hash, Scalar::Bytes(&field), Scalar::Bytes(&value))
            })
        }),
        SORTED_SET | SORTED_SET_TEXT => fill_sorted_set(limits, |set| {
            (0..from.length()?).try_for_each(|_| {
                let member = from.string()?;
                let score = if kind == SORTED_SET { f64::from_le_bytes(from.array()?) } else { read_score_text(from)? };
                add_scored(set, Scalar::Bytes(&member), score)
            })
        }),
        QUICKLIST | QUICKLIST2 => quicklist(from, kind == QUICKLIST2).map(Value::List),
        LIST_ZIPLIST => {
            let mut list = List::new();
            push_all(&mut list, ziplist::Elements::new(&from.string()?)?, from)?;
            Ok(Value::List(list))
        }
        SET_INTSET => fill_set(limits, |set| read_intset(&from.string()?, set)),
        SET_LISTPACK => {
            fill_set(limits, |set| listpack::Elements::new(&from.string()?)?.try_for_each(|member| add(set, member?)))
        }
        HASH_ZIPMAP => read_hash(Zipmap::new(&from.string()?)?, limits),
        HASH_ZIPLIST => read_hash(ziplist::Elements::new(&from.string()?)?, limits),
        HASH_LISTPACK => read_hash(listpack::Elements::new(&from.string()?)?, limits),
        SORTED_SET_ZIPLIST => read_sorted_set(ziplist::Elements::new(&from.string()?)?, limits),
        SORTED_SET_LISTPACK => read_sorted_set(listpack::Elements::new(&from.string()?)?, limits),
        _ if expiring_hash::TYPES.contains(&kind) && is_known_type(kind, from.format) => {
            expiring_hash::read_hash(kind, from, limits).map(Value::Hash)
        }
        _ => match skip_value(kind, from)? {
            Some(type_name) => Err(Error::Foreign(format!("the type {type_name}"))),
            None => Err(Error::Corrupt("unknown value type")),
        },
    }
}

/// Reads a length and then this number of elements.
fn read_elements<R: Read, T>(
    from: &mut Reader<R>,
    mut value: T,
    read_one: impl Fn(&mut T, &mut Reader<R>) -> Result<(), Error>,
) -> Result<T, Error> {
    for _ in 0..from.length()? {
        read_one(&mut value, from)?;
    }
    Ok(value)
}

fn quicklist<R: Read>(from: &mut Reader<R>, kinds: bool) -> Result<List, Error> {
    read_elements(from, List::new(), |list, from| {
        if !kinds {
            return push_all(list, ziplist::Elements::new(&from.string()?)?, from);
        }
        match from.length()? {
            PLAIN => push_back(list, Scalar::Bytes(&from.string()?)),
            PACKED => push_all(list, listpack::Elements::new(&from.string()?)?, from),
            _ => Err(Error::Corrupt("unknown type of list node")),
        }
    })
}

fn push_all<'a>(
    list: &mut List,
    mut elements: impl Iterator<Item = Result<Scalar<'a>, Error>>,
    from: &mut Reader<impl Read>,
) -> Result<(), Error> {
    elements.try_for_each(|element| {
        from.count_memory(List::ELEMENT_BYTES as u64)?;
        push_back(list, element?)
    })
}

fn push_back(list: &mut List, element: Scalar<'_>) -> Result<(), Error> {
    list.push_back(element.bytes(&mut IntBuffer::new()));
    Ok(())
}

fn fill_set(
    limits: &EncodingLimits,
    fill: impl FnOnce(&mut SetFiller<'_>) -> Result<(), Error>,
) -> Result<Value, Error> {
    let mut set = Set::new();
    fill(&mut set.filler(limits))?;
    Ok(Value::Set(set))
}

fn add(set: &mut SetFiller<'_>, member: Scalar<'_>) -> Result<(), Error> {
    let is_new = match member {
        Scalar::Int(int) => set.insert_int(int),
        Scalar::Bytes(bytes) => set.insert(bytes),
    };
    if is_new { Ok(()) } else { Err(Error::Corrupt("duplicate member in a set")) }
}

fn fill_hash(
    limits: &EncodingLimits,
    fill: impl FnOnce(&mut HashFiller<'_>) -> Result<(), Error>,
) -> Result<Value, Error> {
    let mut hash = Hash::new();
    fill(&mut hash.filler(limits))?;
    Ok(Value::Hash(hash))
}

fn put(hash: &mut HashFiller<'_>, field: Scalar<'_>, value: Scalar<'_>) -> Result<(), Error> {
    let is_new = hash.insert(field.bytes(&mut IntBuffer::new()), value.bytes(&mut IntBuffer::new()), None);
    if is_new { Ok(()) } else { Err(DUPLICATE_FIELD) }
}

fn fill_sorted_set(
    limits: &EncodingLimits,
    fill: impl FnOnce(&mut SortedSetFiller<'_>) -> Result<(), Error>,
) -> Result<Value, Error> {
    let mut set = SortedSet::new();
    set.fill(limits, fill)?;
    Ok(Value::SortedSet(set))
}

fn add_scored(set: &mut SortedSetFiller<'_>, member: Scalar<'_>, score: f64) -> Result<(), Error> {
    if score.is_nan() {
        return Err(Error::Corrupt("a score is not a number"));
    }
    match set.insert(member.bytes(&mut IntBuffer::new()), score) {
        Inserted::Added => Ok(()),
        Inserted::Updated | Inserted::Unchanged => Err(Error::Corrupt("duplicate member in a sorted set")),
    }
}

fn read_hash<'a>(
    mut elements: impl Iterator<Item = Result<Scalar<'a>, Error>>,
    limits: &EncodingLimits,
) -> Result<Value, Error> {
    fill_hash(limits, |hash| {
        while let Some((field, value)) = pair(&mut elements)? {
            put(hash, field, value)?;
        }
        Ok(())
    })
}

fn read_sorted_set<'a>(
    mut elements: impl Iterator<Item = Result<Scalar<'a>, Error>>,
    limits: &EncodingLimits,
) -> Result<Value, Error> {
    fill_sorted_set(limits, |set| {
        while let Some((member, score)) = pair(&mut elements)? {
            let score = match score {
                Scalar::Int(int) => int as f64,
                Scalar::Bytes(text) => parse_double(text).ok_or(Error::Corrupt("a score is not a number"))?,
            };
            add_scored(set, member, score)?;
        }
        Ok(())
    })
}

#[inline(always)]
fn pair<'a>(
    elements: &mut impl Iterator<Item = Result<Scalar<'a>, Error>>,
) -> Result<Option<(Scalar<'a>, Scalar<'a>)>, Error> {
    let Some(first) = elements.next().transpose()? else { return Ok(None) };
    let Some(second) = elements.next() else { return Err(Error::Corrupt("odd number of elements in a list of pairs")) };
    Ok(Some((first, second?)))
}

fn read_intset(bytes: &[u8], set: &mut SetFiller<'_>) -> Result<(), Error> {
    let mut rest = Reader::new(bytes);
    let (width, count) = (u32::from_le_bytes(rest.array()?), u32::from_le_bytes(rest.array()?));
    if !matches!(width, 2 | 4 | 8) || rest.remaining() as u64 != u64::from(width) * u64::from(count) {
        return Err(Error::Corrupt("wrong size of an intset"));
    }
    for _ in 0..count {
        let int = match width {
            2 => i16::from_le_bytes(rest.array()?).into(),
            4 => i32::from_le_bytes(rest.array()?).into(),
            _ => i64::from_le_bytes(rest.array()?),
        };
        add(set, Scalar::Int(int))?;
    }
    Ok(())
}

/// A score in the format up to version 7: a byte with the length of a text, or a byte for a special value.
fn read_score_text<R: Read>(from: &mut Reader<R>) -> Result<f64, Error> {
    match from.byte()? {
        255 => Ok(f64::NEG_INFINITY),
        254 => Ok(f64::INFINITY),
        253 => Ok(f64::NAN),
        length => {
            let text = from.bytes(length.into())?;
            parse_double(&text).ok_or(Error::Corrupt("a score is not a number"))
        }
    }
}

#[cfg(test)]
mod tests;
