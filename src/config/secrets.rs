//! Secrets in files of their own: `requirepass-file PATH` gives `requirepass` the content of that file. Each sensitive
//! setting has such an option. No error shows any part of a secret.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::error::reason;
use super::source::Loader;
use super::table::{self, SettingSpec};
use super::{Config, ConfigError, other_versions, text};
use crate::base::limits::SECRET_FILE_BYTES_MAX;
use crate::base::logins::hide_logins;

const SUFFIX: &str = "-file";
const ALTERNATE_PASSWORD: &str = "requirepass-alternate";
const EMPTY: &str = "it is empty";
const HIDDEN: &str = "...";

/// A file that the loader reads at its end, when `dir` is known.
pub(super) struct SecretFile {
    row: &'static SettingSpec,
    path: PathBuf,
    /// The line or the variable that names the file.
    place: String,
}

/// The sensitive setting whose file this option names, in any case.
pub(super) fn of_file_option(name: &[u8]) -> Option<(usize, &'static SettingSpec)> {
    let (index, row, _) = table::find(name.to_ascii_lowercase().strip_suffix(SUFFIX.as_bytes())?)?;
    row.sensitive.then_some((index, row))
}

/// What an error may quote of a line: the values of a setting only if they are known to be no secret.
pub(super) fn shown_line(line: &str) -> String {
    let is_in_name = |char: char| char.is_ascii_alphabetic() || "-_.".contains(char);
    let (name, values) = line.split_at(line.find(|char| !is_in_name(char)).unwrap_or(line.len()));
    let lower = name.trim_start_matches('-').to_ascii_lowercase();

    // A forgotten `--` or line break makes a secret setting a part of this one.
    let has_secret = values.split(|char| !is_in_name(char)).any(|word| Config::is_sensitive(word.as_bytes()));
    if values.is_empty() || has_public_values(&lower) && !has_secret {
        return hide_logins(line, values.trim_start());
    }

    // Such a word is no name. It may be a secret that has slipped into a line of its own.
    if name.is_empty() || values.starts_with(|char: char| char.is_ascii_graphic() && !"=:".contains(char)) {
        return HIDDEN.to_owned();
    }

    // These lines name a user or a command before their secrets.
    let mut words = values.split_ascii_whitespace().peekable();
    let has_subject = matches!(&*lower, "user" | "rename-command");
    let subject = words.next_if(|word| has_subject && word.trim_matches('"').chars().all(is_in_name));
    Vec::from_iter([Some(name), subject, words.next().map(|_| HIDDEN)].into_iter().flatten()).join(" ")
}

/// Whether this setting, or the one that a misspelt name probably means, never has a secret as its value.
fn has_public_values(name: &str) -> bool {
    let meant = table::find(name.as_bytes()).map(|(_, row, _)| row.name).or_else(|| table::nearest(name));
    meant.is_some_and(|meant| !Config::is_sensitive(meant.as_bytes()))
        || of_file_option(name.as_bytes()).is_some()
        || other_versions::check(name.as_bytes(), &[]).is_some() && !name.ends_with("-pass")
        || matches!(name, "include" | "loadmodule")
}

/// The secret in the text of a file or a variable: its only line.
///
/// # Errors
/// There is none, or it is not clear which bytes belong to it.
pub(super) fn parse(text: &[u8]) -> Result<Vec<u8>, &'static str> {
    let text = text::normalize(text)?;
    let mut lines = text.split(|b| *b == b'\n').filter(|line| !line.trim_ascii().is_empty());
    match (lines.next(), lines.next()) {
        (None, _) => Err(EMPTY),
        (_, Some(_)) => Err("it has several lines. It must contain only the secret"),
        (Some(line), _) if line.trim_ascii() != line => Err("a space or tab is before or after the secret. Remove it"),
        (Some(line), _) => Ok(line.to_vec()),
    }
}

/// The secret in a file.
///
/// # Errors
/// The file cannot be read, or [`parse`] refuses its text.
pub(crate) fn read_secret(path: &Path) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    let read = File::open(path).and_then(|file| file.take(SECRET_FILE_BYTES_MAX as u64 + 1).read_to_end(&mut text));
    if read.map_err(|error| reason(&error))? > SECRET_FILE_BYTES_MAX {
        return Err(format!("it has more than {SECRET_FILE_BYTES_MAX} bytes"));
    }
    Ok(parse(&text)?)
}

impl Loader<'_> {
    /// The setting gets its value from this file, unless a later line gives it another one.
    pub(super) fn note_secret_file(&mut self, index: usize, row: &'static SettingSpec, path: &[u8], place: String) {
        self.secret_files.insert(index, SecretFile { row, path: OsStr::from_bytes(path).into(), place });
    }

    /// Reads the noted files. Relative paths start at `dir`, as those of certificates do.
    pub(super) fn load_secret_files(&mut self) {
        for (index, SecretFile { row, path, place }) in std::mem::take(&mut self.secret_files) {
            let path = self.config.dir.join(path);
            self.config.external.insert(index);
            let secret = match read_secret(&path) {
                // Between two rotations there is no second secret, but a deployment keeps its file.
                Err(why) if why == EMPTY && row.name.ends_with("-alternate") => Ok(Vec::new()),
                secret => secret,
            };
            if let Err(why) = secret.and_then(|secret| Ok(self.config.assign(index, row, &[&secret])?)) {
                let (name, path) = (row.name, path.display());
                self.refuse(ConfigError::Other(format!("{place}: Can't read `{name}` from '{path}': {why}")));
            }
        }
        // CONFIG REWRITE would store its hash with the user, where it would outlive the rotation.
        if self.config.alternate_password().is_some() && !self.config.has_external_password() {
            let why =
                format!("`{ALTERNATE_PASSWORD}` needs `requirepass-file`, or the password in HOLDFAST_REQUIREPASS");
            self.refuse(ConfigError::Other(why));
        }
    }
}

impl Config {
    /// `requirepass` and its alternate, if it comes from a variable or a secret file. They then replace the passwords
    /// that the config file or the ACL file gives the user `default`. Otherwise a line of an earlier CONFIG REWRITE
    /// would disable them.
    pub(crate) fn external_passwords(&self) -> Vec<&[u8]> {
        let is_external = self.has_external_password() && !self.requirepass.is_empty();
        std::iter::once(&self.requirepass[..]).chain(self.alternate_password()).filter(|_| is_external).collect()
    }

    /// Empties `requirepass`, unless a variable or a secret file has given it.
    pub(crate) fn forget_password(&mut self) {
        if !self.has_external_password() {
            self.replace("requirepass", b"");
        }
    }

    fn alternate_password(&self) -> Option<&[u8]> {
        Some(self.alternate_password.as_slice()).filter(|password| !password.is_empty())
    }

    pub(super) fn has_external_password(&self) -> bool {
        self.external.contains(&table::index_of("requirepass"))
    }
}
