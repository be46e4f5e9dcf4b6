//! Declares the feature level of a command. `execution/engine/leadership/feature_level.rs` refuses what the cluster
//! lacks.

use super::{Flags, Spec};
use crate::storage::replication::FeatureLevel;

/// The highest bits of the flags contain the level, so that a request of level 0 needs only one test of its flags.
const LEVEL_SHIFT: u32 = 27;
const _: () = assert!(Flags::all().bits() >> LEVEL_SHIFT == 0, "a flag uses the bits of the level");
const _: () = assert!(FeatureLevel::SUPPORTED.0 < 1 << (u32::BITS - LEVEL_SHIFT), "the level needs more bits");

impl Flags {
    /// A command with a level above 0 has some of these bits.
    pub(crate) const ANY_LEVEL: Self = Self::from_bits_retain(u32::MAX << LEVEL_SHIFT);
}

impl Spec {
    /// Declares the feature level that adds this command: `..Spec::new(..).needs_level(13)`. A cluster with a lower
    /// level refuses the command, also in scripts and transactions, and ACL rules that name it.
    #[must_use]
    #[allow(dead_code, reason = "not each release adds a command")]
    pub(crate) const fn needs_level(mut self, level: u16) -> Self {
        assert!(FeatureLevel::MINIMUM.0 < level && level <= FeatureLevel::SUPPORTED.0, "no such level");
        self.flags = self.flags.union(Flags::from_bits_retain((level as u32) << LEVEL_SHIFT));
        self
    }

    pub(crate) const fn level(&self) -> FeatureLevel {
        FeatureLevel((self.flags.bits() >> LEVEL_SHIFT) as u16)
    }
}
