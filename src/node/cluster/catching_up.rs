//! Finds out when a node that has started counts for the majority again, so that the next node may stop.

use super::bootstrap::Answer;
use super::{Cluster, Leadership};
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// How far a node has come since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartPhase {
    /// No node that answers belongs to a cluster, and some listed nodes do not answer, or this one may not bootstrap.
    AwaitsInitialMembers,
    /// The node belongs to no cluster for another reason, which it logs.
    NoMember,
    /// The node reaches no leader.
    NoLeader,
    /// The node lacks committed entries, has not applied them, or does not vote yet.
    Behind,
    CaughtUp,
}

/// The steps that a node has completed since its start. None is ever undone.
#[derive(Default)]
pub(super) struct StartProgress {
    /// See [`Cluster::has_users`].
    pub(super) has_users: watch::Sender<bool>,
    /// See [`Cluster::has_caught_up_once`].
    has_caught_up: AtomicBool,
}

impl Cluster {
    /// How far this node has come. A node without a cluster asks the listed nodes, which can take seconds.
    pub(crate) async fn start_phase(&self) -> StartPhase {
        match self.phase_of_member() {
            StartPhase::NoMember if self.awaits_initial_members().await => StartPhase::AwaitsInitialMembers,
            phase => phase,
        }
    }

    /// Whether this call or an earlier one has found the node caught up. A node that lags later still serves clients.
    pub(crate) fn has_caught_up_once(&self) -> bool {
        let is_caught_up = self.phase_of_member() == StartPhase::CaughtUp;
        self.start.has_caught_up.fetch_or(is_caught_up, Ordering::Relaxed) || is_caught_up
    }

    fn phase_of_member(&self) -> StartPhase {
        let leadership = *self.leader.leadership.borrow();
        match (self.log.get(), leadership) {
            (None, _) => StartPhase::NoMember,
            (Some(_), Leadership::Unknown) => StartPhase::NoLeader,
            (Some(log), Leadership::Peer(leader)) if !self.has_caught_up(log, leader) => StartPhase::Behind,
            (Some(_), Leadership::Peer(_) | Leadership::Own) => StartPhase::CaughtUp,
        }
    }

    async fn awaits_initial_members(&self) -> bool {
        let mut must_wait = !self.formation.bootstraps;
        for address in &self.formation.listed {
            match self.ask(address).await {
                Answer::Other(statement) if statement.membership.is_some() => return false,
                Answer::Missing(_) => must_wait = true,
                Answer::Other(_) | Answer::Own => {}
            }
        }
        must_wait
    }

    /// Whether this node votes, and has stored and applied what `leader` had committed at its last report.
    fn has_caught_up(&self, log: &NodeHandle, leader: NodeId) -> bool {
        self.reported_commit(leader).is_some_and(|committed| log.stored() >= committed)
            && log.leader().has_committed
            && log.has_applied_entries()
            && log.members().voters.contains_key(&self.node)
    }
}
