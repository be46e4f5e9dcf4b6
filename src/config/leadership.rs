//! Settings that decide when a cluster changes its leader, and which node it prefers.

use super::Config;

/// The setting `cluster-move-leader`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoveLeader {
    Yes,
    DiskOnly,
    No,
}

/// What CONFIG SET can change of them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacementSettings {
    pub(crate) priority: u32,
    pub(crate) move_leader: MoveLeader,
}

impl Config {
    pub(crate) fn election_timeout_ms(&self) -> i64 {
        self.current("cluster-election-timeout").int()
    }

    pub(crate) fn placement(&self) -> PlacementSettings {
        let move_leader = match self.current("cluster-move-leader").choice() {
            "yes" => MoveLeader::Yes,
            "disk-only" => MoveLeader::DiskOnly,
            _ => MoveLeader::No,
        };
        PlacementSettings { priority: self.current("replica-priority").int() as u32, move_leader }
    }
}
