//! A Raft node on the log: does the work that [`Core`] asks for, in the order that safety demands.
//!
//! Term and vote go into the manifest, entries into the log. Messages that promise something leave when it is durable.

use super::cluster::{Cluster, Committed, Snapshot};
use super::disk::{is_full, unless_full};
use super::frame::{BATCH_HEAD, Batch, Place, count_records};
use super::log::{Log, PIECE_BYTES};
use super::log_warning;
use super::manifest::{Ballot, Manifest};
use super::shared::Shared;
use super::snapshot::{SnapshotWriter, SoundSnapshot};
use crate::journal::mistake::{Mistake, is_made};
use crate::journal::raft::{
    Core, HardState, MemberChange, Members, NodeId, Options, Outgoing, RaftEntry, Saved, Space, Work, changes_members,
};
use crate::time::Clock;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use transfer::Download;

mod transfer;

/// Time between two ticks of the core.
const TICK_US: i64 = 10_000;
/// A leader steps down after a longer pause, even if no other node could be elected meanwhile. No client could renew a
/// lock during the pause. A new term continues from the newest entry, so the pause shortens no lease.
const PAUSE_US_MAX: i64 = 2_000_000;

/// Sends a message to another node. Must not wait, and may lose the message.
pub type SendMessage = Arc<dyn Fn(NodeId, Vec<u8>) + Send + Sync>;

/// How a node takes part in a cluster.
#[derive(Clone)]
pub struct Membership {
    /// The node and its cluster.
    pub options: Options,
    /// The way to the other nodes.
    pub send: SendMessage,
}

/// What has arrived for a node since its last step.
#[derive(Default)]
pub(super) struct Input {
    pub(super) messages: Vec<(NodeId, Bytes)>,
    pub(super) question: Option<u64>,
    /// The node to which the leadership is transferred. The engine has ended its own part.
    pub(super) successor: Option<NodeId>,
    /// The records of each batch.
    pub(super) batches: Vec<Bytes>,
    /// The term of their positions, and the index of the last record.
    pub(super) term: u32,
    pub(super) last: u64,
    /// A snapshot that the engine has taken.
    pub(super) snapshot: Option<Box<SnapshotWriter>>,
    pub(super) changes: Vec<MemberChange>,
}

pub(super) struct Member {
    core: Core,
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    manifest: Arc<Manifest>,
    send: SendMessage,
    ballot: Ballot,
    /// The last records of the entries after the committed one.
    last_records: VecDeque<u64>,
    committed: u64,
    /// Entries that wait to be written, which takes long only on a full disk.
    unwritten: VecDeque<RaftEntry>,
    /// Messages that wait until the work of this number is durable.
    unsent: VecDeque<(u64, Vec<Outgoing>)>,
    ticked_us: i64,
    clock: Arc<Clock>,
    /// When the node last ticked or sent signs of life.
    active_us: Cell<i64>,
    /// The free space of the disk at the last tick, and that of the log after the last write.
    disk_free_bytes: u64,
    log_free_bytes: u64,
    /// A snapshot that the engine has taken. It waits until its State is committed.
    taken: Option<Box<SnapshotWriter>>,
    /// The snapshots that this node can send to followers, newest first.
    snapshots: Vec<SoundSnapshot>,
    /// The snapshot that this node receives from the leader.
    download: Option<Download>,
    /// No download begins before this time, because the last one has failed.
    next_download_us: i64,
    /// Changes of members that wait for the one before them.
    changes: VecDeque<MemberChange>,
}

impl Member {
    /// Starts the node with the entries that were found; `is_new` if there is no log.
    ///
    /// # Errors
    /// The reason why this node must not use the log.
    pub(super) fn open(
        membership: Membership,
        shared: Arc<Shared>,
        manifest: Arc<Manifest>,
        mut found: FoundEntries,
        is_new: bool,
        clock: Arc<Clock>,
    ) -> Result<Self, &'static str> {
        let (Membership { options, send }, now_us) = (membership, clock.now_us());
        let ballot = found.check(manifest.parts().ballot, options.node, is_new)?;
        let committed = found.committed();
        let members = found.members(committed.number);
        let (entries, last_records): (Vec<_>, Vec<_>) = found.entries.into_iter().unzip();
        let last_records = last_records.into_iter().skip((committed.number - found.base.number) as usize).collect();
        let hard_state = HardState { term: ballot.term, vote: ballot.vote, committed: committed.number };
        let core = Core::new(options, Saved { hard_state, snapshot: found.base.id(), entries, members });
        let cluster = Arc::new(Cluster::new(0, committed));
        cluster.set_members(core.members());
        Ok(Self {
            core,
            cluster,
            shared,
            manifest,
            send,
            ballot,
            last_records,
            committed: committed.number,
            unwritten: VecDeque::new(),
            unsent: VecDeque::new(),
            ticked_us: now_us,
            clock,
            active_us: Cell::new(now_us),
            disk_free_bytes: u64::MAX,
            log_free_bytes: 0,
            taken: None,
            snapshots: found.snapshot.into_iter().collect(),
            download: None,
            next_download_us: now_us,
            changes: VecDeque::new(),
        })
    }

    pub(super) fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster)
    }

    /// See [`Cluster::take_progress`].
    pub(super) fn take_progress(&self) -> bool {
        self.cluster.take_progress()
    }

    /// When the core wants the next tick.
    pub(super) fn next_tick_us(&self) -> i64 {
        self.ticked_us + TICK_US
    }

    /// Takes all input, and does the work that follows from it.
    pub(super) fn step(&mut self, log: &mut Log, input: Input) -> io::Result<()> {
        let now_us = self.clock.now_us();
        let due_ticks = u64::try_from((now_us - self.ticked_us) / TICK_US).unwrap_or(0);
        if due_ticks > 0 {
            self.note_activity();
            // The other nodes commit an entry that the leader cannot write. But its replies wait until it is written.
            if self.cluster.take_pause() || self.wants_space() {
                self.core.step_down();
            }
            // After a pause one tick is enough: the messages that arrived meanwhile must be read before an election.
            self.ticked_us = now_us;
            self.core.tick(self.cluster.is_behind() && !is_made(Mistake::ProposeLater));
            self.cluster.set_peers(self.core.peers());
            self.offer_snapshots();
            self.disk_free_bytes = log.disk().free_bytes().unwrap_or(u64::MAX);
        }
        let refuses_entries = self.wants_space() || self.cluster.is_far_behind();
        let mut about_snapshots = Vec::new();
        for (from, bytes) in input.messages {
            let about_snapshot = self.core.receive(from, bytes, refuses_entries).map_err(io::Error::other)?;
            about_snapshots.extend(about_snapshot.map(|message| (from, message)));
        }
        if due_ticks > 0 {
            // After the messages, because they may commit what has waited while this node wrote a long entry.
            let is_full = self.shared.majority.check(self.shared.release_bytes_min(), 0).is_err();
            self.core.step_down_if_stalled(due_ticks, is_full);
        }
        let mut is_proposed = false;
        for body in input.batches {
            self.cluster.set_status(self.core.status());
            is_proposed = self.cluster.may_propose(input.term);
            if is_proposed || is_made(Mistake::ProposeLater) && self.core.status().accepts {
                self.core.propose(body);
            } else {
                self.cluster.lose(input.term);
            }
        }
        if let Some(successor) = input.successor {
            self.core.transfer_leadership(successor);
            self.cluster.finish_resignation(self.core.status());
        }
        if let Some(question) = input.question {
            self.cluster.set_status(self.core.status());
            if self.cluster.may_ask() {
                self.core.confirm_leadership(question);
            }
        }
        self.changes.extend(input.changes);
        while let Some(change) = self.changes.front()
            && self.core.propose_change(change)
        {
            self.changes.pop_front();
        }
        self.work(log)?;
        if self.core.status().leads {
            self.shared.majority.set(self.core.majority_space());
        }
        // Else replies would be sent before their entries are committed.
        assert!(!is_proposed || self.wants_space() || log.last() == input.last, "engine and log count records alike");
        for (from, message) in about_snapshots {
            self.take_snapshot_message(log, from, message, now_us)?;
        }
        self.taken = input.snapshot.or(self.taken.take());
        self.compact(log)
    }

    /// Replaces entries by the snapshot that the engine has taken, once all of its State is committed and on disk.
    fn compact(&mut self, log: &Log) -> io::Result<()> {
        let Some(taken) = self.taken.take() else { return Ok(()) };
        let last = match self.cluster.snapshot() {
            Some(Snapshot::Committed(last)) if taken.index() <= log.durable() => last,
            Some(_) => {
                self.taken = Some(taken);
                return Ok(());
            }
            None => return Ok(()),
        };
        match taken.publish_in_cluster(last.id(), self.core.changed_members(last.number), |_| ()) {
            Ok(snapshot) => {
                self.keep_snapshot(snapshot);
                self.core.compact(last.number);
                Ok(())
            }
            Err(error) if is_full(&error) => {
                log_warning(&format!("Cannot compact the log: {error}"));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Does all work of the core. Stops when something must be synced first, or the disk is full.
    pub(super) fn work(&mut self, log: &mut Log) -> io::Result<()> {
        if self.wants_space() {
            let answers = self.core.take_heartbeat_answers();
            self.send_all(answers);
        }
        loop {
            while let Some(work) = self.core.poll() {
                self.take(work)?;
            }
            let is_written = self.write(log)?;
            self.log_free_bytes = log.free_bytes();
            let is_durable = is_written && (!log.wants_sync() || is_made(Mistake::ConfirmBeforeSync));
            if !is_durable || !self.report_durable() {
                break;
            }
        }
        self.cluster.set_status(self.core.status());
        Ok(())
    }

    fn take(&mut self, work: Work) -> io::Result<()> {
        // First: what is committed after a deposition must not release the replies of the deposed leader.
        self.cluster.set_status(self.core.status());
        self.send_all(work.messages);
        if let Some(state) = work.hard_state
            && (state.term, state.vote) != (self.ballot.term, self.ballot.vote)
        {
            self.ballot = Ballot { term: state.term, vote: state.vote, committed: self.committed, ..self.ballot };
            let ballot =
                if is_made(Mistake::ForgetVote) { Ballot { term: 0, vote: 0, ..self.ballot } } else { self.ballot };
            self.manifest.set_ballot(ballot)?;
        }
        self.unwritten.extend(work.entries);
        let (at_once, when_durable) = work.messages_when_durable.into_iter().partition(Outgoing::answers_heartbeat);
        // Answers to heartbeats promise only the term, which is on disk. If they waited for entries that a full disk
        // delays, the leader would step down.
        self.send_all(at_once);
        self.unsent.push_back((work.number, when_durable));
        for entry in work.committed {
            let index = self.last_records.pop_front().expect("a committed entry is in the log");
            self.committed = entry.number;
            if changes_members(&entry.body) {
                let members = Members::from_body(&entry.body).ok_or(io::ErrorKind::InvalidData)?;
                self.core.change_members(entry.number, members);
                self.cluster.set_members(self.core.members());
                if !is_made(Mistake::ForgetMembers) {
                    // If all nodes forgot this in a restart, they could wait for the vote of a node that is gone.
                    self.ballot.committed = entry.number;
                    self.manifest.set_ballot(self.ballot)?;
                }
            }
            self.cluster.commit(entry, index);
        }
        if let Some(question) = work.confirmed {
            self.cluster.confirm(question);
        }
        Ok(())
    }

    /// Writes entries to the log. Returns false if the disk is full.
    fn write(&mut self, log: &mut Log) -> io::Result<bool> {
        while let Some(entry) = self.unwritten.front() {
            let progress = || self.send_signs_of_life();
            if entry.body.len() > PIECE_BYTES {
                progress();
            }
            let mut batch = Vec::with_capacity(BATCH_HEAD + entry.body.len());
            batch.resize(BATCH_HEAD, 0);
            batch.extend_from_slice(&entry.body);
            let records = count_records(&entry.body).ok_or(io::ErrorKind::InvalidData)?;
            // The core commits an entry before it is written here. If a restart forgot this, the node could count the
            // majority of members that have changed twice since, and two majorities could exclude each other.
            let known = self.core.status().committed.min(entry.number);
            let committed = if is_made(Mistake::ForgetMembers) { self.committed } else { known };
            let place = Place { term: entry.term, number: entry.number, committed };
            match log.write_in_pieces(&mut batch, records, place, Some(&progress)) {
                Err(error) if is_full(&error) => return Ok(false),
                written => written?,
            }
            self.shared.data_size.add_logged_bytes(entry.body.len() as i64);
            self.last_records.truncate((entry.number - self.committed - 1) as usize);
            let counts_more = records == 0 && is_made(Mistake::CountAllEntries);
            self.last_records.push_back(log.last() + u64::from(counts_more));
            self.unwritten.pop_front();
        }
        Ok(true)
    }

    /// All that was written is durable. Does the work that follows from this.
    pub(super) fn synced(&mut self, log: &mut Log) -> io::Result<()> {
        Self::fail_if_deleted(log.deleted_segment())?;
        if self.unwritten.is_empty() {
            self.report_durable();
        }
        self.work(log)
    }

    /// Writes to the disk if this node leads. If the disk hangs, the node then sends no heartbeats, and another one
    /// leads.
    pub(super) fn probe_disk(&self) -> io::Result<()> {
        if self.core.status().leads { self.manifest.update(|_| ()).or_else(unless_full) } else { Ok(()) }
    }

    /// Fails if someone has deleted a file that a restart needs. Writes to such a file succeed, but the node must not
    /// count for a majority any more.
    pub(super) fn fail_if_deleted(deleted_file: Option<String>) -> io::Result<()> {
        let Some(file) = deleted_file else { return Ok(()) };
        Err(io::Error::other(format!(
            "{file} was deleted or replaced. If this node does not start again, empty its `dir`, start it, and send the \
             command CLUSTER MEET that it logs"
        )))
    }

    /// Whether entries wait for space on the disk.
    pub(super) fn wants_space(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// All work so far is durable. Returns false if there was none.
    fn report_durable(&mut self) -> bool {
        let Some((number, _)) = self.unsent.back() else { return false };
        self.core.persisted(*number);
        for (_, messages) in std::mem::take(&mut self.unsent) {
            self.send_all(messages);
        }
        true
    }

    fn note_activity(&self) {
        let now_us = self.clock.now_us();
        if now_us - self.active_us.replace(now_us) > PAUSE_US_MAX {
            self.cluster.note_pause();
        }
    }

    fn send_signs_of_life(&self) {
        self.note_activity();
        self.send_all(self.core.signs_of_life());
    }

    fn send_all(&self, messages: Vec<Outgoing>) {
        // The log gets space only in large pieces, and may have taken one since the last tick.
        let usable_bytes = self.disk_free_bytes.saturating_sub(self.shared.segment_bytes());
        let total_bytes = self.log_free_bytes.saturating_add(usable_bytes);
        let space = Space { reserve_bytes: self.shared.space(), total_bytes };
        let messages = messages.into_iter().filter_map(|mut message| {
            message.set_space(space);
            message.encode()
        });
        for (to, bytes) in messages {
            let is_long = bytes.len() > PIECE_BYTES;
            (self.send)(to, bytes);
            if is_long {
                // To encode another one can take as long.
                self.send_signs_of_life();
            }
        }
    }
}

/// The entries of the Raft log that are found on the disk, each with the index of its last record.
#[derive(Default)]
pub(super) struct FoundEntries {
    /// The last entry in the snapshot.
    base: Committed,
    snapshot: Option<SoundSnapshot>,
    /// Invariant: their numbers rise by one.
    entries: VecDeque<(RaftEntry, u64)>,
    /// Number of the last entry that is known to be committed.
    committed: u64,
}

impl FoundEntries {
    /// None so far, after this snapshot.
    pub(super) fn after(snapshot: Option<SoundSnapshot>) -> Self {
        let base =
            snapshot.as_ref().map_or(Committed::default(), |snapshot| Committed::new(snapshot.last, snapshot.index));
        Self { base, snapshot, ..Self::default() }
    }

    /// Takes the next batch of the log.
    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), String> {
        let Place { term, number, committed } = batch.head.place;
        // A snapshot of the leader also replaces batches with greater numbers; they end before it.
        if number <= self.base.number || batch.next_index() <= self.base.index {
            return Ok(());
        }
        let kept = (number - self.base.number - 1) as usize;
        if kept > self.entries.len() {
            return Err(format!("the entries before {number} are missing"));
        }
        self.entries.truncate(kept);
        let body = Bytes::copy_from_slice(batch.body());
        self.entries.push_back((RaftEntry { term, number, body }, batch.next_index() - 1));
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
    fn members(&self, committed: u64) -> Option<Members> {
        let entries = self.entries.iter().take_while(|(entry, _)| entry.number <= committed);
        let changed = entries.filter_map(|(entry, _)| Members::from_body(&entry.body)).last();
        changed.or_else(|| self.snapshot.as_ref()?.members.clone())
    }

    fn committed(&self) -> Committed {
        let last = self.committed.checked_sub(self.base.number + 1).and_then(|at| self.entries.get(at as usize));
        let base = if is_made(Mistake::ForgetCommitted) { Committed::default() } else { self.base };
        last.map_or(base, |(entry, index)| Committed { term: entry.term, number: entry.number, index: *index })
    }
}
