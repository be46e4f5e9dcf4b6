//! The texts of scripts, by SHA-1, so that the next leader of a cluster can run them. Only the Lua VM interprets them.
//! A single server stores none here: it forgets them when it ends, as Redis does.
//!
//! The leader removes the least recently used scripts when there are too many. It logs each removal, because the other
//! nodes do not know which scripts clients use. The scripts of EVAL and those of SCRIPT LOAD have separate limits.

use super::recorder::Recorder;
use crate::base::limits::{EVAL_SCRIPTS_MAX, LOADED_SCRIPTS_MAX};
use crate::database::effect::{Effect, ScriptChange, ScriptSource};
use ahash::AHashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A stored script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredScript {
    /// Its name.
    pub(crate) sha: Box<[u8]>,
    /// Its text.
    pub(crate) text: Arc<[u8]>,
    /// The command that made it known.
    pub(crate) source: ScriptSource,
}

#[derive(Debug)]
struct UsedScript {
    text: Arc<[u8]>,
    /// Greater than that of all scripts that were used earlier.
    used: u64,
    /// The key of this script in [`ScriptSet::by_use`]: an earlier value of `used`.
    indexed_use: u64,
}

/// The scripts of one [`ScriptSource`].
#[derive(Debug, Default)]
struct ScriptSet {
    by_sha: AHashMap<Box<[u8]>, UsedScript>,
    /// The names of all scripts. Only a removal corrects their order, so that a use is cheap.
    by_use: BTreeMap<u64, Box<[u8]>>,
    text_bytes: usize,
}

/// The stored scripts. Two values are equal if they contain the same texts, whenever those were used.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    loaded: ScriptSet,
    evaluated: ScriptSet,
    uses: u64,
}

impl Scripts {
    /// Whether there are none.
    pub(crate) fn is_empty(&self) -> bool {
        self.loaded.by_sha.is_empty() && self.evaluated.by_sha.is_empty()
    }

    /// Whether a script has this name. Does not count as a use.
    pub(crate) fn contains(&self, sha: &[u8]) -> bool {
        self.loaded.by_sha.contains_key(sha) || self.evaluated.by_sha.contains_key(sha)
    }

    /// The text of a script, and the command that made it known. Counts as a use.
    pub(crate) fn find(&mut self, sha: &[u8]) -> Option<(&Arc<[u8]>, ScriptSource)> {
        let (script, source) = match self.loaded.by_sha.get_mut(sha) {
            Some(script) => (script, ScriptSource::Load),
            None => (self.evaluated.by_sha.get_mut(sha)?, ScriptSource::Eval),
        };
        self.uses += 1;
        script.used = self.uses;
        Some((&script.text, source))
    }

    /// All scripts, in the order of their last use.
    pub(crate) fn all(&self) -> Vec<StoredScript> {
        let loaded = self.loaded.by_sha.iter().map(|(sha, script)| (sha, script, ScriptSource::Load));
        let evaluated = self.evaluated.by_sha.iter().map(|(sha, script)| (sha, script, ScriptSource::Eval));
        let mut all: Vec<_> = loaded.chain(evaluated).collect();
        all.sort_unstable_by_key(|(_, script, _)| script.used);
        let stored = all.into_iter().map(|(sha, script, source)| (sha.clone(), Arc::clone(&script.text), source));
        stored.map(|(sha, text, source)| StoredScript { sha, text, source }).collect()
    }

    /// Adds a script and logs that, unless it is stored already or longer than `bytes_max`. Removes scripts of the same
    /// source while they are too many, or longer than `bytes_max` together. Replies to requests that name scripts must
    /// wait for the change ([`Recorder::touch_libraries`]).
    pub(crate) fn add(
        &mut self,
        recorder: &mut Recorder,
        sha: &[u8],
        text: &[u8],
        source: ScriptSource,
        bytes_max: usize,
    ) {
        let is_stored = self.find(sha).is_some_and(|(_, known)| known == source || known == ScriptSource::Load);
        if is_stored || text.len() > bytes_max {
            return;
        }
        self.change(recorder, ScriptChange::Add { sha, text, source });
        let count_max = if source == ScriptSource::Load { LOADED_SCRIPTS_MAX } else { EVAL_SCRIPTS_MAX };
        while let Some(oldest) = self.set_of(source).find_excess_script(count_max, bytes_max) {
            self.change(recorder, ScriptChange::Remove(&oldest));
        }
    }

    /// Makes a change and logs it.
    pub(crate) fn change(&mut self, recorder: &mut Recorder, change: ScriptChange<'_>) {
        recorder.log_effect(0, &Effect::Script(change));
        recorder.write_scripts();
        match change {
            ScriptChange::Add { sha, text, source } => {
                self.remove(sha);
                self.uses += 1;
                let script = UsedScript { text: text.into(), used: self.uses, indexed_use: self.uses };
                let set = self.set_of(source);
                set.text_bytes += text.len();
                set.by_use.insert(script.indexed_use, sha.into());
                set.by_sha.insert(sha.into(), script);
            }
            ScriptChange::Remove(sha) => self.remove(sha),
            ScriptChange::Flush => *self = Self::default(),
        }
    }

    fn set_of(&mut self, source: ScriptSource) -> &mut ScriptSet {
        if source == ScriptSource::Load { &mut self.loaded } else { &mut self.evaluated }
    }

    fn remove(&mut self, sha: &[u8]) {
        for set in [&mut self.loaded, &mut self.evaluated] {
            if let Some(script) = set.by_sha.remove(sha) {
                set.by_use.remove(&script.indexed_use);
                set.text_bytes -= script.text.len();
            }
        }
    }
}

impl ScriptSet {
    /// The least recently used script if the set exceeds a limit. Amortized O(log(scripts)).
    fn find_excess_script(&mut self, count_max: usize, bytes_max: usize) -> Option<Box<[u8]>> {
        while self.by_sha.len() > count_max || self.text_bytes > bytes_max {
            let first = self.by_use.first_entry()?;
            let script = self.by_sha.get_mut(first.get()).expect("both maps name the same scripts");
            if script.indexed_use == script.used {
                return Some(first.get().clone());
            }
            let sha = first.remove();
            script.indexed_use = script.used;
            self.by_use.insert(script.indexed_use, sha);
        }
        None
    }
}

impl PartialEq for Scripts {
    fn eq(&self, other: &Self) -> bool {
        [(&self.loaded, &other.loaded), (&self.evaluated, &other.evaluated)].into_iter().all(|(own, other)| {
            let other_text = |sha| other.by_sha.get(sha).map(|script: &UsedScript| &script.text);
            own.by_sha.len() == other.by_sha.len()
                && own.by_sha.iter().all(|(sha, script)| other_text(sha) == Some(&script.text))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 1 << 20;

    fn add(scripts: &mut Scripts, sha: usize, text: &[u8], source: ScriptSource) {
        scripts.add(&mut Recorder::new(false), sha.to_string().as_bytes(), text, source, BYTES_MAX);
    }

    #[test]
    fn least_recently_used_scripts_of_eval_are_removed() {
        let mut scripts = Scripts::default();
        add(&mut scripts, 1, b"one", ScriptSource::Load);
        (2..EVAL_SCRIPTS_MAX + 2).for_each(|sha| add(&mut scripts, sha, b"text", ScriptSource::Eval));
        assert!(scripts.find(b"2").is_some());
        add(&mut scripts, 1_000, b"text", ScriptSource::Eval);
        assert_eq!([&b"1"[..], b"2", b"3", b"4"].map(|sha| scripts.contains(sha)), [true, true, false, true]);
        // SCRIPT LOAD keeps it, whatever else clients send.
        add(&mut scripts, 4, b"text", ScriptSource::Load);
        (2_000..3_000).for_each(|sha| add(&mut scripts, sha, b"text", ScriptSource::Eval));
        assert_eq!([&b"1"[..], b"2", b"4"].map(|sha| scripts.contains(sha)), [true, false, true]);
        assert_eq!(scripts.all().len(), EVAL_SCRIPTS_MAX + 2);
    }

    #[test]
    fn long_scripts_take_a_limited_amount_of_memory() {
        for source in [ScriptSource::Eval, ScriptSource::Load] {
            let mut scripts = Scripts::default();
            (0..10).for_each(|sha| add(&mut scripts, sha, &vec![b' '; BYTES_MAX / 4], source));
            assert_eq!(scripts.all().iter().map(|script| &*script.sha).collect::<Vec<_>>(), [b"6", b"7", b"8", b"9"]);
            add(&mut scripts, 10, &vec![b' '; BYTES_MAX + 1], source);
            assert!(!scripts.contains(b"10") && scripts.find(b"6").is_some());
            add(&mut scripts, 11, &vec![b' '; BYTES_MAX / 2], source);
            assert_eq!(scripts.all().iter().map(|script| &*script.sha).collect::<Vec<_>>(), [&b"9"[..], b"6", b"11"]);
            scripts.change(&mut Recorder::new(false), ScriptChange::Flush);
            assert!(scripts.is_empty());
        }
    }

    #[test]
    fn number_of_loaded_scripts_is_limited() {
        let mut scripts = Scripts::default();
        (0..=LOADED_SCRIPTS_MAX).for_each(|sha| add(&mut scripts, sha, b"", ScriptSource::Load));
        assert!(!scripts.contains(b"0") && scripts.contains(b"1"));
    }

    #[test]
    fn measured_removal_of_the_oldest_script_takes_constant_time() {
        let mut scripts = Scripts::default();
        let clock = crate::base::time::Clock::system();
        let start = clock.now();
        (0..=50_000 + LOADED_SCRIPTS_MAX).for_each(|sha| add(&mut scripts, sha, b"", ScriptSource::Load));
        assert!(!scripts.contains(b"50000") && scripts.contains(b"50001"));
        assert!(clock.now().since(start) < 20_000, "a removal does not visit all scripts");
    }
}
