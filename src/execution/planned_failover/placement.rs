//! [`Placement`]: when the leader hands over by itself, because another [`Candidate`] is better.
//!
//! A full or hung disk counts at once. Any other difference must be large, must last, and waits for the end of the
//! *cooldown* that follows a transfer. All nodes know the cooldown, because it concerns the next leader.

use super::candidate::{Candidate, Readiness, best, is_much_shorter};
use super::timeline::{BETTER_NODE_MS_MIN, PLACEMENT_PAUSE_MS, after};
use crate::base::time::Millis;
use crate::storage::journal::NodeId;
use std::fmt::{self, Display, Formatter};

/// The cooldown of another node must be longer by this much to count. Otherwise the nodes would extend it by the time
/// of each message between them.
const COOLDOWN_TOLERANCE_MS: i64 = 5000;

/// Why another node should lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    FullDisk,
    HungDisk,
    Priority { own: u32, other: u32 },
    CommitTime { own_us: u64, other_us: u64 },
}

impl Reason {
    fn find(own: &Candidate, other: &Candidate) -> Option<Self> {
        match own.readiness {
            _ if other.readiness != Readiness::Ready => None,
            Readiness::DiskFull => Some(Self::FullDisk),
            // Disks that hang together reach the limit at slightly different times.
            Readiness::Stalled => (other.sync_us < own.sync_us / 2).then_some(Self::HungDisk),
            Readiness::Ready if other.rank() != own.rank() => (other.rank() < own.rank() && other.commit_us.is_some())
                .then_some(Self::Priority { own: own.priority, other: other.priority }),
            Readiness::Ready => is_much_shorter(other.commit_us, own.commit_us)
                .then_some(Self::CommitTime { own_us: own.commit_us?, other_us: other.commit_us? }),
        }
    }

    pub(crate) fn is_disk(self) -> bool {
        matches!(self, Self::FullDisk | Self::HungDisk)
    }
}

impl Display for Reason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::FullDisk => f.write_str("The disk is full or too slow, but another node takes new data"),
            Self::HungDisk => f.write_str("The disk does not answer, but that of another node does"),
            Self::Priority { own, other } => {
                write!(f, "This node has `replica-priority` {own}, and another has {other}")
            }
            Self::CommitTime { own_us, other_us } => {
                write!(
                    f,
                    "A commit takes {} ms here, and {} ms on another node",
                    own_us / 1000,
                    other_us.div_ceil(1000)
                )
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Placement {
    /// For how long another node has been better.
    worse_ms: i64,
    /// The last committed entry at the last check.
    committed: u64,
    cooldown_end: Millis,
}

impl Placement {
    /// The leader calls this each [`PLACEMENT_PAUSE_MS`]. Returns the node to which it should hand over now.
    pub(crate) fn check(
        &mut self,
        own: &Candidate,
        others: &[Candidate],
        committed: u64,
        now: Millis,
    ) -> Option<(NodeId, Reason)> {
        let has_synced = std::mem::replace(&mut self.committed, committed) != committed;
        let Some(better) = best(others.iter().copied().filter(|other| Reason::find(own, other).is_some())) else {
            // Not back to zero, because a node under load is not ready at each moment.
            self.worse_ms = (self.worse_ms - 3 * PLACEMENT_PAUSE_MS).max(0);
            return None;
        };
        let reason = Reason::find(own, &better)?;
        // Without commits, the times of the syncs are old.
        if has_synced || better.rank() < own.rank() || is_much_shorter(better.network_us, own.network_us) {
            self.worse_ms = (self.worse_ms + PLACEMENT_PAUSE_MS).min(BETTER_NODE_MS_MIN);
        }
        let is_due = reason.is_disk() || self.worse_ms == BETTER_NODE_MS_MIN && now >= self.cooldown_end;
        is_due.then_some((better.node, reason))
    }

    /// Replaces [`Placement::check`] while this node does not lead.
    pub(crate) fn forget_checks(&mut self) {
        self.worse_ms = 0;
    }

    /// The rest of the cooldown.
    pub(crate) fn cooldown_ms(&self, now: Millis) -> i64 {
        self.cooldown_end.since(now).max(0)
    }

    /// Never shortens the cooldown.
    pub(crate) fn begin_cooldown(&mut self, ms: i64, now: Millis) {
        self.cooldown_end = self.cooldown_end.max(after(now, ms));
    }

    /// Takes the [`Placement::cooldown_ms`] of another node.
    pub(crate) fn adopt_cooldown(&mut self, ms: i64, now: Millis) {
        if ms > self.cooldown_ms(now) + COOLDOWN_TOLERANCE_MS {
            self.begin_cooldown(ms, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::candidate::tests::nodes;
    use super::*;

    /// The second in which the first node hands over, and to which node. It commits `rate` entries a second.
    fn first_move(cooldown_ms: i64, rate: u64, nodes: impl Fn(i64) -> Vec<Candidate>) -> Option<(i64, NodeId)> {
        let mut placement = Placement::default();
        placement.begin_cooldown(cooldown_ms, Millis(0));
        (1..1000).find_map(|second| {
            let nodes = nodes(second);
            Some((second, placement.check(&nodes[0], &nodes[1..], rate * second as u64, Millis(1000 * second))?.0))
        })
    }

    #[test]
    fn far_leader_hands_over_after_ten_seconds_and_after_the_cooldown() {
        assert_eq!(first_move(0, 0, |_| nodes("baa", &[1; 3])), Some((10, 1)));
        assert_eq!(first_move(600_000, 1, |_| nodes("baa", &[1; 3])), Some((600, 1)));
    }

    #[test]
    fn small_or_short_differences_move_nothing() {
        assert_eq!(first_move(0, 1, |_| nodes("aaa", &[9, 1, 1])), None);
        assert_eq!(first_move(0, 1, |_| nodes("abc", &[1, 30, 1])), None);
        assert_eq!(first_move(0, 1, |second| nodes(if second % 15 < 9 { "baa" } else { "aaa" }, &[1; 3])), None);
    }

    #[test]
    fn times_of_syncs_count_only_while_entries_are_committed() {
        let nodes = |_| nodes("abc", &[1, 60, 60]);
        assert_eq!((first_move(0, 0, nodes), first_move(0, 1, nodes)), (None, Some((10, 1))));
    }

    #[test]
    fn priority_counts_before_time_and_0_is_last() {
        let successor = |priorities: [u32; 3]| {
            let nodes = nodes("aab", &[1; 3]).into_iter().zip(priorities);
            let nodes: Vec<_> = nodes.map(|(node, priority)| Candidate { priority, ..node }).collect();
            first_move(0, 0, |_| nodes.clone()).map(|(_, node)| node)
        };
        assert_eq!([[3, 2, 1], [0, 0, 900], [900, 0, 0], [0, 0, 0]].map(successor), [Some(2), Some(2), None, None]);
    }

    #[test]
    fn full_or_hung_disk_counts_at_once_and_before_priority() {
        for (readiness, sync_ms) in [(Readiness::DiskFull, 1), (Readiness::Stalled, 2000)] {
            let mut nodes = nodes("aab", &[sync_ms, 1, 1]);
            (nodes[0].readiness, nodes[1].readiness, nodes[2].priority) = (readiness, Readiness::DiskFull, 0);
            assert_eq!(first_move(600_000, 0, |_| nodes.clone()), Some((1, 2)));
        }
        let mut nodes = nodes("aaa", &[2000, 1900, 1900]);
        nodes[0].readiness = Readiness::Stalled;
        assert_eq!(first_move(0, 0, |_| nodes.clone()), None);
    }

    #[test]
    fn nodes_do_not_extend_the_cooldown_by_telling_it_to_each_other() {
        let mut nodes = [Placement::default(), Placement::default()];
        nodes[0].begin_cooldown(60_000, Millis(0));
        for nth in 0..200 {
            let sent = Millis(500 * nth as i64);
            let ms = nodes[nth % 2].cooldown_ms(sent);
            nodes[1 - nth % 2].adopt_cooldown(ms, after(sent, 100));
        }
        assert_eq!(nodes.map(|node| node.cooldown_end.0), [60_000, 60_100]);
    }
}
