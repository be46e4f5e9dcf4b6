//! Reading lengths and strings, from a slice or from a file.

use super::{COMPRESSED, ENCODED, Format, INT8, INT16, INT32, LENGTH32, LENGTH64, lzf};
use crate::base::limits::RESTORE_BYTES_MAX;
use std::io::{self, Read};

/// Why data could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The data end too early.
    #[error("cut short")]
    CutShort,
    /// The data are invalid.
    #[error("{0}")]
    Corrupt(&'static str),
    /// The data are valid, but holdfast does not support them.
    #[error("{0} is not supported")]
    Foreign(String),
    /// The payload of a client needs more memory than [`Reader::for_client`] allows.
    #[error("the payload is too large after decompression")]
    TooLarge,
    /// The source returned an error.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::CutShort } else { Self::Io(error) }
    }
}

/// Reads lengths, strings and bytes in order.
#[derive(Debug)]
pub(crate) struct Reader<R> {
    source: R,
    /// Bytes of memory that decompressed strings and the elements of lists may still take.
    memory_left_bytes: u64,
    /// Determines the meaning of the bytes in which Redis and Valkey differ.
    pub(super) format: Format,
}

/// The first byte starts either a length or a string in a special encoding.
enum Prefix {
    Length(u64),
    Encoded(u8),
}

impl<R: Read> Reader<R> {
    /// Reads from `source`, which should be a slice or buffered.
    pub(crate) fn new(source: R) -> Self {
        Self { source, memory_left_bytes: u64::MAX, format: Format::REDIS_8_8 }
    }

    /// Must be called before data take more memory than their bytes in the source.
    pub(super) fn count_memory(&mut self, bytes: u64) -> Result<(), Error> {
        self.memory_left_bytes = self.memory_left_bytes.checked_sub(bytes).ok_or(Error::TooLarge)?;
        Ok(())
    }

    /// The source, from the next byte on.
    pub(crate) fn into_inner(self) -> R {
        self.source
    }

    /// The source.
    pub(super) fn source(&self) -> &R {
        &self.source
    }

    /// The next byte.
    ///
    /// # Errors
    /// [`Error`]
    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(|[byte]| byte)
    }

    /// The next bytes, as many as the caller knows.
    ///
    /// # Errors
    /// [`Error`]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// The next `length` bytes, where the input determines `length`.
    pub(super) fn bytes(&mut self, length: u64) -> Result<Vec<u8>, Error> {
        /// Above this length, the buffer grows with the bytes that exist.
        const TRUSTED_BYTES: u64 = 4 << 10;
        if length <= TRUSTED_BYTES {
            let mut bytes = vec![0; length as usize];
            self.source.read_exact(&mut bytes)?;
            return Ok(bytes);
        }
        let mut bytes = Vec::new();
        self.source.by_ref().take(length).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(Error::CutShort) }
    }

    fn prefix(&mut self) -> Result<Prefix, Error> {
        let first = self.byte()?;
        match first {
            0..0x40 => Ok(Prefix::Length(first.into())),
            0x40..0x80 => Ok(Prefix::Length(u16::from_be_bytes([first & 0x3f, self.byte()?]).into())),
            LENGTH32 => Ok(Prefix::Length(u32::from_be_bytes(self.array()?).into())),
            LENGTH64 => Ok(Prefix::Length(u64::from_be_bytes(self.array()?))),
            ENCODED.. => Ok(Prefix::Encoded(first)),
            _ => Err(Error::Corrupt("unknown length encoding")),
        }
    }

    /// A length.
    ///
    /// # Errors
    /// [`Error`]
    pub(crate) fn length(&mut self) -> Result<u64, Error> {
        match self.prefix()? {
            Prefix::Length(length) => Ok(length),
            Prefix::Encoded(_) => Err(Error::Corrupt("expected a length, found a string")),
        }
    }

    /// A string in any encoding.
    ///
    /// # Errors
    /// [`Error`]
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let int = match self.prefix()? {
            Prefix::Length(length) => return self.bytes(length),
            Prefix::Encoded(INT8) => i32::from(i8::from_le_bytes(self.array()?)),
            Prefix::Encoded(INT16) => i32::from(i16::from_le_bytes(self.array()?)),
            Prefix::Encoded(INT32) => i32::from_le_bytes(self.array()?),
            Prefix::Encoded(COMPRESSED) => return self.compressed(),
            Prefix::Encoded(_) => return Err(Error::Corrupt("unknown string encoding")),
        };
        Ok(itoa::Buffer::new().format(int).into())
    }

    fn compressed(&mut self) -> Result<Vec<u8>, Error> {
        let (packed, length) = (self.length()?, self.length()?);
        let packed = self.bytes(packed)?;
        // A greater length is invalid.
        self.count_memory(length.min(packed.len() as u64 * lzf::EXPANSION_MAX as u64))?;
        let bytes = usize::try_from(length).ok().and_then(|length| lzf::decompress(&packed, length));
        bytes.ok_or(Error::Corrupt("invalid compressed string"))
    }
}

/// Methods that require a slice.
impl<'a> Reader<&'a [u8]> {
    /// Reads the payload of a client, with a limit on memory: a compressed list can take 400 times its length.
    pub(crate) fn for_client(payload: &'a [u8]) -> Self {
        Self { memory_left_bytes: RESTORE_BYTES_MAX + 16 * payload.len() as u64, ..Self::new(payload) }
    }

    /// The number of remaining bytes.
    pub(super) fn remaining(&self) -> usize {
        self.source.len()
    }

    /// The next bytes, without a copy.
    #[inline]
    pub(super) fn slice(&mut self, length: usize) -> Result<&'a [u8], Error> {
        let Some((slice, rest)) = self.source.split_at_checked(length) else { return Err(Error::CutShort) };
        self.source = rest;
        Ok(slice)
    }

    /// A signed integer of 24 bits, little-endian.
    pub(super) fn int24(&mut self) -> Result<i64, Error> {
        let [a, b, c] = self.array()?;
        Ok((i32::from_le_bytes([0, a, b, c]) >> 8).into())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Strings, push_string, write::write_length};
    use super::*;
    use proptest::prelude::*;

    fn written(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        push_string(&mut out, bytes, Strings::Compressed);
        out
    }

    #[test]
    fn strings_are_encoded_as_in_redis() {
        assert_eq!(written(b""), [0]);
        assert_eq!(written(b"abc"), b"\x03abc");
        assert_eq!(written(b"-1"), [0xc0, 0xff]);
        assert_eq!(written(b"300"), [0xc1, 0x2c, 0x01]);
        assert_eq!(written(b"-2147483648"), [0xc2, 0, 0, 0, 0x80]);
        assert_eq!(written(b"2147483648"), b"\x0a2147483648");
        assert_eq!(written(b"007"), b"\x03007");
        assert_eq!(written(&[b'x'; 100]), [0xc3, 5, 0x40, 100, 0, b'x', 0xe0, 90, 0]);
        assert_eq!(written(&[b'x'; 20])[0], 20);
    }

    #[test]
    fn announced_lengths_allocate_nothing() {
        for claim in
            [&b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff"[..], b"\x80\xff\xff\xff\xffabc", b"\xc3\x01\x80\xff\xff\xff\xffx"]
        {
            assert!(Reader::new(claim).string().is_err());
        }
    }

    #[test]
    fn unknown_encodings_are_refused() {
        for bytes in [&b"\x82abc"[..], b"\xbf", b"\xc4\x01"] {
            assert!(matches!(Reader::new(bytes).string(), Err(Error::Corrupt(_))));
        }
        assert!(matches!(Reader::new(&b"\xc0\x01"[..]).length(), Err(Error::Corrupt(_))));
    }

    fn text() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..100),
            any::<i64>().prop_map(|int| int.to_string().into_bytes()),
            any::<i16>().prop_map(|int| int.to_string().into_bytes()),
            ("[ab]{1,3}", 1usize..9000).prop_map(|(word, times)| word.repeat(times).into_bytes()),
        ]
    }

    proptest! {
        #[test]
        fn lengths_round_trip(length in prop_oneof![0u64..70, 0x3ff0..0x4010u64, any::<u64>()]) {
            let mut out = Vec::new();
            write_length(&mut out, length).expect("memory");
            prop_assert_eq!(Reader::new(&out[..]).length().ok(), Some(length));
        }

        #[test]
        fn strings_round_trip_and_truncated_ones_are_refused(bytes in text(), cut in any::<prop::sample::Index>()) {
            let out = written(&bytes);
            prop_assert!(out.len() <= bytes.len() + 5);
            let mut reader = Reader::new(&out[..]);
            prop_assert_eq!(reader.string().ok(), Some(bytes));
            prop_assert!(reader.into_inner().is_empty());
            let cut = cut.index(out.len());
            prop_assert!(Reader::new(&out[..cut]).string().is_err());
        }

        #[test]
        fn random_bytes_never_panic(noise in prop::collection::vec(any::<u8>(), 0..100)) {
            let mut reader = Reader::new(&noise[..]);
            while reader.string().is_ok() {}
        }
    }
}
