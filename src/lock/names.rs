//! [`LockNames::classify`] says whether a key is certainly a lock, possibly one, or none. The quota, eviction and the
//! reports all ask it.
//!
//! Most libraries store a lock as a string with the name of its owner. Such a string differs from other data only in
//! the name of its key, and in the command that created it. The answer depends only on these and on the settings, never
//! on what the view has learned from clients, so it may decide a reply.

use super::libraries::key_names::is_library_lock;
use super::libraries::redisson::UNLOCK_LATCH_PREFIX;
use super::shared::is_nth_hold_key;
use super::view::stats::naming::name_of;
use crate::base::glob;

/// How sure the server is that a key is a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Certainty {
    #[default]
    NoLock,
    /// Throttles and idempotency keys look the same.
    Possible,
    Certain,
}

/// What the value of a key, or the write that creates it, says about it. The less it says, the more the name must say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Only locks have this format, so any name will do.
    Lock,
    /// It is written like a lock, for example with `SET .. NX`. It is possibly one under any name.
    Acquisition,
    /// A short string or a counter. `*lock*` also matches compounds such as `redlock`.
    Token,
    /// A small collection, or a short string from a plain SET. `*lock*` matches only the whole word.
    Small,
    /// Only a pattern that the operator has written counts, and not `*lock*`.
    Unproven,
    /// No name makes it a lock.
    Data,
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
#[inline(always)]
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

    /// Whether `key` is a lock if it has this shape.
    pub(crate) fn classify(&self, key: &[u8], shape: Shape) -> Certainty {
        let is_declared = || self.matches(key, || mentions_lock_outside_ids(key) || is_library_lock(key));
        match shape {
            Shape::Lock => Certainty::Certain,
            Shape::Acquisition => self.classify(key, Shape::Token).max(Certainty::Possible),
            _ if !self.may_be_lock(key, shape) => Certainty::NoLock,
            _ if is_declared() => Certainty::Certain,
            _ => Certainty::Possible,
        }
    }

    /// Whether [`LockNames::classify`] finds at least a possible lock. Each write with a TTL asks this, and the search
    /// for ids, which only certainty needs, is slow.
    #[inline(always)]
    pub(crate) fn may_be_lock(&self, key: &[u8], shape: Shape) -> bool {
        match shape {
            Shape::Lock | Shape::Acquisition => true,
            Shape::Token | Shape::Small => self.matches(key, || {
                mentions_lock(key) && (shape == Shape::Token || has_word_lock(key)) || is_library_lock(key)
            }),
            Shape::Unproven => self.matches(key, || false),
            Shape::Data => false,
        }
    }

    /// Whether `*lock*` is among the patterns and matches `key`.
    #[inline]
    pub(crate) fn matches_default(&self, key: &[u8]) -> bool {
        mentions_lock(key) && self.patterns.iter().any(|pattern| matches!(pattern, NamePattern::Default))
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
        let names = LockNames::new(LockNames::DEFAULT.as_bytes());
        let declares = |key: &str| names.classify(key.as_bytes(), Shape::Token) == Certainty::Certain;
        for key in "redlock:1 shedlock:a LOCKS:1 lock4j:a orderLock42 DBLock joblock clock:lock a_1_lock_2".split(' ') {
            assert!(declares(key), "{key}");
        }
        for key in "wall-clock wallclock Blocking:1 ADBLOCK unlock-code:7 userUnlock:1 reset:x7Lock9qTz".split(' ') {
            assert!(!declares(key), "{key}");
        }
    }

    #[test]
    fn the_less_the_shape_says_the_more_the_name_must_say() {
        use Certainty::{Certain, NoLock, Possible};
        let names = LockNames::new(b"*lock* orders:*").excluding(b"orders:*");
        let shapes = [Shape::Lock, Shape::Acquisition, Shape::Token, Shape::Small, Shape::Unproven, Shape::Data];
        for (key, expected) in [
            ("orders:1", [Certain, Certain, Certain, Certain, Certain, NoLock]),
            ("lock:1", [Certain, Certain, Certain, Certain, NoLock, NoLock]),
            ("redlock:1", [Certain, Certain, Certain, NoLock, NoLock, NoLock]),
            ("reset:x7Lock9qTz", [Certain, Possible, Possible, Possible, NoLock, NoLock]),
            ("clock:1", [Certain, Possible, NoLock, NoLock, NoLock, NoLock]),
        ] {
            assert_eq!(shapes.map(|shape| names.classify(key.as_bytes(), shape)), expected, "{key}");
        }
    }
}
