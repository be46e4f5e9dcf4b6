//! Nodes of the previous release. They run this program, but state the minimum level, and must apply no higher one.

use super::World;
use crate::storage::journal::NodeId;
use crate::storage::replication::{FeatureLevel, LevelSupport};

const OLD: LevelSupport = LevelSupport { supported: FeatureLevel::MINIMUM, allowed: FeatureLevel::MINIMUM };

impl World {
    /// The level that a node has applied.
    pub(in crate::testing::simulation) fn level_of(&self, id: NodeId) -> FeatureLevel {
        self.nodes[&id].server.as_ref().expect("it runs").stage.engine.state().feature_level
    }

    fn is_old(&self, id: NodeId) -> bool {
        self.old_until_us.get(&id).is_some_and(|until_us| self.now_us < *until_us)
    }

    /// Does for a node what `node/cluster/levels.rs` does, and checks its level.
    pub(super) fn follow_level(&mut self, id: NodeId) {
        let members = self.nodes[&id].server.as_ref().expect("it runs").stepper.members();
        let support = |other| {
            let runs = self.nodes.get(&other).is_some_and(|node| node.server.is_some());
            let is_connected = other == id || runs && !self.cut.contains(&(id, other));
            is_connected.then(|| if self.is_old(other) { OLD } else { LevelSupport::up_to(None) })
        };
        let supports: Vec<_> = members.iter().map(|(other, _)| (other, support(other))).collect();
        let server = self.node(id).server.as_mut().expect("it runs");
        let engine = &mut server.stage.engine;
        engine.raise_feature_level(supports.into_iter(), |node| node.to_string());
        let (level, leads, term) = (engine.state().feature_level, engine.has_leader_role(), engine.term());
        let known_term = server.stepper.status().term;
        assert!(!leads || level >= FeatureLevel::MINIMUM, "node {id} leads below the minimum level");
        assert!(level <= OLD.supported || !self.is_old(id) || !members.contains(id), "node {id} is too old");
        let (committed, since_term) = self.committed_level;
        assert!(!leads || term < since_term || level >= committed, "the level falls in term {term}");
        // Only a leader has changes that are not committed.
        if !leads && level > committed {
            self.committed_level = (level, known_term.max(self.leaders.keys().next_back().copied().unwrap_or(0)));
        }
    }
}
