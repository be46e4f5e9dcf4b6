//! The payloads of DUMP and FUNCTION DUMP: data, the version of the format, and a checksum over both.

use super::foreign::{skip_key_metadata, skip_value};
use super::image::KEY_METADATA;
use super::object::is_known_type;
use super::{CHECKSUM, Error, FUNCTION, Format, Reader, Strings, push_value, read_value, value_type};
use crate::data_types::value::{EncodingLimits, Value};

const FOOTER: usize = size_of::<u16>() + size_of::<u64>();

/// The payload that DUMP returns for a value and RESTORE accepts. `wall_offset_ms` converts the deadlines of
/// fields to Unix time.
pub(crate) fn dump(value: &Value, wall_offset_ms: i64) -> Vec<u8> {
    let mut payload = vec![value_type(value)];
    push_value(&mut payload, value, Strings::Compressed, wall_offset_ms);
    seal_as(Format::for_value(value), payload)
}

/// Appends version and checksum to `payload`.
pub(crate) fn seal(payload: Vec<u8>) -> Vec<u8> {
    seal_as(Format::REDIS_7_0, payload)
}

pub(crate) fn seal_as(format: Format, mut payload: Vec<u8>) -> Vec<u8> {
    payload.extend_from_slice(&format.0.to_le_bytes());
    let checksum = CHECKSUM.checksum(&payload);
    payload.extend_from_slice(&checksum.to_le_bytes());
    payload
}

/// The data without version and checksum; `None` if the version is too new or the checksum is wrong.
pub(crate) fn unseal(sealed: &[u8]) -> Option<&[u8]> {
    Payload::open(sealed).map(|payload| payload.data)
}

/// A payload with a correct checksum, in a format that holdfast reads.
#[derive(Clone, Copy)]
pub(crate) struct Payload<'a> {
    data: &'a [u8],
    pub(crate) format: Format,
}

impl<'a> Payload<'a> {
    /// `None` if the version is too new or the checksum is wrong.
    pub(crate) fn open(sealed: &'a [u8]) -> Option<Self> {
        Self::split(sealed).filter(|payload| payload.format.is_readable() && has_correct_checksum(sealed))
    }

    /// Gives a payload of a known type a version that each release of holdfast since 0.11.0 reads, so that a journal
    /// can store it. Other payloads stay as they are.
    ///
    /// A server marks each payload with its own version, but it gives each new layout a new type byte. So the data of a
    /// known type mean the same in all later versions.
    ///
    /// # Errors
    /// The version, if both it and the type are unknown.
    pub(crate) fn lower_version(sealed: Vec<u8>) -> Result<Vec<u8>, Format> {
        let later = Payload::split(&sealed).filter(|it| it.format > it.format.for_known_types());
        let Some(Payload { data, format }) = later.filter(|_| has_correct_checksum(&sealed)) else { return Ok(sealed) };
        if data.first().is_none_or(|kind| *kind == FUNCTION || is_known_type(*kind, format)) {
            return Ok(seal_as(format.for_known_types(), data.to_vec()));
        }
        if format.is_readable() { Ok(sealed) } else { Err(format) }
    }

    /// Checks neither the version nor the checksum.
    fn split(sealed: &'a [u8]) -> Option<Self> {
        let (data, footer) = sealed.split_last_chunk::<FOOTER>()?;
        Some(Self { data, format: Format(u16::from_le_bytes([footer[0], footer[1]])) })
    }

    /// The value, which may be an empty collection. `is_from_client` limits its memory as [`Reader::for_client`] does.
    pub(crate) fn value(self, is_from_client: bool, limits: &EncodingLimits) -> Result<Value, Error> {
        let (kind, mut reader) = self.begin_value(is_from_client)?;
        read_value(kind, &mut reader, limits)
    }

    /// The type byte, and a reader for the data after it.
    fn begin_value(self, is_from_client: bool) -> Result<(u8, Reader<&'a [u8]>), Error> {
        let mut reader = if is_from_client { Reader::for_client(self.data) } else { Reader::new(self.data) };
        reader.format = self.format;
        let mut kind = reader.byte()?;
        if kind == KEY_METADATA {
            skip_key_metadata(&mut reader)?;
            kind = reader.byte()?;
        }
        Ok((kind, reader))
    }
}

fn has_correct_checksum(sealed: &[u8]) -> bool {
    sealed.split_last_chunk().is_some_and(|(checked, sum)| CHECKSUM.checksum(checked) == u64::from_le_bytes(*sum))
}

/// The name of the type in a payload of DUMP, if holdfast lacks that type.
pub(crate) fn foreign_type(sealed: &[u8]) -> Option<String> {
    let (kind, mut reader) = Payload::open(sealed)?.begin_value(true).ok()?;
    skip_value(kind, &mut reader).ok()?
}

/// The code of each library in the payload of FUNCTION DUMP, without version and checksum.
///
/// # Errors
/// [`Error::Foreign`] if the payload contains anything but libraries, and those of [`Reader::string`].
pub(crate) fn read_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let mut reader = Reader::for_client(payload);
    let mut codes = Vec::new();
    while reader.remaining() > 0 {
        match reader.byte()? {
            FUNCTION => codes.push(reader.string()?),
            other => return Err(Error::Foreign(format!("type {other} among functions"))),
        }
    }
    Ok(codes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_payload_is_refused() {
        let sealed = seal(b"\x00\x03abc".to_vec());
        // The reply of redis-server 7.0.15 to DUMP of this string.
        assert_eq!(sealed, b"\x00\x03abc\x0a\x00\xd9\xac\x30\x3d\x41\x72\xa2\xe2");
        assert_eq!(unseal(&sealed), Some(&b"\x00\x03abc"[..]));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 0x10;
            assert_eq!(unseal(&changed), None);
        }
        // The checksum ignores zeros at the beginning, but not the bytes after them.
        assert_eq!(unseal(&sealed[2..]), None);
        assert_eq!(unseal(b"short"), None);
    }

    #[test]
    fn newer_version_is_lowered_only_for_known_types() {
        let sealed = |version, data: &[u8]| seal_as(Format(version), data.to_vec());
        for (version, lowered) in [(9, 9), (15, 15), (17, 15), (18, 15), (80, 80), (81, 80), (82, 80)] {
            for data in [&b"\x00\x03abc"[..], b"\x15", b"\x16", b"\xf5", b""] {
                assert_eq!(Payload::lower_version(sealed(version, data)), Ok(sealed(lowered, data)));
            }
        }
        assert_eq!(Payload::lower_version(sealed(16, b"\x1b")), Ok(sealed(15, b"\x1b")));
        for (version, data) in [(17, b"\x21"), (81, b"\x17")] {
            assert_eq!(Payload::lower_version(sealed(version, data)), Ok(sealed(version, data)));
        }
        for (version, data) in [(18, b"\x21"), (82, b"\x17"), (82, b"\x1b")] {
            assert_eq!(Payload::lower_version(sealed(version, data)), Err(Format(version)));
        }

        let mut damaged = sealed(16, b"\x00\x03abc");
        damaged[2] ^= 1;
        assert_eq!(Payload::lower_version(damaged.clone()), Ok(damaged));
    }

    #[test]
    fn newer_version_is_refused() {
        for (version, opens) in [(9u16, true), (11, true), (17, true), (18, false), (81, true), (82, false)] {
            let mut sealed = b"\x00\x03abc".to_vec();
            sealed.extend_from_slice(&version.to_le_bytes());
            let checksum = CHECKSUM.checksum(&sealed);
            sealed.extend_from_slice(&checksum.to_le_bytes());
            assert_eq!(unseal(&sealed).is_some(), opens);
        }
    }
}
