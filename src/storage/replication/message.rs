//! The messages of the crate `raft` as bytes. All numbers are little-endian.
//!
//! ```text
//! message  type 1, reject 1, then 8 each: to, from, term, log term, index, commit, commit term, reject hint;
//!          context with its length 4; then entries
//! entry    term 8, index 8, body with its length 4
//! ```

use super::core::to_entry;
use super::work::RaftEntry;
use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use std::iter::once;

/// Types that nodes send to each other. Others are refused.
const TYPES: [MessageType; 12] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgSnapStatus,
];

/// [`encode_parts`] does not copy the body of an entry above this length.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// The bytes of `message`; `None` if nodes do not send messages of its type.
pub(super) fn encode(message: &Message) -> Option<Vec<u8>> {
    let bodies: usize = message.entries.iter().map(|entry| entry.data.len() + 20).sum();
    let bytes = Vec::with_capacity(70 + message.context.len() + bodies);
    encode_with(message, bytes, |bytes, body| bytes.extend_from_slice(body))
}

/// The bytes of [`encode`] in parts, none of them empty, which share the long bodies with the log. `None` if the
/// message has no such body.
pub(super) fn encode_parts(message: &Message) -> Option<Vec<Bytes>> {
    let is_long = |body: &Bytes| body.len() > COPIED_BYTES_MAX;
    message.entries.iter().find(|entry| is_long(&entry.data))?;

    let mut parts = Vec::new();
    let rest = encode_with(message, Vec::new(), |bytes, body| {
        if is_long(body) {
            parts.extend([std::mem::take(bytes).into(), body.clone()]);
        } else {
            bytes.extend_from_slice(body);
        }
    })?;
    parts.extend((!rest.is_empty()).then(|| rest.into()));
    Some(parts)
}

fn encode_with(
    message: &Message,
    mut bytes: Vec<u8>,
    mut push_body: impl FnMut(&mut Vec<u8>, &Bytes),
) -> Option<Vec<u8>> {
    let kind = TYPES.iter().position(|kind| *kind == message.get_msg_type())?;
    bytes.extend([kind as u8, u8::from(message.reject)]);
    let m = message;
    for number in [m.to, m.from, m.term, m.log_term, m.index, m.commit, m.commit_term, m.reject_hint] {
        bytes.extend(number.to_le_bytes());
    }
    push_length(&mut bytes, &message.context);
    bytes.extend_from_slice(&message.context);
    for entry in &message.entries {
        bytes.extend(entry.term.to_le_bytes());
        bytes.extend(entry.index.to_le_bytes());
        push_length(&mut bytes, &entry.data);
        push_body(&mut bytes, &entry.data);
    }
    Some(bytes)
}

/// Whether an encoded message carries entries or a part of a snapshot. It may be long, so others must not wait for it.
/// Such messages must arrive in order: a gap makes the leader send entries again.
pub(crate) fn carries_data(message: &[u8]) -> bool {
    let kind = message.first().and_then(|kind| TYPES.get(usize::from(*kind)));
    matches!(kind, Some(MessageType::MsgAppend | MessageType::MsgSnapshot))
}

/// The message in `bytes`, which may come from a stranger; `None` if they are none.
pub(super) fn decode(bytes: Bytes) -> Option<Message> {
    let mut reader = MessageDecoder(bytes);
    let mut message = Message::default();
    let [kind, reject] = reader.array()?;
    message.set_msg_type(*TYPES.get(usize::from(kind))?);
    message.reject = reject != 0;
    let m = &mut message;
    for number in [
        &mut m.to,
        &mut m.from,
        &mut m.term,
        &mut m.log_term,
        &mut m.index,
        &mut m.commit,
        &mut m.commit_term,
        &mut m.reject_hint,
    ] {
        *number = reader.number()?;
    }
    message.context = reader.bytes()?;
    while !reader.0.is_empty() {
        let (term, index) = (reader.number()?, reader.number()?);
        let is_next = message.entries.last().is_none_or(|last| last.index.checked_add(1) == Some(index));
        let body = reader.bytes()?;
        message.entries.push(is_next.then(|| to_entry(RaftEntry { term, index, body }))?);
    }
    Some(message)
}

/// Whether a node that follows Raft can have sent `message`. The log and the crate assert what this checks.
pub(super) fn is_possible(message: &Message) -> bool {
    match message.get_msg_type() {
        MessageType::MsgAppend => {
            let first_index = message.index.checked_add(1);
            let continues = message.entries.first().is_none_or(|first| Some(first.index) == first_index);
            let terms = message.entries.iter().map(|entry| entry.term);
            continues && once(message.log_term).chain(terms).chain(once(message.term)).is_sorted()
        }
        MessageType::MsgSnapshot => message.log_term <= message.term,
        // Only the leader itself begins a transfer, after its engine has resigned.
        MessageType::MsgTransferLeader => false,
        _ => true,
    }
}

fn push_length(to: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("a batch is smaller than 4 GiB");
    to.extend(length.to_le_bytes());
}

struct MessageDecoder(Bytes);

impl MessageDecoder {
    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        Some(self.take(N)?[..].try_into().expect("took as many"))
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let length = u32::from_le_bytes(self.array()?);
        self.take(length as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use raft::eraftpb::Entry;

    #[test]
    fn messages_keep_their_bytes() {
        let mut kinds = Vec::new();
        for bytes in crate::testing::transcript::recorded_messages("raft").concat() {
            let message = decode(bytes.clone().into()).expect("a message");
            assert!(message.to > 1 << 32 && message.from > 1 << 32 && (1..10).contains(&message.term), "{message:?}");
            assert!(message.entries.first().is_none_or(|entry| entry.index == message.index + 1), "{message:?}");
            assert_eq!(encode(&message), Some(bytes));
            kinds.push(format!("{:?}", message.get_msg_type()).replace("Msg", ""));
        }
        let expected = "Append AppendResponse RequestVote RequestVoteResponse Heartbeat HeartbeatResponse TimeoutNow \
                        RequestPreVote RequestPreVoteResponse";
        assert_eq!(kinds.join(" "), expected);
    }

    #[test]
    fn parts_have_the_same_bytes_and_share_the_long_bodies() {
        let long = Bytes::from(vec![7; COPIED_BYTES_MAX + 1]);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        let bodies = [Bytes::from("short"), long.clone(), long.clone(), Bytes::new()];
        for (data, shared_count) in bodies.into_iter().zip([0, 1, 2, 2]) {
            message.entries.push(Entry { data, ..Entry::default() });
            let parts = encode_parts(&message).unwrap_or_default();
            assert_eq!(parts.iter().filter(|part| part.as_ptr() == long.as_ptr()).count(), shared_count);
            assert!(parts.is_empty() || Some(parts.concat()) == encode(&message));
            assert!(!parts.iter().any(Bytes::is_empty));
        }
    }

    proptest! {
        #[test]
        fn a_message_survives_encoding(
            kind in 0..TYPES.len(),
            numbers in any::<[u64; 8]>(),
            reject in any::<bool>(),
            context in prop::collection::vec(any::<u8>(), 0..20),
            bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 0..4),
        ) {
            let [to, from, term, log_term, index, commit, commit_term, reject_hint] = numbers;
            let mut message = Message {
                to, from, term, log_term, index, commit, commit_term, reject_hint, reject,
                context: context.into(),
                ..Message::default()
            };
            message.set_msg_type(TYPES[kind]);
            for (nth, body) in bodies.into_iter().enumerate() {
                let entry = Entry { term: 3, index: 7 + nth as u64, data: body.into(), ..Entry::default() };
                message.entries.push(entry);
            }
            let bytes = encode(&message).expect("a type that is sent");
            for length in 0..bytes.len() {
                prop_assert!(decode(Bytes::copy_from_slice(&bytes[..length])).as_ref() != Some(&message));
            }
            prop_assert_eq!(decode(bytes.into()), Some(message));
        }

        #[test]
        fn random_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..150)) {
            decode(bytes.into());
        }
    }
}
