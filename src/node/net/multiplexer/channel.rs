//! One channel of a multiplexed connection. Any thread may use it, and no method waits or makes a system call.

use super::frame::{Frame, invalid};
use super::outbox::{QUANTUM_BYTES, WriteKind};
use super::{ChannelId, MultiplexerShared, Outbox, Peer, State};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The credit with which both sides of a channel begin.
const FIRST_CREDIT_BYTES: usize = 4 << 10;
/// A side grants credit for two of its reads, up to this limit. So a reader that takes little at a time, as the server
/// does from a client that has not logged in, also gets little.
pub(super) const CREDIT_BYTES_MAX: usize = 128 << 10;

/// One end of a channel. Dropping it closes the channel.
pub(crate) struct Channel {
    shared: Arc<MultiplexerShared>,
    id: ChannelId,
}

pub(super) struct ChannelState {
    /// Bytes that have arrived and were not read.
    input: VecDeque<u8>,
    /// How many more bytes may arrive.
    granted_bytes: usize,
    /// How many more bytes this side may send.
    credit_bytes: usize,
    /// The length of the last write, if it had to wait.
    refused_bytes: usize,
    /// The channel is in a queue of the outbox.
    awaits_quantum: bool,
    /// Its next write may pass the channels in that queue.
    has_quantum: bool,
    /// This side has sent [`Frame::End`].
    has_ended: bool,
    resets_on_drop: bool,
    /// The other side has sent it, so a later close is no reset.
    peer_has_ended: bool,
    /// Set once the other side has closed the channel, or the connection has failed.
    error: Option<io::ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Default for ChannelState {
    fn default() -> Self {
        Self {
            input: VecDeque::new(),
            granted_bytes: FIRST_CREDIT_BYTES,
            credit_bytes: FIRST_CREDIT_BYTES,
            refused_bytes: 0,
            awaits_quantum: false,
            has_quantum: false,
            has_ended: false,
            resets_on_drop: false,
            peer_has_ended: false,
            error: None,
            reader: None,
            writer: None,
        }
    }
}

impl ChannelState {
    /// Takes a frame of the other side. Adds the tasks that can continue to `wakers`.
    pub(super) fn receive(&mut self, frame: Frame<'_>, wakers: &mut Vec<Waker>) -> io::Result<()> {
        match frame {
            Frame::Open => return Err(invalid("the id of an open channel")),
            Frame::Data(data) => {
                // Credit is the only limit for `input`, so a peer that ignores it loses the connection.
                let left_bytes = self.granted_bytes.checked_sub(data.len());
                self.granted_bytes = left_bytes.ok_or_else(|| invalid("more bytes than its credit"))?;
                self.input.extend(data);
                wakers.extend(self.reader.take());
            }
            Frame::Credit(bytes) => {
                self.credit_bytes += bytes as usize;
                if self.credit_bytes > CREDIT_BYTES_MAX {
                    return Err(invalid("too much credit"));
                }
                wakers.extend(self.writer.take());
            }
            Frame::End => {
                self.peer_has_ended = true;
                wakers.extend(self.reader.take());
            }
            Frame::Close => self.note_close(io::ErrorKind::ConnectionReset, wakers),
        }
        Ok(())
    }

    /// The channel has left its queue in the outbox. Returns how many bytes it will write.
    pub(super) fn grant_quantum(&mut self, wakers: &mut Vec<Waker>) -> usize {
        self.awaits_quantum = false;
        self.has_quantum = true;
        wakers.extend(self.writer.take());
        self.refused_bytes.min(self.credit_bytes).min(QUANTUM_BYTES)
    }

    pub(super) fn note_close(&mut self, error: io::ErrorKind, wakers: &mut Vec<Waker>) {
        self.error.get_or_insert(error);
        wakers.extend(self.reader.take().into_iter().chain(self.writer.take()));
    }

    /// The credit to grant after a read with a buffer of this size; `None` while the other side has enough.
    fn grant_credit(&mut self, buffer_bytes: usize) -> Option<u32> {
        let wanted_bytes = (2 * buffer_bytes).clamp(FIRST_CREDIT_BYTES, CREDIT_BYTES_MAX);
        let expected_bytes = self.input.len() + self.granted_bytes;

        // Waiting until half is used saves a frame for each short request, and the other half keeps the sender busy.
        if expected_bytes > wanted_bytes / 2 {
            return None;
        }

        let new_bytes = wanted_bytes - expected_bytes;
        self.granted_bytes += new_bytes;
        Some(new_bytes as u32)
    }
}

impl Channel {
    pub(super) fn new(shared: Arc<MultiplexerShared>, id: ChannelId) -> Self {
        Self { shared, id }
    }

    fn with_state<T>(&self, run: impl FnOnce(&mut ChannelState, &mut Outbox) -> T) -> T {
        let State { channels, outbox, .. } = &mut *self.shared.state.lock();
        run(channels.get_mut(&self.id).expect("only its drop removes a channel"), outbox)
    }

    /// The socket that all channels share, if it leads to another node.
    pub(crate) fn socket(&self) -> Option<BorrowedFd<'_>> {
        if let Peer::Node(socket) = &self.shared.peer { Some(socket.as_fd()) } else { None }
    }

    /// The same for all channels of one connection.
    pub(crate) fn connection_key(&self) -> usize {
        Arc::as_ptr(&self.shared).addr()
    }

    /// Whether it comes from an agent that uses TLS.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.shared.peer, Peer::Agent { is_tls: true })
    }

    /// Reads available bytes; 0 at the end of the stream. After a reset, the error comes after all bytes.
    pub(crate) fn poll_read(&self, cx: &Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.with_state(|channel, outbox| {
            // Bytes and the end of the stream come before an error, because the peer has sent them earlier.
            if channel.input.is_empty() && !channel.peer_has_ended {
                if let Some(error) = channel.error {
                    return Poll::Ready(Err(error.into()));
                }
                channel.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }

            let count = channel.input.read(buffer)?;
            if channel.input.is_empty() {
                // An idle channel needs no buffer.
                channel.input = VecDeque::new();
            }

            // Only a read grants credit, so a channel that nobody reads stops its sender.
            if let Some(bytes) = channel.grant_credit(buffer.len()) {
                outbox.push(self.id, Frame::Credit(bytes));
            }
            Poll::Ready(Ok(count))
        })
    }

    /// The bytes that have arrived and were not read.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.with_state(|channel, _| channel.input.len())
    }

    /// Writes as much as the credit and the space in the outbox allow.
    ///
    /// # Errors
    /// `WouldBlock` without credit or space; `BrokenPipe` after a normal close, and `ConnectionReset` after a reset.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.with_state(|channel, outbox| {
            // As with TCP, callers tell a peer that has left from one that has failed by the kind of the error.
            let was_closed_normally = channel.error.is_some() && channel.peer_has_ended;
            if channel.has_ended || was_closed_normally {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if let Some(error) = channel.error {
                return Err(error.into());
            }

            let space = outbox.space_for(WriteKind::of(bytes.len()), channel.has_quantum).min(channel.credit_bytes);
            if space == 0 {
                channel.refused_bytes = bytes.len();
                return Err(io::ErrorKind::WouldBlock.into());
            }

            let count = bytes.len().min(space);
            channel.refused_bytes = 0;
            channel.has_quantum = false;
            channel.credit_bytes -= count;
            outbox.push(self.id, Frame::Data(&bytes[..count]));
            Ok(count)
        })
    }

    /// Ready when [`Channel::try_write`] would accept the write for which it has returned `WouldBlock`, or would fail.
    pub(crate) fn poll_write_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.with_state(|channel, outbox| {
            let kind = WriteKind::of(channel.refused_bytes);
            let has_credit = channel.credit_bytes > 0;
            if has_credit && outbox.space_for(kind, channel.has_quantum) > 0
                || channel.has_ended
                || channel.error.is_some()
            {
                return Poll::Ready(());
            }

            // Without credit, the peer's next grant wakes the writer instead.
            if has_credit && !channel.awaits_quantum {
                channel.awaits_quantum = true;
                if channel.has_quantum {
                    // Other channels have taken the space that was meant for this one.
                    outbox.queue(kind).push_front(self.id);
                } else {
                    outbox.queue(kind).push_back(self.id);
                }
            }
            channel.writer = Some(cx.waker().clone());
            Poll::Pending
        })
    }

    /// Ends the bytes of this side. It can still read.
    pub(crate) fn end(&self) {
        self.with_state(|channel, outbox| {
            if !std::mem::replace(&mut channel.has_ended, true) {
                outbox.push(self.id, Frame::End);
            }
        });
    }

    /// From now on, dropping the channel resets it, unless [`Channel::end`] was called.
    pub(crate) fn reset_on_drop(&self) {
        self.with_state(|channel, _| channel.resets_on_drop = true);
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        let channel = state.channels.remove(&self.id).expect("only its drop removes a channel");

        // `End` before `Close` makes it a normal close.
        if !channel.has_ended && !channel.resets_on_drop {
            state.outbox.push(self.id, Frame::End);
        }
        state.outbox.push(self.id, Frame::Close);

        // A waker can own another channel, whose drop needs the lock.
        drop(state);
        drop(channel);
    }
}

impl AsyncRead for Channel {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Channel::poll_read(&self, cx, buffer.initialize_unfilled()).map_ok(|count| buffer.advance(count))
    }
}

impl AsyncWrite for Channel {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            match self.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready!(self.poll_write_ready(cx)),
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}
