//! Which values have the format of a lock.

use super::native::MODE;
use super::*;
use crate::base::limits::LOCK_OWNERS_MAX;
use crate::data_types::value::EncodingLimits;

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

fn hash(pairs: &[(&str, &str)]) -> Value {
    let mut hash = Hash::new();
    for (field, value) in pairs {
        hash.insert(field.as_bytes(), value.as_bytes(), &EncodingLimits::default());
    }
    Value::Hash(hash)
}

fn kind(value: &Value) -> Option<&'static str> {
    let kind = Format::if_hash(value).map(|format| format.name(value));
    assert_eq!(native::exclusive_owner(value).is_some(), kind == Some("lock"));
    kind
}

#[test]
fn owner_and_mode_decide_whether_a_hash_is_a_lock() {
    let write = format!("{OWNER}:write");
    assert_eq!(kind(&hash(&[(OWNER, "2")])), Some("redisson"));
    assert_eq!(kind(&hash(&[("mode", "read"), (OWNER, "1")])), Some("redisson-read"));
    assert_eq!(kind(&hash(&[("mode", "write"), (&write, "1")])), Some("redisson-write"));
    assert_eq!(kind(&hash(&[("worker 7", "1"), ("mode", "lock")])), Some("lock"));
    assert_eq!(kind(&hash(&[(&OWNER.replace(":47", ":-5"), "1")])), Some("redisson"));
    let (expires, count) = (format!("v:{OWNER}:expire_time"), format!("v:{OWNER}:lock_count"));
    let mut group = [("v", OWNER), (&expires, "1700000030000"), (&count, "1")];
    for _ in 0..group.len() {
        group.rotate_left(1);
        assert_eq!(kind(&hash(&group)), Some("redisson-multi"), "{group:?}");
    }
    assert_eq!(kind(&hash(&[("author", OWNER), ("a:lock_count", "1")])), None);
    for data in [&[("visits", "3")][..], &[("mode", "read"), ("visits", "3")], &[("mode", "read")], &[]] {
        assert_eq!(kind(&hash(data)), None, "{data:?}");
    }
}

#[test]
fn data_with_the_mode_of_lock_are_no_lock() {
    for data in [&[("mode", "lock"), ("battery", "80")][..], &[("mode", "lock"), ("a", "1"), ("b", "1")]] {
        assert_eq!(kind(&hash(data)), None, "{data:?}");
    }
}

#[test]
fn owners_of_a_huge_lock_are_not_all_read() {
    let mut lock = Hash::new();
    lock.insert(MODE, b"read", &EncodingLimits::default());
    for owner in 0..2 * LOCK_OWNERS_MAX {
        lock.insert(owner.to_string().as_bytes(), b"1", &EncodingLimits::default());
    }
    assert_eq!(named_owners(&Value::Hash(lock)).len(), LOCK_OWNERS_MAX);
}
