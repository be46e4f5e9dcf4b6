//! [`PackedHash`]: a hash with the encoding `listpack` or `listpackex`. It applies no limits.

use super::{FieldDeadline, FieldTime};
use crate::data_types::value::packed::{Elements, Packed, is_same};
use crate::data_types::value::scalar::Scalar;

/// Stands for the deadline of a persistent field.
const NO_DEADLINE: Scalar<'_> = Scalar::Int(0);

/// One row for each field, in insertion order: its name, as bytes, and its value.
///
/// If any field has a deadline, each row begins with one more element, an integer for its deadline. So other hashes do
/// not grow, and the first element tells which form a hash has.
#[derive(Clone)]
pub(super) struct PackedHash(pub(super) Packed);

/// A field with all that belongs to it.
pub(crate) struct FieldRow<'a> {
    pub(crate) field: &'a [u8],
    pub(crate) value: Scalar<'a>,
    pub(crate) deadline: Option<FieldDeadline>,
}

/// The offsets of a row; valid until the next write.
#[derive(Clone, Copy)]
pub(super) struct Found {
    start: usize,
    value: usize,
    end: usize,
}

/// What a search has learned that has found nothing; valid until the next write.
#[derive(Clone, Copy)]
pub(super) struct Absent {
    /// The number of fields.
    pub(super) len: usize,
    end: usize,
}

impl PackedHash {
    pub(super) const fn new() -> PackedHash {
        PackedHash(Packed::new())
    }

    /// A hash of persistent fields, which must be distinct.
    pub(super) fn of<'a>(pairs: impl Iterator<Item = (&'a [u8], Scalar<'a>)>) -> PackedHash {
        PackedHash(pairs.flat_map(|(field, value)| [Scalar::Bytes(field), value]).collect())
    }

    /// A hash in the form with deadlines. The fields must be distinct.
    pub(super) fn with_deadlines<'a>(rows: impl Iterator<Item = FieldRow<'a>>) -> PackedHash {
        PackedHash(rows.flat_map(|row| [element_of(row.deadline), Scalar::Bytes(row.field), row.value]).collect())
    }

    #[inline(always)]
    pub(super) fn len(&self) -> usize {
        if self.has_deadlines() { self.0.len() / 3 } else { self.0.len() / 2 }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub(super) fn has_deadlines(&self) -> bool {
        self.0.elements().is_at_int()
    }

    #[inline(always)]
    pub(super) fn find(&self, field: &[u8]) -> Result<Found, Absent> {
        let mut elements = self.0.elements();
        let mut len = 0;
        loop {
            let start = elements.offset();
            let Some(name) = next_name(&mut elements) else { return Err(Absent { len, end: start }) };
            let value = elements.offset();
            elements.pass();
            if is_same(name, field) {
                return Ok(Found { start, value, end: elements.offset() });
            }
            len += 1;
        }
    }

    #[inline]
    pub(super) fn get(&self, field: &[u8]) -> Option<Scalar<'_>> {
        self.find(field).ok().map(|found| self.value(found))
    }

    #[inline(always)]
    pub(super) fn value(&self, found: Found) -> Scalar<'_> {
        self.0.elements_from(found.value).next().expect("a row is written whole")
    }

    #[inline]
    pub(super) fn replace(&mut self, found: Found, value: Scalar<'_>) {
        self.0.splice(found.value..found.end, [value]);
    }

    /// Adds a persistent field.
    #[inline]
    pub(super) fn push(&mut self, absent: Absent, field: &[u8], value: Scalar<'_>) {
        let has_deadlines = absent.len > 0 && self.has_deadlines();
        self.0.insert(absent.end, [Scalar::Bytes(field), value]);
        if has_deadlines {
            self.0.insert(absent.end, [NO_DEADLINE]);
        }
    }

    /// Adds a field that must be absent.
    pub(super) fn push_row(&mut self, FieldRow { field, value, deadline }: FieldRow<'_>) {
        if deadline.is_none() && !self.has_deadlines() {
            return self.0.push([Scalar::Bytes(field), value]);
        }
        if !self.has_deadlines() {
            *self = PackedHash::with_deadlines(self.rows());
        }
        self.0.push([element_of(deadline), Scalar::Bytes(field), value]);
    }

    pub(super) fn remove(&mut self, field: &[u8]) -> bool {
        let Ok(found) = self.find(field) else { return false };
        self.0.remove(found.start..found.end);
        if self.has_deadlines() {
            self.drop_unused_deadlines();
        }
        true
    }

    pub(super) fn deadline(&self, field: &[u8]) -> Option<FieldDeadline> {
        let found = self.has_deadlines().then(|| self.find(field).ok())??;
        next_row(&mut self.0.elements_from(found.start))?.deadline
    }

    /// Returns false if the field is missing.
    pub(super) fn set_deadline(&mut self, field: &[u8], deadline: FieldDeadline) -> bool {
        if !self.has_deadlines() && self.find(field).is_ok() {
            *self = PackedHash::with_deadlines(self.rows());
        }
        self.find(field).map(|found| self.replace_deadline(found, Some(deadline))).is_ok()
    }

    /// Returns false if the field has no deadline.
    pub(super) fn remove_deadline(&mut self, field: &[u8]) -> bool {
        let Some(found) = self.has_deadlines().then(|| self.find(field).ok()).flatten() else { return false };
        let had_deadline = self.0.elements_from(found.start).next() != Some(NO_DEADLINE);
        if had_deadline {
            self.replace_deadline(found, None);
            self.drop_unused_deadlines();
        }
        had_deadline
    }

    /// The hash must have the form with deadlines.
    fn replace_deadline(&mut self, Found { start, .. }: Found, deadline: Option<FieldDeadline>) {
        let end = self.0.elements_from(start).after(1).offset();
        self.0.splice(start..end, [element_of(deadline)]);
    }

    pub(super) fn drop_unused_deadlines(&mut self) {
        if self.rows().all(|row| row.deadline.is_none()) {
            *self = self.without_deadlines();
        }
    }

    pub(super) fn without_deadlines(&self) -> PackedHash {
        PackedHash::of(self.pairs(None))
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = FieldRow<'_>> {
        let mut elements = self.0.elements();
        std::iter::from_fn(move || next_row(&mut elements))
    }

    /// The pairs, without those that have expired at `hidden_at`.
    #[inline]
    pub(super) fn pairs<'a>(&'a self, hidden_at: Option<&'a FieldTime>) -> PackedPairs<'a> {
        PackedPairs { elements: self.0.elements(), hidden_at }
    }
}

fn element_of(deadline: Option<FieldDeadline>) -> Scalar<'static> {
    deadline.map_or(NO_DEADLINE, |deadline| Scalar::Int(deadline.to_bits()))
}

/// Reads a row up to its value.
#[inline(always)]
fn next_name<'a>(elements: &mut Elements<'a>) -> Option<&'a [u8]> {
    loop {
        if let Scalar::Bytes(name) = elements.next()? {
            return Some(name);
        }
    }
}

#[inline(always)]
fn next_row<'a>(elements: &mut Elements<'a>) -> Option<FieldRow<'a>> {
    let mut deadline = None;
    loop {
        match elements.next()? {
            Scalar::Int(bits) => deadline = FieldDeadline::from_bits(bits),
            Scalar::Bytes(field) => return Some(FieldRow { field, value: elements.next()?, deadline }),
        }
    }
}

/// Pairs of a [`PackedHash`] in insertion order.
pub(super) struct PackedPairs<'a> {
    elements: Elements<'a>,
    hidden_at: Option<&'a FieldTime>,
}

impl<'a> Iterator for PackedPairs<'a> {
    type Item = (&'a [u8], Scalar<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let row = next_row(&mut self.elements)?;
            if !self.hidden_at.is_some_and(|now| now.is_after(row.deadline)) {
                return Some((row.field, row.value));
            }
        }
    }
}
