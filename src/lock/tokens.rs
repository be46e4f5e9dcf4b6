//! Fencing tokens: each lock that LOCK takes gets a number, and a later lock gets a larger one, even under another key.
//!
//! A token belongs to the value, not to the key: a lock that is deleted, overwritten, renamed or moved loses its token.

use crate::shrink::Shrink;
use ahash::AHashMap;

/// The fencing token of a held lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token {
    /// The number. It is the Unix time in microseconds at which the lock was taken, or a little more if the wall clock
    /// was set back or several locks were taken in the same millisecond.
    pub number: u64,
    /// Whether the lock lasts as long as the connection that took it (LOCK .. SESSION).
    pub session: bool,
}

impl Token {
    /// Calls `log` with the effect that gives `key` this token.
    pub fn log(self, key: &[u8], log: impl FnOnce(&[&[u8]])) {
        let mut number = itoa::Buffer::new();
        let words: &[&[u8]] = &[b"TOKEN", key, number.format(self.number).as_bytes(), b"SESSION"];
        log(&words[..words.len() - usize::from(!self.session)]);
    }
}

/// The token after `last`. It is at least the Unix time in microseconds. So tokens grow even after a backup was
/// restored or the data was lost, unless the wall clock was set back.
pub(crate) fn next_token(last: u64, unix_ms: i64) -> u64 {
    (last + 1).max(u64::try_from(unix_ms.saturating_mul(1000)).unwrap_or(0))
}

/// The tokens of one database, by the handles of their items.
#[derive(Default)]
pub(crate) struct Tokens(AHashMap<u32, u64>);

impl Tokens {
    pub(crate) fn get(&self, handle: u32) -> Option<Token> {
        let packed = if self.0.is_empty() { None } else { self.0.get(&handle) };
        packed.map(|packed| Token { number: packed >> 1, session: packed & 1 == 1 })
    }

    pub(crate) fn set(&mut self, handle: u32, token: Token) {
        self.0.insert(handle, token.number << 1 | u64::from(token.session));
    }

    pub(crate) fn remove(&mut self, handle: u32) {
        if !self.0.is_empty() {
            self.0.remove(&handle);
            self.0.shrink_if_sparse();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn handles(&self) -> impl ExactSizeIterator<Item = u32> {
        self.0.keys().copied()
    }

    /// The handles and numbers of locks that last as long as a connection.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.iter().filter(|(_, packed)| **packed & 1 == 1).map(|(handle, packed)| (*handle, packed >> 1))
    }
}
