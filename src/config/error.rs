//! Errors in settings, with their exact texts.

use crate::base::logins::hide_logins;
use std::fmt;
use std::path::{Path, PathBuf};

/// An invalid setting. `Display` gives the complete text: the line on standard error at the start, or the reply to
/// CONFIG SET with its error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConfigError {
    /// A line of a file or of standard input, or an option of the command line.
    #[error("{}: '{}': {}", line, shortened(&line.text), shortened(why))]
    Line {
        /// The line.
        line: SourceLine,
        /// What is wrong with it.
        why: String,
    },
    /// A file that cannot be read.
    #[error("Fatal error, can't open config file '{}': {why}", shown(path))]
    Unreadable {
        /// The path as in the settings.
        path: PathBuf,
        /// The error of the system.
        why: String,
    },
    /// Any other error at the start, or several errors, one in each line.
    #[error("{0}")]
    Other(String),
    /// CONFIG SET of an unknown name. Contains the complete reply, because the name may be no valid UTF-8.
    #[error("{}", String::from_utf8_lossy(.0))]
    UnknownName(Vec<u8>),
    /// CONFIG SET failed and changed nothing.
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")]
    Set {
        /// The argument that caused the error.
        name: String,
        /// What is wrong with it.
        why: String,
    },
}

/// A line of settings and its source. An option of the command line has the form of a line in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourceLine {
    /// The file, or the name of another source.
    pub(super) source: String,
    /// `None` for an option or a variable.
    pub(super) number: Option<usize>,
    /// The line, trimmed.
    pub(super) text: String,
}

/// Where the line is.
impl fmt::Display for SourceLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.source)?;
        self.number.map_or(Ok(()), |number| write!(out, ", line {number}"))
    }
}

impl SourceLine {
    /// The error for this line.
    pub(crate) fn refused(&self, why: &str) -> ConfigError {
        ConfigError::Line { line: self.clone(), why: why.to_owned() }
    }
}

impl ConfigError {
    /// The reply to CONFIG SET if a valid value could not be applied, for example a port in use. The caller must
    /// restore the old [`Config`](super::Config).
    pub(crate) fn not_applied(name: &str, why: &str) -> Self {
        Self::Set { name: name.to_owned(), why: why.to_owned() }
    }

    /// The text of a system error, without the error number that Rust appends.
    pub(crate) fn reason(error: &std::io::Error) -> String {
        reason(error)
    }

    /// One error with a line for each of `errors`; `None` if there is none.
    pub(super) fn all(mut errors: Vec<Self>) -> Option<Self> {
        if errors.len() <= 1 {
            return errors.pop();
        }
        Some(Self::Other(errors.iter().map(Self::to_string).collect::<Vec<_>>().join("\n")))
    }

    pub(super) fn unreadable(path: &Path, error: &std::io::Error) -> Self {
        Self::Unreadable { path: path.to_owned(), why: reason(error) }
    }
}

/// The first argument counts as a config file, even if it is a URL.
fn shown(path: &Path) -> String {
    let text = path.to_string_lossy();
    hide_logins(&text, &text)
}

/// The start of a long text. A wrong file can have a line of any length, and a reason can quote it.
fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 500;
    text.char_indices().nth(CHARS_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}

/// See [`ConfigError::reason`].
pub(super) fn reason(error: &std::io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error ") {
        Some(end) => text[..end].to_owned(),
        None => text,
    }
}
