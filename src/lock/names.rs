//! [`LockNames::classify`] says whether a key is certainly a lock, possibly one, or none. The quota, eviction and the
//! reports all ask it.
//!
//! Most libraries store a lock as an ordinary string, so the server combines two hints: the [`Shape`] of the value, and
//! whether the key matches the setting `lock-names`. With `lock-names *lock* orders:*`, the answers are:
//!
//! | shape | `orders:1` | `lock:1` | `redlock:1` | `clock:1` |
//! |---|---|---|---|---|
//! | `Lock` | certain | certain | certain | certain |
//! | `Acquisition` | certain | certain | certain | possible |
//! | `Token` | certain | certain | certain | no |
//! | `Small` | certain | certain | no | no |
//! | `Unproven` | certain | no | no | no |
//! | `Data` | no | no | no | no |
//!
//! The default pattern `*lock*` is no plain glob, because it must not match `clock`. `spelling.rs` has its rules.
//!
//! The answer never depends on what the server has learned from earlier requests, so it may decide a reply.

use super::format::hold_key::{is_hold_key, is_nth_hold_key};
use super::format::redisson::{UNLOCK_LATCH_PREFIX, is_token_counter};
use super::libraries::key_names::{is_auxiliary, is_library_lock};
use super::spelling::{has_word_lock, mentions_lock, mentions_lock_outside_ids};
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

/// How much the value of a key, or the write that creates it, resembles a lock. The strongest resemblance comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// A format that only locks have, such as the hash of LOCK or Redisson.
    Lock,
    /// A write with which libraries acquire a lock, such as `SET .. NX`.
    Acquisition,
    /// A short string or a counter.
    Token,
    /// A small collection, or a short string from a plain SET.
    Small,
    /// Nothing suggests a lock, but an operator may declare it one with a pattern other than `*lock*`.
    Unproven,
    /// A value that cannot be a lock.
    Data,
}

/// The setting `lock-names`: patterns for the keys of locks. They ignore the case of ASCII letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LockNames {
    patterns: Vec<NamePattern>,
    /// The setting `lock-names-exclude`.
    excluded: Vec<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum NamePattern {
    /// `*lock*`.
    Default,
    Glob(Vec<u8>),
}

impl LockNames {
    /// The default of `lock-names`.
    pub(crate) const DEFAULT: &str = "*lock*";

    /// Parses patterns with spaces between them.
    pub(crate) fn new(patterns: &[u8]) -> Self {
        let parse = |word: &[u8]| {
            if word.eq_ignore_ascii_case(Self::DEFAULT.as_bytes()) {
                NamePattern::Default
            } else {
                NamePattern::Glob(word.into())
            }
        };
        Self {
            patterns: glob::split_patterns(patterns).iter().map(|pattern| parse(pattern)).collect(),
            excluded: Vec::new(),
        }
    }

    /// Adds the patterns of `lock-names-exclude`. They affect only [`LockNames::excludes`].
    pub(crate) fn excluding(self, patterns: &[u8]) -> Self {
        Self { excluded: glob::split_patterns(patterns), ..self }
    }

    /// Whether the view must ignore `key`, whatever its format and its use.
    #[inline]
    pub(crate) fn excludes(&self, key: &[u8]) -> bool {
        self.excluded.iter().any(|pattern| glob::matches_nocase(pattern, key))
    }

    /// Whether `key` is a lock if it has this shape.
    pub(crate) fn classify(&self, key: &[u8], shape: Shape) -> Certainty {
        // A key in which `lock` is only part of a random id, as in `reset:x7Lock9qTz`, may be a secret token.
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
            Shape::Unproven => self.lists(key),
            Shape::Data => false,
        }
    }

    /// Whether a pattern other than `*lock*` matches `key`.
    pub(super) fn lists(&self, key: &[u8]) -> bool {
        self.matches(key, || false)
    }

    /// Whether any pattern is not `*lock*`.
    #[inline]
    pub(crate) fn has_own_patterns(&self) -> bool {
        self.patterns.iter().any(|pattern| *pattern != NamePattern::Default)
    }

    /// Whether `*lock*` is among the patterns and matches `key`.
    #[inline]
    pub(crate) fn matches_default(&self, key: &[u8]) -> bool {
        mentions_lock(key) && self.patterns.iter().any(|pattern| matches!(pattern, NamePattern::Default))
    }

    /// Whether any pattern matches `key`. The rule for `*lock*` depends on the shape, so the caller passes it.
    ///
    /// An [auxiliary string](is_auxiliary_string) never matches, although its key contains that of its lock.
    #[inline]
    fn matches(&self, key: &[u8], matches_default: impl Fn() -> bool) -> bool {
        let matches = |pattern: &NamePattern| match pattern {
            NamePattern::Default => matches_default(),
            NamePattern::Glob(pattern) => glob::matches_nocase(pattern, key),
        };
        !key.starts_with(UNLOCK_LATCH_PREFIX) && self.patterns.iter().any(matches) && !is_nth_hold_key(key)
    }
}

/// Whether a script of Redisson stores this string beside a lock: the result of a release, or the lease of a reader.
#[inline]
pub(crate) fn is_auxiliary_string(key: &[u8]) -> bool {
    key.starts_with(UNLOCK_LATCH_PREFIX) || is_nth_hold_key(key)
}

/// Whether a key of any type belongs to a lock: an auxiliary string, a queue of waiters, or a fencing counter.
pub(crate) fn belongs_to_lock(key: &[u8]) -> bool {
    is_auxiliary_string(key) || is_hold_key(key) || is_auxiliary(key) || is_token_counter(key)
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
        for key in "runlock dblock app:runlock:1 DBLOCK myDblock cronjoblock weblock proclock_7".split(' ') {
            assert!(declares(key), "{key}");
        }
        for key in "userunlock:1 roadblock ipblock:1 subblock datablock vclock".split(' ') {
            assert!(!declares(key), "{key}");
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
