//! Parses the requests of one batch, and runs them on the engine or on the busy handler.

use super::Connection;
use crate::agent_protocol::control::CHANNELS;
use crate::base::limits::{LOGIN_ARGUMENT_BYTES_MAX, LOGIN_OUTPUT_BYTES_MAX, UNREAD_REPLY_BYTES_MAX};
use crate::execution::engine::agent::write_protocol_error;
use crate::execution::engine::{Batch, Flow};
use crate::execution::planned_failover::drain::delay_drained_batch;
use crate::execution::session::SessionFlags;
use crate::protocol::resp::{Limits, Parsed, Parser, ProtocolError};
use std::ops::Range;
use std::sync::Arc;

/// A batch ends after this much time, or this many bytes of requests, so that one client cannot block the others.
const BATCH_US: i64 = 1000;
const BATCH_BYTES: usize = 1024 * 1024;
/// The slice of a client that must log in ends after this many requests, including empty ones. Thousands of such
/// clients could otherwise delay other logins for seconds.
const SLICE_UNAUTHENTICATED_REQUESTS: usize = 16;

/// Why the requests of a connection stopped running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stopped {
    /// No complete request is left.
    NoRequest,
    /// The batch has reached a limit. More requests may be there.
    BatchLimit,
    /// The client is blocked or paused, or the connection closes.
    Suspended,
}

impl Connection {
    /// Runs the requests at the start of `bytes`. Also returns how many bytes they took.
    pub(super) fn run(&mut self, bytes: &[u8]) -> (Stopped, usize) {
        if bytes == CHANNELS && self.accept_channels() {
            return (Stopped::Suspended, bytes.len());
        }
        // The first request is parsed before the engine is locked: there may be no complete one.
        let mut skipped = 0;
        let parsed = loop {
            let Some(parsed) = self.parse(&bytes[skipped..]) else { return (Stopped::BatchLimit, skipped) };
            match parsed {
                Ok(Parsed::Incomplete) => return (Stopped::NoRequest, skipped),
                Ok(Parsed::Empty { consumed }) => skipped += consumed,
                parsed => break parsed,
            }
        };
        let shared = Arc::clone(&self.shared);
        let (stopped, used) = match shared.lock() {
            // Closed while waiting for the lock; run nothing more.
            Some(_) if self.session().has(SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY) => {
                return (Stopped::Suspended, skipped);
            }
            Some(mut engine) => {
                if self.session().has(SessionFlags::DRAINING)
                    && let Ok(Parsed::Request { consumed }) = parsed
                    && self.must_delay_drained_batch(&bytes[skipped..], consumed)
                {
                    self.parser = Parser::new();
                    return (Stopped::Suspended, skipped);
                }
                let mut batch = Batch::begin(&mut engine);
                let done = self.run_batch(&mut batch, &bytes[skipped..], parsed);
                let unsent = batch.finish(&mut self.client);
                shared.unlock(engine, self.session(), done.0 == Stopped::BatchLimit);
                self.queue_replies(unsent);
                // `AGENT BYE` is no request of the client.
                self.last_batch_ran_lock = self.session().has(SessionFlags::NEEDS_KEEPALIVE)
                    || self.last_batch_ran_lock && self.session().has(SessionFlags::CLIENT_LEFT);
                if self.last_batch_ran_lock {
                    self.session().clear_flags(SessionFlags::NEEDS_KEEPALIVE);
                    shared.watch_silence(&self.link);
                }
                done
            }
            None => self.run_while_busy(&bytes[skipped..], parsed),
        };
        (stopped, skipped + used)
    }

    /// Called before each batch of a drained connection. Returns whether the batch must wait.
    #[cold]
    fn must_delay_drained_batch(&mut self, bytes: &[u8], first_bytes: usize) -> bool {
        let name = &self.parser.source(bytes)[self.parser.args()[0].clone()];
        let is_delayed = delay_drained_batch(self.session(), name, first_bytes < bytes.len());
        // An agent does that itself, because it knows whether its client has sent more.
        self.closes_at_rest = !self.session().has(SessionFlags::REFUSED) && !self.session().is_link();
        is_delayed
    }

    /// Closes the connection, but keeps its session locks: the client may only have sent a value that is too long.
    fn close_after_protocol_error(&mut self) {
        self.session().set_flags(SessionFlags::INTERRUPTED);
        self.closing = true;
    }

    /// Parses the request at the start of `bytes`. `None` if the batch must end, because the client has not logged in.
    #[inline]
    fn parse(&mut self, bytes: &[u8]) -> Option<Result<Parsed, ProtocolError>> {
        self.slice_requests += 1;
        let mut limits = Limits {
            proto_max_bulk_len: self.shared.proto_max_bulk_len(),
            authenticated: self.client.authenticated,
            ..Limits::default()
        };
        if self.must_log_in() {
            if self.slice_requests > SLICE_UNAUTHENTICATED_REQUESTS {
                // The parser keeps the arguments of the last request.
                self.parser = Parser::new();
                return None;
            }
            limits.max_line = LOGIN_ARGUMENT_BYTES_MAX;
        }
        Some(self.parser.parse(bytes, &limits))
    }

    /// Runs requests on the locked engine. `parsed` is the first one.
    fn run_batch(
        &mut self,
        batch: &mut Batch<'_>,
        bytes: &[u8],
        mut parsed: Result<Parsed, ProtocolError>,
    ) -> (Stopped, usize) {
        let mut used = 0;
        loop {
            let consumed = match parsed {
                Ok(Parsed::Incomplete) => return (Stopped::NoRequest, used),
                Ok(Parsed::Empty { consumed }) => consumed,
                Ok(Parsed::Request { consumed }) if !batch.make_room(consumed, BATCH_US) => {
                    // The same request is parsed again in the next batch.
                    self.parser = Parser::new();
                    return (Stopped::BatchLimit, used);
                }
                Ok(Parsed::Request { consumed }) => {
                    let source = self.parser.source(&bytes[used..]);
                    match with_words(source, self.parser.args(), |argv| batch.execute(&mut self.client, argv)) {
                        Flow::Next => consumed,
                        Flow::Blocked => return (Stopped::Suspended, used + consumed),
                        Flow::Paused => break,
                        Flow::Close => {
                            self.closing = true;
                            return (Stopped::Suspended, used + consumed);
                        }
                    }
                }
                Err(error) => {
                    if batch.protocol_error(&mut self.client, &error) == Flow::Paused {
                        break;
                    }
                    self.close_after_protocol_error();
                    return (Stopped::Suspended, bytes.len());
                }
            };
            used += consumed;
            if self.session().has(SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY) {
                self.closing = true;
                return (Stopped::Suspended, used);
            }
            let backlogged = self.client.reply.len() > UNREAD_REPLY_BYTES_MAX;
            if backlogged || used > BATCH_BYTES || batch.elapsed_us() > BATCH_US {
                return (Stopped::BatchLimit, used);
            }
            let Some(next) = self.parse(&bytes[used..]) else { return (Stopped::BatchLimit, used) };
            parsed = next;
        }
        // The same request is parsed again after the pause.
        self.parser = Parser::new();
        (Stopped::Suspended, used)
    }

    /// Passes requests to the busy handler while a slow script holds the engine.
    fn run_while_busy(&mut self, bytes: &[u8], mut parsed: Result<Parsed, ProtocolError>) -> (Stopped, usize) {
        let mut used = 0;
        let mut reply = Vec::new();
        let stopped = loop {
            match parsed {
                Ok(Parsed::Incomplete) => break Stopped::NoRequest,
                Ok(Parsed::Empty { consumed }) => used += consumed,
                Ok(Parsed::Request { consumed }) => {
                    let source = self.parser.source(&bytes[used..]);
                    let flow = with_words(source, self.parser.args(), |argv| {
                        self.shared.busy_handler.execute(&mut self.client, argv, &mut reply)
                    });
                    let Some(flow) = flow else {
                        // The script has ended. The same request is parsed again and runs on the engine.
                        self.parser = Parser::new();
                        break Stopped::BatchLimit;
                    };
                    used += consumed;
                    if flow == Flow::Close {
                        self.closing = true;
                        break Stopped::Suspended;
                    }
                    if used + reply.len() > BATCH_BYTES {
                        break Stopped::BatchLimit;
                    }
                }
                Err(error) => {
                    write_protocol_error(self.session(), &error, false, &mut reply);
                    self.close_after_protocol_error();
                    break Stopped::Suspended;
                }
            }
            let Some(next) = self.parse(&bytes[used..]) else { break Stopped::BatchLimit };
            parsed = next;
        };
        let mut outbox = self.session().outbox.lock();
        outbox.push_raw(&reply, None);
        let unsent = outbox.len();
        drop(outbox);
        if self.must_log_in() && unsent > LOGIN_OUTPUT_BYTES_MAX {
            self.session().interrupt();
        }
        self.shared.limit_clients(self.session());
        self.queue_replies(unsent);
        (stopped, used)
    }
}

/// Calls `run` with the words of a request. A plain array needs fewer instructions than a `SmallVec`.
#[inline(always)]
fn with_words<T>(source: &[u8], ranges: &[Range<usize>], run: impl FnOnce(&[&[u8]]) -> T) -> T {
    let mut few: [&[u8]; 12] = [&[]; _];
    let mut many;
    let words = if ranges.len() <= few.len() {
        &mut few[..ranges.len()]
    } else {
        many = vec![&[][..]; ranges.len()];
        &mut many[..]
    };

    for (word, range) in words.iter_mut().zip(ranges) {
        *word = &source[range.clone()];
    }
    run(words)
}
