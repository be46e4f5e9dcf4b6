//! [`PackedSortedSet`]: a sorted set with the encoding `listpack`. It applies no limits.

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
    pub(super) fn len(&self) -> usize {
        self.0.elements().count() / 2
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

        // A listpack of Redis also stores an integral score as an integer, and so loses the sign of zero.
        let (int, bytes) = (score as i64, score.to_le_bytes());
        let score = if int as f64 == score { Scalar::Int(int) } else { Scalar::Bytes(&bytes) };
        self.0.insert(offset, [Scalar::Bytes(member), score]);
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
