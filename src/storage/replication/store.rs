//! The entries that the crate `raft` reads. The newest are in memory; of older ones it knows the place on the disk.

use super::log_index::{LogIndex, Run};
use crate::storage::journal::{EntryId, NodeId, Span};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};

/// The memory that an entry takes besides its data.
const ENTRY_BYTES: usize = 128;

/// Entries after a snapshot, and the members.
///
/// ```text
/// ... base | only on the disk ... unloaded | in memory ... last
/// ```
#[derive(Default)]
pub(super) struct Store {
    /// The last entry that only a snapshot can give to a follower: the lower one of `compacted` and `unloaded`.
    base: EntryId,
    /// Index of the last entry that is no longer read from the disk. The newest snapshot contains it.
    compacted: u64,
    /// Index of the last entry that is not in memory.
    unloaded: u64,
    log_index: LogIndex,
    /// Invariant: their indices rise by one.
    entries: VecDeque<Entry>,
    /// The length of the data of all `entries`.
    data_bytes: usize,
    /// See [`Store::lend`].
    lent: Vec<Entry>,
    hard_state: HardState,
    members: ConfState,
    /// Followers that need entries up to `base`.
    lagging: RefCell<BTreeSet<NodeId>>,
}

impl Store {
    /// A log whose entries after `snapshot` are in `log_index`. Those after `unloaded` must follow with
    /// [`Store::append`].
    pub(super) fn new(snapshot: EntryId, unloaded: u64, log_index: LogIndex, members: ConfState) -> Self {
        Self { base: snapshot, compacted: snapshot.index, unloaded, log_index, members, ..Self::default() }
    }

    pub(super) fn last(&self) -> u64 {
        self.unloaded + self.entries.len() as u64
    }

    /// Panics unless the entry is in memory.
    pub(super) fn entry(&self, index: u64) -> &Entry {
        &self.entries[(index - self.unloaded - 1) as usize]
    }

    /// The size of the entries in memory after `index`.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        self.entries.iter().rev().take_while(|entry| entry.index > index).map(|entry| entry.data.len() as u64).sum()
    }

    /// Adds entries; the first one replaces all with its index and later ones.
    pub(super) fn append(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let mut entries = entries.into_iter().peekable();
        let Some(first) = entries.peek() else { return };
        assert!(first.index > self.unloaded, "an entry replaces a committed one");
        let replaced = self.entries.drain((first.index - self.unloaded - 1) as usize..);
        self.data_bytes -= replaced.map(|entry| entry.data.len()).sum::<usize>();
        for entry in entries {
            assert_eq!(entry.index, self.last() + 1, "an entry is missing");
            debug_assert!(self.term(self.last()).is_ok_and(|term| term <= entry.term), "terms never fall in a log");
            self.data_bytes += entry.data.len();
            self.entries.push_back(entry);
        }
    }

    pub(super) fn note_written(&mut self, id: EntryId, span: Span) {
        self.log_index.push(id, span);
    }

    /// Removes old entries from memory until the others take at most `kept_bytes`, but none after `index`. Those up to
    /// `index` must be committed and written.
    pub(super) fn unload(&mut self, index: u64, kept_bytes: usize) {
        while self.unloaded < index && self.data_bytes + self.entries.len() * ENTRY_BYTES > kept_bytes {
            let entry = self.entries.pop_front().expect("a committed entry is in the log");
            assert!(self.log_index.find(entry.index).is_some(), "an entry leaves the memory only when it is written");
            (self.unloaded, self.data_bytes) = (entry.index, self.data_bytes - entry.data.len());
        }
        self.advance_base();
    }

    /// A snapshot has replaced the entries up to `index`. Followers can still get the last `kept_bytes` of them.
    pub(super) fn compact(&mut self, index: u64, kept_bytes: u64) {
        self.compacted = self.compacted.max(self.log_index.go_back(index, kept_bytes));
        self.advance_base();
    }

    fn advance_base(&mut self) {
        let index = self.compacted.min(self.unloaded);
        if index > self.base.index {
            self.base = EntryId { term: self.term(index).expect("it is after the base"), index };
            self.log_index.remove_until(index);
        }
    }

    /// The run with this entry, if that is only on the disk.
    pub(super) fn unloaded_run(&self, index: u64) -> Option<Run> {
        self.log_index.find(index).filter(|_| (self.base.index + 1..=self.unloaded).contains(&index)).cloned()
    }

    /// Lets the crate read these entries from the disk until the next call. Their indices must rise by one.
    pub(super) fn lend(&mut self, entries: Vec<Entry>) {
        debug_assert!(entries.is_sorted_by(|one, next| one.index + 1 == next.index), "no entry is missing");
        self.lent = entries;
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

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        assert!(hard_state.commit >= self.hard_state.commit, "a committed entry stays committed");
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
        if low <= self.base.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            // At least one, whatever its size.
            let is_first = bytes == 0;
            bytes += entry.data.len() as u64 + 1;
            entry.index < high && (is_first || bytes <= bytes_max)
        };
        if low > self.unloaded {
            return Ok(self.entries.range((low - self.unloaded - 1) as usize..).take_while(fits).cloned().collect());
        }
        // Only a message needs an applied entry. `core/catch_up.rs` sends it.
        let from = self.lent.iter().position(|entry| entry.index == low);
        let from = from.ok_or(Error::Store(StorageError::LogTemporarilyUnavailable))?;
        Ok(self.lent[from..].iter().take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let term = match index {
            _ if index < self.base.index => return Err(Error::Store(StorageError::Compacted)),
            _ if index == self.base.index => Some(self.base.term),
            _ if index <= self.unloaded => self.log_index.find(index).map(|run| run.term),
            _ => self.entries.get((index - self.unloaded - 1) as usize).map(|entry| entry.term),
        };
        term.ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.index + 1)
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

    const KEPT_ENTRY_BYTES: usize = 1000 + ENTRY_BYTES;

    fn entry(index: u64) -> Entry {
        Entry { term: index.div_ceil(4), index, data: vec![0; 1000].into(), ..Entry::default() }
    }

    fn ten_entries() -> Store {
        let mut store = Store::default();
        store.append((1..=10).map(entry));
        for index in 1..=10 {
            let span = Span { segment: 1, start: index * 100, end: index * 100 + 100 };
            store.note_written(EntryId { term: entry(index).term, index }, span);
        }
        store
    }

    #[test]
    fn entries_before_a_snapshot_stay_while_they_are_in_memory() {
        let mut store = ten_entries();
        store.compact(8, 0);
        store.unload(8, 4 * KEPT_ENTRY_BYTES);
        assert_eq!((store.first_index(), store.last()), (Ok(7), 10));
        assert_eq!((store.term(6), store.term(5)), (Ok(2), Err(Error::Store(StorageError::Compacted))));
        store.append([entry(9), entry(10)]);
        assert_eq!(store.data_bytes, 4000);
        store.unload(10, 0);
        assert_eq!((store.first_index(), store.last(), store.unloaded_run(8)), (Ok(9), 10, None));
    }

    #[test]
    fn only_the_kept_bytes_before_a_snapshot_come_from_the_disk() {
        for (kept_bytes, first) in [(399, 9), (400, 5), (799, 5), (u64::MAX, 1)] {
            let mut store = ten_entries();
            store.unload(10, 0);
            store.compact(8, kept_bytes);
            assert_eq!(store.first_index(), Ok(first));
            assert!(store.unloaded_run(first).is_some() && store.unloaded_run(first - 1).is_none());
        }
    }

    #[test]
    fn entries_after_a_snapshot_come_from_the_disk() {
        let mut store = ten_entries();
        store.unload(7, 0);
        assert_eq!((store.first_index(), store.data_bytes), (Ok(1), 3000));
        assert_eq!([4, 5, 9].map(|index| store.term(index)), [Ok(1), Ok(2), Ok(3)]);
        assert_eq!((store.unloaded_run(6).map(|run| run.indices), store.unloaded_run(8)), (Some(5..9), None));
        let read = |store: &Store| store.entries(6, 11, None, GetEntriesContext::empty(true));
        assert_eq!(read(&store), Err(Error::Store(StorageError::LogTemporarilyUnavailable)));
        store.lend((5..9).map(entry).collect());
        assert_eq!(read(&store), Ok((6..9).map(entry).collect()));
    }
}
