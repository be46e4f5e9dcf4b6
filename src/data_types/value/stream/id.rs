//! [`StreamId`]: the id of an entry of a stream, as a number and as text.

use crate::base::number::parse_unsigned;
use std::fmt;
use std::ops::Deref;

/// Unix time in milliseconds, unless the client has chosen the id, and a sequence number.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamId {
    pub(crate) ms: u64,
    pub(crate) seq: u64,
}

/// The text of an id, on the stack.
pub(crate) struct IdText {
    bytes: [u8; 41],
    len: usize,
}

impl StreamId {
    /// No entry has this id.
    pub(crate) const MIN: Self = Self { ms: 0, seq: 0 };
    pub(crate) const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    /// Parses `ms-seq`, or `ms` with the sequence number `default_seq`.
    pub(crate) fn parse(text: &[u8], default_seq: u64) -> Option<Self> {
        /// Redis 7.0 refuses longer texts, even if they begin with zeros.
        const TEXT_BYTES_MAX: usize = 127;
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        Some(match text.iter().position(|byte| *byte == b'-') {
            Some(at) => Self { ms: parse_unsigned(&text[..at])?, seq: parse_unsigned(&text[at + 1..])? },
            None => Self { ms: parse_unsigned(text)?, seq: default_seq },
        })
    }

    pub(crate) fn text(self) -> IdText {
        let mut text = IdText { bytes: [b'-'; 41], len: 0 };
        for (number, gap) in [(self.ms, 1), (self.seq, 0)] {
            let mut buffer = itoa::Buffer::new();
            let digits = buffer.format(number).as_bytes();
            text.bytes[text.len..][..digits.len()].copy_from_slice(digits);
            text.len += digits.len() + gap;
        }
        text
    }

    /// The smallest greater id; `None` after [`StreamId::MAX`].
    pub(crate) fn next(self) -> Option<Self> {
        u128::from(self).checked_add(1).map(Self::from)
    }

    /// The greatest smaller id; `None` before [`StreamId::MIN`].
    pub(crate) fn previous(self) -> Option<Self> {
        u128::from(self).checked_sub(1).map(Self::from)
    }
}

impl From<u128> for StreamId {
    fn from(number: u128) -> Self {
        Self { ms: (number >> 64) as u64, seq: number as u64 }
    }
}

impl From<StreamId> for u128 {
    fn from(id: StreamId) -> Self {
        Self::from(id.ms) << 64 | Self::from(id.seq)
    }
}

impl fmt::Debug for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl Deref for IdText {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}
