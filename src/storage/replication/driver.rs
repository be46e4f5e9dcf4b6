//! A Raft node: does the work that [`Core`] asks for, in the order that safety demands. It never waits for the disk.
//!
//! It gives term, vote and entries to the log's thread as jobs, and continues. Messages that promise something leave
//! when that is durable (`driver/promises.rs`). All others leave at once.
//!
//! One Raft entry holds a batch of the engine's *records*, one for each command. Replies wait for records, so the
//! driver also tracks with which record each entry ends.
//!
//! So reads continue during a slow fsync, and two followers can commit an entry that the leader has not written. If
//! that leader is deposed, its engine loads the entries that are in its files, and applies the rest as the disk stores
//! it.
//!
//! The node takes no further entries while more than 64 MB wait for the disk. If the disk hangs or has no space for an
//! entry, the node also steps down, and does not stand for election.

use super::core::{Core, ElectionReason, Event, LostEntries, Saved};
use super::inbox::Inbox;
use super::jobs::{Batch, Job, JobQueue, Outcome};
use super::members::{MemberChange, Members};
use super::node::Node;
use super::options::TICK_US;
use super::startup::{FoundEntries, Membership, SendMessage};
use super::state::{NodeState, Snapshot};
use super::work::{HardState, Outgoing, RaftEntry, Space, Work};
use crate::base::coverage::RareCase;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Clock;
use crate::storage::journal::{
    Appended, OpeningLog, PIECE_BYTES, RaftMeta, SnapshotWriter, SoundSnapshot, StoredHardState, changes_members,
    count_records, time_of_batch,
};
use catch_up::CatchUp;
use parking_lot::Mutex;
use promises::{Promise, Promises};
use snapshot_transfer::Download;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

mod catch_up;
mod promises;
mod snapshot_transfer;

/// The thread that has input for the driver takes its step, because to wake another thread would take as long.
pub(super) type SharedDriver = Arc<Mutex<Driver>>;

pub(super) struct Driver {
    core: Core,
    node: Arc<Node>,
    send: SendMessage,
    disk: Arc<JobQueue>,
    /// The jobs of this step. The log's thread gets them together.
    jobs: Vec<Job>,
    promises: Promises,
    /// The newest hard state, and the newest durable one.
    hard_state: StoredHardState,
    saved_hard_state: StoredHardState,
    /// Index of the last record after all jobs. The log also counts the records of replaced entries.
    last_record: u64,
    /// For each entry after the applied one, the index of its last record.
    last_records: VecDeque<u64>,
    ticked_us: i64,
    /// When the node last took a step or sent signs of life.
    active_us: i64,
    /// A snapshot that the engine has taken. It waits until its State is committed.
    taken: Option<Box<SnapshotWriter>>,
    /// The snapshots that this node can send to followers, newest first.
    snapshots: Vec<SoundSnapshot>,
    /// The snapshot that this node receives from the leader.
    download: Option<Download>,
    /// No download begins before this time, because the last one has failed.
    next_download_us: i64,
    catch_up: CatchUp,
    /// Changes of members that wait for the one before them.
    changes: VecDeque<MemberChange>,
    /// The node takes only outcomes. With messages, a slow disk would never finish its work.
    is_closing: bool,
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
        disk: Arc<JobQueue>,
    ) -> Result<SharedDriver, &'static str> {
        let Membership { options, send } = membership;
        let now_us = clock.now_us();

        let stored = found.check(log.hard_state(), options.node, log.is_new())?;
        let committed = found.committed();
        let members = found.members()?;
        let (entries, last_records) = found.uncommitted.into_iter().unzip();
        let hard_state = HardState { term: stored.term, vote: stored.vote, committed: committed.index };
        let saved = Saved { hard_state, snapshot: found.base.id(), log_index: found.log_index, entries, members };

        // All nodes may have restarted, so do not wait for a leader. If there is one, the pre-vote fails.
        let mut core = Core::new(options, saved);
        core.hurry_election();

        let state = NodeState::new(0, committed);
        state.set_members(committed.index, core.members());

        Ok(Arc::new_cyclic(|driver| {
            Mutex::new(Self {
                core,
                node: Arc::new(Node::new(log.handle(), state, clock, driver.clone())),
                send,
                disk,
                jobs: Vec::new(),
                promises: Promises::default(),
                hard_state: stored,
                saved_hard_state: stored,
                last_record: log.last_record(),
                last_records,
                ticked_us: now_us,
                active_us: now_us,
                taken: None,
                snapshots: found.snapshot.into_iter().collect(),
                download: None,
                next_download_us: now_us,
                catch_up: CatchUp::default(),
                changes: VecDeque::new(),
                is_closing: false,
            })
        }))
    }

    pub(super) fn node(&self) -> Arc<Node> {
        Arc::clone(&self.node)
    }

    pub(super) fn next_tick_us(&self) -> i64 {
        self.ticked_us + TICK_US
    }

    /// Takes all input, and does the work that follows from it. Only the node's own thread has `appended`, and ticks.
    /// After an error the log fails.
    pub(super) fn step(&mut self, appended: Option<Appended>) {
        if self.node.log.has_failed() {
            return;
        }
        if let Err(error) = self.try_step(appended) {
            return self.node.log.fail(&error);
        }

        if !self.jobs.is_empty() {
            self.disk.jobs.lock().append(&mut self.jobs);
            self.node.log.wake_writer();
        }

        if self.node.state.take_progress() {
            let status = self.core.status();
            if !status.leads || status.committed == status.last {
                // No batch waits for its commit, so the next one can start.
                self.node.log.end_gathering();
            }
            self.node.log.report_progress();
        }

        // Last, so that the messages and replies of this step do not wait for the log file.
        for event in self.core.take_events() {
            match event {
                Event::SteppedDown(line) => tracing::warn!("{line}"),
                Event::RoleChanged(line) => tracing::info!("{line}"),
                Event::Vote(line) => tracing::debug!("{line}"),
            }
        }
    }

    fn try_step(&mut self, appended: Option<Appended>) -> io::Result<()> {
        let Inbox { outcomes, messages, ended, successor, read_index_id, changes, .. } = self.node.take_inbox();
        let now_us = self.note_activity();

        // Step down before taking any input. An acknowledgement could otherwise release replies that were computed
        // before the pause.
        if self.node.state.take_pause() {
            self.core.step_down(ElectionReason::Pause);
        }
        outcomes.into_iter().for_each(|outcome| self.take_outcome(outcome, now_us));

        let due_ticks =
            appended.as_ref().map_or(0, |_| u64::try_from((now_us - self.ticked_us) / TICK_US).unwrap_or(0));
        if due_ticks > 0 {
            // Tick only once, even after a pause. More ticks could start an election while heartbeats wait in the
            // inbox.
            self.tick(now_us);
        }

        let refuses_entries = !messages.is_empty() && self.refuses_entries(now_us);
        let mut about_snapshots = Vec::new();
        for (from, bytes) in messages.into_iter().filter(|_| !self.is_closing && !self.node.state.has_lost_entries()) {
            match self.core.receive(from, bytes, refuses_entries) {
                Ok(about_snapshot) => about_snapshots.extend(about_snapshot.map(|message| (from, message))),
                Err(LostEntries) => self.node.state.note_lost_entries(),
            }
        }
        ended.into_iter().for_each(|node| self.core.note_ended(node));

        if due_ticks > 0 {
            // After the messages, because they may commit what has waited while this node sent a long entry.
            let is_full = self.node.majority.check(self.node.log.release_bytes_min(), 0).is_err();
            self.core.step_down_if_stalled(due_ticks, is_full);
        }

        // The engine's input: new records, a planned failover, and reads that wait for a ReadIndex.
        let last_proposed = appended.and_then(|appended| self.take_appended(appended));
        if let Some(successor) = successor {
            self.core.transfer_leadership(successor, self.node.state.transfer_reason());
            self.node.state.finish_resignation(self.core.status());
        }
        if let Some(read_index_id) = read_index_id {
            self.node.state.set_status(self.core.status());
            if self.node.state.may_ask() {
                self.core.confirm_leadership(read_index_id);
            }
        }

        // Raft allows one change of the members at a time, so the others stay in the queue.
        self.changes.extend(changes);
        while let Some(change) = self.changes.front()
            && self.core.propose_change(change)
        {
            self.changes.pop_front();
        }

        self.work()?;
        // If the counts differed, a commit would release the replies of records that are not committed.
        assert!(last_proposed.is_none_or(|last| last == self.last_record), "engine and log count records alike");

        if self.core.status().leads {
            self.node.majority.set(self.core.majority_space());
            self.read_stored_entries(now_us);
        }

        // Snapshots come last, so that their jobs follow those of the entries that this step has taken.
        about_snapshots.into_iter().for_each(|(from, message)| self.take_snapshot_message(from, message, now_us));
        self.compact();
        Ok(())
    }

    fn tick(&mut self, now_us: i64) {
        // The delays of the thread must not add up, or the election timeout would be longer than it is set.
        self.ticked_us = now_us - (now_us - self.ticked_us) % TICK_US;

        let is_disk_stuck = self.is_disk_stuck(now_us);
        // The other nodes commit the entries that the leader cannot write, but these stay in its memory.
        if is_disk_stuck {
            self.core.step_down(ElectionReason::StalledDisk);
        }

        // A node that could not serve clients at once leaves the election to the others.
        let mut is_behind = self.node.state.is_behind();
        Mistake::ProposeLater.replace(&mut is_behind, false);
        self.core.tick(is_disk_stuck || is_behind || self.node.state.has_lost_entries());

        self.node.state.set_peers(self.core.peers());
        self.offer_snapshots();
    }

    /// Whether the disk is full or hangs. Both can last for days.
    fn is_disk_stuck(&self, now_us: i64) -> bool {
        self.disk.wants_space.load(Ordering::Relaxed)
            || self.node.log.disk_time().busy_us(now_us) > self.core.options().hung_disk_us()
    }

    /// Whether this node drops new entries of the leader, which sends them again later.
    fn refuses_entries(&self, now_us: i64) -> bool {
        let Node { log, state, .. } = &*self.node;
        let is_far_behind = log.is_disk_far_behind() || state.is_far_behind(log.unwritten_bytes());
        is_far_behind || self.is_disk_stuck(now_us) || self.installs_snapshot()
    }

    /// Proposes the batches of the engine. Returns the index of the last record, if it was proposed.
    fn take_appended(&mut self, appended: Appended) -> Option<u64> {
        let mut is_proposed = false;
        for body in appended.batches {
            self.node.state.set_status(self.core.status());
            is_proposed = self.node.state.may_propose(appended.epoch);
            let mut proposes = is_proposed;
            if is_made(Mistake::ProposeLater) {
                proposes |= self.core.status().accepts;
            }

            if proposes {
                self.core.propose(body);
            } else {
                // The engine ran these commands in a leadership that has ended. Their results may contradict the
                // entries of a later leader, so it must discard its data and load them again.
                self.node.state.lose(appended.epoch);
            }
        }

        self.taken = appended.snapshot.or(self.taken.take());
        self.is_closing = appended.is_final;
        is_proposed.then_some(appended.last)
    }

    fn take_outcome(&mut self, outcome: Outcome, now_us: i64) {
        match outcome {
            Outcome::Written(id, span) => self.core.note_written(id, span),
            Outcome::Durable(barrier) => {
                let promise = self.promises.take(barrier);
                self.keep_promise(promise);
            }
            Outcome::HardStateSaved(hard_state) => self.saved_hard_state = hard_state,
            Outcome::Published(snapshot) => self.keep_snapshot(snapshot),
            Outcome::EntriesRead(request, entries) => self.send_stored_entries(&request, entries, now_us),
            Outcome::PartRead { to, part, bytes } => self.send_part(to, part, bytes),
            Outcome::Download(outcome) => self.continue_download(outcome, now_us),
        }
    }

    /// Replaces entries by the snapshot that the engine has taken, once all of its State is committed and on disk.
    fn compact(&mut self) {
        let Some(snapshot) = self.taken.take() else { return };

        // The snapshot lists the members as of its last entry, so no change up to there may be pending.
        let is_settled =
            |index| index <= self.core.last_durable() && self.core.pending_change().is_none_or(|it| index < it);
        match self.node.state.snapshot() {
            Some(Snapshot::Committed(last)) if is_settled(last.index) && !self.installs_snapshot() => {
                let members = self.core.changed_members(last.index).map(Members::to_body);
                self.jobs.push(Job::Publish { snapshot, last: last.id(), members });
            }
            Some(_) => self.taken = Some(snapshot),
            None => self.jobs.push(Job::Discard(snapshot)),
        }
    }

    /// Does all work of the core.
    fn work(&mut self) -> io::Result<()> {
        // Publish the role first. If this node is no longer the leader, the commits below are those of another leader's
        // entries, and must not release the replies that wait here.
        self.node.state.set_status(self.core.status());

        let answers = self.core.take_heartbeat_answers();
        self.send_in_saved_term(answers);

        // A change of the members can commit further entries, because it changes the quorum.
        loop {
            while let Some(work) = self.core.poll() {
                self.take_work(work)?;
            }
            self.apply_committed()?;
            if !self.change_members() {
                break;
            }
        }

        let status = self.core.status();
        assert_eq!(status.term, self.hard_state.term, "the disk gets each term");
        assert_eq!(status.last, self.last_queued(), "the disk gets each entry");
        assert_eq!(status.committed, self.core.last_applied(), "the engine gets each commit");
        if status.leads && status.committed > status.durable {
            RareCase::CommitPrecedesOwnDisk.reach();
        }
        self.node.state.set_status(status);
        self.node.state.set_durable(status.durable);
        Ok(())
    }

    /// The index of the last entry that is written, or queued for the disk.
    fn last_queued(&self) -> u64 {
        self.core.last_applied() + self.last_records.len() as u64
    }

    /// Sends the messages that need no disk, and queues the writes. The other messages wait for these writes.
    fn take_work(&mut self, work: Work) -> io::Result<()> {
        self.send_all(work.messages);

        // Only a new term or vote needs a write of the hard state, because each entry carries the commit index. The
        // stored index must not exceed the durable entries, or a restart would take the log for damaged.
        let mut needs_barrier = !work.entries.is_empty();
        if let Some(HardState { term, vote, .. }) = work.hard_state
            && (term, vote) != (self.hard_state.term, self.hard_state.vote)
        {
            let committed = self.core.last_applied().min(self.core.last_durable()).max(self.hard_state.committed);
            self.save_hard_state(StoredHardState { term, vote, committed, ..self.hard_state });
            needs_barrier |= !is_made(Mistake::VoteBeforeSync);
        }

        let replaces_entries = work.entries.first().is_some_and(|first| first.index <= self.last_queued());
        if replaces_entries {
            RareCase::EntriesAreReplaced.reach();
        }
        work.entries.into_iter().try_for_each(|entry| self.append(entry))?;

        // A barrier reports when all earlier jobs are durable. Work without writes waits for the previous barrier,
        // because its messages may acknowledge the entries before it.
        if needs_barrier {
            self.jobs.push(Job::Barrier(self.promises.add_barrier(replaces_entries)));
        }
        if let Some(promise) = self.promises.add(Promise { work: work.number, messages: work.messages_when_durable }) {
            self.keep_promise(promise);
        }

        if let Some(read_index_id) = work.confirmed {
            self.node.state.confirm(read_index_id);
        }
        Ok(())
    }

    fn save_hard_state(&mut self, hard_state: StoredHardState) {
        let before = std::mem::replace(&mut self.hard_state, hard_state);
        assert!(hard_state.term >= before.term, "the term never falls");
        if hard_state.term == before.term && before.vote != 0 {
            assert_eq!(hard_state.vote, before.vote, "a node votes once in each term");
        }
        assert!(hard_state.committed >= before.committed, "a committed entry stays committed");
        self.jobs.push(Job::SaveHardState(hard_state));
    }

    /// Queues an entry for the disk. It replaces the entry with its index, and all later ones.
    fn append(&mut self, RaftEntry { term, index, body }: RaftEntry) -> io::Result<()> {
        let records = count_records(&body).ok_or(io::ErrorKind::InvalidData)?;
        let applied = self.core.last_applied();
        assert!(index > applied, "no entry replaces a committed one");
        assert!(index <= self.last_queued() + 1, "the log has no gap");
        // Otherwise the next start would take the manifest for an older copy.
        assert!(term <= self.hard_state.term, "a term is stored before its entries");

        // The core can commit an entry before it is written. If a restart forgot this, the node could count the
        // majority of members that have changed twice since, and two majorities could exclude each other.
        let committed = if is_made(Mistake::ForgetMembers) { applied } else { self.core.status().committed.min(index) };

        self.last_record += u64::from(records);
        self.last_records.truncate((index - applied - 1) as usize);
        let mut last_record = self.last_record;
        Mistake::CountAllEntries.replace(&mut last_record, self.last_record + u64::from(records == 0));
        self.last_records.push_back(last_record);

        if let Some(at) = time_of_batch(&body) {
            let anchor = self.node.arrivals.lock().note(term, at, self.hard_state.term, &self.node.clock);
            self.jobs.extend(anchor.map(Job::SaveAnchor));
        }

        self.node.log.add_unwritten(body.len());
        self.jobs.push(Job::Append(Batch { meta: RaftMeta { term, index, committed }, body, records }));
        Ok(())
    }

    /// The disk has what `promise` has waited for, so its votes and acknowledgements may leave.
    fn keep_promise(&mut self, promise: Promise) {
        let StoredHardState { term, vote, .. } = self.saved_hard_state;
        assert!(promise.messages.iter().all(|it| it.is_backed_by(term, vote)), "a promised term or vote is durable");
        self.core.persisted(promise.work);
        self.send_all(promise.messages);
    }

    /// Passes committed entries to the engine, also those that only other disks have. A change of the members delays
    /// no later entry, because leases would run while their renewals get no reply.
    fn apply_committed(&mut self) -> io::Result<()> {
        while let Some(entry) = self.core.next_committed() {
            if changes_members(&entry.body) {
                let members = Members::from_body(&entry.body).ok_or(io::ErrorKind::InvalidData)?;
                self.core.add_pending_change(entry.index, members);
            }
            self.core.set_applied(entry.index);
            self.node.state.commit(entry, self.last_records.pop_front().expect("a committed entry is in the log"));
        }
        Ok(())
    }

    /// Lets the next change of the members take effect once its commit is durable. Until then this node counts the
    /// majority of the earlier members, which overlaps each majority of the new ones. Returns true after a change,
    /// because the core then has new work.
    fn change_members(&mut self) -> bool {
        let Some(index) = self.core.pending_change().filter(|index| self.save_commit(*index)) else { return false };
        self.core.apply_pending_change();
        self.node.state.set_members(index, self.core.members());
        true
    }

    /// Stores that the change of the members with this `index` is committed, and returns whether that is durable. If
    /// all nodes forgot it in a restart, they could wait for the vote of a node that is gone.
    fn save_commit(&mut self, index: u64) -> bool {
        if is_made(Mistake::ForgetMembers) {
            return true;
        }

        if self.hard_state.committed < index && index <= self.core.last_durable() {
            self.save_hard_state(StoredHardState { committed: index, ..self.hard_state });
        }
        index <= self.saved_hard_state.committed
    }

    /// Returns the time. A leader steps down after a long pause, even if no other node could be elected meanwhile. No
    /// client could renew a lock. A new term continues from the newest entry, so the pause shortens no lease.
    fn note_activity(&mut self) -> i64 {
        let now_us = self.node.clock.now_us();
        let paused_us = now_us - self.active_us;
        self.active_us = now_us;

        if paused_us > self.core.options().stall_ticks_max() as i64 * TICK_US {
            self.node.state.note_pause();
        }
        now_us
    }

    /// Sends messages that promise nothing new but their term, or drops them while that is not durable. The leader
    /// repeats what they answer.
    fn send_in_saved_term(&mut self, mut messages: Vec<Outgoing>) {
        messages.retain(|message| message.term() <= self.saved_hard_state.term);
        self.send_all(messages);
    }

    fn send_all(&mut self, messages: Vec<Outgoing>) {
        let total_bytes = self.disk.space_bytes.load(Ordering::Relaxed);
        let space = Space { reserve_bytes: self.node.log.usable_bytes(), total_bytes };
        for mut message in messages {
            message.set_space(space);
            if let Some(send_parts) = self.node.send_parts.get()
                && let Some((to, parts)) = message.encode_parts()
            {
                send_parts(to, parts);
                continue;
            }

            let Some((to, bytes)) = message.encode() else { continue };
            let is_long = bytes.len() > PIECE_BYTES;
            (self.send)(to, bytes);
            if is_long {
                // Encoding a long entry takes time, in which this node does not tick. That must neither count as a
                // pause, nor make the followers start an election.
                self.note_activity();
                self.send_all(self.core.signs_of_life());
            }
        }
    }
}
