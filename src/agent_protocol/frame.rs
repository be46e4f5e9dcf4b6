//! The frames in which a server sends all output of a link.
//!
//! ```text
//! kind (1 byte) | flags (2) | length of the note (2) | length of the output (4) | note | output
//! ```
//!
//! The *note* is for the agent, and the *output* for its client. Numbers are little-endian. No kind is the first byte
//! of a reply of Redis, so the agent recognizes the error of a server that refuses a link. The journal contains frames.

use super::control::encode;
use borsh::{BorshDeserialize, BorshSerialize};

pub(crate) const HEADER_BYTES: usize = 9;
/// The length of a frame of [`Kind::Stamp`].
pub(crate) const STAMP_FRAME_BYTES: usize = HEADER_BYTES + size_of::<Stamp>();
/// The limit for the output in one frame. A reply can exceed it by its last string.
pub(crate) const OUTPUT_BYTES_MAX: usize = 1 << 30;

/// What a frame contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// All output of the next request, possibly none. With [`ReplyFlags::NEW_STATE`], the note has the requests that
    /// restore the connection.
    Reply,
    /// The next request waits. A note replaces that request: it has the id for the `$` of XREAD.
    Blocked,
    /// Output that answers no request.
    Message,
    /// The note is a [`Stamp`].
    Stamp,
    /// The note is a [`LeaderInfo`]. It ends the answers to LEADER and to LINK.
    Leader,
    /// The note is a list of [`Member`]s. Only for a connection that needs no further login.
    Members,
    /// The connection of the client must close. The note is a [`CloseReason`].
    Close,
    /// A planned failover ends the link, and all its output is sent. The note is a [`Moved`].
    Moved,
}

/// What a request has done to its connection, and the state afterwards that no request can restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct ReplyFlags(u16);

bitflags::bitflags! {
    impl ReplyFlags: u16 {
        /// The request has chosen the user. The agent keeps it, so that no receipt contains a password.
        const LOGIN = 1;
        /// The request has begun the open transaction, or is a part of it. The agent keeps it.
        const QUEUED = 1 << 1;
        const NEW_STATE = 1 << 2;
        /// The connection cannot continue on another link.
        const FIXED = 1 << 3;
        const MUST_LOG_IN = 1 << 4;
        const IN_TRANSACTION = 1 << 5;
        /// EXEC will reply EXECABORT.
        const ABORTED = 1 << 6;
        const WATCHES = 1 << 7;
        /// CLIENT REPLY OFF.
        const MUTED = 1 << 8;
        /// CLIENT REPLY SKIP applies to the next request.
        const SKIPS = 1 << 9;
        /// The connection is drained, and closes as soon as all its requests have replies.
        const CLOSES_AT_REST = 1 << 10;
        /// Of [`Kind::Leader`]: the new link has the session of the last one, whose output continues.
        const CONTINUES = 1 << 11;
        /// Of [`Kind::Leader`]: sessions of a planned failover still wait for their connections.
        const AWAITS_LINKS = 1 << 12;
        /// Of [`Kind::Close`]: the requests that were on their way get the error of the drain.
        const REFUSES = 1 << 13;
        /// Of [`Kind::Leader`]: the agent may send `AGENT QUIET`. Only an answer during a slow script lacks it.
        const SHARES_STAMPS = 1 << 14;
    }
}

/// A moment in the sequence of all receipts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Stamp {
    /// Changes whenever acknowledged entries may have been lost.
    pub(crate) history: u64,
    /// The number of receipts so far.
    pub(crate) count: u64,
}

/// How a link continues after a planned failover.
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct Moved {
    /// With it, the next link gets the session of this one. `None` if the agent must restore the connection.
    pub(crate) handover: Option<u64>,
    /// So many requests have run or are blocked. The agent sends the later ones again.
    pub(crate) taken: u64,
    /// Another node leads.
    pub(crate) has_resigned: bool,
}

/// The server that runs the requests of a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct LeaderInfo {
    /// Identifies the cluster; 0 for a single server.
    pub(crate) cluster: u64,
    pub(crate) term: u64,
    /// Identifies the process.
    pub(crate) run: u64,
    pub(crate) is_forwarded: bool,
    /// Means nothing, but the previous release sends and expects this byte.
    pub(crate) reserved: bool,
    pub(crate) must_log_in: bool,
    /// See [`ReplyFlags::AWAITS_LINKS`].
    #[borsh(skip)]
    pub(crate) awaits_links: bool,
}

impl LeaderInfo {
    pub(crate) fn parse(header: Header, note: &[u8]) -> std::io::Result<Self> {
        Ok(Self { awaits_links: header.flags.contains(ReplyFlags::AWAITS_LINKS), ..borsh::from_slice(note)? })
    }

    pub(crate) fn write(&self, mut flags: ReplyFlags, out: &mut Vec<u8>) {
        flags.set(ReplyFlags::AWAITS_LINKS, self.awaits_links);
        write_flagged_note(out, Kind::Leader, flags, self);
    }

    /// Whether both describe nodes of one cluster, or one process of a single server.
    pub(crate) fn shares_locks_with(&self, other: &Self) -> bool {
        self.run == other.run || self.cluster == other.cluster && self.cluster != 0
    }

    /// Whether both describe the same process in the same term.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.run, self.term) == (other.run, other.term)
    }
}

/// The host of a node, and its port for clients.
pub(crate) type Member = (String, u16);

/// Why the connection of a client closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum CloseReason {
    /// The client has closed it, or sent QUIT.
    Client,
    /// The server has refused or closed it on purpose: CLIENT KILL, or a limit.
    Server,
    /// The client or the server has sent invalid bytes.
    Protocol,
    /// The servers may have lost acknowledged changes.
    DataLoss,
    /// The receipts do not say whether a request has run, or lack its reply.
    NoReceipt,
    /// Its state cannot be restored.
    State,
    /// A request must not reach a further leader.
    Unrepeatable,
    NoLeader,
    /// It was only forwarded, and its link has ended.
    Unprotected,
    /// The agent stops.
    Stop,
}

/// The start of a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) flags: ReplyFlags,
    pub(crate) note_bytes: usize,
    pub(crate) output_bytes: usize,
}

impl Header {
    /// `None` for an unknown kind.
    #[inline]
    pub(crate) fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        use Kind::{Blocked, Close, Leader, Members, Message, Moved, Reply, Stamp};
        Some(Self {
            kind: *[Reply, Blocked, Message, Stamp, Leader, Members, Close, Moved].get(usize::from(bytes[0]))?,
            flags: ReplyFlags(u16::from_le_bytes([bytes[1], bytes[2]])),
            note_bytes: u16::from_le_bytes([bytes[3], bytes[4]]).into(),
            output_bytes: u32::from_le_bytes([bytes[5], bytes[6], bytes[7], bytes[8]]) as usize,
        })
    }

    #[inline]
    pub(crate) fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [self.kind as u8; HEADER_BYTES];
        bytes[1..3].copy_from_slice(&self.flags.0.to_le_bytes());
        bytes[3..5].copy_from_slice(&u16::try_from(self.note_bytes).expect("notes have a limit").to_le_bytes());
        bytes[5..].copy_from_slice(&u32::try_from(self.output_bytes).expect("output has a limit").to_le_bytes());
        bytes
    }

    /// The length of the whole frame.
    #[inline]
    pub(crate) fn frame_bytes(self) -> usize {
        HEADER_BYTES + self.note_bytes + self.output_bytes
    }
}

/// What the input from a server begins with.
pub(crate) enum Received<'a> {
    Incomplete,
    /// A header and its note. The output may be incomplete.
    Frame(Header, &'a [u8]),
    /// An error in the Redis protocol, with its line end.
    Error(&'a [u8]),
    Invalid,
}

impl<'a> Received<'a> {
    pub(crate) fn parse(input: &'a [u8]) -> Self {
        const ERROR_BYTES_MAX: usize = 4096;
        if input.starts_with(b"-") {
            return match memchr::memchr(b'\n', input) {
                Some(end) => Self::Error(&input[..=end]),
                None if input.len() > ERROR_BYTES_MAX => Self::Invalid,
                None => Self::Incomplete,
            };
        }
        let Some((header, rest)) = input.split_first_chunk() else { return Self::Incomplete };
        let Some(header) = Header::parse(header) else { return Self::Invalid };
        rest.get(..header.note_bytes).map_or(Self::Incomplete, |note| Self::Frame(header, note))
    }
}

/// What an error says about a server that has not accepted LEADER or LINK.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It does not know `AGENT`, so it is Redis or a similar server.
    NotHoldfast,
    /// It refuses this connection, as it would refuse that of the client.
    Denied,
    /// A slow script runs.
    Busy,
    /// It has no leader, or cannot serve yet.
    Unavailable,
}

impl Refusal {
    /// The error for a request `AGENT ..` that the server does not know.
    pub(crate) const UNKNOWN_REQUEST: &str = "ERR only `holdfast agent` can use AGENT";

    pub(crate) fn of(error: &[u8]) -> Self {
        let is_any = |starts: &[&str]| starts.iter().any(|start| error[1..].starts_with(start.as_bytes()));
        if is_any(&["ERR unknown command"]) {
            Self::NotHoldfast
        } else if is_any(&["DENIED", "ERR max number of clients"]) {
            Self::Denied
        } else if is_any(&["BUSY"]) {
            Self::Busy
        } else {
            Self::Unavailable
        }
    }
}

/// Appends a frame that has only a note.
pub(crate) fn write_note(out: &mut Vec<u8>, kind: Kind, note: &impl BorshSerialize) {
    write_flagged_note(out, kind, ReplyFlags::empty(), note);
}

pub(crate) fn write_flagged_note(out: &mut Vec<u8>, kind: Kind, flags: ReplyFlags, note: &impl BorshSerialize) {
    let start = begin(out);
    finish(out, start, kind, flags, &encode(note));
}

/// Passes the frames for output that answers no request to `write`, in parts.
pub(crate) fn write_message(output: &[u8], mut write: impl FnMut(&[u8])) {
    for part in output.chunks(OUTPUT_BYTES_MAX) {
        let (kind, flags) = (Kind::Message, ReplyFlags::empty());
        write(&Header { kind, flags, note_bytes: 0, output_bytes: part.len() }.to_bytes());
        write(part);
    }
}

/// Begins a frame whose output the caller appends. Returns its start, for [`finish`].
#[inline]
pub(crate) fn begin(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; HEADER_BYTES]);
    out.len() - HEADER_BYTES
}

#[inline]
pub(crate) fn finish(out: &mut Vec<u8>, start: usize, kind: Kind, flags: ReplyFlags, note: &[u8]) {
    let end = start + HEADER_BYTES;
    let header = Header { kind, flags, note_bytes: note.len(), output_bytes: out.len() - end };
    out[start..end].copy_from_slice(&header.to_bytes());
    if !note.is_empty() {
        // Faster than `splice`.
        out.extend_from_slice(note);
        out.copy_within(end..end + header.output_bytes, end + note.len());
        out[end..end + note.len()].copy_from_slice(note);
    }
}
