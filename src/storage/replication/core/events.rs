//! Explains each change of the role, and each vote, for the server's log. No decision depends on this.
//!
//! raft-rs does not tell its caller why a role has changed. So the core calls [`Core::note_role`] after each input,
//! with the reason that this input would be.

use super::Core;
use crate::storage::journal::NodeId;
use raft::eraftpb::{Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, INVALID_ID, StateRole};
use std::fmt;

/// Why a leadership has ended, as far as this node knows. `docs/operating/troubleshooting.md` lists the texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionReason {
    Start,
    SilentLeader,
    ClosedConnection,
    NewerTerm,
    LostQuorum,
    NoCommit,
    FullQuorum,
    StalledDisk,
    Pause,
    /// A planned failover. Only the old leader knows which of the following reasons it has.
    Handover,
    Operator,
    Shutdown,
    BetterNode,
    Removal,
}

impl fmt::Display for ElectionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Start => "this node started",
            Self::SilentLeader => "the leader sent no heartbeat in time",
            Self::ClosedConnection => "the connection to the leader closed",
            Self::NewerTerm => "another node began a newer term",
            Self::LostQuorum => "this node lost its quorum",
            Self::NoCommit => "no quorum stored new entries in time",
            Self::FullQuorum => "the disks of a quorum were full",
            Self::StalledDisk => "the disk of this node stalled or was full",
            Self::Pause => "this process was paused",
            Self::Handover => "the leader began a planned failover",
            Self::Operator => "an operator requested a failover",
            Self::Shutdown => "this node began to shut down",
            Self::BetterNode => "another node was better suited to lead",
            Self::Removal => "an operator removed this node",
        })
    }
}

/// A line for the server's log.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::storage::replication) enum Event {
    /// This node has lost the leadership without a planned failover.
    SteppedDown(String),
    RoleChanged(String),
    Vote(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Includes the pre-votes, which an isolated node repeats for as long as it runs.
    Leaderless,
    Follower {
        term: u64,
        leader: NodeId,
    },
    Candidate {
        term: u64,
    },
    Leader {
        term: u64,
    },
}

pub(super) struct Events {
    waiting: Vec<Event>,
    /// The role after the last input, and the one in the last line. They differ only after a received snapshot.
    role: Role,
    logged_role: Role,
    /// Why this node knows no leader. Each line repeats it, up to the one that names the next leader.
    reason: Option<ElectionReason>,
    /// The reason for the next transfer of this node's leadership.
    pub(super) transfer_reason: ElectionReason,
}

impl Events {
    pub(super) fn new() -> Self {
        Self {
            waiting: Vec::new(),
            role: Role::Leaderless,
            logged_role: Role::Leaderless,
            reason: Some(ElectionReason::Start),
            transfer_reason: ElectionReason::Handover,
        }
    }

    /// A core that restarts after a snapshot knows no leader until the next message. That is no change of the role.
    pub(super) fn after_snapshot(self) -> Self {
        Self { role: Role::Leaderless, reason: self.reason.or(Some(ElectionReason::SilentLeader)), ..self }
    }
}

impl Core {
    /// The events since the last call.
    pub(in crate::storage::replication) fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events.waiting)
    }

    /// Adds an event if the role, the term or the leader has changed since the last call.
    pub(super) fn note_role(&mut self, reason: ElectionReason) {
        let role = self.role();
        if std::mem::replace(&mut self.events.role, role) == role {
            return;
        }

        let reason = self.events.reason.take().unwrap_or(reason);
        if matches!(role, Role::Leaderless | Role::Candidate { .. }) {
            self.events.reason = Some(reason);
        }

        let before = std::mem::replace(&mut self.events.logged_role, role);
        if before == role {
            return;
        }

        let (name, leader) = match role {
            Role::Leaderless => ("a follower", "no leader".to_owned()),
            Role::Follower { leader, .. } => ("a follower", format!("leader {}", self.name(leader))),
            Role::Candidate { .. } => ("a candidate", "no leader".to_owned()),
            Role::Leader { .. } => ("the leader", format!("leader {}", self.name(self.options.node))),
        };
        let line = format!("This node is {name} (term {}, {leader}) after {reason}", self.node.raft.term);
        let is_unplanned = matches!(before, Role::Leader { .. }) && reason != self.events.transfer_reason;
        self.events.waiting.push(if is_unplanned { Event::SteppedDown(line) } else { Event::RoleChanged(line) });
    }

    fn role(&self) -> Role {
        let raft = &self.node.raft;
        let term = raft.term;
        match raft.state {
            StateRole::Leader => Role::Leader { term },
            StateRole::Candidate => Role::Candidate { term },
            // The last entries of a leader can arrive after its end. Only a heartbeat proves that it still runs.
            _ if raft.leader_id == INVALID_ID || self.election.is_hurried_in(term) => Role::Leaderless,
            _ => Role::Follower { term, leader: raft.leader_id },
        }
    }

    /// The reason if `message` changes the role. Must be called before raft-rs takes it.
    pub(super) fn reason_of(&self, message: &Message) -> ElectionReason {
        match message.get_msg_type() {
            _ if self.node.raft.lead_transferee == Some(message.from) => self.events.transfer_reason,
            MessageType::MsgTimeoutNow => ElectionReason::Handover,
            MessageType::MsgRequestVote if message.context == CAMPAIGN_TRANSFER => ElectionReason::Handover,
            // A follower gives up its leader for a pre-vote only after its own election timeout.
            MessageType::MsgRequestPreVote => ElectionReason::SilentLeader,
            _ => ElectionReason::NewerTerm,
        }
    }

    /// Adds an event if `message` is a vote of this node or for it. Requests are left out, because an isolated node
    /// repeats them.
    pub(super) fn note_vote(&mut self, message: &Message) {
        let vote = match message.get_msg_type() {
            MessageType::MsgRequestPreVoteResponse => "pre-vote",
            MessageType::MsgRequestVoteResponse => "vote",
            _ => return,
        };

        let verb = if message.reject { "refuses" } else { "grants" };
        let line = if message.from == self.options.node {
            format!("This node {verb} its {vote} to node {} (term {})", self.name(message.to), message.term)
        } else {
            format!("Node {} {verb} its {vote} to this node (term {})", self.name(message.from), message.term)
        };
        self.events.waiting.push(Event::Vote(line));
    }

    fn name(&self, node: NodeId) -> String {
        match self.members().address(node) {
            None | Some("") => format!("{node:016x}"),
            Some(address) => format!("{node:016x} at {address}"),
        }
    }
}
