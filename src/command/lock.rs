//! Stores what LOCK and UNLOCK have decided: changes the key, and records the events and the effects for the journal.

use crate::event::EventClasses;
use crate::keyspace::{DbHandle, Event, NewDeadline, Token};
use crate::lock::{Holder, fields};
use crate::time::Deadline;
use crate::value::{EncodingLimits, Hash, Value};

use super::CommandError;
use super::args::log_words;

/// Compares the holder of the lock `key` with `owner`.
///
/// # Errors
/// [`CommandError::WrongType`] if the key holds data: it has no deadline, or is neither a hash nor a string.
pub(crate) fn holder(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) -> Result<Holder, CommandError> {
    let Some(deadline) = keys.deadline(key) else { return Ok(Holder::None) };
    keys.peek(key)
        .filter(|_| deadline.is_some())
        .and_then(|value| Holder::of(value, owner))
        .ok_or(CommandError::WrongType)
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
    let [[owner, count], [mode, kind]] = fields(owner);
    hash.insert(owner, count, limits);
    hash.insert(mode, kind, limits);
    let len = keys.state.db(keys.db).len();
    keys.put(key, Value::Hash(hash), NewDeadline::None);
    assert_eq!(keys.state.db(keys.db).len(), len + 1, "a lock is free before an owner takes it");
    keys.changed(key, Event::new(EventClasses::HASH, "hset"));
    keys.log(&[b"HSET", key, owner, count, mode, kind]);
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

/// Logs the present lease of a session lock, for a command that is about to pass it to another key or to remove the
/// token. A session extends its locks without entries, so the log has an older deadline.
pub(super) fn log_session_lease(keys: &mut DbHandle<'_>, key: &[u8]) {
    if keys.state.token(keys.db, key).is_some_and(|token| token.session)
        && let Some(Some(deadline)) = keys.deadline(key)
    {
        log_words(&[b"PEXPIREAT", key], deadline, |words| keys.recorder.log_before_command(keys.db, words));
    }
}
