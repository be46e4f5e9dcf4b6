//! The sorted set type. It has no TTL or replies. The caller implements flags such as NX and GT with
//! [`SortedSet::score`].
//!
//! All ranges are converted to ranges of ranks: [`SortedSet::ranks_by_score`] and [`SortedSet::ranks_by_lex`] are O(log
//! n), and their `len()` is the number of members; [`SortedSet::range`] iterates and [`SortedSet::remove_range`]
//! removes.

mod filler;
mod packed;

use std::fmt;
use std::ops::{Bound, Range};

use rand::RngExt;

use super::EncodingLimits;
use super::byte_string::{ByteString, CowBox};
use super::packed::{Packed, Rows};
use super::rank_tree::{RankTree, RankTreeIter};
use super::string::StringValue;
use super::table;
pub(crate) use filler::SortedSetFiller;
use packed::{PackedSortedSet, next_entry};

/// Members with scores, ordered by score and then by the bytes of the member. Scores are never NaN.
///
/// Within the limits of the encoding `listpack`, a set is packed into one heap block, and searched linearly. The costs
/// below are those of a larger one, which finds a score in O(1) and a rank in O(log n). Equality is by content.
#[derive(Clone)]
pub(crate) struct SortedSet(Encoding);

#[derive(Clone)]
enum Encoding {
    Packed(PackedSortedSet),
    Tree(CowBox<RankTree>),
}

/// The result of [`SortedSet::insert`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inserted {
    /// The member is new.
    Added,
    /// The score of the member changed.
    Updated,
    /// The member already had this score. A zero keeps its sign, which only encoding `skiplist` stores, as in Redis
    /// 7.0.
    Unchanged,
}

/// One end of a lexicographic range, in the syntax of ZRANGEBYLEX.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LexBound<'a> {
    /// `-`: before every string.
    Lowest,
    /// `[member`
    Including(&'a [u8]),
    /// `(member`
    Excluding(&'a [u8]),
    /// `+`: after every string.
    Highest,
}

impl SortedSet {
    /// An empty sorted set with encoding `listpack`.
    pub(crate) fn new() -> SortedSet {
        SortedSet(Encoding::Packed(PackedSortedSet(Packed::new())))
    }

    /// A set of distinct members in any order, with the encoding that fits them. So only a result that is packed loses
    /// the sign of zero, as that of ZUNIONSTORE does in Redis 7.0.
    pub(crate) fn of(entries: Vec<(&[u8], f64)>, limits: &EncodingLimits) -> SortedSet {
        let fits = entries.len() <= limits.zset_max_listpack_entries
            && entries.iter().all(|(member, _)| member.len() <= limits.zset_max_listpack_value);
        SortedSet(if fits { Encoding::Packed(PackedSortedSet::of(entries)) } else { tree_of(entries.into_iter()) })
    }

    /// The number of members.
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.len(),
            Encoding::Tree(tree) => tree.len(),
        }
    }

    /// Whether the set is empty.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.0 {
            Encoding::Packed(packed) => packed.0.is_empty(),
            Encoding::Tree(tree) => tree.len() == 0,
        }
    }

    /// The score of `member`.
    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.0 {
            Encoding::Packed(packed) => packed.find(member).ok().map(|found| found.score),
            Encoding::Tree(tree) => tree.score(member),
        }
    }

    /// Whether the set contains `member`.
    pub(crate) fn contains(&self, member: &[u8]) -> bool {
        self.score(member).is_some()
    }

    /// Adds a member or sets its score, which must not be NaN. Too many members, or a member that is too long, change
    /// the encoding permanently.
    pub(crate) fn insert(&mut self, member: &[u8], score: f64, limits: &EncodingLimits) -> Inserted {
        debug_assert!(!score.is_nan(), "the caller refuses NaN");
        if let Encoding::Packed(packed) = &mut self.0 {
            match packed.find(member) {
                Ok(found) if found.score == score => return Inserted::Unchanged,
                Ok(found) => {
                    packed.0.remove(found.offsets);
                    packed.add(member, score);
                    return Inserted::Updated;
                }
                Err(len)
                    if len < limits.zset_max_listpack_entries && member.len() <= limits.zset_max_listpack_value =>
                {
                    packed.add(member, score);
                    return Inserted::Added;
                }
                Err(_) => {}
            }
        }

        let tree = self.make_tree();
        match tree.update(member, score) {
            Some(true) => Inserted::Updated,
            Some(false) => Inserted::Unchanged,
            None => {
                tree.add(ByteString::from(member), score);
                Inserted::Added
            }
        }
    }

    /// Removes a member; returns true if the set contained it.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.find(member).map(|found| packed.0.remove(found.offsets)).is_ok(),
            Encoding::Tree(tree) => tree.remove(member),
        }
    }

    /// The number of members before this one. O(log n).
    pub(crate) fn rank(&self, member: &[u8]) -> Option<usize> {
        match &self.0 {
            Encoding::Packed(packed) => packed.find(member).ok().map(|found| found.rank),
            Encoding::Tree(tree) => tree.rank(member),
        }
    }

    /// The number of members after this one. O(log n).
    pub(crate) fn reverse_rank(&self, member: &[u8]) -> Option<usize> {
        self.rank(member).map(|rank| self.len() - 1 - rank)
    }

    /// Removes and returns the members at `ranks`, which must exist, in ascending order.
    pub(crate) fn take_range<T: FromIterator<(StringValue, f64)>>(&mut self, ranks: Range<usize>) -> T {
        let owned = |(member, score)| (StringValue::from_byte_string(member), score);
        if let Encoding::Tree(tree) = &mut self.0 {
            return ranks.clone().filter_map(|_| tree.pop(ranks.start)).map(owned).collect();
        }
        let taken = self.range(ranks.clone()).map(|(member, score)| owned((ByteString::from(member), score))).collect();
        self.remove_range(ranks);
        taken
    }

    /// The ranks of the members whose scores are within the bounds; empty if the bounds are in the wrong order. O(log
    /// n).
    pub(crate) fn ranks_by_score(&self, min: Bound<f64>, max: Bound<f64>) -> Range<usize> {
        let start = self.partition_point(|_, score| match min {
            Bound::Included(min) => score < min,
            Bound::Excluded(min) => score <= min,
            Bound::Unbounded => false,
        });
        let end = self.partition_point(|_, score| match max {
            Bound::Included(max) => score <= max,
            Bound::Excluded(max) => score < max,
            Bound::Unbounded => true,
        });
        start..end.max(start)
    }

    /// The ranks of the members that are lexicographically within the bounds; empty if the bounds are in the wrong
    /// order. O(log n). If the scores differ, the result is an arbitrary range, as in Redis, and takes O(log² n).
    pub(crate) fn ranks_by_lex(&self, min: LexBound<'_>, max: LexBound<'_>) -> Range<usize> {
        let start = self.lex_partition_point(|member| match min {
            LexBound::Lowest => false,
            LexBound::Including(min) => member < min,
            LexBound::Excluding(min) => member <= min,
            LexBound::Highest => true,
        });
        let end = self.lex_partition_point(|member| match max {
            LexBound::Lowest => false,
            LexBound::Including(max) => member <= max,
            LexBound::Excluding(max) => member < max,
            LexBound::Highest => true,
        });
        start..end.max(start)
    }

    /// The members at `ranks` in ascending order; use `rev()` for descending order. `ranks` may extend beyond the end.
    /// O(log n) for the first.
    pub(crate) fn range(&self, ranks: Range<usize>) -> SortedSetIter<'_> {
        let ranks = self.clamp(ranks);
        SortedSetIter(match &self.0 {
            Encoding::Packed(packed) => Iter::Packed(packed.rows(ranks)),
            Encoding::Tree(tree) => Iter::Tree(tree.iter(ranks)),
        })
    }

    /// All members, ascending.
    pub(crate) fn iter(&self) -> SortedSetIter<'_> {
        self.range(0..usize::MAX)
    }

    /// Removes the members at `ranks`, which may extend beyond the end, and returns how many there were.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) -> usize {
        let ranks = self.clamp(ranks);
        let count = ranks.len();
        match &mut self.0 {
            Encoding::Packed(packed) => packed.remove_ranks(ranks),
            Encoding::Tree(tree) => tree.remove_ranks(ranks),
        }
        count
    }

    /// The member at `index` in an order that stays the same until the next write; for random choices. O(1).
    fn nth_unordered(&self, index: usize) -> Option<(&[u8], f64)> {
        match &self.0 {
            Encoding::Packed(packed) => packed.entry(index),
            Encoding::Tree(tree) => tree.entry(index),
        }
    }

    /// Finds many members by an index, each in O(1) also in a packed set; for random choices. The index must exist.
    pub(crate) fn by_index<'a>(&'a self) -> impl Fn(usize) -> (&'a [u8], f64) {
        let listed = matches!(self.0, Encoding::Packed(_)).then(|| Vec::from_iter(self.iter()));
        move |index| match &listed {
            Some(entries) => entries[index],
            None => self.nth_unordered(index).expect("the index exists"),
        }
    }

    /// A random member, each equally likely; `None` if the set is empty. O(1).
    pub(crate) fn random(&self, rng: &mut impl RngExt) -> Option<(&[u8], f64)> {
        match self.len() {
            0 => None,
            len => self.nth_unordered(rng.random_range(0..len)),
        }
    }

    /// Visits about `count` members from `cursor` on and returns the next cursor; 0 begins and ends a scan. A member
    /// that exists during the whole scan is visited at least once. With encoding `listpack`, one call visits all
    /// members, as in Redis.
    pub(crate) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], f64)) -> u64 {
        match &self.0 {
            Encoding::Packed(_) => {
                self.iter().for_each(|(member, score)| visit(member, score));
                0
            }
            Encoding::Tree(tree) => table::scan_down(cursor, count, tree.len(), |index| {
                let (member, score) = tree.entry(index).expect("scan stays below len");
                visit(member, score);
            }),
        }
    }

    /// The reply of OBJECT ENCODING in Redis 7.0: `listpack` or `skiplist`.
    pub(crate) fn encoding(&self) -> &'static str {
        match &self.0 {
            Encoding::Packed(_) => "listpack",
            Encoding::Tree(_) => "skiplist",
        }
    }

    /// Heap bytes.
    pub(crate) fn memory_usage(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.0.memory_usage(),
            Encoding::Tree(tree) => size_of::<RankTree>() + tree.memory_usage(),
        }
    }

    pub(super) fn data_bytes(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.0.data_bytes(),
            Encoding::Tree(tree) => tree.data_bytes(),
        }
    }

    fn partition_point(&self, before: impl FnMut(&[u8], f64) -> bool) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.partition_point(before),
            Encoding::Tree(tree) => tree.partition_point(before),
        }
    }

    /// A rank at which `before` changes from true to false. If the scores differ, there may be several such ranks.
    /// The result then depends only on the members, not on the shape of the tree, so that a replay gives the same one.
    fn lex_partition_point(&self, before: impl Fn(&[u8]) -> bool) -> usize {
        let score = |(_, score)| score;
        if self.iter().next().map(score) == self.iter().next_back().map(score) {
            return self.partition_point(|member, _| before(member));
        }
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if self.range(middle..middle + 1).any(|(member, _)| before(member)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    fn clamp(&self, ranks: Range<usize>) -> Range<usize> {
        let end = ranks.end.min(self.len());
        ranks.start.min(end)..end
    }

    /// Converts to a tree if necessary, and returns it.
    fn make_tree(&mut self) -> &mut RankTree {
        if let Encoding::Packed(packed) = &self.0 {
            self.0 = tree_of(packed.entries());
        }
        match &mut self.0 {
            Encoding::Tree(tree) => tree,
            Encoding::Packed(_) => unreachable!("converted above"),
        }
    }

    pub(super) fn share(&mut self) -> SortedSet {
        match &mut self.0 {
            Encoding::Tree(tree) if !tree.is_short() => SortedSet(Encoding::Tree(CowBox::new(tree.share()))),
            _ => self.clone(),
        }
    }

    pub(super) fn unshare(&mut self) {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.0.unshare(),
            Encoding::Tree(tree) => tree.unshare(),
        }
    }
}

/// The members must be distinct.
fn tree_of<'a>(entries: impl Iterator<Item = (&'a [u8], f64)>) -> Encoding {
    let mut tree = RankTree::new();
    entries.for_each(|(member, score)| tree.add(ByteString::from(member), score));
    Encoding::Tree(CowBox::new(tree))
}

/// Members of a [`SortedSet`] with their scores, from either end.
#[derive(Clone)]
pub(crate) struct SortedSetIter<'a>(Iter<'a>);

#[derive(Clone)]
enum Iter<'a> {
    Packed(Rows<'a, 2>),
    Tree(RankTreeIter<'a>),
}

impl<'a> Iterator for SortedSetIter<'a> {
    type Item = (&'a [u8], f64);

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Iter::Packed(rows) => next_entry(&mut rows.next()?),
            Iter::Tree(entries) => entries.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match &self.0 {
            Iter::Packed(rows) => rows.size_hint(),
            Iter::Tree(entries) => entries.size_hint(),
        }
    }
}

impl DoubleEndedIterator for SortedSetIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Iter::Packed(rows) => next_entry(&mut rows.next_back()?),
            Iter::Tree(entries) => entries.next_back(),
        }
    }
}

impl ExactSizeIterator for SortedSetIter<'_> {}

impl Default for SortedSet {
    fn default() -> SortedSet {
        SortedSet::new()
    }
}

impl PartialEq for SortedSet {
    fn eq(&self, other: &SortedSet) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl fmt::Debug for SortedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(member, score)| (super::Scalar::Bytes(member), score));
        f.debug_map().entries(entries).finish()
    }
}

#[cfg(test)]
mod tests;
