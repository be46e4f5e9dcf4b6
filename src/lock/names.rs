//! [`LockNames`]: which strings are locks. Most libraries store a string with the name of the owner. It differs from
//! other data only in the name of its key.

use super::redisson::{UNLOCK_LATCH_PREFIX, UUID_BYTES};
use crate::glob;
use crate::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::value::StringValue;
use memchr::memmem;

/// Keys up to this length are searched byte by byte, which costs less than the preparations of [`memmem::find`].
const SHORT_KEY_BYTES: usize = 64;

/// The setting `lock-names`: patterns for the keys of strings that are locks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockNames(Vec<NamePattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum NamePattern {
    /// `*text*`, such as the default. The server checks each new string with a TTL, so this common case is fast.
    Contains(Vec<u8>),
    Glob(Vec<u8>),
}

impl NamePattern {
    fn new(pattern: &[u8]) -> Self {
        let inner = pattern.strip_prefix(b"*").and_then(|rest| rest.strip_suffix(b"*"));
        let is_plain = |text: &&[u8]| !text.is_empty() && !text.iter().any(|byte| b"*?[\\".contains(byte));
        match inner.filter(is_plain) {
            Some(text) => Self::Contains(text.to_vec()),
            None => Self::Glob(pattern.to_vec()),
        }
    }

    fn matches(&self, key: &[u8]) -> bool {
        match self {
            Self::Contains(text) => contains(key, text),
            Self::Glob(pattern) => glob::matches(pattern, key),
        }
    }
}

/// Whether `key` contains `text`.
fn contains(key: &[u8], text: &[u8]) -> bool {
    if key.len() > SHORT_KEY_BYTES {
        return memmem::find(key, text).is_some();
    }
    let Some(&first) = text.first() else { return true };
    key.windows(text.len()).any(|part| part[0] == first && part == text)
}

impl LockNames {
    /// Parses patterns with spaces between them.
    pub fn new(patterns: &[u8]) -> Self {
        let words = patterns.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        Self(words.map(NamePattern::new).collect())
    }

    /// Whether the string `value` under `key` is a lock. Strings with which Redisson manages its locks are not.
    pub(super) fn is_string_lock(&self, key: &[u8], value: &StringValue) -> bool {
        self.0.iter().any(|pattern| pattern.matches(key))
            && value.len() <= STRING_LOCK_OWNER_BYTES_MAX
            && !key.starts_with(UNLOCK_LATCH_PREFIX)
            && (key.len() < UUID_BYTES || !contains(key, b":rwlock_timeout:"))
    }
}
