//! Keys and owners as replies and the log show them.

use super::NAME_BYTES_MAX;
use super::naming::readable;
use crate::base::limits::SHOWN_NAME_BYTES_MAX;

/// The part of an owner that reports show.
pub(crate) fn shorten_owner(owner: &[u8]) -> Vec<u8> {
    owner[..owner.len().min(NAME_BYTES_MAX)].to_vec()
}

/// A key, an owner or the name of a client for a line of the log: cut, and in quotes. Printable characters of valid
/// UTF-8 stay as they are, so that a search for the name finds the line.
pub(crate) fn quoted(name: &[u8]) -> String {
    let name = readable(name);
    let chunks = name[..name.len().min(SHOWN_NAME_BYTES_MAX)].utf8_chunks().map(|chunk| match chunk.valid() {
        text if text.is_ascii() => format!("{}{}", text.as_bytes().escape_ascii(), chunk.invalid().escape_ascii()),
        text => format!("{}{}", text.escape_debug(), chunk.invalid().escape_ascii()),
    });
    format!("\"{}\"", chunks.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_escapes_only_what_cannot_be_read() {
        assert_eq!(quoted("订单:42 ठीक".as_bytes()), "\"订单:42 ठीक\"");
        assert_eq!(quoted(b"a\"\n\x01\xff"), r#""a\"\n\x01\xff""#);
        assert_eq!(quoted(b"\xac\xed\x00\x05t\x00\x03a:1"), r#""a:1 (Java-serialized)""#);
        assert_eq!(quoted("é\n\u{202e}".as_bytes()), r#""é\n\u{202e}""#);
    }
}
