//! Messages about snapshots. The leader offers one to a follower that lacks entries; the follower asks for one part
//! after the other. They use the fields of the crate's messages, so they need no encoding of their own.

use crate::storage::journal::EntryId;
use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

/// A part of the file of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SnapshotPart {
    /// The last entry in the snapshot.
    pub(super) last: EntryId,
    /// Length of the file.
    pub(super) length: u64,
    /// Counts the parts from 0.
    pub(super) number: u64,
}

/// A message about a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SnapshotMessage {
    /// The leader sends a part, or no bytes to offer the snapshot.
    Send(SnapshotPart, Bytes),
    /// The follower asks for a part.
    Request(SnapshotPart),
}

impl SnapshotMessage {
    /// `None` if the message is about something else.
    pub(super) fn from_message(message: &Message) -> Option<Self> {
        let last = EntryId { term: message.log_term, index: message.index };
        let part = SnapshotPart { last, length: message.commit_term, number: message.commit };
        match message.get_msg_type() {
            MessageType::MsgSnapshot => Some(Self::Send(part, message.context.clone())),
            MessageType::MsgSnapStatus => Some(Self::Request(part)),
            _ => None,
        }
    }

    pub(super) fn into_message(self) -> Message {
        let (kind, part, context) = match self {
            Self::Send(part, bytes) => (MessageType::MsgSnapshot, part, bytes),
            Self::Request(part) => (MessageType::MsgSnapStatus, part, Bytes::new()),
        };
        let EntryId { term: log_term, index } = part.last;
        let (commit, commit_term) = (part.number, part.length);
        let mut message = Message { log_term, index, commit, commit_term, context, ..Message::default() };
        message.set_msg_type(kind);
        message
    }
}
