//! Hashes whose fields have deadlines, as Unix time in milliseconds. holdfast reads the formats of Redis and of Valkey,
//! and writes the one of Redis 7.4 for large hashes.

use super::listpack;
use super::object::DUPLICATE_FIELD;
use super::read::{Error, Reader};
use super::write::{Strings, write_length, write_string};
use crate::data_types::value::{EncodingLimits, FieldDeadline, FieldRow, Hash, IntBuffer, Scalar};
use std::io::{self, Read, Write};

/// In Valkey: each pair is followed by its deadline, or by -1.
pub(super) const VALKEY_TABLE: u8 = 22;
/// In release candidates of Redis 7.4: like the next two, without the earliest deadline.
const EARLY_TABLE: u8 = 22;
const EARLY_LISTPACK: u8 = 23;
/// The earliest deadline comes first. Each pair follows its deadline, counted from 1 for the earliest one, or 0.
pub(super) const TABLE: u8 = 24;
/// The earliest deadline comes first. In the listpack, each pair is followed by its deadline, or by 0.
const LISTPACK: u8 = 25;

pub(super) const TYPES: std::ops::RangeInclusive<u8> = VALKEY_TABLE..=LISTPACK;

/// Writes the data that follow the type byte [`TABLE`]. `wall_offset_ms` converts deadlines to Unix time.
pub(super) fn write_hash(out: &mut impl Write, hash: &Hash, strings: Strings, wall_offset_ms: i64) -> io::Result<()> {
    let unix_ms = |deadline: FieldDeadline| deadline.to_unix(wall_offset_ms).at_ms();
    let first_ms = hash.deadlines().map(|(_, deadline)| unix_ms(deadline)).min().unwrap_or_default();
    out.write_all(&first_ms.to_le_bytes())?;
    write_length(out, hash.len() as u64)?;
    hash.rows().try_for_each(|FieldRow { field, value, deadline }| {
        write_length(out, deadline.map_or(0, |deadline| (unix_ms(deadline) - first_ms + 1) as u64))?;
        write_string(out, field, strings)?;
        write_string(out, value.bytes(&mut IntBuffer::new()), strings)
    })
}

/// Reads the data that follow a type byte of [`TYPES`].
pub(super) fn read_hash<R: Read>(kind: u8, from: &mut Reader<R>, limits: &EncodingLimits) -> Result<Hash, Error> {
    let mut hash = Hash::new();
    let mut filler = hash.filler(limits);
    let mut add = |field: &[u8], value: &[u8], deadline_ms: Option<i64>| {
        if deadline_ms.is_some_and(i64::is_negative) {
            return Err(INVALID_DEADLINE);
        }
        let is_new = filler.insert(field, value, deadline_ms.map(|at_ms| FieldDeadline::new(at_ms, true)));
        if is_new { Ok(()) } else { Err(DUPLICATE_FIELD) }
    };
    match (kind, from.format.is_valkey()) {
        (VALKEY_TABLE, true) => {
            for _ in 0..from.length()? {
                let (field, value, at_ms) = (from.string()?, from.string()?, i64::from_le_bytes(from.array()?));
                add(&field, &value, Some(at_ms).filter(|at_ms| *at_ms != -1))?;
            }
        }
        (EARLY_TABLE | TABLE, false) => {
            let first_ms = if kind == TABLE { i64::from_le_bytes(from.array()?) } else { 1 };
            for _ in 0..from.length()? {
                let after_first = from.length()?.checked_sub(1);
                let at_ms = after_first.map(|ms| first_ms.checked_add_unsigned(ms).ok_or(INVALID_DEADLINE));
                add(&from.string()?, &from.string()?, at_ms.transpose()?)?;
            }
        }
        (EARLY_LISTPACK | LISTPACK, false) => {
            if kind == LISTPACK {
                from.array::<8>()?;
            }
            read_listpack(&from.string()?, add)?;
        }
        _ => return Err(Error::Corrupt("unknown value type")),
    }
    Ok(hash)
}

const INVALID_DEADLINE: Error = Error::Corrupt("invalid deadline of a hash field");

fn read_listpack(
    bytes: &[u8],
    mut add: impl FnMut(&[u8], &[u8], Option<i64>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut elements = listpack::Elements::new(bytes)?;
    while let Some(field) = elements.next().transpose()? {
        let mut next = || elements.next().unwrap_or(Err(Error::Corrupt("a hash field without value or deadline")));
        let (value, at_ms): (Scalar<'_>, _) = (next()?, next()?.as_int().ok_or(INVALID_DEADLINE)?);
        add(field.bytes(&mut IntBuffer::new()), value.bytes(&mut IntBuffer::new()), Some(at_ms).filter(|at| *at != 0))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{Format, Payload, dump};
    use super::*;
    use crate::data_types::value::Value;
    use proptest::prelude::*;

    /// From DUMP after `HSET k a 1 b x c y`, `HPEXPIREAT k 4000000000000 FIELDS 1 c` and `HPEXPIREAT k 4000000000005
    /// FIELDS 1 b`.
    const OF_REDIS: &[u8] = b"\x19\x00\x40\x94\x52\xa3\x03\x00\x00\x2e\x2e\x00\x00\x00\x09\x00\
        \x81c\x02\x81y\x02\xf4\x00\x40\x94\x52\xa3\x03\x00\x00\x09\x81b\x02\x81x\x02\xf4\x05\x40\x94\x52\xa3\x03\
        \x00\x00\x09\x81a\x02\x01\x01\x00\x01\xff";
    const OF_VALKEY: &[u8] = b"\x16\x03\x01a\xc0\x01\xff\xff\xff\xff\xff\xff\xff\xff\
        \x01b\x01x\x05\x40\x94\x52\xa3\x03\x00\x00\x01c\x01y\x00\x40\x94\x52\xa3\x03\x00\x00";

    fn read(bytes: &[u8], format: Format) -> Result<Hash, Error> {
        let mut reader = Reader::new(&bytes[1..]);
        reader.format = format;
        read_hash(bytes[0], &mut reader, &EncodingLimits::default())
    }

    fn hash_of<'a>(fields: impl IntoIterator<Item = (&'a str, &'a str, Option<i64>)>) -> Hash {
        let mut hash = Hash::new();
        for (field, value, at_ms) in fields {
            hash.insert(field.as_bytes(), value.as_bytes(), &EncodingLimits::default());
            at_ms.map(|at_ms| hash.set_deadline(field.as_bytes(), FieldDeadline::new(at_ms, true)));
        }
        hash
    }

    #[test]
    fn hashes_of_redis_and_valkey_are_read() {
        let expected =
            hash_of([("a", "1", None), ("b", "x", Some(4_000_000_000_005)), ("c", "y", Some(4_000_000_000_000))]);
        assert_eq!(read(OF_REDIS, Format::REDIS_8_8).expect("sound"), expected);
        assert_eq!(read(&[&[23], &OF_REDIS[9..]].concat(), Format::REDIS_7_4).expect("sound"), expected);
        assert_eq!(read(OF_VALKEY, Format::VALKEY_9).expect("sound"), expected);
        assert_eq!(read(b"\x16\x01\x09\x01f\x01v", Format::REDIS_7_4).expect("sound"), hash_of([("f", "v", Some(9))]));
        read(OF_REDIS, Format::VALKEY_9).expect_err("Valkey has no such type");
    }

    proptest! {
        #[test]
        fn hashes_round_trip_and_truncated_ones_are_refused(
            fields in prop::collection::vec(("[a-z]{0,3}", ".{0,70}", prop::option::of(0i64..1 << 47)), 1..20),
            cut in any::<prop::sample::Index>(),
        ) {
            let value = Value::Hash(hash_of(fields.iter().map(|(field, value, at)| (&field[..], &value[..], *at))));
            let sealed = dump(&value, 0);
            let payload = Payload::open(&sealed).expect("sound");
            prop_assert_eq!(payload.format == Format::REDIS_7_0, !value.has_field_deadlines());
            prop_assert_eq!(payload.value(true, &EncodingLimits::default()).expect("sound"), value);
            prop_assert!(read(&sealed[..=cut.index(sealed.len() - 11)], payload.format).is_err());
        }
    }
}
