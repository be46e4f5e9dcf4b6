//! [`Candidate`]: how well a node would lead. Its disk decides first, then its priority, then the time of a commit.

use super::timeline::{COMMIT_GAIN_MS_MIN, duration};
use super::timeouts::Timeouts;
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// Whether a node that has all entries can lead. Nodes send the number to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
#[borsh(use_discriminant = true)]
pub(crate) enum Readiness {
    /// Clients would have to wait: its engine still applies entries, or its disk hangs.
    Stalled = 0,
    /// No client could take a new lock.
    DiskFull = 1,
    Ready = 2,
}

impl Readiness {
    /// That of the node with this log.
    pub(crate) fn of(log: &NodeHandle, timeouts: Timeouts) -> Self {
        if log.has_applied_entries() { Self::of_disk(log, timeouts) } else { Self::Stalled }
    }

    /// The same without regard to the engine.
    pub(crate) fn of_disk(log: &NodeHandle, timeouts: Timeouts) -> Self {
        if log.sync_time() >= duration(timeouts.silence_ms()) {
            Self::Stalled
        } else if log.has_disk_space() {
            Self::Ready
        } else {
            Self::DiskFull
        }
    }
}

/// What a node reports for the choice of a leader.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct Fitness {
    pub(crate) readiness: Readiness,
    pub(crate) is_stopping: bool,
    /// The setting `replica-priority`.
    pub(crate) priority: u32,
    pub(crate) sync_us: u64,
    /// To each node that answers it.
    pub(crate) round_trips_us: BTreeMap<NodeId, u64>,
}

/// A voter that answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    pub(crate) readiness: Readiness,
    pub(crate) priority: u32,
    pub(crate) sync_us: u64,
    /// Until a majority has an entry on disk. `None` unless it reaches a majority that reports its times.
    pub(crate) commit_us: Option<u64>,
    /// The same if syncs took no time.
    pub(crate) network_us: Option<u64>,
}

impl Candidate {
    /// A node that reports no [`Fitness`]. It has the default priority.
    #[cfg(test)]
    pub(crate) fn unmeasured(node: NodeId, readiness: Readiness) -> Self {
        Self { node, readiness, priority: 100, sync_us: 0, commit_us: None, network_us: None }
    }

    /// `reports` are those of the voters that answer, of `voters` in all. `None` if that of `node` is missing.
    pub(crate) fn measured(node: NodeId, reports: &BTreeMap<NodeId, Fitness>, voters: usize) -> Option<Self> {
        let Fitness { readiness, priority, sync_us, ref round_trips_us, .. } = *reports.get(&node)?;
        let round_trip_us = |to: &NodeId| if *to == node { Some(0) } else { round_trips_us.get(to).copied() };
        let majority_us = |disk_us: fn(&Fitness) -> u64| {
            let times = reports.iter().filter_map(|(to, report)| Some(round_trip_us(to)? + disk_us(report)));
            let mut times: Vec<_> = times.collect();
            times.sort_unstable();
            times.get(voters / 2).copied()
        };
        let (commit_us, network_us) = (majority_us(|report| report.sync_us), majority_us(|_| 0));
        Some(Self { node, readiness, priority, sync_us, commit_us, network_us })
    }

    /// Lower is better. Priority 0 comes last.
    pub(super) fn rank(&self) -> u32 {
        self.priority.wrapping_sub(1)
    }

    /// Whether it is the better successor, if both are equally ready. Its own disk counts too, because its election
    /// waits for that.
    pub(super) fn outranks(&self, other: &Self) -> bool {
        let time_us = |candidate: &Self| Some(candidate.commit_us? + candidate.sync_us);
        self.rank() < other.rank() || self.rank() == other.rank() && is_much_shorter(time_us(self), time_us(other))
    }
}

/// False if one of the times is unknown.
pub(super) fn is_much_shorter(one_us: Option<u64>, other_us: Option<u64>) -> bool {
    one_us.zip(other_us).is_some_and(|(one, other)| one + (one / 2).max(1000 * COMMIT_GAIN_MS_MIN as u64) <= other)
}

/// The best successor. Of equal ones, the first.
pub(super) fn best(candidates: impl Iterator<Item = Candidate>) -> Option<Candidate> {
    candidates.filter(|candidate| candidate.readiness > Readiness::Stalled).reduce(|best, next| {
        let is_better = next.readiness > best.readiness || next.readiness == best.readiness && next.outranks(&best);
        if is_better { next } else { best }
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A node for each letter of `sites`. Different sites are 70 ms apart.
    pub(in super::super) fn nodes(sites: &str, syncs_ms: &[u64]) -> Vec<Candidate> {
        let sites = || (0..).zip(sites.chars());
        let report = |(node, site): (NodeId, char)| {
            let round_trips_us = sites().map(|(to, other)| (to, if other == site { 1000 } else { 70_000 })).collect();
            let sync_us = 1000 * syncs_ms[node as usize];
            (node, Fitness { readiness: Readiness::Ready, is_stopping: false, priority: 100, sync_us, round_trips_us })
        };
        let reports = sites().map(report).collect();
        sites().filter_map(|(node, _)| Candidate::measured(node, &reports, syncs_ms.len())).collect()
    }

    #[test]
    fn commit_takes_as_long_as_the_fastest_majority() {
        let commits_ms = |sites, syncs_ms: &[u64]| -> Vec<_> {
            nodes(sites, syncs_ms).iter().filter_map(|node| Some(node.commit_us? / 1000)).collect()
        };
        assert_eq!(commits_ms("aab", &[2, 2, 2]), [3, 3, 72]);
        assert_eq!(commits_ms("aaa", &[200, 2, 2]), [3, 3, 3]);
        assert_eq!(commits_ms("aab", &[200, 2, 2]), [72, 72, 72]);
        assert_eq!(commits_ms("aaabb", &[2; 5]), [3, 3, 3, 72, 72]);
        assert!(commits_ms("aa", &[2; 5]).is_empty());
    }

    #[test]
    fn successor_is_chosen_by_space_then_priority_then_time() {
        let chosen = |nodes: &[Candidate]| best(nodes.iter().copied()).map(|best| best.node);
        assert_eq!(chosen(&nodes("aaa", &[5, 1, 2])), Some(0));
        assert_eq!(chosen(&nodes("aaa", &[200, 1, 2])), Some(1));
        let mut nodes = nodes("baa", &[1; 3]);
        assert_eq!(chosen(&nodes), Some(1));
        nodes[1].priority = 0;
        assert_eq!(chosen(&nodes), Some(2));
        nodes[0].priority = 99;
        assert_eq!(chosen(&nodes), Some(0));
        (nodes[0].readiness, nodes[2].readiness) = (Readiness::DiskFull, Readiness::Stalled);
        assert_eq!([0..3, 0..1, 2..3].map(|some| chosen(&nodes[some])), [Some(1), Some(0), None]);
    }
}
