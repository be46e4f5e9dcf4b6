//! The settings and users that apply to all nodes of a cluster, as far as CONFIG SET and ACL have changed them. The
//! module only stores texts: `config` and `acl` interpret them. A single server stores none: its config file decides.

use super::recorder::Recorder;
use std::collections::BTreeMap;

/// A change of what all nodes share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingChange<'a> {
    /// Changes a setting.
    Set {
        /// Its name.
        name: &'a [u8],
        /// Its value, in the format of CONFIG GET.
        value: &'a [u8],
    },
    /// Adds a user to the complete set, or replaces the one with the same name.
    SetUser {
        /// Its name.
        name: &'a [u8],
        /// The rules that create it. Passwords are hashes.
        rules: &'a [u8],
    },
    /// Deletes a user from the complete set.
    DeleteUser(&'a [u8]),
    /// Overrides one user of each node's own files.
    OverrideUser {
        /// Its name.
        name: &'a [u8],
        /// As in [`SettingChange::SetUser`]; `None` deletes the user.
        rules: Option<&'a [u8]>,
    },
}

const CONFIG: &[u8] = b"CONFIG";
const ACL: &[u8] = b"ACL";
/// The name of the effect of [`SettingChange::OverrideUser`].
pub(crate) const OVERRIDE_USER_EFFECT: &[u8] = b"OVERRIDE-USER";

impl<'a> SettingChange<'a> {
    /// The journal effect for this change. No data command has this name.
    pub(crate) fn to_effect(self) -> Vec<&'a [u8]> {
        match self {
            Self::Set { name, value } => vec![CONFIG, &b"SET"[..], name, value],
            Self::SetUser { name, rules } => vec![ACL, &b"SETUSER"[..], name, rules],
            Self::DeleteUser(name) => vec![ACL, &b"DELUSER"[..], name],
            Self::OverrideUser { name, rules } => [OVERRIDE_USER_EFFECT, name].into_iter().chain(rules).collect(),
        }
    }

    /// The change that an effect describes; `None` if it is not about settings or users.
    pub(crate) fn from_effect(argv: &[&'a [u8]]) -> Option<Self> {
        match *argv {
            [CONFIG, b"SET", name, value] => Some(Self::Set { name, value }),
            [ACL, b"SETUSER", name, rules] => Some(Self::SetUser { name, rules }),
            [ACL, b"DELUSER", name] => Some(Self::DeleteUser(name)),
            [OVERRIDE_USER_EFFECT, name] => Some(Self::OverrideUser { name, rules: None }),
            [OVERRIDE_USER_EFFECT, name, rules] => Some(Self::OverrideUser { name, rules: Some(rules) }),
            _ => None,
        }
    }
}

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
        recorder.log(0, &change.to_effect());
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
