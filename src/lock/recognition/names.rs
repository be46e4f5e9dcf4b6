//! [`LockNames`]: what the setting `lock-names` says about a key.
//!
//! Most libraries store a lock as an ordinary string, so its name must tell it from data. The less its value resembles
//! a lock, the stricter is the [`NameRule`]. With `lock-names *lock* orders:*`, these keys match:
//!
//! | rule | `orders:1` | `lock:1` | `lockout:1` | `clock:1` |
//! |---|---|---|---|---|
//! | `Compound` | yes | yes | yes | no |
//! | `Word` | yes | yes | no | no |
//! | `OwnPattern` | yes | no | no | no |
//!
//! The default pattern `*lock*` is no plain glob, because it must not match `clock`. `spelling.rs` has its rules.
//!
//! The answer never depends on what the server has learned from earlier requests, so it may decide a reply.

use super::spelling::{mentions_lock, names_lock};
use crate::base::glob;
use crate::lock::Verdict;
use crate::lock::format::hold_key::{is_hold_key, is_nth_hold_key};
use crate::lock::format::redisson::{UNLOCK_LATCH_PREFIX, is_token_counter};
use crate::lock::libraries::key_names::{is_auxiliary, is_library_lock};

/// Which keys the default pattern `*lock*` matches. Other patterns are the same under each rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameRule {
    /// Also those in which `lock` is a part of a word.
    Compound,
    /// Those that their programmer has named so.
    Word,
    /// None.
    OwnPattern,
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

    /// What the name alone says about a key.
    pub(crate) fn judge(&self, key: &[u8], rule: NameRule) -> Verdict {
        // A key in which `lock` is only part of a random id, as in `reset:x7Lock9qTz`, may be a secret token.
        match self.may_be_lock(key, rule) {
            true if self.may_be_lock(key, NameRule::Word) => Verdict::Declared,
            true => Verdict::Likely,
            false => Verdict::Data,
        }
    }

    /// Whether [`LockNames::judge`] finds at least a likely lock. Each write with a TTL asks this.
    #[inline(always)]
    pub(crate) fn may_be_lock(&self, key: &[u8], rule: NameRule) -> bool {
        self.matches(key, || match rule {
            NameRule::Compound => mentions_lock(key) || is_library_lock(key),
            NameRule::Word => has_name_of_lock(key),
            NameRule::OwnPattern => false,
        })
    }

    /// Whether any pattern is not `*lock*`.
    #[inline]
    pub(crate) fn has_own_patterns(&self) -> bool {
        self.patterns.iter().any(|pattern| *pattern != NamePattern::Default)
    }

    /// How many of the first bytes of `key` a pattern other than `*lock*` spells out; `None` if none matches.
    pub(crate) fn literal_start_len(&self, key: &[u8]) -> Option<usize> {
        let len_in = |pattern: &NamePattern| match pattern {
            NamePattern::Glob(pattern) if glob::matches_nocase(pattern, key) => Some(glob::literal_start_len(pattern)),
            _ => None,
        };
        self.patterns.iter().filter_map(len_in).max()
    }

    /// Whether `*lock*` is among the patterns.
    #[inline]
    pub(crate) fn has_default_pattern(&self) -> bool {
        self.patterns.iter().any(|pattern| matches!(pattern, NamePattern::Default))
    }

    /// Whether any pattern matches `key`. The rule for `*lock*` depends on the value, so the caller passes it.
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

/// Whether a programmer or a library has named `key` as a lock.
#[inline]
pub(crate) fn has_name_of_lock(key: &[u8]) -> bool {
    names_lock(key) || is_library_lock(key)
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
        let declares = |key: &str| names.judge(key.as_bytes(), NameRule::Compound).is_certain();
        for key in "redlock:1 shedlock:a LOCKS:1 lock4j:a orderLock42 DBLock joblock clock:lock a_1_lock_2".split(' ') {
            assert!(declares(key), "{key}");
        }
        for key in "runlock dblock DBLOCK myDblock cronjoblock weblock proclock_7".split(' ') {
            assert!(declares(key), "{key}");
        }
        assert_eq!(names.judge(b"app:runlock:1", NameRule::Compound), Verdict::Likely, "it could be a user's word");
        for key in "userunlock:1 roadblock ipblock:1 subblock datablock vclock".split(' ') {
            assert!(!declares(key), "{key}");
        }
        for key in "wall-clock wallclock Blocking:1 ADBLOCK unlock-code:7 userUnlock:1 reset:x7Lock9qTz".split(' ') {
            assert!(!declares(key), "{key}");
        }
    }

    #[test]
    fn a_stricter_rule_matches_fewer_names() {
        use Verdict::{Data, Declared, Likely};
        let names = LockNames::new(b"*lock* orders:*").excluding(b"orders:*");
        let rules = [NameRule::Compound, NameRule::Word, NameRule::OwnPattern];
        for (key, expected) in [
            ("orders:1", [Declared, Declared, Declared]),
            ("lock:1", [Declared, Declared, Data]),
            ("redlock:1", [Declared, Declared, Data]),
            ("lockout:1", [Likely, Data, Data]),
            ("reset:x7Lock9qTz", [Likely, Data, Data]),
            ("clock:1", [Data, Data, Data]),
        ] {
            assert_eq!(rules.map(|rule| names.judge(key.as_bytes(), rule)), expected, "{key}");
        }
    }
}
