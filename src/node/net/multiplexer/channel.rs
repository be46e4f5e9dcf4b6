//! One channel of a multiplexed connection. Any thread may use it, and no method waits or makes a system call.

use super::frame::{DATA_BYTES_MAX, Frame, invalid};
use super::{ChannelId, Outbox, Shared, State};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The credit with which both sides of a channel begin.
const FIRST_CREDIT_BYTES: usize = 4 << 10;
/// A side grants credit for two of its reads, up to this limit. So a reader that takes little at a time, as the server
/// does from a client that has not logged in, also gets little.
pub(super) const CREDIT_BYTES_MAX: usize = 128 << 10;

/// One end of a channel. Dropping it closes the channel.
pub(crate) struct Channel {
    shared: Arc<Shared>,
    id: ChannelId,
}

pub(super) struct ChannelState {
    /// Bytes that have arrived and were not read.
    input: VecDeque<u8>,
    /// How many more bytes may arrive.
    granted_bytes: usize,
    /// How many more bytes this side may send.
    credit_bytes: usize,
    has_ended: bool,
    resets_on_drop: bool,
    peer_has_ended: bool,
    peer_has_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Default for ChannelState {
    fn default() -> Self {
        Self {
            input: VecDeque::new(),
            granted_bytes: FIRST_CREDIT_BYTES,
            credit_bytes: FIRST_CREDIT_BYTES,
            has_ended: false,
            resets_on_drop: false,
            peer_has_ended: false,
            peer_has_closed: false,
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
                let left_bytes = self.granted_bytes.checked_sub(data.len());
                self.granted_bytes = left_bytes.ok_or_else(|| invalid("more bytes than its credit"))?;
                self.input.extend(data);
                wakers.extend(self.reader.take());
            }
            Frame::Credit(bytes) => {
                self.credit_bytes += bytes as usize;
                wakers.extend(self.writer.take());
            }
            Frame::End => {
                self.peer_has_ended = true;
                wakers.extend(self.reader.take());
            }
            Frame::Close => self.note_close(wakers),
        }
        Ok(())
    }

    /// The other side has closed the channel, or the connection has failed.
    pub(super) fn note_close(&mut self, wakers: &mut Vec<Waker>) {
        self.peer_has_closed = true;
        wakers.extend(self.reader.take().into_iter().chain(self.writer.take()));
    }

    /// The credit to grant after a read with a buffer of this size; `None` while the other side has enough.
    fn grant_credit(&mut self, buffer_bytes: usize) -> Option<u32> {
        let wanted_bytes = (2 * buffer_bytes).clamp(FIRST_CREDIT_BYTES, CREDIT_BYTES_MAX);
        let expected_bytes = self.input.len() + self.granted_bytes;
        (expected_bytes <= wanted_bytes / 2).then(|| {
            self.granted_bytes += wanted_bytes - expected_bytes;
            (wanted_bytes - expected_bytes) as u32
        })
    }
}

impl Channel {
    pub(super) fn new(shared: Arc<Shared>, id: ChannelId) -> Self {
        Self { shared, id }
    }

    fn with_state<T>(&self, run: impl FnOnce(&mut ChannelState, &mut Outbox) -> T) -> T {
        let State { channels, outbox, .. } = &mut *self.shared.state.lock();
        run(channels.get_mut(&self.id).expect("only its drop removes a channel"), outbox)
    }

    /// Reads available bytes; 0 at the end of the stream. After a reset, the error comes after all bytes.
    pub(crate) fn poll_read(&self, cx: &Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.with_state(|channel, outbox| {
            if channel.input.is_empty() && !channel.peer_has_ended {
                if channel.peer_has_closed {
                    return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
                }
                channel.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            let count = channel.input.read(buffer)?;
            if channel.input.is_empty() {
                // An idle channel needs no buffer.
                channel.input = VecDeque::new();
            }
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

    /// Writes as much as the credit allows.
    ///
    /// # Errors
    /// `WouldBlock` without credit; `BrokenPipe` after a normal close, and `ConnectionReset` after a reset.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.with_state(|channel, outbox| {
            if channel.has_ended || channel.peer_has_closed && channel.peer_has_ended {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if channel.peer_has_closed {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            if channel.credit_bytes == 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let count = bytes.len().min(channel.credit_bytes).min(DATA_BYTES_MAX);
            channel.credit_bytes -= count;
            outbox.push(self.id, Frame::Data(&bytes[..count]));
            Ok(count)
        })
    }

    /// Ready when [`Channel::try_write`] would not return `WouldBlock`.
    pub(crate) fn poll_write_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.with_state(|channel, _| {
            if channel.credit_bytes > 0 || channel.has_ended || channel.peer_has_closed {
                return Poll::Ready(());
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
        if !channel.has_ended && !channel.resets_on_drop {
            state.outbox.push(self.id, Frame::End);
        }
        state.outbox.push(self.id, Frame::Close);
        // A waker can own another channel, whose drop needs the lock.
        drop(state);
        drop(channel);
    }
}

/// The socket that all channels of the connection share.
impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.shared.socket.as_fd()
    }
}
