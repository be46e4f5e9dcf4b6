//! [`Entries`]: the entries of a stream, without its consumer groups.

use super::StreamId;
use super::block::{Block, Entry, word_bytes};
use super::id_map::IdMap;
use crate::base::limits::STREAM_BLOCK_BYTES_MAX;
use crate::data_types::value::Scalar;
use crate::data_types::value::shared::Shared;
use std::fmt;

/// When a new entry begins a new block: `stream-node-max-entries` and `stream-node-max-bytes`. 0 is no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockLimits {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl Default for BlockLimits {
    fn default() -> Self {
        Self { entries: 100, bytes: 4096 }
    }
}

impl BlockLimits {
    fn has_space(self, block: &Block, words: &[Scalar<'_>]) -> bool {
        let bytes = block.used_bytes() + words.iter().copied().map(word_bytes).sum::<usize>();
        let is_below = |size: usize, limit: usize| limit == 0 || size < limit;
        is_below(block.len(), self.entries) && is_below(bytes, self.bytes) && bytes < STREAM_BLOCK_BYTES_MAX
    }
}

/// What a stream remembers of entries that may be gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    /// New entries get greater ids. No entry has a greater one.
    pub(crate) last_id: StreamId,
    /// The number of entries that were ever added. Not negative.
    pub(crate) added: i64,
    /// The greatest id that XDEL has removed.
    pub(crate) max_deleted: StreamId,
}

/// The entries that trimming keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Threshold {
    /// This number of the newest ones.
    MaxLen(usize),
    /// Those with at least this id.
    MinId(StreamId),
}

/// Entries in ascending order. Equality does not depend on how they are divided into blocks.
#[derive(Clone, Default)]
pub(crate) struct Entries {
    /// By [`Block::base`]. No block is empty.
    blocks: IdMap<Shared<Block>>,
    len: usize,
    /// The sum of [`Block::used_bytes`].
    used_bytes: usize,
    pub(crate) counters: Counters,
}

impl Entries {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn block_count(&self) -> usize {
        self.blocks.len()
    }

    pub(crate) fn blocks(&self) -> impl Iterator<Item = &Block> + Clone {
        self.blocks.iter().map(|(_, block)| &**block)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Entry<'_>> + Clone {
        self.blocks().flat_map(Block::entries)
    }

    /// The id of the first entry; [`StreamId::MIN`] if there is none.
    pub(crate) fn first_id(&self) -> StreamId {
        self.iter().next().map_or(StreamId::MIN, |entry| entry.id)
    }

    /// The id of the last entry that exists; [`StreamId::MIN`] if there is none.
    pub(crate) fn top_id(&self) -> StreamId {
        self.blocks.last().map_or(StreamId::MIN, |(_, block)| block.last_id())
    }

    /// The only block that can contain `id`.
    fn block_of(&self, id: StreamId) -> Option<&Block> {
        self.blocks.iter_back_from(id).next().map(|(_, block)| &**block).filter(|block| id <= block.last_id())
    }

    pub(crate) fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.block_of(id)?.entries().find(|entry| entry.id >= id).filter(|entry| entry.id == id)
    }

    /// The entries with at least this id, in ascending order. A clone of the iterator does not search again.
    pub(crate) fn iter_from(&self, start: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone {
        let blocks = self.blocks.iter_from(self.block_of(start).map_or(start, Block::base));
        let mut entries = blocks.flat_map(|(_, block)| block.entries());
        entries.find(|entry| entry.id >= start).into_iter().chain(entries)
    }

    /// The entries with a greater id, in ascending order.
    pub(crate) fn iter_after(&self, id: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone {
        self.iter_from(id.next().unwrap_or(id)).filter(move |entry| entry.id > id)
    }

    /// The entries with at most this id, in descending order.
    pub(crate) fn iter_back_from(&self, end: StreamId) -> impl Iterator<Item = Entry<'_>> + Clone {
        self.blocks.iter_back_from(end).flat_map(move |(_, block)| {
            let mut entries = Vec::with_capacity(block.len());
            entries.extend(block.entries().take_while(|entry| entry.id <= end));
            entries.into_iter().rev()
        })
    }

    /// Appends an entry with a greater id than [`Counters::last_id`]. `words` are names and values in turn.
    pub(crate) fn push(&mut self, id: StreamId, words: &[Scalar<'_>], limits: BlockLimits) {
        assert!(id > self.counters.last_id, "the ids of a stream ascend");
        self.counters.last_id = id;
        self.counters.added = self.counters.added.saturating_add(1);
        self.len += 1;
        if let Some(last) = self.blocks.last_mut().map(Shared::make_mut) {
            if limits.has_space(last, words) {
                self.used_bytes -= last.used_bytes();
                last.push(id, words);
                self.used_bytes += last.used_bytes();
                return;
            }
            last.shrink();
        }
        let mut block = Block::new(words.iter().copied().step_by(2));
        block.push(id, words);
        self.used_bytes += block.used_bytes();
        self.blocks.insert(id, Shared::new(block));
    }

    /// Appends stored entries, and does not change the counters. Returns false if their ids are not greater than all
    /// others.
    #[must_use]
    pub(crate) fn push_block(&mut self, mut block: Block) -> bool {
        if block.len() == 0 {
            return true;
        }
        let ascends = block.base() > self.top_id();
        if ascends {
            block.shrink();
            self.len += block.len();
            self.used_bytes += block.used_bytes();
            self.blocks.insert(block.base(), Shared::new(block));
        }
        ascends
    }

    /// Like [`Entries::remove`], and updates [`Counters::max_deleted`].
    pub(crate) fn delete(&mut self, id: StreamId) -> bool {
        let is_removed = self.remove(id);
        if is_removed {
            self.counters.max_deleted = self.counters.max_deleted.max(id);
        }
        is_removed
    }

    /// Removes an entry; false if it does not exist.
    pub(crate) fn remove(&mut self, id: StreamId) -> bool {
        let Some(block) = self.block_of(id) else { return false };
        let Some(at) = block.entries().position(|entry| entry.id == id) else { return false };
        self.remove_from_block(block.base(), at, 1);
        true
    }

    fn remove_from_block(&mut self, base: StreamId, skipped: usize, count: usize) {
        let block = self.blocks.get_mut(base).expect("the caller has found the block");
        self.used_bytes -= block.used_bytes();
        if count < block.len() {
            block.make_mut().remove(skipped, count);
            self.used_bytes += block.used_bytes();
        } else {
            self.blocks.remove(base);
        }
        self.len -= count;
    }

    /// Removes the oldest blocks while `threshold` keeps none of their entries, but at most `limit` entries. Returns
    /// the number of entries.
    pub(crate) fn trim_blocks(&mut self, threshold: Threshold, limit: usize) -> usize {
        let mut removed = 0;
        while let Some((base, block)) = self.blocks.first() {
            let is_kept = match threshold {
                Threshold::MaxLen(len) => self.len - block.len() < len,
                Threshold::MinId(id) => block.last_id() >= id,
            };
            if is_kept || removed + block.len() > limit {
                break;
            }
            removed += block.len();
            self.remove_from_block(base, 0, block.len());
        }
        removed
    }

    /// Removes all entries that `threshold` does not keep. Returns their number.
    pub(crate) fn trim(&mut self, threshold: Threshold) -> usize {
        let removed = self.trim_blocks(threshold, usize::MAX);
        let Some((base, block)) = self.blocks.first() else { return removed };
        let count = match threshold {
            Threshold::MaxLen(len) => self.len.saturating_sub(len),
            Threshold::MinId(id) => block.entries().take_while(|entry| entry.id < id).count(),
        };
        if count > 0 {
            self.remove_from_block(base, 0, count);
        }
        removed + count
    }

    /// Whether XDEL may have left a gap at `id` or after it.
    pub(super) fn has_gap_from(&self, id: StreamId) -> bool {
        let deleted = self.counters.max_deleted;
        self.len > 0 && id <= deleted && self.first_id() <= deleted
    }

    /// The number of entries that were ever added with at most this id. The counters only determine it at both ends of
    /// the stream; elsewhere it is `None`, as in Redis 7.0.
    pub(crate) fn added_up_to(&self, id: StreamId) -> Option<i64> {
        let Counters { last_id, added, .. } = self.counters;
        if added == 0 || id == last_id || (self.len == 0 && id < last_id) {
            return Some(added);
        }
        let first = self.first_id();
        let is_known = id < last_id && id <= first && !self.has_gap_from(first);
        is_known.then(|| added - self.len as i64 + i64::from(id == first))
    }

    /// Without the unused capacity of the blocks, which is at most a sixteenth of most.
    pub(super) fn memory_usage(&self) -> usize {
        self.used_bytes + (size_of::<Block>() + IdMap::<Shared<Block>>::ITEM_BYTES) * self.blocks.len()
    }

    pub(super) fn unshare(&mut self) {
        self.blocks.for_each_mut(|block| *block = Shared::new(Block::clone(block)));
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.counters == other.counters && self.iter().eq(other.iter())
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entry(&self.counters).entries(self.iter()).finish()
    }
}
