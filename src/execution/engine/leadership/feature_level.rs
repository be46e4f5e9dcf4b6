//! The feature level of the cluster: the leader raises it when all members allow that, and refuses what needs more.
//!
//! The level is a part of State, and an entry raises it. Entries of the new level follow that entry, and a snapshot
//! begins with it. So a node knows that it is too old before it reads anything that it cannot apply.
//!
//! Everything up to [`FeatureLevel::MINIMUM`] is always allowed, because the handshake refuses older nodes. So a leader
//! whose data name a lower level, or none, logs that minimum before anything else, and waits for no other member.
//!
//! A single server has no level, and uses all that its program supports.

use crate::database::command::{CommandError, Flags};
use crate::database::dataset::Dataset;
use crate::database::effect::apply::level_of;
use crate::execution::engine::commands::{Commands, RegisteredCommand};
use crate::storage::journal::{Effects, NodeId};
use crate::storage::replication::{FeatureLevel, LevelSupport};

/// The highest level that all `members` allow, at least `current`, and why it is not higher. A member that is not
/// connected has `None`: it may start with any version. `name` describes a member.
pub(super) fn common_level(
    current: FeatureLevel,
    members: impl Iterator<Item = (NodeId, Option<LevelSupport>)>,
    name: impl FnOnce(NodeId) -> String,
) -> Option<(FeatureLevel, String)> {
    // Of several members that allow the same level, an old one is the most useful to name.
    let rank = |support: Option<LevelSupport>| {
        support.map_or((current, FeatureLevel(u16::MAX)), |it| (it.allowed.max(current), it.supported))
    };
    let (node, support) = members.min_by_key(|(_, support)| rank(*support))?;
    let (level, _) = rank(support);
    let why = match support {
        None => "is not connected",
        Some(support) if support.supported <= level => "runs an older version",
        Some(_) => "has the option cluster-feature-level-max",
    };
    Some((level, format!("node {} {why}", name(node))))
}

/// Refuses what not all members can apply.
#[derive(Clone, Copy)]
pub(crate) struct LevelCheck<'a> {
    dataset: &'a Dataset,
    obstacle: &'a str,
}

impl<'a> LevelCheck<'a> {
    pub(in crate::execution::engine) fn new(dataset: &'a Dataset, obstacle: &'a str) -> Self {
        Self { dataset, obstacle }
    }

    /// On the leader: why the level is lower than its program supports.
    pub(crate) fn obstacle(self) -> Option<&'a str> {
        (self.dataset.state.feature_level < FeatureLevel::SUPPORTED).then_some(self.obstacle)
    }

    /// Checks that all members can apply `feature`, which this level adds.
    ///
    /// # Errors
    /// The cluster has a lower level. The text names a node that prevents the rise.
    pub(crate) fn check(self, feature: &str, level: FeatureLevel) -> Result<(), CommandError> {
        let current = self.dataset.state.feature_level;
        if level <= current || self.dataset.term() == 0 {
            return Ok(());
        }
        let why = self.obstacle;
        Err(CommandError::Owned(format!(
            "ERR '{feature}' needs feature level {level}, and the cluster has level {current}: {why}"
        )))
    }

    /// [`LevelCheck::check`] for a command. EXEC needs no second check, because the level never falls.
    #[inline]
    pub(in crate::execution::engine) fn check_command(self, row: &RegisteredCommand) -> Result<(), CommandError> {
        if row.is(Flags::ANY_LEVEL) { self.check(row.full_name, row.spec.level()) } else { Ok(()) }
    }

    /// [`LevelCheck::check`] for effects that come from another server.
    pub(in crate::execution::engine) fn check_effects(self, effects: &Effects) -> Result<(), CommandError> {
        if self.dataset.term() == 0 || self.obstacle().is_none() {
            return Ok(());
        }
        effects.borrowed().try_for_each(|(db, argv)| {
            self.check(&String::from_utf8_lossy(argv[0]), level_of(db, &argv).unwrap_or(FeatureLevel::ZERO))
        })
    }

    /// [`LevelCheck::check`] for the rules of a user. A node disables a user whose rules name a command that
    /// it does not know.
    pub(in crate::execution::engine) fn check_rules(
        self,
        commands: &Commands,
        rules: &[u8],
    ) -> Result<(), CommandError> {
        let is_named = |row: &RegisteredCommand| {
            let words = rules.split(|byte| *byte == b' ');
            let names = words.filter_map(|word| word.strip_prefix(b"+").or_else(|| word.strip_prefix(b"-")));
            let mut rests = names.filter_map(|name| name.strip_prefix(row.full_name.as_bytes()));
            rests.any(|rest| matches!(rest, [] | [b'|' | b')', ..]))
        };
        let rows = commands.rows().iter().flat_map(|row| std::iter::once(row).chain(&row.subcommands));
        rows.filter(|row| row.is(Flags::ANY_LEVEL) && is_named(row)).try_for_each(|row| self.check_command(row))
    }
}

#[cfg(test)]
mod tests;
