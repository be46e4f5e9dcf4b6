//! What other threads have for a node, until its next step.

use super::jobs::Outcome;
use super::members::MemberChange;
use crate::storage::journal::NodeId;
use bytes::Bytes;

/// The input of a node, except the records of its engine.
#[derive(Default)]
pub(super) struct Inbox {
    /// Messages of other nodes.
    pub(super) messages: Vec<(NodeId, Bytes)>,
    /// An estimate of the memory that `messages` take, while there are any.
    message_bytes: usize,
    /// What the log's thread has done, in order.
    pub(super) outcomes: Vec<Outcome>,
    /// Nodes whose process has ended.
    pub(super) ended: Vec<NodeId>,
    /// The newest ReadIndex request, which asks whether this node still leads.
    pub(super) read_index_id: Option<u64>,
    /// The node to which this one transfers the leadership. The engine has ended its own part.
    pub(super) successor: Option<NodeId>,
    /// Changes of the cluster's members, for the leader.
    pub(super) changes: Vec<MemberChange>,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.outcomes.is_empty()
            && self.ended.is_empty()
            && self.read_index_id.is_none()
            && self.successor.is_none()
            && self.changes.is_empty()
    }

    /// Drops the message if too many wait. Other nodes repeat lost messages.
    pub(super) fn push_message(&mut self, from: NodeId, message: Bytes) {
        const MESSAGE_BYTES_MAX: usize = 256 << 20;
        const OVERHEAD_BYTES: usize = 128;
        if self.messages.is_empty() {
            self.message_bytes = 0;
        }
        if self.message_bytes < MESSAGE_BYTES_MAX {
            self.message_bytes += message.len() + OVERHEAD_BYTES;
            self.messages.push((from, message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_dropped_while_too_many_wait() {
        let (mut inbox, message) = (Inbox::default(), Bytes::from(vec![0; 1 << 20]));
        for _ in 0..2 {
            (0..1000).for_each(|_| inbox.push_message(1, message.clone()));
            assert_eq!(std::mem::take(&mut inbox.messages).len(), 256);
        }
    }
}
