//! Settings in environment variables: `HOLDFAST_HTTP_PORT=9121` is `http-port 9121`.
//!
//! Other programs set variables with this prefix, too. So a name that is no setting stops the start only if it is
//! probably the password that the server lacks, and no message shows the value of such a variable.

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
/// Variables in which images of Redis and Valkey expect the password.
const FOREIGN_PASSWORDS: [&str; 4] =
    ["REDIS_PASSWORD", "REDIS_PASSWORD_FILE", "VALKEY_PASSWORD", "VALKEY_PASSWORD_FILE"];
/// Without their values the server would lack its users or its cluster, so an empty variable is an error.
const NEVER_EMPTY: [&str; 2] = ["aclfile", "cluster-nodes"];

/// What the server logs about its variables.
#[derive(Debug, Clone, Default)]
pub(super) struct VariableReport {
    used: Vec<String>,
    warnings: Vec<String>,
    /// A variable that was probably meant as the password.
    ignored_password: Option<String>,
}

impl Config {
    /// A line with the names of the variables from which settings have come. `None` if there is no such variable.
    pub(crate) fn variables_line(&self) -> Option<String> {
        let used = &self.variables.used;
        (!used.is_empty()).then(|| format!("Settings from variables: {}", used.join(", ")))
    }

    /// A line for each variable that looks like a setting, but has no effect.
    pub(crate) fn variable_warnings(&self) -> Vec<String> {
        self.variables.warnings.clone()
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
            let Some(suffix) = variable.strip_prefix(PREFIX).filter(|suffix| !is_foreign(suffix, value)) else {
                continue;
            };
            let name = setting_name(suffix);
            let Some((index, row)) = setting_of(name.as_bytes()) else {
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
        let source = format!("Variable {PREFIX}{}", name.to_ascii_uppercase().replace('-', "_"));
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
            _ if value.is_empty() => {}
            Some(Ok(ignored)) => self.config.ignored.extend(ignored),
            Some(Err(why)) => self.refuse(ConfigError::Other(format!("Variable {variable}: {why}"))),
            None => {
                let report = &mut self.config.variables;
                let hint = similar(name).map(|known| format!(". Did you mean {known}?")).unwrap_or_default();
                report
                    .warnings
                    .push(format!("The environment variable {variable} is ignored: there is no such setting{hint}"));
                if name.contains("pass") {
                    report.ignored_password = Some(variable.to_owned());
                }
            }
        }
    }
}

/// The text inside the quotes, if one pair encloses all of it.
fn unquoted(text: &[u8]) -> Option<&[u8]> {
    let [quote @ (b'"' | b'\''), inner @ .., last] = text else { return None };
    (quote == last && !inner.contains(quote)).then_some(inner)
}

/// Whether the server reads this variable as a setting.
pub(super) fn is_setting(variable: &str) -> bool {
    variable.strip_prefix(PREFIX).is_some_and(|suffix| setting_of(setting_name(suffix).as_bytes()).is_some())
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

/// The variable that differs from this name only in the separators of its words.
fn similar(name: &str) -> Option<String> {
    let files = table::rows().filter(|(_, row)| row.sensitive).map(|(_, row)| secrets::file_option(row));
    let mut names = table::rows().flat_map(|(_, row)| row.names()).map(str::to_owned).chain(files);
    let known = names.find(|known| known.replace('-', "") == name.replace('-', ""))?;
    Some(format!("{PREFIX}{}", known.to_ascii_uppercase().replace('-', "_")))
}

/// Whether the variable with this name after the prefix has another purpose than a setting.
fn is_foreign(suffix: &str, value: &[u8]) -> bool {
    let words: Vec<&str> = suffix.split('_').collect();
    let is_number = |word: &str| word.parse::<u32>().is_ok();
    match words[..] {
        // Of the subcommands and the image, and the paths of programs in scripts.
        ["URL" | "KEY" | "OWNER" | "TOKEN"] | ["IMAGE", "VOLUME"] | [.., "BIN"] => true,
        ["KEY" | "TOKEN", number] => is_number(number),
        // Kubernetes sets the others for each service whose name begins with `holdfast`. So do the links of Docker.
        [.., "PORT"] if ["tcp://", "udp://", "sctp://"].iter().any(|url| value.starts_with(url.as_bytes())) => true,
        _ => words.windows(2).any(|pair| match pair {
            ["SERVICE", "HOST" | "PORT"] => true,
            ["PORT", number] => is_number(number),
            _ => false,
        }),
    }
}
