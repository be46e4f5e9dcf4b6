//! The payloads of DUMP and FUNCTION DUMP: data, the version of the format, and a checksum over both.

use super::{CHECKSUM, Error, FUNCTION, NEWEST_VERSION, Reader, Strings, VERSION, push_value, value_type};
use crate::value::Value;

const FOOTER: usize = size_of::<u16>() + size_of::<u64>();

/// The payload that DUMP returns for a value and RESTORE accepts.
pub fn dump(value: &Value) -> Vec<u8> {
    let mut payload = vec![value_type(value)];
    push_value(&mut payload, value, Strings::Compressed);
    seal(payload)
}

/// Appends version and checksum to `payload`.
pub fn seal(mut payload: Vec<u8>) -> Vec<u8> {
    payload.extend_from_slice(&VERSION.to_le_bytes());
    let checksum = CHECKSUM.checksum(&payload);
    payload.extend_from_slice(&checksum.to_le_bytes());
    payload
}

/// The data without version and checksum; `None` if the version is too new or the checksum is wrong.
pub fn unseal(sealed: &[u8]) -> Option<&[u8]> {
    let (payload, footer) = sealed.split_at_checked(sealed.len().checked_sub(FOOTER)?)?;
    let (version, checksum) = footer.split_first_chunk::<2>()?;
    let checked = &sealed[..sealed.len() - size_of::<u64>()];
    let is_valid = CHECKSUM.checksum(checked).to_le_bytes() == checksum;
    (is_valid && u16::from_le_bytes(*version) <= NEWEST_VERSION).then_some(payload)
}

/// The code of each library in the payload of FUNCTION DUMP, without version and checksum.
///
/// # Errors
/// [`Error::Foreign`] if the payload contains anything but libraries, and those of [`Reader::string`].
pub fn read_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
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
        for (version, opens) in [(9u16, true), (11, true), (12, false)] {
            let mut sealed = b"\x00\x03abc".to_vec();
            sealed.extend_from_slice(&version.to_le_bytes());
            let checksum = CHECKSUM.checksum(&sealed);
            sealed.extend_from_slice(&checksum.to_le_bytes());
            assert_eq!(unseal(&sealed).is_some(), opens);
        }
    }
}
