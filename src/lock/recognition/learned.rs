//! [`KnownLocks`]: the names that are locks, because an operator has listed them or because clients use them so.
//!
//! A *candidate* is a string that `SET .. NX` or a script has created. The leader counts the [usage](super::usage) of
//! the names of candidates. That labels keys in the view, keeps eviction from taking a proven lock, and gives a
//! renewed one time after an outage. The journal stores only the [facts](NameFacts), and only when they change.

use crate::base::limits::{EVENTS_PER_COMMAND_MAX, LEARNED_NAMES_MAX};
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::format::registry::is_registry_lock;
use crate::lock::format::{HeldLock, Lock};
use crate::lock::leases::extras::HoldNote;
use crate::lock::recognition::judge::{is_short_string, judge};
use crate::lock::recognition::naming::shape_cache::ShapeCache;
use crate::lock::recognition::naming::{has_own_word, name_of, shape_hash};
use crate::lock::recognition::spelling::names_lock;
use crate::lock::recognition::usage::{NameFacts, Usage, Use};
use crate::lock::recognition::values::may_identify_holder;
use crate::lock::{LockNames, NameRule, Verdict};
use ahash::AHashSet;
use indexmap::IndexMap;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The facts in the journal, by the hash of each name.
pub(crate) type StoredNames = BTreeMap<u64, NameFacts>;

/// What makes a key a lock, apart from its format.
#[derive(Default)]
pub(crate) struct KnownLocks {
    /// The settings `lock-names` and `lock-names-exclude`.
    pub(crate) names: LockNames,
    pub(crate) learned: LearnedNames,
}

/// What clients do with candidates.
impl KnownLocks {
    /// A hold begins whose format and name say nothing. Returns what the use of that name says.
    #[inline]
    pub(crate) fn judge_new_hold(&mut self, item: HeldLock<'_>) -> Verdict {
        if self.is_judged_by_use(item) { self.learned.count(item.key, Use::Take).verdict() } else { Verdict::Data }
    }

    /// A client is about to delete a key. A script may have compared its value, and DELIFEQ `has_compared` it.
    #[inline(always)]
    pub(crate) fn deleted(&mut self, item: HeldLock<'_>, is_scripted: bool, has_compared: bool) {
        if self.learns_from(item, is_scripted) {
            self.count_release(item, is_scripted || has_compared);
        }
    }

    #[inline(never)]
    fn count_release(&mut self, item: HeldLock<'_>, may_compare: bool) {
        match item.value {
            Value::String(owner) if may_compare => {
                self.learned.count_conditional_release(item.key, owner.bytes(&mut IntBuffer::new()));
            }
            _ => drop(self.learned.count(item.key, Use::Release)),
        }
    }

    /// A command has used a value in a way in which no lock is used.
    pub(crate) fn used_as_data(&mut self, item: HeldLock<'_>, is_scripted: bool) {
        if self.learns_from(item, is_scripted) {
            self.learned.count(item.key, Use::Data);
        }
    }

    /// The usage of a name that is certain already would decide nothing.
    #[inline(always)]
    fn learns_from(&self, item: HeldLock<'_>, is_scripted: bool) -> bool {
        let is_declared = || self.names.has_default_pattern() && names_lock(item.key);
        item.lease.is_given_back(is_scripted) && !is_declared() && self.is_judged_by_use(item)
    }

    /// Whether a key is a candidate that could be a lock, so that the use of its name decides.
    #[inline]
    fn is_judged_by_use(&self, item: HeldLock<'_>) -> bool {
        item.lease.is_candidate() && is_short_string(item.value) && !self.names.excludes(item.key)
    }
}

/// Verdicts.
impl KnownLocks {
    /// What the use of its name says about a candidate. Unless that is certain, it only labels the key.
    pub(crate) fn judge_use(&self, item: HeldLock<'_>) -> Verdict {
        let may_be_lock = item.lease.is_candidate() && is_short_string(item.value);
        if may_be_lock { self.learned.usage(item.key).verdict() } else { Verdict::Data }
    }

    /// The verdict on a lock whose key may be missing.
    pub(crate) fn judge_name(&self, key: &[u8]) -> Verdict {
        self.names.judge(key, NameRule::Compound).max(self.learned.usage(key).verdict())
    }

    /// The verdict on a key that the view shows. It has a `note` if a client has tried to take it.
    pub(crate) fn judge_shown(&self, lock: Lock<'_>, note: Option<HoldNote>) -> Verdict {
        let (item, has_tried) = (lock.item, note.is_some());
        let is_collection = !matches!(item.value, Value::String(_));
        let stored = match judge(lock, |rule| self.names.judge(item.key, rule)) {
            // A library may have removed the owner already. If the name is not why the key is shown, the format was.
            _ if is_collection && !self.names.may_be_lock(item.key, NameRule::Word) => Verdict::Declared,
            // It lacks a deadline, but nobody tries to take data.
            Verdict::Likely if has_tried => self.names.judge(item.key, NameRule::Compound),
            _ if has_tried && !item.lease.is_lock() && is_compared_by_waiters(item) => Verdict::Proven,
            stored => stored,
        };
        stored.max(self.learned.usage(item.key).verdict())
    }
}

/// The script with which a registry takes a lock compares its owner.
pub(crate) fn is_compared_by_waiters(item: HeldLock<'_>) -> bool {
    !item.is_nx() && is_registry_lock(item.key, item.value)
}

/// The [`Usage`] of each name whose keys are created like locks.
#[derive(Default)]
pub(crate) struct LearnedNames {
    /// By the hash of the name.
    usages: IndexMap<u64, Usage, ahash::RandomState>,
    cache: ShapeCache,
    has_changed: bool,
    /// The keys that the running request has deleted.
    unjudged: Vec<Unjudged>,
}

/// A release that counts as checked if its request names both the key and the value.
struct Unjudged {
    index: usize,
    hashes: [u64; 2],
}

impl LearnedNames {
    /// Counts a use of `key`. Returns the usage of its name.
    #[inline]
    pub(crate) fn count(&mut self, key: &[u8], what: Use) -> Usage {
        let index = self.index(key);
        self.count_at(index, what)
    }

    /// A request that may have compared `owner` has deleted `key`. [`LearnedNames::judge_releases`] must follow.
    fn count_conditional_release(&mut self, key: &[u8], owner: &[u8]) {
        let index = self.index(key);
        if !may_identify_holder(owner) {
            self.count_at(index, Use::Release);
        } else if self.usages[index].is_certain() {
            // A known lock saves the comparison in each of its cycles.
            self.count_at(index, Use::CheckedRelease);
        } else if self.unjudged.len() < EVENTS_PER_COMMAND_MAX {
            self.unjudged.push(Unjudged { index, hashes: [key, owner].map(xxh3_64) });
        }
    }

    /// A holder has renewed `key`. Returns the facts of its name if they have changed.
    pub(crate) fn count_renewal(&mut self, key: &[u8]) -> Option<(u64, NameFacts)> {
        let index = self.index(key);
        let (hash, usage) = self.usages.get_index_mut(index)?;
        (!std::mem::replace(&mut usage.is_renewed, true)).then(|| (*hash, usage.facts()))
    }

    /// Whether a holder has renewed a key of this name. A name without a word says nothing about other keys.
    pub(crate) fn is_renewed(&self, key: &[u8]) -> bool {
        self.usage(key).is_renewed && has_own_word(&name_of(key))
    }

    /// That request has ended. It has released a lock if it names both the key and its owner. A job queue
    /// also compares the id of a finished job with keys that its script builds, but these are not locks.
    #[inline]
    pub(crate) fn judge_releases(&mut self, keys: &[&[u8]], args: &[&[u8]]) {
        if !self.unjudged.is_empty() {
            self.count_unjudged(keys, args);
        }
    }

    #[cold]
    fn count_unjudged(&mut self, keys: &[&[u8]], args: &[&[u8]]) {
        let named: AHashSet<u64> = keys.iter().chain(args).map(|arg| xxh3_64(arg)).collect();
        for Unjudged { index, hashes } in std::mem::take(&mut self.unjudged) {
            let is_checked = hashes.iter().all(|hash| named.contains(hash));
            self.count_at(index, if is_checked { Use::CheckedRelease } else { Use::Release });
        }
    }

    #[inline(always)]
    fn index(&mut self, key: &[u8]) -> usize {
        let shape = shape_hash(key);
        self.cache.get(shape, key).unwrap_or_else(|| self.find_or_add(shape, key))
    }

    #[inline(always)]
    fn count_at(&mut self, index: usize, what: Use) -> Usage {
        let usage = &mut self.usages[index];
        let was_lock = usage.is_lock();
        usage.count(what);
        self.has_changed |= usage.is_lock() != was_lock;
        *usage
    }

    /// The usage of the name of `key`.
    pub(crate) fn usage(&self, key: &[u8]) -> Usage {
        let index = self.cache.get(shape_hash(key), key).or_else(|| self.usages.get_index_of(&xxh3_64(&name_of(key))));
        index.map_or_else(Usage::default, |index| self.usages[index])
    }

    /// Whether a verdict has changed since the last call, so that existing keys must be judged again.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// What a server knows that begins to lead with these facts.
    pub(crate) fn restore(stored: &StoredNames) -> Self {
        let usages = stored.iter().take(LEARNED_NAMES_MAX).map(|(hash, facts)| (*hash, Usage::of(*facts))).collect();
        Self { usages, ..Self::default() }
    }

    /// The names whose facts differ from the stored ones. O(number of names).
    pub(crate) fn unstored(&self, stored: &StoredNames) -> Vec<(u64, NameFacts)> {
        let dropped =
            stored.keys().filter(|hash| !self.usages.contains_key(*hash)).map(|hash| (*hash, NameFacts::NONE));
        let all = self.usages.iter().map(|(hash, usage)| (*hash, usage.facts())).chain(dropped);
        all.filter(|(hash, facts)| stored.get(hash).unwrap_or(&NameFacts::NONE) != facts).collect()
    }

    #[inline(never)]
    fn find_or_add(&mut self, shape: u64, key: &[u8]) -> usize {
        if self.usages.len() == LEARNED_NAMES_MAX {
            // Random names are used once or twice, so the established ones stay.
            self.usages
                .sort_by_cached_key(|_, usage| std::cmp::Reverse((usage.facts() != NameFacts::NONE, usage.total())));
            self.usages.truncate(LEARNED_NAMES_MAX / 2);
            self.cache.clear();
            self.unjudged.clear();
        }
        let name = name_of(key);
        let entry = self.usages.entry(xxh3_64(&name));
        let index = entry.index();
        entry.or_default();
        self.cache.insert(shape, key, &name, index);
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_names_do_not_push_out_a_lock() {
        let mut names = LearnedNames::default();
        for what in [Use::Take, Use::Release].repeat(2) {
            names.count(b"b2b:7", what);
        }
        assert!(names.take_change() && !names.usage(b"b3b:7").is_lock());
        for nth in 0..3 * LEARNED_NAMES_MAX {
            let word: Vec<u8> = nth.to_string().bytes().map(|digit| digit - b'0' + b'k').collect();
            assert!(!names.count(&word, Use::Take).is_lock() && names.usages.len() <= LEARNED_NAMES_MAX);
        }
        assert!(names.usage(b"b2b:42").is_lock() && !names.take_change());
    }
}
