//! Prepares the process of the command, and then becomes the command. Code between fork and exec could do the same, but
//! safe Rust cannot run there.

use super::terminal::Terminal;
use crate::base::platform::process::{allow_huge_pages, end_with_parent};
use crate::config::ConfigError;
use crate::tools::cli::arguments::Job;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::signals;
use nix::sys::signal::{Signal, raise};
use nix::unistd::getpgrp;
use std::io::ErrorKind;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus};

/// Returns only if the command cannot start, or has run as a child.
pub(in crate::tools::cli) fn run(job: &Job) -> Outcome {
    // It matters only if the wrapper and the guard are killed together.
    end_with_parent();
    if job.foreground
        && let Some(terminal) = Terminal::open()
    {
        terminal.give_to(getpgrp());
    }
    allow_huge_pages();
    signals::unblock();
    let (program, arguments) = job.command.split_first().expect("the command is required");
    let mut command = Command::new(program);
    command.args(arguments);
    // As the leader of a process group, setsid(1) would fork and exit at once. As a child it becomes the job. All other
    // commands stay the leader: scripts signal `-$$`, and timeout(1) would leave the group.
    let error = if job.command.iter().any(|word| Path::new(word).ends_with("setsid")) {
        match command.status() {
            Ok(status) => return end_like(status),
            Err(error) => error,
        }
    } else {
        command.exec()
    };
    let exit = if error.kind() == ErrorKind::NotFound { Exit::NotFound } else { Exit::CannotStart };
    exit.because(format_args!("cannot run {}: {}", program.display(), ConfigError::reason(&error)))
}

/// Passes the end of the child on to the guard, which stops all processes after a death by a signal.
fn end_like(status: ExitStatus) -> Outcome {
    let Some(signal) = status.signal().and_then(|number| Signal::try_from(number).ok()) else {
        return Outcome::silent(status.code().map_or(u8::MAX, |code| code as u8));
    };
    // Returns if this process ignores the signal.
    let _ = raise(signal);
    Outcome::silent(Outcome::code_of_signal(signal))
}
