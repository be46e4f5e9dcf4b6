//! [`LockNames`] and [`Origin`]: which names make a key a lock. Most libraries store a string with the name of the
//! owner. It differs from other data only in the name of its key, and in the command that created it.

use super::libraries::key_names::is_library_lock;
use super::libraries::redisson::UNLOCK_LATCH_PREFIX;
use super::shared::is_nth_hold_key;
use super::view::stats::naming::name_of;
use crate::base::glob;
use crate::base::limits::STRING_LOCK_OWNER_BYTES_MAX;

/// The command that created a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Any other command, or a file of Redis.
    #[default]
    Unknown,
    /// `SET .. NX` or SETNX. Such a string can be a lock without a deadline.
    Nx,
    /// SET without a condition, outside of scripts. Only keys with the letters `lock` have this mark.
    Plain,
    /// A script, from feature level 7. Only the watchdog uses this mark, and the view takes it for `Unknown`.
    Script,
}

impl Origin {
    /// The word in images, and after the value in the effect SET; `None` for a key without a mark. `PLAIN` needs
    /// feature level 2. The mark of a script has an effect of its own.
    pub(crate) fn word(self) -> Option<&'static [u8]> {
        match self {
            Self::Unknown | Self::Script => None,
            Self::Nx => Some(b"NX"),
            Self::Plain => Some(b"PLAIN"),
        }
    }

    /// The opposite of [`Origin::word`].
    pub(crate) fn of_word(word: &[u8]) -> Self {
        [Self::Nx, Self::Plain].into_iter().find(|origin| origin.word() == Some(word)).unwrap_or_default()
    }
}

/// The setting `lock-names`: patterns for the keys of locks. They ignore the case of ASCII letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockNames {
    patterns: Vec<NamePattern>,
    /// The setting `lock-names-exclude`.
    excluded: Vec<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum NamePattern {
    /// `*lock*`, which is no plain glob: it does not match `clock`, `blocklist` or `unlock-code`.
    Default,
    Glob(Vec<u8>),
}

/// Whether these four bytes are `lock`, in any case. The server checks most new strings, and this is much faster than
/// a glob.
#[inline(always)]
fn spells_lock(part: &[u8]) -> bool {
    const LOWER_CASE: u32 = 0x2020_2020;
    part.try_into().is_ok_and(|part| u32::from_ne_bytes(part) | LOWER_CASE == u32::from_ne_bytes(*b"lock"))
}

/// Whether `key` contains the letters `lock`, whatever they mean.
pub(crate) fn has_default_name(key: &[u8]) -> bool {
    key.windows(4).any(spells_lock)
}

/// Whether `key` contains `lock` as in `redlock` and `lockfile`, but not as in `clock`, `block` and `unlock`.
#[inline]
fn mentions_lock(key: &[u8]) -> bool {
    // The usual key is decided by its first match.
    key.windows(4)
        .position(spells_lock)
        .is_some_and(|at| at == 0 || !key[at - 1].is_ascii_alphabetic() || has_compound(key))
}

#[inline(never)]
fn has_compound(key: &[u8]) -> bool {
    key.windows(4).enumerate().any(|(at, part)| spells_lock(part) && is_compound(&key[..at], part))
}

/// Whether the letters `lock` still mean a lock when they follow `before`.
fn is_compound(before: &[u8], lock: &[u8]) -> bool {
    let follows = |end: &str| before[before.len().saturating_sub(end.len())..].eq_ignore_ascii_case(end.as_bytes());
    let is_other_word = ["b", "c", "un"].into_iter().any(follows);
    !is_other_word || lock == b"Lock" || ["job", "sync"].into_iter().any(follows)
}

/// Whether a programmer has put `lock` into this key. About one random token in 30,000 contains it by chance.
fn mentions_lock_outside_ids(key: &[u8]) -> bool {
    let mut words = key.split(|byte| !byte.is_ascii_alphanumeric());
    words.any(|word| mentions_lock(word) && word.iter().all(u8::is_ascii_alphabetic)) || mentions_lock(&name_of(key))
}

/// Whether `lock` is a word of `key`, as in `a:lock`, `lock_1` and `OrderLock`, but not in `blocklist`.
pub(crate) fn has_word_lock(key: &[u8]) -> bool {
    let is_boundary = |at: usize| match (key[..at].last(), key.get(at)) {
        (Some(before), Some(after)) if before.is_ascii_alphabetic() && after.is_ascii_alphabetic() => {
            before.is_ascii_lowercase() && after.is_ascii_uppercase()
        }
        _ => true,
    };
    let mut parts = key.windows(4).enumerate();
    parts.any(|(at, part)| part.eq_ignore_ascii_case(b"lock") && is_boundary(at) && is_boundary(at + part.len()))
}

impl LockNames {
    /// The default of `lock-names`.
    pub(crate) const DEFAULT: &str = "*lock*";

    /// Parses patterns with spaces between them.
    pub fn new(patterns: &[u8]) -> Self {
        let parse = |word: &[u8]| {
            if word.eq_ignore_ascii_case(Self::DEFAULT.as_bytes()) {
                NamePattern::Default
            } else {
                NamePattern::Glob(word.into())
            }
        };
        Self { patterns: words(patterns).map(parse).collect(), excluded: Vec::new() }
    }

    pub(crate) fn excluding(self, patterns: &[u8]) -> Self {
        Self { excluded: words(patterns).map(Vec::from).collect(), ..self }
    }

    /// Whether the view must ignore `key`, whatever its format and its use.
    #[inline]
    pub(crate) fn excludes(&self, key: &[u8]) -> bool {
        self.excluded.iter().any(|pattern| glob::matches_nocase(pattern, key))
    }

    /// Whether its name makes `key` certainly a lock, if it is created like one.
    pub(crate) fn declares(&self, key: &[u8]) -> bool {
        self.matches(key, || mentions_lock(key) && mentions_lock_outside_ids(key) || is_library_lock(key))
    }

    /// Whether `*lock*` is among the patterns and matches `key`.
    #[inline]
    pub(crate) fn matches_default(&self, key: &[u8]) -> bool {
        mentions_lock(key) && self.patterns.iter().any(|pattern| matches!(pattern, NamePattern::Default))
    }

    /// Whether a string of `value_bytes` under `key` may be a lock. Here `*lock*` is a plain glob, because a
    /// release on a full disk must get the benefit of the doubt.
    pub(super) fn is_string_lock(&self, key: &[u8], value_bytes: usize, origin: Origin) -> bool {
        value_bytes <= STRING_LOCK_OWNER_BYTES_MAX
            && self.matches(key, || origin != Origin::Plain && has_default_name(key))
    }

    /// Whether the view shows a small key with this name. `*lock*` also stands for the default names of libraries.
    #[inline]
    pub(super) fn is_lock_name(&self, key: &[u8], needs_whole_word: bool) -> bool {
        self.matches(key, || mentions_lock(key) && (!needs_whole_word || has_word_lock(key)) || is_library_lock(key))
    }

    /// Hold keys, and the results of Redisson's releases, match no pattern.
    #[inline]
    fn matches(&self, key: &[u8], matches_default: impl Fn() -> bool) -> bool {
        let matches = |pattern: &NamePattern| match pattern {
            NamePattern::Default => matches_default(),
            NamePattern::Glob(pattern) => glob::matches_nocase(pattern, key),
        };
        !key.starts_with(UNLOCK_LATCH_PREFIX) && self.patterns.iter().any(matches) && !is_nth_hold_key(key)
    }
}

fn words(setting: &[u8]) -> impl Iterator<Item = &[u8]> {
    setting.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty())
}

/// Whether a script of Redisson stores this string beside a lock.
#[inline]
pub(crate) fn is_auxiliary_string(key: &[u8]) -> bool {
    key.starts_with(UNLOCK_LATCH_PREFIX) || is_nth_hold_key(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_covers_compounds_of_lock_but_no_other_words() {
        let declares = |key: &str| LockNames::new(LockNames::DEFAULT.as_bytes()).declares(key.as_bytes());
        for key in "redlock:1 shedlock:a LOCKS:1 lock4j:a orderLock42 DBLock joblock clock:lock a_1_lock_2".split(' ') {
            assert!(declares(key), "{key}");
        }
        for key in "wall-clock wallclock Blocking:1 ADBLOCK unlock-code:7 userUnlock:1 reset:x7Lock9qTz".split(' ') {
            assert!(!declares(key), "{key}");
        }
    }
}
