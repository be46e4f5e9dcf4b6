//! The set type. It has no TTL, replies or set algebra, which needs several keys.

use std::fmt;
use std::ops::Range;

use rand::RngExt;

use super::EncodingLimits;
use super::byte_string::{ByteString, CowBox, UnalignedBox};
use super::packed::{Names, Packed, is_same};
use super::scalar::{IntBuffer, Scalar};
use super::string::StringValue;
use super::table::{self, Table};
use crate::base::number::parse_int;

/// The most members of a packed set, and the most bytes of each. These are the defaults of Redis 7.2, while Redis 7.0
/// has no such encoding. Tests convert early.
const PACKED_LEN_MAX: usize = if cfg!(test) { 16 } else { 128 };
const PACKED_MEMBER_BYTES_MAX: usize = 64;

/// A set of strings: a sorted array while it contains only integers and few of them. Another small set is packed into
/// one heap block, and searched linearly; a large one is a hash table.
///
/// Equality is by content.
#[derive(Clone)]
pub(crate) struct Set(Encoding);

#[derive(Clone)]
enum Encoding {
    /// Ascending.
    Ints(UnalignedBox<Vec<i64>>),
    /// In insertion order. All members are stored as bytes.
    Packed(Packed),
    Table(CowBox<Table<()>>),
}

impl Set {
    /// An empty set with encoding `intset`.
    pub(crate) fn new() -> Set {
        Set(Encoding::Ints(UnalignedBox::new(Vec::new())))
    }

    /// The number of members.
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Encoding::Ints(ints) => ints.len(),
            Encoding::Packed(packed) => packed.len(),
            Encoding::Table(table) => table.len(),
        }
    }

    /// Whether the set is empty.
    pub(crate) fn is_empty(&self) -> bool {
        if let Encoding::Packed(packed) = &self.0 { packed.is_empty() } else { self.len() == 0 }
    }

    /// Whether the set contains `member`. O(1) for a large set.
    pub(crate) fn contains(&self, member: &[u8]) -> bool {
        match &self.0 {
            Encoding::Ints(ints) => parse_int(member).is_some_and(|int| ints.binary_search(&int).is_ok()),
            Encoding::Packed(packed) => find(packed, member).is_ok(),
            Encoding::Table(table) => table.contains_key(member),
        }
    }

    /// Adds a member; returns true if it is new. A member that is not an integer, or too many integers, change the
    /// encoding permanently.
    pub(crate) fn insert(&mut self, member: &[u8], limits: &EncodingLimits) -> bool {
        if let Encoding::Ints(ints) = &mut self.0
            && let Some(int) = parse_int(member)
        {
            // A snapshot adds the members in ascending order.
            let is_greatest = ints.last().is_none_or(|last| *last < int);
            let Err(index) = (if is_greatest { Err(ints.len()) } else { ints.binary_search(&int) }) else {
                return false;
            };
            ints.insert(index, int);
            if ints.len() > limits.set_max_intset_entries {
                self.leave_intset();
            }
            return true;
        }

        self.leave_intset();
        if let Encoding::Packed(packed) = &mut self.0 {
            let Err((len, end)) = find(packed, member) else { return false };
            if len < PACKED_LEN_MAX && member.len() <= PACKED_MEMBER_BYTES_MAX {
                packed.insert(end, [Scalar::Bytes(member)]);
                return true;
            }
        }

        let table = self.make_table();
        let is_new = !table.contains_key(member);
        if is_new {
            table.push(ByteString::from(member), ());
        }
        is_new
    }

    /// Begins to add many members.
    pub(crate) fn filler<'a>(&'a mut self, limits: &'a EncodingLimits) -> SetFiller<'a> {
        SetFiller { set: self, limits, names: Names::default() }
    }

    /// Removes a member; returns true if the set contained it.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Encoding::Ints(ints) => {
                let index = parse_int(member).and_then(|int| ints.binary_search(&int).ok());
                index.map(|index| ints.remove(index)).is_some()
            }
            Encoding::Packed(packed) => find(packed, member).map(|offsets| packed.remove(offsets)).is_ok(),
            Encoding::Table(table) => table.index_of(member).map(|index| table.swap_remove(index)).is_some(),
        }
    }

    /// All members: in ascending order with encoding `intset`, else in no defined order.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Scalar<'_>> {
        let len = self.len();
        let mut packed = if let Encoding::Packed(packed) = &self.0 { Some(packed.elements()) } else { None };
        (0..len).map(move |index| {
            let member = packed.as_mut().map_or_else(|| self.nth(index), Iterator::next);
            member.expect("index is below len")
        })
    }

    /// The member at `index` in the order of [`Set::iter`]. O(1) for a large set.
    pub(crate) fn nth(&self, index: usize) -> Option<Scalar<'_>> {
        match &self.0 {
            Encoding::Ints(ints) => ints.get(index).copied().map(Scalar::Int),
            Encoding::Packed(packed) => packed.elements().nth(index),
            Encoding::Table(table) => table.entry_at(index).map(|(member, ())| Scalar::Bytes(member.as_slice())),
        }
    }

    /// [`Set::nth`] for many calls, each in O(1) also for a packed set. The index must exist.
    pub(crate) fn by_index<'a>(&'a self) -> impl Fn(usize) -> Scalar<'a> {
        let listed = matches!(self.0, Encoding::Packed(_)).then(|| Vec::from_iter(self.iter()));
        move |index| listed.as_ref().map_or_else(|| self.nth(index).expect("the index exists"), |all| all[index])
    }

    /// A random member, each equally likely; `None` if the set is empty. O(1) for a large set.
    pub(crate) fn random(&self, rng: &mut impl RngExt) -> Option<Scalar<'_>> {
        match self.len() {
            0 => None,
            len => self.nth(rng.random_range(0..len)),
        }
    }

    /// Removes and returns a random member, each equally likely.
    pub(crate) fn pop_random(&mut self, rng: &mut impl RngExt) -> Option<StringValue> {
        if self.is_empty() {
            return None;
        }
        let index = rng.random_range(0..self.len());
        match &mut self.0 {
            Encoding::Ints(ints) => Some(StringValue::from(ints.remove(index))),
            Encoding::Packed(packed) => packed.take(index),
            Encoding::Table(table) => Some(StringValue::from_byte_string(table.swap_remove(index).0)),
        }
    }

    /// Visits about `count` members from `cursor` on and returns the next cursor; 0 begins and ends a scan. A member
    /// that exists during the whole scan is visited at least once. In a small set, one call visits all members, as in
    /// Redis 7.2.
    pub(crate) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(Scalar<'_>)) -> u64 {
        match &self.0 {
            Encoding::Ints(_) | Encoding::Packed(_) => {
                self.iter().for_each(visit);
                0
            }
            Encoding::Table(table) => table::scan_down(cursor, count, table.len(), |index| {
                let (member, ()) = table.entry_at(index).expect("scan stays below len");
                visit(Scalar::Bytes(member.as_slice()));
            }),
        }
    }

    /// Returns to encoding `intset` if the members allow it. SPOP of Redis 7.0 does this when at most a fifth of its
    /// count remains.
    pub(crate) fn compact(&mut self, limits: &EncodingLimits) {
        let may_fit = !matches!(self.0, Encoding::Ints(_)) && self.len() <= limits.set_max_intset_entries;
        let ints = may_fit.then(|| self.iter().map(Scalar::as_int).collect::<Option<Vec<_>>>());
        if let Some(mut ints) = ints.flatten() {
            ints.sort_unstable();
            self.0 = Encoding::Ints(UnalignedBox::new(ints));
        }
    }

    /// The reply of OBJECT ENCODING in Redis 7.0: `intset` or `hashtable`.
    pub(crate) fn encoding(&self) -> &'static str {
        match &self.0 {
            Encoding::Ints(_) => "intset",
            Encoding::Packed(_) | Encoding::Table(_) => "hashtable",
        }
    }

    /// Heap bytes.
    pub(crate) fn memory_usage(&self) -> usize {
        match &self.0 {
            Encoding::Ints(ints) => size_of::<Vec<i64>>() + ints.capacity() * size_of::<i64>(),
            Encoding::Packed(packed) => packed.memory_usage(),
            Encoding::Table(table) => size_of::<Table<()>>() + table.memory_usage(),
        }
    }

    pub(super) fn data_bytes(&self) -> usize {
        match &self.0 {
            Encoding::Ints(ints) => ints.len() * size_of::<i64>(),
            Encoding::Packed(packed) => packed.data_bytes(),
            Encoding::Table(table) => table.data_bytes(),
        }
    }

    /// Stores the members of an `intset` as text, which changes the encoding to `hashtable`.
    fn leave_intset(&mut self) {
        let Encoding::Ints(ints) = &self.0 else { return };
        if ints.len() > PACKED_LEN_MAX {
            self.make_table();
        } else {
            let texts: Vec<_> = ints.iter().map(i64::to_string).collect();
            self.0 = Encoding::Packed(texts.iter().map(|text| Scalar::Bytes(text.as_bytes())).collect());
        }
    }

    /// Converts to a table if necessary, and returns it.
    fn make_table(&mut self) -> &mut Table<()> {
        if !matches!(self.0, Encoding::Table(_)) {
            let entry = |member: Scalar<'_>| (ByteString::from(member.bytes(&mut IntBuffer::new())), ());
            let table = self.iter().map(entry).collect();
            self.0 = Encoding::Table(CowBox::new(table));
        }
        match &mut self.0 {
            Encoding::Table(table) => table,
            Encoding::Ints(_) | Encoding::Packed(_) => unreachable!("converted above"),
        }
    }

    pub(super) fn share(&mut self) -> Set {
        match &mut self.0 {
            Encoding::Table(table) if !table.is_short() => Set(Encoding::Table(CowBox::new(table.share()))),
            _ => self.clone(),
        }
    }

    pub(super) fn unshare(&mut self) {
        match &mut self.0 {
            Encoding::Ints(_) => {}
            Encoding::Packed(packed) => packed.unshare(),
            Encoding::Table(table) => table.unshare(),
        }
    }
}

/// Adds many members to a set in O(1) for each new one, also while the set is packed.
pub(crate) struct SetFiller<'a> {
    set: &'a mut Set,
    limits: &'a EncodingLimits,
    names: Names,
}

impl SetFiller<'_> {
    /// Has the effect and the result of [`Set::insert`].
    #[inline]
    pub(crate) fn insert(&mut self, member: &[u8]) -> bool {
        if let Encoding::Packed(packed) = &mut self.set.0
            && self.names.is_new(member, || packed.elements().map(text_of))
            && packed.len() < PACKED_LEN_MAX
            && member.len() <= PACKED_MEMBER_BYTES_MAX
        {
            packed.push([Scalar::Bytes(member)]);
            return true;
        }
        self.set.insert(member, self.limits)
    }

    /// [`SetFiller::insert`] for the text of an integer. Stored sets have them in ascending order.
    #[inline]
    pub(crate) fn insert_int(&mut self, int: i64) -> bool {
        if let Encoding::Ints(ints) = &mut self.set.0
            && ints.len() < self.limits.set_max_intset_entries
            && ints.last().is_none_or(|last| *last < int)
        {
            ints.push(int);
            return true;
        }
        self.insert(IntBuffer::new().format(int))
    }
}

fn text_of(member: Scalar<'_>) -> &[u8] {
    let Scalar::Bytes(text) = member else { unreachable!("a packed member is stored as bytes") };
    text
}

/// The offsets of a member. If it is missing, the error is the number of members, and the offset after them.
fn find(packed: &Packed, member: &[u8]) -> Result<Range<usize>, (usize, usize)> {
    let mut elements = packed.elements();
    let mut len = 0;
    loop {
        let start = elements.offset();
        match elements.next() {
            None => return Err((len, start)),
            Some(Scalar::Bytes(stored)) if is_same(stored, member) => return Ok(start..elements.offset()),
            Some(_) => len += 1,
        }
    }
}

impl Default for Set {
    fn default() -> Set {
        Set::new()
    }
}

impl PartialEq for Set {
    fn eq(&self, other: &Set) -> bool {
        let mut buffer = itoa::Buffer::new();
        self.len() == other.len()
            && self.iter().all(|member| match member {
                Scalar::Int(int) => other.contains(buffer.format(int).as_bytes()),
                Scalar::Bytes(bytes) => other.contains(bytes),
            })
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
