//! Decides when a node stands for election. Safety depends on none of this: each attempt begins with a pre-vote, which
//! fails while a majority hears from a leader.

use super::{Core, ElectionReason};
use crate::storage::journal::NodeId;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::cmp::Reverse;

/// After failed elections the timeout grows to about this length.
const BACKOFF_TICKS_MAX: usize = 800;

pub(super) struct Election {
    random: SmallRng,
    /// The term and role for which the election timeout was drawn.
    drawn_for: Option<(u64, StateRole)>,
    /// See [`Core::hurry_election`].
    hurry: Option<Hurry>,
    /// For so many more ticks the node leaves the election to another one. `None` if it has not done that since it last
    /// knew a leader. It does so only once, because the other node may be unable to receive votes.
    yield_ticks: Option<usize>,
}

struct Hurry {
    term: u64,
    ticks: usize,
    next_attempt_tick: usize,
}

impl Election {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: SmallRng::seed_from_u64(seed), drawn_for: None, hurry: None, yield_ticks: None }
    }

    /// Whether [`Core::hurry_election`] applies to this term.
    pub(super) fn is_hurried_in(&self, term: u64) -> bool {
        self.hurry.as_ref().is_some_and(|hurry| hurry.term == term)
    }
}

impl Core {
    /// The process of `node` has ended.
    pub(in crate::storage::replication) fn note_ended(&mut self, node: NodeId) {
        if node == self.node.raft.leader_id && !self.status().leads {
            self.node.raft.leader_id = 0;
            self.hurry_election();
            self.note_role(ElectionReason::ClosedConnection);
        }
    }

    /// No node is known to lead this term. For one election timeout, or until a heartbeat arrives, this node stands as
    /// often as heartbeats would arrive: the other nodes ignore it until they know that, too.
    pub(in crate::storage::replication) fn hurry_election(&mut self) {
        self.election.hurry = Some(Hurry { term: self.node.raft.term, ticks: 0, next_attempt_tick: 0 });
    }

    /// The crate draws from a generator of the thread. Drawn again, so that a seed determines the run.
    pub(super) fn draw_election_timeout(&mut self) {
        let (raft, election) = (&mut self.node.raft, &mut self.election);
        if election.drawn_for.replace((raft.term, raft.state)) != Some((raft.term, raft.state)) {
            raft.set_randomized_election_timeout(election.random.random_range(self.options.election_ticks.clone()));
        }
    }

    /// Ticks the crate. A node that `is_unfit` votes, but does not stand for election.
    pub(super) fn tick_election(&mut self, is_unfit: bool) {
        let status = self.status();
        let yield_ticks = self.election.yield_ticks.filter(|ticks| *ticks > 0 || status.leader == 0);
        self.election.yield_ticks = yield_ticks.map(|ticks| ticks.saturating_sub(1));
        // The crate demands that a new leader has all its entries on disk.
        let has_log = (self.options.is_founder || status.last > 0) && self.last_durable() == status.last;
        let may_stand = !is_unfit && has_log && yield_ticks.unwrap_or(0) == 0;
        if self.ticks.is_multiple_of(self.election_backoff()) {
            if status.leads || may_stand {
                self.node.tick();
            } else {
                self.node.raft.election_elapsed += 1;
            }
        }
        if !self.node.raft.promotable() && self.node.raft.pass_election_timeout() {
            // A voter forgets a silent leader when it stands for election. A learner never stands for election.
            self.node.raft.leader_id = 0;
        }
        self.tick_hurry(may_stand);
        self.draw_election_timeout();
        self.note_role(if status.leads { ElectionReason::LostQuorum } else { ElectionReason::SilentLeader });
    }

    fn tick_hurry(&mut self, may_stand: bool) {
        let (term, options) = (self.node.raft.term, &self.options);
        self.election.hurry.take_if(|hurry| hurry.term != term || hurry.ticks >= options.election_ticks.start);
        let Some(hurry) = self.election.hurry.as_mut().filter(|_| self.node.raft.state != StateRole::Leader) else {
            return;
        };
        // The last entries of the leader can arrive after its end is known.
        self.node.raft.leader_id = 0;
        hurry.ticks += 1;
        if may_stand && self.node.raft.promotable() && hurry.ticks >= hurry.next_attempt_tick {
            hurry.next_attempt_tick = hurry.ticks + options.heartbeat_ticks;
            self.node.campaign().expect("a voter may stand for election");
        }
    }

    /// The factor for the election timeout while no node leads. It doubles after each failed election, because on a
    /// slow disk a vote can take longer than the timeout.
    fn election_backoff(&self) -> u32 {
        let raft = &self.node.raft;
        if raft.leader_id != 0 {
            return 1;
        }
        let doublings_max = (BACKOFF_TICKS_MAX / self.options.election_ticks.end).max(1).ilog2();
        let (_, committed_term) = raft.raft_log.commit_info();
        1 << raft.term.saturating_sub(committed_term + 1).min(doublings_max.into())
    }

    /// Must be called before the crate takes `message`.
    ///
    /// Two nodes that stand within one round trip would grant each other's pre-vote, and then split the vote. So a node
    /// that grants a pre-vote does not begin to stand. Of two that stand, the one with the older log withdraws, or else
    /// the one with the greater id.
    pub(super) fn observe_election(&mut self, message: &Message) {
        let raft = &mut self.node.raft;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if message.term >= raft.term => {
                (self.election.hurry, self.election.yield_ticks) = (None, None);
            }
            MessageType::MsgRequestPreVote if message.term > raft.term && self.election.yield_ticks.is_none() => {
                let (own, other) =
                    ((raft.raft_log.last_term(), raft.raft_log.last_index()), (message.log_term, message.index));
                let yields = match raft.state {
                    StateRole::Follower => {
                        other >= own && (raft.leader_id == 0 || raft.election_elapsed >= raft.election_timeout())
                    }
                    StateRole::PreCandidate => (other, Reverse(message.from)) > (own, Reverse(raft.id)),
                    StateRole::Candidate | StateRole::Leader => false,
                };
                if yields {
                    // `become_follower` would also restart the timeout.
                    (raft.state, raft.leader_id) = (StateRole::Follower, 0);
                    self.election.yield_ticks = Some(self.options.election_ticks.start / 2);
                }
            }
            _ => {}
        }
    }
}
