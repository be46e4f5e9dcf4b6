//! The format of the locks that LOCK takes: a hash with a deadline, `{owner: 1, mode: lock}`. Redisson's locks have the
//! same format, so the two exclude each other.

use crate::event::EventClasses;
use crate::keyspace::{DbHandle, Event, NewDeadline, Token};
use crate::time::Deadline;
use crate::value::{EncodingLimits, Hash, IntBuffer, Value};

use super::CommandError;
use super::args::log_words;

/// The field with the kind of a lock. Because of it, Redisson does not take the lock as a read or write lock.
const MODE: &[u8] = b"mode";

/// The result of [`holder`]: who holds a lock, seen from one owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The lock is free: the key is missing.
    None,
    /// This owner, which took the lock with LOCK.
    Owner,
    /// This owner, which took the lock with Redisson or SET NX.
    OwnerInOtherFormat,
    /// Another owner, or several.
    OtherOwner,
}

/// Whether an owner can have this name: it is not empty, and not the name of the other field of the hash.
pub(crate) fn is_valid_owner(owner: &[u8]) -> bool {
    !owner.is_empty() && owner != MODE
}

/// Compares the holder of the lock `key` with `owner`.
///
/// # Errors
/// [`CommandError::WrongType`] if the key holds data: it has no deadline, or is neither a hash nor a string.
pub(crate) fn holder(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<Holder, CommandError> {
    let Some(deadline) = keys.deadline(key) else { return Ok(Holder::None) };
    let value = keys.peek(key).filter(|_| deadline.is_some()).ok_or(CommandError::WrongType)?;
    let mut buffer = IntBuffer::new();
    Ok(match value {
        Value::Hash(hash) if hash.contains(owner) => match hash.get(MODE) {
            Some(mode) if mode.bytes(&mut buffer) == b"lock" => Holder::Owner,
            // A read lock may have several owners.
            _ if hash.iter().all(|(field, _)| field == owner || field == MODE) => Holder::OwnerInOtherFormat,
            _ => Holder::OtherOwner,
        },
        Value::String(string) if string.scalar() == *owner => Holder::OwnerInOtherFormat,
        Value::Hash(_) | Value::String(_) => Holder::OtherOwner,
        _ => return Err(CommandError::WrongType),
    })
}

/// Takes the free lock `key` until `deadline`; returns its token. The key must be missing.
pub(crate) fn take(
    keys: &mut DbHandle<'_>,
    (key, owner): (&[u8], &[u8]),
    deadline: Deadline,
    session: bool,
    limits: &EncodingLimits,
) -> Token {
    let mut hash = Hash::new();
    hash.insert(owner, b"1", limits);
    hash.insert(MODE, b"lock", limits);
    let count = keys.state.db(keys.db).len();
    keys.put(key, Value::Hash(hash), NewDeadline::None);
    assert_eq!(keys.state.db(keys.db).len(), count + 1, "a lock is free before an owner takes it");
    keys.changed(key, Event::new(EventClasses::HASH, "hset"));
    keys.log(&[b"HSET", key, owner, b"1", MODE, b"lock"]);
    renew(keys, key, deadline, session)
}

/// Sets the deadline of a lock that LOCK took; returns its token. If the key has no token, for example after RENAME, it
/// gets a new one.
pub(crate) fn renew(keys: &mut DbHandle<'_>, key: &[u8], deadline: Deadline, session: bool) -> Token {
    keys.set_deadline(key, deadline);
    keys.changed(key, Event::new(EventClasses::GENERIC, "expire"));
    log_words(&[b"PEXPIREAT", key], deadline, |words| keys.log(words));
    let old = keys.state.token(keys.db, key);
    let number = old.map_or_else(|| keys.next_lock_token(key), |token| token.number);
    let token = Token { number, session };
    if old != Some(token) {
        keys.set_token(key, token);
    }
    token
}

/// Releases the lock `key`.
pub(crate) fn release(keys: &mut DbHandle<'_>, key: &[u8]) {
    keys.delete(key);
    keys.log(&[b"DEL", key]);
}

/// Must be called before a command passes the deadline of `key` to another key, or removes its token. The engine
/// extends session locks without entries, so the log has an older deadline.
pub(super) fn log_session_lease(keys: &mut DbHandle<'_>, key: &[u8]) {
    if keys.state.token(keys.db, key).is_some_and(|token| token.session)
        && let Some(Some(deadline)) = keys.deadline(key)
    {
        log_words(&[b"PEXPIREAT", key], deadline, |words| keys.recorder.log_before_command(keys.db, words));
    }
}
