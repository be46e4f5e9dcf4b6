//! A Raft node on the log: does the work that [`Core`] asks for, in the order that safety demands.
//!
//! Term and vote go into the manifest, entries into the log. Messages that promise something leave when it is durable.

use super::core::{Core, Saved};
use super::members::{MemberChange, Members};
use super::mistake::{Mistake, is_made};
use super::node::Node;
use super::startup::{FoundEntries, Membership, SendMessage};
use super::state::{NodeState, Snapshot};
use super::work::{HardState, Outgoing, RaftEntry, Space, Work};
use crate::journal::{
    Appended, Ballot, EntryId, LogDriver, OpeningLog, PIECE_BYTES, Place, SnapshotWriter, SoundSnapshot, Storage,
    changes_members, is_full,
};
use crate::time::Clock;
use snapshot_transfer::Download;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

mod catch_up;
mod snapshot_transfer;

/// Time between two ticks of the core.
const TICK_US: i64 = 10_000;
/// A leader steps down after a longer pause, even if no other node could be elected meanwhile. No client could renew a
/// lock during the pause. A new term continues from the newest entry, so the pause shortens no lease.
const PAUSE_US_MAX: i64 = 2_000_000;
/// If the engine has not had the log check its files for so long, it may be waiting for a disk that hangs.
const ENGINE_SILENCE_US: i64 = 1_500_000;

/// The part of a node that runs on the log's thread.
pub(super) struct Driver {
    core: Core,
    node: Arc<Node>,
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
    /// When the engine last had the log check its files, or the node probed the disk instead.
    last_check_us: i64,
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
    /// No entries are read for followers before this time, because the last read has failed.
    next_read_us: i64,
    /// Changes of members that wait for the one before them.
    changes: VecDeque<MemberChange>,
}

impl Driver {
    /// Starts the node with the entries that were found in `log`.
    ///
    /// # Errors
    /// The reason why this node must not use the log.
    pub(super) fn open(
        membership: Membership,
        log: &OpeningLog,
        mut found: FoundEntries,
        clock: Arc<Clock>,
    ) -> Result<Self, &'static str> {
        let (Membership { options, send }, now_us) = (membership, clock.now_us());
        let ballot = found.check(log.ballot(), options.node, log.is_new())?;
        let committed = found.committed();
        let members = found.members()?;
        let (entries, last_records) = found.uncommitted.into_iter().unzip();
        let hard_state = HardState { term: ballot.term, vote: ballot.vote, committed: committed.number };
        let saved = Saved { hard_state, snapshot: found.base.id(), index: found.index, entries, members };
        let core = Core::new(options, saved);
        let node = Arc::new(Node::new(log.handle(), NodeState::new(0, committed)));
        node.state.set_members(core.members());
        Ok(Self {
            core,
            node,
            send,
            ballot,
            last_records,
            committed: committed.number,
            unwritten: VecDeque::new(),
            unsent: VecDeque::new(),
            ticked_us: now_us,
            last_check_us: now_us,
            clock,
            active_us: Cell::new(now_us),
            disk_free_bytes: u64::MAX,
            log_free_bytes: 0,
            taken: None,
            snapshots: found.snapshot.into_iter().collect(),
            download: None,
            next_download_us: now_us,
            next_read_us: now_us,
            changes: VecDeque::new(),
        })
    }

    pub(super) fn node(&self) -> Arc<Node> {
        Arc::clone(&self.node)
    }

    /// Replaces entries by the snapshot that the engine has taken, once all of its State is committed and on disk.
    fn compact(&mut self, log: &Storage<'_>) -> io::Result<()> {
        let Some(taken) = self.taken.take() else { return Ok(()) };
        let last = match self.node.state.snapshot() {
            Some(Snapshot::Committed(last)) if taken.index() <= log.durable() => last,
            Some(_) => {
                self.taken = Some(taken);
                return Ok(());
            }
            None => return Ok(()),
        };
        let members = self.core.changed_members(last.number).map(Members::to_body);
        match taken.publish_in_cluster(last.id(), members) {
            Ok(snapshot) => {
                self.keep_snapshot(snapshot);
                self.core.compact(last.number);
                Ok(())
            }
            Err(error) if is_full(&error) => {
                tracing::warn!("Cannot compact the log: {error}");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Does all work of the core. Stops when something must be synced first, or the disk is full.
    fn work(&mut self, log: &mut Storage<'_>) -> io::Result<()> {
        if self.wants_space() {
            let answers = self.core.take_heartbeat_answers();
            self.send_all(answers);
        }
        loop {
            while let Some(work) = self.core.poll() {
                self.take(log, work)?;
            }
            let is_written = self.write(log)?;
            self.log_free_bytes = log.free_bytes();
            let is_durable = is_written && (!log.wants_sync() || is_made(Mistake::ConfirmBeforeSync));
            if !is_durable || !self.report_durable() {
                break;
            }
        }
        self.node.state.set_status(self.core.status());
        Ok(())
    }

    fn take(&mut self, log: &Storage<'_>, work: Work) -> io::Result<()> {
        // First: what is committed after a deposition must not release the replies of the deposed leader.
        self.node.state.set_status(self.core.status());
        self.send_all(work.messages);
        if let Some(state) = work.hard_state
            && (state.term, state.vote) != (self.ballot.term, self.ballot.vote)
        {
            self.ballot = Ballot { term: state.term, vote: state.vote, committed: self.committed, ..self.ballot };
            let ballot =
                if is_made(Mistake::ForgetVote) { Ballot { term: 0, vote: 0, ..self.ballot } } else { self.ballot };
            log.save_ballot(ballot)?;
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
                self.node.state.set_members(self.core.members());
                if !is_made(Mistake::ForgetMembers) {
                    // If all nodes forgot this in a restart, they could wait for the vote of a node that is gone.
                    self.ballot.committed = entry.number;
                    log.save_ballot(self.ballot)?;
                }
            }
            self.node.state.commit(entry, index);
        }
        if let Some(question) = work.confirmed {
            self.node.state.confirm(question);
        }
        Ok(())
    }

    /// Writes entries to the log. Returns false if the disk is full.
    fn write(&mut self, log: &mut Storage<'_>) -> io::Result<bool> {
        while let Some(entry) = self.unwritten.front() {
            let progress = || self.send_signs_of_life();
            if entry.body.len() > PIECE_BYTES {
                progress();
            }
            // The core commits an entry before it is written here. If a restart forgot this, the node could count the
            // majority of members that have changed twice since, and two majorities could exclude each other.
            let known = self.core.status().committed.min(entry.number);
            let committed = if is_made(Mistake::ForgetMembers) { self.committed } else { known };
            let place = Place { term: entry.term, number: entry.number, committed };
            let (records, span) = match log.append(place, &entry.body, &progress) {
                Err(error) if is_full(&error) => return Ok(false),
                written => written?,
            };
            self.core.note_written(EntryId { term: entry.term, number: entry.number }, span);
            self.last_records.truncate((entry.number - self.committed - 1) as usize);
            let counts_more = records == 0 && is_made(Mistake::CountAllEntries);
            self.last_records.push_back(log.last() + u64::from(counts_more));
            self.unwritten.pop_front();
        }
        Ok(true)
    }

    /// Writes to the disk if this node leads and its engine is silent. If the disk hangs, the node then sends no
    /// heartbeats, and another one leads.
    fn probe_disk(&mut self, log: &Storage<'_>) -> io::Result<()> {
        if self.clock.now_us() - self.last_check_us <= ENGINE_SILENCE_US {
            return Ok(());
        }
        self.last_check_us = self.clock.now_us();
        if self.core.status().leads { log.probe_disk() } else { Ok(()) }
    }

    /// Fails if someone has deleted a file that a restart needs. Writes to such a file succeed, but the node must not
    /// count for a majority any more.
    fn fail_if_deleted(deleted_file: Option<String>) -> io::Result<()> {
        let Some(file) = deleted_file else { return Ok(()) };
        Err(io::Error::other(format!(
            "{file} was deleted or replaced. If this node does not start again, empty its `dir`, start it, and send the \
             command CLUSTER MEET that it logs"
        )))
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
            self.node.state.note_pause();
        }
    }

    fn send_signs_of_life(&self) {
        self.note_activity();
        self.send_all(self.core.signs_of_life());
    }

    fn send_all(&self, messages: Vec<Outgoing>) {
        // The log gets space only in large pieces, and may have taken one since the last tick.
        let usable_bytes = self.disk_free_bytes.saturating_sub(self.node.log.segment_bytes());
        let total_bytes = self.log_free_bytes.saturating_add(usable_bytes);
        let space = Space { reserve_bytes: self.node.log.usable_bytes(), total_bytes };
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

impl LogDriver for Driver {
    fn has_input(&self) -> bool {
        self.node.has_input()
    }

    fn next_tick_us(&self) -> i64 {
        self.ticked_us + TICK_US
    }

    fn awaits_commit(&self) -> bool {
        let status = self.core.status();
        status.leads && status.committed < status.last
    }

    fn wants_space(&self) -> bool {
        !self.unwritten.is_empty()
    }

    fn step(&mut self, log: &mut Storage<'_>, appended: Appended) -> io::Result<()> {
        self.probe_disk(log)?;
        let input = self.node.take_inbox();
        let now_us = self.clock.now_us();
        let due_ticks = u64::try_from((now_us - self.ticked_us) / TICK_US).unwrap_or(0);
        if due_ticks > 0 {
            self.note_activity();
            // The other nodes commit an entry that the leader cannot write. But its replies wait until it is written.
            if self.node.state.take_pause() || self.wants_space() {
                self.core.step_down();
            }
            // After a pause one tick is enough: the messages that arrived meanwhile must be read before an election.
            self.ticked_us = now_us;
            self.core.tick(self.node.state.is_behind() && !is_made(Mistake::ProposeLater));
            self.node.state.set_peers(self.core.peers());
            self.offer_snapshots();
            self.disk_free_bytes = log.disk_free_bytes().unwrap_or(u64::MAX);
        }
        let refuses_entries = self.wants_space() || self.node.state.is_far_behind();
        let mut about_snapshots = Vec::new();
        for (from, bytes) in input.messages {
            let about_snapshot = self.core.receive(from, bytes, refuses_entries).map_err(io::Error::other)?;
            about_snapshots.extend(about_snapshot.map(|message| (from, message)));
        }
        if due_ticks > 0 {
            // After the messages, because they may commit what has waited while this node wrote a long entry.
            let is_full = self.node.majority.check(self.node.log.release_bytes_min(), 0).is_err();
            self.core.step_down_if_stalled(due_ticks, is_full);
        }
        let mut is_proposed = false;
        for body in appended.batches {
            self.node.state.set_status(self.core.status());
            is_proposed = self.node.state.may_propose(appended.term);
            if is_proposed || is_made(Mistake::ProposeLater) && self.core.status().accepts {
                self.core.propose(body);
            } else {
                self.node.state.lose(appended.term);
            }
        }
        if let Some(successor) = input.successor {
            self.core.transfer_leadership(successor);
            self.node.state.finish_resignation(self.core.status());
        }
        if let Some(question) = input.question {
            self.node.state.set_status(self.core.status());
            if self.node.state.may_ask() {
                self.core.confirm_leadership(question);
            }
        }
        self.changes.extend(input.changes);
        while let Some(change) = self.changes.front()
            && self.core.propose_change(change)
        {
            self.changes.pop_front();
        }
        self.send_stored_entries(log, now_us);
        self.work(log)?;
        if self.core.status().leads {
            self.node.majority.set(self.core.majority_space());
        }
        // Else replies would be sent before their entries are committed.
        assert!(
            !is_proposed || self.wants_space() || log.last() == appended.last,
            "engine and log count records alike"
        );
        for (from, message) in about_snapshots {
            self.take_snapshot_message(log, from, message, now_us)?;
        }
        self.taken = appended.snapshot.or(self.taken.take());
        self.compact(log)
    }

    fn synced(&mut self, log: &mut Storage<'_>) -> io::Result<()> {
        Self::fail_if_deleted(log.deleted_segment())?;
        if self.unwritten.is_empty() {
            self.report_durable();
        }
        self.work(log)
    }

    fn take_progress(&self) -> bool {
        self.node.state.take_progress()
    }

    fn check_files(&mut self, deleted_file: Option<String>) -> io::Result<()> {
        self.last_check_us = self.clock.now_us();
        Self::fail_if_deleted(deleted_file)
    }
}
