//! The task of one client: relays its requests to the source as far as the [`Phase`] allows, and after the commit only
//! copies bytes to and from the target.
//!
//! The client gets only whole replies, so its connection can change the server between any two of them. `moving` has
//! the steps on the target.

mod moving;

pub(super) use moving::rebuild;

use super::error::{Error, Result};
use super::gate::{Phase, Place};
use super::proxy::Proxy;
use super::session::Session;
use super::wire::Wire;
use crate::agent_protocol::Buffer;
use crate::base::limits::{CLI_SERVER_TIMEOUT, LOGIN_ARGUMENT_BYTES_MAX};
use crate::node::net::endpoint::Stream;
use crate::node::net::stream::poll_read_with;
use crate::protocol::resp::{Limits, Parsed, Parser};
use crate::tools::agent::poll_write;
use crate::tools::cli::connection::{Connection, Failure};
use crate::tools::cli::system::{Uptime, now};
use moving::Target;
use smallvec::SmallVec;
use std::cell::Ref;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

/// A relay stops filling a buffer at this size, so that a slow reader slows down the sender.
const BUFFER_BYTES: usize = 64 << 10;
/// It reads so many held requests, because only their end shows that the client has closed.
const HELD_BYTES_MAX: usize = 8 << 20;
/// If the relays must read on for clients that do not, they keep so many replies for all of them together.
const UNREAD_BYTES_MAX: usize = 32 << 20;
/// A client that closes later than this after a held request has given it up, and may send it again. One that closes
/// earlier never wanted the reply.
const GIVE_UP_TIME: Duration = Duration::from_millis(100);

type Opening = Pin<Box<dyn Future<Output = Result<Wire>>>>;

/// The connection to the source. A relay has at most one in its life.
enum Link {
    None,
    Opening(Opening),
    Open(Connection),
    /// The relay has shut down its sending side. The source then closes the connection, and so ends a blocked command.
    /// A reply that it has sent before still arrives, unless the time runs out.
    Ending(Connection, Pin<Box<Sleep>>),
}

/// Why the relay stops using the source.
enum End {
    Close,
    Move,
}

/// A client of the proxy, with its connection to the server that it uses now.
struct ProxiedClient {
    proxy: Rc<Proxy>,
    place: Rc<Place>,
    client: Box<dyn Stream>,
    /// [Protected mode](Proxy::is_protected) applies to this client.
    must_log_in: bool,
    /// The client sends no more. Its requests still run, because some clients do not wait for a reply.
    has_client_left: bool,
    /// The requests that have not gone to the source.
    input: Buffer,
    /// Since when a pause has held the first of them.
    held_since: Option<Uptime>,
    parser: Parser,
    /// Whether `input` is known to contain no complete request.
    needs_input: bool,
    /// So much of the first request in `input` has gone to the source before it was complete.
    sent_ahead: usize,
    /// The last reply, after invalid input or a refusal.
    farewell: Vec<u8>,
    to_client: Buffer,
    to_source: Buffer,
    source: Link,
    target: Target,
}

pub(super) async fn serve(proxy: Rc<Proxy>, client: Box<dyn Stream>, address: String, must_log_in: bool) {
    let mut relay = ProxiedClient {
        place: proxy.gate.add(address),
        proxy,
        client,
        must_log_in,
        has_client_left: false,
        input: Buffer::default(),
        held_since: None,
        parser: Parser::new(),
        needs_input: true,
        sent_ahead: 0,
        farewell: Vec::new(),
        to_client: Buffer::default(),
        to_source: Buffer::default(),
        source: Link::None,
        target: Target::None,
    };
    let end = poll_fn(|cx| relay.poll(cx)).await;
    let target = if let End::Move = end { relay.resume_on_target().await } else { None };
    relay.source = Link::None;
    relay.proxy.gate.remove(&relay.place);
    // A failure concerns only this client.
    let _ = Box::pin(relay.finish(target)).await;
}

/// Applies protected mode to the new connection of a client. The check uses that very connection, because the server
/// may get or lose its password at any time.
async fn protect(mut wire: Wire, must_log_in: bool) -> Result<Wire> {
    if must_log_in {
        wire.require_password().await?;
    }
    Ok(wire)
}

impl ProxiedClient {
    fn session(&self) -> Ref<'_, Session> {
        self.place.session.borrow()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        let phase = self.proxy.gate.phase();
        self.place.waker.borrow_mut().clone_from(cx.waker());
        if self.place.must_close.get() {
            return Poll::Ready(End::Close);
        }

        loop {
            // In this order, one pass takes a request to the source, or a reply to the client.
            let has_input = self.poll_client_input(cx, phase).is_ready();
            let Ok(has_used_source) = self.use_source(cx, phase) else { return Poll::Ready(End::Close) };
            let has_output = self.poll_client_output(cx).is_ready();
            let has_prepared = self.poll_target(cx, phase).is_ready();
            self.proxy.gate.count_unread(&self.place, self.to_client.len());
            if !(has_input || has_used_source || has_output || has_prepared) {
                break;
            }
        }

        let session = self.session();
        let has_left_source = matches!(self.source, Link::None);
        let is_idle = self.needs_input && !session.has_open_requests();
        let is_committed = self.proxy.gate.is_committed();
        // As on Redis, the requests behind a blocked command do not run after their client has left.
        let was_unblocked = has_left_source && session.has_begun && (session.is_blocked() || !is_committed);
        if self.has_client_left && (is_idle || was_unblocked) {
            return Poll::Ready(End::Close);
        }
        if is_committed && (has_left_source || self.can_wait_on_both()) {
            return Poll::Ready(End::Move);
        }

        let is_ready = self.is_ready(phase);
        if !is_ready && matches!(phase, Phase::Hold | Phase::Prepare) && !self.may_read(phase) {
            self.proxy.gate.fail(Error::SlowReader(self.proxy.gate.slowest_reader()));
        }
        self.place.is_ready.set(is_ready);
        Poll::Pending
    }

    fn is_ready(&self, phase: Phase) -> bool {
        let session = self.session();
        let has_all_replies = !session.has_open_requests();
        // The source has answered the PING before the blocked command, and has begun no other reply.
        let is_waiting = session.is_blocked()
            && self.to_source.is_empty()
            && self.may_read(phase)
            && matches!(&self.source, Link::Open(source) if source.input.is_empty());
        match phase {
            Phase::Source => true,
            Phase::FinishTransactions => !session.is_in_transaction(),
            Phase::Hold => has_all_replies || is_waiting,
            Phase::Prepare => (has_all_replies || is_waiting) && !matches!(self.target, Target::Opening(_)),
            Phase::Stop => has_all_replies || matches!(self.source, Link::None),
            Phase::Move | Phase::Target => false,
        }
    }

    fn poll_client_input(&mut self, cx: &mut Context<'_>, phase: Phase) -> Poll<()> {
        if phase != Phase::Source && !self.input.is_empty() {
            self.held_since.get_or_insert_with(now);
        }
        let limit = if self.held_since.is_some() { HELD_BYTES_MAX } else { BUFFER_BYTES };
        if self.has_client_left || !self.needs_input && self.input.len() >= limit {
            return Poll::Pending;
        }

        match ready!(poll_read_with(&mut self.client, cx, |bytes| self.input.push(bytes))) {
            Ok(Some(())) => self.needs_input = false,
            Ok(None) | Err(_) => self.note_departure(),
        }
        Poll::Ready(())
    }

    fn poll_client_output(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if ready!(poll_write(&mut self.client, cx, &mut self.to_client)).is_err() {
            self.to_client.clear();
            self.note_departure();
        }
        Poll::Ready(())
    }

    fn note_departure(&mut self) {
        let is_new = !std::mem::replace(&mut self.has_client_left, true);
        // The later requests go too, because they may depend on the first.
        if is_new && self.held_since.is_some_and(|since| now() - since > GIVE_UP_TIME) {
            self.input.clear();
            self.needs_input = true;
        }
    }

    /// Returns whether it has made progress. After an error the client must be closed, as Redis would close it.
    fn use_source(&mut self, cx: &mut Context<'_>, phase: Phase) -> io::Result<bool> {
        let is_blocked = self.session().is_blocked();
        let is_committed = self.proxy.gate.is_committed();
        let must_unblock = self.has_client_left || is_committed || phase == Phase::Stop;
        match std::mem::replace(&mut self.source, Link::None) {
            Link::None | Link::Opening(_) if phase != Phase::Source => return Ok(false),
            Link::None if self.input.is_empty() || self.session().has_begun => return Ok(false),
            Link::None => {
                let (proxy, must_log_in) = (Rc::clone(&self.proxy), self.must_log_in);
                let opening =
                    async move { protect(proxy.route.connect(proxy.route.source()).await?, must_log_in).await };
                self.source = Link::Opening(Box::pin(opening));
            }
            Link::Opening(mut opening) => match opening.as_mut().poll(cx) {
                Poll::Ready(opened) => self.start_source(opened)?,
                Poll::Pending => {
                    self.source = Link::Opening(opening);
                    return Ok(false);
                }
            },
            Link::Open(source) if is_blocked && must_unblock && self.to_source.is_empty() => {
                self.source = Link::Ending(source, Box::pin(sleep(CLI_SERVER_TIMEOUT)));
            }
            // No request of the client is open, because the switch has waited for that.
            Link::Open(_) if is_committed => {}
            Link::Open(mut source) => {
                self.forward_requests(phase)?;
                let has_written = poll_write(&mut source.stream, cx, &mut self.to_source).is_ready();
                let read = if self.may_read(phase) { self.poll_replies(&mut source, cx) } else { Poll::Pending };
                let has_read = read.map_err(|_| io::ErrorKind::ConnectionAborted)?.is_ready();
                self.source = Link::Open(source);
                return Ok(has_written || has_read);
            }
            Link::Ending(source, timeout) => return self.end_blocked_command(source, timeout, cx),
        }
        Ok(true)
    }

    /// Takes the first connection of this client to a server. `None` if the client must close.
    fn accept_server(&mut self, opened: Result<Wire>) -> Option<Wire> {
        if let Err(why) = &opened {
            tracing::warn!(limited = true, "Closing the client {}: {why}", self.place.client);
        }
        if let Err(why @ Error::NoPassword(_)) = &opened {
            self.farewell = format!("-DENIED {why}\r\n").into_bytes();
        }
        opened.ok()
    }

    fn start_source(&mut self, opened: Result<Wire>) -> io::Result<()> {
        let wire = self.accept_server(opened).ok_or(io::ErrorKind::NotConnected)?;
        self.place.upstream.set(wire.ends);
        self.proxy.traffic.borrow_mut().note_connection(wire.ends);
        self.source = Link::Open(wire.connection);
        Ok(())
    }

    fn end_blocked_command(
        &mut self,
        mut source: Connection,
        mut timeout: Pin<Box<Sleep>>,
        cx: &mut Context<'_>,
    ) -> io::Result<bool> {
        // The read reports an error, too.
        let _ = Pin::new(&mut source.stream).poll_shutdown(cx);
        let read = self.poll_replies(&mut source, cx);
        let has_ended = matches!(read, Poll::Ready(Err(_))) || timeout.as_mut().poll(cx).is_ready();

        if has_ended && !source.input.is_empty() {
            tracing::warn!("Closing the client {}, because Redis has cut off a reply", self.place.client);
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !has_ended && self.session().is_blocked() {
            self.source = Link::Ending(source, timeout);
        }
        Ok(has_ended || read.is_ready())
    }

    fn forward_requests(&mut self, phase: Phase) -> io::Result<()> {
        while !self.needs_input && !self.session().may_block() && self.to_source.len() < BUFFER_BYTES {
            if phase != Phase::Source && !(phase == Phase::FinishTransactions && self.session().is_in_transaction()) {
                break;
            }
            self.held_since = None;
            match self.parser.parse(&self.input, &Limits::default()) {
                Ok(Parsed::Request { consumed }) => self.forward_request(consumed)?,
                Ok(Parsed::Empty { consumed }) => {
                    self.to_source.push(&self.input[std::mem::take(&mut self.sent_ahead)..consumed]);
                    self.input.advance(consumed);
                }
                Ok(Parsed::Incomplete) => {
                    self.needs_input = true;
                    // The source closes a client that sends so much without a login, so the proxy need not store it.
                    if !self.session().is_accepted && self.input.len() > LOGIN_ARGUMENT_BYTES_MAX {
                        self.to_source.push(&self.input[self.sent_ahead..]);
                        self.sent_ahead = self.input.len();
                    }
                }
                Err(error) => {
                    let text = String::from_utf8_lossy(&error.wire_text()).replace(['\r', '\n'], " ");
                    self.farewell = format!("-{text}\r\n").into_bytes();
                    self.input.clear();
                    (self.has_client_left, self.needs_input) = (true, true);
                }
            }
        }
        Ok(())
    }

    fn forward_request(&mut self, length: usize) -> io::Result<()> {
        let (mut session, mut traffic) = (self.place.session.borrow_mut(), self.proxy.traffic.borrow_mut());
        let source = self.parser.source(&self.input);
        let argv: SmallVec<&[u8], 16> = self.parser.args().iter().map(|range| &source[range.clone()]).collect();
        let replacement = session.send(&argv, &mut traffic);
        drop(argv);

        let sent = std::mem::take(&mut self.sent_ahead);
        if session.may_block() && sent == 0 {
            // The source reads both together, so the reply shows that the command cannot take an element during the
            // copy.
            self.to_source.push(&session.own_ping(&mut traffic));
        }
        match (replacement, sent) {
            (None, _) => self.to_source.push(&self.input[sent..length]),
            (Some(replacement), 0) => self.to_source.push(&replacement),
            (Some(_), _) => return Err(io::ErrorKind::InvalidInput.into()),
        }
        self.input.advance(length);
        self.needs_input = self.input.is_empty();
        Ok(())
    }

    /// A client that does not read should delay neither the switch, nor the requests behind its blocked one.
    fn may_read(&self, phase: Phase) -> bool {
        let is_urgent = || phase != Phase::Source || self.session().may_block() && !self.input.is_empty();
        self.to_client.len() < BUFFER_BYTES || is_urgent() && self.proxy.gate.unread_bytes() < UNREAD_BYTES_MAX
    }

    fn poll_replies(
        &mut self,
        source: &mut Connection,
        cx: &mut Context<'_>,
    ) -> Poll<std::result::Result<(), Failure>> {
        ready!(source.poll_fill(cx))?;
        let (mut session, mut traffic) = (self.place.session.borrow_mut(), self.proxy.traffic.borrow_mut());
        while let Some(length) = source.scan()? {
            if let Some(frame) = session.receive(&source.input[..length], &mut traffic) {
                self.to_client.push(&frame);
            }
            source.input.advance(length);
        }
        Poll::Ready(Ok(()))
    }
}
