//! Settings with the names and values of redis.conf. They come from files, variables, options and CONFIG SET.
//!
//! In reading order: `table` declares what a setting is, `effective` and `inert` list all settings, `other_versions`
//! those that Redis 7.0 lacks, `value` parses and formats values, `settings` has the typed fields, `cluster` those of a
//! node of a cluster, `replicated` selects and adopts the settings that all nodes share, `text` finds the lines of a
//! file, `source` reads files, `wildcards` finds included ones, `lists` combines their lines, `variables` reads the
//! environment, `secrets` files with one secret, `eviction` has the eviction policy, `implied` chooses the persistence,
//! `memory_limit` fits `maxmemory` to a container, `command_line` reads arguments, `rewrite` writes files, `title`
//! makes the title of the process. `image` adapts a server to its container, `bitnami` checks the variables of
//! other images, and `lone_server` refuses a server that was meant to be a node. In tests, `reference` generates the
//! reference of the manual.
//! A new setting needs a row in `effective/` and a field in `settings.rs`.
//!
//! This module does not apply settings, print or exit. It accesses the disk only to read and rewrite config files and
//! the ACL file, to read secrets, to check the directory `dir`, and to check at the end of a load that the log file can
//! be opened.

mod bitnami;
mod cluster;
mod command_line;
mod discovery;
mod effective;
mod error;
mod eviction;
mod following;
mod image;
mod implied;
mod inert;
mod leadership;
mod lists;
mod lone_server;
mod memory_limit;
mod other_versions;
#[cfg(test)]
mod reference;
mod replicated;
mod rewrite;
mod secrets;
mod sentinel_port;
mod settings;
mod source;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod title;
mod transition;
mod value;
mod variables;
mod watchdog;
mod wildcards;

use crate::protocol::reply::{before_nul, quoting};
use std::collections::BTreeSet;
use std::ops::Deref;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

pub(crate) use cluster::NodeAddress;
pub(crate) use command_line::Invocation;
pub(crate) use error::{ConfigError, SourceLine};
pub(crate) use following::SourceLogin;
pub(crate) use image::DataOrigin;
use implied::Given;
pub(crate) use leadership::{MoveLeader, PlacementSettings};
pub(crate) use rewrite::replace_file;
pub(crate) use secrets::read_secret;
pub(crate) use sentinel_port::SentinelPort;
pub(crate) use settings::{
    ClientCerts, ClientShare, Fsync, LogLevel, OutputLimit, OutputLimits, Permission, Rename, Settings,
    ShutdownOptions, Tls, UserLine,
};
use table::SettingSpec;
pub(crate) use text::decode_text;
use value::{Kind, LIMIT_CLASSES, Reason, Value};
pub(crate) use variables::Variable;
use variables::VariableReport;

/// All settings. Dereferences to the typed fields. **Invariant:** the fields agree with the values of CONFIG GET; only
/// `assign` changes either.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    settings: Settings,
    /// The value of each setting, in the order of `table::rows`.
    values: Vec<Value>,
    /// The indexes of the settings that CONFIG SET has set.
    set_at_run_time: BTreeSet<usize>,
    /// The indexes of the settings that a variable or a secret file has given their values at the start.
    external: BTreeSet<usize>,
    variables: VariableReport,
    /// `None` outside of the container image.
    image: Option<image::Image>,
    given: Given,
    stated_appendonly: Option<bool>,
    /// The settings of other versions that were given, and have no effect.
    ignored: BTreeSet<&'static str>,
    /// The line with an eviction policy, if that has no effect either.
    ignored_eviction: Option<SourceLine>,
    /// A warning for each line that has dropped items of a list.
    lost_items: Vec<String>,
    renames: Vec<Rename>,
    users: Vec<UserLine>,
    file: Option<PathBuf>,
    /// The memory limit of the process, which is no setting.
    memory_limit_bytes: Option<u64>,
    /// The part of that limit which a journal on tmpfs can take.
    journal_memory_bytes: u64,
}

impl Deref for Config {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl Default for Config {
    /// The settings of a server that is told nothing. `dir` is the current directory, or `/` if that is gone.
    fn default() -> Self {
        let here = std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/"));
        let default_value = |row: &SettingSpec| {
            let nothing = Value::Words(Vec::new());
            match row.kind {
                Kind::Dir => Value::Text(here.as_os_str().as_bytes().to_vec()),
                Kind::ReplicaOf => nothing,
                // Invariant: every default parses; a test walks the table.
                kind => kind.parse(&kind.words(row.default.as_bytes()), &nothing).expect("default"),
            }
        };
        let values: Vec<Value> = table::rows().map(|(_, row)| default_value(row)).collect();
        Self {
            settings: settings_of(&values),
            values,
            set_at_run_time: BTreeSet::new(),
            external: BTreeSet::new(),
            variables: VariableReport::default(),
            image: None,
            given: Given::empty(),
            stated_appendonly: None,
            ignored: BTreeSet::new(),
            ignored_eviction: None,
            lost_items: Vec::new(),
            renames: Vec::new(),
            users: Vec::new(),
            file: None,
            memory_limit_bytes: None,
            journal_memory_bytes: 0,
        }
    }
}

/// The typed fields for the values of all settings.
fn settings_of(values: &[Value]) -> Settings {
    let mut settings = Settings::default();
    table::rows().for_each(|(index, row)| row.apply(&values[index], &mut settings));
    settings
}

impl Config {
    /// The `rename-command` lines, in order. The commands may not exist.
    pub(crate) fn renames(&self) -> &[Rename] {
        &self.renames
    }

    /// The `user` lines, in order. Their rules may be invalid.
    pub(crate) fn user_lines(&self) -> &[UserLine] {
        &self.users
    }

    /// The config file given on the command line, absolute.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// The directory of the log. It may not exist.
    pub(crate) fn journal_dir(&self) -> PathBuf {
        self.dir.join(&self.appenddirname)
    }

    /// CONFIG GET: names and values of all settings that match a pattern, each name once. A pattern without `*`, `?`
    /// and `[` is a name in any case, and is returned as the client wrote it. Hidden settings match only such a name.
    pub(crate) fn query(&self, patterns: &[&[u8]]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut found: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
        let mut add = |name: &[u8], index: usize, row: &SettingSpec| {
            if !found.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
                found.push((name.to_vec(), row.kind.format(&self.values[index])));
            }
        };
        for pattern in patterns {
            if pattern.iter().any(|b| matches!(b, b'*' | b'?' | b'[')) {
                for (index, row) in table::rows().filter(|(_, row)| !row.hidden) {
                    for name in row.names().filter(|name| crate::base::glob::matches_nocase(pattern, name.as_bytes())) {
                        add(name.as_bytes(), index, row);
                    }
                }
            } else if let Some((index, row, _)) = table::find(pattern) {
                add(pattern, index, row);
            }
        }
        found
    }

    /// CONFIG SET: changes all settings or none. Returns the names (never aliases) of those that the caller must apply:
    /// the value has changed, or it names a file whose content may have changed. If applying fails, the caller restores
    /// a clone and replies with [`ConfigError::not_applied`]. `client_is_local` allows protected settings if
    /// `enable-protected-configs` is `local`.
    pub(crate) fn set(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        client_is_local: bool,
    ) -> Result<Vec<&'static str>, ConfigError> {
        let rows = self.settable(pairs, client_is_local)?;
        let mut next = self.clone();
        for ((index, row, name), (_, text)) in rows.iter().zip(pairs) {
            next.forget_save_points(*index, row);
            next.set_at_run_time.insert(*index);
            // Redis stores all texts except these two as C strings, which end at the first zero byte.
            let is_whole = !matches!(row.kind, Kind::Text(_) | Kind::Patterns | Kind::Names)
                || matches!(row.name, "requirepass" | "masterauth");
            let text = if is_whole { text } else { before_nul(text) };
            next.assign(*index, row, &row.kind.words(text))
                .and_then(|()| lists::check_items(row.kind, &next.values[*index]))
                .map_err(|why| ConfigError::Set { name: (*name).to_owned(), why: why.into_owned() })?;
        }
        next.imply_save_points();

        let names_file = |index| rows.iter().any(|(set, row, _)| *set == index && row.names_file);
        let changed =
            table::rows().filter(|(index, _)| next.values[*index] != self.values[*index] || names_file(*index));
        let changed: Vec<_> = changed.map(|(_, row)| row.name).collect();
        self.check_cluster(&changed)?;
        debug_assert_eq!(
            next.settings,
            Settings { repair: next.repair, restore_users: next.restore_users, ..settings_of(&next.values) },
            "the typed fields agree with the values"
        );
        *self = next;
        Ok(changed)
    }

    /// The index, the row and the spelling in the table for each name. Fails at the first name that cannot be set.
    fn settable(
        &self,
        pairs: &[(&[u8], &[u8])],
        client_is_local: bool,
    ) -> Result<Vec<(usize, &'static SettingSpec, &'static str)>, ConfigError> {
        let mut rows: Vec<(usize, &'static SettingSpec, &'static str)> = Vec::with_capacity(pairs.len());
        for (name, _) in pairs {
            let unknown = || quoting(&[b"ERR Unknown option or number of arguments for CONFIG SET - '", name, b"'"]);
            let found = table::find(name).ok_or_else(|| ConfigError::UnknownName(unknown()))?;
            let (_, row, known) = found;
            let why = if row.immutable {
                "can't set immutable config"
            } else if row.protected && !self.enable_protected_configs.allows(client_is_local) {
                "can't set protected config"
            } else if rows.iter().any(|(_, _, earlier)| *earlier == known) {
                // As in Redis, a name and its alias are no duplicates. The later one wins.
                "duplicate parameter"
            } else {
                rows.push(found);
                continue;
            };
            return Err(ConfigError::Set { name: String::from_utf8_lossy(name).into_owned(), why: why.to_owned() });
        }
        Ok(rows)
    }

    /// Names of the settings that have no effect although they differ from their default, and of those that only other
    /// versions of Redis have. The server logs them.
    pub(crate) fn ineffective(&self) -> Vec<&'static str> {
        table::rows()
            .filter(|(index, row)| {
                row.effect.is_none() && row.kind.format(&self.values[*index]) != row.default.as_bytes()
            })
            .map(|(_, row)| row.name)
            .chain(self.ignored.iter().copied())
            .collect()
    }

    /// Whether the value is secret, so that logs, MONITOR and the slow log must not show it. False for unknown names.
    pub(crate) fn is_sensitive(name: &[u8]) -> bool {
        table::find(name).is_some_and(|(_, row, _)| row.sensitive)
    }

    /// Gives a setting a valid value that the server has chosen, whether CONFIG SET may do that or not.
    fn replace(&mut self, name: &str, value: &[u8]) {
        let (index, row, _) = table::find(name.as_bytes()).expect("a setting");
        let given = self.given;
        self.assign(index, row, &row.kind.words(value)).expect("a value of the setting");
        self.given = given;
    }

    /// If the setting is `save`, lets its next value replace the present one. A line adds to it, as in Redis.
    fn forget_save_points(&mut self, index: usize, row: &SettingSpec) {
        if matches!(row.kind, Kind::Save) {
            self.values[index] = Value::Ints(Vec::new());
        }
    }

    fn assign(&mut self, index: usize, row: &SettingSpec, words: &[&[u8]]) -> Result<(), Reason> {
        let value = row.kind.parse(words, &self.values[index])?;
        if let Some((only, why)) = row.only
            && row.kind.format(&value) != only.as_bytes()
        {
            return Err(why.into());
        }
        row.apply(&value, &mut self.settings);
        self.given |= Given::of(row.name);
        self.values[index] = value;
        Ok(())
    }
}
