//! The entries that the crate `raft` reads, in memory.

use crate::journal::NodeId;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};

/// The memory that an entry takes besides its data.
const ENTRY_BYTES: usize = 128;

/// Entries after a snapshot, and the members.
#[derive(Default)]
pub(super) struct Store {
    /// Term and number of the last entry that is not here any more.
    base: (u64, u64),
    /// Invariant: their numbers rise by one.
    entries: VecDeque<Entry>,
    /// The length of the data of all `entries`.
    data_bytes: usize,
    hard_state: HardState,
    members: ConfState,
    /// Followers that need entries which are not here any more.
    lagging: RefCell<BTreeSet<NodeId>>,
}

impl Store {
    pub(super) fn new(base: (u64, u64), entries: VecDeque<Entry>, hard_state: HardState, members: ConfState) -> Self {
        let mut store = Self { base, hard_state, members, ..Self::default() };
        store.append(entries);
        store
    }

    pub(super) fn last(&self) -> u64 {
        self.base.1 + self.entries.len() as u64
    }

    /// The size of the entries after `number`.
    pub(super) fn bytes_after(&self, number: u64) -> u64 {
        self.entries.iter().rev().take_while(|entry| entry.index > number).map(|entry| entry.data.len() as u64).sum()
    }

    /// Adds entries; the first one replaces all with its number and later ones.
    pub(super) fn append(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let mut entries = entries.into_iter().peekable();
        let Some(first) = entries.peek() else { return };
        assert!(first.index > self.base.1, "an entry replaces a part of the snapshot");
        let replaced = self.entries.drain((first.index - self.base.1 - 1) as usize..);
        self.data_bytes -= replaced.map(|entry| entry.data.len()).sum::<usize>();
        for entry in entries {
            assert_eq!(entry.index, self.last() + 1, "an entry is missing");
            self.data_bytes += entry.data.len();
            self.entries.push_back(entry);
        }
    }

    /// Removes the entries up to `number`, except the newest of them, which take up to `kept_bytes`.
    pub(super) fn compact(&mut self, number: u64, kept_bytes: usize) {
        let count = number.saturating_sub(self.base.1) as usize;
        let mut bytes = 0;
        let is_kept = |entry: &&Entry| {
            bytes += entry.data.len() + ENTRY_BYTES;
            bytes <= kept_bytes
        };
        let kept = self.entries.range(..count).rev().take_while(is_kept).count();
        for entry in self.entries.drain(..count - kept) {
            self.base = (entry.term, entry.index);
            self.data_bytes -= entry.data.len();
        }
    }

    /// An estimate of the memory that the entries take.
    pub(super) fn memory_bytes(&self) -> usize {
        /// For the reference count of the data, and the head of the message or batch that contains the data.
        const OVERHEAD_BYTES: usize = 64;
        self.data_bytes + self.entries.len() * OVERHEAD_BYTES + self.entries.capacity() * size_of::<Entry>()
    }

    /// The followers that need a snapshot, since the last call.
    pub(super) fn take_lagging(&mut self) -> BTreeSet<NodeId> {
        self.lagging.take()
    }

    pub(super) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base.1 {
            return Err(Error::Store(StorageError::Compacted));
        }
        let (from, to) = ((low - self.base.1 - 1) as usize, (high - self.base.1 - 1) as usize);
        if to > self.entries.len() {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            // At least one, whatever its size.
            let is_first = bytes == 0;
            bytes += entry.data.len() as u64 + 1;
            is_first || bytes <= bytes_max
        };
        Ok(self.entries.range(from..to).take_while(fits).cloned().collect())
    }

    fn term(&self, number: u64) -> raft::Result<u64> {
        match number.checked_sub(self.base.1) {
            None => Err(Error::Store(StorageError::Compacted)),
            Some(0) => Ok(self.base.0),
            Some(nth) => {
                let entry = self.entries.get(nth as usize - 1);
                entry.map(|entry| entry.term).ok_or(Error::Store(StorageError::Unavailable))
            }
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.1 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, _: u64, to: u64) -> raft::Result<Snapshot> {
        // `driver/snapshot_transfer.rs` sends it. The core asks again after each heartbeat, until the follower has it.
        self.lagging.borrow_mut().insert(to);
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_keeps_the_newest_entries_up_to_a_size() {
        let entry = |index| Entry { term: 1, index, data: vec![0; 1000].into(), ..Entry::default() };
        let mut store = Store::new((0, 0), (1..=10).map(entry).collect(), HardState::default(), ConfState::default());
        store.compact(8, 2 * (1000 + ENTRY_BYTES));
        assert_eq!((store.first_index(), store.last()), (Ok(7), 10));
        assert_eq!((store.term(6), store.term(5)), (Ok(1), Err(Error::Store(StorageError::Compacted))));
        store.append([entry(9), entry(10)]);
        assert_eq!(store.data_bytes, 4000);
        store.compact(10, 0);
        assert_eq!((store.first_index(), store.last()), (Ok(11), 10));
    }
}
