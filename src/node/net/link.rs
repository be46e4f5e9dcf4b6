//! The sending half of a [connection](super::connection).

use super::SharedServer;
use super::limiter::ClientPermit;
use super::stream::{WriteHalf, has_left, is_unreachable};
use crate::agent_protocol::frame::STAMP_FRAME_BYTES;
use crate::base::time::Millis;
use crate::execution::session::{Session, SessionFlags};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// An idle connection keeps buffers up to this size.
pub(crate) const MAX_IDLE_BUFFER_BYTES: usize = 512;
/// A subscriber keeps an output buffer up to this size until it is idle. Otherwise each burst of messages would
/// allocate memory for all subscribers at once. For ten thousand of them, the page faults take up to 10 ms.
const MAX_SUBSCRIBER_BUFFER_BYTES: usize = 2048;

/// The half of a connection that all threads can use: they put bytes into the session's outbox and call
/// [`Link::flush`].
pub(crate) struct Link {
    pub(crate) session: Arc<Session>,
    pub(crate) writer: WriteHalf,
    /// The connection must continue the flush: the send buffer of the socket was full, and the connection does not wait
    /// for space yet, or it is sending the image for SYNC.
    pub(crate) full: AtomicBool,
    /// The client has closed the connection, or only its sending side. Only a reply would tell which.
    pub(super) has_input_ended: AtomicBool,
    waker: OnceLock<Waker>,
    /// Dropped after `writer`, because the socket takes a file descriptor until then.
    pub(super) permit: ClientPermit,
}

/// The result of a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// All output is sent, except output that waits for the journal, and the rest of the image for SYNC.
    Done,
    /// The send buffer of the socket is full.
    Full,
    /// The connection is closed or must close.
    Closed,
}

impl Link {
    pub(crate) fn new(session: Arc<Session>, writer: WriteHalf, permit: ClientPermit) -> Self {
        Self { session, writer, full: false.into(), has_input_ended: false.into(), waker: OnceLock::new(), permit }
    }

    /// Waits until no other thread uses a link that the server has removed.
    pub(crate) async fn into_parts(mut self: Arc<Self>) -> (Arc<Session>, WriteHalf, ClientPermit) {
        loop {
            match Arc::try_unwrap(self) {
                Ok(Self { session, writer, permit, .. }) => return (session, writer, permit),
                Err(link) => self = link,
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Sends the output that does not wait for the journal, as far as the socket accepts it. Schedules another flush
    /// for the output that does. If it sends anything, the idle time of the client counts from `now`.
    pub(crate) fn flush(&self, shared: &SharedServer, now: Millis) -> Flushed {
        let mut outbox = self.session.outbox.lock();
        if self.session.has(SessionFlags::KILLED) {
            // The journal may have lost entries. A client must not take the next reply for one that is missing.
            outbox.drop_all();
            return Flushed::Closed;
        }
        if self.session.has(SessionFlags::LINK_ENDS) {
            return Flushed::Done;
        }
        let committed = shared.commits.committed();
        loop {
            let ready = outbox.ready(committed);
            let done = ready.is_empty();
            let wrote = if done { self.writer.try_flush().map(|()| 0) } else { self.writer.try_write(ready) };
            match wrote {
                Ok(_) if done => {
                    if outbox.wait_for_download(self.waker.get()) {
                        self.full.store(true, Ordering::Relaxed);
                    }
                    let is_subscriber = self.session.has(SessionFlags::SUBSCRIBED);
                    outbox.shrink(if is_subscriber { MAX_SUBSCRIBER_BUFFER_BYTES } else { MAX_IDLE_BUFFER_BYTES });
                    let schedule = outbox.has_delayed() && !std::mem::replace(&mut outbox.flush_scheduled, true);
                    drop(outbox);
                    if schedule {
                        shared.commits.flush_after_commit(&self.session, committed);
                    }
                    return Flushed::Done;
                }
                Ok(count) => {
                    shared.count_output(count);
                    outbox.advance(count);
                    // A client that receives a long reply is not idle. One whose agent receives a stamp is.
                    if count != STAMP_FRAME_BYTES || !self.session.is_link() {
                        self.session.activity.touch(now);
                    }
                    if outbox.has_image() {
                        // A fast client would otherwise occupy this thread until it has all data.
                        self.full.store(true, Ordering::Relaxed);
                        self.wake();
                        return Flushed::Done;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.full.store(true, Ordering::Relaxed);
                    return Flushed::Full;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    self.note_error(&error);
                    if !has_left(&error) {
                        // The socket may work again, and the client would take the next reply for a missing one.
                        self.session.set_flags(SessionFlags::KILLED);
                    }
                    outbox.drop_all();
                    return Flushed::Closed;
                }
            }
        }
    }

    /// Must be called after an error of the socket. After invalid TLS data or lost packets, the client has not left. A
    /// node that forwards a client closes the connection normally only if that client has left. A broken pipe follows
    /// that close.
    pub(crate) fn note_error(&self, error: &io::Error) {
        use io::ErrorKind::BrokenPipe;
        let has_node_failed = error.kind() != BrokenPipe && self.session.info.lock().forwarded_by.is_some();
        if !has_node_failed && is_unreachable(error) {
            self.session.set_flags(SessionFlags::UNREACHABLE);
        } else if has_node_failed || !has_left(error) {
            self.session.set_flags(SessionFlags::INTERRUPTED);
        }
    }

    /// Whether some output is not sent yet.
    pub(crate) fn has_output(&self) -> bool {
        !self.session.outbox.lock().is_empty() || self.writer.has_output()
    }

    /// Whether the socket takes no more output until the client reads.
    pub(super) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Whether the connection would be closed if its last replies did not wait for the journal.
    pub(crate) fn only_waits_for_journal(&self) -> bool {
        self.has_input_ended.load(Ordering::Relaxed) && self.session.outbox.lock().has_delayed()
    }

    /// From now on the connection closes if the machine of the client has not answered for `lock-session-timeout`.
    pub(crate) fn shorten_keepalive(&self, shared: &SharedServer) {
        if let Err(error) = self.writer.close_after_silence(shared.session_timeout()) {
            tracing::debug!("Cannot set options of a socket: {error}");
        }
    }

    /// Whether the TLS handshake has not finished.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.writer.is_handshaking()
    }

    /// Sets the waker of the connection. Called once, before its first slice.
    pub(crate) fn set_waker(&self, waker: Waker) {
        let set = self.waker.set(waker);
        debug_assert!(set.is_ok(), "a connection is registered once");
    }

    /// Makes the event loop poll the connection.
    pub(crate) fn wake(&self) {
        if let Some(waker) = self.waker.get() {
            waker.wake_by_ref();
        }
    }
}
