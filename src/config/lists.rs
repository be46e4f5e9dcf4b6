//! Settings that take a list. People separate its items with spaces or commas, or give each its own line.
//!
//! The lines of one source add up, unless a longer list would open more ports or protocols. A line in another source
//! replaces the list, so that the command line can override a file. A line that drops items of a file gets a warning.

use super::error::SourceLine;
use super::table::SettingSpec;
use super::text::split_list;
use super::value::{Kind, Value};
use super::{Config, watchdog};

/// The text of each item of `value`; `None` unless the setting takes a list.
fn items(kind: Kind, value: &Value) -> Option<Vec<Vec<u8>>> {
    match kind {
        Kind::Watchdog => watchdog::rule_texts(value),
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
}
