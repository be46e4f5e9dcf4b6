//! Prepares the process of the command, and then becomes the command. Code between fork and exec could do the same, but
//! safe Rust cannot run there.

use super::terminal::Terminal;
use crate::cli::arguments::Job;
use crate::cli::outcome::{Exit, Outcome};
use crate::cli::signals;
use crate::config::ConfigError;
use crate::platform::process::{allow_huge_pages, end_with_parent};
use nix::unistd::getpgrp;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Returns only if the command cannot start.
pub(in crate::cli) fn run(job: &Job) -> Outcome {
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
    let error = Command::new(program).args(arguments).exec();
    let exit = if error.kind() == ErrorKind::NotFound { Exit::NotFound } else { Exit::CannotStart };
    exit.because(format_args!("cannot run {}: {}", program.display(), ConfigError::reason(&error)))
}
