//! What a subcommand tells or asks the user while it runs, on standard error. Its result is an `Outcome` instead.

use std::fmt::Display;
use std::io::{IsTerminal, Write, stderr};

/// Whether a person reads standard error.
pub(super) fn is_watched() -> bool {
    stderr().is_terminal()
}

pub(super) fn write(text: &str) {
    // Fails if the terminal has hung up.
    let _ = stderr().write_all(text.as_bytes());
}

/// Writes one line.
pub(super) fn note(message: impl Display) {
    write(&format!("holdfast: {message}\n"));
}
