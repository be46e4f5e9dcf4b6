//! The frames of a multiplexed connection. All numbers are little-endian.
//!
//! ```text
//! frame  type 1, channel 8, count 4; after the type Data that many bytes
//! ```

use super::ChannelId;
use std::io;

const HEAD_BYTES: usize = 1 + size_of::<ChannelId>() + size_of::<u32>();
pub(super) const DATA_BYTES_MAX: usize = 64 << 10;

/// What one side says about a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Frame<'a> {
    Open,
    /// At most [`DATA_BYTES_MAX`] bytes.
    Data(&'a [u8]),
    /// The other side may send so many more bytes.
    Credit(u32),
    /// This side sends no more bytes.
    End,
    /// This side has dropped the channel. Without `End` before it, this is a reset.
    Close,
}

impl<'a> Frame<'a> {
    pub(super) fn encode(self, id: ChannelId, to: &mut Vec<u8>) {
        let (kind, count, data): (u8, u32, &[u8]) = match self {
            Self::Open => (0, 0, &[]),
            Self::Data(data) => (1, data.len() as u32, data),
            Self::Credit(bytes) => (2, bytes, &[]),
            Self::End => (3, 0, &[]),
            Self::Close => (4, 0, &[]),
        };

        to.push(kind);
        to.extend(id.to_le_bytes());
        to.extend(count.to_le_bytes());
        to.extend(data);
    }

    /// The first frame in `bytes`, with its channel and its length. `None` if it is incomplete.
    pub(super) fn decode(bytes: &'a [u8]) -> io::Result<Option<(ChannelId, Self, usize)>> {
        let Some((&[kind, ref id @ .., a, b, c, d], rest)) = bytes.split_first_chunk::<HEAD_BYTES>() else {
            return Ok(None);
        };
        let id = ChannelId::from_le_bytes(*id);
        let count = u32::from_le_bytes([a, b, c, d]);

        // The length is checked before the data arrives, so an incomplete frame takes little memory.
        let frame = match (kind, count as usize) {
            (0, _) => Self::Open,
            (1, length @ ..=DATA_BYTES_MAX) => {
                return Ok(rest.get(..length).map(|data| (id, Self::Data(data), HEAD_BYTES + length)));
            }
            (2, _) => Self::Credit(count),
            (3, _) => Self::End,
            (4, _) => Self::Close,
            _ => return Err(invalid("an invalid frame")),
        };
        Ok(Some((id, frame, HEAD_BYTES)))
    }
}

/// The peer has broken the protocol.
pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("it has sent {what}"))
}
