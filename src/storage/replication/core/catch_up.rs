//! Decides which entries the caller must read from the disk, because a follower lags more than the memory reaches.

use super::{Core, MESSAGE_BYTES, to_entry};
use crate::base::coverage::RareCase;
use crate::storage::journal::{EntryId, NodeId, Span};
use crate::storage::replication::log_index::Run;
use crate::storage::replication::work::RaftEntry;
use bytes::Bytes;
use raft::Progress;

/// Unanswered messages of a follower after which the leader reads no further for it.
const READ_AHEAD_MESSAGES: usize = 8;

impl Core {
    /// The caller has written this entry.
    pub(in crate::storage::replication) fn note_written(&mut self, id: EntryId, span: Span) {
        self.node.mut_store().note_written(id, span);
    }

    /// Frees the memory of old entries that are applied and durable.
    pub(super) fn unload_entries(&mut self) {
        let log = &self.node.raft.raft_log;
        let index = log.applied.min(log.persisted);
        self.node.mut_store().unload(index, self.options.kept_bytes);
    }

    /// The entries that the caller must read, and pass to [`Core::send_stored`]. A follower that does not answer still
    /// gets a message with each heartbeat: it can only reject the gap of lost messages when another one arrives.
    pub(in crate::storage::replication) fn take_wanted_runs(&mut self) -> Vec<(NodeId, Run)> {
        if !self.status().leads {
            return Vec::new();
        }

        let is_overdue = self.ticks.wrapping_sub(self.read_tick) as usize >= self.options.heartbeat_ticks;
        let has_room = |it: &Progress| !it.is_paused() && (is_overdue || it.ins.count() < READ_AHEAD_MESSAGES);
        let followers = self.node.raft.prs().iter().filter(|(node, it)| **node != self.options.node && has_room(it));
        let wanted = followers.filter_map(|(node, it)| Some((*node, self.node.store().unloaded_run(it.next_idx)?)));
        let mut wanted: Vec<_> = wanted.collect();

        // raft-rs keeps the followers in a hash map. Sort them, so that the simulator can repeat a run.
        wanted.sort_unstable_by_key(|(node, _)| *node);

        if is_overdue {
            self.read_tick = self.ticks;
        }
        wanted
    }

    /// Sends the entries of a run that [`Core::take_wanted_runs`] has returned in this `term`.
    pub(in crate::storage::replication) fn send_stored(
        &mut self,
        to: NodeId,
        term: u64,
        entries: Vec<(EntryId, Bytes)>,
    ) {
        // The leadership or the members may have changed while the disk read the entries.
        if !self.status().leads || term != self.node.raft.term || self.node.raft.prs().get(to).is_none() {
            return;
        }

        RareCase::EntriesAreSentFromDisk.reach();

        // raft-rs builds the message from its store, so the store has the entries for this one call.
        let convert = |(EntryId { term, index }, body)| to_entry(RaftEntry { term, index, body });
        self.node.mut_store().lend(entries.into_iter().map(convert).collect());

        if self.is_probing(to) {
            // A follower with a full disk drops the probe after each heartbeat, so keep it small. raft-rs has no
            // separate limit for probes. With 0, a message has one entry.
            self.node.raft.max_msg_size = 0;
        }
        self.node.raft.send_append(to);
        self.node.raft.max_msg_size = MESSAGE_BYTES;
        self.node.mut_store().lend(Vec::new());
    }
}
