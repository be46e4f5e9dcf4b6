//! Who serves clients as far as this node knows, and how long a request waits for a leader.

use super::Cluster;
use super::sentinel::NamedLeader;
use crate::base::limits::LEADER_TIMEOUT;
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::planned_failover::timeline::duration;
use crate::storage::journal::NodeId;
use crate::storage::replication::{Leader, NodeHandle};
use parking_lot::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// Who serves clients, as far as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Leadership {
    /// No node, or one that this node does not know.
    #[default]
    Unknown,
    /// This node.
    Own,
    Peer(NodeId),
}

/// What this node knows about the leader.
#[derive(Default)]
pub(super) struct KnownLeader {
    pub(super) leadership: watch::Sender<Leadership>,
    /// For clients of the Sentinel port.
    pub(super) named: watch::Sender<NamedLeader>,
    /// See [`Cluster::election_wait`].
    lost_at: Mutex<Millis>,
}

impl Cluster {
    /// Changes with each new leader.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leader.leadership.subscribe()
    }

    /// How long a request waits for a leader that does not answer. Then another node should lead.
    pub(super) fn leader_timeout(&self) -> Duration {
        duration(self.timeouts.leader_ms())
    }

    /// How long a request waits while no node leads. That is shorter once an election should have ended, so that the
    /// client soon tries another node.
    pub(super) fn election_wait(&self) -> Duration {
        self.election_time_left().max(LEADER_TIMEOUT)
    }

    /// Until the last election that this node has expected should have ended.
    pub(super) fn election_time_left(&self) -> Duration {
        let leaderless = duration(self.clock.now().since(*self.leader.lost_at.lock()));
        self.leader_timeout().saturating_sub(leaderless)
    }

    pub(super) fn expect_election(&self) {
        *self.leader.lost_at.lock() = self.clock.now();
    }

    /// Names the leader that the log knows to clients of the Sentinel port, and returns it.
    pub(super) fn follow_leader(&self) -> Leader {
        let mut known = self.log.get().map_or_else(Leader::default, NodeHandle::leader);
        // While the disk of this node hangs or is full, its log learns of no commit.
        known.has_committed = known.has_committed || self.reports.leads_in(known.node) == Some(known.term);
        self.leader.named.send_if_modified(|named| {
            let (term, has_changed) = (named.term, named.follow(known));
            if term != 0 && term != named.term {
                self.reports.leader_changes.fetch_add(1, Ordering::Relaxed);
            }
            has_changed
        });
        known
    }

    pub(super) fn follow(&self, engine: &Engine) {
        self.set_leadership(engine.leads());
    }

    pub(super) fn set_leadership(&self, engine_leads: bool) {
        let leadership = match self.follow_leader().node {
            _ if engine_leads => Leadership::Own,
            leader if leader == 0 || leader == self.node => Leadership::Unknown,
            leader => Leadership::Peer(leader),
        };
        if leadership == Leadership::Unknown && *self.leader.leadership.borrow() != leadership {
            self.expect_election();
        }
        if self.leader.leadership.send_if_modified(|known| std::mem::replace(known, leadership) != leadership) {
            // Some may have moved while another node led.
            self.publish_addresses();
        }
    }
}
