//! The RESP2 and RESP3 protocols: bytes to requests, replies to bytes. No sockets, clients or clock.
//!
//! [`Parser`] converts received bytes to requests; the input may end after any byte. [`Encoder`] is the
//! [`Sink`](crate::protocol::reply::Sink) that writes replies.
//!
//! Why not the crate `redis-protocol`, which the tests use as an oracle: it decodes a frame from its first byte on
//! every call, so a 500 MB value that arrives in reads of 16 KB is scanned 30,000 times; it allocates a tree for each
//! request where a server needs a flat list of ranges; it supports neither inline commands nor the limits for
//! unauthenticated clients; and it lacks the error texts of Redis.

mod encoder;
mod inline;
mod parser;

pub(crate) use encoder::Encoder;
pub(crate) use inline::{quote, split_quoted};
pub(crate) use parser::{Parsed, Parser};

use crate::base::limits::{ARGUMENTS_MAX, INLINE_REQUEST_BYTES_MAX, STRING_BYTES_MAX};
use std::borrow::Cow;

/// The limits for requests. The defaults are those of Redis 7.0 for an authenticated client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The maximum number of arguments in a request.
    pub(crate) max_multibulk: usize,
    /// The maximum number of bytes in an argument (`proto-max-bulk-len`).
    pub(crate) proto_max_bulk_len: usize,
    /// The maximum length of an inline request and of a `*` or `$` line.
    pub(crate) max_line: usize,
    /// Whether the client has authenticated or does not need to. If not, it may send at most 10 arguments of at most
    /// 16,384 bytes.
    ///
    /// So a session must run each request of an unauthenticated client before it parses the next one: the request may
    /// be the AUTH that removes the limit.
    pub(crate) authenticated: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_multibulk: ARGUMENTS_MAX,
            proto_max_bulk_len: STRING_BYTES_MAX,
            max_line: INLINE_REQUEST_BYTES_MAX,
            authenticated: true,
        }
    }
}

/// An error after which the connection cannot continue. Redis sends [`ProtocolError::wire_text`] and closes the
/// connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProtocolError {
    /// The number after `*` is no number, or above the limit.
    InvalidMultibulkLength,
    /// More than 10 arguments before authentication.
    UnauthenticatedMultibulkLength,
    /// The number after `$` is no number, negative, or above the limit.
    InvalidBulkLength,
    /// More than 16,384 bytes in an argument before authentication.
    UnauthenticatedBulkLength,
    /// An argument does not start with `$` but with this byte.
    ExpectedDollar(u8),
    /// A `*` line does not end.
    TooBigMultibulkCount,
    /// A `$` line does not end.
    TooBigBulkCount,
    /// An inline request does not end.
    TooBigInline,
    /// An inline request leaves a quote open, or has text right after a closing quote.
    UnbalancedQuotes,
}

impl ProtocolError {
    /// The error reply of Redis 7.0.15, for [`Sink::error`](crate::protocol::reply::Sink::error). It repeats a byte of
    /// the client, so it may not be UTF-8 and may contain CR or LF.
    pub(crate) fn wire_text(&self) -> Cow<'static, [u8]> {
        let text: &'static str = match self {
            Self::InvalidMultibulkLength => "ERR Protocol error: invalid multibulk length",
            Self::UnauthenticatedMultibulkLength => "ERR Protocol error: unauthenticated multibulk length",
            Self::InvalidBulkLength => "ERR Protocol error: invalid bulk length",
            Self::UnauthenticatedBulkLength => "ERR Protocol error: unauthenticated bulk length",
            Self::TooBigMultibulkCount => "ERR Protocol error: too big mbulk count string",
            Self::TooBigBulkCount => "ERR Protocol error: too big bulk count string",
            Self::TooBigInline => "ERR Protocol error: too big inline request",
            Self::UnbalancedQuotes => "ERR Protocol error: unbalanced quotes in request",
            Self::ExpectedDollar(got) => {
                let mut text = b"ERR Protocol error: expected '$', got ' '".to_vec();
                let place = text.len() - 2;
                text[place] = *got;
                return Cow::Owned(text);
            }
        };
        Cow::Borrowed(text.as_bytes())
    }
}
