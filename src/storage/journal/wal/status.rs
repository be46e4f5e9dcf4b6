//! What a log reports about itself, for INFO and for the decision to compact it.

use crate::storage::journal::NodeId;

/// Figures of a log, for INFO.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WalStatus {
    /// Bytes of records since the newest snapshot began.
    pub(crate) log_bytes: u64,
    /// Bytes of the newest snapshot; 0 without one.
    pub(crate) snapshot_bytes: u64,
    /// How often the disk has synced.
    pub(crate) syncs: u64,
    /// The total time of these syncs.
    pub(crate) sync_us: u64,
    /// The index of the newest record that is on disk.
    pub(crate) durable: u64,
    /// Whether something written has not been synced.
    pub(crate) unsynced: bool,
    /// Bytes that wait to be written.
    pub(crate) queued_bytes: usize,
    /// Why writes are refused.
    pub(crate) write_error: Option<String>,
    /// A snapshot would free space that is needed: on the disk, or in the memory of a Raft node.
    pub(crate) wants_snapshot: bool,
    /// Whether the last snapshot is still being written, published or removed.
    pub(crate) has_snapshot_under_way: bool,
    /// The other nodes of the cluster, if this one leads.
    pub(crate) peers: Vec<PeerStatus>,
}

/// What the leader knows about another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerStatus {
    /// The other node.
    pub(crate) node: NodeId,
    /// Entries that it has not confirmed.
    pub(crate) lag: u64,
    /// Whether it votes: a new node first has to catch up.
    pub(crate) votes: bool,
    /// Whether it has answered since this node began to lead.
    pub(crate) has_answered: bool,
    /// Ticks since its last answer, or since this node began to lead.
    pub(crate) silent_ticks: u32,
    /// The index of the last entry that it has on disk.
    pub(crate) stored: u64,
}
