//! [`Selection`]: which keys move. A helper key, such as a fencing counter, goes wherever its lock goes.

use super::names::UsedNames;
use super::record::{COPIED_KEY, NAMES_KEY, RECORD_KEY};
use crate::base::glob;
use crate::lock::belongs_to_lock;
use crate::lock::recognition::naming::name_of;
use crate::lock::recognition::remote::locks_of_helper;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// ElastiCache writes this key itself, every few seconds.
const SERVICE_KEY: &[u8] = b"ElastiCacheMasterReplicationTimestamp";

/// The options `--match`, `--skip`, `--leave-lock` and `--locks-only`. A marker stores it, so new fields come last.
#[derive(Debug, Clone, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct Selection {
    pub(super) matched: Vec<Vec<u8>>,
    pub(super) skipped: Vec<Vec<u8>>,
    pub(super) left_locks: Vec<Vec<u8>>,
    /// Only with `--locks-only`.
    pub(super) locks: Option<KnownLocks>,
}

/// What `--locks-only` moves besides helper keys, and the names that the clients of this proxy use.
#[derive(Debug, Clone, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct KnownLocks {
    /// The names that the clients of a proxy have used until its switch.
    pub(super) names: BTreeSet<Vec<u8>>,
    /// The other keys that have the format of a lock.
    pub(super) keys: BTreeSet<Vec<u8>>,
}

/// In these functions, `used` has the names that the clients of the proxy use.
impl Selection {
    pub(super) fn contains(&self, key: &[u8], used: &UsedNames) -> bool {
        self.names(key, used) || self.locks.is_some() && belongs_to_lock(key) && !self.excludes(key, used)
    }

    /// Like [`Selection::contains`], but for a helper key only if it also contains the lock.
    pub(super) fn names(&self, key: &[u8], used: &UsedNames) -> bool {
        let is_known = |locks: &KnownLocks, key: &[u8]| {
            let name = name_of(key);
            !used.uses(&name).is_empty() || locks.names.contains(&name[..]) || locks.keys.contains(key)
        };
        let is_chosen =
            |key: &[u8]| has_match(&self.matched, key) || self.locks.as_ref().is_some_and(|it| is_known(it, key));
        (self.matched.is_empty() && self.locks.is_none() || holds_with_lock(key, is_chosen))
            && !self.excludes(key, used)
    }

    /// False if the patterns alone decide that the key stays.
    pub(super) fn may_move_if_used(&self, key: &[u8]) -> bool {
        let is_matched = || self.matched.is_empty() || holds_with_lock(key, |key| has_match(&self.matched, key));
        !self.skips(key) && (self.locks.is_some() || is_matched())
    }

    pub(super) fn skips(&self, key: &[u8]) -> bool {
        has_match(&self.skipped, key)
    }

    pub(super) fn excludes(&self, key: &[u8], used: &UsedNames) -> bool {
        self.skips(key) || self.may_leave(key, used)
    }

    /// Whether the key stays behind even if it is a held lock.
    pub(super) fn may_leave(&self, key: &[u8], used: &UsedNames) -> bool {
        let applies = |pattern: &Vec<u8>| {
            holds_with_lock(key, |key| glob::matches(pattern, key))
                && !holds_with_lock(key, |key| self.is_needed_despite(pattern, key, used))
        };
        [RECORD_KEY, COPIED_KEY, NAMES_KEY, SERVICE_KEY].contains(&key) || self.left_locks.iter().any(applies)
    }

    /// Whether a pattern of `--leave-lock` must not apply to a key that it matches. The option is for the locks of
    /// other clients, but a wildcard easily covers more. So it yields to the use of a name, and to a narrower `--match`
    /// or name of an earlier move.
    fn is_needed_despite(&self, pattern: &[u8], key: &[u8], used: &UsedNames) -> bool {
        let Some(wildcard_at) = pattern.iter().position(|byte| b"*?[".contains(byte)) else { return false };
        let literal_start = pattern[..wildcard_at].split(|byte| *byte == b'\\').next().unwrap_or_default();

        let covers = |narrower: &[u8]| narrower != pattern && glob::matches(pattern, narrower);
        let covers_known_name = |locks: &KnownLocks| {
            let name = name_of(key);
            locks.names.contains(&name[..]) && covers(&name)
        };
        used.may_need(key, literal_start)
            || self.locks.as_ref().is_some_and(covers_known_name)
            || self.matched.iter().any(|matched| glob::matches(matched, key) && covers(matched))
    }

    /// Whether any option can make keys stay behind.
    pub(super) fn is_partial(&self) -> bool {
        !self.matched.is_empty() || !self.skipped.is_empty() || !self.left_locks.is_empty() || self.locks.is_some()
    }

    /// A pattern for SCAN that matches all these keys, and maybe others.
    pub(super) fn scan_pattern(&self) -> Vec<u8> {
        match (&self.matched[..], &self.locks) {
            // A helper key contains the key of its lock. After these two characters, a star might be no wildcard.
            ([pattern], None) if !pattern.iter().any(|byte| b"[\\".contains(byte)) => {
                [b"*", &pattern[..], b"*"].concat()
            }
            _ => b"*".to_vec(),
        }
    }
}

fn has_match(patterns: &[Vec<u8>], key: &[u8]) -> bool {
    patterns.iter().any(|pattern| glob::matches(pattern, key))
}

/// Whether a condition holds for a key, or for the lock to which it belongs.
pub(super) fn holds_with_lock(key: &[u8], condition: impl Fn(&[u8]) -> bool) -> bool {
    condition(key) || locks_of_helper(key).into_iter().any(condition)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cli::migrate::names::Uses;

    const KEYS: &str = "orders:1 redisson_lock_token:{orders:1} stock:1 redisson_lock_token:{stock:1} cache:1";

    fn moving(selection: &Selection) -> String {
        let mut used = UsedNames::default();
        for key in [b"orders:1", b"orders:2"] {
            used.note(&name_of(key), key, Uses::NAMED);
        }
        let keys = KEYS.split(' ').filter(|key| selection.contains(key.as_bytes(), &used));
        Vec::from_iter(keys).join(" ").replace("redisson_lock_token:", "")
    }

    #[test]
    fn helper_keys_follow_their_lock() {
        let (stock, locks) = (vec![b"stock:*".to_vec()], Some(KnownLocks::default()));
        for (selection, expected) in [
            (Selection { matched: stock.clone(), ..Selection::default() }, "stock:1 {stock:1}"),
            (Selection { skipped: stock.clone(), ..Selection::default() }, "orders:1 {orders:1} {stock:1} cache:1"),
            (Selection { left_locks: stock.clone(), ..Selection::default() }, "orders:1 {orders:1} cache:1"),
            (Selection { locks: locks.clone(), ..Selection::default() }, "orders:1 {orders:1} {stock:1}"),
            (
                Selection { locks: locks.clone(), left_locks: stock.clone(), ..Selection::default() },
                "orders:1 {orders:1}",
            ),
            (Selection { locks, matched: stock, ..Selection::default() }, "orders:1 {orders:1} stock:1 {stock:1}"),
        ] {
            assert_eq!(moving(&selection), expected, "{selection:?}");
        }
    }

    #[test]
    fn no_wildcard_leaves_a_key_that_is_used_or_matched() {
        for (left, matched, expected) in [
            ("*", None, "orders:1 {orders:1}"),
            ("*:1", None, "orders:1 {orders:1}"),
            ("orders:1*", None, "orders:1 {orders:1} {stock:1}"),
            ("orders:1", None, "{stock:1}"),
            ("*", Some("stock:*"), "orders:1 {orders:1} stock:1 {stock:1}"),
            ("stock:1*", Some("stock:*"), "orders:1 {orders:1}"),
        ] {
            let selection = Selection {
                matched: Vec::from_iter(matched.map(Vec::from)),
                left_locks: vec![left.into()],
                locks: Some(KnownLocks::default()),
                ..Selection::default()
            };
            assert_eq!(moving(&selection), expected, "{left}");
        }
    }
}
