//! Which names must give up their rows when there is no room for another.
//!
//! Nothing in `user:alice` says that `alice` is data. But then there are many names of the same form, most of them new
//! and rarely used. These merge into their family, `user:*`.

use super::Rows;
use crate::lock::recognition::naming::{Name, families};
use std::collections::BTreeMap;

/// The family that crowds the table, and those of its members that are no more established than the middle one. `None`
/// if merging them would free no row.
pub(super) fn crowd(rows: &Rows) -> Option<(Name, Vec<&[u8]>)> {
    let mut by_family = BTreeMap::<Name, Vec<&[u8]>>::new();
    for (name, _) in rows.iter().filter(|(_, row)| !row.is_pattern) {
        families(name).for_each(|family| by_family.entry(family).or_default().push(name));
    }
    let (mut family, mut members) = by_family.iter().max_by_key(|(_, members)| members.len())?;
    // `user:*` rather than `*:*`, which also has the real names.
    while let Some(narrower) = by_family
        .iter()
        .filter(|(other, theirs)| 3 * theirs.len() >= members.len() && families(other).any(|wider| wider == *family))
        .max_by_key(|(_, theirs)| theirs.len())
    {
        (family, members) = narrower;
    }
    let callers = median(members.iter().map(|name| rows[*name].callers()));
    let first_minute = median(members.iter().map(|name| rows[*name].first_minute()));
    let is_minor = |name: &&[u8]| rows[*name].callers() <= callers && rows[*name].first_minute() >= first_minute;
    let minor: Vec<_> = members.iter().copied().filter(is_minor).collect();
    (minor.len() > 1).then(|| (family.clone(), minor))
}

fn median<T: Ord + Copy>(values: impl Iterator<Item = T>) -> T {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values[values.len() / 2]
}
