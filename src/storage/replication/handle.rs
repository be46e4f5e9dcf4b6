//! What the server does with a Raft node while the engine owns its log.

use super::core::ElectionReason;
use super::members::{MemberChange, Members};
use super::node::Node;
use super::work::Leader;
use crate::storage::journal::{NodeId, PeerStatus, Wal};
use bytes::Bytes;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The Raft node of a log, for other threads.
#[derive(Clone)]
pub(crate) struct NodeHandle {
    pub(super) node: Arc<Node>,
}

impl Wal {
    /// The Raft node of this log, for other threads; `None` on a single server.
    pub(crate) fn node(&self) -> Option<NodeHandle> {
        let consensus: Arc<dyn Any + Send + Sync> = self.consensus()?;
        Some(NodeHandle { node: consensus.downcast().ok()? })
    }
}

impl NodeHandle {
    /// Takes a message of another node. May send messages before it returns, but never waits.
    pub(crate) fn receive(&self, from: NodeId, message: Bytes) {
        self.node.submit_and_step(|inbox| inbox.push_message(from, message));
    }

    /// From now on, `send` gets the messages with long entries instead of `SendMessage`, in parts that it must join.
    /// So the leader does not copy each entry for each follower. Only the first call has an effect.
    pub(crate) fn send_long_entries_with(&self, send: impl Fn(NodeId, Vec<Bytes>) + Send + Sync + 'static) {
        self.node.send_parts.get_or_init(|| Box::new(send));
    }

    /// The process of another node has ended. If that one has led, the election begins at once.
    pub(crate) fn note_ended(&self, node: NodeId) {
        self.node.submit_and_step(|inbox| inbox.ended.push(node));
    }

    /// The median of the last syncs, or the age of the running operation of the disk if that is greater.
    pub(crate) fn sync_time(&self) -> Duration {
        let time = self.node.log.disk_time();
        Duration::from_micros(time.sync_us().max(time.busy_us(self.node.clock.now_us())).unsigned_abs())
    }

    /// Takes the round trips to the other nodes that answer. They decide only how long a leader gathers a batch.
    pub(crate) fn set_round_trips(&self, round_trips_us: &BTreeMap<NodeId, u64>) {
        let voters = &self.members().voters;
        let mut times_us: Vec<u64> = voters.keys().filter_map(|node| round_trips_us.get(node).copied()).collect();
        // The leader itself is part of each majority.
        times_us.push(0);
        times_us.sort_unstable();
        self.node.log.set_round_trip_us(times_us.get(voters.len() / 2).copied().unwrap_or(0));
    }

    /// Sets the reason that the server's log gives when this node next transfers its leadership.
    pub(crate) fn set_transfer_reason(&self, reason: ElectionReason) {
        self.node.state.set_transfer_reason(reason);
    }

    /// The leader of the cluster.
    pub(crate) fn leader(&self) -> Leader {
        self.node.state.leader()
    }

    /// The members of the cluster, as of the last change whose commit this node has stored. Returns the same `Arc`
    /// until they change.
    pub(crate) fn members(&self) -> Arc<Members> {
        self.node.state.members().1
    }

    /// The same, with the index of a committed entry as of which these are the members.
    pub(crate) fn dated_members(&self) -> (u64, Arc<Members>) {
        self.node.state.members()
    }

    /// Whether the leader has shown that the files of this node lack entries that it had confirmed. The node then takes
    /// no further part in the cluster, and the caller must keep it from starting with these files again.
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.node.state.has_lost_entries()
    }

    /// The other nodes, if this one leads.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.node.state.peers()
    }

    /// Whether the disk has space for new data.
    pub(crate) fn has_disk_space(&self) -> bool {
        !self.node.log.refuses_writes()
    }

    /// Whether the engine rebuilds its State, or must do so. No other thread can use the engine meanwhile.
    pub(crate) fn is_loading(&self) -> bool {
        self.node.state.is_loading()
    }

    /// Whether the engine loads, and will not lead afterwards unless this node is elected.
    pub(crate) fn loads_as_follower(&self) -> bool {
        self.is_loading() && self.node.state.leads_in().is_none()
    }

    /// Makes the node count as loading until the engine has read the log. It does not stand for election meanwhile.
    pub(crate) fn expect_loading(&self) {
        self.node.state.set_reading(true);
    }

    /// Makes this node take no entries while it has more than `bytes_max` that the engine has not applied.
    pub(crate) fn limit_backlog(&self, bytes_max: usize) {
        self.node.state.limit_backlog(bytes_max);
    }

    /// Whether the engine has applied all committed entries, except a few that are new.
    pub(crate) fn has_applied_entries(&self) -> bool {
        self.node.state.has_applied_entries()
    }

    /// Whether the engine has taken all entries up to this index.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.node.state.has_applied(index)
    }

    /// The index of the last committed entry.
    pub(crate) fn committed(&self) -> u64 {
        self.node.state.last_committed()
    }

    /// The index of the last committed entry that the disk of this node has.
    pub(crate) fn stored(&self) -> u64 {
        self.committed().min(self.node.state.status().durable)
    }

    /// Makes this node propose a change of the members, if it leads. [`NodeHandle::members`] shows the change once it
    /// is committed.
    pub(crate) fn change_members(&self, change: MemberChange) {
        self.node.submit(|inbox| inbox.changes.push(change));
    }
}
