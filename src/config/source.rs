//! Reads settings in the syntax of redis.conf, from files, standard input and converted command lines.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::error::SourceLine;
use super::lone_server::NO_SENTINEL;
use super::secrets::{self, SecretFile};
use super::settings::{Rename, UserLine};
use super::table::SettingSpec;
use super::text::{split_words, trim};
use super::value::{Kind, Reason};
use super::wildcards::{expand, has_wildcard};
use super::{Config, ConfigError, eviction, lists, other_versions, table, text};
use crate::base::limits::{CONFIG_ERRORS_MAX, INCLUDE_DEPTH_MAX};
use crate::base::logins::hide_logins;

/// Loads text into a config. It skips invalid lines, and collects their errors.
pub(super) struct Loader<'a> {
    pub(super) config: &'a mut Config,
    /// The line that has last given each setting a value, by the index of the setting.
    last_lines: BTreeMap<usize, SourceLine>,
    /// By the index of their setting.
    pub(super) secret_files: BTreeMap<usize, SecretFile>,
    depth: usize,
    errors: Vec<ConfigError>,
    /// After too many errors, or includes without an end, the loader reads no further line.
    has_stopped: bool,
}

/// Where settings come from.
pub(super) enum Source<'a> {
    File(&'a Path),
    StandardInput,
    CommandLine,
    /// An environment variable with options.
    Variable(&'a str),
}

impl Source<'_> {
    fn name(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::StandardInput => "Standard input".to_owned(),
            Self::CommandLine => "Command line".to_owned(),
            Self::Variable(name) => format!("Variable {name}"),
        }
    }

    fn line(&self, number: usize, text: &[u8]) -> SourceLine {
        let number = matches!(self, Self::File(_) | Self::StandardInput).then_some(number);
        SourceLine { source: self.name(), number, text: secrets::shown_line(&String::from_utf8_lossy(text)) }
    }
}

/// Why a line could not be loaded.
enum LineError {
    UnknownName,
    Invalid(Reason),
}

impl From<&'static str> for LineError {
    fn from(reason: &'static str) -> Self {
        Self::Invalid(reason.into())
    }
}

impl<'a> Loader<'a> {
    pub(super) fn new(config: &'a mut Config) -> Self {
        Self {
            config,
            last_lines: BTreeMap::new(),
            secret_files: BTreeMap::new(),
            depth: 0,
            errors: Vec::new(),
            has_stopped: false,
        }
    }

    /// Reads the secret files, checks the eviction policy, and returns all errors.
    pub(super) fn finish(mut self) -> Vec<ConfigError> {
        self.load_secret_files();
        self.check_ignored_password();
        self.config.ignore_idle_policy(self.last_lines.remove(&table::index_of(eviction::POLICY)));
        self.errors
    }

    /// The line or variable that has last given this setting a value.
    pub(super) fn last_line(&self, name: &str) -> Option<&SourceLine> {
        self.last_lines.get(&table::index_of(name))
    }

    /// Loads each line of `text`, the content of `source`.
    pub(super) fn load(&mut self, source: &Source<'_>, text: &[u8]) {
        let text = match text::normalize(text) {
            Ok(text) => text,
            Err(why) => return self.refuse(ConfigError::Other(format!("{}: {why}", source.name()))),
        };
        for (at, line) in text.split(|&b| b == b'\n').enumerate() {
            let text = trim(line);
            if self.has_stopped || text.is_empty() || text.starts_with(b"#") {
                continue;
            }
            if let Err(error) = self.load_line(source, &source.line(at + 1, text), text) {
                self.refuse(error);
            }
        }
    }

    fn load_line(&mut self, source: &Source<'_>, line: &SourceLine, text: &[u8]) -> Result<(), ConfigError> {
        let words = split_words(text).ok_or_else(|| line.refused("Unbalanced quotes in configuration line"))?;
        let Err(error) = self.load_words(&words, line) else { return Ok(()) };

        let cause = text::likely_cause(&words);
        let why = match (error, source) {
            (LineError::Invalid(reason), _) => reason,
            (LineError::UnknownName, Source::CommandLine) => return Err(unknown_option(text)),
            (LineError::UnknownName, _) => {
                let name = words.first().filter(|_| cause.is_none());
                let hint = name.map(|name| suggestion("", &String::from_utf8_lossy(name))).unwrap_or_default();
                format!("there is no such setting{hint}").into()
            }
        };
        Err(match cause {
            Some(cause) => line.refused(&format!("{}. {cause}", why.trim_end_matches('.'))),
            None => line.refused(&why),
        })
    }

    pub(super) fn refuse(&mut self, error: ConfigError) {
        if self.has_stopped {
            return;
        }
        self.has_stopped = self.errors.len() == CONFIG_ERRORS_MAX;
        self.errors.push(if self.has_stopped { ConfigError::Other("More errors follow".to_owned()) } else { error });
    }

    fn load_words(&mut self, words: &[Vec<u8>], line: &SourceLine) -> Result<(), LineError> {
        let Some((name, args)) = words.split_first() else {
            return Ok(());
        };
        if let Some((index, row, _)) = table::find(name) {
            // Any word is a valid pattern, so a comment or a `=` would become a part of the list.
            if row.kind.takes_any_words() && args.len() > 1 && text::likely_cause(words).is_some() {
                return Err("wrong number of arguments".into());
            }
            return self.load_setting(index, row, args, line).map_err(LineError::Invalid);
        }
        if let Some((index, row)) = secrets::of_file_option(name) {
            let [path] = args else { return Err("wrong number of arguments".into()) };
            self.note_secret_file(index, row, path, line.to_string());
            return Ok(());
        }
        let lower = name.to_ascii_lowercase();
        if let Some(checked) = other_versions::check(&lower, args) {
            self.config.ignored.extend(checked.map_err(LineError::Invalid)?);
            return Ok(());
        }
        match (lower.as_slice(), args) {
            (b"include", [path]) => self.load_files(Path::new(OsStr::from_bytes(path))),
            (b"rename-command", [from, to]) => {
                self.config.renames.push(Rename { from: from.clone(), to: to.clone(), line: line.clone() });
            }
            (b"user", [user, rules @ ..]) => {
                // CONFIG REWRITE also writes the users of included files and of the command line into the main file.
                self.config.users.retain(|other| other.name != *user || other.line.source == line.source);
                self.config.users.push(UserLine { name: user.clone(), rules: rules.to_vec(), line: line.clone() });
            }
            (b"loadmodule", [_, ..]) => return Err("modules are not supported".into()),
            (b"sentinel", _) => return Err(NO_SENTINEL.into()),
            _ if lower.contains(&b'=') => return Err(LineError::UnknownName),
            (_, [_]) if lower.contains(&b'.') => return Err("modules are not supported, nor are their settings".into()),
            _ if lower.contains(&b'.') => return Err("Module config specified without value".into()),
            (b"include" | b"rename-command" | b"user" | b"loadmodule", _) => {
                return Err("wrong number of arguments".into());
            }
            _ => return Err(LineError::UnknownName),
        }
        Ok(())
    }

    pub(super) fn load_setting(
        &mut self,
        index: usize,
        row: &'static SettingSpec,
        args: &[Vec<u8>],
        line: &SourceLine,
    ) -> Result<(), Reason> {
        self.secret_files.remove(&index);
        self.config.external.remove(&index);
        let before = self.config.values[index].clone();
        if let Err(why) = self.config.assign(index, row, &row.kind.words_of_line(args)) {
            let dir = args.first().filter(|_| matches!(row.kind, Kind::Dir));
            let dir = dir.map(|dir| self.config.dir.join(OsStr::from_bytes(dir)));
            return Err(self.config.with_owner_advice(why.into_owned(), dir).into());
        }
        lists::check_items(row.kind, &self.config.values[index])?;

        if let Some(earlier) = self.last_lines.insert(index, line.clone()) {
            self.config.combine_lines((index, row), (&earlier, &before), line);
        }
        Ok(())
    }

    /// Loads a config file. A path with wildcards loads all matching files, possibly none. Relative paths start at
    /// `dir`.
    pub(super) fn load_files(&mut self, path: &Path) {
        if self.depth == INCLUDE_DEPTH_MAX {
            self.refuse(ConfigError::Unreadable { path: path.to_owned(), why: "included too deeply".to_owned() });
            self.has_stopped = true;
            return;
        }
        self.depth += 1;
        let base = self.config.dir.clone();
        let paths = if has_wildcard(path.as_os_str()) { expand(path, &base) } else { vec![path.to_owned()] };
        for path in paths {
            match std::fs::read(base.join(&path)) {
                Ok(text) => self.load(&Source::File(&path), &text),
                Err(error) => self.refuse(ConfigError::unreadable(&path, &error)),
            }
        }
        self.depth -= 1;
    }
}

/// The error for an option that is no setting. `text` is its line, in which a quoted word had no dashes.
fn unknown_option(text: &[u8]) -> ConfigError {
    let dashes = if text.starts_with(b"\"") { "" } else { "--" };
    let text = String::from_utf8_lossy(text);
    let name = text.split_whitespace().next().unwrap_or_default().trim_matches('"');
    let (hint, name) = (suggestion("--", name), hide_logins(name, name));
    ConfigError::Other(format!(
        "Unknown command-line option {dashes}{name}: `holdfast --help` explains the options{hint}"
    ))
}

/// The end of the error for an unknown name; empty if no setting is similar.
fn suggestion(dashes: &str, name: &str) -> String {
    table::nearest(name).map(|known| format!(". Did you mean `{dashes}{known}`?")).unwrap_or_default()
}
