//! How a subcommand ends: its exit code and its output.

use super::entry::{printable, printable_json};
use crate::base::logins::hide_logins;
use std::ffi::OsStr;
use std::fmt::Display;

/// What the process must print, and its exit code.
#[derive(Debug, Default)]
#[non_exhaustive]
pub(crate) struct Outcome {
    /// The exit code.
    pub(crate) code: u8,
    /// For standard output.
    pub(crate) output: String,
    /// For standard error.
    pub(crate) errors: String,
}

impl Outcome {
    pub(super) fn silent(code: u8) -> Self {
        Self { code, ..Self::default() }
    }

    pub(super) fn with_output(output: String) -> Self {
        Self { output, ..Self::default() }
    }

    /// A success, for a program or for a person.
    pub(super) fn done(as_json: bool, json: &serde_json::Value, text: impl Display) -> Self {
        Self::with_output(if as_json { printable_json(&format!("{json:#}\n")) } else { format!("{text}\n") })
    }

    /// The exit code that shells report for a process that a signal has ended.
    pub(super) fn code_of_signal(signal: nix::sys::signal::Signal) -> u8 {
        128 + signal as u8
    }

    /// A failure can quote an argument, and that can be a URL in the wrong place. Without a scheme it is usually a key.
    pub(super) fn without_logins_of(self, arg: &OsStr) -> Self {
        let arg = arg.to_string_lossy();
        if self.code == 0 || self.code != Exit::Usage as u8 && !arg.contains("://") {
            return self;
        }

        let value = arg.strip_prefix("--").and_then(|option| option.split_once('=')).map_or(&*arg, |(_, value)| value);
        let hide = |text: &str| hide_logins(&hide_logins(text, value), &printable(value));
        Self { code: self.code, output: hide(&self.output), errors: hide(&self.errors) }
    }

    /// Adds a line for standard error.
    pub(super) fn with_message(mut self, message: impl Display) -> Self {
        self.errors += &format!("holdfast: {message}\n");
        self
    }
}

/// The exit codes of failures: three of `holdfast status`, those of sysexits.h, and the last two of shells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Degraded = 1,
    NoLeader = 2,
    RefusingLocks = 3,
    Usage = 64,
    Unavailable = 69,
    File = 74,
    Busy = 75,
    Lost = 76,
    NoPermission = 77,
    CannotStart = 126,
    NotFound = 127,
}

impl Exit {
    /// The lock or node does not exist, or the server or the user has refused.
    pub(super) const NOT_DONE: Self = Self::Degraded;

    pub(super) fn because(self, message: impl Display) -> Outcome {
        Outcome::silent(self as u8).with_message(message)
    }
}
