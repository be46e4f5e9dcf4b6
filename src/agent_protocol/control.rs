//! The requests `AGENT ..`, which the agent sends for itself.
//!
//! They are no commands: they have no number, and reach no ACL rule, MONITOR, SLOWLOG or statistics. They need no
//! login, because the id of a connection is itself the secret that opens its receipts, and servers store only its hash.
//! Agents and servers of different versions exchange them, so a change needs a new word.

use super::frame::{ReplyFlags, Stamp};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;
use borsh::{BorshDeserialize, BorshSerialize};
use sha2::{Digest, Sha256};

/// The first word. In any other spelling, it is an unknown command.
pub(crate) const NAME: &[u8] = b"AGENT";

/// The bytes of [`Control::Bye`].
pub(crate) const BYE: &[u8] = b"*2\r\n$5\r\nAGENT\r\n$3\r\nBYE\r\n";

/// As the only bytes so far, this asks the node to multiplex the connection, with a channel for each link. The node
/// itself answers it, with [`CHANNELS_ACCEPTED`]. It answers with an error if it shares too many sockets.
pub(crate) const CHANNELS: &[u8] = b"*2\r\n$5\r\nAGENT\r\n$8\r\nCHANNELS\r\n";
pub(crate) const CHANNELS_ACCEPTED: &[u8] = b"+OK\r\n";

/// The random secret that opens the receipts of one connection. It has no `Debug`, so that it reaches no log.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct ConnectionId(pub(crate) [u8; 16]);

/// What a server stores of a [`ConnectionId`].
pub(crate) type IdHash = u128;

impl ConnectionId {
    pub(crate) fn hash(self) -> IdHash {
        IdHash::from_le_bytes(*Sha256::digest(self.0).first_chunk().expect("a digest has 32 bytes"))
    }
}

/// Begins a link.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct Attach {
    pub(crate) id: ConnectionId,
    /// The agent has the replies to so many requests.
    pub(crate) answered: u64,
    /// So many requests may have reached a server. Unless it is 0, the link begins by restoring the connection.
    pub(crate) sent: u64,
    /// The newest that the agent has got. The receipts of the unanswered requests are newer.
    pub(crate) stamp: Stamp,
}

/// Follows [`Attach`].
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct LinkOptions {
    /// That of the frame [`Moved`](super::frame::Moved), if the last link has ended with one.
    pub(crate) handover: Option<u64>,
    /// The state of the connection includes the subscriptions that can miss messages.
    pub(crate) restores_subscriptions: bool,
}

/// Ends the requests that restore the connection.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct Resume {
    /// Those of the last reply.
    pub(crate) flags: ReplyFlags,
    /// How long the next request has been blocked on earlier links.
    pub(crate) waited_ms: u32,
}

/// A session lock of the connection.
#[derive(Clone, Copy)]
pub(crate) struct Hold<'a> {
    pub(crate) db: usize,
    pub(crate) key: &'a [u8],
    pub(crate) token: u64,
}

/// A request `AGENT ..`.
pub(crate) enum Control<'a> {
    /// Asks who leads. Only on a connection that is no link.
    Leader,
    /// Like `Leader`, but the answer may begin with a stamp for all connections of the agent. It counts only committed
    /// receipts.
    Stamp,
    /// The agent asks for such stamps, so this link needs its own only while a request waits. It has no answer. Only
    /// after [`ReplyFlags::SHARES_STAMPS`].
    Quiet,
    /// Its word is LINK.
    Attach(Attach, LinkOptions),
    /// The agent wants to continue through another node. The server ends the link with `Moved`, or ignores this.
    Move,
    /// The agent has been stopping for so many milliseconds: the server takes the next step in the drain of the
    /// connections with these ids. Only on a connection that is no link. It has no answer.
    Drain(u32, &'a [u8]),
    /// A part of the state of a connection: the server writes it, and the agent sends it back.
    Hold(Hold<'a>),
    Resume(Resume),
    /// The agent has the replies to so many requests.
    Ack(u64),
    /// The client has left. After any other end of a link, its session locks stay for `lock-session-timeout`.
    Bye,
}

impl<'a> Control<'a> {
    /// `None` if the request is invalid.
    #[inline]
    pub(crate) fn parse(argv: Argv<'a>) -> Option<Self> {
        match argv[1..] {
            [b"ACK", number] => Some(Self::Ack(u64::from_le_bytes(number.try_into().ok()?))),
            [b"LEADER"] => Some(Self::Leader),
            [b"STAMP"] => Some(Self::Stamp),
            [b"QUIET"] => Some(Self::Quiet),
            [b"LINK", fields, options] => Some(Self::Attach(Attach::parse(fields)?, borsh::from_slice(options).ok()?)),
            [b"MOVE"] => Some(Self::Move),
            [b"DRAIN", ms, ids] => Some(Self::Drain(borsh::from_slice(ms).ok()?, ids)),
            [b"HOLD", fields, key] => {
                borsh::from_slice(fields).ok().map(|(db, token)| Self::Hold(Hold { db, key, token }))
            }
            [b"RESUME", fields] => borsh::from_slice(fields).ok().map(Self::Resume),
            [b"BYE"] => Some(Self::Bye),
            _ => None,
        }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Leader => write_request(out, &[NAME, b"LEADER"]),
            Self::Stamp => write_request(out, &[NAME, b"STAMP"]),
            Self::Quiet => write_request(out, &[NAME, b"QUIET"]),
            Self::Move => write_request(out, &[NAME, b"MOVE"]),
            Self::Drain(ms, ids) => write_request(out, &[NAME, b"DRAIN", &encode(ms), ids]),
            Self::Attach(attach, options) => write_request(out, &[NAME, b"LINK", &encode(attach), &encode(options)]),
            Self::Hold(Hold { db, key, token }) => {
                // Each LOCK .. SESSION writes this, so the constant part is not encoded again.
                let mut head = *b"*4\r\n$5\r\nAGENT\r\n$4\r\nHOLD\r\n$16\r\n[  db  ][ token]\r\n";
                head[30..38].copy_from_slice(&(*db as u64).to_le_bytes());
                head[38..46].copy_from_slice(&token.to_le_bytes());
                out.extend_from_slice(&head);
                Encoder::new(out, false).bulk(key);
            }
            Self::Resume(resume) => write_request(out, &[NAME, b"RESUME", &encode(resume)]),
            Self::Ack(number) => write_request(out, &[NAME, b"ACK", &number.to_le_bytes()]),
            Self::Bye => out.extend_from_slice(BYE),
        }
    }
}

impl Attach {
    /// `None` unless the server can count on from its numbers.
    fn parse(fields: &[u8]) -> Option<Self> {
        borsh::from_slice(fields).ok().filter(|it: &Self| it.answered <= it.sent && it.sent < u64::MAX / 2)
    }
}

pub(super) fn encode(fields: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(fields).expect("a vector takes all bytes")
}

/// Appends a request in the Redis protocol.
pub(crate) fn write_request(out: &mut Vec<u8>, argv: Argv<'_>) {
    Encoder::new(out, false).request(argv);
}
