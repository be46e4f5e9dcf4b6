//! [`Stop`]: a node ends without leaving a client in doubt about a request. It accepts no new clients meanwhile.
//!
//! ```text
//! Transferring  if it leads, it makes another node the leader
//! Moving        its connections go to that node
//! Draining      the leader closes each of them when it is at rest
//! ShuttingDown  its engine ends
//! Announcing    if connections are left, it tells the leader, which then keeps their session locks
//! Closing       it closes them after their replies
//! ```

use super::timeline::{
    DRAIN_PAUSE_MS, DRAIN_RETRY_PAUSE_MS, REPLY_PAUSE_MS, STOP_CLOSE_MS_MAX, STOP_DRAIN_MS_MAX, STOP_MOVE_MS_MAX,
    STOP_MS_MAX, STOP_NOTICE_MS_MAX, STOP_TRANSFER_MS_MAX, after,
};
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Millis;
use crate::execution::session::Session;
use crate::storage::journal::NodeId;
use std::collections::BTreeMap;

/// The node that stops.
pub(crate) trait Host {
    fn leads(&self) -> bool;
    /// Whether a transfer is under way that an administrator has begun.
    fn is_transferring(&self) -> bool;
    /// Whether connections are on their way to a new leader.
    fn moves_clients(&self) -> bool;
    /// Whether another node serves clients of this one.
    fn forwards_clients(&self) -> bool;
    /// Forwards no more requests. Each connection closes after its last reply.
    fn close_forwarded(&mut self);
    /// Whether output would be lost if the process ended now.
    fn has_last_output(&self) -> bool;
}

/// What the caller must do before it calls [`Stop::next`] again. Each number limits the step, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Sleep(i64),
    /// Runs a [`Transfer`](super::transfer::Transfer).
    Transfer(i64),
    /// Has the leader drain the connections of this node. It fails only if the leader changes.
    Drain(i64),
    /// Shuts the engine down. If that fails, the caller drops the stop, and the node continues.
    ShutDown,
    /// Tells the leader of the stop. It fails without an answer.
    Announce(i64),
    /// Ends the process.
    Exit,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Transferring,
    Moving,
    Draining,
    /// The leader has changed during the drain.
    AwaitingLeader,
    /// The drain has ended, or the administrator wants none.
    Drained,
    ShuttingDown,
    Announcing,
    Closing {
        closes_forwarded: bool,
        deadline: Millis,
    },
}

/// The stop of one node.
pub(crate) struct Stop {
    state: State,
    /// The limits of the first three states count from here. A slow script can delay it after the signal.
    start: Millis,
    exit_at: Millis,
}

impl Stop {
    /// A stop that was requested at `signalled`. Unless it `is_planned`, it has no transfer and no drain.
    pub(crate) fn new(signalled: Millis, is_planned: bool, now: Millis) -> Self {
        let state = if is_planned { State::Transferring } else { State::Drained };
        Self { state, start: now, exit_at: after(signalled, STOP_MS_MAX) }
    }

    /// Takes the result of the last step, at first true, and returns the next step.
    pub(crate) fn next(&mut self, host: &mut impl Host, has_succeeded: bool, now: Millis) -> Step {
        loop {
            let step;
            (self.state, step) = self.advance(host, has_succeeded, now);
            if let Some(step) = step {
                return step;
            }
        }
    }

    /// The next state, and the step that leads there, if it needs one.
    fn advance(&self, host: &mut impl Host, has_succeeded: bool, now: Millis) -> (State, Option<Step>) {
        let left = |limit_ms| after(self.start, limit_ms).since(now);
        let stay = |ms| (self.state, Some(Step::Sleep(ms)));
        match self.state {
            State::Transferring if host.is_transferring() && left(STOP_TRANSFER_MS_MAX) > 0 => stay(DRAIN_PAUSE_MS),
            State::Transferring => (State::Moving, host.leads().then_some(Step::Transfer(left(STOP_TRANSFER_MS_MAX)))),
            State::Moving if host.moves_clients() && left(STOP_MOVE_MS_MAX) > 0 => stay(DRAIN_PAUSE_MS),
            State::Moving | State::AwaitingLeader
                if (host.forwards_clients() || host.leads()) && left(STOP_DRAIN_MS_MAX) > 0 =>
            {
                (State::Draining, Some(Step::Drain(left(STOP_DRAIN_MS_MAX))))
            }
            State::Draining if !has_succeeded => {
                (State::AwaitingLeader, Some(Step::Sleep(DRAIN_RETRY_PAUSE_MS.min(left(STOP_DRAIN_MS_MAX)))))
            }
            State::Moving | State::AwaitingLeader | State::Draining => (State::Drained, None),
            State::Drained => (State::ShuttingDown, Some(Step::ShutDown)),
            State::ShuttingDown if is_made(Mistake::StopUnannounced) => (State::Announcing, None),
            State::ShuttingDown if host.forwards_clients() => {
                (State::Announcing, Some(Step::Announce(STOP_NOTICE_MS_MAX.min(self.exit_at.since(now)))))
            }
            State::ShuttingDown | State::Announcing => {
                // If the leader has not answered, the forwarded connections stay open. The kernel resets them when the
                // process ends, so the leader keeps their session locks.
                if has_succeeded {
                    host.close_forwarded();
                }
                let deadline = after(now, STOP_CLOSE_MS_MAX).min(self.exit_at);
                (State::Closing { closes_forwarded: has_succeeded, deadline }, None)
            }
            State::Closing { closes_forwarded, deadline } => {
                let has_replies = closes_forwarded && host.forwards_clients() || host.has_last_output();
                let mut waits = has_replies && now < deadline;
                Mistake::ExitBeforeLastReply.replace(&mut waits, false);
                if waits { stay(REPLY_PAUSE_MS) } else { (self.state, Some(Step::Exit)) }
            }
        }
    }
}

/// On the leader: when each node has last taken [`Step::Announce`].
#[derive(Default)]
pub(crate) struct AnnouncedStops(BTreeMap<NodeId, Millis>);

impl AnnouncedStops {
    pub(crate) fn note(&mut self, node: NodeId, now: Millis) {
        self.0.insert(node, now);
    }

    /// Whether the connection ends because the node that forwards it stops, and not because its client has left.
    pub(crate) fn concern(&self, session: &Session) -> bool {
        let announced = session.info.lock().forwarded_by.and_then(|node| self.0.get(&node));
        // The node forwards new clients until it has the reply. Later clients belong to the node's next process.
        announced.is_some_and(|at| session.created.since(*at) <= STOP_NOTICE_MS_MAX)
    }
}
