//! Opens the log of a Raft node: finds its entries, checks that the node may use them, and starts the node.

use super::core::RaftOptions;
use super::driver::Driver;
use super::first_snapshot::found_cluster;
use super::members::Members;
use super::mistake::{Mistake, is_made};
use super::state::Committed;
use super::work::RaftEntry;
use crate::journal::{Ballot, ClosedLog, NodeId, Place, SoundSnapshot, StoredBatch, Wal, WalError, WalOptions, Writer};
use crate::time::Clock;
use bytes::Bytes;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

/// Sends a message to another node. Must not wait, and may lose the message.
pub type SendMessage = Arc<dyn Fn(NodeId, Vec<u8>) + Send + Sync>;

/// How a node takes part in a cluster.
#[derive(Clone)]
pub struct Membership {
    /// The node and its cluster.
    pub options: RaftOptions,
    /// The way to the other nodes.
    pub send: SendMessage,
}

impl Wal {
    /// Opens the log of a Raft node in the directory `dir`, or makes one.
    ///
    /// # Errors
    /// [`WalError`]
    pub fn open_member(dir: &Path, options: &WalOptions, membership: Membership) -> Result<Self, WalError> {
        let (wal, writer) = start_node(ClosedLog::of_node(dir, options)?, Clock::system(), membership)?;
        wal.with_thread(writer)
    }
}

/// Opens `log`, and returns the writer that a thread or a simulator must run.
pub(super) fn start_node(log: ClosedLog, clock: Clock, membership: Membership) -> Result<(Wal, Writer), WalError> {
    if let RaftOptions { node, is_founder: true, former, .. } = membership.options {
        found_cluster(&log, node, former)?;
    }
    let ((log, found), clock) = (log.read(0, FoundEntries::after, FoundEntries::add)?, Arc::new(clock));
    let driver = Driver::open(membership, &log, found, Arc::clone(&clock)).map_err(WalError::Membership)?;
    log.finish(clock, Some((driver.node(), Box::new(driver))))
}

/// The entries of the Raft log that are found on the disk, each with the index of its last record.
#[derive(Default)]
pub(super) struct FoundEntries {
    /// The last entry in the snapshot.
    pub(super) base: Committed,
    pub(super) snapshot: Option<SoundSnapshot>,
    /// Invariant: their numbers rise by one.
    pub(super) entries: VecDeque<(RaftEntry, u64)>,
    /// Number of the last entry that is known to be committed.
    committed: u64,
}

impl FoundEntries {
    /// None so far, after this snapshot.
    fn after(snapshot: Option<SoundSnapshot>) -> Self {
        let base =
            snapshot.as_ref().map_or(Committed::default(), |snapshot| Committed::new(snapshot.last, snapshot.index));
        Self { base, snapshot, ..Self::default() }
    }

    /// Takes the next batch of the log.
    fn add(&mut self, batch: StoredBatch<'_>) -> Result<(), String> {
        let Place { term, number, committed } = batch.place;
        // A snapshot of the leader also replaces batches with greater numbers; they end before it.
        if number <= self.base.number || batch.last < self.base.index {
            return Ok(());
        }
        let kept = (number - self.base.number - 1) as usize;
        if kept > self.entries.len() {
            return Err(format!("the entries before {number} are missing"));
        }
        self.entries.truncate(kept);
        let body = Bytes::copy_from_slice(batch.body);
        self.entries.push_back((RaftEntry { term, number, body }, batch.last));
        self.committed = self.committed.max(committed);
        Ok(())
    }

    /// Checks that the log continues what the manifest says of node `node`, and returns its ballot.
    pub(super) fn check(&mut self, mut ballot: Ballot, node: NodeId, is_new: bool) -> Result<Ballot, &'static str> {
        self.committed = self.committed.max(ballot.committed);
        let last = self.entries.back().map_or(self.base.term, |(entry, _)| entry.term);
        match ballot.node {
            0 if is_new => ballot.node = node,
            // A node that has lost durable data must not vote: others count on what it confirmed.
            0 => return Err("belongs to a single server, or has lost records: it cannot join a cluster"),
            other if other != node => return Err("belongs to another node"),
            _ => {}
        }
        if last > ballot.term || self.committed > self.base.number + self.entries.len() as u64 {
            return Err("and its manifest are of different age: the node may have lost its vote");
        }
        Ok(ballot)
    }

    /// The members as of the entry `committed`; `None` if they never changed.
    pub(super) fn members(&self, committed: u64) -> Result<Option<Members>, &'static str> {
        let entries = self.entries.iter().take_while(|(entry, _)| entry.number <= committed);
        let changed = entries.filter_map(|(entry, _)| Members::from_body(&entry.body)).last();
        Ok(changed.or(self.snapshot.as_ref().map_or(Ok(None), Members::of_snapshot)?))
    }

    pub(super) fn committed(&self) -> Committed {
        let last = self.committed.checked_sub(self.base.number + 1).and_then(|at| self.entries.get(at as usize));
        let base = if is_made(Mistake::ForgetCommitted) { Committed::default() } else { self.base };
        last.map_or(base, |(entry, index)| Committed { term: entry.term, number: entry.number, index: *index })
    }
}
