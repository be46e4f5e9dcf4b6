//! Compiled scripts, by SHA-1 and by source. Those of EVAL are evicted when there are too many; those of SCRIPT LOAD
//! only when they take too much memory.

use std::rc::Rc;

use ahash::RandomState;
use std::collections::{HashMap, HashSet};

use super::vm::{Script, Sha};

/// Entry of a compiled script.
pub(super) struct Cached {
    pub(super) script: Script,
    source: Rc<[u8]>,
    used_at: u64,
}

/// The scripts of one VM. It does not call Lua: a method that removes scripts returns them, and the caller frees them.
#[derive(Default)]
pub(super) struct Cache {
    by_sha: HashMap<Sha, Cached, RandomState>,
    by_source: HashMap<Rc<[u8]>, Sha, RandomState>,
    clock: u64,
    /// The scripts of EVAL.
    evictable: HashSet<Sha, RandomState>,
    source_bytes: usize,
}

/// Bytes that Redis counts for a cached script in addition to its text.
const ENTRY_BYTES: usize = 120;

impl Cache {
    pub(super) fn len(&self) -> usize {
        self.by_sha.len()
    }

    pub(super) fn overhead_bytes(&self) -> usize {
        self.source_bytes + self.by_sha.len() * ENTRY_BYTES
    }

    pub(super) fn contains(&self, sha: &Sha) -> bool {
        self.by_sha.contains_key(sha)
    }

    pub(super) fn find(&mut self, sha: &Sha) -> Option<Script> {
        let cached = self.by_sha.get_mut(sha)?;
        self.clock += 1;
        cached.used_at = self.clock;
        Some(cached.script)
    }

    pub(super) fn find_source(&mut self, source: &[u8]) -> Option<Script> {
        let sha = *self.by_source.get(source)?;
        self.find(&sha)
    }

    /// Exempts the script from [`Cache::evict`].
    pub(super) fn keep(&mut self, sha: &Sha) {
        self.evictable.remove(sha);
    }

    pub(super) fn insert(&mut self, source: &[u8], script: Script) {
        let source: Rc<[u8]> = source.into();
        self.clock += 1;
        self.evictable.insert(script.sha);
        self.source_bytes += source.len();
        self.by_source.insert(Rc::clone(&source), script.sha);
        self.by_sha.insert(script.sha, Cached { script, source, used_at: self.clock });
    }

    /// Removes the least recently used script of EVAL if there are more than `limit`. O(`limit`).
    pub(super) fn evict(&mut self, limit: usize) -> Option<Script> {
        if self.evictable.len() <= limit {
            return None;
        }
        let sha = *self.evictable.iter().min_by_key(|sha| self.by_sha[sha].used_at)?;
        self.remove(&sha)
    }

    /// Removes the scripts of EVAL, except the one that was used last. If there are none, removes the least recently
    /// used half of all scripts; none if there is only one.
    pub(super) fn evict_many(&mut self) -> Vec<Script> {
        let mut old: Vec<Sha> =
            self.evictable.iter().copied().filter(|sha| self.by_sha[sha].used_at < self.clock).collect();
        if old.is_empty() {
            old = self.older_half();
        }
        old.iter().filter_map(|sha| self.remove(sha)).collect()
    }

    fn older_half(&self) -> Vec<Sha> {
        let mut uses: Vec<u64> = self.by_sha.values().map(|cached| cached.used_at).collect();
        let half = uses.len() / 2;
        if half == 0 {
            return Vec::new();
        }
        let (_, &mut newer_from, _) = uses.select_nth_unstable(half);
        let old = self.by_sha.values().filter(|cached| cached.used_at < newer_from).map(|cached| cached.script.sha);
        old.collect()
    }

    fn remove(&mut self, sha: &Sha) -> Option<Script> {
        let cached = self.by_sha.remove(sha)?;
        self.by_source.remove(&cached.source);
        self.evictable.remove(sha);
        self.source_bytes -= cached.source.len();
        debug_assert_eq!(self.by_source.len(), self.by_sha.len(), "both indexes name the same scripts");
        Some(cached.script)
    }
}
