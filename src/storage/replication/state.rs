//! What the engine and the driver share about a Raft node: its role, how far entries are committed, and the
//! entries that the engine must apply.

use super::core::ElectionReason;
use super::members::Members;
use super::work::{Leader, RaftEntry, Status};
use crate::base::limits::UNAPPLIED_BYTES_MAX;
use crate::base::mistake::{Mistake, is_made};
use crate::storage::journal::{
    Entry, EntryId, NodeId, PeerStatus, Position, Ticket, changes_members, entries_of_batch,
};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The last entry of the Raft log that is committed, and the last record up to there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Committed {
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) last_record: u64,
}

impl Committed {
    pub(super) fn new(last: EntryId, last_record: u64) -> Self {
        Self { term: last.term, index: last.index, last_record }
    }

    pub(super) fn id(self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }
}

/// The snapshot that the engine takes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Snapshot {
    /// Its State has entries up to the record with this index that are not committed yet.
    Uncommitted(u64),
    /// Its State consists of the entries up to this one.
    Committed(Committed),
}

/// A committed entry: term, index and checksum.
#[cfg(test)]
pub(crate) type Ledger = (u64, u64, u32);

/// Committed entries that the engine has to apply, each with the index of its last record.
#[derive(Default)]
struct WaitingEntries {
    entries: VecDeque<(RaftEntry, u64)>,
    /// The length of all their bodies.
    bytes: usize,
}

impl WaitingEntries {
    fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn push(&mut self, entry: RaftEntry, last_record: u64) {
        self.bytes += entry.body.len();
        self.entries.push_back((entry, last_record));
    }

    fn pop(&mut self) -> Option<(RaftEntry, u64)> {
        self.entries.pop_front().inspect(|(entry, _)| self.bytes -= entry.body.len())
    }
}

#[derive(Default)]
struct Inner {
    status: Status,
    /// The Raft term in which the engine runs commands; `None` while it follows.
    leads_in: Option<u64>,
    /// The engine has ended its leadership, and the core does not know yet to which node.
    resigns: bool,
    /// Why the newest planned failover of this node has begun.
    transfer_reason: Option<ElectionReason>,
    /// The epoch of positions. Rises with each recovery, so that later positions are greater than lost ones.
    epoch: u32,
    committed: Committed,
    /// The last committed entry that the disk of this node has. A follower applies no later one, because it must be
    /// able to compact its log while its disk is full.
    stored: Committed,
    /// The committed entries after that one, each with the index of its last record.
    unstored: VecDeque<(RaftEntry, u64)>,
    /// How many of the newest committed entries are known to have no records.
    empty_commits: u64,
    /// The newest committed entries, oldest first.
    recent_commits: VecDeque<Committed>,
    /// Index of the last record that replies may depend on. Stands still while the journal is lost: what is committed
    /// then is not what this node executed.
    revealed: u64,
    waiting: WaitingEntries,
    /// See [`NodeState::is_far_behind`]; `None` for [`UNAPPLIED_BYTES_MAX`].
    backlog_bytes_max: Option<usize>,
    /// For how many ticks there have been committed entries that the engine has not applied; `None` if there are none.
    ticks_behind: Option<u32>,
    /// The last entry that the engine has applied while it follows.
    applied: Committed,
    /// See [`NodeState::snapshot`].
    snapshot: Option<Snapshot>,
    /// The committed entries that no simulator has seen yet.
    #[cfg(test)]
    ledger: Vec<Ledger>,
    /// The ids of the newest ReadIndex request, and of the newest one that a quorum has confirmed.
    last_read_index_id: u64,
    confirmed: u64,
    peers: Vec<PeerStatus>,
    members: Arc<Members>,
    /// A committed entry as of which these are the members.
    members_entry: u64,
    /// See [`NodeState::take_progress`].
    has_progressed: bool,
}

/// A follower that lacks more committed entries than this does not count for WAIT.
const RECENT_COMMITS_MAX: usize = 1024;

/// A node that has not answered for so many ticks is offline.
const OFFLINE_TICKS: u32 = 100;

impl PeerStatus {
    /// Whether the node has answered within the last second. Also true in the first second after this node began to
    /// lead, even if the other one does not answer.
    pub(crate) fn is_online(&self) -> bool {
        self.silent_ticks < OFFLINE_TICKS
    }

    /// Whether the node can lead now: it votes, answers, and lacks few entries.
    pub(crate) fn can_lead(&self) -> bool {
        self.votes && self.has_answered && self.silent_ticks == 0 && self.lag < 1000
    }
}

/// The state of a node that the engine and the driver both change.
#[derive(Default)]
pub(super) struct NodeState {
    state: Mutex<Inner>,
    /// The engine has executed entries that may be replaced.
    is_lost: AtomicBool,
    /// The engine reads the log to rebuild its State.
    is_reading: AtomicBool,
    /// See [`NodeState::note_pause`].
    has_paused: AtomicBool,
    /// See [`NodeState::note_lost_entries`].
    has_lost_entries: AtomicBool,
}

impl NodeState {
    /// A node that starts with these committed entries.
    pub(super) fn new(epoch: u32, committed: Committed) -> Self {
        let (stored, applied) = (committed, committed);
        let state = Inner { epoch, committed, stored, applied, revealed: committed.last_record, ..Inner::default() };
        Self { state: Mutex::new(state), ..Self::default() }
    }

    /// No client could renew a lock for some time. If this node leads, it steps down with its next tick.
    pub(super) fn note_pause(&self) {
        self.has_paused.store(true, Ordering::Relaxed);
    }

    pub(super) fn set_transfer_reason(&self, reason: ElectionReason) {
        self.state.lock().transfer_reason = Some(reason);
    }

    // The driver.

    pub(super) fn transfer_reason(&self) -> ElectionReason {
        self.state.lock().transfer_reason.unwrap_or(ElectionReason::Handover)
    }

    /// Whether [`NodeState::note_pause`] was called since the last call.
    pub(super) fn take_pause(&self) -> bool {
        self.has_paused.swap(false, Ordering::Relaxed)
    }

    /// Notes the role of this node. If it was the leader and is not any more, the journal is lost.
    pub(super) fn set_status(&self, status: Status) {
        let mut state = self.state.lock();
        assert!(status.term >= state.status.term, "the term never falls");
        let leads_in = status.leads.then_some(status.term);
        if state.leads_in.is_some() && state.leads_in != leads_in {
            self.lose_entries(&mut state);
        }
        let role = |status: Status| (status.term, status.leader, status.accepts);
        state.has_progressed |= role(state.status) != role(status);
        state.status = status;
    }

    /// Whether something has changed since the last call that the engine acts on: what is committed or confirmed, the
    /// role of this node, or its peers.
    pub(super) fn take_progress(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_progressed)
    }

    /// The core has begun to transfer the leadership that the engine has ended.
    pub(super) fn finish_resignation(&self, status: Status) {
        let mut state = self.state.lock();
        assert!(state.resigns && state.leads_in.is_none(), "the engine resigns first, and waits for this");
        (state.status, state.resigns, state.has_progressed) = (status, false, true);
    }

    /// The engine has executed entries that may be replaced.
    fn lose_entries(&self, state: &mut Inner) {
        (state.leads_in, state.has_progressed) = (None, true);
        if let Some(Snapshot::Uncommitted(_)) = state.snapshot {
            state.snapshot = None;
        }
        self.is_lost.store(!is_made(Mistake::KeepState), Ordering::Release);
    }

    /// Called with each tick, which counts as progress: for each other node the indices from its last entry to that of
    /// this node, and whether it has answered since.
    pub(super) fn set_peers(&self, peers: impl Iterator<Item = (NodeId, Range<u64>, bool)>) {
        let state = &mut *self.state.lock();
        let (before, leads) = (std::mem::take(&mut state.peers), state.status.leads);
        state.has_progressed = true;
        state.ticks_behind = state.ticks_behind.map(|ticks| ticks.saturating_add(1));
        state.peers.extend(peers.map(|(node, gap, answers)| {
            let known = before.iter().find(|peer| peer.node == node && leads);
            let silent_ticks = known.map_or(0, |peer| peer.silent_ticks.saturating_add(1));
            PeerStatus {
                node,
                lag: gap.end.saturating_sub(gap.start),
                stored: gap.start,
                votes: state.members.voters.contains_key(&node),
                has_answered: answers || known.is_some_and(|peer| peer.has_answered),
                silent_ticks: if answers { 0 } else { silent_ticks },
            }
        }));
    }

    /// These are the members as of the committed entry `index`, and from now on.
    pub(super) fn set_members(&self, index: u64, members: &Members) {
        let mut state = self.state.lock();
        (state.members_entry, state.members, state.has_progressed) = (index, Arc::new(members.clone()), true);
    }

    /// The files of this node lack entries that it had confirmed. It takes no message and does not stand for election.
    pub(super) fn note_lost_entries(&self) {
        self.has_lost_entries.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_lost_entries(&self) -> bool {
        self.has_lost_entries.load(Ordering::Relaxed)
    }

    /// An entry is committed; `last_record` is the index of its last record.
    pub(super) fn commit(&self, entry: RaftEntry, last_record: u64) {
        let mut state = self.state.lock();
        assert_eq!(entry.index, state.committed.index + 1, "entries are committed in order");
        assert!(last_record >= state.committed.last_record, "indices of records rise");
        debug_assert!(entry.term >= state.committed.term, "terms never fall in a log");
        // Otherwise the entry of another leader would release the replies that wait here.
        assert!(state.leads_in.is_none_or(|term| term == entry.term), "a leader commits only what it has executed");

        let committed = Committed { term: entry.term, index: entry.index, last_record };
        state.committed = committed;
        let is_empty = entry.body.is_empty() || changes_members(&entry.body);
        state.empty_commits = if is_empty { state.empty_commits + 1 } else { 0 };
        if state.recent_commits.len() == RECENT_COMMITS_MAX {
            state.recent_commits.pop_front();
        }
        state.recent_commits.push_back(committed);
        // A follower applies what is committed with each tick.
        state.has_progressed |= state.leads_in.is_some();
        #[cfg(test)]
        state.ledger.push((entry.term, entry.index, crc32c::crc32c(&entry.body)));
        state.unstored.push_back((entry, last_record));

        let mut is_lost = self.is_lost();
        Mistake::RevealAfterDeposition.replace(&mut is_lost, false);
        if is_lost {
            return;
        }
        state.revealed = last_record;
        if let Some(Snapshot::Uncommitted(last)) = state.snapshot
            && last_record >= last
        {
            assert_eq!(last_record, last, "a snapshot ends with a batch");
            state.snapshot = Some(Snapshot::Committed(state.committed));
        }
    }

    /// The disk of this node has the entries up to `index`.
    pub(super) fn set_durable(&self, index: u64) {
        let state = &mut *self.state.lock();
        let index = if is_made(Mistake::ReadUnstoredEntries) { u64::MAX } else { index };
        let count = state.unstored.partition_point(|(entry, _)| entry.index <= index);
        for (entry, last_record) in state.unstored.drain(..count) {
            state.stored = Committed { term: entry.term, index: entry.index, last_record };
            // An engine that has resigned has executed some of them itself.
            if state.leads_in.is_none() && !self.is_lost() && entry.index > state.applied.index {
                state.waiting.push(entry, last_record);
                state.ticks_behind.get_or_insert(0);
                // A new leader must not wait for the next tick.
                state.has_progressed |= state.status.leads;
            }
        }
    }

    /// A quorum has confirmed that this node still led after it had started this ReadIndex request.
    pub(super) fn confirm(&self, read_index_id: u64) {
        let mut state = self.state.lock();
        assert!(read_index_id <= state.last_read_index_id, "a quorum confirms only what was asked");
        if state.leads_in == Some(state.status.term) {
            state.confirmed = state.confirmed.max(read_index_id);
            state.has_progressed = true;
        }
    }

    /// Whether the engine still leads in the present term, so that the other nodes can confirm this.
    pub(super) fn may_ask(&self) -> bool {
        let state = self.state.lock();
        state.leads_in == Some(state.status.term) && state.status.accepts
    }

    /// Whether an entry with a position of this epoch may be proposed: the engine that executed it still leads.
    pub(super) fn may_propose(&self, epoch: u32) -> bool {
        let state = self.state.lock();
        state.epoch == epoch && state.leads_in == Some(state.status.term) && state.status.accepts
    }

    /// Entries with positions of this epoch were executed and will not be proposed.
    pub(super) fn lose(&self, epoch: u32) {
        let mut state = self.state.lock();
        if state.epoch == epoch && state.leads_in.is_some() {
            self.lose_entries(&mut state);
        }
    }

    /// The snapshot that the engine takes; `None` if there is none, or if it contains entries that were lost.
    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        self.state.lock().snapshot
    }

    /// A snapshot of the leader has replaced all entries. The engine must rebuild its State from it.
    pub(super) fn install_snapshot(&self, last: Committed) {
        let mut state = self.state.lock();
        assert!(state.leads_in.is_none() && last.index > state.committed.index, "only a follower lacks entries");
        (state.committed, state.stored, state.empty_commits) = (last, last, 0);
        state.unstored.clear();
        state.waiting = WaitingEntries::default();
        (state.snapshot, state.has_progressed) = (None, true);
        self.is_lost.store(true, Ordering::Release);
    }

    #[cfg(test)]
    pub(super) fn take_ledger(&self) -> Vec<Ledger> {
        std::mem::take(&mut self.state.lock().ledger)
    }

    // The engine.

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    /// Whether the engine rebuilds its State, or must do so. That can take seconds.
    pub(super) fn is_loading(&self) -> bool {
        self.is_lost() || self.is_reading.load(Ordering::Acquire)
    }

    /// Whether the engine loads, or has not applied all committed entries. That can also take seconds.
    pub(super) fn is_behind(&self) -> bool {
        self.is_loading() || self.state.lock().ticks_behind.is_some()
    }

    /// Whether so many entries wait for the engine that the node must take no more. A follower can be slower than its
    /// leader for any length of time. The `unwritten_bytes` count too, because they will wait for the engine next.
    pub(super) fn is_far_behind(&self, unwritten_bytes: usize) -> bool {
        let state = self.state.lock();
        state.waiting.bytes + unwritten_bytes > state.backlog_bytes_max.unwrap_or(UNAPPLIED_BYTES_MAX)
    }

    pub(super) fn limit_backlog(&self, bytes_max: usize) {
        self.state.lock().backlog_bytes_max = Some(bytes_max);
    }

    /// Notes whether the engine reads the log to rebuild its State.
    pub(super) fn set_reading(&self, is_reading: bool) {
        self.is_reading.store(is_reading, Ordering::Release);
    }

    pub(super) fn status(&self) -> Status {
        self.state.lock().status
    }

    pub(super) fn leader(&self) -> Leader {
        let state = self.state.lock();
        let Status { term, leader, .. } = state.status;
        Leader { node: leader, term, has_committed: state.committed.term == term }
    }

    /// The other nodes, if this one leads.
    pub(super) fn peers(&self) -> Vec<PeerStatus> {
        let state = self.state.lock();
        if state.status.leads { state.peers.clone() } else { Vec::new() }
    }

    /// How many other nodes answer and have the committed record with this index, as of the last tick.
    pub(super) fn followers_with(&self, index: u64) -> usize {
        let Inner { recent_commits, peers, .. } = &*self.state.lock();
        let entry = recent_commits.get(recent_commits.partition_point(|entry| entry.last_record < index));
        entry.map_or(0, |entry| peers.iter().filter(|peer| peer.is_online() && peer.stored >= entry.index).count())
    }

    /// A committed entry, and the members as of that entry.
    pub(super) fn members(&self) -> (u64, Arc<Members>) {
        let state = self.state.lock();
        (state.members_entry, Arc::clone(&state.members))
    }

    /// The index of the last committed entry.
    pub(super) fn last_committed(&self) -> u64 {
        self.state.lock().committed.index
    }

    pub(super) fn has_applied(&self, index: u64) -> bool {
        let state = self.state.lock();
        state.applied.index >= index || state.committed.index >= index && state.waiting.is_empty()
    }

    /// See [`Journal::current_entries`](crate::storage::journal::Journal::current_entries).
    pub(super) fn current_entries(&self) -> RangeInclusive<u64> {
        let state = self.state.lock();
        state.committed.index - state.empty_commits..=state.committed.index
    }

    /// The position of the last committed record that the disk of this node has.
    pub(super) fn last_stored(&self) -> Position {
        let state = self.state.lock();
        Position { epoch: state.epoch, index: state.stored.last_record }
    }

    /// What replies may depend on to be sent.
    pub(super) fn ticket(&self) -> Ticket {
        let state = self.state.lock();
        Ticket { position: Position { epoch: state.epoch, index: state.revealed }, read_index_id: state.confirmed }
    }

    /// The term in which the engine runs commands.
    pub(super) fn leads_in(&self) -> Option<u64> {
        self.state.lock().leads_in
    }

    /// Begins to lead if this node is the leader, and the engine has applied all entries. Returns the position of the
    /// last record then.
    pub(super) fn try_lead(&self) -> Option<Position> {
        let mut state = self.state.lock();
        // The first entry of the term has no records, so the engine need not wait until the own disk has it.
        let has_all_records = state.waiting.is_empty() && state.applied.last_record == state.committed.last_record;
        let mut has_applied_all = has_all_records && state.committed.index == state.status.last;
        Mistake::ServeEarly.replace(&mut has_applied_all, true);

        let is_ready = state.status.accepts && has_applied_all;
        if self.is_lost() || state.leads_in.is_some() || state.resigns || !is_ready {
            return None;
        }
        if !is_made(Mistake::ServeEarly) {
            assert_eq!(state.committed.term, state.status.term, "a leader serves after a commit of its own term");
        }
        state.leads_in = Some(state.status.term);
        Some(Position { epoch: state.epoch, index: state.committed.last_record })
    }

    /// Ends the leadership of the engine, whose last record is `last`. Returns false while replies wait: for an entry,
    /// or for the answer to a ReadIndex request.
    pub(super) fn resign(&self, last: Position) -> bool {
        let mut state = self.state.lock();
        let has_replied = state.committed.last_record == last.index && state.confirmed == state.last_read_index_id;
        let resigns = state.leads_in.is_some() && !self.is_lost() && has_replied;
        if resigns {
            (state.leads_in, state.resigns, state.applied) = (None, true, state.committed);
        }
        resigns
    }

    /// Whether the engine has applied all committed entries, except a few that are new. Their age matters, because
    /// the engine can need seconds to apply a short entry.
    pub(super) fn has_applied_entries(&self) -> bool {
        const WAITING_BYTES_MAX: usize = 64 << 10;
        const TICKS_BEHIND_MAX: u32 = 10;
        let state = self.state.lock();
        !self.is_loading()
            && state.ticks_behind.is_none_or(|ticks| ticks < TICKS_BEHIND_MAX)
            && state.waiting.bytes < WAITING_BYTES_MAX
    }

    /// Passes the committed entries to `take` that the engine has not applied yet. Returns after a few ticks, because a
    /// slow follower must also compact its log and react to SIGTERM. The next tick makes the engine call this again.
    pub(super) fn take_committed(
        &self,
        take: &mut dyn FnMut(Position, Entry) -> Result<(), String>,
    ) -> Result<(), String> {
        const TICKS_MAX: u32 = 5;
        let mut start_ticks = None;
        loop {
            let (entry, last, epoch) = {
                let mut state = self.state.lock();
                if self.is_lost() {
                    // A snapshot has replaced the entries before these.
                    return Ok(());
                }
                let ticks = state.ticks_behind.unwrap_or(0);
                if ticks - *start_ticks.get_or_insert(ticks) >= TICKS_MAX && !state.waiting.is_empty() {
                    return Ok(());
                }
                let Some((entry, last)) = state.waiting.pop() else {
                    state.ticks_behind = None;
                    return Ok(());
                };
                debug_assert_eq!(state.leads_in, None, "a leader has executed its entries itself");
                debug_assert_eq!(entry.index, state.applied.index + 1, "each entry is applied once, in order");
                state.applied = Committed { term: entry.term, index: entry.index, last_record: last };
                (entry, last, state.epoch)
            };
            let records = entries_of_batch(&entry.body).ok_or("a committed record is invalid")?;
            let before = last - records.len() as u64;
            for (index, entry) in (before + 1..).zip(records) {
                take(Position { epoch, index }, entry)?;
            }
        }
    }

    /// The engine discards its State, and rebuilds it from the entries up to the returned one. Also returns the
    /// position of the last record. A leader continues if it has not lost entries; else the node follows.
    pub(super) fn recover(&self) -> (u64, Position) {
        let mut state = self.state.lock();
        if self.is_lost() || state.leads_in.is_none() {
            state.waiting = WaitingEntries::default();
            (state.leads_in, state.ticks_behind) = (None, None);
            state.epoch += 1;
            state.revealed = state.committed.last_record;
            let stored = state.stored;
            state.applied = stored;
            // The engine must not find a snapshot in the files whose entries it will also apply.
            state.snapshot.take_if(|it| matches!(it, Snapshot::Committed(last) if last.index > stored.index));
            self.is_lost.store(false, Ordering::Release);
        }
        (state.stored.index, Position { epoch: state.epoch, index: state.stored.last_record })
    }

    /// The engine, whose last record is `last`, begins a snapshot. Returns the index of the last record that the
    /// snapshot replaces; `None` if there is nothing to save, or if State has to be rebuilt.
    pub(super) fn begin_snapshot(&self, last: u64) -> Option<u64> {
        let mut state = self.state.lock();
        let is_leader = state.leads_in.is_some();
        let applied = if is_leader { state.committed } else { state.applied };
        if self.is_lost() || applied.index == 0 {
            return None;
        }
        if is_leader {
            assert!(applied.last_record <= last, "a leader has executed each committed record");
        }

        let mut has_uncommitted = is_leader && applied.last_record != last;
        Mistake::SaveUncommitted.replace(&mut has_uncommitted, false);
        if has_uncommitted {
            state.snapshot = Some(Snapshot::Uncommitted(last));
            return Some(last);
        }
        state.snapshot = Some(Snapshot::Committed(applied));
        // On a follower, records that were replaced may come after the last one that the engine has applied.
        Some(if is_leader { last } else { applied.last_record })
    }

    /// Returns the id for a new ReadIndex request.
    pub(super) fn next_read_index_id(&self) -> u64 {
        let mut state = self.state.lock();
        state.last_read_index_id += 1;
        state.last_read_index_id
    }
}

#[cfg(test)]
mod tests;
