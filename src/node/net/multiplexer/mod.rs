//! Many byte streams, called *channels*, on one connection between two nodes. One system call carries the bytes of all
//! channels that have some. It knows nothing of what they carry.
//!
//! A channel behaves like a TCP connection: each side can end its bytes, close normally, or reset. If the connection
//! fails, all its channels are reset. Only the node that has opened the connection opens channels.
//!
//! The receiver gives *credit* to each channel, and the sender sends no more bytes than that. So the task of the
//! connection always reads, and a channel whose reader is slow stops no other one.

mod channel;
mod frame;

pub(crate) use channel::Channel;

use super::threads::wake_after_other_tasks;
use bytes::{Buf, BytesMut};
use channel::ChannelState;
use frame::Frame;
use parking_lot::Mutex;
use socket2::SockRef;
use std::collections::HashMap;
use std::future::{pending, poll_fn};
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The size of a read, and the capacity that a buffer for output keeps.
const BUFFER_BYTES: usize = 64 << 10;

type ChannelId = u64;

/// One end of a connection. After it is dropped, the connection closes with its last channel.
pub(crate) struct Multiplexer(Arc<Shared>);

/// What the channels share with the task of the connection.
struct Shared {
    /// For options, and for the address. Only the task reads and writes.
    socket: OwnedFd,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    channels: HashMap<ChannelId, ChannelState, ahash::RandomState>,
    /// The id of the newest channel.
    last_id: ChannelId,
    outbox: Outbox,
    /// The [`Multiplexer`] is dropped, or the connection has failed.
    is_closed: bool,
}

/// The frames that the task has not written yet.
#[derive(Default)]
struct Outbox {
    bytes: Vec<u8>,
    /// Wakes the task. `None` while the task writes.
    idle: Option<Waker>,
    /// Nothing can be written any more.
    has_failed: bool,
}

impl Outbox {
    /// The task writes the frame when this thread has run all its tasks that are ready. They can add further frames.
    fn push(&mut self, id: ChannelId, frame: Frame<'_>) {
        if self.has_failed {
            return;
        }
        frame.encode(id, &mut self.bytes);
        self.idle.iter().for_each(wake_after_other_tasks);
    }

    fn wake_task(&self) {
        self.idle.iter().for_each(Waker::wake_by_ref);
    }
}

/// Tells whether a connection has bytes to write. Does not keep the connection open.
pub(crate) struct OutputWatch(Weak<Shared>);

impl OutputWatch {
    /// Whether a channel has accepted bytes that the kernel does not have yet; `None` if the connection has ended.
    pub(crate) fn has_output(&self) -> Option<bool> {
        let shared = self.0.upgrade()?;
        let outbox = &shared.state.lock().outbox;
        (!outbox.has_failed).then(|| !outbox.bytes.is_empty() || outbox.idle.is_none())
    }
}

impl Multiplexer {
    /// Also returns the task of the connection. It passes each channel that the other node opens to `accept`.
    ///
    /// # Errors
    /// There is no free file descriptor.
    pub(crate) fn new<S: AsyncRead + AsyncWrite + AsFd, A: FnMut(Channel)>(
        stream: S,
        accept: A,
    ) -> io::Result<(Self, impl Future<Output = io::Result<()>> + use<S, A>)> {
        let shared = Arc::new(Shared { socket: stream.as_fd().try_clone_to_owned()?, state: Mutex::default() });
        Ok((Self(Arc::clone(&shared)), shared.run(stream, accept)))
    }

    /// Opens a channel, without waiting for the other node. `None` if the connection has failed.
    pub(crate) fn open(&self) -> Option<Channel> {
        let mut state = self.0.state.lock();
        if state.is_closed {
            return None;
        }
        let id = state.last_id + 1;
        state.outbox.push(id, Frame::Open);
        Some(self.0.add_channel(&mut state, id))
    }

    pub(crate) fn watch_output(&self) -> OutputWatch {
        OutputWatch(Arc::downgrade(&self.0))
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        state.outbox.wake_task();
    }
}

impl Shared {
    fn add_channel(self: &Arc<Self>, state: &mut State, id: ChannelId) -> Channel {
        state.last_id = id;
        state.channels.insert(id, ChannelState::default());
        Channel::new(Arc::clone(self), id)
    }

    async fn run(self: Arc<Self>, stream: impl AsyncRead + AsyncWrite, accept: impl FnMut(Channel)) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(stream);
        let write = async {
            if self.write_frames(writer).await.is_err() {
                // The last bytes of the other node may have arrived. The read fails after them.
                self.stop_writing();
                pending::<()>().await;
            }
        };
        let ended = tokio::select! {
            () = write => Ok(()),
            read = self.read_frames(reader, accept) => read,
        };
        self.stop_writing();
        let mut wakers = Vec::new();
        let mut state = self.state.lock();
        state.is_closed = true;
        state.channels.values_mut().for_each(|channel| channel.note_close(&mut wakers));
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        ended
    }

    fn stop_writing(&self) {
        self.state.lock().outbox = Outbox { has_failed: true, ..Outbox::default() };
        // The channels keep the socket open. An error means that it is not connected any more.
        let _ = SockRef::from(&self.socket).shutdown(Shutdown::Write);
    }

    /// Returns `Ok` when the [`Multiplexer`] and all channels are dropped.
    async fn write_frames(&self, writer: impl AsyncWrite) -> io::Result<()> {
        let (mut writer, mut bytes) = (pin!(writer), Vec::new());
        while poll_fn(|cx| self.poll_output(cx, &mut bytes)).await {
            writer.write_all(&bytes).await?;
            writer.flush().await?;
            bytes.clear();
            bytes.shrink_to(BUFFER_BYTES);
        }
        Ok(())
    }

    /// Exchanges the empty buffer `bytes` for the frames. False if there will be no more.
    fn poll_output(&self, cx: &Context<'_>, bytes: &mut Vec<u8>) -> Poll<bool> {
        let State { channels, outbox, is_closed, .. } = &mut *self.state.lock();
        if !outbox.bytes.is_empty() {
            std::mem::swap(&mut outbox.bytes, bytes);
            outbox.idle = None;
            return Poll::Ready(true);
        }
        if *is_closed && channels.is_empty() {
            return Poll::Ready(false);
        }
        outbox.idle = Some(cx.waker().clone());
        Poll::Pending
    }

    async fn read_frames(self: &Arc<Self>, reader: impl AsyncRead, mut accept: impl FnMut(Channel)) -> io::Result<()> {
        let (mut reader, mut input) = (pin!(reader), BytesMut::new());
        let (mut wakers, mut opened) = (Vec::new(), Vec::new());
        loop {
            input.reserve(BUFFER_BYTES);
            if reader.read_buf(&mut input).await? == 0 {
                return Ok(());
            }
            let delivered = self.deliver(&mut input, &mut wakers, &mut opened);
            // Without the lock, which each woken thread needs at once.
            wakers.drain(..).for_each(Waker::wake);
            opened.drain(..).for_each(&mut accept);
            delivered?;
        }
    }

    /// Removes the complete frames from `input`, and passes them to their channels.
    fn deliver(
        self: &Arc<Self>,
        input: &mut BytesMut,
        wakers: &mut Vec<Waker>,
        opened: &mut Vec<Channel>,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        while let Some((id, frame, length)) = Frame::decode(input)? {
            match (frame, state.channels.get_mut(&id)) {
                (Frame::Open, None) => opened.push(self.add_channel(&mut state, id)),
                (frame, Some(channel)) => channel.receive(frame, wakers)?,
                // This side has closed the channel.
                (_, None) => {}
            }
            input.advance(length);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
