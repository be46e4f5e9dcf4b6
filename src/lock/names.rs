//! [`LockNames`] and [`Origin`]: which strings are locks. Most libraries store a string with the name of the owner. It
//! differs from other data only in the name of its key, and in the command that created it.

use super::libraries::redisson::UNLOCK_LATCH_PREFIX;
use super::shared::is_nth_hold_key;
use crate::glob;
use crate::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::value::StringValue;

/// The command that created a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Any other command, a script, or a file of Redis.
    #[default]
    Unknown,
    /// `SET .. NX` or SETNX. Such a string can be a lock without a deadline.
    Nx,
    /// SET without a condition, outside of scripts. Only keys that match `*lock*` have this mark.
    Plain,
}

impl Origin {
    /// The word in images, and after the value in the effect SET; `None` for a key without a mark. `PLAIN` needs
    /// feature level 2.
    pub(crate) fn word(self) -> Option<&'static [u8]> {
        match self {
            Self::Unknown => None,
            Self::Nx => Some(b"NX"),
            Self::Plain => Some(b"PLAIN"),
        }
    }

    /// The opposite of [`Origin::word`].
    pub(crate) fn of_word(word: &[u8]) -> Self {
        [Self::Nx, Self::Plain].into_iter().find(|origin| origin.word() == Some(word)).unwrap_or_default()
    }
}

/// The setting `lock-names`: patterns for the keys of strings that are locks. They ignore the case of ASCII letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockNames(Vec<NamePattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum NamePattern {
    /// `*lock*`. It also matches `blocklist` and `unlock-code`, so it does not apply to [`Origin::Plain`].
    Default,
    Glob(Vec<u8>),
}

/// Whether `key` matches `*lock*`. The server checks most new strings, so this is much faster than a glob.
pub(crate) fn has_default_name(key: &[u8]) -> bool {
    const LOWER_CASE: u32 = 0x2020_2020;
    let is_word = |part: [u8; 4]| u32::from_ne_bytes(part) | LOWER_CASE == u32::from_ne_bytes(*b"lock");
    key.windows(4).any(|part| part.try_into().is_ok_and(is_word))
}

impl LockNames {
    /// Parses patterns with spaces between them.
    pub fn new(patterns: &[u8]) -> Self {
        let words = patterns.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        let is_default = |word: &[u8]| word.eq_ignore_ascii_case(b"*lock*");
        Self(
            words
                .map(|word| if is_default(word) { NamePattern::Default } else { NamePattern::Glob(word.into()) })
                .collect(),
        )
    }

    /// Whether the string `value` under `key` is a lock. Hold keys, and the results of Redisson's releases, are not.
    pub(super) fn is_string_lock(&self, key: &[u8], value: &StringValue, origin: Origin) -> bool {
        let matches = |pattern: &NamePattern| match pattern {
            NamePattern::Default => origin != Origin::Plain && has_default_name(key),
            NamePattern::Glob(pattern) => glob::matches_nocase(pattern, key),
        };
        !key.starts_with(UNLOCK_LATCH_PREFIX)
            && self.0.iter().any(matches)
            && value.len() <= STRING_LOCK_OWNER_BYTES_MAX
            && !is_nth_hold_key(key)
    }
}
