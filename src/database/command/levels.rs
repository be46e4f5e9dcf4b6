//! Declares the feature level of commands and effects. `execution/engine/leadership/feature_level.rs` refuses what the
//! cluster lacks.

use super::{Flags, Spec, find};
use crate::database::keyspace::{
    BREAK_EFFECT, CACHED_EFFECT, FORGET_EFFECT, OVERRIDE_USER_EFFECT, RECEIPT_EFFECT, SCRIPTED_EFFECT, SOURCE_EFFECT,
    State,
};
use crate::lock::native::claim::PLACE_EFFECT;
use crate::storage::journal::Entry;
use crate::storage::replication::FeatureLevel;

/// The effect that raises the level.
pub(crate) const LEVEL_EFFECT: &[u8] = b"REQUIRE-FEATURE-LEVEL";

/// The effects that are no data commands, with their levels. Those that the previous release knows need none.
const OWN_EFFECTS: &[(&[u8], FeatureLevel)] = &[
    (b"CLOCK", FeatureLevel::ZERO),
    (b"TOKEN", FeatureLevel::ZERO),
    (b"LIBRARY", FeatureLevel::ZERO),
    (b"SCRIPT", FeatureLevel::ZERO),
    (b"CONFIG", FeatureLevel::ZERO),
    (b"ACL", FeatureLevel::ZERO),
    (LEVEL_EFFECT, FeatureLevel::ZERO),
    (super::hash::stored_deadlines::EFFECT, FeatureLevel::ZERO),
    (PLACE_EFFECT, FeatureLevel::ZERO),
    (SOURCE_EFFECT, FeatureLevel::ZERO),
    (RECEIPT_EFFECT, FeatureLevel::ZERO),
    (FORGET_EFFECT, FeatureLevel::ZERO),
    (super::packed_keys::EFFECT, FeatureLevel::ZERO),
    (super::packed_keys::RESERVE_EFFECT, FeatureLevel::ZERO),
    (SCRIPTED_EFFECT, FeatureLevel::ZERO),
    (CACHED_EFFECT, FeatureLevel::ZERO),
    (OVERRIDE_USER_EFFECT, FeatureLevel::ZERO),
    (BREAK_EFFECT, FeatureLevel::ZERO),
];

/// The highest bits of the flags contain the level, so that a request of level 0 needs only one test of its flags.
const LEVEL_SHIFT: u32 = 27;
const _: () = assert!(Flags::all().bits() >> LEVEL_SHIFT == 0, "a flag uses the bits of the level");
const _: () = assert!(FeatureLevel::SUPPORTED.0 < 1 << (u32::BITS - LEVEL_SHIFT), "the level needs more bits");

impl Flags {
    /// A command with a level above 0 has some of these bits.
    pub(crate) const ANY_LEVEL: Self = Self::from_bits_retain(u32::MAX << LEVEL_SHIFT);
}

impl Spec {
    /// Declares the feature level that adds this command: `..Spec::new(..).needs_level(12)`. A cluster with a lower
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

/// The level of the effect with this name, if it is no data command.
pub(crate) fn own_effect_level(name: &[u8]) -> Option<FeatureLevel> {
    OWN_EFFECTS.iter().find(|(own, _)| *own == name).map(|(_, level)| *level)
}

/// The level that an effect needs; `None` if it is not declared.
pub(crate) fn effect_level(argv: &[&[u8]]) -> Option<FeatureLevel> {
    own_effect_level(argv[0]).or_else(|| find(argv[0]).map(|command| command.spec.level()))
}

/// Whether all effects of the entry are declared, with at most this level.
pub(crate) fn fits_level(entry: &Entry, level: FeatureLevel) -> bool {
    entry.effects.borrowed().all(|(_, argv)| effect_level(&argv).is_some_and(|needed| needed <= level))
}

/// Applies [`LEVEL_EFFECT`] with this argument.
pub(super) fn apply_level(state: &mut State, word: &[u8]) -> Result<(), String> {
    let level = crate::base::number::parse_int(word).and_then(|level| u16::try_from(level).ok());
    let level = FeatureLevel(level.ok_or("a feature level without a number")?);
    if level > FeatureLevel::SUPPORTED {
        return Err(format!(
            "the cluster has feature level {level}, and this version of holdfast supports only level {}. Upgrade it",
            FeatureLevel::SUPPORTED
        ));
    }
    state.feature_level = state.feature_level.max(level);
    Ok(())
}
