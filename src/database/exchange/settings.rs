//! The settings and users of a cluster as notes in an image. redis-server ignores notes that it does not know.

use crate::database::keyspace::{ClusterSettings, SettingChange};

/// The value of both notes is a name, a space, and the value of the setting or the rules of the user.
const SETTING_NOTE: &[u8] = b"holdfast-setting";
const USER_NOTE: &[u8] = b"holdfast-user";
/// Like these, but without rules for a deleted user.
const OVERRIDE_NOTE: &[u8] = b"holdfast-user-override";
/// Says that the cluster stores users, but that the user who has asked for this image may not read them.
pub(crate) const OMITTED_USERS_NOTE: &[u8] = b"holdfast-omitted-users";

/// The names and values of the notes. They contain the hashes of passwords.
pub(crate) struct SettingNotes(pub(super) Vec<(&'static [u8], Vec<u8>)>);

impl SettingNotes {
    pub(crate) fn of(settings: &ClusterSettings) -> Self {
        let mut notes = Vec::new();
        for (note, texts) in [(SETTING_NOTE, &settings.values), (USER_NOTE, &settings.users)] {
            notes.extend(texts.iter().map(|(name, text)| (note, [&**name, &**text].join(&b' '))));
        }
        for (name, rules) in &settings.overrides {
            notes.push((OVERRIDE_NOTE, [&**name, rules.as_deref().unwrap_or_default()].join(&b' ')));
        }
        Self(notes)
    }

    /// Only the settings, none of which is a secret, and [`OMITTED_USERS_NOTE`] if there are users.
    pub(crate) fn without_users(&self) -> Self {
        let (mut notes, users): (Vec<_>, Vec<_>) = self.0.iter().cloned().partition(|(name, _)| *name == SETTING_NOTE);
        notes.extend((!users.is_empty()).then(|| (OMITTED_USERS_NOTE, Vec::new())));
        Self(notes)
    }
}

/// The change that a note describes; `None` if it is not about settings or users.
pub(super) fn parse_note<'a>(note: &[u8], value: &'a [u8]) -> Option<SettingChange<'a>> {
    let mut parts = value.splitn(2, |byte| *byte == b' ');
    let (name, text) = (parts.next()?, parts.next()?);
    match note {
        SETTING_NOTE => Some(SettingChange::Set { name, value: text }),
        USER_NOTE => Some(SettingChange::SetUser { name, rules: text }),
        OVERRIDE_NOTE => Some(SettingChange::OverrideUser { name, rules: Some(text).filter(|it| !it.is_empty()) }),
        _ => None,
    }
}
