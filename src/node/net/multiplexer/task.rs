//! The task of a multiplexed connection: moves frames between the socket and the channels.

use super::frame::Frame;
use super::outbox::WriteKind;
use super::{Channel, MultiplexerShared, Outbox, Peer, State};
use crate::agent_protocol::Buffer;
use crate::base::limits::AGENT_QUEUED_BYTES_MAX;
use crate::base::shrink::Shrink;
use crate::node::net::stream::{has_left, is_unreachable, poll_read_with};
use crate::node::net::threads::wake_after_other_tasks;
use socket2::SockRef;
use std::future::{pending, poll_fn};
use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::task::yield_now;

/// The capacity that a buffer for output keeps.
const KEPT_BYTES: usize = 16 << 10;
/// Other tasks run after so many frames. A new channel counts as several, so `accept` also gets only a few at once.
const FRAMES_PER_ROUND: usize = 1024;
const FRAMES_PER_CHANNEL: usize = 32;

/// The work that received frames have caused. It is done after unlocking the state, which each woken thread needs.
#[derive(Default)]
struct Round {
    wakers: Vec<Waker>,
    opened: Vec<Channel>,
    frames: usize,
}

impl State {
    /// Gives a quantum to as many waiting channels as fit into an empty outbox. Returns their writers. The long writes
    /// come first, because they would find no space after the short ones.
    fn grant_quanta(&mut self) -> Vec<Waker> {
        let mut writers = Vec::new();
        let mut promised_bytes = 0;
        for kind in [WriteKind::Long, WriteKind::Short] {
            while promised_bytes < kind.queued_bytes_max()
                && let Some(id) = self.outbox.queue(kind).pop_front()
            {
                promised_bytes += self.channels.get_mut(&id).map_or(0, |channel| channel.grant_quantum(&mut writers));
            }
        }
        writers
    }
}

impl MultiplexerShared {
    /// Reads and writes until the connection ends, and then fails the remaining channels.
    pub(super) async fn run(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite,
        accept: impl FnMut(Channel),
    ) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(stream);
        let write = async {
            let written = self.write_frames(writer).await;
            if written.as_ref().is_err_and(has_left) {
                // The peer has closed the socket, but its last frames may not be read yet. So `read_frames` ends the
                // connection, after it has delivered them.
                self.stop_writing();
                pending::<()>().await;
            }
            written
        };

        // While the outbox is full, `read_frames` waits without a waker. That is safe because only `write` makes space,
        // and is polled first.
        let ended = tokio::select! {
            biased;
            written = write => written,
            read = self.read_frames(reader, accept) => read,
            () = self.aborted.notified() => Err(self.state.lock().abort_reason.expect("it is set first").into()),
        };

        self.stop_writing();
        self.fail_channels(self.error_of_channels(&ended));
        ended
    }

    fn fail_channels(&self, error: ErrorKind) {
        let mut wakers = Vec::new();
        let mut state = self.state.lock();
        state.is_closed = true;
        state.channels.values_mut().for_each(|channel| channel.note_close(error, &mut wakers));

        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// What each channel reports after the connection has `ended`.
    fn error_of_channels(&self, ended: &io::Result<()>) -> ErrorKind {
        match (&self.peer, ended) {
            (Peer::Node(_), _) => ErrorKind::ConnectionReset,
            // The agent logs the failure once for the connection, and no line for a link that only ends.
            (Peer::Server, _) => ErrorKind::UnexpectedEof,
            // The server has already waited for the agent, and that time counts for its session locks.
            (Peer::Agent { .. }, Err(error)) if is_unreachable(error) => error.kind(),
            // After a reset, the server would assume that the clients have left, and release their session locks.
            (Peer::Agent { .. }, _) => ErrorKind::Other,
        }
    }

    /// Discards the queued frames, and all later ones.
    pub(super) fn stop_writing(&self) {
        self.state.lock().outbox = Outbox::failed();
        if let Peer::Node(socket) = &self.peer {
            // The channels keep the socket open. An error means that it is not connected any more.
            let _ = SockRef::from(socket).shutdown(Shutdown::Write);
        }
    }

    /// Returns `Ok` when the multiplexer and all channels are dropped.
    async fn write_frames(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut bytes = Vec::new();
        while poll_fn(|cx| self.poll_output(cx, &mut bytes)).await {
            writer.write_all(&bytes).await?;
            writer.flush().await?;

            bytes.clear();
            bytes.shrink_to(KEPT_BYTES);
        }
        Ok(())
    }

    /// Exchanges the empty buffer `bytes` for the frames, and lets waiting channels fill the outbox again. False if
    /// there will be no more frames.
    fn poll_output(&self, cx: &Context<'_>, bytes: &mut Vec<u8>) -> Poll<bool> {
        let mut state = self.state.lock();
        let writers = state.grant_quanta();

        let has_frames = if !state.outbox.bytes.is_empty() {
            std::mem::swap(&mut state.outbox.bytes, bytes);
            state.outbox.idle_task = None;
            state.channels.shrink_if_sparse();
            Poll::Ready(true)
        } else if state.is_closed && state.channels.is_empty() {
            Poll::Ready(false)
        } else {
            state.outbox.idle_task = Some(cx.waker().clone());
            if state.outbox.has_waiting_channels() {
                // The channels that have got a quantum may write nothing, and then no frame would wake this task.
                wake_after_other_tasks(cx.waker());
            }
            Poll::Pending
        };

        drop(state);
        writers.into_iter().for_each(Waker::wake);
        has_frames
    }

    /// Each frame of an agent can cause an answer, so a server reads none while its outbox is full. The agent always
    /// reads, or both could wait for each other.
    fn may_read(&self) -> bool {
        !matches!(self.peer, Peer::Agent { .. }) || self.state.lock().outbox.bytes.len() < AGENT_QUEUED_BYTES_MAX
    }

    /// Returns `Ok` when the peer has closed the socket.
    async fn read_frames(
        self: &Arc<Self>,
        mut reader: impl AsyncRead + Unpin,
        mut accept: impl FnMut(Channel),
    ) -> io::Result<()> {
        let mut input = Buffer::default();
        let mut round = Round::default();
        loop {
            poll_fn(|_| if self.may_read() { Poll::Ready(()) } else { Poll::Pending }).await;

            // After a full round, `input` may still have complete frames, so the next one must not wait for the socket.
            let earlier_bytes = input.len();
            if round.frames >= FRAMES_PER_ROUND {
                round.frames = 0;
                yield_now().await;
            } else if poll_fn(|cx| poll_read_with(&mut reader, cx, |bytes| input.push(bytes))).await?.is_none() {
                return Ok(());
            }
            self.state.lock().received_bytes += (input.len() - earlier_bytes) as u64;

            // The frames before an invalid one still take effect, so the error is returned last.
            let delivered = self.deliver(&mut input, &mut round);
            round.wakers.drain(..).for_each(Waker::wake);
            round.opened.drain(..).for_each(&mut accept);
            delivered?;
        }
    }

    /// Removes complete frames from `input` until the round ends, and passes them to their channels.
    fn deliver(self: &Arc<Self>, input: &mut Buffer, round: &mut Round) -> io::Result<()> {
        let mut state = self.state.lock();
        let mut used = 0;
        while round.frames < FRAMES_PER_ROUND
            && let Some((id, frame, length)) = Frame::decode(&input[used..])?
        {
            match (frame, state.channels.get_mut(&id)) {
                (Frame::Open, None) => round.opened.push(self.add_channel(&mut state, id)),
                (frame, Some(channel)) => channel.receive(frame, &mut round.wakers)?,
                // This side has closed the channel, and the peer did not know that yet.
                (_, None) => {}
            }

            round.frames += if frame == Frame::Open { FRAMES_PER_CHANNEL } else { 1 };
            used += length;
        }

        input.advance(used);
        Ok(())
    }
}
