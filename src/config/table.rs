//! How a setting is declared: name, kind of value, default, effect, description. `Config` has the current values.

use super::effective::EFFECTIVE;
use super::inert::INERT;
use super::other_versions::RENAMED;
use super::settings::Settings;
use super::value::{Kind, Value};

/// The declaration of one setting. The flags are those of Redis 7.0.
pub(super) struct SettingSpec {
    pub(super) name: &'static str,
    /// A second name. CONFIG GET lists both.
    pub(super) alias: Option<&'static str>,
    pub(super) kind: Kind,
    /// In the format of CONFIG GET. Empty for `dir`, whose default is the current directory.
    pub(super) default: &'static str,
    /// Sets the typed field. `None` if the setting has no effect.
    pub(super) effect: Option<fn(&mut Settings, &Value)>,
    /// The only allowed value, in the format of CONFIG GET, and the error for all others.
    pub(super) only: Option<(&'static str, &'static str)>,
    /// CONFIG SET refuses it.
    pub(super) immutable: bool,
    /// CONFIG SET refuses it unless `enable-protected-configs` allows it.
    pub(super) protected: bool,
    /// CONFIG GET finds it by its full name only, not by a pattern.
    pub(super) hidden: bool,
    /// Logs must not show the value.
    pub(super) sensitive: bool,
    /// In a cluster, CONFIG SET changes it on all nodes. The others belong to one node: its machine, network and files.
    pub(super) replicated: bool,
    /// The feature level that adds this replicated setting.
    pub(super) level: u16,
    /// The value names a file. CONFIG SET reads the file again even if the name is the same.
    pub(super) names_file: bool,
    /// The description for users, in Markdown. Empty if the setting works as in Redis, or has no effect.
    pub(super) about: &'static str,
}

impl SettingSpec {
    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = Some(alias);
        self
    }

    pub(super) const fn effect(mut self, effect: fn(&mut Settings, &Value)) -> Self {
        self.effect = Some(effect);
        self
    }

    /// Sets the typed field, if there is one.
    pub(super) fn apply(&self, value: &Value, settings: &mut Settings) {
        if let Some(set) = self.effect {
            set(settings, value);
        }
    }

    pub(super) const fn only(mut self, value: &'static str, why: &'static str) -> Self {
        self.only = Some((value, why));
        self
    }

    pub(super) const fn immutable(mut self) -> Self {
        self.immutable = true;
        self
    }

    pub(super) const fn protected(mut self) -> Self {
        self.protected = true;
        self
    }

    pub(super) const fn hidden(mut self) -> Self {
        self.hidden = true;
        self
    }

    pub(super) const fn sensitive(mut self) -> Self {
        self.sensitive = true;
        self
    }

    pub(super) const fn replicated(mut self) -> Self {
        self.replicated = true;
        self
    }

    #[allow(dead_code, reason = "not each release adds a replicated setting")]
    pub(super) const fn needs_level(mut self, level: u16) -> Self {
        self.level = level;
        self
    }

    pub(super) const fn names_file(mut self) -> Self {
        self.names_file = true;
        self
    }

    pub(super) const fn about(mut self, about: &'static str) -> Self {
        self.about = about;
        self
    }

    /// The name, then the alias if there is one.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.alias)
    }
}

pub(super) const I32: i64 = i32::MAX as i64;
pub(super) const U32: i64 = u32::MAX as i64;
/// The greatest memory size of settings that Redis stores as signed numbers.
pub(super) const I64: u64 = i64::MAX as u64;

pub(super) const fn row(name: &'static str, default: &'static str, kind: Kind) -> SettingSpec {
    SettingSpec {
        name,
        alias: None,
        kind,
        default,
        effect: None,
        only: None,
        immutable: false,
        protected: false,
        hidden: false,
        sensitive: false,
        replicated: false,
        level: 0,
        names_file: false,
        about: "",
    }
}

pub(super) const fn yes_no(name: &'static str, default: &'static str) -> SettingSpec {
    row(name, default, Kind::YesNo)
}

pub(super) const fn int(name: &'static str, default: &'static str, min: i64, max: i64) -> SettingSpec {
    row(name, default, Kind::Int { min, max })
}

pub(super) const fn memory(name: &'static str, default: &'static str, min: u64, max: u64) -> SettingSpec {
    row(name, default, Kind::Memory { min, max })
}

pub(super) const fn one_of(name: &'static str, default: &'static str, choices: &'static [&'static str]) -> SettingSpec {
    row(name, default, Kind::OneOf(choices))
}

pub(super) const fn text(name: &'static str, default: &'static str) -> SettingSpec {
    row(name, default, Kind::Text(|_| Ok(())))
}

pub(super) const fn checked(
    name: &'static str,
    default: &'static str,
    check: fn(&[u8]) -> Result<(), &'static str>,
) -> SettingSpec {
    row(name, default, Kind::Text(check))
}

/// All rows, with their index.
pub(super) fn rows() -> impl Iterator<Item = (usize, &'static SettingSpec)> {
    EFFECTIVE.iter().flat_map(|(_, rows)| *rows).chain(INERT).enumerate()
}

/// Finds a setting by its name, its alias or its name in Valkey, in any case. Also returns the index of its value and
/// the spelling in the table.
pub(super) fn find(name: &[u8]) -> Option<(usize, &'static SettingSpec, &'static str)> {
    let renamed = RENAMED.iter().find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    let name = renamed.map_or(name, |(_, old)| old.as_bytes());
    rows().find_map(|(index, row)| {
        let known = row.names().find(|known| known.as_bytes().eq_ignore_ascii_case(name))?;
        Some((index, row, known))
    })
}

/// The index of a setting that exists.
pub(super) fn index_of(name: &str) -> usize {
    find(name.as_bytes()).expect("a setting").0
}

/// The setting that a user may have meant by this unknown name.
pub(super) fn nearest(name: &str) -> Option<&'static str> {
    const MISTAKES_MAX: usize = 2;
    let name = name.to_lowercase();

    // The comparison takes the product of both lengths, and a wrong file can have a word of any length.
    let names = rows().filter(|(_, row)| !row.hidden).flat_map(|(_, row)| row.names());
    let names = names.filter(|known| known.len().abs_diff(name.chars().count()) <= MISTAKES_MAX);
    let (mistakes, known) = names.map(|known| (strsim::damerau_levenshtein(&name, known), known)).min()?;
    (mistakes <= (known.len() / 3).min(MISTAKES_MAX)).then_some(known)
}
