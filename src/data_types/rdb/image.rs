//! Images of a whole data set: the content of `dump.rdb`, which replicas also receive.

use super::foreign::{Foreign, compact_hash, skip_key_metadata, skip_module_data, skip_value};
use super::format::COMPRESSED_MAGIC;
use super::object::{read_value, value_type, write_value};
use super::read::{Error, Reader};
use super::write::{Strings, write_length, write_string, write_tagged};
use super::{CHECKSUM, FUNCTION, Format};
use crate::base::secrets::hash_secrets;
use crate::data_types::value::{EncodingLimits, Value};
use std::io::{self, Read, Write};

/// The first bytes of all parts of an image except keys.
const NO_EVICTION: u8 = 241;
const HASH_TEMPLATE: u8 = 242;
/// Only in Valkey, which sends it only to a replica that asks for it.
const INLINE_COMMAND: u8 = 242;
pub(super) const KEY_METADATA: u8 = 243;
/// Only in Valkey.
const SLOT_IMPORT: u8 = 243;
const SLOT_SIZES: u8 = 244;
const OLD_FUNCTION: u8 = 246;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX: u8 = 250;
const RESIZE: u8 = 251;
const EXPIRE_MS: u8 = 252;
const EXPIRE_S: u8 = 253;
const SELECT: u8 = 254;
const END: u8 = 255;

/// A part of an image.
#[derive(Debug, PartialEq)]
pub(crate) enum Item {
    /// A key, which may be expired.
    Key {
        /// The index of its database.
        db: usize,
        /// Its name.
        name: Vec<u8>,
        /// Its value, never an empty collection.
        value: Value,
        /// Its deadline as Unix time.
        expires_ms: Option<i64>,
        /// Seconds since its last access, if the image has it.
        idle_s: Option<u64>,
    },
    /// A library of functions: its code.
    Function(Vec<u8>),
    /// A note of holdfast. Other servers ignore it.
    Note {
        /// Its name.
        name: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
    },
}

/// The names of all notes begin with this.
const NOTE_PREFIX: &[u8] = b"holdfast-";

/// An error in an image, and its approximate position.
#[derive(Debug, thiserror::Error)]
#[error("{error} (near byte {at})")]
pub(crate) struct ImageError {
    /// The number of bytes read before the error.
    pub(crate) at: u64,
    /// The error.
    pub(crate) error: Error,
}

/// Optional features of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ImageOptions {
    /// How strings are written.
    pub(crate) strings: Strings,
    /// Whether there is a checksum at the end; if not, it is 0.
    pub(crate) has_checksum: bool,
}

impl Default for ImageOptions {
    fn default() -> Self {
        Self { strings: Strings::Compressed, has_checksum: true }
    }
}

/// Writes an image key by key. The caller writes all keys of a database together.
pub(crate) struct ImageWriter<W> {
    out: ChecksumWriter<W>,
    db: Option<usize>,
    strings: Strings,
    format: Format,
}

impl<W: Write> ImageWriter<W> {
    #[cfg(test)]
    pub(crate) fn new(out: W, version: &str, form: ImageOptions) -> io::Result<Self> {
        Self::with_format(Format::REDIS_7_0, out, version, form)
    }

    /// Begins an image; `out` should be buffered. `version` is the version of the server.
    pub(crate) fn with_format(format: Format, out: W, version: &str, form: ImageOptions) -> io::Result<Self> {
        let out = ChecksumWriter { out, checksum: form.has_checksum.then(|| CHECKSUM.digest()) };
        let mut image = Self { out, db: None, strings: form.strings, format };
        image.out.write_all(format.header().as_bytes())?;
        image.write_part(AUX, &[b"redis-ver", version.as_bytes()])?;
        Ok(image)
    }

    /// Adds a note for holdfast. Its name must begin with `holdfast-`.
    ///
    /// # Errors
    /// Those of `out`.
    pub(crate) fn note(&mut self, name: &[u8], value: &[u8]) -> io::Result<()> {
        debug_assert!(name.starts_with(NOTE_PREFIX), "the reader skips all other notes");
        self.write_part(AUX, &[name, value])
    }

    /// Adds a library of functions. Libraries must come before the keys.
    ///
    /// # Errors
    /// Those of `out`.
    pub(crate) fn library(&mut self, code: &[u8]) -> io::Result<()> {
        self.write_part(FUNCTION, &[code])
    }

    #[cfg(test)]
    pub(crate) fn key(&mut self, db: usize, name: &[u8], value: &Value, expires_ms: Option<i64>) -> io::Result<()> {
        self.key_at_offset((db, name), value, expires_ms, 0)
    }

    /// Adds a key, with its deadline as Unix time. `wall_offset_ms` converts the deadlines of hash fields to Unix time.
    ///
    /// # Errors
    /// Those of `out`, and one if the value needs a later format than the image has.
    pub(crate) fn key_at_offset(
        &mut self,
        (db, name): (usize, &[u8]),
        value: &Value,
        expires_ms: Option<i64>,
        wall_offset_ms: i64,
    ) -> io::Result<()> {
        if Format::for_value(value) > self.format {
            return Err(io::Error::other(format!(
                "key '{}' needs a later version of RDB",
                hash_secrets(name).escape_ascii()
            )));
        }

        if self.db.replace(db) != Some(db) {
            self.out.write_all(&[SELECT])?;
            write_length(&mut self.out, db as u64)?;
        }
        if let Some(expires_ms) = expires_ms {
            write_tagged(&mut self.out, EXPIRE_MS, &expires_ms.to_le_bytes())?;
        }
        self.write_part(value_type(value), &[name])?;
        write_value(&mut self.out, value, self.strings, wall_offset_ms)
    }

    /// Ends the image.
    ///
    /// # Errors
    /// Those of `out`.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.out.write_all(&[END])?;
        let ChecksumWriter { mut out, checksum } = self.out;
        out.write_all(&checksum.map_or(0, |checksum| checksum.finalize()).to_le_bytes())?;
        Ok(out)
    }

    fn write_part(&mut self, first_byte: u8, words: &[&[u8]]) -> io::Result<()> {
        self.out.write_all(&[first_byte])?;
        words.iter().try_for_each(|word| write_string(&mut self.out, word, self.strings))
    }
}

/// Computes the checksum while writing, if the image has one.
struct ChecksumWriter<W> {
    out: W,
    checksum: Option<crc::Digest<'static, u64, crc::Table<16>>>,
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        if let Some(checksum) = &mut self.checksum {
            checksum.update(&bytes[..count]);
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Counts bytes and computes their checksum while reading.
struct ChecksumReader<R> {
    source: R,
    checksum: crc::Digest<'static, u64, crc::Table<16>>,
    at: u64,
}

impl<R: Read> Read for ChecksumReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(into)?;
        self.checksum.update(&into[..count]);
        self.at += count as u64;
        Ok(count)
    }
}

/// Reads an image from `source`, which should be buffered, and calls `take` with each part, also with the data that
/// holdfast cannot store. `take` can end the reading. Stops after the last byte of the image. Skips empty collections,
/// as Redis does.
///
/// # Errors
/// [`ImageError`]. The parts passed to `take` before must be discarded, because the checksum comes last.
pub(crate) fn read_any_image(
    source: impl Read,
    limits: &EncodingLimits,
    take: impl FnMut(Result<Item, Foreign>) -> Result<(), Error>,
) -> Result<(), ImageError> {
    let mut reader = Reader::new(ChecksumReader { source, checksum: CHECKSUM.digest(), at: 0 });
    let read = read_items(&mut reader, limits, take);
    let at = reader.into_inner().at;
    read.map_err(|error| ImageError { at, error })
}

/// The attributes that precede a key.
#[derive(Default)]
struct KeyAttributes {
    expires_ms: Option<i64>,
    idle_s: Option<u64>,
}

fn read_items<R: Read>(
    reader: &mut Reader<ChecksumReader<R>>,
    limits: &EncodingLimits,
    mut take: impl FnMut(Result<Item, Foreign>) -> Result<(), Error>,
) -> Result<(), Error> {
    let format = read_format(reader)?;
    reader.format = format;
    let (mut db, mut attributes) = (0, KeyAttributes::default());
    loop {
        match reader.byte()? {
            END => return if format < Format::WITH_CHECKSUM { Ok(()) } else { check_checksum(reader) },
            SELECT => db = usize::try_from(reader.length()?).map_err(|_| Error::Corrupt("unknown database"))?,
            EXPIRE_MS => attributes.expires_ms = Some(i64::from_le_bytes(reader.array()?)),
            EXPIRE_S => attributes.expires_ms = Some(i64::from(i32::from_le_bytes(reader.array()?)) * 1000),
            IDLE => attributes.idle_s = Some(reader.length()?),
            // The access frequency, which holdfast does not use.
            FREQUENCY => drop(reader.byte()?),
            // The number of keys, and of keys with a deadline.
            RESIZE => drop((reader.length()?, reader.length()?)),
            AUX => {
                let (name, value) = (reader.string()?, reader.string()?);
                if name.starts_with(NOTE_PREFIX) {
                    take(Ok(Item::Note { name, value }))?;
                }
            }
            FUNCTION => take(Ok(Item::Function(reader.string()?)))?,
            OLD_FUNCTION => return Err(Error::Foreign("a function of a release candidate of Redis 7.0".to_owned())),
            // A slot of a cluster, and the same two numbers for it.
            SLOT_SIZES => drop((reader.length()?, reader.length()?, reader.length()?)),
            // The image has only some keys of the slots that another node was handing over.
            SLOT_IMPORT if format.is_valkey() => {
                return Err(Error::Foreign("an unfinished migration of slots".to_owned()));
            }
            // BLESS has marked the next key. Here, settings say which keys can be evicted.
            NO_EVICTION if format.is_redis_since(Format::REDIS_8_12) => {}
            HASH_TEMPLATE if format.is_redis_since(Format::REDIS_8_10) => return Err(compact_hash()),
            INLINE_COMMAND if format == Format::VALKEY_9_2 => {
                return Err(Error::Foreign(
                    "a command from a sync of replicas (SAVE writes a file without)".to_owned(),
                ));
            }
            KEY_METADATA => {
                skip_key_metadata(reader)?;
                take(Err(Foreign::ModuleData { module: "metadata of keys".to_owned() }))?;
            }
            MODULE_AUX => take(Err(Foreign::ModuleData { module: skip_module_data(reader)? }))?,
            kind => {
                let name = reader.string()?;
                let KeyAttributes { expires_ms, idle_s } = std::mem::take(&mut attributes);
                if let Some(type_name) = skip_value(kind, reader).map_err(|error| with_key_name(error, &name))? {
                    take(Err(Foreign::Key { name, type_name }))?;
                    continue;
                }
                let value = read_value(kind, reader, limits).map_err(|error| with_key_name(error, &name))?;
                if value.can_be_stored() {
                    take(Ok(Item::Key { db, name, value, expires_ms, idle_s }))?;
                }
            }
        }
    }
}

fn read_format<R: Read>(reader: &mut Reader<R>) -> Result<Format, Error> {
    let header: [u8; 9] = reader.array()?;
    if header.starts_with(COMPRESSED_MAGIC) {
        return Err(Error::Foreign("a file with LZ4 or Zstandard (save it with `rdbcompression yes`)".to_owned()));
    }
    let format = Format::of_header(&header).ok_or(Error::Corrupt("not an RDB image"))?;
    if format.is_readable() { Ok(format) } else { Err(Error::Foreign(format!("version {} of RDB", format.0))) }
}

fn check_checksum<R: Read>(reader: &mut Reader<ChecksumReader<R>>) -> Result<(), Error> {
    let checksum = reader.source().checksum.clone().finalize();
    let written = u64::from_le_bytes(reader.array()?);
    // 0 means that there is no checksum.
    if written == 0 || written == checksum { Ok(()) } else { Err(Error::Corrupt("wrong checksum")) }
}

fn with_key_name(error: Error, name: &[u8]) -> Error {
    match error {
        Error::Foreign(what) => Error::Foreign(format!("{what} (key '{}')", hash_secrets(name).escape_ascii())),
        other => other,
    }
}

/// Like [`read_any_image`], but a key of another type is an error.
#[cfg(test)]
pub(crate) fn read_image(
    source: impl Read,
    limits: &EncodingLimits,
    mut take: impl FnMut(Item),
) -> Result<(), ImageError> {
    read_any_image(source, limits, |item| match item {
        Ok(item) => {
            take(item);
            Ok(())
        }
        Err(Foreign::Key { name, type_name }) => {
            Err(with_key_name(Error::Foreign(format!("the type {type_name}")), &name))
        }
        Err(Foreign::ModuleData { .. }) => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_types::value::{Hash, List, Scalar, Set, SortedSet, Stream, StringValue};
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn read(bytes: &[u8]) -> Result<Vec<Item>, ImageError> {
        let mut items = Vec::new();
        read_image(bytes, &EncodingLimits::default(), |item| items.push(item))?;
        Ok(items)
    }

    fn key(db: usize, name: &str, text: &str, expires_ms: Option<i64>) -> Item {
        let value = Value::String(StringValue::new(text.as_bytes()));
        Item::Key { db, name: name.into(), value, expires_ms, idle_s: None }
    }

    fn written() -> Vec<u8> {
        let mut image = ImageWriter::new(Vec::new(), "7.0.15", ImageOptions::default()).expect("memory");
        for item in [key(0, "a", "1", None), key(3, "b", "text", Some(-5)), key(3, "c", "", Some(1 << 50))] {
            let Item::Key { db, name, value, expires_ms, .. } = item else { unreachable!("all are keys") };
            image.key(db, &name, &value, expires_ms).expect("memory");
        }
        image.finish().expect("memory")
    }

    #[test]
    fn image_round_trips() {
        let mut image = written();
        let expected = [key(0, "a", "1", None), key(3, "b", "text", Some(-5)), key(3, "c", "", Some(1 << 50))];
        assert_eq!(read(&image).expect("what we wrote"), expected);
        // The reader does not consume bytes after the image.
        let length = image.len();
        image.extend_from_slice(b"*1\r\n");
        let mut rest = &image[..];
        read_image(&mut rest, &EncodingLimits::default(), drop).expect("the same image");
        assert_eq!(rest, &image[length..]);
    }

    #[test]
    fn an_image_may_be_plain_and_without_a_checksum() {
        let long = "again and ".repeat(50);
        let image = |form| {
            let mut image = ImageWriter::new(Vec::new(), "7.0.15", form).expect("memory");
            image.key(0, b"k", &Value::String(StringValue::new(long.as_bytes())), None).expect("memory");
            image.finish().expect("memory")
        };
        let (plain, packed) =
            (image(ImageOptions { strings: Strings::Plain, has_checksum: false }), image(ImageOptions::default()));
        assert!(plain.len() > long.len() && packed.len() < long.len() / 2);
        assert!(plain.ends_with(&[END, 0, 0, 0, 0, 0, 0, 0, 0]) && !packed.ends_with(&[0; 8]));
        assert_eq!(read(&plain).expect("sound"), read(&packed).expect("sound"));
    }

    /// Keeps what is written, and the length of the longest write.
    #[derive(Default)]
    struct Recording(Vec<u8>, usize);

    impl Write for Recording {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1 = self.1.max(bytes.len());
            self.0.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn large_values_are_written_in_pieces() {
        let limits = EncodingLimits::default();
        let (mut list, mut set, mut hash) = (List::new(), Set::new(), Hash::new());
        let (mut sorted, mut stream) = (SortedSet::new(), Stream::new());
        for number in 1..3000u64 {
            let job = format!("job {:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).into_bytes();
            list.push_back(&job);
            set.insert(&job, &limits);
            hash.insert(&job, &job, &limits);
            sorted.insert(&job, 1.0, &limits);
            stream.entries_mut().push(u128::from(number).into(), &[Scalar::Bytes(&job); 2], Default::default());
        }
        let string = Value::String(StringValue::new(&b"0123456789".repeat(350_000)));

        let collections = [Value::List(list), Value::Set(set), Value::Hash(hash), Value::SortedSet(sorted)];
        for value in collections.into_iter().chain([Value::Stream(stream), string]) {
            let mut image = ImageWriter::new(Recording::default(), "7.0.15", ImageOptions::default()).expect("memory");
            image.key(0, b"k", &value, None).expect("memory");
            let Recording(bytes, longest_write) = image.finish().expect("memory");
            assert!(longest_write < bytes.len() / 3, "{}", value.type_name());
            let expected = Item::Key { db: 0, name: b"k".to_vec(), value, expires_ms: None, idle_s: None };
            assert!(read(&bytes).expect("an image") == [expected]);
        }
    }

    #[test]
    fn all_parts_of_an_image_are_read() {
        let image = b"REDIS0011\xfa\x01x\x01y\xfe\x01\xfb\x02\x01\xf5\x0alibrary fn\
            \xfd\x10\x00\x00\x00\xf9\x07\x00\x01k\x01v\xf8\x40\x64\x00\x01i\x01v\x02\x01e\x00\xff\0\0\0\0\0\0\0\0";
        let idle = Item::Key {
            db: 1,
            name: b"i".to_vec(),
            value: Value::String(StringValue::new(b"v")),
            expires_ms: None,
            idle_s: Some(100),
        };
        let expected = [Item::Function(b"library fn".to_vec()), key(1, "k", "v", Some(16_000)), idle];
        assert_eq!(read(image).expect("an image"), expected);
    }

    #[test]
    fn slots_and_data_of_modules_are_skipped() {
        let aux = b"\xf7\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00\x02\x02\x03abcd\x04abcdefgh\x00";
        let (slot, metadata) = (b"\xf4\x41\x00\x01\x00", b"\xf3\x01abcd\x05\x01x\x00");
        let end = b"\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
        for parts in [&[&b"REDIS0014"[..], aux, slot, metadata, end][..], &[b"VALKEY080", aux, slot, end]] {
            assert_eq!(read(&parts.concat()).expect("an image"), [key(0, "k", "v", None)]);
        }
    }

    #[test]
    fn invalid_images_are_refused_with_a_reason() {
        let cases: [(&[u8], &str); 14] = [
            (b"REDIS0018\xff", "version 18 of RDB is not supported (near byte 9)"),
            (b"REDIS0015\xf2", "a compact hash of Redis 8.10 is not supported (near byte 10)"),
            (b"REDIS0015\x1d\x01k", "a compact hash of Redis 8.10 (key 'k') is not supported (near byte 12)"),
            (b"REDIS0017\xf2", "a compact hash of Redis 8.10 is not supported (near byte 10)"),
            (b"VALKEY082\xff", "version 82 of RDB is not supported (near byte 9)"),
            (b"VALKEY081\x17\x01k\0", "the type pathhash (key 'k') is not supported (near byte 13)"),
            (
                b"VALKEY081\xf2",
                "a command from a sync of replicas (SAVE writes a file without) is not supported (near byte 10)",
            ),
            (
                b"VCS\x01\x01\0\x01\x04\x22",
                "a file with LZ4 or Zstandard (save it with `rdbcompression yes`) is not supported (near byte 9)",
            ),
            (b"VALKEY080\xf3", "an unfinished migration of slots is not supported (near byte 10)"),
            (b"*1\r\n$4\r\nPING\r\n", "not an RDB image (near byte 9)"),
            (b"REDIS0014\x1c\x01k\0\0", "the type array (key 'k') is not supported (near byte 14)"),
            (b"REDIS0010\x13\x01k\x01", "cut short (near byte 13)"),
            (b"REDIS0010\xffabcdefgh", "wrong checksum (near byte 18)"),
            (b"REDIS0010\xff", "cut short (near byte 10)"),
        ];
        for (bytes, text) in cases {
            assert_eq!(read(bytes).expect_err("no image").to_string(), text);
        }
    }

    #[test]
    fn images_of_the_latest_releases_are_read() {
        let (lock, end) = (b"\0\x06lock:a\x02me", b"\xff\0\0\0\0\0\0\0\0");
        for head in [&b"REDIS0015"[..], b"REDIS0017", b"VALKEY081"] {
            let mark: &[u8] = if head == b"REDIS0017" { &[NO_EVICTION] } else { &[] };
            let image = [head, b"\xfe\0\xfc\x09\0\0\0\0\0\0\0", mark, lock, end].concat();
            assert_eq!(read(&image).expect("an image"), [key(0, "lock:a", "me", Some(9))]);
        }
    }

    proptest! {
        #[test]
        fn truncated_or_changed_image_is_refused(place in any::<Index>(), bit in 0u8..8) {
            let mut image = written();
            let place = place.index(image.len());
            prop_assert!(read(&image[..place]).is_err());
            image[place] ^= 1 << bit;
            prop_assert!(read(&image).is_err());
        }
    }
}
