//! What the server does with a Raft node while the engine owns its log.

use super::cluster::{Cluster, PeerStatus};
use super::shared::Shared;
use crate::journal::raft::{Leader, MemberChange, Members, NodeId};
use bytes::Bytes;
use std::sync::Arc;

/// The Raft node of a log, for other threads.
#[derive(Clone)]
pub struct NodeHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
}

impl NodeHandle {
    /// Takes a message of another node.
    pub fn receive(&self, from: NodeId, message: Bytes) {
        self.shared.receive(from, message);
    }

    /// Makes this node step down as soon as its disk answers. A new term continues from the newest entry, so the time
    /// until then shortens no lease.
    pub fn step_down(&self) {
        self.cluster.note_pause();
    }

    /// The leader of the cluster.
    pub fn leader(&self) -> Leader {
        self.cluster.leader()
    }

    /// The members of the cluster as of the last committed entry. Returns the same `Arc` until they change.
    pub fn members(&self) -> Arc<Members> {
        self.cluster.members()
    }

    /// The other nodes, if this one leads.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.cluster.peers()
    }

    /// Whether the disk has space for new data.
    pub fn has_disk_space(&self) -> bool {
        !self.shared.refuses_writes()
    }

    /// Whether the engine rebuilds its State, or must do so. No other thread can use the engine meanwhile.
    pub fn is_loading(&self) -> bool {
        self.cluster.is_loading()
    }

    /// Whether the engine has applied all committed entries, except a few that are new.
    pub fn has_applied_entries(&self) -> bool {
        self.cluster.has_applied_entries()
    }

    /// The number of the last committed entry.
    pub fn committed(&self) -> u64 {
        self.cluster.last_committed()
    }

    /// Makes this node propose a change of the members, if it leads. [`NodeHandle::members`] shows the change once it
    /// is committed.
    pub fn change_members(&self, change: MemberChange) {
        self.shared.change_members(change);
    }
}
