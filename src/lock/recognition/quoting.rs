//! Keys and owners as replies and the log show them.

use super::naming::readable;
use crate::base::escape::escape;
use crate::base::limits::SHOWN_NAME_BYTES_MAX;
use crate::base::secrets::{hash_secrets_except_numbers, hash_unless_host_name};
use crate::lock::NAME_BYTES_MAX;
use crate::lock::format::redisson::is_redisson_owner;

/// The part of an owner that reports show.
pub(crate) fn shorten_owner(owner: &[u8]) -> Vec<u8> {
    owner[..owner.len().min(NAME_BYTES_MAX)].to_vec()
}

/// An owner for the log and the metrics. An application can make any text an owner, but the random part of one that a
/// library has generated is no secret.
pub(crate) fn logged_owner(owner: &[u8]) -> Vec<u8> {
    const RANDOM_DIGITS_MIN: usize = 16;
    let has_process_id = match owner.splitn(3, |byte| *byte == b':').collect::<Vec<_>>()[..] {
        [_, pid, rest] => {
            pid.iter().all(u8::is_ascii_digit)
                && rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count() >= RANDOM_DIGITS_MIN
        }
        _ => false,
    };
    if !has_process_id && !is_redisson_owner(owner) {
        return hash_secrets_except_numbers(owner);
    }

    // A nested owner or the name of a thread may follow.
    let parts = owner.chunk_by(|one, other| b"~ ".contains(one) == b"~ ".contains(other));
    parts.flat_map(|part| if b"~ ".contains(&part[0]) { part.to_vec() } else { hash_unless_host_name(part) }).collect()
}

/// A key, an owner or the name of a client for a line of the log: cut, and in quotes. Printable characters of valid
/// UTF-8 stay as they are, so that a search for the name finds the line.
pub(crate) fn quoted(name: &[u8]) -> String {
    let name = readable(name);
    let chunks = name[..name.len().min(SHOWN_NAME_BYTES_MAX)].utf8_chunks().map(|chunk| match chunk.valid() {
        text if text.is_ascii() => format!("{}{}", text.as_bytes().escape_ascii(), chunk.invalid().escape_ascii()),
        text => format!("{}{}", escape(text), chunk.invalid().escape_ascii()),
    });
    format!("\"{}\"", chunks.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_shows_generated_owners_and_hides_data() {
        for owner in [
            "worker-1",
            "0b6c4f0e-8d0a-4a57-9c39-3f1f6f0f4a11:17:write",
            "web-7d9f8b6c5-x2x9z:4711:51cd821ea0dffed1~~web-1:12:ca6a9fce0c718187 main",
        ] {
            assert_eq!(logged_owner(owner.as_bytes()), owner.as_bytes());
        }
        for owner in
            ["alice@example.com", "078-05-1120", "b777fcab1e8a5c0369565a0aae", "alice@example.com:1:51cd821ea0dffed1"]
        {
            assert!(logged_owner(owner.as_bytes()).starts_with(b"<sha256:"), "{owner}");
        }
    }

    #[test]
    fn the_log_escapes_only_what_cannot_be_read() {
        assert_eq!(quoted("订单:42 ठीक".as_bytes()), "\"订单:42 ठीक\"");
        assert_eq!(quoted("\u{301}ล็อก".as_bytes()), r#""\u{301}ล็อก""#);
        assert_eq!(quoted(b"a\"\n\x01\xff"), r#""a\"\n\x01\xff""#);
        assert_eq!(quoted(b"\xac\xed\x00\x05t\x00\x03a:1"), r#""a:1 (Java-serialized)""#);
        assert_eq!(quoted("é\n\u{202e}".as_bytes()), r#""é\n\u{202e}""#);
    }
}
