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
    /// Adds a user, or replaces the one with the same name.
    SetUser {
        /// Its name.
        name: &'a [u8],
        /// The rules that create it. Passwords are hashes.
        rules: &'a [u8],
    },
    /// Deletes a user.
    DeleteUser(&'a [u8]),
}

const CONFIG: &[u8] = b"CONFIG";
const ACL: &[u8] = b"ACL";

impl<'a> SettingChange<'a> {
    /// The journal effect for this change. No data command has this name.
    pub(crate) fn to_effect(self) -> Vec<&'a [u8]> {
        match self {
            Self::Set { name, value } => vec![CONFIG, &b"SET"[..], name, value],
            Self::SetUser { name, rules } => vec![ACL, &b"SETUSER"[..], name, rules],
            Self::DeleteUser(name) => vec![ACL, &b"DELUSER"[..], name],
        }
    }

    /// The change that an effect describes; `None` if it is not about settings or users.
    pub(crate) fn from_effect(argv: &[&'a [u8]]) -> Option<Self> {
        match *argv {
            [CONFIG, b"SET", name, value] => Some(Self::Set { name, value }),
            [ACL, b"SETUSER", name, rules] => Some(Self::SetUser { name, rules }),
            [ACL, b"DELUSER", name] => Some(Self::DeleteUser(name)),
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
    /// The rules of all users; empty if the users of each node's own files apply.
    pub(crate) users: Texts,
    /// Rises with each change.
    pub(crate) revision: u64,
}

impl PartialEq for ClusterSettings {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values && self.users == other.users
    }
}

impl ClusterSettings {
    /// Makes a change and logs it.
    pub(crate) fn change(&mut self, recorder: &mut Recorder, change: SettingChange<'_>) {
        self.revision += 1;
        match change {
            SettingChange::Set { name, value } => drop(self.values.insert(name.into(), value.into())),
            SettingChange::SetUser { name, rules } => drop(self.users.insert(name.into(), rules.into())),
            SettingChange::DeleteUser(name) => drop(self.users.remove(name)),
        }
        recorder.log(0, &change.to_effect());
    }

    /// The changes that make these settings from none.
    pub(crate) fn changes(&self) -> impl Iterator<Item = SettingChange<'_>> {
        let values = self.values.iter().map(|(name, value)| SettingChange::Set { name, value });
        values.chain(self.users.iter().map(|(name, rules)| SettingChange::SetUser { name, rules }))
    }
}
