//! Decides when a node stands for election. Safety depends on none of this: each attempt begins with a pre-vote, which
//! fails while a majority hears from a leader.
//!
//! A node usually waits for its election timeout (`options.rs`). It stands at once just after its own start, and when
//! it knows that the leader's process has ended. A wrong guess does no harm, because a failed pre-vote changes no term.

use super::{Core, ElectionReason};
use crate::storage::journal::NodeId;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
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

/// The repeated pre-votes of [`Core::hurry_election`]. The ticks count from that call.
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
            // While `leader_id` is set, raft-rs ignores requests for votes until the election timeout. Clearing it is
            // safe, because reads use ReadIndex, and so nothing relies on that delay.
            self.node.raft.leader_id = 0;
            self.hurry_election();
            self.note_role(ElectionReason::ClosedConnection);
        }
    }

    /// Starts pre-votes without waiting for the election timeout, because this term probably has no leader. The other
    /// nodes ignore them until they have given up the leader too. So this node repeats them at the heartbeat interval,
    /// for one election timeout or until a heartbeat arrives.
    pub(in crate::storage::replication) fn hurry_election(&mut self) {
        self.election.hurry = Some(Hurry { term: self.node.raft.term, ticks: 0, next_attempt_tick: 0 });
    }

    /// raft-rs picks the election timeout with `thread_rng` when its term or role changes. This replaces it with a
    /// value from our seeded generator, so that the simulator can repeat a run.
    pub(super) fn draw_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let election = &mut self.election;
        if election.drawn_for.replace((raft.term, raft.state)) != Some((raft.term, raft.state)) {
            raft.set_randomized_election_timeout(election.random.random_range(self.options.election_ticks.clone()));
        }
    }

    /// Ticks raft-rs. A node that `is_unfit` votes, but does not stand for election.
    pub(super) fn tick_election(&mut self, is_unfit: bool) {
        let status = self.status();
        let yield_ticks = self.election.yield_ticks.filter(|ticks| *ticks > 0 || status.leader == 0);
        self.election.yield_ticks = yield_ticks.map(|ticks| ticks.saturating_sub(1));

        // Only the first leader may lead with an empty log, because it may bring the data of a single server. And
        // raft-rs asserts that a new leader has all its entries on disk.
        let has_log = (self.options.is_first_leader || status.last > 0) && self.last_durable() == status.last;
        let may_stand = !is_unfit && has_log && yield_ticks.unwrap_or(0) == 0;

        // Skipping ticks lengthens the election timeout.
        if self.ticks.is_multiple_of(self.election_backoff()) {
            if status.leads || may_stand {
                self.node.tick();
            } else {
                // `tick` would start an election. But the timer must still run, or raft-rs would take a dead leader for
                // a live one, and ignore the other nodes' requests for votes.
                self.node.raft.election_elapsed += 1;
            }
        }

        if !self.node.raft.promotable() && self.node.raft.pass_election_timeout() {
            // raft-rs clears `leader_id` when a node stands for election, which a learner never does. It would keep
            // forwarding its clients to a silent leader.
            self.node.raft.leader_id = 0;
        }

        self.tick_hurry(may_stand);
        self.draw_election_timeout();
        self.note_role(if status.leads { ElectionReason::LostQuorum } else { ElectionReason::SilentLeader });
    }

    /// Starts the next pre-vote of [`Core::hurry_election`] if it is due.
    fn tick_hurry(&mut self, may_stand: bool) {
        let term = self.node.raft.term;
        let options = &self.options;
        self.election.hurry.take_if(|hurry| hurry.term != term || hurry.ticks >= options.election_ticks.start);
        let Some(hurry) = self.election.hurry.as_mut().filter(|_| self.node.raft.state != StateRole::Leader) else {
            return;
        };

        // The last entries of a leader can arrive after its end is known, and make raft-rs set `leader_id` again.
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

        // Each term since the last commit was an election without a result, except for the one under way.
        let doublings_max = (BACKOFF_TICKS_MAX / self.options.election_ticks.end).max(1).ilog2();
        let (_, committed_term) = raft.raft_log.commit_info();
        1 << raft.term.saturating_sub(committed_term + 1).min(doublings_max.into())
    }

    /// Must be called before raft-rs takes `message`.
    ///
    /// Two nodes that stand within one round trip would grant each other's pre-vote, and then split the vote. So a node
    /// that grants a pre-vote does not begin to stand. Of two that stand, the one with the older log withdraws, or else
    /// the one with the greater id.
    pub(super) fn observe_election(&mut self, message: &Message) {
        let raft = &mut self.node.raft;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if message.term >= raft.term => {
                self.election.hurry = None;
                self.election.yield_ticks = None;
            }
            MessageType::MsgRequestPreVote if message.term > raft.term && self.election.yield_ticks.is_none() => {
                let own_log = (raft.raft_log.last_term(), raft.raft_log.last_index());
                let other_log = (message.log_term, message.index);
                let yields = match raft.state {
                    StateRole::Follower => {
                        other_log >= own_log
                            && (raft.leader_id == 0 || raft.election_elapsed >= raft.election_timeout())
                    }
                    StateRole::PreCandidate => (other_log, Reverse(message.from)) > (own_log, Reverse(raft.id)),
                    StateRole::Candidate | StateRole::Leader => false,
                };

                if yields {
                    // Set the fields directly, because `become_follower` would also restart the election timeout. This
                    // is safe: a pre-candidate has changed neither its term nor its vote.
                    raft.state = StateRole::Follower;
                    raft.leader_id = 0;
                    self.election.yield_ticks = Some(self.options.election_ticks.start / 2);
                }
            }
            _ => {}
        }
    }
}
