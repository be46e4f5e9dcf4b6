//! [`Block`]: consecutive entries of a stream in one allocation.
//!
//! A block begins with a list of field names. An entry with the same names stores only its values.
//!
//! ```text
//! block  = word* entry*
//! entry  = number(ms - ms of the base) number(seq) number(2 * bytes of the words + 1 if they include names) word*
//! word   = number(2 * length) bytes | number(2 * integer + 1)
//! number = seven bits in each byte, the lowest first; the highest bit says that a byte follows
//! ```
//!
//! No entry refers to another one, so a removal only closes the gap. No file contains this format.

use super::StreamId;
use crate::data_types::value::{IntBuffer, Scalar};
use std::fmt;

/// Entries in ascending order.
#[derive(Clone)]
pub(crate) struct Block {
    /// The id of the first entry that was added. It may have been removed since.
    base: StreamId,
    last: StreamId,
    len: usize,
    name_bytes: usize,
    bytes: Vec<u8>,
}

/// A borrowed entry: an id, and pairs of field and value.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) id: StreamId,
    /// The names of the block, if `words` are only the values.
    names: Option<Words<'a>>,
    words: Words<'a>,
}

/// Decodes words.
#[derive(Clone, Copy)]
struct Words<'a>(&'a [u8]);

/// Decodes entries.
#[derive(Clone)]
pub(crate) struct BlockEntries<'a> {
    base_ms: u64,
    names: Words<'a>,
    rest: &'a [u8],
}

impl Block {
    /// A block without entries.
    pub(crate) fn new<'a>(names: impl Iterator<Item = Scalar<'a>>) -> Self {
        let mut bytes = Vec::new();
        names.for_each(|name| push_word(&mut bytes, name));
        Self { base: StreamId::MIN, last: StreamId::MIN, len: 0, name_bytes: bytes.len(), bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn base(&self) -> StreamId {
        self.base
    }

    /// The id of the last entry; [`StreamId::MIN`] if there is none.
    pub(crate) fn last_id(&self) -> StreamId {
        self.last
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The field names that entries can share.
    pub(crate) fn names(&self) -> impl Iterator<Item = Scalar<'_>> + Clone {
        Words(&self.bytes[..self.name_bytes])
    }

    pub(crate) fn entries(&self) -> BlockEntries<'_> {
        let (names, rest) = self.bytes.split_at(self.name_bytes);
        BlockEntries { base_ms: self.base.ms, names: Words(names), rest }
    }

    /// Appends an entry with a greater id than all others. `words` are names and values in turn.
    pub(crate) fn push(&mut self, id: StreamId, words: &[Scalar<'_>]) {
        if self.names().eq(words.iter().copied().step_by(2)) {
            self.push_entry(id, false, words.iter().copied().skip(1).step_by(2));
        } else {
            self.push_entry(id, true, words.iter().copied());
        }
    }

    /// Like [`Block::push`], with one value for each of [`Block::names`].
    pub(crate) fn push_values(&mut self, id: StreamId, values: &[Scalar<'_>]) {
        self.push_entry(id, false, values.iter().copied());
    }

    fn push_entry<'a>(&mut self, id: StreamId, has_names: bool, words: impl Iterator<Item = Scalar<'a>> + Clone) {
        assert!(id > self.last, "the ids in a block ascend");
        if self.len == 0 {
            self.base = id;
        }
        let size: usize = words.clone().map(word_bytes).sum();
        let header = [id.ms - self.base.ms, id.seq, 2 * size as u64 + u64::from(has_names)];
        self.bytes.reserve(header.into_iter().map(number_bytes).sum::<usize>() + size);
        header.into_iter().for_each(|number| push_number(&mut self.bytes, number));
        words.for_each(|word| push_word(&mut self.bytes, word));
        (self.last, self.len) = (id, self.len + 1);
    }

    /// Removes `count` entries after the first `skipped` ones. They must exist, and one entry must remain.
    pub(super) fn remove(&mut self, skipped: usize, count: usize) {
        assert!(skipped + count <= self.len && count < self.len, "a stream has no empty block");
        let mut entries = self.entries();
        let previous = entries.by_ref().take(skipped).last().map(|entry| entry.id);
        let start = self.bytes.len() - entries.rest.len();
        entries.by_ref().take(count).for_each(drop);
        let end = self.bytes.len() - entries.rest.len();
        if let Some(previous) = previous.filter(|_| end == self.bytes.len()) {
            self.last = previous;
        }
        self.bytes.drain(start..end);
        self.len -= count;
        if self.bytes.capacity() > 4 * self.bytes.len() {
            self.shrink();
        }
    }

    /// Frees unused capacity.
    pub(super) fn shrink(&mut self) {
        if self.bytes.capacity() - self.bytes.len() > self.bytes.len() / 16 {
            // After `shrink_to_fit`, the allocator would keep a buffer that is at least half full.
            self.bytes = self.bytes.clone();
        }
    }
}

impl<'a> Iterator for BlockEntries<'a> {
    type Item = Entry<'a>;

    #[inline]
    fn next(&mut self) -> Option<Entry<'a>> {
        let id = StreamId { ms: self.base_ms + take_number(&mut self.rest)?, seq: take_number(&mut self.rest)? };
        let size = take_number(&mut self.rest)?;
        let words = Words(self.rest.split_off(..(size / 2) as usize)?);
        Some(Entry { id, names: (size & 1 == 0).then_some(self.names), words })
    }
}

impl<'a> Entry<'a> {
    /// Whether the entry has the [names of its block](Block::names).
    pub(crate) fn shares_names(self) -> bool {
        self.names.is_some()
    }

    /// The values if the entry [shares its names](Entry::shares_names), and otherwise names and values in turn.
    pub(crate) fn own_words(self) -> impl Iterator<Item = Scalar<'a>> + Clone {
        self.words
    }

    /// Names and values in turn.
    pub(crate) fn words(mut self) -> impl Iterator<Item = Scalar<'a>> {
        let mut is_name = false;
        std::iter::from_fn(move || {
            is_name = !is_name;
            self.names.as_mut().filter(|_| is_name).unwrap_or(&mut self.words).next()
        })
    }

    /// The number of [`Entry::words`].
    pub(crate) fn word_count(self) -> usize {
        self.words.count() * if self.shares_names() { 2 } else { 1 }
    }
}

impl PartialEq for Entry<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.words().eq(other.words())
    }
}

impl fmt::Debug for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entry(&self.id).entries(self.words()).finish()
    }
}

impl<'a> Iterator for Words<'a> {
    type Item = Scalar<'a>;

    #[inline]
    fn next(&mut self) -> Option<Scalar<'a>> {
        let tag = take_number(&mut self.0)?;
        if tag & 1 == 1 {
            return Some(Scalar::Int((tag / 2) as i64));
        }
        self.0.split_off(..(tag / 2) as usize).map(Scalar::Bytes)
    }
}

/// Calls `use_parts` with the number that begins the word, and the bytes after it.
#[inline]
fn encode_word<T>(word: Scalar<'_>, use_parts: impl FnOnce(u64, &[u8]) -> T) -> T {
    if let Scalar::Int(int @ 0..) = word {
        return use_parts(2 * int as u64 + 1, &[]);
    }
    let mut buffer = IntBuffer::new();
    let bytes = word.bytes(&mut buffer);
    use_parts(2 * bytes.len() as u64, bytes)
}

/// The size of a word in a block.
pub(super) fn word_bytes(word: Scalar<'_>) -> usize {
    encode_word(word, |tag, bytes| number_bytes(tag) + bytes.len())
}

fn push_word(out: &mut Vec<u8>, word: Scalar<'_>) {
    encode_word(word, |tag, bytes| {
        push_number(out, tag);
        out.extend_from_slice(bytes);
    });
}

fn number_bytes(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// `None` at the end of the bytes.
#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}
