//! Guesses from its value whether a key with a TTL is a held lock, if neither its name nor its use tells.
//!
//! A wrong yes costs the operator one pattern, and a wrong no gives a lock a second holder. So only the values that
//! hardly any lock has count as data: short ones such as a price, long ones, and documents.

use crate::base::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::data_types::value::{IntBuffer, Value};
use std::collections::BTreeSet;

/// A random token, a host with a process id, and a Unix time all have so many bytes, and so many different ones.
const OWNER_BYTES_MIN: usize = 8;
const DIFFERENT_BYTES_MIN: usize = 3;
/// What clients store if they never ask who holds a lock.
const CONSTANTS: [&[u8]; 3] = [b"1", b"true", b"locked"];

/// Whether the value is an owner, or a hash whose only field is an owner with its count of holds.
pub(super) fn may_have_owner(value: &Value) -> bool {
    match value {
        Value::String(string) => {
            let mut buffer = IntBuffer::new();
            let text = string.bytes(&mut buffer);
            may_be_owner(text) || CONSTANTS.iter().any(|constant| text.eq_ignore_ascii_case(constant))
        }
        Value::Hash(hash) if hash.len() == 1 => {
            hash.iter().any(|(field, count)| may_be_owner(field) && count.bytes(&mut IntBuffer::new()).len() == 1)
        }
        _ => false,
    }
}

fn may_be_owner(text: &[u8]) -> bool {
    let is_document = matches!(text, [b'{', .., b'}'] | [b'[', .., b']'] | [b'<', .., b'>']);
    (OWNER_BYTES_MIN..=STRING_LOCK_OWNER_BYTES_MAX).contains(&text.len())
        && !is_document
        && BTreeSet::from_iter(text).len() >= DIFFERENT_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_hosts_and_times_may_be_owners_but_prices_and_documents_are_data() {
        for owner in ["5f1c09d2a7b34e6f8a3d0f1e2d3c4b5a", "qTzXkLmNoPaBcDeF", "web-3:4711", "1799519172"] {
            assert!(may_be_owner(owner.as_bytes()), "{owner}");
        }
        assert!(may_be_owner(b"\x80\x04\xf3\x00\x17 random\x9c"));
        for data in ["", "9.99", "42", r#"{"name":"Ann"}"#, "[1,2,3,4,5]", "<p>Hello</p>", &"a page ".repeat(50)] {
            assert!(!may_be_owner(data.as_bytes()), "{data}");
        }
    }
}
