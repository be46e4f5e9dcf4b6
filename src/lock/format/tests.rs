//! Which values have the format of a lock.

use super::native::MODE;
use super::*;
use crate::base::limits::{LOCK_OWNERS_MAX, STRING_LOCK_OWNER_BYTES_MAX};
use crate::data_types::value::{EncodingLimits, StringValue};
use crate::lock::LockNames;

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

fn hash(pairs: &[(&str, &str)]) -> Value {
    let mut hash = Hash::new();
    for (field, value) in pairs {
        hash.insert(field.as_bytes(), value.as_bytes(), &EncodingLimits::default());
    }
    Value::Hash(hash)
}

fn kind(key: &str, value: &Value) -> Option<&'static str> {
    let names = LockNames::new(b"*lock*  mutex:* *\\**");
    let found = holders(key.as_bytes(), value, &names);
    assert_eq!(found.is_some(), is_lock(key.as_bytes(), value, &names));
    found.map(|found| found.kind.name())
}

#[test]
fn owner_and_mode_decide_whether_a_hash_is_a_lock() {
    let write = format!("{OWNER}:write");
    assert_eq!(kind("k", &hash(&[(OWNER, "2")])), Some("redisson"));
    assert_eq!(kind("k", &hash(&[("mode", "read"), (OWNER, "1")])), Some("redisson-read"));
    assert_eq!(kind("k", &hash(&[("mode", "write"), (&write, "1")])), Some("redisson-write"));
    assert_eq!(kind("k", &hash(&[("worker 7", "1"), ("mode", "lock")])), Some("lock"));
    assert_eq!(kind("k", &hash(&[(&OWNER.replace(":47", ":-5"), "1")])), Some("redisson"));
    let (expires, count) = (format!("v:{OWNER}:expire_time"), format!("v:{OWNER}:lock_count"));
    let mut group = [("v", OWNER), (&expires, "1700000030000"), (&count, "1")];
    for _ in 0..group.len() {
        group.rotate_left(1);
        assert_eq!(kind("k", &hash(&group)), Some("redisson-multi"), "{group:?}");
    }
    assert_eq!(kind("k", &hash(&[("author", OWNER), ("a:lock_count", "1")])), None);
    for data in [&[("visits", "3")][..], &[("mode", "read"), ("visits", "3")], &[("mode", "read")], &[]] {
        assert_eq!(kind("lock", &hash(data)), None, "{data:?}");
    }
}

#[test]
fn owners_of_a_huge_lock_are_not_all_counted() {
    let mut lock = Hash::new();
    lock.insert(MODE, b"lock", &EncodingLimits::default());
    for owner in 0..2 * LOCK_OWNERS_MAX {
        lock.insert(owner.to_string().as_bytes(), b"1", &EncodingLimits::default());
    }
    let found = holders(b"k", &Value::Hash(lock), &LockNames::default()).expect("a lock");
    assert_eq!((found.owner_count, found.hold_count), (LOCK_OWNERS_MAX, LOCK_OWNERS_MAX as i64));
}

#[test]
fn name_decides_whether_a_string_is_a_lock() {
    let value = Value::String(StringValue::new(b"token"));
    assert_eq!(kind("my-lock-1", &value), Some("string"));
    assert_eq!(kind("OrderLOCK", &value), Some("string"));
    assert_eq!(kind("Mutex:1", &value), Some("string"));
    assert_eq!(kind("a*b", &value), Some("string"));
    assert_eq!(kind("blockchain", &Value::String(StringValue::new(&[b'x'; STRING_LOCK_OWNER_BYTES_MAX + 1]))), None);
    for name in
        ["session:1", "redisson_unlock_latch:{a}:0", "{lock}:5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1:rwlock_timeout:1"]
    {
        assert_eq!(kind(name, &value), None, "{name}");
    }
}

#[test]
fn holds_of_all_readers_are_added() {
    let other = OWNER.replace("47", "48");
    let value = hash(&[("mode", "read"), (OWNER, "2"), (&other, "1")]);
    let found = holders(b"k", &value, &LockNames::default()).expect("a read lock");
    assert_eq!((found.owner, found.owner_count, found.hold_count), (OWNER.as_bytes().to_vec(), 2, 3));
}
