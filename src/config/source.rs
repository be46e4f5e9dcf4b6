//! Reads settings in the syntax of redis.conf, from files, standard input and converted command lines.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use super::error::{SourceLine, reason};
use super::settings::{Rename, UserLine};
use super::value::{Kind, Reason, Value};
use super::{Config, ConfigError, table};
use crate::limits::INCLUDE_DEPTH_MAX;
use crate::resp::{quote, split_quoted};

/// Redis 7.0 accepts these directives, each with one value, and ignores them.
const IGNORED: [&[u8]; 3] = [b"list-max-ziplist-entries", b"list-max-ziplist-value", b"lua-replicate-commands"];

/// Loads text into a config.
pub(super) struct Loader<'a> {
    config: &'a mut Config,
    /// The first `save` replaces the default, later ones add to it, as in Redis 7.0.
    save_seen: bool,
    depth: usize,
}

/// Where settings come from.
pub(super) enum Source<'a> {
    File(&'a Path),
    StandardInput,
    CommandLine,
}

impl Source<'_> {
    fn line(&self, number: usize, text: &[u8]) -> SourceLine {
        let place = match self {
            Self::File(path) => format!("{}, line {number}", path.display()),
            Self::StandardInput => format!("Standard input, line {number}"),
            Self::CommandLine => "Command line".to_owned(),
        };
        SourceLine { place, text: String::from_utf8_lossy(text).into_owned() }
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
    /// An error in an included file. It already names its own line.
    Included(ConfigError),
}

impl From<&'static str> for LineError {
    fn from(reason: &'static str) -> Self {
        Self::Invalid(reason.into())
    }
}

impl<'a> Loader<'a> {
    pub(super) fn new(config: &'a mut Config) -> Self {
        Self { config, save_seen: false, depth: 0 }
    }

    /// Loads each line of `text`, the content of `source`, up to the first invalid one.
    pub(super) fn load(&mut self, source: &Source<'_>, text: &[u8]) -> Result<(), ConfigError> {
        for (at, line) in text.split(|&b| b == b'\n').enumerate() {
            let text = trim(line);
            if text.is_empty() || text.starts_with(b"#") {
                continue;
            }
            let line = || source.line(at + 1, text);
            let loaded = match split_words(text) {
                Some(words) => self.load_line(&words, &line),
                None => Err("Unbalanced quotes in configuration line".into()),
            };
            loaded.map_err(|error| match (error, source) {
                (LineError::Included(error), _) => error,
                (LineError::Invalid(reason), _) => line().refused(&reason),
                (LineError::UnknownName, Source::CommandLine) => unknown_option(text),
                (LineError::UnknownName, _) => line().refused("there is no such setting"),
            })?;
        }
        Ok(())
    }

    fn load_line(&mut self, words: &[Vec<u8>], line: &dyn Fn() -> SourceLine) -> Result<(), LineError> {
        let Some((name, args)) = words.split_first() else {
            return Ok(());
        };
        if let Some((index, row, _)) = table::find(name) {
            return self.load_setting(index, row, args);
        }
        let lower = name.to_ascii_lowercase();
        match (lower.as_slice(), args) {
            (b"include", [path]) => self.load_files(Path::new(OsStr::from_bytes(path))).map_err(LineError::Included),
            (b"rename-command", [from, to]) => {
                self.config.renames.push(Rename { from: from.clone(), to: to.clone(), line: line() });
                Ok(())
            }
            (b"user", [user, rules @ ..]) => {
                // CONFIG REWRITE also writes the users of included files and of the command line into the main file.
                let line = line();
                self.config.users.retain(|other| other.name != *user || source_name(&other.line) == source_name(&line));
                self.config.users.push(UserLine { name: user.clone(), rules: rules.to_vec(), line });
                Ok(())
            }
            (b"loadmodule", [_, ..]) => Err("modules are not supported".into()),
            (b"sentinel", _) => Err("sentinel mode is not supported".into()),
            (name, [_]) if IGNORED.contains(&name) => Ok(()),
            (_, [_]) if lower.contains(&b'.') => Err("modules are not supported, nor are their settings".into()),
            _ if lower.contains(&b'.') => Err("Module config specified without value".into()),
            (b"include" | b"rename-command" | b"user" | b"loadmodule", _) => Err("wrong number of arguments".into()),
            (name, _) if IGNORED.contains(&name) => Err("wrong number of arguments".into()),
            _ => Err(LineError::UnknownName),
        }
    }

    fn load_setting(&mut self, index: usize, row: &'static table::Row, args: &[Vec<u8>]) -> Result<(), LineError> {
        let words: Vec<&[u8]> = match args {
            [alone] if row.kind.is_multi() => row.kind.words(alone),
            _ => args.iter().map(Vec::as_slice).collect(),
        };
        if matches!(row.kind, Kind::Save) && !std::mem::replace(&mut self.save_seen, true) {
            self.config.values[index] = Value::Ints(Vec::new());
        }
        self.config.assign(index, row, &words).map_err(LineError::Invalid)
    }

    /// Loads a config file. A path with wildcards loads all matching files, possibly none. Relative paths start at
    /// `dir`.
    pub(super) fn load_files(&mut self, path: &Path) -> Result<(), ConfigError> {
        if self.depth == INCLUDE_DEPTH_MAX {
            return Err(ConfigError::Unreadable { path: path.to_owned(), why: "included too deeply".to_owned() });
        }
        self.depth += 1;
        let base = self.config.dir.clone();
        let paths = if has_wildcard(path.as_os_str()) { expand(path, &base) } else { vec![path.to_owned()] };
        for path in paths {
            let text = std::fs::read(base.join(&path)).map_err(|error| ConfigError::unreadable(&path, &error))?;
            self.load(&Source::File(&path), &text)?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// Fails if the log file cannot be opened.
    pub(super) fn check_logfile(&self) -> Result<(), ConfigError> {
        let Some(path) = &self.config.logfile else {
            return Ok(());
        };
        let path = self.config.dir.join(path);
        let opened = std::fs::OpenOptions::new().append(true).create(true).open(&path);
        let failed =
            |error| ConfigError::Other(format!("Can't open the log file {}: {}", path.display(), reason(&error)));
        opened.map(drop).map_err(failed)
    }
}

/// The error for an option that is no setting. `text` is its line, in which a quoted word had no dashes.
fn unknown_option(text: &[u8]) -> ConfigError {
    let dashes = if text.starts_with(b"\"") { "" } else { "--" };
    let text = String::from_utf8_lossy(text);
    let name = text.split_whitespace().next().unwrap_or_default().trim_matches('"');
    ConfigError::Other(format!("Unknown command-line option {dashes}{name}: `holdfast --help` explains the options"))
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
        (!name.starts_with(b".") || pattern.starts_with(b".")) && crate::glob::matches(pattern, name)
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
