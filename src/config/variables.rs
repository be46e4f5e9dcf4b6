//! Settings in environment variables: `HOLDFAST_HTTP_PORT=9121` is `http-port 9121`.
//!
//! A name that is no setting stops the start, like an unknown option, unless it is known to belong to another program.
//! No message shows the value of such a variable, because it may be a password.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use super::error::SourceLine;
use super::source::Loader;
use super::table::{self, SettingSpec};
use super::text::{split_words, trim};
use super::{Config, ConfigError, other_versions, secrets};
use crate::base::logins::hide_logins;

/// The name and the value of an environment variable.
pub(crate) type Variable = (OsString, OsString);

const PREFIX: &str = "HOLDFAST_";
/// Variables in which the Spring starter and images of Redis and Valkey expect the password.
const FOREIGN_PASSWORDS: [&str; 5] =
    ["HOLDFAST_PASSWORD", "REDIS_PASSWORD", "REDIS_PASSWORD_FILE", "VALKEY_PASSWORD", "VALKEY_PASSWORD_FILE"];
/// Without their values the server would lack its users or its cluster, so an empty variable is an error.
const NEVER_EMPTY: [&str; 2] = ["aclfile", "cluster-nodes"];

/// What the server logs about its variables.
#[derive(Debug, Clone, Default)]
pub(super) struct VariableReport {
    used: Vec<String>,
    /// A variable that was probably meant as the password.
    ignored_password: Option<String>,
}

impl Config {
    /// A line with the names of the variables from which settings have come. `None` if there is no such variable.
    pub(crate) fn variables_line(&self) -> Option<String> {
        let used = &self.variables.used;
        (!used.is_empty()).then(|| format!("Settings from variables: {}", used.join(", ")))
    }
}

impl Loader<'_> {
    /// Refuses to run without a password if a variable was probably meant to give one.
    pub(super) fn check_ignored_password(&mut self) {
        let config = &self.config;
        let has_password = !config.requirepass.is_empty() || config.aclfile.is_some() || !config.users.is_empty();
        if let Some(name) = config.variables.ignored_password.as_ref().filter(|_| !has_password) {
            self.refuse(ConfigError::Other(format!(
                "The server would have no password, because it does not read {name}. Set HOLDFAST_REQUIREPASS or \
                 HOLDFAST_REQUIREPASS_FILE, or unset {name}"
            )));
        }
    }

    /// Loads the variables, except those whose settings occur in `options`, the lines of the command line. A script may
    /// pass such a variable as an option, and a relative `dir` must not apply twice.
    pub(super) fn load_variables(&mut self, variables: &[Variable], options: &[u8]) {
        let names = options.split(|b| *b == b'\n').filter_map(|line| split_words(line)?.into_iter().next());
        let overridden: Vec<usize> = names.filter_map(|name| Some(setting_of(&name)?.0)).collect();
        let sorted: BTreeMap<_, _> = variables.iter().map(|(name, value)| (name.to_string_lossy(), value)).collect();
        let mut given = BTreeMap::new();
        for (variable, value) in &sorted {
            let value = value.as_bytes();
            if FOREIGN_PASSWORDS.contains(&&**variable) && !value.is_empty() {
                self.config.variables.ignored_password = Some(variable.to_string());
            }
            let normal = variable.to_ascii_uppercase().replace('-', "_");
            let Some(suffix) = normal.strip_prefix(PREFIX).filter(|suffix| !is_foreign(suffix, value)) else {
                continue;
            };
            let name = setting_name(suffix);
            let Some((index, row)) = setting_of(name.as_bytes()).filter(|_| variable.starts_with(PREFIX)) else {
                self.load_unknown(variable, &name, value);
                continue;
            };
            let is_unset = trim(value).is_empty() && !row.sensitive && !NEVER_EMPTY.contains(&row.name);
            if is_unset || overridden.contains(&index) {
                continue;
            }
            let loaded = match given.insert(index, variable) {
                Some(other) => Err(format!("{other} also sets `{}`. Remove one of them", row.name)),
                None => self.load_variable(&name, index, row, value),
            };
            match loaded {
                Ok(()) => self.config.variables.used.push(variable.to_string()),
                Err(why) => self.refuse(ConfigError::Other(format!("Variable {variable}: {why}"))),
            }
        }
    }

    fn load_variable(
        &mut self,
        name: &str,
        index: usize,
        row: &'static SettingSpec,
        value: &[u8],
    ) -> Result<(), String> {
        let text = trim(value);
        // A file of variables can keep the quotes in a value, and an empty variable counts as unset. Quotes can be part
        // of a password or a file name, so only a list loses them.
        let text = unquoted(text).filter(|_| row.kind.is_multi() || text == b"\"\"").map_or(text, trim);
        if text.is_empty() && (row.sensitive || NEVER_EMPTY.contains(&row.name)) {
            return Err("it is empty. Give it a value, or remove it".to_owned());
        }
        let source = format!("Variable {}", variable_name(name));
        if secrets::of_file_option(name.as_bytes()).is_some() {
            self.note_secret_file(index, row, text, source);
            return Ok(());
        }
        let words: Vec<Vec<u8>> = if row.sensitive {
            vec![secrets::parse(value)?]
        } else if row.kind.is_multi() {
            text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).map(<[u8]>::to_vec).collect()
        } else {
            vec![text.to_vec()]
        };
        self.config.forget_save_points(index, row);
        let loaded = self.load_setting(index, row, &words, &SourceLine { source, number: None, text: String::new() });
        self.config.external.insert(index);
        // A secret can have any value, so this shows none.
        let text = String::from_utf8_lossy(text);
        loaded.map_err(|why| format!("'{}': {why}", hide_logins(&text, &text)))
    }

    /// A variable that is no setting of holdfast.
    fn load_unknown(&mut self, variable: &str, name: &str, value: &[u8]) {
        match other_versions::check(name.as_bytes(), &[trim(value).to_vec()]) {
            _ if trim(value).is_empty() => {}
            Some(Ok(ignored)) => self.config.ignored.extend(ignored),
            Some(Err(why)) => self.refuse(ConfigError::Other(format!("Variable {variable}: {why}"))),
            None => {
                let hint = table::nearest(name).map(|known| format!(". Did you mean {}?", variable_name(known)));
                self.refuse(ConfigError::Other(format!(
                    "Variable {variable}: there is no such setting. Correct its name, or unset it for the server{}",
                    hint.unwrap_or_default()
                )));
            }
        }
    }
}

/// The text inside the quotes, if one pair encloses all of it.
fn unquoted(text: &[u8]) -> Option<&[u8]> {
    let [quote @ (b'"' | b'\''), inner @ .., last] = text else { return None };
    (quote == last && !inner.contains(quote)).then_some(inner)
}

fn variable_name(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase().replace('-', "_"))
}

fn setting_name(suffix: &str) -> String {
    suffix.to_ascii_lowercase().replace('_', "-")
}

/// The setting that this name gives a value, directly or from a file. A few names of Redis 7.0 have underscores.
fn setting_of(name: &[u8]) -> Option<(usize, &'static SettingSpec)> {
    let underscored: Vec<u8> = name.iter().map(|b| if *b == b'-' { b'_' } else { *b }).collect();
    let found = table::find(name).or_else(|| table::find(&underscored));
    found.map(|(index, row, _)| (index, row)).or_else(|| secrets::of_file_option(name))
}

/// Whether the variable with this name after the prefix has another purpose than a setting.
fn is_foreign(suffix: &str, value: &[u8]) -> bool {
    /// The properties of the starter. Spring accepts their words with and without an underscore between them.
    const OF_STARTER: [&str; 9] =
        ["USERNAME", "PASSWORD", "SSLBUNDLE", "KEYPREFIX", "TTL", "WAITFOR", "STRICTFENCING", "ORDER", "DRAINTIMEOUT"];
    let words: Vec<&str> = suffix.split('_').collect();
    let is_number = |word: &str| word.parse::<u32>().is_ok();
    match words[..] {
        // Of the libraries, the subcommands and the image.
        ["URL" | "KEY" | "OWNER" | "TOKEN"] | ["AGENT" | "MIGRATE", _, ..] | ["IMAGE", "VOLUME"] => true,
        ["KEY" | "TOKEN", number] if is_number(number) => true,
        _ if OF_STARTER.contains(&&*words.concat()) => true,
        // Of scripts that build or install a version.
        [.., "BIN" | "BUILD" | "COMMIT" | "IMAGE" | "SHA256" | "TAG" | "VERSION"] => true,
        // Kubernetes sets the others for each service whose name begins with `holdfast`. So do the links of Docker.
        [.., "PORT"] if ["tcp://", "udp://", "sctp://"].iter().any(|url| value.starts_with(url.as_bytes())) => true,
        [.., "NAME"] if value.starts_with(b"/") => true,
        _ => words.windows(2).any(|pair| match pair {
            ["SERVICE", "HOST" | "PORT"] | ["ENV", _] => true,
            ["PORT", number] => is_number(number),
            _ => false,
        }),
    }
}
