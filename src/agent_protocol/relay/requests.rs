//! [`Requests`]: the input of a client, split into the requests that have no reply yet.

use super::library::Library;
use crate::agent_protocol::{Buffer, control};
use crate::base::limits::{AGENT_OPEN_REQUEST_BYTES_MAX, AGENT_OPEN_REQUESTS_MAX};
use crate::base::time::Millis;
use crate::protocol::request::Argv;
use crate::protocol::resp::{Limits, Parsed, Parser, ProtocolError};
use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

/// Replaces a request `AGENT ..` of a client. The server refuses it as an unknown command, in its order.
const UNKNOWN_COMMAND: &[u8] = b"*1\r\n$5\r\nagent\r\n";
/// An idle connection keeps space for so many requests.
const IDLE_REQUESTS: usize = 8;

pub(super) struct Request {
    pub(super) bytes: Box<[u8]>,
    pub(super) arrived: Millis,
}

impl Request {
    /// Calls `visit` with the arguments. They are empty if the request cannot be parsed.
    pub(super) fn read<T>(&self, visit: impl FnOnce(Argv<'_>) -> T) -> T {
        let mut parser = Parser::new();
        let argv: Vec<_> = match parser.parse(&self.bytes, &Limits::default()) {
            Ok(Parsed::Request { .. }) => {
                parser.args().iter().map(|at| &parser.source(&self.bytes)[at.clone()]).collect()
            }
            _ => Vec::new(),
        };
        visit(&argv)
    }
}

#[derive(Default)]
pub(super) struct Requests {
    /// The input after the open requests.
    pub(super) unparsed: Buffer,
    parser: Parser,
    /// Why `unparsed` does not begin with a request.
    pub(super) error: Option<ProtocolError>,
    open: VecDeque<Request>,
    open_bytes: usize,
    pub(super) library: Library,
}

impl Requests {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether further requests must wait for replies.
    pub(super) fn is_full(&self) -> bool {
        self.open.len() >= AGENT_OPEN_REQUESTS_MAX || self.open_bytes >= AGENT_OPEN_REQUEST_BYTES_MAX
    }

    pub(super) fn oldest_arrival(&self) -> Option<Millis> {
        self.open.front().map(|request| request.arrived)
    }

    /// The open requests, without the `skipped` oldest ones.
    pub(super) fn after(&self, skipped: usize) -> impl Iterator<Item = &[u8]> {
        self.open.range(skipped..).map(|request| &*request.bytes)
    }

    /// All input that has no reply.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.after(0).chain([&*self.unparsed]).collect::<Vec<_>>().concat()
    }

    /// The open requests, oldest first.
    pub(super) fn iter(&self) -> Iter<'_, Request> {
        self.open.iter()
    }

    /// Opens the complete requests in `unparsed`, up to the limits. It counts them with the parser of the server.
    pub(super) fn parse(&mut self, now: Millis) {
        while !self.unparsed.is_empty() && !self.is_full() && self.error.is_none() {
            match self.parser.parse(&self.unparsed, &Limits::default()) {
                Ok(Parsed::Incomplete) => return,
                Ok(Parsed::Empty { consumed }) => self.unparsed.advance(consumed),
                Ok(Parsed::Request { consumed }) => {
                    let source = self.parser.source(&self.unparsed);
                    let args = self.parser.args();
                    let name = &source[args[0].clone()];
                    self.library.note_request(name, args[1..].iter().map(|at| &source[at.clone()]));

                    // The server gives `AGENT ..` no number, so the two counts would differ if a client could send it.
                    let bytes = if name == control::NAME { UNKNOWN_COMMAND } else { &self.unparsed[..consumed] };
                    self.open_bytes += bytes.len();
                    self.open.push_back(Request { bytes: bytes.into(), arrived: now });
                    self.unparsed.advance(consumed);
                }
                Err(error) => self.error = Some(error),
            }
        }
    }

    pub(super) fn take_oldest(&mut self) -> Option<Request> {
        let request = self.open.pop_front()?;
        self.open_bytes -= request.bytes.len();
        if self.open.is_empty() {
            self.open.shrink_to(IDLE_REQUESTS);
        }
        Some(request)
    }

    pub(super) fn replace_oldest(&mut self, bytes: &[u8]) {
        if let Some(oldest) = self.open.front_mut() {
            self.open_bytes = self.open_bytes - oldest.bytes.len() + bytes.len();
            oldest.bytes = bytes.into();
        }
    }
}
