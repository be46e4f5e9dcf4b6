//! A node of a stream: an id, and a listpack with consecutive entries.
//!
//! The listpack begins with the numbers of existing and of deleted entries, a counted list of field names, and a zero.
//! Each entry has flags, the differences of both parts of its id from the id of the node, its fields, and the number of
//! elements up to there. The fields are either the values for the names of the node, or a counted list of pairs.

use crate::data_types::rdb::Error;
use crate::data_types::rdb::listpack::{Elements, Listpack};
use crate::data_types::value::stream::{Block, Entries, StreamId};
use crate::data_types::value::{IntBuffer, Scalar};

const DELETED: i64 = 1;
const SHARES_NAMES: i64 = 2;
/// The flags and the two parts of the id.
const HEAD_ELEMENTS: usize = 3;

/// The id of the node for a block, and its listpack.
pub(crate) fn write_node(block: &Block) -> (StreamId, Vec<u8>) {
    let base = block.entries().next().map_or(StreamId::MIN, |entry| entry.id);
    let count = |count: usize| Scalar::Int(count as i64);
    let mut listpack = Listpack::new();
    let head = [count(block.len()), count(0), count(block.names().count())];
    head.into_iter().chain(block.names()).chain([count(0)]).for_each(|element| listpack.push(element));
    for entry in block.entries() {
        let flags = if entry.shares_names() { SHARES_NAMES } else { 0 };
        let head = [flags, entry.id.ms.wrapping_sub(base.ms) as i64, entry.id.seq.wrapping_sub(base.seq) as i64];
        let word_count = entry.own_words().count();
        let pair_count = (!entry.shares_names()).then(|| count(word_count / 2));
        let elements = head.map(Scalar::Int).into_iter().chain(pair_count).chain(entry.own_words());
        elements.for_each(|element| listpack.push(element));
        listpack.push(count(HEAD_ELEMENTS + usize::from(pair_count.is_some()) + word_count));
    }
    (base, listpack.finish())
}

/// The approximate size of the result of [`write_node`].
pub(crate) fn node_bytes(block: &Block) -> usize {
    const NODE_BYTES: usize = 64;
    const ENTRY_BYTES: usize = 12;
    const WORD_BYTES: usize = 3;
    let words = block.names().chain(block.entries().flat_map(|entry| entry.own_words()));
    let word_bytes: usize = words.map(|word| WORD_BYTES + word.bytes(&mut IntBuffer::new()).len()).sum();
    NODE_BYTES + block.len() * ENTRY_BYTES + word_bytes
}

/// Appends the entries of a node as one block, which takes at most a few times the memory of the listpack.
pub(crate) fn read_node(base: StreamId, listpack: &[u8], entries: &mut Entries) -> Result<(), Error> {
    const DISORDER: Error = Error::Corrupt("the ids of a stream do not ascend");
    let mut node = Node(Elements::new(listpack)?);
    let (len, deleted, name_count) = (node.count()?, node.count()?, node.count()?);
    let mut words = Vec::new();
    node.words(name_count, &mut words)?;
    let mut block = Block::new(words.iter().copied());
    node.expect_count(0)?;
    for _ in 0..len.saturating_add(deleted) {
        let (flags, ms, seq) = (node.int()?, node.int()?, node.int()?);
        let id = StreamId { ms: base.ms.wrapping_add_signed(ms), seq: base.seq.wrapping_add_signed(seq) };
        let shares_names = flags & SHARES_NAMES != 0;
        let word_count = if shares_names { name_count } else { node.count()?.saturating_mul(2) };
        node.words(word_count, &mut words)?;
        node.expect_count(HEAD_ELEMENTS + usize::from(!shares_names) + word_count)?;
        if flags & DELETED != 0 {
            continue;
        }
        if id <= block.last_id() {
            return Err(DISORDER);
        }
        if shares_names { block.push_values(id, &words) } else { block.push(id, &words) }
    }
    if node.0.next().is_some() || block.len() != len {
        return Err(Error::Corrupt("wrong number of entries in a node of a stream"));
    }
    if entries.push_block(block) { Ok(()) } else { Err(DISORDER) }
}

/// Reads the elements of a node.
struct Node<'a>(Elements<'a>);

impl<'a> Node<'a> {
    const WRONG_NUMBER: Error = Error::Corrupt("wrong number in a node of a stream");

    fn word(&mut self) -> Result<Scalar<'a>, Error> {
        self.0.next().ok_or(Error::Corrupt("a node of a stream ends within an entry"))?
    }

    /// Replaces the contents of `words` with the next `count` elements.
    fn words(&mut self, count: usize, words: &mut Vec<Scalar<'a>>) -> Result<(), Error> {
        words.clear();
        (0..count).try_for_each(|_| self.word().map(|word| words.push(word)))
    }

    fn int(&mut self) -> Result<i64, Error> {
        self.word()?.as_int().ok_or(Self::WRONG_NUMBER)
    }

    fn count(&mut self) -> Result<usize, Error> {
        usize::try_from(self.int()?).map_err(|_| Self::WRONG_NUMBER)
    }

    fn expect_count(&mut self, expected: usize) -> Result<(), Error> {
        if self.count()? == expected { Ok(()) } else { Err(Self::WRONG_NUMBER) }
    }
}
