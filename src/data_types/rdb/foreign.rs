//! The data that holdfast has no type for: the types that Redis and Valkey have added lately, and all that modules
//! store. This file names them and finds their end, so that the rest of an image stays readable.

use super::Format;
use super::read::{Error, Reader};
use std::io::Read;
use std::ops::RangeInclusive;

/// The format of release candidates of Redis 4.0. Only the module can find its end.
const OPAQUE_MODULE: u8 = 6;
const MODULE: u8 = 7;
const ARRAY: u8 = 28;
/// Hashes of Redis 8.10 that share their field names through a template.
const COMPACT_HASHES: RangeInclusive<u8> = 29..=32;
/// The types of Redis 8.12. Only its experimental builds have the rate limiter.
const BITMAP: u8 = 33;
const EXPIRING_SET_LISTPACK: u8 = 34;
const EXPIRING_SET: u8 = 35;
const RATE_LIMITER: u8 = 36;
/// Only in Valkey.
const PATH_HASH: u8 = 23;

/// Data in an image that holdfast cannot store.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Foreign {
    /// A key, and the name of its type as TYPE returns it.
    Key { name: Vec<u8>, type_name: String },
    /// Data that a module stores outside of values, such as the definition of a search index.
    ModuleData { module: String },
}

impl Foreign {
    /// The names of types that also the commands of a source can create.
    pub(crate) const ARRAY: &str = "array";
    pub(crate) const BITMAP: &str = "bitmap";
    pub(crate) const EXPIRING_SET: &str = "set with expiring members";
    pub(crate) const PATH_HASH: &str = "pathhash";
}

/// If holdfast lacks the type `kind`: reads the value to its end, and returns the name of the type.
pub(super) fn skip_value<R: Read>(kind: u8, from: &mut Reader<R>) -> Result<Option<String>, Error> {
    let has_types_of_8_12 = from.format.is_redis_since(Format::REDIS_8_12);
    let name = match kind {
        OPAQUE_MODULE => return Err(Error::Foreign(format!("the type {}", type_name(from.length()?)))),
        MODULE => return skip_module_data(from).map(Some),
        ARRAY => skip_array(from).map(|()| Foreign::ARRAY),
        // The length in bytes, and the compressed bits.
        BITMAP if has_types_of_8_12 => from.length().and_then(|_| from.string()).map(|_| Foreign::BITMAP),
        EXPIRING_SET_LISTPACK | EXPIRING_SET if has_types_of_8_12 => {
            skip_expiring_set(kind, from).map(|()| Foreign::EXPIRING_SET)
        }
        RATE_LIMITER if has_types_of_8_12 => from.length().map(|_| "gcra"),
        PATH_HASH if from.format == Format::VALKEY_9_2 => skip_path_hash(from).map(|()| Foreign::PATH_HASH),
        _ if from.format.is_redis_since(Format::REDIS_8_10) && COMPACT_HASHES.contains(&kind) => Err(compact_hash()),
        _ => return Ok(None),
    };
    name.map(|name| Some(name.to_owned()))
}

/// Such a key cannot be skipped like the others, because clients use it as an ordinary hash.
pub(super) fn compact_hash() -> Error {
    Error::Foreign("a compact hash of Redis 8.10".to_owned())
}

/// Reads the id of a module's type and the items after it. Returns the name of the type.
pub(super) fn skip_module_data<R: Read>(from: &mut Reader<R>) -> Result<String, Error> {
    let id = from.length()?;
    skip_module_items(from)?;
    Ok(type_name(id))
}

/// Reads what modules have attached to the next key (Redis 8.6): for each class an id of 32 bits, and items.
pub(super) fn skip_key_metadata<R: Read>(from: &mut Reader<R>) -> Result<(), Error> {
    for _ in 0..from.length()? {
        from.array::<4>()?;
        skip_module_items(from)?;
    }
    Ok(())
}

/// Each item begins with its format, and 0 follows the last one.
fn skip_module_items<R: Read>(from: &mut Reader<R>) -> Result<(), Error> {
    loop {
        match from.length()? {
            0 => return Ok(()),
            1 | 2 => drop(from.length()?),
            3 => drop(from.array::<{ size_of::<f32>() }>()?),
            4 => drop(from.array::<{ size_of::<f64>() }>()?),
            5 => drop(from.string()?),
            _ => return Err(Error::Corrupt("unknown item in the data of a module")),
        }
    }
}

/// An id has nine characters of six bits, and then ten bits for a version.
fn type_name(id: u64) -> String {
    const CHARACTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    (0..9).map(|nth| char::from(CHARACTERS[(id >> (58 - 6 * nth)) as usize % 64])).collect()
}

/// The number of elements, an optional index for the next insertion, and each element with its index and format.
fn skip_array<R: Read>(from: &mut Reader<R>) -> Result<(), Error> {
    let count = from.length()?;
    if from.length()? != 0 {
        from.length()?;
    }
    for _ in 0..count {
        from.length()?;
        match from.length()? {
            0 | 3 => drop(from.string()?),
            1 | 2 => drop(from.array::<8>()?),
            _ => return Err(Error::Corrupt("unknown element in an array")),
        }
    }
    Ok(())
}

/// The earliest deadline, and then a listpack, or the number of members and each one after its deadline.
fn skip_expiring_set<R: Read>(kind: u8, from: &mut Reader<R>) -> Result<(), Error> {
    from.array::<8>()?;
    if kind == EXPIRING_SET_LISTPACK {
        return from.string().map(drop);
    }
    (0..from.length()?).try_for_each(|_| from.length().and_then(|_| from.string()).map(drop))
}

/// The number of paths, and each path with the number of its fields and their pairs.
fn skip_path_hash<R: Read>(from: &mut Reader<R>) -> Result<(), Error> {
    for _ in 0..from.length()? {
        from.string()?;
        for _ in 0..from.length()? {
            from.string()?;
            from.string()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From DUMP of Redis 8.8 after `ARINSERT k a 123456789012345678` and `ARSET k 100000 -7`.
    const AN_ARRAY: &[u8] = b"\x1c\x03\x01\x01\x00\x03\x01a\x01\x01\x4e\xf3\x30\xa6\x4b\x9b\xb6\x01\
        \x80\x00\x01\x86\xa0\x01\xf9\xff\xff\xff\xff\xff\xff\xff";
    /// From DUMP of Redis 8.8 after `VADD k VALUES 2 1 2 a`.
    const A_VECTOR_SET: &[u8] = b"\x07\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00\x02\x02\x02\x01\x02\x50\
        \x01\x02\x00\x05\x01a\x05\x02\x3f\x7f\x02\x06\x02\x01\x02\x80\x01\x00\x00\x00\x02\x00\x02\x20\x02\x00\x02\x81\
        \x3f\x64\xf9\x2e\x40\x0f\x1b\xbd\x00";

    #[test]
    fn foreign_values_are_named_and_read_to_their_end() {
        let (redis, valkey) = (Format::REDIS_8_12, Format::VALKEY_9_2);
        for (format, value, name) in [
            (Format::REDIS_8_8, AN_ARRAY, "array"),
            (Format::REDIS_8_8, A_VECTOR_SET, "vectorset"),
            (redis, b"\x21\x41\x00\x08\0\0\0\0\0\0\0\0", "bitmap"),
            (redis, b"\x22\x09\0\0\0\0\0\0\0\x0c\x0c\0\0\0\x02\0\x81a\x02\x09\x01\xff", "set with expiring members"),
            (redis, b"\x23\x09\0\0\0\0\0\0\0\x02\x01\x01a\x00\xc0\x07", "set with expiring members"),
            (redis, b"\x24\x80\x01\x02\x03\x04", "gcra"),
            (valkey, b"\x17\x02\x01a\x02\x01f\x01v\x01g\xc0\x07\x03a/b\x01\x01f\x01v", "pathhash"),
        ] {
            let skip = |end: usize| {
                let mut reader = Reader::new(&value[1..end]);
                reader.format = format;
                skip_value(value[0], &mut reader).map(|name| (name, reader.remaining()))
            };
            assert_eq!(skip(value.len()).expect(name), (Some(name.to_owned()), 0));
            assert!((1..value.len()).all(|end| matches!(skip(end), Err(Error::CutShort))), "{name}");
        }
    }
}
