//! The request parser. It does not own the input: the caller keeps the unconsumed bytes and passes them again, followed
//! by new ones.

use std::ops::Range;

use memchr::memchr;

use super::{Limits, ProtocolError, split_quoted};
use crate::base::limits::{LOGIN_ARGUMENT_BYTES_MAX, LOGIN_ARGUMENTS_MAX};
use crate::base::number::parse_int;

/// The parser releases larger buffers after the request that needed them.
const MAX_KEPT_ARGS: usize = 1024;
const MAX_KEPT_SCRATCH: usize = 1024;

/// The result of [`Parser::parse`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Parsed {
    /// The request is incomplete. Nothing is consumed: pass the same bytes again, followed by more.
    Incomplete,
    /// A request with at least one argument, in [`Parser::args`]. The next call must start `consumed` bytes later.
    Request {
        /// The length of the request in the buffer.
        consumed: usize,
    },
    /// Input that Redis ignores: `*0`, `*-1`, a blank line. The next call must start `consumed` bytes later.
    Empty {
        /// The length of the ignored input.
        consumed: usize,
    },
}

/// Parses requests from a growing buffer, and remembers its position in an incomplete request.
///
/// The cost is linear in the number of received bytes, however they are split. Memory grows with received arguments,
/// never with an announced length. After the list of arguments has reached its usual size, requests allocate nothing.
///
/// Behaves like Redis 7.0.15 except for two cases, which well-behaved clients never cause. After a NUL byte in a `*`,
/// `$` or inline line Redis waits forever; here NUL is an ordinary byte. And Redis accepts a line above 64 KiB if its
/// end arrives in the same read as the byte that exceeds the limit; here the limit does not depend on how the bytes
/// arrive.
#[derive(Debug, Default)]
pub(crate) struct Parser {
    args: Vec<Range<usize>>,
    scratch: Vec<u8>,
    inline: bool,
    finished: bool,
    /// The position of the first byte that is not parsed yet.
    at: usize,
    /// There is no line end in `at..scanned`.
    scanned: usize,
    /// The number of missing arguments; 0 before the first line is parsed.
    missing_args: usize,
    /// The length of the current argument, if its `$` line is parsed but its bytes are incomplete.
    bulk_len: Option<usize>,
}

impl Parser {
    /// A parser at the start of a connection.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Parses one request from `buf`, which must start with the first unconsumed byte.
    ///
    /// # Errors
    /// After an error, send the text, close the connection and do not call this again.
    pub(crate) fn parse(&mut self, buf: &[u8], limits: &Limits) -> Result<Parsed, ProtocolError> {
        if self.finished {
            self.forget();
        }
        if self.at == 0 {
            if let Some(consumed) = self.parse_complete_request(buf, limits) {
                self.finished = true;
                return Ok(Parsed::Request { consumed });
            }
            self.args.clear();
        }
        self.continue_parsing(buf, limits)
    }

    /// The fast path: parses a complete and valid array from a client that has logged in, and returns its length.
    #[inline]
    fn parse_complete_request(&mut self, buf: &[u8], limits: &Limits) -> Option<usize> {
        let (count, mut rest) = split_length_line(b'*', buf)?;
        if count == 0 || count > limits.max_multibulk || !limits.authenticated {
            return None;
        }
        for _ in 0..count {
            let (len, bulk) = split_length_line(b'$', rest).filter(|(len, _)| *len <= limits.proto_max_bulk_len)?;
            let start = buf.len() - bulk.len();
            rest = bulk.get(len + 2..)?;
            self.args.push(start..start + len);
        }
        Some(buf.len() - rest.len())
    }

    /// Parses any input, from the position that the last call has reached.
    #[inline(never)]
    fn continue_parsing(&mut self, buf: &[u8], limits: &Limits) -> Result<Parsed, ProtocolError> {
        if self.missing_args == 0 {
            match buf.first() {
                None => {
                    return Ok(Parsed::Incomplete);
                }
                Some(b'*') => {
                    let Some(count) = self.parse_count_line(buf, limits)? else {
                        return Ok(Parsed::Incomplete);
                    };
                    if count == 0 {
                        self.finished = true;
                        return Ok(Parsed::Empty { consumed: self.at });
                    }
                    self.missing_args = count;
                }
                Some(_) => return self.inline(buf, limits),
            }
        }
        self.parse_bulks(buf, limits)
    }

    /// The ranges of the last request's arguments in [`Parser::source`]. Valid until the next [`Parser::parse`].
    pub(crate) fn args(&self) -> &[Range<usize>] {
        debug_assert!(self.finished, "args of an unfinished request");
        &self.args
    }

    /// The bytes that [`Parser::args`] refers to: `buf`, which was parsed, or for an inline request an internal buffer
    /// with the unescaped words.
    pub(crate) fn source<'a>(&'a self, buf: &'a [u8]) -> &'a [u8] {
        if self.inline { &self.scratch } else { buf }
    }

    fn forget(&mut self) {
        self.args.clear();
        self.args.shrink_to(MAX_KEPT_ARGS);
        self.scratch.clear();
        self.scratch.shrink_to(MAX_KEPT_SCRATCH);
        self.inline = false;
        self.finished = false;
        self.at = 0;
        self.scanned = 0;
        self.missing_args = 0;
        self.bulk_len = None;
    }

    fn parse_bulks(&mut self, buf: &[u8], limits: &Limits) -> Result<Parsed, ProtocolError> {
        while self.missing_args > 0 {
            let len = match self.bulk_len {
                Some(len) => len,
                None => match self.parse_bulk_line(buf, limits)? {
                    Some(len) => len,
                    None => return Ok(Parsed::Incomplete),
                },
            };
            // Like Redis, skips the two bytes after an argument without checking them.
            let have = buf.len() - self.at;
            if have < 2 || have - 2 < len {
                self.bulk_len = Some(len);
                return Ok(Parsed::Incomplete);
            }
            self.args.push(self.at..self.at + len);
            self.at += len + 2;
            self.bulk_len = None;
            self.missing_args -= 1;
        }
        self.finished = true;
        Ok(Parsed::Request { consumed: self.at })
    }

    /// Parses a `*` line. Returns 0 for all counts below 1.
    fn parse_count_line(&mut self, buf: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let count = match self.parse_short_number(b'*', buf) {
            Some(count) => count,
            None => match self.line(buf, b'\r', limits, ProtocolError::TooBigMultibulkCount)? {
                None => return Ok(None),
                Some(line) => {
                    let count = parse_int(&buf[line][1..]).ok_or(ProtocolError::InvalidMultibulkLength)?;
                    usize::try_from(count).unwrap_or(0)
                }
            },
        };
        if count > limits.max_multibulk {
            return Err(ProtocolError::InvalidMultibulkLength);
        }
        if count > LOGIN_ARGUMENTS_MAX && !limits.authenticated {
            return Err(ProtocolError::UnauthenticatedMultibulkLength);
        }
        Ok(Some(count))
    }

    fn parse_bulk_line(&mut self, buf: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let len = match self.parse_short_number(b'$', buf) {
            Some(len) => len,
            None => match self.line(buf, b'\r', limits, ProtocolError::TooBigBulkCount)? {
                None => return Ok(None),
                Some(line) => {
                    // If the line is empty, its first byte is CR.
                    let first = buf[line.start];
                    if first != b'$' {
                        return Err(ProtocolError::ExpectedDollar(first));
                    }
                    let len = parse_int(&buf[line][1..]).ok_or(ProtocolError::InvalidBulkLength)?;
                    usize::try_from(len).map_err(|_| ProtocolError::InvalidBulkLength)?
                }
            },
        };
        if len > limits.proto_max_bulk_len {
            return Err(ProtocolError::InvalidBulkLength);
        }
        if len > LOGIN_ARGUMENT_BYTES_MAX && !limits.authenticated {
            return Err(ProtocolError::UnauthenticatedBulkLength);
        }
        Ok(Some(len))
    }

    /// Parses and skips the line at `at` if [`split_length_line`] accepts it.
    fn parse_short_number(&mut self, kind: u8, buf: &[u8]) -> Option<usize> {
        let (number, rest) = split_length_line(kind, &buf[self.at..])?;
        self.at = buf.len() - rest.len();
        Some(number)
    }

    /// The line at `at` up to `end`. Skips the line and, after CR, one more byte, which must have arrived.
    fn line(
        &mut self,
        buf: &[u8],
        end: u8,
        limits: &Limits,
        too_big: ProtocolError,
    ) -> Result<Option<Range<usize>>, ProtocolError> {
        let from = self.scanned.max(self.at);
        let window = buf.len().min(self.at + limits.max_line + 1).max(from);
        let Some(found) = memchr(end, &buf[from..window]) else {
            self.scanned = window;
            return if window - self.at > limits.max_line { Err(too_big) } else { Ok(None) };
        };
        let stop = from + found;
        let next = if end == b'\r' { stop + 2 } else { stop + 1 };
        if buf.len() < next {
            self.scanned = stop;
            return Ok(None);
        }
        let line = self.at..stop;
        self.at = next;
        Ok(Some(line))
    }

    fn inline(&mut self, buf: &[u8], limits: &Limits) -> Result<Parsed, ProtocolError> {
        let Some(line) = self.line(buf, b'\n', limits, ProtocolError::TooBigInline)? else {
            return Ok(Parsed::Incomplete);
        };
        let line = &buf[line];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        self.inline = true;
        self.finished = true;
        if !split_quoted(line, &mut self.scratch, &mut self.args) {
            return Err(ProtocolError::UnbalancedQuotes);
        }
        if self.args.is_empty() {
            return Ok(Parsed::Empty { consumed: self.at });
        }
        Ok(Parsed::Request { consumed: self.at })
    }
}

/// Parses a complete line that consists of `kind`, one to eight digits, CR and one more byte. Returns the number and
/// the bytes after the line; `None` for any other input.
#[inline(always)]
fn split_length_line(kind: u8, buf: &[u8]) -> Option<(usize, &[u8])> {
    let digit = |byte: &u8| usize::from(byte - b'0');
    match buf.strip_prefix(&[kind])? {
        [one @ b'0'..=b'9', b'\r', _, rest @ ..] => Some((digit(one), rest)),
        [ten @ b'1'..=b'9', one @ b'0'..=b'9', b'\r', _, rest @ ..] => Some((digit(ten) * 10 + digit(one), rest)),
        line => {
            let end = line.iter().take(9).position(|byte| *byte == b'\r')?;
            Some((usize::try_from(parse_int(&line[..end])?).ok()?, line.get(end + 2..)?))
        }
    }
}

#[cfg(test)]
mod tests;
