//! The deadlines of hash fields. A hash only stores them, and hides fields on request: the keyspace has the clock, and
//! decides when an expired field is deleted.

use ahash::AHashMap;

use super::packed::PackedHash;
use super::{Encoding, FieldRow, Hash, Stored};
use crate::data_types::value::byte_string::{CowBox, UnalignedBox};
use crate::data_types::value::scalar::Scalar;

/// The last millisecond of a field. All deadlines in server time sort before those in Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FieldDeadline(i64);

impl FieldDeadline {
    /// The greatest Unix time that Redis accepts for a field.
    pub(crate) const MAX_MS: i64 = Self::UNIX - 1;
    const UNIX: i64 = 1 << 46;

    /// A deadline in Unix time, which follows the wall clock, or else in server time.
    pub(crate) fn new(at_ms: i64, is_unix: bool) -> Self {
        // Files of Redis use 0 for a field without a deadline.
        Self(at_ms.clamp(1, Self::MAX_MS) | if is_unix { Self::UNIX } else { 0 })
    }

    pub(crate) fn is_unix(self) -> bool {
        self.0 & Self::UNIX != 0
    }

    /// The time on its own clock.
    pub(crate) fn at_ms(self) -> i64 {
        self.0 & !Self::UNIX
    }

    /// The server time, if wall time is ahead of it by `wall_offset_ms`.
    pub(crate) fn server_ms(self, wall_offset_ms: i64) -> i64 {
        if self.is_unix() { self.at_ms().saturating_sub(wall_offset_ms) } else { self.at_ms() }
    }

    /// The same moment in Unix time.
    pub(crate) fn to_unix(self, wall_offset_ms: i64) -> Self {
        if self.is_unix() { self } else { Self::new(self.at_ms().saturating_add(wall_offset_ms), true) }
    }

    /// A positive number with the same order.
    pub(super) fn to_bits(self) -> i64 {
        self.0
    }

    /// The inverse of [`FieldDeadline::to_bits`]; `None` for 0.
    pub(super) fn from_bits(bits: i64) -> Option<Self> {
        (bits != 0).then_some(Self(bits))
    }
}

/// One moment on both clocks.
#[derive(Clone, Copy)]
pub(crate) struct FieldTime {
    server_ms: i64,
    unix_ms: i64,
}

impl FieldTime {
    /// A server time, if wall time is ahead of it by `wall_offset_ms`.
    pub(crate) fn new(server_ms: i64, wall_offset_ms: i64) -> Self {
        Self { server_ms, unix_ms: server_ms.saturating_add(wall_offset_ms) }
    }

    /// The Unix time, or else the server time.
    pub(crate) fn on_clock(self, is_unix: bool) -> i64 {
        if is_unix { self.unix_ms } else { self.server_ms }
    }

    /// Whether a field with this deadline has expired.
    pub(super) fn is_after(self, deadline: Option<FieldDeadline>) -> bool {
        deadline.is_some_and(|deadline| deadline.at_ms() < self.on_clock(deadline.is_unix()))
    }
}

/// A hash without the fields that have expired at one moment.
#[derive(Clone)]
pub(super) struct Hiding {
    /// It hides nothing itself.
    pub(super) hash: Hash,
    pub(super) now: FieldTime,
}

impl Hiding {
    #[inline(never)]
    pub(super) fn len(&self) -> usize {
        self.hash.len() - self.hash.expired_len(self.now)
    }

    #[inline(never)]
    pub(super) fn get(&self, field: &[u8]) -> Option<Scalar<'_>> {
        self.hash.get(field).filter(|_| !self.hides(field))
    }

    fn hides(&self, field: &[u8]) -> bool {
        self.now.is_after(self.hash.deadline(field))
    }
}

impl Hash {
    /// Whether any field has a deadline, even a hidden one.
    #[inline]
    pub(crate) fn has_deadlines(&self) -> bool {
        match self.stored() {
            Stored::Packed(packed) => packed.has_deadlines(),
            Stored::Table(table) => table.has_deadlines(),
        }
    }

    /// The deadline of a field; `None` if the field has none or is missing.
    pub(crate) fn deadline(&self, field: &[u8]) -> Option<FieldDeadline> {
        let deadline = match self.stored() {
            Stored::Packed(packed) => packed.deadline(field),
            Stored::Table(table) => table.deadline(field),
        };
        deadline.filter(|deadline| self.shows(*deadline))
    }

    /// All fields with their values and deadlines, in the order of [`Hash::iter`].
    pub(crate) fn rows(&self) -> impl Iterator<Item = FieldRow<'_>> {
        let (packed, pairs) = match self.stored() {
            Stored::Packed(packed) => (Some(packed.rows()), None),
            Stored::Table(_) => (None, Some(self.iter())),
        };
        let is_shown = |row: &FieldRow<'_>| row.deadline.is_none_or(|deadline| self.shows(deadline));
        let row_of = |(field, value)| FieldRow { field, value, deadline: self.deadline(field) };
        packed.into_iter().flatten().filter(is_shown).chain(pairs.into_iter().flatten().map(row_of))
    }

    /// The fields that have a deadline, in no defined order.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (&[u8], FieldDeadline)> {
        let (packed, table) = match self.stored() {
            Stored::Packed(packed) => (packed.has_deadlines().then(|| packed_deadlines(packed)), None),
            Stored::Table(table) => (None, Some(table.deadlines())),
        };
        let all = packed.into_iter().flatten().chain(table.into_iter().flatten());
        all.filter(|(_, deadline)| self.shows(*deadline))
    }

    /// Sets the deadline of a field; returns false if the field is missing. O(log n) for a large hash.
    pub(crate) fn set_deadline(&mut self, field: &[u8], deadline: FieldDeadline) -> bool {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.set_deadline(field, deadline),
            Encoding::Table(table) => table.set_deadline(field, deadline),
            Encoding::Hiding(_) => self.stored_mut(field).set_deadline(field, deadline),
        }
    }

    /// [`Hash::set_deadline`] for many fields; returns false if one is missing. A packed hash is rewritten once.
    pub(crate) fn set_deadlines(&mut self, deadlines: &[(impl AsRef<[u8]>, FieldDeadline)]) -> bool {
        let deadlines = deadlines.iter().map(|(field, deadline)| (field.as_ref(), *deadline));
        let packed = match &mut self.0 {
            Encoding::Packed(packed) if deadlines.len() > 1 => packed,
            _ => return deadlines.filter(|(field, deadline)| !self.set_deadline(field, *deadline)).count() == 0,
        };

        // Snapshots and images have the order of the rows, so that usually no field is left for the map.
        let mut deadlines = deadlines.peekable();
        let mut take_next = |name: &[u8]| deadlines.next_if(|(field, _)| *field == name).map(|(_, deadline)| deadline);
        let mut rows: Vec<_> =
            packed.rows().map(|row| FieldRow { deadline: take_next(row.field).or(row.deadline), ..row }).collect();
        let mut unused: AHashMap<_, _> = deadlines.collect();
        if !unused.is_empty() {
            rows.iter_mut().for_each(|row| row.deadline = unused.remove(row.field).or(row.deadline));
        }

        *packed = PackedHash::with_deadlines(rows.into_iter());
        packed.drop_unused_deadlines();
        unused.is_empty()
    }

    /// Replaces each deadline by the result of `map`, which also gets the index of its field in [`Hash::rows`].
    pub(crate) fn map_deadlines(&mut self, map: impl Fn(usize, FieldDeadline) -> FieldDeadline) {
        if !self.has_deadlines() {
            return;
        }
        let rows = self.rows().enumerate();
        let rows = rows.map(|(index, row)| FieldRow { deadline: row.deadline.map(|it| map(index, it)), ..row });
        if matches!(self.0, Encoding::Packed(_)) {
            self.0 = Encoding::Packed(PackedHash::with_deadlines(rows));
        } else {
            let deadlines = Vec::from_iter(rows.filter_map(|row| Some((row.field.to_vec(), row.deadline?))));
            self.set_deadlines(&deadlines);
        }
    }

    /// Makes a field persistent; returns false if it had no deadline. O(log n) for a large hash.
    pub(crate) fn remove_deadline(&mut self, field: &[u8]) -> bool {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.remove_deadline(field),
            Encoding::Table(table) => table.remove_deadline(field),
            Encoding::Hiding(_) => self.stored_mut(field).remove_deadline(field),
        }
    }

    /// A copy in which all fields are persistent, even the hidden ones.
    pub(crate) fn without_deadlines(&self) -> Hash {
        Hash(match self.stored() {
            Stored::Packed(packed) => Encoding::Packed(packed.without_deadlines()),
            Stored::Table(table) => Encoding::Table(CowBox::new(table.without_deadlines())),
        })
    }

    /// The earliest deadline on one of the two clocks, even of a hidden field. O(log n) for a large hash.
    pub(crate) fn first_deadline(&self, is_unix: bool) -> Option<FieldDeadline> {
        match self.stored() {
            Stored::Packed(packed) if !packed.has_deadlines() => None,
            Stored::Packed(packed) => {
                packed_deadlines(packed).map(|(_, deadline)| deadline).filter(|it| it.is_unix() == is_unix).min()
            }
            Stored::Table(table) => table.first_deadline(is_unix),
        }
    }

    /// The number of fields that have expired, with the hidden ones. O(log n) for a large hash.
    pub(crate) fn expired_len(&self, now: FieldTime) -> usize {
        match self.stored() {
            Stored::Packed(packed) => packed.rows().filter(|row| now.is_after(row.deadline)).count(),
            Stored::Table(table) => table.expired_len(now),
        }
    }

    /// Up to `count_max` of the fields that [`Hash::expired_len`] counts.
    pub(crate) fn expired_fields(&self, now: FieldTime, count_max: usize) -> Vec<Vec<u8>> {
        match self.stored() {
            Stored::Packed(packed) => {
                let expired = packed.rows().filter(|row| now.is_after(row.deadline));
                expired.take(count_max).map(|row| row.field.to_vec()).collect()
            }
            Stored::Table(table) => table.expired_fields(now).take(count_max).map(<[u8]>::to_vec).collect(),
        }
    }

    /// Removes the fields that [`Hash::expired_len`] counts. A packed hash is rewritten once.
    pub(crate) fn remove_expired(&mut self, now: FieldTime) {
        match &mut self.0 {
            Encoding::Packed(packed) if packed.rows().any(|row| now.is_after(row.deadline)) => {
                *packed = PackedHash::with_deadlines(packed.rows().filter(|row| !now.is_after(row.deadline)));
                packed.drop_unused_deadlines();
            }
            Encoding::Packed(_) => {}
            Encoding::Table(_) | Encoding::Hiding(_) => {
                for field in self.expired_fields(now, usize::MAX) {
                    self.remove(&field);
                }
            }
        }
    }

    /// Hides the fields that have expired at `now` from all reads, until [`Hash::reveal`]. O(1).
    ///
    /// Invariant: no write names a hidden field. The caller must delete such a field first, because a follower hides
    /// nothing, and would apply the write to the old value.
    pub(crate) fn hide_expired(&mut self, now: FieldTime) {
        self.reveal();
        let hash = std::mem::take(self);
        self.0 = Encoding::Hiding(UnalignedBox::new(Hiding { hash, now }));
    }

    /// Ends [`Hash::hide_expired`].
    pub(crate) fn reveal(&mut self) {
        if let Encoding::Hiding(hiding) = &mut self.0 {
            *self = std::mem::take(&mut hiding.hash);
        }
    }

    /// Whether [`Hash::hide_expired`] hides this field.
    pub(crate) fn hides(&self, field: &[u8]) -> bool {
        matches!(&self.0, Encoding::Hiding(hiding) if hiding.hides(field))
    }

    /// The hash as the journal knows it.
    pub(crate) fn with_hidden_fields(&self) -> &Hash {
        if let Encoding::Hiding(hiding) = &self.0 { &hiding.hash } else { self }
    }

    /// The hash that hides nothing, for a write to `field`.
    #[inline(always)]
    pub(super) fn stored_mut(&mut self, field: &[u8]) -> &mut Hash {
        match self {
            Hash(Encoding::Hiding(hiding)) => {
                debug_assert!(!hiding.hides(field), "no write names a hidden field");
                &mut hiding.hash
            }
            plain => plain,
        }
    }

    fn shows(&self, deadline: FieldDeadline) -> bool {
        !self.parts().1.is_some_and(|now| now.is_after(Some(deadline)))
    }
}

fn packed_deadlines(packed: &PackedHash) -> impl Iterator<Item = (&[u8], FieldDeadline)> {
    packed.rows().filter_map(|row| Some((row.field, row.deadline?)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::data_types::value::EncodingLimits;

    const OFFSET_MS: i64 = 7;

    /// The count and the deadline of each field.
    type Twin = BTreeMap<Vec<u8>, (i64, Option<FieldDeadline>)>;

    /// Compares each kind of read.
    fn assert_reads(hash: &Hash, twin: &Twin) {
        let entry = |field: &[u8], value: Scalar<'_>| {
            (field.to_vec(), (value.as_int().expect("a count"), hash.deadline(field)))
        };
        assert_eq!((hash.len(), hash.iter().count(), hash.is_empty()), (twin.len(), twin.len(), twin.is_empty()));
        assert_eq!(&hash.iter().map(|(field, value)| entry(field, value)).collect::<Twin>(), twin);
        assert!(hash.iter().eq((0..).map_while(|index| hash.nth(index))));
        assert!(hash.iter().eq((0..hash.len()).map(hash.by_index())));
        let rows = hash.iter().map(|(field, value)| (field, value, hash.deadline(field)));
        assert!(rows.eq(hash.rows().map(|row| (row.field, row.value, row.deadline))));
        assert!((0..=u8::MAX).all(|field| hash.contains(&[field]) == twin.contains_key(&[field][..])));

        let mut scanned = Twin::new();
        hash.scan(0, usize::MAX, |field, value| scanned.extend([entry(field, value)]));
        assert_eq!(&scanned, twin);

        let deadlines = twin.iter().filter_map(|(field, (_, deadline))| Some((&field[..], (*deadline)?)));
        assert_eq!(hash.deadlines().collect::<BTreeMap<_, _>>(), deadlines.collect());
    }

    /// Runs one write on both and compares the results.
    fn write(hash: &mut Hash, twin: &mut Twin, step: u8, field: Vec<u8>, deadline: FieldDeadline, entries: usize) {
        let limits = EncodingLimits { hash_max_listpack_entries: entries, ..Default::default() };
        match step {
            0 => assert_eq!(hash.insert(&field, b"1", &limits), twin.insert(field, (1, None)).is_none()),
            1 => assert_eq!(hash.remove(&field), twin.remove(&field).is_some()),
            2 => {
                let sum = hash.increment(&field, 100, &limits);
                let (count, _) = twin.entry(field).or_default();
                *count += 100;
                assert_eq!(sum, Ok(*count));
            }
            3 => {
                let old = twin.get_mut(&field).and_then(|(_, deadline)| deadline.take());
                assert_eq!(hash.remove_deadline(&field), old.is_some());
            }
            _ => {
                let found = twin.get_mut(&field).map(|(_, old)| *old = Some(deadline));
                assert_eq!(hash.set_deadline(&field, deadline), found.is_some());
            }
        }
    }

    proptest! {
        #[test]
        fn deadlines_behave_like_a_map_while_fields_are_hidden_and_snapshots_run(
            steps in prop::collection::vec((0u8..8, any::<u8>(), 1i64..40, any::<bool>()), 0..60),
            (initial, entries) in prop_oneof![(0u8..8, 4usize..16), (60u8..140, Just(8))],
        ) {
            let (mut hash, mut twin, mut snapshots) = (Hash::new(), Twin::new(), Vec::new());
            let filling = (0..initial).flat_map(|field| [0, 3 + field % 3].map(|step| (step, field, 20, false)));
            for (step, field, at_ms, is_unix) in filling {
                write(&mut hash, &mut twin, step, vec![field], FieldDeadline::new(at_ms, is_unix), entries);
            }

            for (step, field, at_ms, is_unix) in steps {
                let (field, now) = (vec![field % (initial + 8)], FieldTime::new(at_ms, OFFSET_MS));
                let is_expired = |at: Option<FieldDeadline>| at.is_some_and(|it| it.server_ms(OFFSET_MS) < at_ms);
                if !is_expired(hash.deadline(&field)) {
                    hash.hide_expired(now);
                }
                match step {
                    7 => snapshots.push((hash.share(), twin.clone())),
                    _ => write(&mut hash, &mut twin, step, field, FieldDeadline::new(at_ms * 7 % 40, is_unix), entries),
                }

                let (expired, visible): (Twin, Twin) = twin.clone().into_iter().partition(|(_, it)| is_expired(it.1));
                hash.hide_expired(now);
                assert_reads(&hash, &visible);
                let mut expired_fields = hash.expired_fields(now, usize::MAX);
                expired_fields.sort();
                prop_assert!(expired_fields.iter().eq(expired.keys()) && hash.expired_len(now) == expired.len());

                hash.reveal();
                assert_reads(&hash, &twin);
                let mut pruned = hash.clone();
                pruned.remove_expired(now);
                assert_reads(&pruned, &visible);
                prop_assert_eq!(pruned.has_deadlines(), visible.values().any(|(_, deadline)| deadline.is_some()));
                let deadlines = || twin.values().filter_map(|(_, deadline)| *deadline);
                prop_assert_eq!(hash.has_deadlines(), deadlines().next().is_some());
                prop_assert_eq!(hash.first_deadline(is_unix), deadlines().filter(|it| it.is_unix() == is_unix).min());
            }

            snapshots.iter().for_each(|(snapshot, twin)| assert_reads(snapshot, twin));
            twin.values_mut().for_each(|(_, deadline)| *deadline = None);
            assert_reads(&hash.without_deadlines(), &twin);
        }
    }
}
