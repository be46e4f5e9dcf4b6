//! The names that rules can use: every command and subcommand with its number and its categories.

use super::foreign::FOREIGN;
use crate::database::command::Categories;
use ahash::AHashMap;

/// One command or subcommand.
pub(super) struct Entry {
    /// The full name: `config|get`.
    pub(super) name: String,
    pub(super) categories: Categories,
    /// The numbers of its subcommands.
    pub(super) subcommands: Vec<usize>,
    is_subcommand: bool,
    is_foreign: bool,
}

/// All commands by their original names: `rename-command` does not change the meaning of a rule (Redis 7.0).
#[derive(Default)]
pub(crate) struct Catalog {
    entries: Vec<Entry>,
    by_name: AHashMap<String, usize>,
}

impl Catalog {
    /// Creates a catalog of `commands`: full names with their categories, in the order of their numbers, which start at
    /// 0. A container must precede its subcommands. The commands that only Redis has follow after them.
    pub(crate) fn new<'a>(commands: impl Iterator<Item = (&'a str, Categories)>) -> Self {
        let mut catalog = Self::default();
        for (name, categories) in commands {
            catalog.add(name, categories, false);
        }
        for (categories, names) in FOREIGN {
            let named = |name: &&str| Categories::parse_name(name.as_bytes()).expect("the list names categories");
            let categories = categories.iter().map(named).fold(Categories::empty(), |all, one| all | one);
            for name in *names {
                if !catalog.by_name.contains_key(*name) {
                    catalog.add(name, categories, true);
                }
            }
        }
        catalog
    }

    fn add(&mut self, name: &str, categories: Categories, is_foreign: bool) {
        let number = self.entries.len();
        let parent = name.split_once('|').map(|(container, _)| self.by_name[container]);
        if let Some(parent) = parent {
            self.entries[parent].subcommands.push(number);
        }
        let is_subcommand = parent.is_some();
        self.entries.push(Entry {
            name: name.to_owned(),
            categories,
            subcommands: Vec::new(),
            is_subcommand,
            is_foreign,
        });
        let duplicate = self.by_name.insert(name.to_owned(), number);
        assert!(duplicate.is_none(), "duplicate command {name}");
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn entry(&self, number: usize) -> &Entry {
        &self.entries[number]
    }

    /// The number of the command with this full name, ignoring case.
    pub(super) fn find(&self, name: &[u8]) -> Option<usize> {
        let name = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.by_name.get(&name).copied()
    }

    /// The numbers of all commands and subcommands in a category.
    pub(super) fn members(&self, category: Categories) -> impl Iterator<Item = usize> + '_ {
        self.entries.iter().enumerate().filter(move |(_, entry)| entry.categories.contains(category)).map(|(at, _)| at)
    }

    /// The numbers of all commands, without subcommands.
    pub(super) fn commands(&self) -> impl Iterator<Item = usize> + '_ {
        self.entries.iter().enumerate().filter(|(_, entry)| !entry.is_subcommand).map(|(at, _)| at)
    }

    /// ACL CAT: full names of the commands in a category that this server has.
    pub(crate) fn names_in(&self, category: Categories) -> Vec<&str> {
        let entries = self.members(category).map(|number| &self.entries[number]);
        entries.filter(|entry| !entry.is_foreign).map(|entry| &*entry.name).collect()
    }
}
