//! Opens the log of a Raft node: finds its entries, checks that the node may use them, and starts the node.

use super::disk_worker::DiskWorker;
use super::driver::Driver;
use super::first_snapshot::found_cluster;
use super::log_index::LogIndex;
use super::members::Members;
use super::options::RaftOptions;
use super::proposer::Proposer;
use super::state::Committed;
use super::work::RaftEntry;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Clock;
use crate::storage::journal::{
    ClosedLog, EntryId, NodeId, RaftMeta, SoundSnapshot, StoredBatch, StoredHardState, Wal, WalError, WalOptions,
    Writer,
};
use bytes::Bytes;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

/// Sends a message to another node. Must not wait, and may lose the message.
pub(crate) type SendMessage = Arc<dyn Fn(NodeId, Vec<u8>) + Send + Sync>;

/// How a node takes part in a cluster.
#[derive(Clone)]
pub(crate) struct Membership {
    /// The node and its cluster.
    pub(crate) options: RaftOptions,
    /// The way to the other nodes.
    pub(crate) send: SendMessage,
}

impl Wal {
    /// Opens the log of a Raft node in the directory `dir`, or makes one.
    ///
    /// # Errors
    /// [`WalError`]
    pub(crate) fn open_member(dir: &Path, options: &WalOptions, membership: Membership) -> Result<Self, WalError> {
        run_node(ClosedLog::of_node(dir, options)?, membership)
    }
}

/// Opens `log`, and starts its threads.
pub(super) fn run_node(log: ClosedLog, membership: Membership) -> Result<Wal, WalError> {
    let (wal, writer, mut proposer) = start_node(log, Clock::system(), membership)?;
    wal.with_batcher_thread(move || proposer.step())?.with_thread(writer)
}

/// Opens `log`, and returns the writer and the proposer, which two threads or a simulator must run.
pub(super) fn start_node(
    log: ClosedLog,
    clock: Clock,
    membership: Membership,
) -> Result<(Wal, Writer, Proposer), WalError> {
    if let RaftOptions { node, is_first_leader: true, former, .. } = membership.options {
        found_cluster(&log, node, former)?;
    }
    let ((log, found), clock) = (log.read(0, FoundEntries::after, FoundEntries::add)?, Arc::new(clock));
    let jobs = Arc::default();
    let driver =
        Driver::open(membership, &log, found, Arc::clone(&clock), Arc::clone(&jobs)).map_err(WalError::Membership)?;
    let (node, batcher) = (driver.lock().node(), log.batcher());
    let worker = DiskWorker::new(Arc::clone(&node), Arc::clone(&driver), jobs);
    let (wal, writer) = log.finish(clock, Some((Arc::clone(&node) as _, Box::new(worker))))?;
    Ok((wal, writer, Proposer { node, driver, batcher }))
}

/// The entries of the Raft log that are found on the disk. Only the uncommitted ones stay in memory.
#[derive(Default)]
pub(super) struct FoundEntries {
    /// The last entry in the snapshot.
    pub(super) base: Committed,
    pub(super) snapshot: Option<SoundSnapshot>,
    pub(super) log_index: LogIndex,
    /// The last entry that is known to be committed; `base` if there is none after that.
    committed: Committed,
    /// The members as of that entry, if an entry after the snapshot has changed them.
    changed_members: Option<Members>,
    /// The later entries, each with the index of its last record. Invariant: their indices rise by one.
    pub(super) uncommitted: VecDeque<(RaftEntry, u64)>,
}

impl FoundEntries {
    /// None so far, after this snapshot.
    fn after(snapshot: Option<SoundSnapshot>) -> Self {
        let base =
            snapshot.as_ref().map_or(Committed::default(), |snapshot| Committed::new(snapshot.last, snapshot.index));
        Self { base, snapshot, committed: base, ..Self::default() }
    }

    /// Takes the next batch of the log.
    fn add(&mut self, batch: StoredBatch<'_>) -> Result<(), String> {
        let RaftMeta { term, index, committed } = batch.meta;
        // A snapshot of the leader also replaces batches with greater indices; they end before it.
        if batch.last < self.base.last_record {
            return Ok(());
        }
        // The snapshot can end with entries that have no records. The batches that these have replaced then end with
        // its last record, too.
        if index <= self.base.index {
            (self.uncommitted, self.log_index) = Default::default();
            return Ok(());
        }
        let Some(kept) = index.checked_sub(self.committed.index + 1) else {
            return Err(format!("entry {index} replaces a committed one"));
        };
        if kept as usize > self.uncommitted.len() {
            let is_replaced = batch.last == self.base.last_record && self.snapshot.is_some();
            return if is_replaced { Ok(()) } else { Err(format!("the entries before {index} are missing")) };
        }
        self.uncommitted.truncate(kept as usize);
        let body = Bytes::copy_from_slice(batch.body);
        self.uncommitted.push_back((RaftEntry { term, index, body }, batch.last));
        self.log_index.push(EntryId { term, index }, batch.span);
        self.commit(committed);
        Ok(())
    }

    /// The entries up to `index` are committed.
    fn commit(&mut self, index: u64) {
        let count = self.uncommitted.partition_point(|(entry, _)| entry.index <= index);
        for (entry, last_record) in self.uncommitted.drain(..count) {
            self.committed = Committed { term: entry.term, index: entry.index, last_record };
            self.changed_members = Members::from_body(&entry.body).or(self.changed_members.take());
        }
    }

    /// Checks that the log continues what the manifest says of node `node`, and returns its hard state.
    pub(super) fn check(
        &mut self,
        mut hard_state: StoredHardState,
        node: NodeId,
        is_new: bool,
    ) -> Result<StoredHardState, &'static str> {
        self.commit(hard_state.committed);
        let last = self.uncommitted.back().map_or(self.committed.term, |(entry, _)| entry.term);
        match hard_state.node {
            0 if is_new => hard_state.node = node,
            // A node that has lost durable data must not vote: others count on what it confirmed.
            0 => return Err("belongs to a single server, or has lost records: it cannot join a cluster"),
            other if other != node => return Err("belongs to another node"),
            _ => {}
        }
        if last > hard_state.term || hard_state.committed > self.committed.index {
            return Err("and its manifest are of different age: the node may have lost its vote");
        }
        Ok(hard_state)
    }

    /// The members as of the last committed entry; `None` if they never changed.
    pub(super) fn members(&mut self) -> Result<Option<Members>, &'static str> {
        Ok(self.changed_members.take().or(self.snapshot.as_ref().map_or(Ok(None), Members::of_snapshot)?))
    }

    pub(super) fn committed(&self) -> Committed {
        if is_made(Mistake::ForgetCommitted) {
            return Some(self.committed).filter(|committed| *committed != self.base).unwrap_or_default();
        }
        self.committed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;
    use crate::storage::journal::Span;

    /// Each batch is a term, an index and the last record. The snapshot ends with entry 5 of term 2, and with record 9.
    fn entries_after_snapshot(batches: &[(u64, u64, u64)]) -> Result<Vec<(u64, u64)>, String> {
        let last = EntryId { term: 2, index: 5 };
        let snapshot = SoundSnapshot { index: 9, last, time: Millis(0), bytes: 0, members: None };
        let mut found = FoundEntries::after(Some(snapshot));
        for &(term, index, last) in batches {
            let (meta, span) = (RaftMeta { term, index, committed: 4 }, Span { segment: 1, start: 0, end: 0 });
            found.add(StoredBatch { meta, span, body: &[], last })?;
        }
        Ok(found.uncommitted.iter().map(|(entry, _)| (entry.term, entry.index)).collect())
    }

    #[test]
    fn entries_stay_replaced_if_the_snapshot_ends_with_the_empty_entry_that_replaced_them() {
        assert_eq!(entries_after_snapshot(&[(1, 5, 8), (1, 6, 9), (2, 5, 9)]), Ok(vec![]));
        assert_eq!(entries_after_snapshot(&[(1, 5, 7), (1, 6, 8), (1, 7, 9), (2, 5, 9), (3, 6, 9)]), Ok(vec![(3, 6)]));
        assert!(entries_after_snapshot(&[(2, 5, 9), (2, 7, 10)]).is_err());
    }
}
