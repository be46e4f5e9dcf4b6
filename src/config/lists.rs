//! Settings that take a list. People separate its items with spaces or commas, or give each its own line.
//!
//! The lines of one source add up, unless a longer list would open more ports or protocols. A line in another source
//! replaces the list, so that the command line can override a file. A line that drops items of a file gets a warning.
//!
//! Almost any word is a valid pattern or host name. So a list in the syntax of a shell, JSON or YAML would be accepted
//! and match nothing, and this module refuses it.

use super::error::SourceLine;
use super::table::SettingSpec;
use super::text::{is_blank, split_list};
use super::value::{Kind, Reason, Value};
use super::{Config, watchdog};

/// The text of each item of `value`; `None` unless the setting takes a list.
fn items(kind: Kind, value: &Value) -> Option<Vec<Vec<u8>>> {
    match kind {
        Kind::Watchdog | Kind::MaxHold => watchdog::rule_texts(value),
        Kind::Patterns | Kind::Names | Kind::Nodes | Kind::Bind => {
            Some(split_list(&[&kind.format(value)]).into_iter().map(Vec::from).collect())
        }
        _ => None,
    }
}

/// The first word, which identifies an item.
fn name(item: &[u8]) -> &[u8] {
    item.split(|byte| *byte == b' ').next().unwrap_or(item)
}

const QUOTES: [char; 8] = ['"', '\'', '`', '‘', '’', '“', '”', '„'];

/// Refuses a list in which an item has a remainder of another syntax. The error quotes nothing, because an address can
/// contain a password.
pub(super) fn check_items(kind: Kind, value: &Value) -> Result<(), Reason> {
    let items = items(kind, value).unwrap_or_default();
    let Some(why) = items.iter().find_map(|item| foreign_syntax(kind, &String::from_utf8_lossy(name(item)))) else {
        return Ok(());
    };
    let has_patterns = matches!(kind, Kind::Patterns | Kind::Watchdog | Kind::MaxHold);
    let escape = if has_patterns { ". If a key has this character, write `\\` before it" } else { "" };
    Err(format!("{why}{escape}").into())
}

fn foreign_syntax(kind: Kind, item: &str) -> Option<Reason> {
    // Without escaped characters, which are meant as they are.
    let mut chars = item.chars();
    let unescaped =
        std::iter::from_fn(|| chars.next().map(|it| if it == '\\' { chars.next().map_or(it, |_| '_') } else { it }));
    let item: String = unescaped.collect();

    let is_bracketed_list = item.strip_prefix('[').is_some_and(|rest| match rest.split_once(']') {
        _ if rest.starts_with(QUOTES) => true,
        // An IPv6 address has this form too. As a pattern it would match only a key of one byte.
        Some((inner, "")) => kind.takes_any_words() || inner.contains(','),
        Some(_) => false,
        None => true,
    });
    let mut outside_classes = item.split('[').map(|part| part.split_once(']').map_or(part, |(_, after)| after));

    // The patterns of Java's keys have control characters, so only those beyond ASCII count.
    if let Some(invisible) = item.chars().find(|char| is_blank(*char) && !char.is_ascii()) {
        let code = u32::from(invisible);
        return Some(
            format!("an item contains the invisible character U+{code:04X}. Separate items with plain spaces").into(),
        );
    }

    let is_address = || {
        item.contains(char::is_alphanumeric) && item.chars().all(|it| it.is_alphanumeric() || ".-_:[]@%".contains(it))
    };
    let why = if is_bracketed_list {
        "a list has no brackets around it. Write only its items, with spaces between them"
    } else if item.starts_with(QUOTES) || item.ends_with(QUOTES) {
        "an item begins or ends with a quote. Write only the items, with spaces between them"
    } else if item.starts_with('#') {
        "an item begins with `#`. A comment needs a line of its own"
    } else if item.starts_with('=') {
        "an item begins with `=`. Write only the items, with spaces between them"
    } else if outside_classes.any(|part| part.contains([';', '；', '，'])) {
        "an item contains a semicolon or a wide comma. Separate items with spaces"
    } else if matches!(kind, Kind::Nodes) && !is_address() {
        "an item is no address of a node. Write only host[:port][@cluster-port], with commas between them"
    } else {
        return None;
    };
    Some(why.into())
}

impl Config {
    /// `line` has just replaced `before`, the value from the line `earlier`. Adds the items of that value again, or
    /// notes which ones are gone. An empty list clears it on purpose.
    pub(super) fn combine_lines(
        &mut self,
        (index, row): (usize, &SettingSpec),
        (earlier, before): (&SourceLine, &Value),
        line: &SourceLine,
    ) {
        let Some((mut old, new)) = items(row.kind, before).zip(items(row.kind, &self.values[index])) else { return };
        if new.is_empty() {
            return;
        }

        if earlier.source == line.source && !matches!(row.kind, Kind::Bind | Kind::Names) {
            for item in new {
                match old.iter_mut().find(|known| name(known) == name(&item)) {
                    Some(known) => *known = item,
                    None => old.push(item),
                }
            }
            self.assign(index, row, &row.kind.words(&old.join(&b' '))).expect("all items were valid");
            return;
        }

        let lost = old.iter().map(|item| name(item)).filter(|lost| new.iter().all(|item| name(item) != *lost));
        let lost: Vec<_> = lost.map(|name| format!("`{}`", String::from_utf8_lossy(name))).collect();
        // To override an address is the usual purpose of an option.
        let is_override = matches!(row.kind, Kind::Bind | Kind::Nodes) && line.number.is_none();
        if !lost.is_empty() && !is_override {
            self.lost_items.push(format!(
                "{line}: `{}` replaces its earlier value ({earlier}), so {} no longer applies. Put all items into one \
                 line, with spaces between them",
                row.name,
                lost.join(" and ")
            ));
        }
    }

    /// A warning for each line that has dropped items of an earlier one.
    pub(crate) fn list_warnings(&self) -> impl Iterator<Item = String> {
        self.lost_items.iter().cloned()
    }

    /// A warning if the patterns of `lock-names` have replaced the default. That can be intended, for a cache whose
    /// keys have the word `lock`.
    pub(crate) fn lock_names_warning(&self) -> Option<String> {
        let is_default = |pattern: &&[u8]| pattern.eq_ignore_ascii_case(b"*lock*") || *pattern == b"*";
        (!split_list(&[&self.lock_names]).iter().any(is_default)).then(|| {
            "`lock-names` lacks its default `*lock*`, so the word `lock` no longer protects a key from eviction or \
             gives it the reserve for locks. To keep that, add `*lock*` to the list"
                .to_owned()
        })
    }
}
