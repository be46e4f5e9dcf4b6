//! The list type. It has no TTL, blocking or replies.

mod pages;

use std::fmt;
use std::ops::Range;

use super::byte_string::CowBox;
use super::packed::{Packed, Rows};
use super::scalar::Scalar;
use super::string::StringValue;
use pages::ListPages;

/// The most elements of a packed list, because most operations walk over all of them. Tests convert early.
const PACKED_LEN_MAX: usize = if cfg!(test) { 16 } else { 128 };
/// The most bytes of a packed list, because a change at its head moves all of them.
const PACKED_BYTES_MAX: usize = 8 << 10;

/// A sequence of strings. A short list is packed into one heap block. In a long one, access to both ends is O(1), and
/// by index O(log n).
#[derive(Clone)]
pub(crate) struct List(Encoding);

#[derive(Clone)]
enum Encoding {
    Packed(Packed),
    Pages(CowBox<ListPages>),
}

#[derive(Clone, Copy)]
enum End {
    Front,
    Back,
}

impl End {
    /// The indexes of the `count` things nearest to this end, of `len` in all.
    fn nearest(self, count: usize, len: usize) -> Range<usize> {
        match self {
            End::Front => 0..count.min(len),
            End::Back => len.saturating_sub(count)..len,
        }
    }
}

impl List {
    /// The memory that an element can take besides its text: its allocation, and its place in a half empty list.
    pub(crate) const ELEMENT_BYTES: usize = 32;

    /// An empty list.
    pub(crate) fn new() -> List {
        List(Encoding::Packed(Packed::new()))
    }

    /// The number of elements.
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.len(),
            Encoding::Pages(pages) => pages.len(),
        }
    }

    /// Whether the list is empty.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.0 {
            Encoding::Packed(packed) => packed.is_empty(),
            Encoding::Pages(pages) => pages.len() == 0,
        }
    }

    /// Adds at the head.
    pub(crate) fn push_front(&mut self, element: &[u8]) {
        self.insert(0, element);
    }

    /// Adds at the tail.
    pub(crate) fn push_back(&mut self, element: &[u8]) {
        self.insert(self.len(), element);
    }

    /// Removes and returns the first element.
    pub(crate) fn pop_front(&mut self) -> Option<StringValue> {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.take(0),
            Encoding::Pages(pages) => pages.pop(End::Front),
        }
    }

    /// Removes and returns the last element.
    pub(crate) fn pop_back(&mut self) -> Option<StringValue> {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.take(packed.len().checked_sub(1)?),
            Encoding::Pages(pages) => pages.pop(End::Back),
        }
    }

    /// The element at `index` from the head.
    pub(crate) fn get(&self, index: usize) -> Option<Scalar<'_>> {
        match &self.0 {
            Encoding::Packed(packed) => packed.elements().nth(index),
            Encoding::Pages(pages) => pages.get(index).map(StringValue::scalar),
        }
    }

    /// Replaces the element at `index`; returns false if it does not exist.
    pub(crate) fn set(&mut self, index: usize, element: &[u8]) -> bool {
        let len = self.len();
        if index >= len {
            return false;
        }
        match self.with_room(len, element) {
            Encoding::Packed(packed) => packed.splice(packed.offsets_of(index..index + 1), [Scalar::of(element)]),
            Encoding::Pages(pages) => pages.set(index, StringValue::new(element)),
        }
        true
    }

    /// Inserts `element` at `index`. O(len). Panics if `index > len`.
    pub(crate) fn insert(&mut self, index: usize, element: &[u8]) {
        let len = self.len();
        assert!(index <= len, "an element is inserted next to another one");
        match self.with_room(len + 1, element) {
            Encoding::Packed(packed) if index == len => packed.push([Scalar::of(element)]),
            Encoding::Packed(packed) => packed.splice(packed.offsets_of(index..index), [Scalar::of(element)]),
            Encoding::Pages(pages) if index == len => pages.push(End::Back, StringValue::new(element)),
            Encoding::Pages(pages) if index == 0 => pages.push(End::Front, StringValue::new(element)),
            Encoding::Pages(pages) => pages.insert(index, StringValue::new(element)),
        }
    }

    /// Inserts before the first element that equals `pivot`; returns false if there is none.
    pub(crate) fn insert_before(&mut self, pivot: &[u8], element: &[u8]) -> bool {
        self.position(pivot).inspect(|&index| self.insert(index, element)).is_some()
    }

    /// Inserts after the first element that equals `pivot`; returns false if there is none.
    pub(crate) fn insert_after(&mut self, pivot: &[u8], element: &[u8]) -> bool {
        self.position(pivot).inspect(|&index| self.insert(index + 1, element)).is_some()
    }

    /// The index of the first element that equals `element`.
    pub(crate) fn position(&self, element: &[u8]) -> Option<usize> {
        let target = Scalar::of(element);
        self.iter().position(|stored| stored == target)
    }

    /// Removes the first `count` elements that equal `element`, and returns how many there were. A long list stops
    /// searching after the last of them.
    pub(crate) fn remove_from_front(&mut self, element: &[u8], count: usize) -> usize {
        self.remove_equal(End::Front, Scalar::of(element), count)
    }

    /// Like [`List::remove_from_front`], but searches from the tail.
    pub(crate) fn remove_from_back(&mut self, element: &[u8], count: usize) -> usize {
        self.remove_equal(End::Back, Scalar::of(element), count)
    }

    fn remove_equal(&mut self, end: End, target: Scalar<'_>, count: usize) -> usize {
        let packed = match &mut self.0 {
            Encoding::Packed(packed) => packed,
            Encoding::Pages(pages) => return pages.remove_equal(end, target, count),
        };
        let matches = packed.elements().enumerate().filter(|(_, stored)| *stored == target);
        let matches: Vec<usize> = matches.map(|(index, _)| index).collect();
        let doomed = &matches[end.nearest(count, matches.len())];

        // From the tail, so that the other indexes stay valid.
        for &index in doomed.iter().rev() {
            packed.remove_at(index..index + 1);
        }
        doomed.len()
    }

    /// Removes all elements whose index is not in `kept`, which may extend beyond the end.
    pub(crate) fn trim(&mut self, kept: Range<usize>) {
        match &mut self.0 {
            Encoding::Packed(packed) => {
                packed.remove_at(kept.end..usize::MAX);
                packed.remove_at(0..kept.start);
            }
            Encoding::Pages(pages) => {
                let excess = pages.len().saturating_sub(kept.end);
                pages.discard(End::Back, excess);
                pages.discard(End::Front, kept.start);
            }
        }
    }

    /// All elements, from either end.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Scalar<'_>> + ExactSizeIterator {
        self.range(0..usize::MAX)
    }

    /// The elements with the indexes in `range`, which may extend beyond the end. O(log n) for the first.
    pub(crate) fn range(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = Scalar<'_>> + ExactSizeIterator {
        let end = range.end.min(self.len());
        let range = range.start.min(end)..end;
        match &self.0 {
            Encoding::Packed(packed) => Iter::Packed(packed.elements().after(range.start).rows(range.len())),
            Encoding::Pages(pages) => Iter::Pages { len: range.len(), elements: pages.range(range) },
        }
    }

    /// The reply of OBJECT ENCODING in Redis 7.0: always `quicklist`.
    pub(crate) fn encoding(&self) -> &'static str {
        "quicklist"
    }

    /// Heap bytes.
    pub(crate) fn memory_usage(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.memory_usage(),
            Encoding::Pages(pages) => size_of::<ListPages>() + pages.memory_usage(),
        }
    }

    pub(super) fn data_bytes(&self) -> usize {
        match &self.0 {
            Encoding::Packed(packed) => packed.data_bytes(),
            Encoding::Pages(pages) => pages.data_bytes(),
        }
    }

    /// The encoding in which the list can have `len` elements, one of which is `new`. Converts to pages if necessary.
    #[inline]
    fn with_room(&mut self, len: usize, new: &[u8]) -> &mut Encoding {
        if let Encoding::Packed(packed) = &self.0
            && (len > PACKED_LEN_MAX || packed.memory_usage() + new.len() > PACKED_BYTES_MAX)
        {
            let mut pages = ListPages::default();
            packed.elements().for_each(|element| pages.push(End::Back, StringValue::from(element)));
            self.0 = Encoding::Pages(CowBox::new(pages));
        }
        &mut self.0
    }

    pub(super) fn share(&mut self) -> List {
        match &mut self.0 {
            Encoding::Pages(pages) if !pages.is_short() => List(Encoding::Pages(CowBox::new(pages.share()))),
            _ => self.clone(),
        }
    }

    pub(super) fn unshare(&mut self) {
        match &mut self.0 {
            Encoding::Packed(packed) => packed.unshare(),
            Encoding::Pages(pages) => pages.unshare(),
        }
    }
}

enum Iter<'a, I> {
    Packed(Rows<'a, 1>),
    Pages { elements: I, len: usize },
}

impl<'a, I: Iterator<Item = &'a StringValue>> Iterator for Iter<'a, I> {
    type Item = Scalar<'a>;

    #[inline]
    fn next(&mut self) -> Option<Scalar<'a>> {
        match self {
            Iter::Packed(rows) => rows.next()?.next(),
            Iter::Pages { elements, len } => elements.next().inspect(|_| *len -= 1).map(StringValue::scalar),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Iter::Packed(rows) => rows.size_hint(),
            Iter::Pages { len, .. } => (*len, Some(*len)),
        }
    }
}

impl<'a, I: DoubleEndedIterator<Item = &'a StringValue>> DoubleEndedIterator for Iter<'a, I> {
    fn next_back(&mut self) -> Option<Scalar<'a>> {
        match self {
            Iter::Packed(rows) => rows.next_back()?.next(),
            Iter::Pages { elements, len } => elements.next_back().inspect(|_| *len -= 1).map(StringValue::scalar),
        }
    }
}

impl<'a, I: Iterator<Item = &'a StringValue>> ExactSizeIterator for Iter<'a, I> {}

impl Default for List {
    fn default() -> List {
        List::new()
    }
}

impl PartialEq for List {
    fn eq(&self, other: &List) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
