//! Feature levels: numbered sets of effects, settings and messages that the nodes of a cluster may exchange.

use std::fmt::{self, Display, Formatter};

/// Each level contains all lower ones. A release that adds something which earlier ones cannot read adds a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct FeatureLevel(pub(crate) u16);

impl FeatureLevel {
    /// What needs no level has this one, and so has State until a leader logs a level.
    pub(crate) const ZERO: Self = Self(0);
    /// That of the previous release. Each node supports it, so nothing checks for it. Stored data can name a lower one.
    pub(crate) const MINIMUM: Self = Self(12);
    /// Adds the effects and messages of version 0.13.0.
    pub(crate) const THIRTEEN: Self = Self(13);
    /// The highest level that this program supports.
    pub(crate) const SUPPORTED: Self = Self::THIRTEEN;
}

impl Display for FeatureLevel {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The levels that one node can use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LevelSupport {
    /// The highest level that its program supports.
    pub(crate) supported: FeatureLevel,
    /// The highest level to which its settings let the cluster rise. Not above `supported`.
    pub(crate) allowed: FeatureLevel,
}

impl LevelSupport {
    /// That of this program, with this value of `cluster-feature-level-max`.
    pub(crate) fn up_to(level_max: Option<u16>) -> Self {
        let supported = FeatureLevel::SUPPORTED;
        Self { supported, allowed: level_max.map_or(supported, FeatureLevel).min(supported) }
    }
}
