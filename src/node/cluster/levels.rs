//! Passes the feature levels that the members state in their handshakes to the engine, and its level to the handshakes.

use super::Cluster;
use crate::execution::engine::Engine;
use crate::storage::replication::{FeatureLevel, LevelSupport};
use std::sync::atomic::{AtomicU16, Ordering};

/// What this node needs for a handshake.
pub(super) struct Levels {
    pub(super) own: LevelSupport,
    /// A copy of the engine's level, because a slow script may hold the engine.
    current: AtomicU16,
}

impl Levels {
    pub(super) fn new(own: LevelSupport) -> Self {
        Self { own, current: AtomicU16::default() }
    }

    /// The level that other nodes must support: that of the cluster, as far as this node knows it.
    pub(super) fn current(&self) -> FeatureLevel {
        FeatureLevel(self.current.load(Ordering::Relaxed)).max(FeatureLevel::MINIMUM)
    }
}

impl Cluster {
    /// Raises the level if that is possible. Must be called once a second.
    pub(crate) fn follow_level(&self, engine: &mut Engine) {
        if let Some(log) = self.log.get().filter(|_| engine.state().feature_level < FeatureLevel::SUPPORTED) {
            let support =
                |node| if node == self.node { Some(self.levels.own) } else { self.network.queues.support(node) };
            let members = log.members();
            engine.raise_feature_level(members.iter().map(|(node, _)| (node, support(node))), |node| self.name(node));
        }
        self.levels.current.store(engine.state().feature_level.0, Ordering::Relaxed);
    }
}
