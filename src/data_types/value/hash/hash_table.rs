//! [`HashTable`]: a hash with the encoding `hashtable`, and the deadlines of its fields.
//!
//! Millions of fields can expire together. So the deadlines are in a tree with ranks, which counts and skips the
//! expired ones in O(log n), and whose pages a snapshot shares.

use std::iter::Chain;
use std::ops::Range;

use super::packed::FieldRow;
use super::{FieldDeadline, FieldTime};
use crate::base::shrink::Shrink;
use crate::data_types::value::byte_string::ByteString;
use crate::data_types::value::rank_tree::{RankTree, RankTreeIter};
use crate::data_types::value::scalar::Scalar;
use crate::data_types::value::string::StringValue;
use crate::data_types::value::table::{self, Table};

type Pair<'a> = (&'a [u8], Scalar<'a>);

#[derive(Clone, Default)]
pub(super) struct HashTable {
    pairs: Table<StringValue>,
    /// `None` if no field has a deadline.
    deadlines: Option<Box<Deadlines>>,
}

#[derive(Clone)]
struct Deadlines {
    /// The fields that have a deadline, with that as their score.
    by_time: RankTree,
    /// Their indexes in the table of pairs. The persistent fields can then be found without a look at the others.
    indexes: BitSet,
}

impl HashTable {
    pub(super) fn of<'a>(rows: impl Iterator<Item = FieldRow<'a>>) -> HashTable {
        let mut table = HashTable::default();
        for FieldRow { field, value, deadline } in rows {
            table.store(field, value);
            if let Some(deadline) = deadline {
                table.set_deadline(field, deadline);
            }
        }
        table
    }

    pub(super) fn len(&self) -> usize {
        self.pairs.len()
    }

    /// See [`Table::is_short`].
    pub(super) fn is_short(&self) -> bool {
        self.pairs.is_short()
    }

    #[inline(never)]
    pub(super) fn get(&self, field: &[u8]) -> Option<Scalar<'_>> {
        self.pairs.get(field).map(StringValue::scalar)
    }

    /// Sets a field, which keeps its deadline; returns true if it is new.
    pub(super) fn store(&mut self, field: &[u8], value: Scalar<'_>) -> bool {
        let index = self.pairs.index_of(field);
        match index {
            Some(index) => self.pairs.set_value(index, StringValue::from(value)),
            None => drop(self.pairs.push(ByteString::from(field), StringValue::from(value))),
        }
        index.is_none()
    }

    #[inline(never)]
    pub(super) fn remove(&mut self, field: &[u8]) -> bool {
        let Some(index) = self.pairs.index_of(field) else { return false };
        self.remove_deadline_at(index, field);
        self.pairs.swap_remove(index);

        // The last pair has moved to `index`.
        if let Some(deadlines) = &mut self.deadlines
            && deadlines.indexes.remove(self.pairs.len())
        {
            deadlines.indexes.insert(index);
        }
        true
    }

    /// The pairs, without those that have expired at `hidden_at`.
    #[inline(never)]
    pub(super) fn pairs(&self, hidden_at: Option<&FieldTime>) -> TablePairs<'_> {
        let hiding = self.deadlines.as_deref().zip(hidden_at).map(|(deadlines, now)| {
            let [server, unix] = deadlines.unexpired_ranks(*now).map(|ranks| deadlines.by_time.iter(ranks));
            (&deadlines.indexes, server.chain(unix))
        });
        TablePairs { table: self, indexes: 0..self.len(), hiding }
    }

    /// The pair at `index` in the order of [`HashTable::pairs`].
    #[inline(never)]
    pub(super) fn nth(&self, index: usize, hidden_at: Option<&FieldTime>) -> Option<Pair<'_>> {
        let Some((deadlines, now)) = self.deadlines.as_deref().zip(hidden_at) else { return self.pair_at(index) };
        let Some(index) = index.checked_sub(self.len() - deadlines.by_time.len()) else {
            return self.pair_at(deadlines.indexes.nth_absent(index));
        };

        let [server, unix] = deadlines.unexpired_ranks(*now);
        let rank = server.chain(unix).nth(index)?;
        self.pair_of(deadlines.by_time.iter(rank..rank + 1).next()?.0)
    }

    pub(super) fn scan(
        &self,
        cursor: u64,
        count: usize,
        hidden_at: Option<&FieldTime>,
        mut visit: impl FnMut(&[u8], Scalar<'_>),
    ) -> u64 {
        table::scan_down(cursor, count, self.len(), |index| {
            let (field, value) = self.pair_at(index).expect("scan stays below len");
            if !hidden_at.is_some_and(|now| now.is_after(self.deadline(field))) {
                visit(field, value);
            }
        })
    }

    pub(super) fn has_deadlines(&self) -> bool {
        self.deadlines.is_some()
    }

    pub(super) fn deadline(&self, field: &[u8]) -> Option<FieldDeadline> {
        self.deadlines.as_ref()?.by_time.score(field).map(deadline_of)
    }

    /// The fields that have a deadline, in no defined order.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = (&[u8], FieldDeadline)> {
        let entries = (0..).map_while(|index| self.deadlines.as_ref()?.by_time.entry(index));
        entries.map(|(field, score)| (field, deadline_of(score)))
    }

    /// Returns false if the field is missing.
    pub(super) fn set_deadline(&mut self, field: &[u8], deadline: FieldDeadline) -> bool {
        let Some(index) = self.pairs.index_of(field) else { return false };
        let empty = || Box::new(Deadlines { by_time: RankTree::new(), indexes: BitSet::default() });
        let deadlines = self.deadlines.get_or_insert_with(empty);
        if deadlines.indexes.insert(index) {
            deadlines.by_time.add(ByteString::from(field), score_of(deadline));
        } else {
            deadlines.by_time.update(field, score_of(deadline));
        }
        true
    }

    /// Returns false if the field has no deadline.
    pub(super) fn remove_deadline(&mut self, field: &[u8]) -> bool {
        self.pairs.index_of(field).is_some_and(|index| self.remove_deadline_at(index, field))
    }

    fn remove_deadline_at(&mut self, index: usize, field: &[u8]) -> bool {
        let Some(deadlines) = &mut self.deadlines else { return false };
        let had_deadline = deadlines.indexes.remove(index) && deadlines.by_time.remove(field);
        if deadlines.by_time.len() == 0 {
            self.deadlines = None;
        }
        had_deadline
    }

    pub(super) fn without_deadlines(&self) -> HashTable {
        HashTable { pairs: self.pairs.clone(), deadlines: None }
    }

    /// The earliest deadline on one of the two clocks.
    pub(super) fn first_deadline(&self, is_unix: bool) -> Option<FieldDeadline> {
        let deadlines = self.deadlines.as_ref()?;
        let ranks = deadlines.ranks_before(i64::MAX, is_unix);
        deadlines.by_time.iter(ranks).next().map(|(_, score)| deadline_of(score))
    }

    /// The number of fields that have expired.
    pub(super) fn expired_len(&self, now: FieldTime) -> usize {
        self.deadlines.iter().flat_map(|deadlines| deadlines.expired_ranks(now)).map(|ranks| ranks.len()).sum()
    }

    /// The fields that have expired, earliest first on each clock.
    pub(super) fn expired_fields(&self, now: FieldTime) -> impl Iterator<Item = &[u8]> {
        self.deadlines.iter().flat_map(move |deadlines| {
            let entries = deadlines.expired_ranks(now).into_iter().flat_map(|ranks| deadlines.by_time.iter(ranks));
            entries.map(|(field, _)| field)
        })
    }

    /// Heap bytes, without this struct itself.
    pub(super) fn memory_usage(&self) -> usize {
        let deadline_bytes = self.deadlines.as_ref().map_or(0, |deadlines| {
            size_of::<Deadlines>() + deadlines.by_time.memory_usage() + deadlines.indexes.memory_usage()
        });
        self.pairs.memory_usage() + deadline_bytes
    }

    pub(super) fn data_bytes(&self) -> usize {
        self.pairs.data_bytes() + self.deadlines.as_ref().map_or(0, |deadlines| deadlines.by_time.data_bytes())
    }

    /// A clone that shares the pages.
    pub(super) fn share(&mut self) -> HashTable {
        let deadlines = self.deadlines.as_mut().map(|deadlines| {
            Box::new(Deadlines { by_time: deadlines.by_time.share(), indexes: deadlines.indexes.clone() })
        });
        HashTable { pairs: self.pairs.share(), deadlines }
    }

    /// Copies all that a clone shares.
    pub(super) fn unshare(&mut self) {
        self.pairs.unshare();
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.by_time.unshare();
        }
    }

    fn pair_at(&self, index: usize) -> Option<Pair<'_>> {
        self.pairs.entry_at(index).map(|(field, value)| (field.as_slice(), value.scalar()))
    }

    fn pair_of(&self, field: &[u8]) -> Option<Pair<'_>> {
        self.pair_at(self.pairs.index_of(field)?)
    }
}

impl Deadlines {
    /// The ranks of the deadlines on one clock that are before `end_ms` on that clock.
    fn ranks_before(&self, end_ms: i64, is_unix: bool) -> Range<usize> {
        let rank_of = |at_ms: i64| {
            self.by_time.partition_point(|_, score| {
                let deadline = deadline_of(score);
                (deadline.is_unix(), deadline.at_ms()) < (is_unix, at_ms)
            })
        };
        rank_of(i64::MIN)..rank_of(end_ms)
    }

    /// The ranks of the expired fields, for each clock.
    fn expired_ranks(&self, now: FieldTime) -> [Range<usize>; 2] {
        [false, true].map(|is_unix| self.ranks_before(now.on_clock(is_unix), is_unix))
    }

    /// The other ranks.
    fn unexpired_ranks(&self, now: FieldTime) -> [Range<usize>; 2] {
        let [server, unix] = self.expired_ranks(now);
        [server.end..unix.start, unix.end..self.by_time.len()]
    }
}

/// A deadline has 47 bits, so a score holds it exactly.
fn score_of(deadline: FieldDeadline) -> f64 {
    deadline.to_bits() as f64
}

fn deadline_of(score: f64) -> FieldDeadline {
    FieldDeadline::from_bits(score as i64).expect("each score comes from a deadline")
}

/// Pairs of a [`HashTable`], in the order of their indexes. While fields are hidden, the persistent ones come first,
/// and then those that have not expired yet.
pub(super) struct TablePairs<'a> {
    table: &'a HashTable,
    indexes: Range<usize>,
    /// The indexes of all fields with a deadline, and those of these fields that are visible.
    hiding: Option<(&'a BitSet, Chain<RankTreeIter<'a>, RankTreeIter<'a>>)>,
}

impl<'a> Iterator for TablePairs<'a> {
    type Item = Pair<'a>;

    fn next(&mut self) -> Option<Pair<'a>> {
        let Some((with_deadline, unexpired)) = &mut self.hiding else {
            return self.table.pair_at(self.indexes.next()?);
        };
        match self.indexes.find(|index| !with_deadline.contains(*index)) {
            Some(persistent) => self.table.pair_at(persistent),
            None => self.table.pair_of(unexpired.next()?.0),
        }
    }
}

/// A set of indexes, with one bit for each.
#[derive(Clone, Default)]
struct BitSet(Vec<u64>);

impl BitSet {
    fn contains(&self, index: usize) -> bool {
        self.0.get(index / 64).is_some_and(|word| word >> (index % 64) & 1 == 1)
    }

    /// Returns true if the index is new.
    fn insert(&mut self, index: usize) -> bool {
        let is_new = !self.contains(index);
        self.0.resize(self.0.len().max(index / 64 + 1), 0);
        self.0[index / 64] |= 1 << (index % 64);
        is_new
    }

    /// Returns true if the set contained the index.
    fn remove(&mut self, index: usize) -> bool {
        let was_contained = self.contains(index);
        if was_contained {
            self.0[index / 64] &= !(1 << (index % 64));
            // One word at a time is enough to follow a table that shrinks.
            self.0.pop_if(|word| *word == 0);
            self.0.shrink_if_sparse();
        }
        was_contained
    }

    /// The index that is not in the set, and has `nth` such indexes below it.
    fn nth_absent(&self, mut nth: usize) -> usize {
        let mut start = 0;
        for absent in self.0.iter().map(|word| word.count_zeros() as usize) {
            if nth < absent {
                break;
            }
            nth -= absent;
            start += 64;
        }
        (start..).filter(|index| !self.contains(*index)).nth(nth).expect("the set is finite")
    }

    fn memory_usage(&self) -> usize {
        self.0.capacity() * size_of::<u64>()
    }
}
