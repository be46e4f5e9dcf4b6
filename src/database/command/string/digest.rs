//! Digests of strings, as in Redis 8.4: a client can compare a long value without sending it.

use super::READ_FAST;
use crate::data_types::value::{IntBuffer, StringValue};
use crate::database::command::{Access, Command, CommandError, DataCommand, Group, KeySpec, Spec};
use xxhash_rust::xxh3::xxh3_64;

pub(super) const DIGEST: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO.union(Access::ACCESS))],
        since: "8.4.0",
        summary: "Returns the XXH3 hash of a string as 16 hexadecimal digits, for the options IFDEQ and IFDNE.",
        syntax: "key",
        ..Spec::new("digest", 2, Group::String, READ_FAST)
    },
    |cx, out| {
        match cx.keys.read_as(cx.args[1])? {
            Some(value) => out.bulk(digest(value).as_bytes()),
            None => out.nil(),
        }
        Ok(())
    },
);

fn digest(value: &StringValue) -> String {
    format!("{:016x}", xxh3_64(value.bytes(&mut IntBuffer::new())))
}

/// Whether `text` is the digest of `value`, ignoring case.
///
/// # Errors
/// `text` does not have the length of a digest.
pub(in crate::database::command) fn has_digest(value: &StringValue, text: &[u8]) -> Result<bool, CommandError> {
    let digest = digest(value);
    if text.len() != digest.len() {
        return Err(CommandError::Text("ERR must be exactly 16 hexadecimal characters"));
    }
    Ok(text.eq_ignore_ascii_case(digest.as_bytes()))
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::replay;

    #[test]
    fn digest_is_a_condition_of_set_and_delex() {
        replay(
            r#"
            A: DIGEST k
            A= nil
            A: SET k hello IFDEQ 9555e8555c62dcfd
            A= nil
            A: SET k hello IFDNE 9555e8555c62dcfd PX 1000
            A= +OK
            A: DIGEST k
            A= "9555e8555c62dcfd"
            A: SET k other IFDNE 9555e8555c62dcfd
            A= nil
            A: SET k other IFDEQ 9555 GET
            A= -ERR must be exactly 16 hexadecimal characters
            A: DELEX k IFDNE 9555e8555c62dcfd
            A= :0
            A: SET k other IFDEQ 9555E8555C62DCFD KEEPTTL GET
            A= "hello"
            A: PTTL k
            A= :1000
            A: DELEX k IFDEQ 9555e8555c62dcfd
            A= :0
            A: DELEX k IFDNE 9555e8555c62dcfd
            A= :1
            A: ACL SETUSER writer on nopass +@all %W~*
            A= +OK
            A: AUTH writer x
            A= +OK
            A: SET k guess IFDEQ 9555e8555c62dcfd
            A~ -NOPERM
            "#,
        );
    }
}
