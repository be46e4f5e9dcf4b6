//! [`Packed`]: the elements of a small list, hash, set or sorted set, one after another in one heap block. It is
//! searched linearly, and knows no limits: each type decides when it needs a larger structure.
//!
//! The first byte of an element says what follows:
//!
//! | first byte | element |
//! |---|---|
//! | 0..=127 | this integer |
//! | 128..=245 | a string of 0..=117 bytes |
//! | 246..=253 | an integer of 1..=8 bytes, little-endian |
//! | 254 | a longer string, after an integer element with its length |
//! | 255 | none: the rest of the block is unused |
//!
//! There is no header, so a lock, `{38-byte owner -> 1}`, takes 40 bytes, which is a block size. In return, a small
//! block is walked to count its elements or to find their end. A [`Large`] one notes both.

mod names;

use std::ops::Range;
use std::sync::Arc;

use super::byte_string::{ARC_COUNTER_BYTES, Block, UnalignedBox};
use super::scalar::Scalar;
use super::string::StringValue;
pub(super) use names::Names;

const STRING: u8 = 128;
const INT: u8 = 246;
const LONG_STRING: u8 = 254;
const END: u8 = 255;

/// A sequence of elements. Each keeps the form in which it was stored: bytes never become an integer.
#[derive(Clone)]
pub(super) enum Packed {
    Block(Block),
    Large(UnalignedBox<Large>),
}

/// A block of more than [`Block::MAX_LEN`] bytes.
#[derive(Clone)]
pub(super) struct Large {
    /// Clones share them, so a snapshot copies none.
    bytes: Arc<[u8]>,
    /// The number of elements.
    len: usize,
    /// The offset after the last element.
    end: usize,
}

impl Packed {
    pub(super) const fn new() -> Packed {
        Packed::Block(Block::Empty)
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Packed::Block(Block::Empty))
    }

    /// The number of elements.
    #[inline]
    pub(super) fn len(&self) -> usize {
        match self {
            Packed::Block(_) => self.elements().count(),
            Packed::Large(large) => large.len,
        }
    }

    /// All elements, from the first.
    #[inline]
    pub(super) fn elements(&self) -> Elements<'_> {
        self.elements_from(0)
    }

    /// The elements from an [offset](Elements::offset) on.
    #[inline]
    pub(super) fn elements_from(&self, offset: usize) -> Elements<'_> {
        Elements { bytes: self.bytes(), offset }
    }

    /// The offsets of the elements at `indexes`, which may extend beyond the end.
    pub(super) fn offsets_of(&self, indexes: Range<usize>) -> Range<usize> {
        match self {
            Packed::Large(large) if indexes.start >= large.len => large.end..large.end,
            _ => {
                let from = self.elements().after(indexes.start);
                from.offset()..from.after(indexes.len()).offset()
            }
        }
    }

    /// Heap bytes.
    pub(super) fn memory_usage(&self) -> usize {
        match self {
            Packed::Block(block) => block.as_slice().len(),
            Packed::Large(large) => size_of::<Large>() + ARC_COUNTER_BYTES + large.bytes.len(),
        }
    }

    /// The bytes of the elements, which is the offset after the last one.
    pub(super) fn data_bytes(&self) -> usize {
        self.end_after(0)
    }

    /// Copies the bytes if a clone may share them.
    pub(super) fn unshare(&mut self) {
        if let Packed::Large(large) = self {
            large.bytes = Arc::from(&large.bytes[..]);
        }
    }

    /// Replaces the elements between two [offsets](Elements::offset) by `elements`. Allocates a larger block if they
    /// do not fit, and a smaller one if half of it is enough.
    #[inline]
    pub(super) fn splice<const N: usize>(&mut self, old: Range<usize>, elements: [Scalar<'_>; N]) {
        let size = elements.iter().map(|element| size_of_element(*element)).sum();
        let mut gap = self.resize(old, size, N);
        for element in elements {
            gap = write_element(gap, element);
        }
    }

    /// Adds elements at `offset`.
    #[inline]
    pub(super) fn insert<const N: usize>(&mut self, offset: usize, elements: [Scalar<'_>; N]) {
        self.splice(offset..offset, elements);
    }

    /// Adds elements at the end.
    #[inline]
    pub(super) fn push<const N: usize>(&mut self, elements: [Scalar<'_>; N]) {
        let size: usize = elements.iter().map(|element| size_of_element(*element)).sum();
        match self {
            Packed::Large(large) if large.end + size <= large.bytes.len() => {
                let start = large.end;
                (large.len, large.end) = (large.len + N, start + size);
                elements.into_iter().fold(&mut Arc::make_mut(&mut large.bytes)[start..], write_element);
            }
            _ => self.insert(self.data_bytes(), elements),
        }
    }

    /// Removes the elements between two offsets.
    #[inline]
    pub(super) fn remove(&mut self, offsets: Range<usize>) {
        if !offsets.is_empty() {
            self.move_tail(offsets, 0, 0);
        }
    }

    /// Removes the elements at `indexes`, which may extend beyond the end.
    pub(super) fn remove_at(&mut self, indexes: Range<usize>) {
        self.remove(self.offsets_of(indexes));
    }

    /// Removes and returns the element at `index`.
    pub(super) fn take(&mut self, index: usize) -> Option<StringValue> {
        let mut elements = self.elements().after(index);
        let start = elements.offset();
        let taken = StringValue::from(elements.next()?);
        self.remove(start..elements.offset());
        Some(taken)
    }

    /// Replaces the bytes at `old` by a gap of `size` bytes, and returns that. The caller must fill it with `count`
    /// elements.
    #[inline(always)]
    fn resize(&mut self, old: Range<usize>, size: usize, count: usize) -> &mut [u8] {
        if self.is_empty() {
            *self = Packed::with_room(size, count);
        } else if size != old.len() || matches!(self, Packed::Large(_)) {
            self.move_tail(old.clone(), size, count);
        }
        &mut self.bytes_mut()[old.start..old.start + size]
    }

    /// Moves the elements after `old`, so that this range has `size` bytes for `count` elements.
    fn move_tail(&mut self, old: Range<usize>, size: usize, count: usize) {
        let from = self.bytes();
        let tail = old.end..self.end_after(old.end);
        let tail_start = old.start + size;
        let total = tail_start + tail.len();
        if total == 0 {
            *self = Packed::new();
            return;
        }

        // Only a large block notes its length, so a lock pays for no count.
        let may_be_large = total.max(from.len()) > Block::MAX_LEN;
        let replaced = || Elements { bytes: &from[..old.end], offset: old.start }.count();
        let len = if may_be_large { self.len() - replaced() + count } else { 0 };

        if total > from.len() || room_for(total) * 2 <= from.len() {
            let mut resized = Packed::with_room(total, len);
            let bytes = resized.bytes_mut();
            bytes[..old.start].copy_from_slice(&from[..old.start]);
            bytes[tail_start..total].copy_from_slice(&from[tail]);
            *self = resized;
            return;
        }

        if total != tail.end {
            let bytes = self.bytes_mut();
            bytes.copy_within(tail.clone(), tail_start);
            bytes[total..tail.end.max(total)].fill(END);
        }
        if let Packed::Large(large) = self {
            (large.len, large.end) = (len, total);
        }
    }

    /// The offset after the last element. A small block looks for it from `offset` on.
    #[inline]
    fn end_after(&self, offset: usize) -> usize {
        match self {
            Packed::Block(_) => self.elements_from(offset).end_offset(),
            Packed::Large(large) => large.end,
        }
    }

    /// A block that the caller must fill with `len` elements of `size` bytes in all.
    #[inline(always)]
    fn with_room(size: usize, len: usize) -> Packed {
        if size <= Block::MAX_LEN { Packed::Block(Block::filled(size, END)) } else { Packed::large(size, len) }
    }

    #[inline(never)]
    fn large(size: usize, len: usize) -> Packed {
        let bytes = std::iter::repeat_n(END, room_for(size)).collect();
        Packed::Large(UnalignedBox::new(Large { bytes, len, end: size }))
    }

    #[inline(always)]
    fn bytes(&self) -> &[u8] {
        match self {
            Packed::Block(block) => block.as_slice(),
            Packed::Large(large) => &large.bytes,
        }
    }

    #[inline(always)]
    fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            Packed::Block(block) => block.as_mut_slice(),
            Packed::Large(large) => Arc::make_mut(&mut large.bytes),
        }
    }
}

impl<'a> FromIterator<Scalar<'a>> for Packed {
    fn from_iter<I: IntoIterator<Item = Scalar<'a>>>(elements: I) -> Packed {
        let elements: Vec<_> = elements.into_iter().collect();
        let mut packed = Packed::with_room(elements.iter().copied().map(size_of_element).sum(), elements.len());
        elements.into_iter().fold(packed.bytes_mut(), write_element);
        packed
    }
}

/// The length of the block for `size` bytes. The allocator has four sizes for each power of two, and a block uses all
/// of its size, so that most additions need no new one.
fn room_for(size: usize) -> usize {
    if size <= Block::MAX_LEN {
        return Block::size_for(size);
    }
    let allocated = size + ARC_COUNTER_BYTES;
    allocated.next_multiple_of(1 << (allocated.ilog2() - 2)) - ARC_COUNTER_BYTES
}

/// The bytes that an integer needs, with its sign.
#[inline]
fn width_of(int: i64) -> usize {
    let magnitude = int ^ (int >> 63);
    (64 - magnitude.leading_zeros() as usize) / 8 + 1
}

#[inline(always)]
fn size_of_int(int: i64) -> usize {
    if (0..i64::from(STRING)).contains(&int) { 1 } else { 1 + width_of(int) }
}

#[inline(always)]
fn size_of_element(element: Scalar<'_>) -> usize {
    match element {
        Scalar::Int(int) => size_of_int(int),
        Scalar::Bytes(bytes) if bytes.len() < usize::from(INT - STRING) => 1 + bytes.len(),
        Scalar::Bytes(bytes) => 1 + size_of_int(bytes.len() as i64) + bytes.len(),
    }
}

/// Writes at the start of `gap`, and returns the rest.
#[inline(always)]
fn write_int(gap: &mut [u8], int: i64) -> &mut [u8] {
    match size_of_int(int) - 1 {
        0 => write(gap, int as u8, &[]),
        width => write(gap, INT + width as u8 - 1, &int.to_le_bytes()[..width]),
    }
}

/// Writes at the start of `gap`, and returns the rest.
#[inline(always)]
fn write_element<'a>(gap: &'a mut [u8], element: Scalar<'_>) -> &'a mut [u8] {
    match element {
        Scalar::Int(int) => write_int(gap, int),
        Scalar::Bytes(bytes) if bytes.len() < usize::from(INT - STRING) => {
            write(gap, STRING + bytes.len() as u8, bytes)
        }
        Scalar::Bytes(bytes) => {
            let gap = write_int(write(gap, LONG_STRING, &[]), bytes.len() as i64);
            let (text, rest) = gap.split_at_mut(bytes.len());
            text.copy_from_slice(bytes);
            rest
        }
    }
}

#[inline(always)]
fn write<'a>(gap: &'a mut [u8], first: u8, body: &[u8]) -> &'a mut [u8] {
    let (element, rest) = gap.split_at_mut(1 + body.len());
    element[0] = first;
    element[1..].copy_from_slice(body);
    rest
}

/// The elements of a [`Packed`] from an offset on.
#[derive(Clone)]
pub(super) struct Elements<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> Elements<'a> {
    /// The position of the next element in the block; valid until the next write.
    #[inline]
    pub(super) fn offset(&self) -> usize {
        self.offset
    }

    /// Whether the next element is an integer.
    #[inline]
    pub(super) fn is_at_int(&self) -> bool {
        matches!(self.bytes.get(self.offset), Some(0..STRING | INT..LONG_STRING))
    }

    /// Passes over an element without decoding it. Returns false if none is left.
    #[inline(always)]
    pub(super) fn pass(&mut self) -> bool {
        self.offset += match self.bytes.get(self.offset) {
            Some(0..STRING) => 1,
            Some(first @ STRING..INT) => 1 + usize::from(first - STRING),
            Some(first @ INT..LONG_STRING) => 2 + usize::from(first - INT),
            Some(&LONG_STRING) => long_string(self.bytes, self.offset).end - self.offset,
            Some(&END) | None => return false,
        };
        true
    }

    /// The elements after the next `count`.
    #[inline]
    pub(super) fn after(mut self, count: usize) -> Self {
        for _ in 0..count {
            if !self.pass() {
                break;
            }
        }
        self
    }

    /// The offset after the last element.
    #[inline]
    fn end_offset(mut self) -> usize {
        while self.pass() {}
        self.offset
    }

    /// The next `len` rows of `WIDTH` elements each, which must exist.
    pub(super) fn rows<const WIDTH: usize>(self, len: usize) -> Rows<'a, WIDTH> {
        Rows { front: self, len, offsets: Vec::new() }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Scalar<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Scalar<'a>> {
        let body = self.offset + 1;
        let (element, end) = match *self.bytes.get(self.offset)? {
            first @ 0..STRING => (Scalar::Int(i64::from(first)), body),
            first @ STRING..INT => {
                let end = body + usize::from(first - STRING);
                (Scalar::Bytes(&self.bytes[body..end]), end)
            }
            first @ INT..LONG_STRING => {
                let width = 1 + usize::from(first - INT);
                (Scalar::Int(read_int(&self.bytes[body..], width)), body + width)
            }
            LONG_STRING => {
                let text = long_string(self.bytes, self.offset);
                (Scalar::Bytes(&self.bytes[text.clone()]), text.end)
            }
            END => return None,
        };
        self.offset = end;
        Some(element)
    }

    #[inline]
    fn nth(&mut self, index: usize) -> Option<Scalar<'a>> {
        *self = self.clone().after(index);
        self.next()
    }

    #[inline]
    fn count(mut self) -> usize {
        let mut count = 0;
        while self.pass() {
            count += 1;
        }
        count
    }
}

/// The integer in the first `width` bytes.
#[inline]
fn read_int(bytes: &[u8], width: usize) -> i64 {
    // One load is faster than a loop, but the block may end too early for it.
    let raw = match bytes.first_chunk() {
        Some(eight) => i64::from_le_bytes(*eight),
        None => bytes.iter().rev().fold(0, |raw, byte| raw << 8 | i64::from(*byte)),
    };
    let unused_bits = 64 - 8 * width;
    raw << unused_bits >> unused_bits
}

/// Where the text of the long string at `offset` is.
#[inline(never)]
fn long_string(bytes: &[u8], offset: usize) -> Range<usize> {
    let mut rest = Elements { bytes, offset: offset + 1 };
    let Some(Scalar::Int(len)) = rest.next() else { unreachable!("a long string begins with its length") };
    rest.offset..rest.offset + len as usize
}

/// Whether two names are equal. Those of one collection often have the same length and prefix, so the last byte saves
/// most calls of `memcmp`.
#[inline(always)]
pub(super) fn is_same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.last() == b.last() && a == b
}

/// A known number of rows, from either end. Each item begins at the first element of its row.
#[derive(Clone)]
pub(super) struct Rows<'a, const WIDTH: usize> {
    front: Elements<'a>,
    len: usize,
    /// Elements can only be read forwards, so the first call of `next_back` notes where each row begins.
    offsets: Vec<usize>,
}

impl<'a, const WIDTH: usize> Iterator for Rows<'a, WIDTH> {
    type Item = Elements<'a>;

    #[inline]
    fn next(&mut self) -> Option<Elements<'a>> {
        self.len = self.len.checked_sub(1)?;
        let rest = self.front.clone().after(WIDTH);
        Some(std::mem::replace(&mut self.front, rest))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl<const WIDTH: usize> DoubleEndedIterator for Rows<'_, WIDTH> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.offsets.is_empty() {
            self.offsets = self.clone().map(|row| row.offset).collect();
        }
        self.len = self.len.checked_sub(1)?;
        Some(Elements { bytes: self.front.bytes, offset: self.offsets.pop()? })
    }
}

#[cfg(test)]
mod tests;
