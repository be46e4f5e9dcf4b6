//! The settings and users that apply to all nodes of a cluster, as far as CONFIG SET and ACL have changed them. The
//! module only stores texts: `config` and `acl` interpret them. A single server stores none: its config file decides.

use super::recorder::Recorder;
use crate::database::effect::{Effect, SettingChange};
use std::collections::BTreeMap;

/// Texts by name.
pub(crate) type Texts = BTreeMap<Box<[u8]>, Box<[u8]>>;

/// What CONFIG SET and ACL have changed for all nodes.
#[derive(Debug, Default)]
pub(crate) struct ClusterSettings {
    /// The values of changed settings.
    pub(crate) values: Texts,
    /// The rules of a *complete set* of users, which replaces those of each node's own files. Usually empty.
    pub(crate) users: Texts,
    /// The rules of the users that differ from those files; `None` for a deleted one. Empty beside a complete set.
    pub(crate) overrides: BTreeMap<Box<[u8]>, Option<Box<[u8]>>>,
    /// Rises with each change.
    pub(crate) revision: u64,
}

impl PartialEq for ClusterSettings {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values && self.users == other.users && self.overrides == other.overrides
    }
}

impl ClusterSettings {
    /// Makes a change and logs it.
    pub(crate) fn change(&mut self, recorder: &mut Recorder, change: SettingChange<'_>) {
        self.revision += 1;
        match change {
            SettingChange::Set { name, value } => drop(self.values.insert(name.into(), value.into())),
            SettingChange::SetUser { name, rules } => {
                self.overrides.clear();
                self.users.insert(name.into(), rules.into());
            }
            SettingChange::DeleteUser(name) => drop(self.users.remove(name)),
            SettingChange::OverrideUser { name, rules } => {
                drop(self.overrides.insert(name.into(), rules.map(Box::from)))
            }
        }
        recorder.log_effect(0, &Effect::Setting(change));
    }

    /// The changes that make these settings from none.
    pub(crate) fn changes(&self) -> impl Iterator<Item = SettingChange<'_>> {
        let values = self.values.iter().map(|(name, value)| SettingChange::Set { name, value });
        let users = self.users.iter().map(|(name, rules)| SettingChange::SetUser { name, rules });
        let overrides =
            self.overrides.iter().map(|(name, rules)| SettingChange::OverrideUser { name, rules: rules.as_deref() });
        values.chain(users).chain(overrides)
    }
}
