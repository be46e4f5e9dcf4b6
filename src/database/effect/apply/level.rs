//! The feature level that a node needs to apply an effect.

use crate::database::command::find;
use crate::database::effect::Effect;
use crate::protocol::request::Argv;
use crate::storage::journal::Entry;
use crate::storage::replication::FeatureLevel;

/// The level of an effect that the previous release can apply, and so each node that may run beside this one.
const ANY: FeatureLevel = FeatureLevel::ZERO;

impl Effect<'_> {
    /// `None` for an unknown command.
    fn level(&self) -> Option<FeatureLevel> {
        Some(match self {
            Self::Command(words) => find(words[0])?.spec.level(),
            Self::LaterCommand(..)
            | Self::String { .. }
            | Self::CacheEntries(_)
            | Self::Scripted(_)
            | Self::Cached(_)
            | Self::FieldDeadlines { .. }
            | Self::Stream { .. }
            | Self::PackedKeys(_)
            | Self::ReserveKeys(_)
            | Self::LastToken(_)
            | Self::Token { .. }
            | Self::Place(..)
            | Self::Clock { .. }
            | Self::Level(_)
            | Self::Library(_)
            | Self::Script(_)
            | Self::Setting(_)
            | Self::Source(_)
            | Self::Receipt { .. }
            | Self::ForgetReceipts { .. } => ANY,
            // That is what makes it a hint.
            Self::Hint(_) => ANY,
        })
    }
}

/// The level that the effect with these words needs; `None` if it is unknown or invalid.
pub(crate) fn level_of(db: usize, words: Argv<'_>) -> Option<FeatureLevel> {
    Effect::parse(db, words).ok()?.level()
}

/// Whether all effects of the entry are known, and need at most this level.
pub(crate) fn fits_level(entry: &Entry, level: FeatureLevel) -> bool {
    entry.effects.borrowed().all(|(db, words)| level_of(db, &words).is_some_and(|needed| needed <= level))
}
