//! Many byte streams, called *channels*, on one connection between two nodes, or from an agent to a server. One system
//! call carries the bytes of all channels that have some. It knows nothing of what they carry.
//!
//! A channel behaves like a TCP connection: each side can end its bytes, close normally, or reset. If the connection
//! fails, so do all its channels. Only the side that has opened the connection opens channels.
//!
//! The receiver gives *credit* to each channel, and the sender sends no more bytes than that. So a channel whose reader
//! is slow stops no other one. `outbox.rs` shares the bandwidth, and `task.rs` reads and writes the socket.

mod channel;
mod frame;
mod outbox;
mod task;

pub(crate) use channel::Channel;

use crate::base::limits::AGENT_QUEUED_BYTES_MAX;
use crate::base::platform::sockets;
use ahash::AHashMap;
use channel::ChannelState;
use frame::Frame;
use outbox::Outbox;
use parking_lot::Mutex;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Weak};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;

type ChannelId = u64;

/// One end of a connection. After it is dropped, the connection closes with its last channel.
pub(crate) struct Multiplexer(Arc<MultiplexerShared>);

/// Who is at the other end of a connection.
pub(crate) enum Peer {
    /// Another node. The channels may set options of this socket, and read its address.
    Node(OwnedFd),
    /// The server, as an agent sees it.
    Server,
    /// An agent. It has no secret, so it may be anybody who reaches the client port.
    Agent { is_tls: bool },
}

impl Peer {
    /// # Errors
    /// There is no free file descriptor.
    pub(crate) fn node(socket: &impl AsFd) -> io::Result<Self> {
        socket.as_fd().try_clone_to_owned().map(Self::Node)
    }
}

/// What the channels share with the task of the connection.
struct MultiplexerShared {
    peer: Peer,
    state: Mutex<State>,
    aborted: Notify,
}

#[derive(Default)]
struct State {
    channels: AHashMap<ChannelId, ChannelState>,
    /// The id of the newest channel.
    last_id: ChannelId,
    outbox: Outbox,
    received_bytes: u64,
    /// The [`Multiplexer`] is dropped, or the connection has failed.
    is_closed: bool,
    /// The error for [`MultiplexerShared::aborted`].
    abort_reason: Option<io::ErrorKind>,
}

/// Keeps the kernel's queue for the socket of an agent short. By default it holds megabytes, and each short request
/// would wait behind them.
pub(crate) fn limit_kernel_queue(socket: &impl AsFd) {
    // Only TCP has this option, and the connection also works without it.
    let _ = sockets::limit_unsent_bytes(socket, AGENT_QUEUED_BYTES_MAX as u32 / 4);
}

/// Tells whether a connection has bytes to write. Does not keep the connection open.
pub(crate) struct OutputWatch(Weak<MultiplexerShared>);

impl OutputWatch {
    /// Whether a channel has accepted bytes that the kernel does not have yet; `None` if the connection has ended.
    pub(crate) fn has_output(&self) -> Option<bool> {
        let shared = self.0.upgrade()?;
        let outbox = &shared.state.lock().outbox;

        // A task that is not idle has taken bytes out of the outbox, and still writes them.
        (!outbox.has_failed).then(|| !outbox.bytes.is_empty() || outbox.idle_task.is_none())
    }
}

impl Multiplexer {
    /// Also returns the task of the connection. It passes each channel that the peer opens to `accept`, which refuses
    /// one by dropping it.
    pub(crate) fn new<S: AsyncRead + AsyncWrite, A: FnMut(Channel)>(
        peer: Peer,
        stream: S,
        accept: A,
    ) -> (Self, impl Future<Output = io::Result<()>> + use<S, A>) {
        let outbox = Outbox::new(!matches!(peer, Peer::Node(_)));
        let state = Mutex::new(State { outbox, ..State::default() });
        let shared = Arc::new(MultiplexerShared { peer, state, aborted: Notify::new() });
        (Self(Arc::clone(&shared)), shared.run(stream, accept))
    }

    /// Grows while the peer's process runs and is reachable, even if it answers nothing on a channel: its first read
    /// from a new channel grants credit.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.0.state.lock().received_bytes
    }

    /// False once the connection has ended.
    pub(crate) fn is_open(&self) -> bool {
        !self.0.state.lock().is_closed
    }

    pub(crate) fn has_channels(&self) -> bool {
        !self.0.state.lock().channels.is_empty()
    }

    /// Ends the connection as if its socket had failed. The channels can still read what has arrived.
    pub(crate) fn abort(&self) {
        self.abort_with(io::ErrorKind::ConnectionAborted);
    }

    /// [`Multiplexer::abort`] with this error of the socket.
    pub(crate) fn abort_with(&self, reason: io::ErrorKind) {
        self.0.state.lock().abort_reason = Some(reason);
        self.0.aborted.notify_one();
    }

    /// Opens a channel, without waiting for the peer. `None` if the connection has failed.
    pub(crate) fn open(&self) -> Option<Channel> {
        let mut state = self.0.state.lock();
        if state.is_closed {
            return None;
        }

        // Ids are never reused, so a late frame for a closed channel cannot reach a new one.
        let id = state.last_id + 1;
        state.outbox.push(id, Frame::Open);
        Some(self.0.add_channel(&mut state, id))
    }

    pub(crate) fn watch_output(&self) -> OutputWatch {
        OutputWatch(Arc::downgrade(&self.0))
    }
}

impl PartialEq for Multiplexer {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        state.outbox.wake_task();
    }
}

impl MultiplexerShared {
    fn add_channel(self: &Arc<Self>, state: &mut State, id: ChannelId) -> Channel {
        state.last_id = id;
        state.channels.insert(id, ChannelState::default());
        Channel::new(Arc::clone(self), id)
    }
}

#[cfg(test)]
mod tests;
