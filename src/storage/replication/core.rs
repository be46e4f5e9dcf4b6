//! One Raft node without I/O: wraps the `RawNode` of raft-rs (the crate `raft`).
//!
//! The driver passes in ticks, messages and proposals, and takes out [`Work`], which is the `Ready` of raft-rs.
//! This module adds what raft-rs lacks: a leader steps down if it cannot commit, a node notices that it has lost
//! entries, and a change of the members waits until its commit is on disk.
//!
//! Some of this writes fields of raft-rs, so `Cargo.toml` pins its version. Each such place says why, and must be
//! checked against the source of a new version.

use super::log_index::LogIndex;
use super::members::{MemberChange, Members};
use super::message::{decode, is_possible};
use super::options::RaftOptions;
use super::snapshot_message::SnapshotMessage;
use super::store::Store;
use super::work::{HardState, Outgoing, RaftEntry, Space, Status, Work};
use crate::base::mistake::{Mistake, is_made};
use crate::storage::journal::{EntryId, NodeId, changes_members};
use bytes::Bytes;
use election::Election;
use events::Events;
use raft::eraftpb::{self, Entry, EntryType, Message, MessageType};
use raft::{Config, ProgressState, RawNode, ReadOnlyOption, StateRole};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

mod catch_up;
mod election;
mod events;

pub(crate) use events::ElectionReason;
pub(super) use events::Event;

/// Bytes of entries in one message.
const MESSAGE_BYTES: u64 = 1 << 20;
/// Messages with entries that a follower has not answered.
const MESSAGES_IN_FLIGHT: usize = 256;
/// A learner that lags by less than this votes from then on.
const LEARNER_LAG_TICKS: u32 = 100;

/// The part of the log that is on disk when a node starts.
#[derive(Debug, Default)]
pub(super) struct Saved {
    pub(super) hard_state: HardState,
    /// The last entry in the snapshot.
    pub(super) snapshot: EntryId,
    /// The places of all entries after it.
    pub(super) log_index: LogIndex,
    /// The entries after the committed one.
    pub(super) entries: Vec<RaftEntry>,
    /// The members as of the last committed entry; `None` if they never changed.
    pub(super) members: Option<Members>,
}

/// The least time between two attempts to send a long entry to a follower whose log is unknown.
const RESEND_TICKS: u64 = 100;
/// [`RaftOptions::stall_ticks_max`] and [`RESEND_TICKS`] grow by one tick for this many bytes of waiting entries.
const BYTES_PER_TICK: u64 = 100_000;

/// The node lacks entries that it had on disk, so its files are an older copy. It may also have forgotten a vote.
#[derive(Debug)]
pub(super) struct LostEntries;

/// A Raft node without I/O, clock or threads.
pub(super) struct Core {
    node: RawNode<Store>,
    options: RaftOptions,
    election: Election,
    events: Events,
    /// See [`Core::set_applied`].
    applied: u64,
    /// The last entry that raft-rs has offered to apply. It offers only those that this node has on disk.
    offered: u64,
    /// The tick of the last answer of each follower to this leader.
    answered: BTreeMap<NodeId, u32>,
    /// The members since each of these entries, oldest first. Never empty.
    members: Vec<(u64, Members)>,
    /// The changes of the members among the applied entries that have no effect yet, oldest first. For raft-rs, the
    /// applied entries end before the first one, so it neither stands for election nor proposes another change.
    pending_changes: VecDeque<(u64, Members)>,
    ticks: u32,
    /// The last entry at the last multiple of [`LEARNER_LAG_TICKS`]. A learner that has it may vote.
    earlier_last: u64,
    /// What [`Outgoing::set_space`] has told this leader, and at which tick. A new leader assumes that all other
    /// nodes have space.
    space: BTreeMap<NodeId, (Space, u32)>,
    stall: Option<Stall>,
    /// The last probe that each follower was sent.
    probes: BTreeMap<NodeId, Probe>,
    /// The last tick at which [`Core::take_wanted_runs`] did not wait for answers.
    read_tick: u32,
}

/// How long the leader still waits to commit the entry after `committed`.
struct Stall {
    committed: u64,
    ticks_left: u64,
}

/// A message with entries for a follower whose log is unknown.
struct Probe {
    term: u64,
    index: u64,
    sent_tick: u32,
}

impl Core {
    /// Starts a node with what is on its disk. Entries up to the committed one count as applied.
    pub(super) fn new(options: RaftOptions, saved: Saved) -> Self {
        let EntryId { term: base_term, index: base } = saved.snapshot;
        let members = saved.members.unwrap_or_else(|| options.members.clone());
        let HardState { term, vote, committed } = saved.hard_state;

        // The commit index is stored lazily, so it may be older than the snapshot, whose entries are all committed.
        let commit = committed.max(base);
        let mut store = Store::new(saved.snapshot, commit, saved.log_index, members.to_conf_state());
        store.append(saved.entries.into_iter().map(to_entry));
        store.set_hard_state(eraftpb::HardState { term: term.max(base_term), vote, commit, ..Default::default() });

        let config = Config {
            id: options.node,
            applied: commit,
            heartbeat_tick: options.heartbeat_ticks,
            election_tick: options.election_ticks.start,
            min_election_tick: options.election_ticks.start,
            max_election_tick: options.election_ticks.end,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: MESSAGES_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            // Followers learn what is committed with the next entry or heartbeat.
            skip_bcast_commit: true,
            read_only_option: if is_made(Mistake::ReadByLease) {
                ReadOnlyOption::LeaseBased
            } else {
                ReadOnlyOption::Safe
            },
            ..Config::default()
        };

        // `core/events.rs` writes the lines for operators instead of raft-rs.
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, store, &logger).expect("the options are valid");

        let election = Election::new(options.seed);
        let is_alone = members.voters.keys().eq([&options.node]);
        let mut core = Self {
            node,
            options,
            election,
            events: Events::new(),
            applied: commit,
            offered: commit,
            answered: BTreeMap::new(),
            members: vec![(0, members)],
            pending_changes: VecDeque::new(),
            ticks: 0,
            earlier_last: u64::MAX,
            space: BTreeMap::new(),
            stall: None,
            probes: BTreeMap::new(),
            read_tick: 0,
        };

        if is_alone {
            // No other node can object, so it need not wait for the election timeout.
            core.node.campaign().expect("the only member may lead");
        }
        core.draw_election_timeout();
        core.note_role(ElectionReason::Start);
        core
    }

    pub(super) fn options(&self) -> &RaftOptions {
        &self.options
    }

    /// Advances the timers. A node that `is_unfit` can serve no client, so it does not stand for election.
    pub(super) fn tick(&mut self, is_unfit: bool) {
        self.tick_election(is_unfit);
        self.ticks += 1;

        // Keep these ready for an election: a new leader assumes that each voter has space, and has no answers yet.
        if !self.status().leads {
            let others = self.members().voters.keys().copied().filter(|node| *node != self.options.node);
            self.space = others.map(|node| (node, (Space::UNLIMITED, self.ticks))).collect();
            self.answered.clear();
        }

        if self.ticks.is_multiple_of(LEARNER_LAG_TICKS) {
            self.earlier_last = self.node.raft.raft_log.last_index();
        }
        self.promote_learner();
        self.unload_entries();
    }

    /// Must be called with each tick, and with the number of ticks that were due: a pause makes the caller skip some.
    ///
    /// A follower that lags or has a full disk answers heartbeats, so raft-rs does not notice that no majority stores
    /// entries. If the majority `is_full`, the engine refuses even renewals, so no entry waits. That also counts as
    /// stalled.
    pub(super) fn step_down_if_stalled(&mut self, due_ticks: u64, is_full: bool) {
        let Status { leads, last, committed, .. } = self.status();
        let earlier = self.stall.take().filter(|stall| stall.committed == committed);
        if !leads || last == committed && !is_full {
            return;
        }

        // The countdown restarts with each commit, and is longer if large entries wait. Entries that are proposed
        // during the countdown add no time, or a client that writes all the time could extend it forever.
        let ticks_left = match earlier {
            Some(stall) => stall.ticks_left.saturating_sub(due_ticks),
            None => self.options.stall_ticks_max() + self.node.store().bytes_after(committed) / BYTES_PER_TICK,
        };
        self.stall = Some(Stall { committed, ticks_left });

        if ticks_left == 0 {
            self.step_down(if is_full { ElectionReason::FullQuorum } else { ElectionReason::NoCommit });
        }
    }

    /// Whether the leader probes the log of `node`: it does not know with which entry the two logs begin to differ.
    fn is_probing(&self, node: NodeId) -> bool {
        self.node.raft.prs().get(node).is_some_and(|progress| progress.state == ProgressState::Probe)
    }

    /// Whether `message` repeats entries that are probably still on their way. While raft-rs probes the log of a
    /// follower, it repeats its message after each answer to a heartbeat.
    fn is_early_repeat(&mut self, message: &Message) -> bool {
        if message.entries.is_empty() || !self.is_probing(message.to) {
            return false;
        }

        // A long entry needs time to arrive. Dropping a repeat is safe, because Raft tolerates lost messages.
        let bytes: u64 = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        let pause_ticks = if bytes > MESSAGE_BYTES { RESEND_TICKS + bytes / BYTES_PER_TICK } else { 1 };
        let Message { term, index, .. } = *message;
        let is_repeat = self.probes.get(&message.to).is_some_and(|last| {
            (last.term, last.index) == (term, index) && u64::from(self.ticks - last.sent_tick) < pause_ticks
        });

        if !is_repeat {
            self.probes.insert(message.to, Probe { term, index, sent_tick: self.ticks });
        }
        is_repeat
    }

    /// Ends the leadership of this node, unless no other node votes, or it has served no client yet.
    pub(super) fn step_down(&mut self, reason: ElectionReason) {
        if self.status().leads && self.node.raft.commit_to_current_term() && self.members().voters.len() > 1 {
            // raft-rs has no call to resign. The term stays the same, so the node keeps its vote, and cannot vote
            // twice.
            self.node.raft.become_follower(self.node.raft.term, 0);
            self.draw_election_timeout();
            self.note_role(reason);
        }
    }

    /// Takes a message of another node. Ignores one that is invalid, or not for this node. Returns one about a
    /// snapshot: the caller sends and receives those.
    ///
    /// With `refuses_entries`, ignores new entries, because they would fill the memory. The leader sends them again.
    ///
    /// # Errors
    /// The caller must give this node no further message or tick, because others count on the lost entries.
    pub(super) fn receive(
        &mut self,
        from: NodeId,
        bytes: Bytes,
        refuses_entries: bool,
    ) -> Result<Option<SnapshotMessage>, LostEntries> {
        // Do not check that the sender is a member: this node may lack the entry that has added it.
        let is_valid = |message: &Message| message.from == from && message.to == self.options.node;
        let Some(message) = decode(bytes).filter(is_valid).filter(is_possible) else { return Ok(None) };

        if let Some(about_snapshot) = SnapshotMessage::from_message(&message) {
            return Ok((message.term == self.node.raft.term).then_some(about_snapshot));
        }
        if refuses_entries && message.get_msg_type() == MessageType::MsgAppend {
            return Ok(None);
        }

        // A leader caps the commit index in a heartbeat at the last entry that this node has acknowledged. If the log
        // ends before that, the node has lost entries.
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat && message.term >= self.node.raft.term;
        if is_heartbeat && message.commit > self.node.raft.raft_log.last_index() {
            return Err(LostEntries);
        }
        if self.rejects_confirmed_entry(&message) {
            // raft-rs could send the entries again, before a heartbeat has shown the node that it has lost them.
            return Ok(None);
        }

        if let Some(space) = Space::of(&message) {
            self.space.insert(from, (space, self.ticks));
            if message.term == self.node.raft.term {
                self.answered.insert(from, self.ticks);
            }
        }

        let reason = self.reason_of(&message);
        self.note_vote(&message);
        self.observe_election(&message);

        if message.get_msg_type() == MessageType::MsgHeartbeatResponse && self.is_probing(from) {
            // A node that has hung answers thousands of heartbeats at once, and raft-rs builds a probe of up to
            // `max_msg_size` for each answer. It has no separate limit for probes, so lower this one for the step. With
            // 0, a message has one entry.
            self.node.raft.max_msg_size = 0;
        }
        // An error says that the message is outdated.
        let _ = self.node.step(message);
        self.node.raft.max_msg_size = MESSAGE_BYTES;

        self.draw_election_timeout();
        self.note_role(reason);
        Ok(None)
    }

    /// Whether a follower says that it lacks an entry which it has confirmed to this leader. Either the message is
    /// outdated, or the follower has started with an older copy of its files.
    fn rejects_confirmed_entry(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        let is_rejection = message.reject && message.get_msg_type() == MessageType::MsgAppendResponse;
        is_rejection
            && message.term == raft.term
            && raft.prs().get(message.from).is_some_and(|progress| message.index <= progress.matched)
    }

    /// Removes the answers to heartbeats from the next [`Work`]. They promise only their term, and must not wait for
    /// entries. Also, raft-rs keeps a record of each `Work` until it is durable, which can take days.
    pub(super) fn take_heartbeat_answers(&mut self) -> Vec<Outgoing> {
        let is_answer = |it: &mut Message| it.get_msg_type() == MessageType::MsgHeartbeatResponse;
        self.node.raft.msgs.extract_if(.., is_answer).map(Outgoing).collect()
    }

    /// A message to another node about a snapshot.
    pub(super) fn about_snapshot(&self, to: NodeId, message: SnapshotMessage) -> Outgoing {
        self.outgoing(to, message.into_message())
    }

    /// Tells the leader that this node has all entries up to `index` on disk.
    pub(super) fn confirm_entries(&self, to: NodeId, index: u64) -> Outgoing {
        let mut message = Message { index, commit: self.node.raft.raft_log.committed, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppendResponse);
        self.outgoing(to, message)
    }

    /// Heartbeats that prevent an election while this leader encodes long entries and does nothing else.
    pub(super) fn signs_of_life(&self) -> Vec<Outgoing> {
        let mut heartbeat = Message::default();
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        let others = self.members().iter().filter(|(node, _)| *node != self.options.node && self.status().leads);
        others.map(|(to, _)| self.outgoing(to, heartbeat.clone())).collect()
    }

    fn outgoing(&self, to: NodeId, message: Message) -> Outgoing {
        let message = Message { to, from: self.options.node, term: self.node.raft.term, ..message };
        Outgoing(message)
    }

    /// The followers that need a snapshot: the leader has removed entries that they lack.
    pub(super) fn take_lagging(&mut self) -> BTreeSet<NodeId> {
        self.node.mut_store().take_lagging()
    }

    /// Whether this node has the entry `last` of the leader, and all before it.
    pub(super) fn has_entry(&self, last: EntryId) -> bool {
        let log = &self.node.raft.raft_log;
        last.index <= log.committed || log.match_term(last.index, last.term)
    }

    /// Index of the last entry that is on disk.
    pub(super) fn last_durable(&self) -> u64 {
        self.node.raft.raft_log.persisted
    }

    /// Forgets the entries up to `index`, which a snapshot replaces, except for the last `kept_bytes` of them.
    pub(super) fn compact(&mut self, index: u64, kept_bytes: u64) {
        assert!(index <= self.applied, "a snapshot replaces only committed entries");
        self.node.mut_store().compact(index, kept_bytes);
        self.unload_entries();

        // Keep the last list up to `index`, because it still applies after that entry.
        let outdated = self.members.partition_point(|(since, _)| *since <= index).saturating_sub(1);
        self.members.drain(..outdated);
    }

    /// Continues after a snapshot of the leader, as a restart does: all entries of this node are gone.
    pub(super) fn install_snapshot(&mut self, hard_state: HardState, last: EntryId, members: Option<Members>) {
        let saved = Saved { hard_state, snapshot: last, members, ..Saved::default() };
        let before = std::mem::replace(self, Self::new(self.options.clone(), saved));
        self.events = before.events.after_snapshot();
    }

    /// The members whose majority this node counts. A pending change is not included.
    pub(super) fn members(&self) -> &Members {
        &self.members.last().expect("never empty").1
    }

    /// The members as of an entry that is not older than the newest snapshot; `None` if they are those that the cluster
    /// began with.
    pub(super) fn changed_members(&self, index: u64) -> Option<&Members> {
        let (_, members) = self.members.iter().rfind(|(since, _)| *since <= index)?;
        Some(members).filter(|members| **members != self.options.members)
    }

    /// Proposes a change of the members. Returns false if the one before it is not committed yet. Does nothing if the
    /// change is impossible, or if this node does not lead.
    pub(super) fn propose_change(&mut self, change: &MemberChange) -> bool {
        let members = self.members().with(change);
        if !self.status().accepts || members == *self.members() {
            return true;
        }

        // One change at a time, so that each old majority overlaps each new one.
        let raft = &mut self.node.raft;
        if raft.has_pending_conf() {
            return false;
        }

        // `propose_conf_change` would parse the body as protobuf, but ours is a list of the members. So append the
        // entry directly, and set `pending_conf_index` as raft-rs would: it makes `has_pending_conf` refuse the next
        // change until this one is applied.
        let entry = to_entry(RaftEntry { term: 0, index: 0, body: members.to_body() });
        raft.pending_conf_index = raft.raft_log.last_index() + 1;
        let is_appended = raft.append_entry(&mut [entry]);
        raft.bcast_append();
        is_appended
    }

    /// Proposes that a learner votes, once it has nearly caught up.
    fn promote_learner(&mut self) {
        let progress = self.node.raft.prs();
        let has_caught_up = |node: &&NodeId| {
            progress.get(**node).is_some_and(|learner| self.answers(**node) && learner.matched >= self.earlier_last)
        };
        if let Some(node) = self.members().learners.keys().find(has_caught_up).copied() {
            // If another change is under way, the next tick tries again.
            self.propose_change(&MemberChange::Promote(node));
        }
    }

    /// The committed entry `index` changes the members. Must be called before that entry counts as applied.
    pub(super) fn add_pending_change(&mut self, index: u64, members: Members) {
        assert_eq!(index, self.applied + 1, "a change of the members is noted before it is applied");
        self.pending_changes.push_back((index, members));
    }

    /// The entry of the oldest change of the members that is committed, but has no effect yet.
    pub(super) fn pending_change(&self) -> Option<u64> {
        self.pending_changes.front().map(|(index, _)| *index)
    }

    /// Lets the oldest pending change of the members take effect. The caller must have stored that it is committed.
    pub(super) fn apply_pending_change(&mut self) {
        let Some((index, members)) = self.pending_changes.pop_front() else { return };
        let (_, before) = self.members.last().expect("never empty");
        for step in before.steps_to(&members) {
            self.node.apply_conf_change(&step).expect("the change of one voter is valid");
        }

        let raft = &mut self.node.raft;
        let mut is_removed = !members.voters.contains_key(&self.options.node);
        Mistake::LeadAfterRemoval.replace(&mut is_removed, false);
        if is_removed && raft.state == StateRole::Leader {
            // raft-rs would continue to lead, and panic with the next entry.
            raft.become_follower(raft.term, 0);
            self.note_role(ElectionReason::Removal);
        }

        self.members.push((index, members));
        self.set_applied(self.applied);
    }

    /// Appends an entry and returns its index. Only a node whose [`Status::accepts`] is true may call this: raft-rs
    /// would forward the entry, or drop it.
    pub(super) fn propose(&mut self, body: Bytes) -> u64 {
        assert!(self.status().accepts, "a node that does not lead cannot propose");

        let mut message = Message { from: self.options.node, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.entries.push(Entry { data: body, ..Entry::default() });
        self.node.raft.step(message).expect("it leads");
        self.node.raft.raft_log.last_index()
    }

    /// For each other node: the indices from its last confirmed entry to the last one of this node, and whether it has
    /// answered lately. Correct on the leader only.
    pub(super) fn peers(&self) -> impl Iterator<Item = (NodeId, Range<u64>, bool)> {
        let raft = &self.node.raft;
        let own = self.options.node;
        let last = raft.raft_log.last_index();
        let peers = raft.prs().iter().filter(move |(node, _)| **node != own);
        peers.map(move |(node, progress)| (*node, progress.matched..last, self.answers(*node)))
    }

    fn answers(&self, node: NodeId) -> bool {
        self.answered.get(&node).is_some_and(|tick| self.ticks.wrapping_sub(*tick) <= self.options.answer_ticks_max())
    }

    /// How many bytes a majority of the members can still write, minus the uncommitted entries. Correct on the leader
    /// only. The leader's own disk counts as one with space, a node that does not answer as a full one. But a leader
    /// that hears no majority keeps the last reports. It will step down, and must not blame a disk until then.
    pub(super) fn majority_space(&self) -> Space {
        let is_silent = |node: &NodeId| {
            self.space.get(node).is_some_and(|(_, at)| self.ticks - at > self.options.silent_ticks_max())
        };
        let voters = &self.members().voters;
        let hears_majority = voters.keys().filter(|node| !is_silent(node)).count() > voters.len() / 2;

        let of = |node| match self.space.get(node) {
            _ if hears_majority && is_silent(node) => Space::NONE,
            known => known.map_or(Space::UNLIMITED, |(space, _)| *space),
        };

        // The lower median is the largest value that a majority of the voters reaches.
        let of_majority = |field: fn(Space) -> u64| {
            let mut bytes: Vec<u64> = voters.keys().map(of).map(field).collect();
            bytes.sort_unstable();
            bytes.get(bytes.len().saturating_sub(1) / 2).copied().unwrap_or(u64::MAX)
        };

        let uncommitted_bytes = self.node.store().bytes_after(self.node.raft.raft_log.committed);
        Space {
            reserve_bytes: of_majority(|space| space.reserve_bytes),
            total_bytes: of_majority(|space| space.total_bytes).saturating_sub(uncommitted_bytes),
        }
    }

    /// Transfers the leadership to another node. Until that leads, or until the shortest election timeout has passed,
    /// this node takes no proposals. Ignores a node that cannot lead.
    pub(super) fn transfer_leadership(&mut self, to: NodeId, reason: ElectionReason) {
        // A follower would pass this on to the leader.
        if self.status().leads {
            self.events.transfer_reason = reason;
            self.node.transfer_leader(to);
        }
    }

    /// Starts a ReadIndex request, which asks the other nodes whether this one still leads. [`Work::confirmed`] returns
    /// its id when a quorum has answered.
    pub(super) fn confirm_leadership(&mut self, read_index_id: u64) {
        self.node.read_index(read_index_id.to_le_bytes().to_vec());
    }

    /// The next work. The caller must do all of it in this order, and may call other methods in between.
    pub(super) fn poll(&mut self) -> Option<Work> {
        if !self.node.has_ready() {
            return None;
        }

        let mut ready = self.node.ready();
        let mut work = Work { number: ready.number(), ..Work::default() };
        let number = |context: &[u8]| u64::from_le_bytes(context.try_into().expect("an id has eight bytes"));
        work.confirmed = ready.take_read_states().iter().map(|state| number(&state.request_ctx)).max();

        // A leader may send its entries before its own disk has them, because it counts itself only after `persisted`.
        let messages = ready.take_messages().into_iter().filter(|message| !self.is_early_repeat(message));
        work.messages = messages.map(Outgoing).collect();

        // raft-rs expects to read the new state from its store at once, although the disk gets it later.
        let store = self.node.mut_store();
        if let Some(hard_state) = ready.hs() {
            store.set_hard_state(hard_state.clone());
            let eraftpb::HardState { term, vote, commit, .. } = *hard_state;
            work.hard_state = Some(HardState { term, vote, committed: commit });
        }
        let entries = ready.take_entries();
        work.entries = entries.iter().map(from_entry).collect();
        store.append(entries);

        work.messages_when_durable = ready.take_persisted_messages().into_iter().map(Outgoing).collect();
        work.messages.iter().chain(&work.messages_when_durable).for_each(|message| self.note_vote(&message.0));

        // The caller takes committed entries from `next_committed`, which does not wait for the local disk. Only note
        // how far raft-rs has offered them.
        self.offered = ready.committed_entries().last().map_or(self.offered, |entry| entry.index);
        self.node.advance_append_async(ready);
        self.set_applied(self.applied);
        Some(work)
    }

    /// The committed entry after the applied one. It need not be on the disk of this node. The caller must have taken
    /// all work.
    pub(super) fn next_committed(&self) -> Option<RaftEntry> {
        let index = self.applied + 1;
        (index <= self.node.raft.raft_log.committed).then(|| from_entry(self.node.store().entry(index)))
    }

    /// The caller has taken the committed entries up to `index`.
    pub(super) fn set_applied(&mut self, index: u64) {
        assert!(index >= self.applied, "an applied entry stays applied");
        assert!(index <= self.node.raft.raft_log.committed, "only committed entries are applied");
        self.applied = index;

        // raft-rs must not count a pending change as applied, and panics if it is told of an entry that is not on disk.
        let effective = self.pending_change().map_or(index, |change| change - 1);
        self.node.advance_apply_to(effective.min(self.offered));
    }

    pub(super) fn last_applied(&self) -> u64 {
        self.applied
    }

    /// Hard state and entries of all work up to this number are durable.
    pub(super) fn persisted(&mut self, number: u64) {
        self.node.on_persist_ready(number);
    }

    pub(super) fn status(&self) -> Status {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        let mut has_committed_in_term = leads && raft.commit_to_current_term();
        Mistake::ServeEarly.replace(&mut has_committed_in_term, leads);

        Status {
            term: raft.term,
            leader: raft.leader_id,
            leads,
            accepts: has_committed_in_term && raft.lead_transferee.is_none(),
            last: raft.raft_log.last_index(),
            committed: raft.raft_log.committed,
            durable: raft.raft_log.persisted,
            memory_bytes: self.node.store().memory_bytes() as u64,
        }
    }
}

pub(super) fn to_entry(entry: RaftEntry) -> Entry {
    // raft-rs starts no election before it has applied all committed changes of members.
    let kind = if changes_members(&entry.body) { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal };
    let mut converted = Entry { term: entry.term, index: entry.index, data: entry.body, ..Entry::default() };
    converted.set_entry_type(kind);
    converted
}

fn from_entry(entry: &Entry) -> RaftEntry {
    RaftEntry { term: entry.term, index: entry.index, body: entry.data.clone() }
}

#[cfg(test)]
mod tests;
