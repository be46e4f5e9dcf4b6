//! One connection: bytes in, requests to the engine, bytes out.
//!
//! A hand-written state machine that the [event loop](super::event_loop) of its thread polls. An idle connection takes
//! the memory of this struct and no saved stack. All connections of a thread share one read buffer.
//!
//! This file decides when the connection reads, sends and closes. `requests.rs` runs what it has read, and
//! `query_buffer.rs` accounts for the input that waits.

mod query_buffer;
mod requests;

use super::SharedServer;
use super::dispatcher::NewClient;
use super::leaving::{Departure, LeavingConnection};
use super::link::{Flushed, Link, MAX_IDLE_BUFFER_BYTES};
use super::silence::log_vanished;
use super::stream::{NewSocket, ReadHalf};
use crate::agent_protocol::control::BYE;
use crate::base::limits::{LOGIN_REDUCED_INPUT_BYTES_MAX, UNREAD_REPLY_BYTES_MAX};
use crate::execution::session::{Attachment, Client, Resumption, Session, SessionFlags};
use crate::protocol::resp::Parser;
use requests::Stopped;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

const READ_BUFFER_BYTES: usize = 64 * 1024;

thread_local! {
    /// A connection copies only incomplete requests out of it.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BUFFER_BYTES]);
}

/// The limit for one read from a client that must log in, because the parser splits words slowly.
const UNAUTHENTICATED_READ_BYTES: usize = LOGIN_REDUCED_INPUT_BYTES_MAX / 2;
/// The limit for one read from a client that has finished its TLS handshake and must log in. A TLS key update has only
/// 27 bytes, and takes as long as several requests.
const UNAUTHENTICATED_TLS_READ_BYTES: usize = 512;

/// How often a connection reads before other connections are served.
const READS_PER_SLICE: usize = 2;

/// The half of a connection that only its I/O thread uses.
pub(super) struct Connection {
    shared: Arc<SharedServer>,
    /// Dropped before `link`, which has the permit for the socket.
    reader: ReadHalf,
    link: Arc<Link>,
    client: Client,
    parser: Parser,
    /// Bytes of requests that have not run.
    input: Vec<u8>,
    /// How many bytes at the start of `input` belong to requests that have run since.
    consumed: usize,
    /// The part of [`SharedServer::unauthenticated_input_bytes`] that belongs to this connection.
    unauthenticated_bytes: usize,
    /// Whether `input` may contain a complete request.
    may_have_request: bool,
    /// Whether the outbox exceeded [`UNREAD_REPLY_BYTES_MAX`] after the last requests. Saves a lock of the outbox.
    was_backlogged: bool,
    /// The connection has read ahead up to the end of its input.
    has_read_all: bool,
    /// The last batch has run LOCK with SESSION or BLOCK.
    last_batch_ran_lock: bool,
    /// The number of requests that the running slice has tried to parse.
    slice_requests: usize,
    /// The connection closes when its output is sent. It reads nothing more.
    closing: bool,
    /// The connection is drained, and closes as soon as it has answered all requests.
    closes_at_rest: bool,
    /// The session ends, but the socket continues as the shared connection of an agent.
    becomes_shared: bool,
}

impl Connection {
    /// `departure` is what the connection brings from the leader before.
    pub(super) fn new(
        shared: Arc<SharedServer>,
        link: Arc<Link>,
        reader: ReadHalf,
        client: Client,
        departure: Departure,
    ) -> Self {
        let Departure { input, resumption } = departure;
        let parser = Parser::new();
        Self {
            shared,
            reader,
            link,
            client,
            parser,
            may_have_request: !input.is_empty(),
            input,
            consumed: 0,
            unauthenticated_bytes: 0,
            was_backlogged: false,
            has_read_all: false,
            last_batch_ran_lock: false,
            slice_requests: 0,
            closes_at_rest: false,
            becomes_shared: false,
            closing: resumption.is_some_and(|resumption| resumption.has_ended),
        }
    }

    pub(super) fn link(&self) -> &Arc<Link> {
        &self.link
    }

    /// One *slice*: reads and runs a limited number of requests. The event loop sends the replies at the end of the
    /// round. Ready when the caller must call [`Connection::end`].
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.session().has(SessionFlags::CLOSE_AFTER_REPLY) {
            if matches!(self.session().attachment(), Attachment::Leaving(_)) || self.session().releases_socket() {
                return Poll::Ready(());
            }
            self.closing = true;
        }
        if !self.is_at_rest() && self.poll_requests(cx).is_pending() && !self.is_at_rest() {
            // The link may have ended while its request waited for the lock of the engine.
            return if self.session().is_idle_ended_link() { Poll::Ready(()) } else { Poll::Pending };
        }

        // Set first, so that the engine sees it if it cancels a handover after the next check.
        self.session().set_flags(SessionFlags::WOKEN);
        if self.session().try_fix() || self.session().has(SessionFlags::KILLED) || self.session().releases_socket() {
            return Poll::Ready(());
        }
        // The next leader has the session, and must learn of the end. The engine wakes the connection.
        self.closing = true;
        Poll::Pending
    }

    /// Whether a drained connection has sent its last reply.
    fn is_at_rest(&self) -> bool {
        if !self.closes_at_rest || !self.input.is_empty() || self.client.transaction.is_some() || self.is_suspended() {
            return false;
        }
        // The thread that sends the reply wakes this connection.
        self.session().set_flags(SessionFlags::WOKEN);
        !self.link.has_output()
    }

    /// Ready when the connection must close.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.slice_requests = 0;
        if self.can_run() {
            let input = std::mem::take(&mut self.input);
            let (stopped, used) = self.run(&input[self.consumed..]);
            self.input = input;
            self.may_have_request = stopped != Stopped::NoRequest;
            self.consume(used);
        }
        for _ in 0..READS_PER_SLICE {
            if self.session().has(SessionFlags::KILLED) {
                return Poll::Ready(());
            }
            if self.closing || self.backlogged() || self.link.full.load(Ordering::Relaxed) {
                match self.poll_flush(cx) {
                    Poll::Ready(true) => {}
                    Poll::Ready(false) => return Poll::Ready(()),
                    Poll::Pending if self.may_read_ahead() => {}
                    Poll::Pending => return self.wait(),
                }
            }
            // A blocked client is still read, because it must not get a lock after it has left.
            if self.session().has(SessionFlags::THROTTLED) && !self.session().has(SessionFlags::BLOCKED) {
                return self.wait();
            }
            if self.can_run() {
                break;
            }
            match self.poll_read(cx) {
                Poll::Pending => return self.wait(),
                Poll::Ready(false) => return Poll::Ready(()),
                Poll::Ready(true) => {}
            }
        }
        // There may be more input. The event loop serves all other connections first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Ends a slice after which the connection waits for its socket. Frees or counts its buffers, because thousands of
    /// clients without a password could fill them.
    fn wait(&mut self) -> Poll<()> {
        if self.closing {
            // The parser keeps the arguments of the last request.
            self.parser = Parser::new();
        }
        if self.input.capacity() > 2 * self.input.len() + MAX_IDLE_BUFFER_BYTES {
            self.input.shrink_to_fit();
            self.publish_query_buffer_size();
        }
        if self.reader.buffered_bytes() > 0 {
            self.publish_query_buffer_size();
            self.shared.limit_clients(self.session());
        }
        Poll::Pending
    }

    /// Sends output now instead of at the end of the round. Ready when the connection can read again, or with false
    /// when it must close.
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        loop {
            self.link.full.store(false, Ordering::Relaxed);
            match self.flush() {
                Flushed::Closed => return Poll::Ready(false),
                Flushed::Full if self.link.writer.poll_write_ready(cx).is_ready() => continue,
                Flushed::Full | Flushed::Done => {}
            }
            if !self.must_send_first() {
                return Poll::Ready(!self.closing);
            }
            // The thread that sends the rest wakes this connection. The second check is for output that another thread
            // sent before the flag was set.
            self.session().set_flags(SessionFlags::WOKEN);
            if self.must_send_first() {
                return Poll::Pending;
            }
        }
    }

    fn flush(&self) -> Flushed {
        self.link.flush(&self.shared, self.shared.clock.now())
    }

    /// Removes the connection from this server: it closes, or leaves for another leader.
    pub(super) fn end(mut self) {
        let is_expected = match self.session().attachment() {
            _ if self.session().releases_socket() => true,
            Attachment::Leaving(handover) => handover.is_some(),
            _ if self.becomes_shared => return self.share(),
            _ => return self.close(),
        };
        self.set_unauthenticated_bytes(0);
        // A killed connection may lack replies.
        let is_killed = self.session().has(SessionFlags::KILLED);
        if !is_expected && (self.closing || is_killed) {
            return self.shared.remove_link(&self.link);
        }
        let input_bytes_max = self.query_buffer_limit();
        let Self { shared, link, reader, client, mut input, consumed, closing, .. } = self;
        input.drain(..consumed);
        let departure = Departure { resumption: Resumption::of(client, closing || is_killed), input };
        let cluster = shared.cluster.as_ref().expect("only a node hands over its clients");
        cluster.move_connection(LeavingConnection { link, reader, departure, input_bytes_max });
    }

    /// Takes `AGENT CHANNELS`. Returns false if the engine must refuse it instead.
    #[cold]
    fn accept_channels(&mut self) -> bool {
        let is_forwarded = self.session().info.lock().forwarded_by.is_some();
        // Not the output of the socket, which may still include the end of the TLS handshake.
        let has_replies = !self.session().outbox.lock().is_empty();
        if is_forwarded || self.session().is_link() || has_replies || !self.link.permit.can_share() {
            return false;
        }
        // If the session is part of a handover, the connection closes, and the agent tries again.
        (self.closing, self.becomes_shared) = (true, self.session().try_fix());
        true
    }

    fn share(mut self) {
        self.close();
        let Self { shared, link, reader, .. } = self;
        tokio::spawn(async move {
            let (session, writer, permit) = link.into_parts().await;
            shared.serve_agent(NewClient::parted_from(&session, permit, NewSocket::Open(reader, writer)));
        });
    }

    fn close(&mut self) {
        tracing::debug!("Closed the connection from {}", self.session().info.lock().addr);
        if self.session().has(SessionFlags::CLOSE_AFTER_REPLY) || self.closing {
            self.flush();
        }
        // The socket reports an error only once. A flush on another thread may have got it, so wait for that flush.
        drop(self.session().outbox.lock());
        if self.session().has(SessionFlags::UNREACHABLE) {
            log_vanished(&self.session().info.lock().addr);
        }

        self.set_unauthenticated_bytes(0);
        self.shared.disconnect(&mut self.client);
    }

    fn session(&self) -> &Session {
        &self.link.session
    }

    pub(super) fn must_log_in(&self) -> bool {
        !self.client.authenticated && self.shared.atomics.auth_required.load(Ordering::Relaxed)
    }

    /// Whether requests must not run now.
    fn is_suspended(&self) -> bool {
        self.closing
            || self.session().has(SessionFlags::BLOCKED | SessionFlags::PAUSED | SessionFlags::CLOSE_AFTER_REPLY)
    }

    /// Whether a request that was read can run now.
    fn can_run(&self) -> bool {
        self.may_have_request
            && !self.is_suspended()
            && !self.backlogged()
            && !self.session().has(SessionFlags::THROTTLED)
    }

    /// Whether the connection must send output before it can read, or close.
    fn must_send_first(&self) -> bool {
        if self.closing { self.link.has_output() } else { self.backlogged() }
    }

    /// Whether more than [`UNREAD_REPLY_BYTES_MAX`] wait for the client or for the journal.
    fn backlogged(&self) -> bool {
        self.was_backlogged && self.session().outbox.lock().len() > UNREAD_REPLY_BYTES_MAX
    }

    /// Whether the connection reads requests that cannot run before it has sent output. Many clients send a whole
    /// pipeline before they read a reply. It stops at half of the query buffer limit, so that it is not closed.
    fn may_read_ahead(&self) -> bool {
        !self.closing && !self.has_read_all && self.input.len() - self.consumed < self.shared.query_buffer_limit() / 2
    }

    /// Sends the replies at the end of the round. `unsent` is the length of the outbox.
    fn queue_replies(&mut self, unsent: usize) {
        self.was_backlogged = unsent > UNREAD_REPLY_BYTES_MAX;
        if unsent > 0 {
            self.shared.event_loop(self.link.session.thread).queue_replies(&self.link);
        }
    }

    /// Reads once and runs the requests. Ready with false when the connection must close.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        READ_BUFFER.with_borrow_mut(|buffer| {
            let bytes_max = match self.must_log_in() {
                false => READ_BUFFER_BYTES,
                true if self.reader.is_tls() && !self.link.is_handshaking() => UNAUTHENTICATED_TLS_READ_BYTES,
                true => UNAUTHENTICATED_READ_BYTES,
            };
            let count = match self.reader.poll_read(cx, buffer, bytes_max) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(0)) if self.was_backlogged && self.may_have_request && !self.is_suspended() => {
                    // The connection reads the end again after the requests have run.
                    self.has_read_all = true;
                    return Poll::Ready(true);
                }
                Poll::Ready(Ok(0)) => {
                    self.note_given_up_request();
                    self.link.has_input_ended.store(true, Ordering::Relaxed);
                    self.closing = self.has_delayed_replies();
                    return Poll::Ready(self.closing);
                }
                Poll::Ready(Ok(count)) => count,
                Poll::Ready(Err(error)) => {
                    self.note_given_up_request();
                    self.link.note_error(&error);
                    return Poll::Ready(false);
                }
            };
            self.shared.count_input(count);
            let bytes = &buffer[..count];
            let mut used = 0;
            self.may_have_request = true;
            if self.input.is_empty() && self.can_run() {
                let stopped;
                (stopped, used) = self.run(bytes);
                self.may_have_request = stopped != Stopped::NoRequest;
            }
            if used < count {
                // A client that sends a long request is not idle.
                self.session().activity.touch(self.shared.clock.now());
                self.input.extend_from_slice(&bytes[used..]);
            }
            self.publish_query_buffer_size();
            self.shared.limit_clients(self.session());
            if self.input.len() - self.consumed > self.query_buffer_limit() {
                self.shared.report_query_buffer_overrun(self.session());
                self.session().interrupt();
                return Poll::Ready(false);
            }
            Poll::Ready(true)
        })
    }

    /// Must be called when the client has closed the connection. The client keeps its session locks if it has not
    /// waited for the reply to LOCK, or for the end of a pause: after a timeout, libraries repeat a request on a new
    /// connection.
    fn note_given_up_request(&self) {
        // The requests after a blocked one are not parsed.
        if self.input.ends_with(BYE) {
            self.session().set_flags(SessionFlags::CLIENT_LEFT);
        }
        // No library gives up within the turn of another client.
        let is_paused = self.session().has(SessionFlags::PAUSED) && !self.client.has_waited_for_turn;
        if self.last_batch_ran_lock && self.link.has_output() || is_paused {
            self.session().set_flags(SessionFlags::INTERRUPTED);
        }
    }

    /// Whether a client that has closed its sending side must still get replies, because they wait for the journal or
    /// for space in the socket. The connection of a blocked client closes at once. The client may have ended, and would
    /// lose the element or lock that it gets.
    fn has_delayed_replies(&self) -> bool {
        !self.session().has(SessionFlags::BLOCKED) && self.flush() != Flushed::Closed && self.link.has_output()
    }
}
