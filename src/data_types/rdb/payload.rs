//! The payloads of DUMP and FUNCTION DUMP: data, the version of the format, and a checksum over both.

use super::foreign::{skip_key_metadata, skip_value};
use super::image::KEY_METADATA;
use super::{CHECKSUM, Error, FUNCTION, Format, Reader, Strings, push_value, read_value, value_type};
use crate::data_types::value::{EncodingLimits, Value};

const FOOTER: usize = size_of::<u16>() + size_of::<u64>();

/// The payload that DUMP returns for a value and RESTORE accepts. Deadlines of fields must be in Unix time.
pub(crate) fn dump(value: &Value) -> Vec<u8> {
    let mut payload = vec![value_type(value)];
    push_value(&mut payload, value, Strings::Compressed);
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
        let (data, footer) = sealed.split_at_checked(sealed.len().checked_sub(FOOTER)?)?;
        let (version, checksum) = footer.split_first_chunk::<2>()?;
        let (checked, format) = (&sealed[..sealed.len() - size_of::<u64>()], Format(u16::from_le_bytes(*version)));
        (format.is_readable() && CHECKSUM.checksum(checked).to_le_bytes() == checksum).then_some(Self { data, format })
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
    fn newer_version_is_refused() {
        for (version, opens) in [(9u16, true), (11, true), (15, true), (16, false), (80, true), (81, false)] {
            let mut sealed = b"\x00\x03abc".to_vec();
            sealed.extend_from_slice(&version.to_le_bytes());
            let checksum = CHECKSUM.checksum(&sealed);
            sealed.extend_from_slice(&checksum.to_le_bytes());
            assert_eq!(unseal(&sealed).is_some(), opens);
        }
    }
}
