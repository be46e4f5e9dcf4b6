//! What applies to all nodes of a cluster: settings, users, and the [feature level](super::feature_level).
//!
//! Each node begins with the settings and users of its own files. When CONFIG SET changes a setting that applies to the
//! whole cluster, or ACL changes a user, the leader adds the change to State. Every node then adopts it, also one that
//! was away. So the values of the cluster replace those of the files, even after a restart of all nodes.
//!
//! The cluster stores only the users that a command has changed, so the files still decide on the others, and a new
//! password there takes effect. For `--restore-users` it stores a complete set instead. Such a set stays complete,
//! because no node can tell which of its users a command has changed.
//!
//! A single server does none of this: its files decide.

use super::feature_level::common_level;
use crate::config::Config;
use crate::database::command::CommandError;
use crate::database::dataset::Role;
use crate::database::effect::Effect;
use crate::database::keyspace::SettingChange;
use crate::execution::acl::{DEFAULT, UserChange, Users};
use crate::execution::engine::Engine;
use crate::execution::engine::request::permissions::with_external_passwords;
use crate::storage::journal::{NodeId, Position, WriteClass};
use crate::storage::replication::{FeatureLevel, LevelSupport};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The settings and users of this node's own files.
pub(crate) struct NodeSettings {
    config: Config,
    /// As of the start, or of the last command that has read or written their file.
    users: Arc<Users>,
    /// The [revision](crate::database::keyspace::ClusterSettings::revision) that this node uses; `None` after State was
    /// replaced.
    adopted: Option<u64>,
    /// Why the feature level of the cluster does not rise.
    pub(in crate::execution::engine) level_obstacle: String,
}

impl NodeSettings {
    pub(in crate::execution::engine) fn new(config: Config, users: Arc<Users>) -> Self {
        Self { config, users, adopted: None, level_obstacle: "the leader has not asked all nodes yet".to_owned() }
    }

    pub(super) fn state_replaced(&mut self) {
        self.adopted = None;
    }
}

impl Engine {
    /// Whether a change of settings or users of this size can be stored. If not, it must be refused, or the next leader
    /// would not know of it. Always possible on a single server, which stores none.
    ///
    /// # Errors
    /// The disk is full.
    pub(crate) fn check_cluster_settings(&self, bytes: impl FnOnce() -> usize) -> Result<(), CommandError> {
        if self.dataset.term() == 0 {
            return Ok(());
        }
        self.check_journal(WriteClass::Release)?;
        self.check_entry_size(bytes())
    }

    /// Like [`Engine::check_cluster_settings`], for [`Engine::set_users`] with these users. Also checks that all
    /// members can apply their rules.
    pub(crate) fn check_users(&self, users: &Users) -> Result<(), CommandError> {
        if self.dataset.term() == 0 {
            return Ok(());
        }
        self.check_user_changes(&self.user_changes(users, self.stores_all_users()))
    }

    fn check_user_changes(&self, changes: &[UserChange]) -> Result<(), CommandError> {
        changes
            .iter()
            .filter_map(|(_, rules)| rules.as_ref())
            .try_for_each(|rules| self.levels().check_rules(self.local.commands, rules))?;
        let bytes = |(name, rules): &UserChange| name.len() + rules.as_ref().map_or(0, |rules| rules.len());
        self.check_cluster_settings(|| changes.iter().map(bytes).sum())
    }

    /// Whether a change of a user belongs to a complete set.
    fn stores_all_users(&self) -> bool {
        !self.dataset.state.cluster_settings.users.is_empty()
    }

    /// What the journal must store if `users` replace the present ones.
    fn user_changes(&self, users: &Users, is_complete: bool) -> Vec<UserChange> {
        let is_first = is_complete && self.dataset.state.cluster_settings.users.is_empty();
        users.changes_since((!is_first).then_some(&*self.local.permissions.users))
    }

    /// CONFIG SET has changed the settings with these names. Uses `config`, and stores those that apply to the cluster.
    pub(crate) fn change_settings(&mut self, config: Config, names: &[&[u8]]) {
        if config.lock_watchdog != self.local.config.lock_watchdog {
            self.dataset.state.confirm_expiries(self.dataset.now);
        }
        self.set_config(config);
        if self.dataset.term() == 0 {
            return;
        }
        let level = self.dataset.state.feature_level;
        let mut values = self.local.config.cluster_values(names);
        // Other members do not know such a setting, so it can only have got its default value.
        values.retain(|(name, _)| FeatureLevel(Config::level_of(name.as_bytes())) <= level);
        for (name, value) in values {
            if self.dataset.state.cluster_settings.values.get(name.as_bytes()).is_none_or(|known| **known != value) {
                self.change_cluster_settings(SettingChange::Set { name: name.as_bytes(), value: &value });
            }
        }
    }

    /// Replaces all users, on the leader of a cluster those of all nodes.
    pub(crate) fn set_users(&mut self, users: Users) {
        self.store_users(users, self.stores_all_users());
    }

    fn store_users(&mut self, users: Users, is_complete: bool) {
        if self.dataset.term() > 0 {
            for (name, rules) in self.user_changes(&users, is_complete) {
                self.change_cluster_settings(match rules.as_deref() {
                    rules if !is_complete => SettingChange::OverrideUser { name: &name, rules },
                    Some(rules) => SettingChange::SetUser { name: &name, rules },
                    None => SettingChange::DeleteUser(&name),
                });
            }
        }
        self.local.set_users(Arc::new(users));
        self.end_forbidden_waits();
    }

    /// The users of this node's own files.
    pub(crate) fn file_users(&self) -> &Arc<Users> {
        &self.local.node_settings.users
    }

    /// A command has written the present users to this node's files, or has read them from there.
    pub(crate) fn note_users_in_files(&mut self) {
        let users = with_external_passwords(Users::clone(self.users()), &self.local.node_settings.config);
        self.local.node_settings.users = Arc::new(users);
    }

    /// Replaces the users of all nodes by those in `text`, which has the format of an ACL file. Closes all connections,
    /// because they may belong to users that are gone. Returns the position on which this depends.
    ///
    /// # Errors
    /// This server does not lead now, its disk is full, or `text` is invalid.
    pub(crate) fn restore_users(&mut self, text: &[u8]) -> Result<Position, CommandError> {
        if !self.runs_requests() {
            return Err(CommandError::Text("ERR No node leads the cluster"));
        }
        let users = self.local.permissions.users.loaded("users", text, false);
        let users = users.map_err(|why| CommandError::quoting(&[b"ERR ", &why]))?;
        self.check_user_changes(&self.user_changes(&users, true))?;
        self.dataset.read_clock();
        self.store_users(users, true);
        self.finish_command();
        for session in self.open_sessions() {
            session.interrupt();
            self.kill(&session);
        }
        Ok(self.journal.last())
    }

    fn change_cluster_settings(&mut self, change: SettingChange<'_>) {
        self.dataset.state.cluster_settings.change(&mut self.dataset.recorder, change);
        // This server uses the new value already.
        self.local.node_settings.adopted = Some(self.dataset.state.cluster_settings.revision);
    }

    /// Uses the settings and users of the cluster if State has other ones than at the last call. Cheap otherwise.
    pub(super) fn adopt_cluster_settings(&mut self) {
        let is_single_server = self.dataset.role() == Role::Single;
        let stored = &self.dataset.state.cluster_settings;
        let node = &mut self.local.node_settings;
        if is_single_server || node.adopted.replace(stored.revision) == Some(stored.revision) {
            return;
        }
        let mut config = self.local.config.clone();
        let (changed, mut errors) = config.adopt(&node.config, &stored.values);

        let mut users = if stored.users.is_empty() { (*node.users).clone() } else { node.users.initial() };
        errors.extend(users.adopt(stored.users.iter().map(|(name, rules)| (&**name, Some(&**rules)))));
        errors.extend(users.adopt(stored.overrides.iter().map(|(name, rules)| (&**name, rules.as_deref()))));
        let changes_users = users != *self.local.permissions.users;

        if changes_users {
            self.local.set_users(Arc::new(users));
            if let Some(warning) = self.password_warning() {
                tracing::warn!("{warning}");
            }
        }
        self.set_config(config);
        if !changed.is_empty() || changes_users {
            let users = changes_users.then_some("the users");
            let names: Vec<_> = changed.into_iter().chain(users).collect();
            tracing::info!(
                "This node now uses the settings of the cluster, not those of its files: {}",
                names.join(", ")
            );
        }
        for error in errors {
            tracing::warn!("This version cannot use a setting of the cluster: {error}");
        }
    }

    /// Tells if the stored user `default` has other passwords than this node's secret files or environment variables.
    pub(crate) fn password_warning(&self) -> Option<&'static str> {
        let (node, stored) = (&self.local.node_settings, &self.dataset.state.cluster_settings);
        let is_stored = stored.users.contains_key(DEFAULT) || stored.overrides.contains_key(DEFAULT);
        if !is_stored || node.config.external_passwords().is_empty() {
            return None;
        }
        let [given, stored] = [&node.users, &self.local.permissions.users]
            .map(|it| it.default_user().passwords().collect::<BTreeSet<_>>());
        if !given.is_subset(&stored) {
            return Some(
                "A password from a node's files or environment has no effect, because the cluster stores that user. \
                 Change the passwords with `ACL SETUSER default`",
            );
        }
        (given != stored).then_some(
            "A password that is not in a node's files or environment still logs in, because the cluster stores that \
             user. Change the passwords with `ACL SETUSER default`",
        )
    }

    /// Checks that all members can apply CONFIG SET of this setting.
    pub(crate) fn check_setting_level(&self, name: &[u8]) -> Result<(), CommandError> {
        self.levels().check(&String::from_utf8_lossy(name), FeatureLevel(Config::level_of(name)))
    }

    /// Logs the minimum level if the cluster is new, or has the data of an older release. A new leader calls this
    /// before it logs anything else, so that a version that cannot apply the later entries stops with a clear error.
    ///
    /// It waits for no member, because the handshake refuses those that are too old. It does not wait for disk space
    /// either, because no other entry may get ahead, and the journal keeps a reserve for such short ones.
    pub(super) fn require_minimum_level(&mut self) {
        if self.dataset.state.feature_level < FeatureLevel::MINIMUM {
            self.log_feature_level(FeatureLevel::MINIMUM);
        }
    }

    fn log_feature_level(&mut self, level: FeatureLevel) {
        self.dataset.state.feature_level = level;
        self.dataset.recorder.log_effect(0, &Effect::Level(level));
        self.finish_command();
    }

    /// If this node leads, raises the feature level to the [`common_level`] of `members`. They include learners and
    /// this node.
    pub(crate) fn raise_feature_level(
        &mut self,
        members: impl Iterator<Item = (NodeId, Option<LevelSupport>)>,
        name: impl FnOnce(NodeId) -> String,
    ) {
        if !self.runs_requests() {
            return;
        }
        let current = self.dataset.state.feature_level;
        let Some((level, mut obstacle)) = common_level(current, members, name) else { return };
        if level > current && self.check_journal(WriteClass::Release).is_err() {
            obstacle = "the disk is full".to_owned();
        } else if level > current {
            self.dataset.read_clock();
            self.log_feature_level(level);
            tracing::info!("The cluster rises to feature level {level}. Versions with a lower level cannot join it");
        }
        self.local.node_settings.level_obstacle = obstacle;
    }
}
