//! The commands that a selector allows: a bit for each command, allowed first arguments, and whether future commands
//! are allowed.

use super::catalog::Catalog;
use super::error::RuleError;
use super::foreign::is_of_other_versions;
use crate::database::command::Categories;
use std::collections::BTreeMap;

/// A set of allowed commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CommandSet {
    bits: Vec<u64>,
    /// Whether the rules start with `+@all`, which also allows commands of later versions.
    allows_future: bool,
    /// The allowed first arguments (`+select|0`) of commands that are not allowed in general, in the order of the
    /// rules.
    first_args: BTreeMap<usize, Vec<Box<[u8]>>>,
}

impl CommandSet {
    pub(super) fn none(catalog: &Catalog) -> Self {
        Self { bits: vec![0; catalog.len().div_ceil(64)], allows_future: false, first_args: BTreeMap::new() }
    }

    fn fill(&mut self, on: bool) {
        self.bits.fill(if on { u64::MAX } else { 0 });
        self.allows_future = on;
        self.first_args.clear();
    }

    pub(super) fn has(&self, command: usize) -> bool {
        self.bits[command / 64] & (1 << (command % 64)) != 0
    }

    /// Whether every command is allowed, including future ones.
    pub(super) fn is_all(&self) -> bool {
        self.allows_future && self.bits.iter().all(|word| *word == u64::MAX)
    }

    /// Whether the command is allowed with this first argument.
    pub(super) fn has_first_arg(&self, command: usize, first: Option<&[u8]>) -> bool {
        let (Some(allowed), Some(first)) = (self.first_args.get(&command), first) else { return false };
        allowed.iter().any(|one| one.eq_ignore_ascii_case(first))
    }

    fn set_bit(&mut self, command: usize, on: bool) {
        let bit = 1 << (command % 64);
        if on {
            self.bits[command / 64] |= bit;
        } else {
            self.bits[command / 64] &= !bit;
        }
    }

    /// Allows or forbids a command with all its subcommands.
    fn set_command(&mut self, catalog: &Catalog, command: usize, on: bool) {
        self.set_bit(command, on);
        self.first_args.remove(&command);
        for sub in &catalog.entry(command).subcommands {
            self.set_bit(*sub, on);
        }
    }

    fn set_category(&mut self, catalog: &Catalog, category: Categories, on: bool) {
        catalog.members(category).for_each(|command| self.set_command(catalog, command, on));
    }

    /// Applies `+name`, `-name`, `+@category`, `-@category` or `+name|first-arg`; `rule` lacks the sign.
    pub(super) fn apply(&mut self, catalog: &Catalog, on: bool, rule: &[u8]) -> Result<(), RuleError> {
        match self.apply_known(catalog, on, rule) {
            Err(RuleError::Unknown) if is_of_other_versions(rule) => Ok(()),
            result => result,
        }
    }

    fn apply_known(&mut self, catalog: &Catalog, on: bool, rule: &[u8]) -> Result<(), RuleError> {
        if let Some(category) = rule.strip_prefix(b"@") {
            if category.eq_ignore_ascii_case(b"all") {
                self.fill(on);
                return Ok(());
            }
            let category = Categories::parse_name(category).ok_or(RuleError::Unknown)?;
            self.set_category(catalog, category, on);
            return Ok(());
        }
        let Some(bar) = rule.iter().rposition(|byte| *byte == b'|').filter(|_| on) else {
            let command = catalog.find(rule).ok_or(RuleError::Unknown)?;
            self.set_command(catalog, command, on);
            return Ok(());
        };
        let command = catalog.find(&rule[..bar]).ok_or(RuleError::Unknown)?;
        if rule[..bar].contains(&b'|') {
            return Err(RuleError::FirstArgOfSubcommand);
        }
        if bar + 1 == rule.len() {
            return Err(RuleError::Syntax);
        }
        if !catalog.entry(command).subcommands.is_empty() {
            let sub = catalog.find(rule).ok_or(RuleError::Unknown)?;
            self.set_command(catalog, sub, true);
            return Ok(());
        }
        if rule.iter().any(|byte| *byte <= b' ') || rule.ends_with(b")") {
            // Redis 7.0 accepts such an argument, but cannot read the file to which it saves the user.
            return Err(RuleError::Syntax);
        }
        self.allow_first_arg(command, &rule[bar + 1..]);
        Ok(())
    }

    fn allow_first_arg(&mut self, command: usize, arg: &[u8]) {
        let allowed = self.first_args.entry(command).or_default();
        if !allowed.iter().any(|one| one.eq_ignore_ascii_case(arg)) {
            allowed.push(arg.into());
        }
    }

    /// The rules that create this set, chosen as in Redis 7.0: first the categories that match best, then single
    /// commands. There is no space at the end.
    pub(super) fn describe(&self, catalog: &Catalog) -> Vec<u8> {
        let additive = !self.allows_future;
        let mut rules = if additive { b"-@all".to_vec() } else { b"+@all".to_vec() };
        let mut described = Self::none(catalog);
        described.fill(!additive);
        // The commands that the rules do not describe yet.
        let mut rest = self.clone();
        let mut applied = Categories::empty();
        while let Some((category, name)) = best_category(&rest, catalog, additive, applied) {
            rules.extend_from_slice(if additive { b" +@" } else { b" -@" });
            rules.extend_from_slice(name.as_bytes());
            described.set_category(catalog, category, additive);
            rest.set_category(catalog, category, !additive);
            applied |= category;
        }
        for command in catalog.commands() {
            self.describe_command(catalog, command, &mut described, &mut rules);
        }
        debug_assert_eq!(described.bits, self.bits, "the rules create another set");
        rules
    }

    fn describe_command(&self, catalog: &Catalog, command: usize, described: &mut Self, rules: &mut Vec<u8>) {
        let entry = catalog.entry(command);
        let wanted = self.has(command);
        if wanted != described.has(command) {
            rules.extend_from_slice(if wanted { b" +" } else { b" -" });
            rules.extend_from_slice(entry.name.as_bytes());
            described.set_command(catalog, command, wanted);
        }
        for sub in &entry.subcommands {
            self.describe_command(catalog, *sub, described, rules);
        }
        for arg in self.first_args.get(&command).into_iter().flatten().filter(|_| !wanted) {
            rules.extend_from_slice(b" +");
            rules.extend_from_slice(entry.name.as_bytes());
            rules.push(b'|');
            rules.extend_from_slice(arg);
        }
    }
}

/// The category that describes `rest` with the fewest exceptions, and among those the one that describes most commands.
/// `None` if all have more exceptions than matches.
fn best_category(
    rest: &CommandSet,
    catalog: &Catalog,
    additive: bool,
    applied: Categories,
) -> Option<(Categories, &'static str)> {
    let mut best = None;
    let (mut fewest, mut most) = (usize::MAX, 0);
    for (category, name) in Categories::NAMES.iter().filter(|(category, _)| !applied.contains(*category)) {
        let same = catalog.members(*category).filter(|command| rest.has(*command) == additive).count();
        let different = catalog.members(*category).count() - same;
        if same > different && (different < fewest || (different == fewest && same > most)) {
            best = Some((*category, *name));
            (fewest, most) = (different, same);
        }
    }
    best
}
