//! An order for lists of slow locks that are cut off. Locks that are held for days on purpose, such as those of
//! elections, are always the oldest. If only age decided, they would hide each stuck lock.

use crate::lock::recognition::naming::{Name, label_of, name_of};
use indexmap::IndexMap;

/// Orders items, which are given oldest first, so that labels take turns. Within a label its names take turns, and
/// within a name its keys. The oldest and the newest of each get the first turns. Items of one key keep their order.
pub(crate) fn fair_order<T>(items: Vec<T>, key_of: impl Fn(&T) -> &[u8]) -> Vec<T> {
    let by_key = |items| in_turns(items, |item| Name::from(key_of(item)), |items| items);
    let by_name = |items| in_turns(items, |item| name_of(key_of(item)), by_key);
    in_turns(items, |item| label_of(&name_of(key_of(item))), by_name)
}

fn in_turns<T>(items: Vec<T>, group_of: impl Fn(&T) -> Name, order: impl Fn(Vec<T>) -> Vec<T>) -> Vec<T> {
    if items.len() < 2 {
        return items;
    }
    let mut groups = IndexMap::<_, Vec<T>, ahash::RandomState>::default();
    items.into_iter().for_each(|item| groups.entry(group_of(&item)).or_default().push(item));
    let (count, mut turns) = (groups.len(), Vec::new());
    for (nth, group) in groups.into_values().enumerate() {
        let place = (2 * nth).min(2 * (count - nth) - 1);
        turns.extend(order(group).into_iter().enumerate().map(|(round, item)| ((round, place), item)));
    }
    turns.sort_unstable_by_key(|(turn, _)| *turn);
    turns.into_iter().map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_take_turns() {
        let keys = vec!["shard:1", "shard:1", "shard:2", "shard:3", "leader:mail", "orders:42", "leader:web"];
        let expected = ["shard:1", "orders:42", "leader:mail", "shard:3", "leader:web", "shard:2", "shard:1"];
        assert_eq!(fair_order(keys, |key| key.as_bytes()), expected);
    }
}
