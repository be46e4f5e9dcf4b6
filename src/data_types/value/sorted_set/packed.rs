//! [`PackedSortedSet`]: a sorted set with the encoding `listpack`. It applies no limits.

use std::cmp::Ordering;
use std::ops::Range;

use crate::data_types::value::packed::{Elements, Packed, Rows, is_same};
use crate::data_types::value::rank_tree::compare;
use crate::data_types::value::scalar::Scalar;

/// One row for each member, ascending: the member, as bytes, and its score. A score is an integer if it has no
/// fraction, as times and counts do, and otherwise its eight bytes.
#[derive(Clone)]
pub(super) struct PackedSortedSet(pub(super) Packed);

/// A member that a search has found; valid until the next write.
pub(super) struct Found {
    pub(super) rank: usize,
    pub(super) score: f64,
    pub(super) offsets: Range<usize>,
}

impl PackedSortedSet {
    /// A set of distinct members in any order.
    pub(super) fn of(mut entries: Vec<(&[u8], f64)>) -> PackedSortedSet {
        entries.sort_unstable_by(order);
        let scores = Vec::from_iter(entries.iter().map(|(_, score)| score.to_le_bytes()));
        let rows = entries.iter().zip(&scores).flat_map(|((member, _), score)| row_of(member, score));
        PackedSortedSet(rows.collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len() / 2
    }

    /// Looks for a member. If it is missing, the error is the number of members.
    pub(super) fn find(&self, member: &[u8]) -> Result<Found, usize> {
        let mut elements = self.0.elements();
        let mut rank = 0;
        loop {
            let start = elements.offset();
            let Some(Scalar::Bytes(stored)) = elements.next() else { return Err(rank) };
            if is_same(stored, member) {
                let score = next_score(&mut elements);
                return Ok(Found { rank, score, offsets: start..elements.offset() });
            }
            elements.pass();
            rank += 1;
        }
    }

    /// Adds a member that must be absent.
    pub(super) fn add(&mut self, member: &[u8], score: f64) {
        let (_, offset) = self.seek(|other, other_score| compare((other_score, other), (score, member)).is_lt());
        self.0.insert(offset, row_of(member, &score.to_le_bytes()));
    }

    /// Adds a member that must be absent, at the end. Until [`PackedSortedSet::sort`], ranks may be wrong.
    pub(super) fn push(&mut self, member: &[u8], score: f64) {
        self.0.push(row_of(member, &score.to_le_bytes()));
    }

    pub(super) fn sort(&mut self) {
        if !self.entries().is_sorted_by(|a, b| order(a, b).is_le()) {
            *self = PackedSortedSet::of(self.entries().collect());
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], f64)> {
        let mut elements = self.0.elements();
        std::iter::from_fn(move || next_entry(&mut elements))
    }

    /// The number of members for which `before` returns true; these must be the first in the order.
    pub(super) fn partition_point(&self, before: impl FnMut(&[u8], f64) -> bool) -> usize {
        self.seek(before).0
    }

    /// The rank and the offset of the first member for which `before` returns false.
    fn seek(&self, mut before: impl FnMut(&[u8], f64) -> bool) -> (usize, usize) {
        let mut elements = self.0.elements();
        let mut rank = 0;
        loop {
            let offset = elements.offset();
            if !next_entry(&mut elements).is_some_and(|(member, score)| before(member, score)) {
                return (rank, offset);
            }
            rank += 1;
        }
    }

    pub(super) fn entry(&self, rank: usize) -> Option<(&[u8], f64)> {
        next_entry(&mut self.0.elements().after(rank.saturating_mul(2)))
    }

    /// The rows at `ranks`, which must exist, for [`next_entry`].
    pub(super) fn rows(&self, ranks: Range<usize>) -> Rows<'_, 2> {
        self.0.elements().after(2 * ranks.start).rows(ranks.len())
    }

    /// Removes the members at `ranks`, which must exist.
    pub(super) fn remove_ranks(&mut self, ranks: Range<usize>) {
        self.0.remove_at(2 * ranks.start..2 * ranks.end);
    }
}

fn order(a: &(&[u8], f64), b: &(&[u8], f64)) -> Ordering {
    compare((a.1, a.0), (b.1, b.0))
}

/// The elements for a member and the bytes of its score.
fn row_of<'a>(member: &'a [u8], bytes: &'a [u8; 8]) -> [Scalar<'a>; 2] {
    // A listpack of Redis also stores an integral score as an integer, and so loses the sign of zero.
    let score = f64::from_le_bytes(*bytes);
    let int = score as i64;
    [Scalar::Bytes(member), if int as f64 == score { Scalar::Int(int) } else { Scalar::Bytes(bytes) }]
}

/// Reads a member and its score.
#[inline]
pub(super) fn next_entry<'a>(elements: &mut Elements<'a>) -> Option<(&'a [u8], f64)> {
    let Scalar::Bytes(member) = elements.next()? else { unreachable!("a member is stored as bytes") };
    Some((member, next_score(elements)))
}

#[inline]
fn next_score(elements: &mut Elements<'_>) -> f64 {
    match elements.next().expect("a row is written whole") {
        Scalar::Int(int) => int as f64,
        Scalar::Bytes(bytes) => f64::from_le_bytes(bytes.try_into().expect("a score has eight bytes")),
    }
}
