//! Consensus among the nodes of a cluster: the crate `raft` behind a narrow interface, without I/O, clock or threads.
//!
//! One Raft entry holds one batch of the write-ahead log. [`Core`] takes messages, proposals and ticks, and returns
//! [`Work`]: what the caller must save, send and apply. `wal/member.rs` does that with the log on disk.
//!
//! `core.rs` adapts the crate, `store.rs` keeps the entries that it reads, `members.rs` lists the nodes, `message.rs`
//! encodes the messages of the crate, and `snapshot.rs` those about snapshots, of which the crate knows nothing. The
//! parser of protobuf never sees bytes from the network (RUSTSEC-2024-0437).

mod core;
mod members;
mod message;
mod snapshot;
mod store;

pub use core::Options;
pub(in crate::journal) use core::{Core, Saved};
pub(in crate::journal) use members::changes_members;
pub use members::{MemberChange, Members};
pub use message::carries_data;
pub(in crate::journal) use snapshot::{EntryId, SnapshotMessage, SnapshotPart};

use bytes::Bytes;

/// Identifies a node. Never 0.
pub type NodeId = u64;

/// An entry of the Raft log: the body of one batch, a list of [`Members`], or nothing if the core added the entry
/// itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::journal) struct RaftEntry {
    pub(in crate::journal) term: u64,
    /// Its index in the Raft log.
    pub(in crate::journal) number: u64,
    pub(in crate::journal) body: Bytes,
}

/// What a node must keep besides its entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::journal) struct HardState {
    pub(in crate::journal) term: u64,
    /// The node that got the vote of this one; 0 if none did.
    pub(in crate::journal) vote: NodeId,
    pub(in crate::journal) committed: u64,
}

/// A message to another node. Until it is encoded, it shares the entries with the log.
#[derive(Debug, Clone)]
pub(in crate::journal) struct Outgoing(raft::eraftpb::Message);

impl Outgoing {
    /// The node that gets the message, and its bytes; `None` if nodes do not send messages of its type.
    pub(in crate::journal) fn encode(self) -> Option<(NodeId, Vec<u8>)> {
        Some((self.0.to, message::encode(&self.0)?))
    }

    pub(in crate::journal) fn answers_heartbeat(&self) -> bool {
        self.0.get_msg_type() == raft::eraftpb::MessageType::MsgHeartbeatResponse
    }

    /// Tells the leader how many bytes this node can still write.
    pub(in crate::journal) fn set_space(&mut self, space: Space) {
        if has_space(&self.0) {
            (self.0.reject_hint, self.0.commit_term) = (!space.reserve_bytes, !space.total_bytes);
        }
    }
}

/// How many bytes of entries a node can still write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::journal) struct Space {
    /// The free bytes of the log while the node refuses new data because its disk is full; otherwise `u64::MAX`.
    pub(in crate::journal) reserve_bytes: u64,
    /// The free bytes of the log, plus the bytes that the log can still get from the disk.
    pub(in crate::journal) total_bytes: u64,
}

impl Space {
    pub(in crate::journal) const UNLIMITED: Self = Self { reserve_bytes: u64::MAX, total_bytes: u64::MAX };
    const NONE: Self = Self { reserve_bytes: 0, total_bytes: 0 };

    /// The space that [`Outgoing::set_space`] has stored in a message; `None` for other types of messages.
    fn of(message: &raft::eraftpb::Message) -> Option<Self> {
        has_space(message).then_some(Self { reserve_bytes: !message.reject_hint, total_bytes: !message.commit_term })
    }
}

/// Whether the fields `reject_hint` and `commit_term` contain the bitwise complements of a [`Space`]. Older versions
/// send 0, which means `u64::MAX`, and ignore the fields.
fn has_space(message: &raft::eraftpb::Message) -> bool {
    use raft::eraftpb::MessageType::{MsgAppendResponse, MsgHeartbeatResponse};
    matches!(message.get_msg_type(), MsgAppendResponse | MsgHeartbeatResponse) && !message.reject
}

/// What the caller must do, in the order of the fields.
#[derive(Debug, Default)]
pub(in crate::journal) struct Work {
    /// To be passed to [`Core::persisted`] once hard state and entries are durable.
    pub(in crate::journal) number: u64,
    /// To be sent at once.
    pub(in crate::journal) messages: Vec<Outgoing>,
    pub(in crate::journal) hard_state: Option<HardState>,
    /// To be written. The first one replaces all entries with its number and later ones.
    pub(in crate::journal) entries: Vec<RaftEntry>,
    /// To be sent once hard state and entries are durable: they promise that.
    pub(in crate::journal) messages_when_durable: Vec<Outgoing>,
    /// To be applied.
    pub(in crate::journal) committed: Vec<RaftEntry>,
    /// The newest question that the other nodes have confirmed.
    pub(in crate::journal) confirmed: Option<u64>,
}

/// The leader of a cluster, as far as a node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leader {
    /// 0 if the node knows none.
    pub node: NodeId,
    /// The term in which it was elected.
    pub term: u64,
    /// Whether an entry of this term is committed. Only then does the leader serve clients.
    pub has_committed: bool,
}

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Status {
    /// The newest term that the node has seen.
    pub(crate) term: u64,
    /// The leader of this term; 0 if the node knows none.
    pub(crate) leader: NodeId,
    /// Whether it was elected in this term.
    pub(crate) leads: bool,
    /// It leads, an entry of its own term is committed, and it does not transfer its leadership. So it takes proposals.
    pub(crate) accepts: bool,
    /// Number of the last entry.
    pub(crate) last: u64,
    /// Number of the last committed entry.
    pub(crate) committed: u64,
    /// The memory that the entries of this node take.
    pub(crate) memory_bytes: u64,
}
