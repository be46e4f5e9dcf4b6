//! The options of a node, and the times that follow from its election timeout.

use super::members::Members;
use crate::storage::journal::NodeId;
use std::ops::Range;
use std::time::Duration;

/// Time between two ticks of the core.
pub(super) const TICK_US: i64 = 10_000;

/// Options of a node.
#[derive(Debug, Clone)]
pub(crate) struct RaftOptions {
    /// The id of this node.
    pub(crate) node: NodeId,
    /// The members of the cluster before the first entry that changes them.
    pub(crate) members: Members,
    /// Ticks between two heartbeats of the leader.
    pub(crate) heartbeat_ticks: usize,
    /// Ticks without a heartbeat after which a node wants to lead; drawn anew each time.
    pub(crate) election_ticks: Range<usize>,
    /// Seeds these draws.
    pub(crate) seed: u64,
    /// Whether this node bootstraps the cluster: it has the data, or the lowest id if no node has data. It turns the
    /// log of a single server into its own. Other nodes are not elected before they have entries, so they cannot found
    /// a cluster without the data.
    pub(crate) is_first_leader: bool,
    /// The id that this node had in an earlier cluster. As a first leader it takes the data of that node.
    pub(crate) former: Option<NodeId>,
    /// Bytes of the newest entries that stay in memory, for followers that lag slightly.
    pub(crate) kept_bytes: usize,
}

impl RaftOptions {
    /// A leader is replaced 300 to 500 ms after it has failed.
    pub(crate) fn new(node: NodeId, members: Members, seed: u64) -> Self {
        let (heartbeat_ticks, election_ticks) = (5, 30..50);
        let (is_first_leader, former, kept_bytes) = (false, None, 8 << 20);
        Self { node, members, heartbeat_ticks, election_ticks, seed, is_first_leader, former, kept_bytes }
    }

    /// A follower stands for election after one to one and a half times `timeout` without a heartbeat.
    ///
    /// # Panics
    /// If `timeout` is below 200 ms.
    pub(crate) fn with_election_timeout(self, timeout: Duration) -> Self {
        let ticks = (timeout.as_micros() / TICK_US as u128) as usize;
        let options = Self { heartbeat_ticks: (ticks / 20).max(5), election_ticks: ticks..ticks * 3 / 2, ..self };
        let (longest, stall) = (options.election_ticks.end as u64, options.stall_ticks_max());
        assert!(4 * options.heartbeat_ticks <= ticks, "a follower outlasts lost heartbeats");
        assert!(options.answer_ticks_max() < options.silent_ticks_max(), "a node stops answering before it is silent");
        assert!(longest < stall, "a leader outlasts each stall that its followers outlast");
        assert!(2 * stall as i64 * TICK_US < options.hung_disk_us(), "a planned failover can leave a disk that hangs");
        options
    }

    /// A follower *answers* if its last message is at most so old.
    pub(super) fn answer_ticks_max(&self) -> u32 {
        6 * self.heartbeat_ticks as u32
    }

    /// A node that has not answered the leader for longer can store no entries.
    pub(super) fn silent_ticks_max(&self) -> u32 {
        self.election_ticks.start.max(100) as u32
    }

    /// A leader steps down if it pauses or can commit nothing for so long, because no client can renew a lock.
    pub(super) fn stall_ticks_max(&self) -> u64 {
        2 * u64::from(self.silent_ticks_max())
    }

    /// After an operation of its disk has run for so long, a node does not lead, and takes no entries.
    pub(super) fn hung_disk_us(&self) -> i64 {
        5 * i64::from(self.silent_ticks_max()) * TICK_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_follow_from_the_election_timeout() {
        let times = |ms| {
            let options = RaftOptions::new(1, Members::voting([1]), 0).with_election_timeout(Duration::from_millis(ms));
            (options.heartbeat_ticks, options.election_ticks.clone(), options.stall_ticks_max())
        };
        assert_eq!([200, 1000, 60_000].map(times), [(5, 20..30, 200), (5, 100..150, 200), (300, 6000..9000, 12_000)]);
    }
}
