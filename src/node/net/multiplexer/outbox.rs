//! [`Outbox`]: the frames that wait for the socket, and which channel may add data next.
//!
//! Credit limits each channel, but not their sum. So the outbox of a connection between an agent and a server is also
//! *capped*: a new frame then waits behind a bounded number of bytes, however many channels send. Long writes may fill
//! only a quarter of it, which leaves space for short requests and replies. Channels that find no space wait
//! for a *quantum*, which they get round-robin.

use super::ChannelId;
use super::frame::{DATA_BYTES_MAX, Frame};
use crate::base::limits::AGENT_QUEUED_BYTES_MAX;
use crate::node::net::threads::wake_after_other_tasks;
use std::collections::VecDeque;
use std::task::Waker;

const SHORT_WRITE_BYTES_MAX: usize = 4 << 10;
/// What a channel may write at once while others wait.
pub(super) const QUANTUM_BYTES: usize = 16 << 10;

/// Each kind has its own queue, so that a short write never waits for the quanta of the long ones.
#[derive(Clone, Copy)]
pub(super) enum WriteKind {
    Long,
    Short,
}

impl WriteKind {
    pub(super) fn of(bytes: usize) -> Self {
        if bytes > SHORT_WRITE_BYTES_MAX { Self::Long } else { Self::Short }
    }

    /// Such a write waits while a capped outbox has so many bytes.
    pub(super) fn queued_bytes_max(self) -> usize {
        match self {
            Self::Long => AGENT_QUEUED_BYTES_MAX / 4,
            Self::Short => AGENT_QUEUED_BYTES_MAX,
        }
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    pub(super) bytes: Vec<u8>,
    /// Wakes the task. `None` while the task writes.
    pub(super) idle_task: Option<Waker>,
    /// Nothing can be written any more.
    pub(super) has_failed: bool,
    is_capped: bool,
    /// The channels that wait for a quantum, for each [`WriteKind`]. Some may have closed since.
    queues: [VecDeque<ChannelId>; 2],
}

impl Outbox {
    pub(super) fn new(is_capped: bool) -> Self {
        Self { is_capped, ..Self::default() }
    }

    pub(super) fn failed() -> Self {
        Self { has_failed: true, ..Self::default() }
    }

    /// The task writes the frame when this thread has run all its tasks that are ready. They can add further frames.
    pub(super) fn push(&mut self, id: ChannelId, frame: Frame<'_>) {
        if self.has_failed {
            return;
        }

        frame.encode(id, &mut self.bytes);
        self.idle_task.iter().for_each(wake_after_other_tasks);
    }

    /// How many bytes a channel may write now; 0 if it must wait.
    pub(super) fn space_for(&self, kind: WriteKind, has_quantum: bool) -> usize {
        if self.is_capped && self.bytes.len() >= kind.queued_bytes_max() {
            0
        } else if self.queues[kind as usize].is_empty() {
            DATA_BYTES_MAX
        } else if has_quantum {
            QUANTUM_BYTES
        } else {
            0
        }
    }

    pub(super) fn queue(&mut self, kind: WriteKind) -> &mut VecDeque<ChannelId> {
        &mut self.queues[kind as usize]
    }

    pub(super) fn has_waiting_channels(&self) -> bool {
        self.queues.iter().any(|queue| !queue.is_empty())
    }

    pub(super) fn wake_task(&self) {
        self.idle_task.iter().for_each(Waker::wake_by_ref);
    }
}
