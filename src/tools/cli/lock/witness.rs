//! The witness: an idle member of the process group of the command, which exists only if there is a terminal.
//!
//! While the command has the terminal, only its group gets the signal of Ctrl-C. The command may handle the signal and
//! exit with any code. So only another member can tell that the script around the wrapper must stop, too.

use super::terminal::Terminal;
use crate::base::platform::process::end_with_parent;
use crate::tools::cli::outcome::Outcome;
use crate::tools::cli::signals::{self, INTERRUPTS};
use crate::tools::cli::system::this_program;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::os::unix::process::CommandExt;
use std::process::Stdio;

/// Ends the witness. Its number is higher than those of the interrupts, so the witness receives a pending one first.
pub(super) const DISMISSAL: Signal = Signal::SIGVTALRM;

/// The caller must block the signals, so that none is lost while the witness starts.
pub(super) fn start(group: Pid) -> Option<Pid> {
    Terminal::open()?;
    let mut witness = this_program();
    witness.args(["lock-witness", "--"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Some(Pid::from_raw(witness.process_group(group.as_raw()).spawn().ok()?.id().cast_signed()))
}

pub(super) fn dismiss(witness: Pid) {
    // Fails if it has ended.
    let _ = kill(witness, DISMISSAL).and_then(|()| kill(witness, Signal::SIGCONT));
}

/// Exits with the number of the first signal that a terminal can have sent, or with 0.
pub(in crate::tools::cli) fn run() -> Outcome {
    end_with_parent();
    let mut awaited = signals::unless_ignored(&INTERRUPTS) | DISMISSAL;
    awaited.remove(Signal::SIGTERM);
    Outcome::silent(awaited.wait().ok().filter(|signal| *signal != DISMISSAL).map_or(0, |signal| signal as u8))
}
