//! [`SortedSetFiller`]: adds many members to a sorted set. A packed one gets them at its end, and is sorted once.

use super::{Encoding, Inserted, SortedSet};
use crate::data_types::value::EncodingLimits;
use crate::data_types::value::packed::Names;

/// It offers nothing that depends on the order of the members.
pub(crate) struct SortedSetFiller<'a> {
    set: &'a mut SortedSet,
    limits: &'a EncodingLimits,
    names: Names,
    needs_sort: bool,
}

impl SortedSet {
    /// Lets `add` add many members, and returns its result.
    pub(crate) fn fill<T>(&mut self, limits: &EncodingLimits, add: impl FnOnce(&mut SortedSetFiller<'_>) -> T) -> T {
        let mut filler = SortedSetFiller { set: self, limits, names: Names::default(), needs_sort: false };
        let result = add(&mut filler);

        // A conversion to a tree has sorted the members itself.
        if let (true, Encoding::Packed(packed)) = (filler.needs_sort, &mut filler.set.0) {
            packed.sort();
        }
        result
    }
}

impl SortedSetFiller<'_> {
    /// See [`SortedSet::score`].
    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        self.set.score(member)
    }

    /// Has the effect and the result of [`SortedSet::insert`].
    pub(crate) fn insert(&mut self, member: &[u8], score: f64) -> Inserted {
        if let Encoding::Packed(packed) = &mut self.set.0
            && self.names.is_new(member, || packed.entries().map(|(member, _)| member))
            && packed.len() < self.limits.zset_max_listpack_entries
            && member.len() <= self.limits.zset_max_listpack_value
        {
            packed.push(member, score);
            self.needs_sort = true;
            return Inserted::Added;
        }
        self.set.insert(member, score, self.limits)
    }
}
