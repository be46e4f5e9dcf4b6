//! [`Names`]: groups keys by the same names as the server's statistics.
//!
//! Nothing in `user:alice` says that `alice` is data, but then the family `user:*` has many members. Once a family is
//! crowded, its new members share its row, which saves memory. The other members join it when the audit ends.

use super::statistics::{NameStatistics, Style};
use crate::base::glob;
use crate::base::limits::{AUDIT_FAMILY_MEMBERS_MAX, AUDIT_NAMES_MAX};
use crate::lock::recognition::naming::{Name, families, java_text, name_of};
use crate::lock::{LockNames, NameRule};
use ahash::{AHashMap, AHashSet, RandomState};
use indexmap::IndexMap;

/// So many different words in one place of a name are data.
const WORDS_MIN: usize = 8;
/// The same for the first word, in which the locks of unrelated code differ too.
const FIRST_WORDS_MIN: usize = 24;

pub(super) struct Names {
    /// By name, and by whether `lock_names` matches the key, because `page:door-lock` says nothing about other pages.
    pub(super) rows: IndexMap<(Name, bool), NameStatistics, RandomState>,
    /// For each row, the number of rows whose narrowest family it is.
    members: Vec<usize>,
    lock_names: LockNames,
    excluded: Vec<String>,
}

impl Default for Names {
    fn default() -> Self {
        Self::new(&[], &[])
    }
}

impl Names {
    /// Takes the patterns of `--lock-names` and `--exclude`.
    pub(super) fn new(lock_names: &[String], excluded: &[String]) -> Self {
        let lock_names = LockNames::new(format!("{} {}", LockNames::DEFAULT, lock_names.join(" ")).as_bytes());
        Self { rows: IndexMap::default(), members: Vec::new(), lock_names, excluded: excluded.to_vec() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= AUDIT_NAMES_MAX
    }

    /// Takes a key or a name.
    pub(super) fn excludes(&self, key: &[u8]) -> bool {
        self.excluded.iter().any(|pattern| spellings(key).any(|text| glob::matches(pattern.as_bytes(), text)))
    }

    /// Counts a new key, and returns the index of its row.
    pub(super) fn add_key(&mut self, key: &[u8]) -> usize {
        let has_lock_name = spellings(key).any(|text| self.lock_names.judge(text, NameRule::Compound).is_certain());
        let row = self.row_of((name_of(key), has_lock_name));
        self.rows[row].keys += 1;
        row
    }

    fn row_of(&mut self, id: (Name, bool)) -> usize {
        if let Some(row) = self.rows.get_index_of(&id) {
            return row;
        }

        let (name, has_lock_name) = id;
        match families(&name).find_map(|family| self.rows.get_index_of(&(family, has_lock_name))) {
            Some(family) if self.is_crowded(family) || self.is_full() => return family,
            Some(family) => self.members[family] += 1,
            None if self.is_full() => return self.add(Name::from(b"*"), has_lock_name),
            None => {}
        }

        for family in families(&name) {
            self.add(family, has_lock_name);
        }
        self.add(name, has_lock_name)
    }

    /// The rows of the report. Names that differ only in data share one, if clients use them in the same way.
    pub(super) fn merged(&self) -> impl Iterator<Item = (Name, NameStatistics)> {
        // A name with many keys has its ids elsewhere, so a programmer has chosen its words.
        const KEYS_MAX: u64 = 2;
        let used = self.rows.iter().enumerate().filter(|(_, ((name, _), row))| row.keys > 0 && !self.excludes(name));
        let rows = used.map(|(at, ((name, _), row))| (name, row, row.keys <= KEYS_MAX || self.is_crowded(at)));

        // The branches of a family are the names and families that have one more word.
        let mut branches = AHashMap::<(Name, Style), AHashSet<Name>>::new();
        for (name, row, _) in rows.clone().filter(|(.., may_merge)| *may_merge) {
            let mut branch = name.clone();
            for family in wider_names(name) {
                branches.entry((family.clone(), row.style())).or_default().insert(branch);
                branch = family;
            }
        }

        let mut merged = IndexMap::<(Name, Style), NameStatistics>::new();
        for (name, row, may_merge) in rows {
            let stands_for_data = |family: &Name| {
                let has_word = family.iter().any(|byte| !byte.is_ascii_punctuation());
                let words = branches.get(&(family.clone(), row.style())).map_or(0, |words| words.len());
                // Among very many words, some are shared by a few keys.
                let is_rare = may_merge || row.keys <= (words / WORDS_MIN) as u64;
                is_rare && words >= if has_word { WORDS_MIN } else { FIRST_WORDS_MIN }
            };
            let widest = wider_names(name).into_iter().rfind(stands_for_data);
            let id = (widest.unwrap_or_else(|| name.clone()), row.style());
            merged.entry(id).and_modify(|family| family.absorb(row)).or_insert_with(|| row.clone());
        }
        merged.into_iter().map(|((name, _), row)| (name, row)).filter(|(name, _)| !self.excludes(name))
    }

    fn is_crowded(&self, family: usize) -> bool {
        self.members[family] >= AUDIT_FAMILY_MEMBERS_MAX
    }

    fn add(&mut self, name: Name, has_lock_name: bool) -> usize {
        let entry = self.rows.entry((name, has_lock_name));
        let index = entry.index();
        entry.or_insert_with(|| NameStatistics::new(has_lock_name));
        self.members.resize(self.rows.len(), 0);
        index
    }
}

/// Like [`families`], but the data may also begin with an id, so `post:*` is a family of `post:*-tips`.
fn wider_names(name: &[u8]) -> Vec<Name> {
    /// No name contains this byte, so it can stand for an id.
    const ID: u8 = 0;

    let swap = |text: &[u8], old, new| -> Name { text.iter().map(|it| if *it == old { new } else { *it }).collect() };
    let mut names: Vec<_> = families(&swap(name, b'*', ID)).map(|family| swap(&family, ID, b'*')).collect();
    names.dedup();
    names
}

/// A pattern may also describe the text of a key that Java has serialized.
fn spellings(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    java_text(key).into_iter().chain([key])
}
