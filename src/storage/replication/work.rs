//! What passes between the [`Core`](super::core::Core) and its caller: entries, messages, and the role of the node.

use super::message;
use crate::storage::journal::NodeId;
use bytes::Bytes;
use raft::eraftpb::MessageType;

/// An entry of the Raft log: the body of one batch, a list of members, or nothing if the core added the entry
/// itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RaftEntry {
    pub(super) term: u64,
    /// Its index in the Raft log.
    pub(super) index: u64,
    pub(super) body: Bytes,
}

/// What a node must keep besides its entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct HardState {
    pub(super) term: u64,
    /// The node that got the vote of this one; 0 if none did.
    pub(super) vote: NodeId,
    pub(super) committed: u64,
}

/// A message to another node. Until it is encoded, it shares the entries with the log.
#[derive(Debug, Clone)]
pub(super) struct Outgoing(pub(super) raft::eraftpb::Message);

impl Outgoing {
    /// The node that gets the message, and its bytes; `None` if nodes do not send messages of its type.
    pub(super) fn encode(self) -> Option<(NodeId, Vec<u8>)> {
        Some((self.0.to, message::encode(&self.0)?))
    }

    /// Like [`Outgoing::encode`], without a copy of the long entries; `None` if there are none.
    pub(super) fn encode_parts(&self) -> Option<(NodeId, Vec<Bytes>)> {
        Some((self.0.to, message::encode_parts(&self.0)?))
    }

    pub(super) fn term(&self) -> u64 {
        self.0.term
    }

    /// Whether a node that restarts with this term and vote keeps what the message promises.
    pub(super) fn is_backed_by(&self, term: u64, vote: NodeId) -> bool {
        let message = &self.0;
        let promised_vote = match message.get_msg_type() {
            // These name the next term, but promise nothing.
            MessageType::MsgRequestPreVote | MessageType::MsgRequestPreVoteResponse => return true,
            MessageType::MsgRequestVote => message.from,
            MessageType::MsgRequestVoteResponse if !message.reject => message.to,
            _ => return message.term <= term,
        };
        message.term < term || (message.term, promised_vote) == (term, vote)
    }

    /// Tells the leader how many bytes this node can still write.
    pub(super) fn set_space(&mut self, space: Space) {
        if has_space(&self.0) {
            (self.0.reject_hint, self.0.commit_term) = (!space.reserve_bytes, !space.total_bytes);
        }
    }
}

/// How many bytes of entries a node can still write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Space {
    /// The free bytes of the log while the node refuses new data because its disk is full; otherwise `u64::MAX`.
    pub(super) reserve_bytes: u64,
    /// The free bytes of the log, plus the bytes that the log can still get from the disk.
    pub(super) total_bytes: u64,
}

impl Space {
    pub(super) const UNLIMITED: Self = Self { reserve_bytes: u64::MAX, total_bytes: u64::MAX };
    pub(super) const NONE: Self = Self { reserve_bytes: 0, total_bytes: 0 };

    /// The space that [`Outgoing::set_space`] has stored in a message; `None` for other types of messages.
    pub(super) fn of(message: &raft::eraftpb::Message) -> Option<Self> {
        has_space(message).then_some(Self { reserve_bytes: !message.reject_hint, total_bytes: !message.commit_term })
    }
}

/// Whether the fields `reject_hint` and `commit_term` contain the bitwise complements of a [`Space`].
fn has_space(message: &raft::eraftpb::Message) -> bool {
    use MessageType::{MsgAppendResponse, MsgHeartbeatResponse};
    matches!(message.get_msg_type(), MsgAppendResponse | MsgHeartbeatResponse) && !message.reject
}

/// What the caller must do, in the order of the fields.
#[derive(Debug, Default)]
pub(super) struct Work {
    /// To be passed to [`Core::persisted`](super::core::Core::persisted) once hard state and entries are durable.
    pub(super) number: u64,
    /// To be sent at once.
    pub(super) messages: Vec<Outgoing>,
    pub(super) hard_state: Option<HardState>,
    /// To be written. The first one replaces all entries with its index and later ones.
    pub(super) entries: Vec<RaftEntry>,
    /// To be sent once hard state and entries are durable: they promise that.
    pub(super) messages_when_durable: Vec<Outgoing>,
    /// The id of the newest ReadIndex request that a quorum has confirmed.
    pub(super) confirmed: Option<u64>,
}

/// The leader of a cluster, as far as a node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Leader {
    /// 0 if the node knows none.
    pub(crate) node: NodeId,
    /// The term in which it was elected.
    pub(crate) term: u64,
    /// Whether an entry of this term is committed. Only then does the leader serve clients.
    pub(crate) has_committed: bool,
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
    /// Index of the last entry.
    pub(crate) last: u64,
    /// Index of the last committed entry.
    pub(crate) committed: u64,
    /// Index of the last entry on the disk of this node.
    pub(crate) durable: u64,
    /// The memory that the entries of this node take.
    pub(crate) memory_bytes: u64,
}
