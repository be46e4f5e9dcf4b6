//! The lock of Spring Integration's `RedisLockRegistry`: a [string](super::string) `<registry>:<name>` with a deadline,
//! which a script has set to a random UUID.
//!
//! Its clients wait on one channel for all locks of a registry, and each message names a free lock.

use super::redisson::UUID_BYTES;
use crate::base::limits::NAME_BYTES_MAX;
use crate::data_types::value::{IntBuffer, Value};
use crate::protocol::request::Argv;

/// By default, a client that gets no message tries again after this time.
pub(crate) const REGISTRY_WAIT_MS: i64 = 60_000;

/// The names of the registries to which the lock `key` may belong.
pub(crate) fn registries_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    memchr::memchr_iter(b':', key).map(|colon| &key[..colon])
}

/// Whether a key with a deadline has the format of a registry's lock.
pub(crate) fn is_registry_lock(key: &[u8], value: &Value) -> bool {
    let Value::String(owner) = value else { return false };
    owner.len() == UUID_BYTES && are_registry_names(key, owner.bytes(&mut IntBuffer::new()))
}

/// The key and the owner, if these keys and arguments are those of the script with which a registry takes a lock.
pub(crate) fn registry_attempt<'a>(keys: Argv<'a>, args: Argv<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let (&[key], &[owner, lease_ms]) = (keys, args) else { return None };
    (are_registry_names(key, owner) && lease_ms.iter().all(u8::is_ascii_digit)).then_some((key, owner))
}

fn are_registry_names(key: &[u8], owner: &[u8]) -> bool {
    is_registry_owner(owner) && key.len() <= NAME_BYTES_MAX && key.contains(&b':')
}

/// The owner of a registry's lock is a random UUID as Java prints it.
pub(crate) fn is_registry_owner(owner: &[u8]) -> bool {
    const FORM: &[u8; UUID_BYTES] = b"xxxxxxxx-xxxx-4xxx-xxxx-xxxxxxxxxxxx";
    let fits = |(byte, form): (&u8, &u8)| match form {
        b'x' => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        _ => byte == form,
    };
    owner.len() == UUID_BYTES && owner.iter().zip(FORM).all(fits)
}
