//! [`Transfer`]: the leader makes another node the leader.
//!
//! ```text
//! Choosing    it serves its clients, until another node has almost all entries
//! Announcing  it tells all nodes, so that they keep their connections open, and copies idle clients to the successor
//! Committing  it holds all requests, and waits until its entries are committed
//! HandingOver it sends its clients to the successor
//! Confirming  it waits until a quorum has confirmed its last replies, and then resigns
//! Electing    the successor is elected within a few round trips
//! ```
//!
//! If a step fails, this node continues to lead, runs the requests that have waited, and chooses another successor.
//! All attempts share [`HOLD_MS_MAX`] for the three steps before the election.

use super::candidate::{Candidate, Readiness, best};
use super::timeline::{BEST_SUCCESSOR_MS_MAX, HOLD_MS_MAX, REPLY_PAUSE_MS, RETRY_PAUSE_MS, after};
use crate::base::limits::NODE_LAG_ENTRIES_MAX;
use crate::base::time::Millis;
use crate::storage::journal::{NodeId, PeerStatus};
use crate::storage::replication::NodeHandle;

/// The node that transfers its leadership.
pub(crate) trait Host {
    fn log(&self) -> &NodeHandle;
    /// Whether this node serves clients itself, or would without the transfer.
    fn leads(&self) -> bool;
    /// The node that leads and has committed an entry, as far as this one knows.
    fn leader(&self) -> Option<NodeId>;
    /// Whether an administrator has cancelled the transfer.
    fn is_aborted(&self) -> bool;
    /// Makes all requests wait. False if a slow script runs.
    fn hold_requests(&mut self) -> bool;
    /// Whether all entries of this node are committed.
    fn has_committed_all(&self) -> bool;
    /// Ends the leadership in favour of `successor`. False while a reply waits for the log.
    fn resign(&mut self, successor: NodeId) -> bool;
    /// Ends [`Host::hold_requests`]. Returns whether this node leads and runs them. Otherwise its connections leave.
    fn release_requests(&mut self) -> bool;
}

/// What the caller must do before it calls [`Transfer::next`] again. `timeline.rs` limits the time of each step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Waits for so many milliseconds.
    Sleep(i64),
    /// Asks all these nodes at once for their [`Readiness`].
    AskReadiness(Vec<NodeId>),
    /// Announces the change to all nodes, and copies the idle clients to this successor. It fails if that is silent.
    Announce(NodeId),
    /// Sends the clients to this successor, and waits until it has them. It fails at this deadline.
    HandOver(NodeId, Millis),
    /// Waits until any node leads.
    AwaitElection,
    /// The transfer has ended, with this new leader.
    End(Result<NodeId, TransferError>),
}

/// The result of a [`Step`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    Failed,
    /// Of the nodes that have answered, in the order of the question.
    Readiness(Vec<Candidate>),
}

/// Why another node does not lead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("FAILOVER already in progress.")]
    Running,
    #[error("FAILOVER was aborted")]
    Aborted,
    #[error("This node does not lead")]
    NotLeading,
    #[error("No other node answers and has all entries. This node continues to lead")]
    NoFollower,
    #[error("A slow script runs. SCRIPT KILL stops it. This node continues to lead")]
    Busy,
    #[error("The other node did not take over in time. This node continues to lead")]
    NotElected,
    #[error("No node leads at the moment")]
    NoLeader,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Choosing,
    Announcing(NodeId),
    /// A slow script has prevented the hold.
    Busy(NodeId),
    /// This state and the later ones hold the requests.
    Committing {
        successor: NodeId,
        deadline: Millis,
    },
    HandingOver {
        successor: NodeId,
        deadline: Millis,
    },
    Confirming {
        successor: NodeId,
        deadline: Millis,
    },
    Electing(NodeId),
}

/// One planned failover.
pub(crate) struct Transfer {
    state: State,
    /// The only node that may become the successor.
    target: Option<NodeId>,
    /// The successors that were not elected.
    failed: Vec<NodeId>,
    /// The end of the wait for a successor or a slow script.
    deadline: Millis,
    /// The end of the wait for the best successor, once another one is ready.
    compromise_at: Option<Millis>,
    holds_requests: bool,
    /// What the earlier attempts have left of [`HOLD_MS_MAX`].
    hold_ms_left: i64,
}

impl Transfer {
    pub(crate) fn new(target: Option<NodeId>, deadline: Millis) -> Self {
        Self {
            state: State::Choosing,
            target,
            failed: Vec::new(),
            deadline,
            compromise_at: None,
            holds_requests: false,
            hold_ms_left: HOLD_MS_MAX,
        }
    }

    /// Takes the outcome of the last step, at first [`Outcome::Done`], and returns the next step. The caller must
    /// continue until [`Step::End`].
    pub(crate) fn next(&mut self, host: &mut impl Host, outcome: Outcome, now: Millis) -> Step {
        if let State::Committing { deadline, .. }
        | State::HandingOver { deadline, .. }
        | State::Confirming { deadline, .. } = self.state
        {
            self.hold_ms_left = deadline.since(now);
        }

        let step = match (self.state, outcome) {
            (State::Choosing, Outcome::Readiness(answers)) => self.choose(host, &answers, now),
            (State::Choosing, _) => self.ask(host),
            (State::Announcing(successor), Outcome::Done) => self.hold(host, successor, now),
            (State::Announcing(successor), _) => self.try_another(host, successor),
            // The other nodes expect the change only for a few seconds.
            (State::Busy(successor), _) => self.enter(State::Announcing(successor), Step::Announce(successor)),
            (State::Committing { successor, deadline }, _) => self.hand_over(host, successor, deadline, now),
            (State::HandingOver { successor, deadline }, Outcome::Done)
            | (State::Confirming { successor, deadline }, _) => self.resign(host, successor, deadline, now),
            (State::HandingOver { successor, .. } | State::Electing(successor), _) => self.release(host, successor),
        };
        let may_take_long = matches!(step, Step::AskReadiness(_) | Step::Announce(_) | Step::End(_));
        assert!(!(self.holds_requests && may_take_long), "requests wait only while a successor takes over");
        step
    }

    fn enter(&mut self, state: State, step: Step) -> Step {
        self.state = state;
        step
    }

    fn may_succeed(&self, node: NodeId) -> bool {
        self.target.is_none_or(|target| target == node) && !self.failed.contains(&node)
    }

    fn ask(&mut self, host: &impl Host) -> Step {
        if !host.leads() {
            return Step::End(Err(TransferError::NotLeading));
        }
        let nodes = candidates(host.log()).into_iter().filter(|node| self.may_succeed(*node)).collect();
        self.enter(State::Choosing, Step::AskReadiness(nodes))
    }

    fn choose(&mut self, host: &impl Host, answers: &[Candidate], now: Millis) -> Step {
        let can_lead = |node| voters(host.log()).any(|peer| peer.node == node && peer.can_lead());
        if let Some(chosen) = best(answers.iter().copied().filter(|answer| can_lead(answer.node))) {
            let is_better = |other: &Candidate| {
                other.readiness > chosen.readiness || other.readiness != Readiness::DiskFull && other.outranks(&chosen)
            };
            let compromise_at = *self.compromise_at.get_or_insert(after(now, BEST_SUCCESSOR_MS_MAX).min(self.deadline));
            if now < compromise_at && answers.iter().any(is_better) {
                return Step::Sleep(RETRY_PAUSE_MS);
            }
            return self.enter(State::Announcing(chosen.node), Step::Announce(chosen.node));
        }
        let error = if self.failed.is_empty() { TransferError::NoFollower } else { TransferError::NotElected };
        let may_get_ready = voters(host.log()).any(|peer| peer.is_online() && self.may_succeed(peer.node));
        // A node that has lost its leadership knows no peers. The next attempt reports that.
        if may_get_ready || !host.leads() { self.retry(host, error, now) } else { Step::End(Err(error)) }
    }

    /// Pauses before another attempt, or gives up with `error`.
    fn retry(&self, host: &impl Host, error: TransferError, now: Millis) -> Step {
        if host.is_aborted() {
            Step::End(Err(TransferError::Aborted))
        } else if now >= self.deadline {
            Step::End(Err(error))
        } else {
            Step::Sleep(RETRY_PAUSE_MS)
        }
    }

    fn hold(&mut self, host: &mut impl Host, successor: NodeId, now: Millis) -> Step {
        self.holds_requests = host.hold_requests();
        if self.holds_requests {
            self.hand_over(host, successor, after(now, self.hold_ms_left), now)
        } else {
            self.enter(State::Busy(successor), self.retry(host, TransferError::Busy, now))
        }
    }

    /// The handover names the Raft entry with the last change of the data, so it waits until that one is committed.
    fn hand_over(&mut self, host: &mut impl Host, successor: NodeId, deadline: Millis, now: Millis) -> Step {
        if now >= deadline {
            self.release(host, successor)
        } else if host.has_committed_all() {
            self.enter(State::HandingOver { successor, deadline }, Step::HandOver(successor, deadline))
        } else {
            self.enter(State::Committing { successor, deadline }, Step::Sleep(REPLY_PAUSE_MS))
        }
    }

    /// Waits only for the other nodes, and never for a client. Output that is confirmed stays safe to send, and each
    /// connection gets the rest of it before it leaves.
    fn resign(&mut self, host: &mut impl Host, successor: NodeId, deadline: Millis, now: Millis) -> Step {
        if host.resign(successor) {
            self.enter(State::Electing(successor), Step::AwaitElection)
        } else if now < deadline {
            self.enter(State::Confirming { successor, deadline }, Step::Sleep(REPLY_PAUSE_MS))
        } else {
            self.release(host, successor)
        }
    }

    fn release(&mut self, host: &mut impl Host, successor: NodeId) -> Step {
        self.holds_requests = false;
        if host.release_requests() {
            self.try_another(host, successor)
        } else {
            Step::End(host.leader().ok_or(TransferError::NoLeader))
        }
    }

    fn try_another(&mut self, host: &impl Host, failed: NodeId) -> Step {
        self.failed.push(failed);
        if self.target.is_some() || self.hold_ms_left <= 0 {
            Step::End(Err(TransferError::NotElected))
        } else {
            self.ask(host)
        }
    }
}

/// The other nodes that can be elected.
fn voters(log: &NodeHandle) -> impl Iterator<Item = PeerStatus> {
    let members = log.members();
    log.peers().into_iter().filter(move |peer| members.voters.contains_key(&peer.node))
}

/// The nodes that answer the leader and have almost all entries, those with most entries first.
pub(crate) fn candidates(log: &NodeHandle) -> Vec<NodeId> {
    let is_close = |peer: &PeerStatus| peer.has_answered && peer.is_online() && peer.lag <= NODE_LAG_ENTRIES_MAX;
    let mut peers: Vec<_> = voters(log).filter(is_close).collect();
    peers.sort_by_key(|peer| peer.lag);
    peers.into_iter().map(|peer| peer.node).collect()
}
