//! Parses the ids in the arguments of stream commands, with the errors of Redis 7.0.

use crate::data_types::value::stream::StreamId;
use crate::database::command::CommandError;
use smallvec::SmallVec;

const INVALID: CommandError = CommandError::Text("ERR Invalid stream ID specified as stream command argument");

/// `ms-seq`, or `ms` with the sequence number 0.
pub(super) fn id(arg: &[u8]) -> Result<StreamId, CommandError> {
    StreamId::parse(arg, 0).ok_or(INVALID)
}

/// [`id`] for each argument.
pub(super) fn all(args: &[&[u8]]) -> Result<SmallVec<StreamId, 8>, CommandError> {
    args.iter().map(|arg| id(arg)).collect()
}

/// An id, `-` for the smallest one, or `+` for the greatest one.
pub(super) fn id_or_end(arg: &[u8], default_seq: u64) -> Result<StreamId, CommandError> {
    match arg {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => StreamId::parse(arg, default_seq).ok_or(INVALID),
    }
}

/// The first id of a range. `(` excludes the id after it.
pub(super) fn start(arg: &[u8]) -> Result<StreamId, CommandError> {
    match arg.strip_prefix(b"(") {
        Some(excluded) => id(excluded)?.next().ok_or(CommandError::Text("ERR invalid start ID for the interval")),
        None => id_or_end(arg, 0),
    }
}

/// The last id of a range. Without a sequence number, it includes the whole millisecond.
pub(super) fn end(arg: &[u8]) -> Result<StreamId, CommandError> {
    match arg.strip_prefix(b"(") {
        Some(excluded) => {
            let excluded = StreamId::parse(excluded, u64::MAX).ok_or(INVALID)?;
            excluded.previous().ok_or(CommandError::Text("ERR invalid end ID for the interval"))
        }
        None => id_or_end(arg, u64::MAX),
    }
}

/// The id that XADD asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`
    Automatic,
    /// `ms-*`
    InMillisecond(u64),
    Exact(StreamId),
}

impl NewId {
    pub(super) fn parse(arg: &[u8]) -> Result<Self, CommandError> {
        if arg == b"*" {
            return Ok(Self::Automatic);
        }
        match arg.strip_suffix(b"-*") {
            Some(ms) if !ms.contains(&b'-') => Ok(Self::InMillisecond(id(ms)?.ms)),
            _ => id(arg).map(Self::Exact),
        }
    }

    /// The id of an entry that follows `last`. An automatic id is greater even if the wall clock was set back.
    pub(super) fn after(self, last: StreamId, now_unix_ms: i64) -> Result<StreamId, CommandError> {
        const EXHAUSTED: &str = "ERR The stream has exhausted the last possible ID, unable to add more items";
        const TOO_SMALL: &str = "ERR The ID specified in XADD is equal or smaller than the target stream top item";
        let next = last.next().ok_or(CommandError::Text(EXHAUSTED))?;
        let first_in = |ms| next.max(StreamId { ms, seq: 0 });
        let id = match self {
            Self::Automatic => Some(first_in(u64::try_from(now_unix_ms).unwrap_or(0))),
            Self::InMillisecond(ms) => Some(first_in(ms)).filter(|id| id.ms == ms),
            Self::Exact(id) => Some(id).filter(|id| *id > last),
        };
        id.ok_or(CommandError::Text(TOO_SMALL))
    }
}
