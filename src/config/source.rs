//! Reads settings in the syntax of redis.conf, from files, standard input and converted command lines.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use super::error::{SourceLine, reason};
use super::secrets::{self, SecretFile};
use super::settings::{Rename, UserLine};
use super::value::{Kind, Reason, Value};
use super::{Config, ConfigError, eviction, other_versions, table, text};
use crate::base::limits::{CONFIG_ERRORS_MAX, INCLUDE_DEPTH_MAX};
use crate::protocol::resp::{quote, split_quoted};

/// Loads text into a config. It skips invalid lines, and collects their errors.
pub(super) struct Loader<'a> {
    pub(super) config: &'a mut Config,
    /// The first `save` replaces the default, later ones add to it, as in Redis 7.0.
    pub(super) save_seen: bool,
    /// The last line `cluster-nodes`. Another one in the same source adds to it.
    nodes_line: Option<SourceLine>,
    /// The last line `maxmemory-policy`.
    eviction_line: Option<SourceLine>,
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
}

impl Source<'_> {
    fn name(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::StandardInput => "Standard input".to_owned(),
            Self::CommandLine => "Command line".to_owned(),
        }
    }

    fn line(&self, number: usize, text: &[u8]) -> SourceLine {
        let place = match self {
            Self::CommandLine => self.name(),
            _ => format!("{}, line {number}", self.name()),
        };
        SourceLine { place, text: secrets::shown_line(&String::from_utf8_lossy(text)) }
    }
}

/// The place of a line without its number.
fn source_name(line: &SourceLine) -> &str {
    line.place.trim_end_matches(|letter: char| letter.is_ascii_digit())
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
            save_seen: false,
            nodes_line: None,
            eviction_line: None,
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
        self.config.ignore_idle_policy(self.eviction_line.take());
        self.errors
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
            let line = source.line(at + 1, text);
            let Some(words) = split_words(text) else {
                self.refuse(line.refused("Unbalanced quotes in configuration line"));
                continue;
            };
            let why = match (self.load_line(&words, &line), source) {
                (Ok(()), _) => continue,
                (Err(LineError::Invalid(reason)), _) => reason,
                (Err(LineError::UnknownName), Source::CommandLine) => {
                    self.refuse(unknown_option(text));
                    continue;
                }
                (Err(LineError::UnknownName), _) => {
                    let name = words.first().filter(|_| text::likely_cause(&words).is_none());
                    let hint = name.map(|name| suggestion("", &String::from_utf8_lossy(name))).unwrap_or_default();
                    format!("there is no such setting{hint}").into()
                }
            };
            self.refuse(match text::likely_cause(&words) {
                Some(cause) => line.refused(&format!("{}. {cause}", why.trim_end_matches('.'))),
                None => line.refused(&why),
            });
        }
    }

    pub(super) fn refuse(&mut self, error: ConfigError) {
        if self.has_stopped {
            return;
        }
        self.has_stopped = self.errors.len() == CONFIG_ERRORS_MAX;
        self.errors.push(if self.has_stopped { ConfigError::Other("More errors follow".to_owned()) } else { error });
    }

    fn load_line(&mut self, words: &[Vec<u8>], line: &SourceLine) -> Result<(), LineError> {
        let Some((name, args)) = words.split_first() else {
            return Ok(());
        };
        if let Some((index, row, _)) = table::find(name) {
            return self.load_setting(index, row, args, line).map_err(LineError::Invalid);
        }
        if let Some((index, row)) = secrets::of_file_option(name) {
            let [path] = args else { return Err("wrong number of arguments".into()) };
            self.note_secret_file(index, row, path, line.place.clone());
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
                self.config.users.retain(|other| other.name != *user || source_name(&other.line) == source_name(line));
                self.config.users.push(UserLine { name: user.clone(), rules: rules.to_vec(), line: line.clone() });
            }
            (b"loadmodule", [_, ..]) => return Err("modules are not supported".into()),
            (b"sentinel", _) => return Err("sentinel mode is not supported".into()),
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
        row: &'static table::SettingSpec,
        args: &[Vec<u8>],
        line: &SourceLine,
    ) -> Result<(), Reason> {
        self.secret_files.remove(&index);
        self.config.external.remove(&index);
        let mut words: Vec<&[u8]> = match args {
            [alone] if row.kind.is_multi() => row.kind.words(alone),
            _ => args.iter().map(Vec::as_slice).collect(),
        };
        if matches!(row.kind, Kind::Save) && !std::mem::replace(&mut self.save_seen, true) {
            self.config.values[index] = Value::Ints(Vec::new());
        }
        if row.name == eviction::POLICY {
            self.eviction_line = Some(line.clone());
        }
        let listed;
        if matches!(row.kind, Kind::Nodes)
            && self.nodes_line.replace(line.clone()).is_some_and(|last| source_name(&last) == source_name(line))
            && !words.is_empty()
        {
            listed = self.config.cluster.nodes.join(",");
            words.insert(0, listed.as_bytes());
        }
        if matches!(row.kind, Kind::Watchdog) {
            self.config.note_watchdog_line(&words, line);
        }
        self.config.assign(index, row, &words)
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

impl Config {
    /// Fails if the log file cannot be opened. Creates a missing one only with `creates`.
    pub(super) fn check_logfile(&self, creates: bool) -> Result<(), ConfigError> {
        let Some(path) = &self.logfile else {
            return Ok(());
        };
        let path = self.dir.join(path);
        let checked = match (std::fs::OpenOptions::new().append(true).create(creates).open(&path), path.parent()) {
            (Err(error), Some(dir)) if error.kind() == io::ErrorKind::NotFound && !creates => {
                access(dir, AccessFlags::W_OK).map_err(io::Error::from)
            }
            (opened, _) => opened.map(drop),
        };
        checked.map_err(|error| {
            ConfigError::Other(format!("Can't open the log file {}: {}", path.display(), reason(&error)))
        })
    }
}

/// The error for an option that is no setting. `text` is its line, in which a quoted word had no dashes.
fn unknown_option(text: &[u8]) -> ConfigError {
    let dashes = if text.starts_with(b"\"") { "" } else { "--" };
    let text = String::from_utf8_lossy(text);
    let name = text.split_whitespace().next().unwrap_or_default().trim_matches('"');
    let hint = suggestion("--", name);
    ConfigError::Other(format!(
        "Unknown command-line option {dashes}{name}: `holdfast --help` explains the options{hint}"
    ))
}

/// The end of the error for an unknown name; empty if no setting is similar.
fn suggestion(dashes: &str, name: &str) -> String {
    table::nearest(name).map(|known| format!(". Did you mean `{dashes}{known}`?")).unwrap_or_default()
}

fn has_wildcard(name: &OsStr) -> bool {
    name.as_bytes().iter().any(|b| matches!(b, b'*' | b'?' | b'['))
}

/// The existing paths that a pattern matches, sorted. A wildcard matches neither `/` nor a leading dot.
fn expand(pattern: &Path, base: &Path) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::new()];
    for part in pattern.components() {
        match part {
            Component::Normal(name) if has_wildcard(name) => {
                found = found.iter().flat_map(|parent| children(parent, name.as_bytes(), base)).collect();
            }
            _ => found.iter_mut().for_each(|path| path.push(part)),
        }
    }
    found.retain(|path| base.join(path).exists());
    found.sort();
    found
}

fn children(parent: &Path, pattern: &[u8], base: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(base.join(parent)) else {
        return Vec::new();
    };
    let names = entries.filter_map(|entry| Some(entry.ok()?.file_name()));
    let wanted = names.filter(|name| {
        let name = name.as_bytes();
        (!name.starts_with(b".") || pattern.starts_with(b".")) && crate::base::glob::matches(pattern, name)
    });
    wanted.map(|name| parent.join(name)).collect()
}

pub(super) fn trim(mut line: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] | [rest @ .., b' ' | b'\t' | b'\r' | b'\n'] = line {
        line = rest;
    }
    line
}

/// Splits a line into words. Double quotes allow the escapes `\n \r \t \a \b \xHH`, and `\` before any other byte;
/// single quotes allow `\'`. `None` if a quote is not closed, or if its word continues after it.
pub(super) fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut bytes, mut ranges) = (Vec::new(), Vec::new());
    let closed = split_quoted(line, &mut bytes, &mut ranges);
    closed.then(|| ranges.into_iter().map(|range| bytes[range].to_vec()).collect())
}

/// The word for a config file: in double quotes if it contains special characters or is empty.
pub(super) fn quoted(word: &[u8]) -> Vec<u8> {
    let plain = |byte: &u8| matches!(byte, b'!'..=b'~') && !matches!(byte, b'"' | b'\'' | b'\\' | b'#');
    if !word.is_empty() && word.iter().all(plain) {
        return word.to_vec();
    }
    in_quotes(word)
}

/// The word in double quotes, with the escapes of [`split_words`].
pub(super) fn in_quotes(word: &[u8]) -> Vec<u8> {
    let mut text = String::new();
    quote(word, &mut text);
    text.into_bytes()
}
