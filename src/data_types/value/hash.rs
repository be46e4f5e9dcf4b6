//! The hash type. A Redisson lock is a hash from owner to hold count. It has no clock and no replies.

mod deadlines;
mod filler;
mod hash_table;
mod packed;

use std::fmt;

use rand::RngExt;

use super::EncodingLimits;
use super::byte_string::{CowBox, UnalignedBox};
use super::scalar::Scalar;
use deadlines::Hiding;
pub(crate) use deadlines::{FieldDeadline, FieldTime};
pub(crate) use filler::HashFiller;
use hash_table::{HashTable, TablePairs};
pub(crate) use packed::FieldRow;
use packed::{PackedHash, PackedPairs};

/// A map from strings to strings. Within the limits of the encoding `listpack`, it is packed into one heap block, in
/// insertion order; a larger hash is a table.
///
/// Equality ignores the order.
#[derive(Clone)]
pub(crate) struct Hash(Encoding);

#[derive(Clone)]
enum Encoding {
    Packed(PackedHash),
    Table(CowBox<HashTable>),
    /// One of the other two, while it has expired fields that readers must not see.
    Hiding(UnalignedBox<Hiding>),
}

/// Why an increment failed. The hash has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IncrementError {
    /// [`parse_int`](crate::base::number::parse_int) does not accept the value.
    NotInteger,
    /// The sum exceeds 64 bits.
    Overflow,
}

impl Hash {
    /// An empty hash. Allocates nothing.
    pub(crate) fn new() -> Hash {
        Hash(Encoding::Packed(PackedHash::new()))
    }

    /// The number of fields.
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.len(),
            Encoding::Table(table) => table.len(),
            Encoding::Hiding(hiding) => hiding.len(),
        }
    }

    /// Whether the hash is empty.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        match &self.0 {
            Encoding::Packed(packed) => packed.is_empty(),
            _ => self.len() == 0,
        }
    }

    /// The value of `field`.
    #[inline]
    pub(crate) fn get(&self, field: &[u8]) -> Option<Scalar<'_>> {
        match &self.0 {
            Encoding::Packed(packed) => packed.get(field),
            Encoding::Table(table) => table.get(field),
            Encoding::Hiding(hiding) => hiding.get(field),
        }
    }

    /// Whether the hash contains `field`.
    #[inline]
    pub(crate) fn contains(&self, field: &[u8]) -> bool {
        self.get(field).is_some()
    }

    /// Sets a field; returns true if it is new. Replacing a value does not change the order, but removes the deadline.
    pub(crate) fn insert(&mut self, field: &[u8], value: &[u8], limits: &EncodingLimits) -> bool {
        if self.has_deadlines() {
            self.remove_deadline(field);
        }
        self.insert_keeping_deadline(field, value, limits)
    }

    /// Like [`Hash::insert`], but the field keeps its deadline.
    pub(crate) fn insert_keeping_deadline(&mut self, field: &[u8], value: &[u8], limits: &EncodingLimits) -> bool {
        let fits = field.len().max(value.len()) <= limits.hash_max_listpack_value;
        let value = Scalar::of(value);
        if let Encoding::Packed(packed) = &mut self.stored_mut(field).0
            && fits
        {
            match packed.find(field) {
                Ok(found) => {
                    packed.replace(found, value);
                    return false;
                }
                Err(end) if end.len < limits.hash_max_listpack_entries => {
                    packed.push(end, field, value);
                    return true;
                }
                Err(_) => {}
            }
        }
        self.make_table().store(field, value)
    }

    /// Prepares for `count` fields that are about to be set. If they cannot all be packed, none of them needs a search
    /// in the packed block.
    pub(crate) fn expect_fields(&mut self, count: usize, limits: &EncodingLimits) {
        if count > limits.hash_max_listpack_entries {
            self.make_table();
        }
    }

    /// Removes a field; returns true if it existed.
    pub(crate) fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.remove(field),
            Encoding::Table(table) => table.remove(field),
            Encoding::Hiding(_) => self.stored_mut(field).remove(field),
        }
    }

    /// Adds `by` to the integer in `field`, 0 if it is missing, and returns the sum. For a small hash this allocates
    /// nothing while the sum is within 0..=127.
    #[inline]
    pub(crate) fn increment(&mut self, field: &[u8], by: i64, limits: &EncodingLimits) -> Result<i64, IncrementError> {
        if let Encoding::Packed(packed) = &mut self.stored_mut(field).0 {
            match packed.find(field) {
                Ok(found) => {
                    let sum = add(packed.value(found), by)?;
                    packed.replace(found, Scalar::Int(sum));
                    return Ok(sum);
                }
                Err(end)
                    if end.len < limits.hash_max_listpack_entries && field.len() <= limits.hash_max_listpack_value =>
                {
                    packed.push(end, field, Scalar::Int(by));
                    return Ok(by);
                }
                Err(_) => {}
            }
        }

        let table = self.make_table();
        let sum = add(table.get(field).unwrap_or(Scalar::Int(0)), by)?;
        table.store(field, Scalar::Int(sum));
        Ok(sum)
    }

    /// All pairs: in insertion order with encoding `listpack`, else in no defined order.
    #[inline]
    pub(crate) fn iter(&self) -> HashIter<'_> {
        let (stored, hidden_at) = self.parts();
        HashIter(match stored {
            Stored::Packed(packed) => Iter::Packed(packed.pairs(hidden_at)),
            Stored::Table(table) => Iter::Table(table.pairs(hidden_at)),
        })
    }

    /// The pair at `index` in the order of [`Hash::iter`]. O(1) for a large hash.
    #[inline]
    pub(crate) fn nth(&self, index: usize) -> Option<(&[u8], Scalar<'_>)> {
        match self.parts() {
            (Stored::Packed(packed), hidden_at) => packed.pairs(hidden_at).nth(index),
            (Stored::Table(table), hidden_at) => table.nth(index, hidden_at),
        }
    }

    /// [`Hash::nth`] for many calls, each in O(1) also for a packed hash. The index must exist.
    pub(crate) fn by_index<'a>(&'a self) -> impl Fn(usize) -> (&'a [u8], Scalar<'a>) {
        let listed = matches!(self.stored(), Stored::Packed(_)).then(|| Vec::from_iter(self.iter()));
        move |index| listed.as_ref().map_or_else(|| self.nth(index).expect("the index exists"), |pairs| pairs[index])
    }

    /// A random pair, each equally likely; `None` if the hash is empty. O(1) for a large hash.
    pub(crate) fn random(&self, rng: &mut impl RngExt) -> Option<(&[u8], Scalar<'_>)> {
        match self.len() {
            0 => None,
            len => self.nth(rng.random_range(0..len)),
        }
    }

    /// Visits about `count` pairs from `cursor` on and returns the next cursor; 0 begins and ends a scan. A pair that
    /// exists during the whole scan is visited at least once. With encoding `listpack`, one call visits all pairs, as
    /// in Redis.
    pub(crate) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], Scalar<'_>)) -> u64 {
        match self.parts() {
            (Stored::Packed(packed), hidden_at) => {
                packed.pairs(hidden_at).for_each(|(field, value)| visit(field, value));
                0
            }
            (Stored::Table(table), hidden_at) => table.scan(cursor, count, hidden_at, visit),
        }
    }

    /// The reply of OBJECT ENCODING in Redis 7.0: `listpack`, or `hashtable` after a limit was exceeded. With
    /// deadlines, the first one is `listpackex` (Redis 7.4).
    pub(crate) fn encoding(&self) -> &'static str {
        match self.stored() {
            Stored::Packed(packed) if packed.has_deadlines() => "listpackex",
            Stored::Packed(_) => "listpack",
            Stored::Table(_) => "hashtable",
        }
    }

    /// Heap bytes.
    pub(crate) fn memory_usage(&self) -> usize {
        match self.stored() {
            Stored::Packed(packed) => packed.0.memory_usage(),
            Stored::Table(table) => size_of::<HashTable>() + table.memory_usage(),
        }
    }

    pub(super) fn data_bytes(&self) -> usize {
        match self.stored() {
            Stored::Packed(packed) => packed.0.data_bytes(),
            Stored::Table(table) => table.data_bytes(),
        }
    }

    /// Converts to a table if necessary, and returns it.
    #[inline(never)]
    fn make_table(&mut self) -> &mut HashTable {
        if let Encoding::Packed(packed) = &self.0 {
            self.0 = Encoding::Table(CowBox::new(HashTable::of(packed.rows())));
        }
        match &mut self.0 {
            Encoding::Table(table) => table,
            Encoding::Hiding(hiding) => hiding.hash.make_table(),
            Encoding::Packed(_) => unreachable!("converted above"),
        }
    }

    /// The clone has the hidden fields too, because the journal has yet to delete them.
    pub(super) fn share(&mut self) -> Hash {
        match &mut self.0 {
            Encoding::Table(table) if !table.is_short() => Hash(Encoding::Table(CowBox::new(table.share()))),
            Encoding::Hiding(hiding) => hiding.hash.share(),
            _ => self.clone(),
        }
    }

    pub(super) fn unshare(&mut self) {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.0.unshare(),
            Encoding::Table(table) => table.unshare(),
            Encoding::Hiding(hiding) => hiding.hash.unshare(),
        }
    }

    /// The fields, with the hidden ones.
    #[inline]
    fn stored(&self) -> Stored<'_> {
        self.parts().0
    }

    /// The fields, and the time at which those are hidden that have expired.
    #[inline(always)]
    fn parts(&self) -> (Stored<'_>, Option<&FieldTime>) {
        let (hash, hidden_at) = match &self.0 {
            Encoding::Hiding(hiding) => (&hiding.hash, Some(&hiding.now)),
            _ => (self, None),
        };
        match &hash.0 {
            Encoding::Packed(packed) => (Stored::Packed(packed), hidden_at),
            Encoding::Table(table) => (Stored::Table(table), hidden_at),
            Encoding::Hiding(_) => unreachable!("fields are hidden only once"),
        }
    }
}

enum Stored<'a> {
    Packed(&'a PackedHash),
    Table(&'a HashTable),
}

#[inline]
fn add(value: Scalar<'_>, by: i64) -> Result<i64, IncrementError> {
    value.as_int().ok_or(IncrementError::NotInteger)?.checked_add(by).ok_or(IncrementError::Overflow)
}

/// The pairs of a [`Hash`](struct@Hash).
pub(crate) struct HashIter<'a>(Iter<'a>);

enum Iter<'a> {
    Packed(PackedPairs<'a>),
    Table(TablePairs<'a>),
}

impl<'a> Iterator for HashIter<'a> {
    type Item = (&'a [u8], Scalar<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Iter::Packed(pairs) => pairs.next(),
            Iter::Table(pairs) => pairs.next(),
        }
    }
}

impl Default for Hash {
    fn default() -> Hash {
        Hash::new()
    }
}

impl PartialEq for Hash {
    fn eq(&self, other: &Hash) -> bool {
        let (this, other) = (self.with_hidden_fields(), other.with_hidden_fields());
        let is_in_other =
            |(field, value)| other.get(field) == Some(value) && other.deadline(field) == this.deadline(field);
        this.len() == other.len() && this.iter().all(is_in_other)
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hash = self.with_hidden_fields();
        let pairs = hash.iter().map(|(field, value)| (Scalar::Bytes(field), value));
        let deadlines = hash.deadlines().map(|(field, deadline)| (Scalar::Bytes(field), deadline));
        f.debug_map().entries(pairs).entries(deadlines).finish()
    }
}

#[cfg(test)]
mod tests;
