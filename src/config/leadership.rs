//! Settings that decide when a cluster changes its leader, and which node it prefers.

use super::Config;

/// The setting `cluster-move-leader`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MoveLeader {
    #[default]
    Yes,
    DiskOnly,
    No,
}

impl MoveLeader {
    pub(super) fn of(choice: &str) -> Self {
        match choice {
            "yes" => Self::Yes,
            "disk-only" => Self::DiskOnly,
            _ => Self::No,
        }
    }
}

/// What CONFIG SET can change of them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacementSettings {
    pub(crate) priority: u32,
    pub(crate) move_leader: MoveLeader,
}

impl Config {
    pub(crate) fn election_timeout_ms(&self) -> i64 {
        self.election_timeout_ms
    }

    pub(crate) fn placement(&self) -> PlacementSettings {
        PlacementSettings { priority: self.replica_priority, move_leader: self.move_leader }
    }
}
