//! The feature level of the cluster: the leader raises it when all members allow that, and refuses what needs more.
//!
//! The level is a part of State, and an entry raises it. Entries of the new level follow that entry, and a snapshot
//! begins with it. So a node knows that it is too old before it reads anything that it cannot apply.
//!
//! A single server has no level, and uses all that its program supports.

use super::Engine;
use super::commands::Row;
use crate::command::{CommandError, Flags, LEVEL_EFFECT};
use crate::config::Config;
use crate::journal::{FeatureLevel, LevelSupport, NodeId, WriteClass};

impl Engine {
    /// The level of the cluster, as far as this node has applied its entries.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.replica.state.feature_level
    }

    /// On the leader: why the level is lower than its program supports.
    pub(crate) fn level_obstacle(&self) -> Option<&str> {
        (self.feature_level() < FeatureLevel::SUPPORTED).then_some(&self.local.node_settings.level_obstacle)
    }

    /// If this node leads, raises the level to the highest one that all `members` allow. They include learners and this
    /// node. A member that is not connected has `None`: it may start with any version. `name` describes a member.
    pub(crate) fn raise_feature_level(
        &mut self,
        members: impl Iterator<Item = (NodeId, Option<LevelSupport>)>,
        name: impl FnOnce(NodeId) -> String,
    ) {
        if !self.leads() || self.local.pause.is_transferring() {
            return;
        }
        let current = self.feature_level();
        // Of several members that allow the same level, an old one is the most useful to name.
        let rank = |support: Option<LevelSupport>| {
            support.map_or((current, FeatureLevel(u16::MAX)), |it| (it.allowed.max(current), it.supported))
        };
        let Some((node, support)) = members.min_by_key(|(_, support)| rank(*support)) else { return };
        let (level, _) = rank(support);
        if level > current {
            if self.check_journal(WriteClass::Release).is_err() {
                "the disk is full".clone_into(&mut self.local.node_settings.level_obstacle);
                return;
            }
            self.replica.read_clock();
            self.replica.state.feature_level = level;
            self.replica.recorder.log(0, &[LEVEL_EFFECT, level.to_string().as_bytes()]);
            self.finish_command();
            tracing::info!("The cluster rises to feature level {level}. Versions with a lower level cannot join it");
        }
        let why = match support {
            None => "is not connected",
            Some(support) if support.supported <= level => "runs an older version",
            Some(_) => "has the option cluster-feature-level-max",
        };
        self.local.node_settings.level_obstacle = format!("node {} {why}", name(node));
    }

    /// Checks that all members can apply `feature`, which this level adds.
    ///
    /// # Errors
    /// The cluster has a lower level. The text names a node that prevents the rise.
    pub(crate) fn check_feature_level(&self, feature: &str, level: FeatureLevel) -> Result<(), CommandError> {
        let current = self.feature_level();
        if level <= current || self.replica.term() == 0 {
            return Ok(());
        }
        let why = &self.local.node_settings.level_obstacle;
        Err(CommandError::Owned(format!(
            "ERR '{feature}' needs feature level {level}, and the cluster has level {current}: {why}"
        )))
    }

    /// [`Engine::check_feature_level`] for a command. EXEC needs no second check, because the level never falls.
    #[inline]
    pub(super) fn check_command_level(&self, row: &Row) -> Result<(), CommandError> {
        if row.is(Flags::ANY_LEVEL) { self.check_feature_level(row.full_name, row.spec.level()) } else { Ok(()) }
    }

    /// [`Engine::check_feature_level`] for CONFIG SET of this setting.
    pub(crate) fn check_setting_level(&self, name: &[u8]) -> Result<(), CommandError> {
        if name.eq_ignore_ascii_case(b"requirepass") {
            // The first change of a user stores all users of the files.
            self.check_users(&self.local.rights.users)?;
        }
        self.check_feature_level(&String::from_utf8_lossy(name), FeatureLevel(Config::level_of(name)))
    }

    /// [`Engine::check_feature_level`] for the rules of a user. A node disables a user whose rules name a command that
    /// it does not know.
    pub(super) fn check_rules_level(&self, rules: &[u8]) -> Result<(), CommandError> {
        let is_named = |row: &Row| {
            let words = rules.split(|byte| *byte == b' ');
            let names = words.filter_map(|word| word.strip_prefix(b"+").or_else(|| word.strip_prefix(b"-")));
            let mut rests = names.filter_map(|name| name.strip_prefix(row.full_name.as_bytes()));
            rests.any(|rest| matches!(rest, [] | [b'|' | b')', ..]))
        };
        let rows = self.local.commands.rows().iter().flat_map(|row| std::iter::once(row).chain(&row.subcommands));
        rows.filter(|row| row.is(Flags::ANY_LEVEL) && is_named(row)).try_for_each(|row| self.check_command_level(row))
    }
}

#[cfg(test)]
mod tests;
