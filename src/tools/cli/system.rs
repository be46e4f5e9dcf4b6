//! The clock of the subcommands, and the program that they start.

use crate::base::platform::{clock, process};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// A point in time: the time since the machine booted. All its processes agree on it.
pub(super) type Uptime = Duration;

/// Includes the time in which the machine was suspended, because a lease on another machine runs meanwhile.
pub(super) fn now() -> Uptime {
    Duration::from_micros(crate::base::time::read_us(clock::WITH_SUSPENSION).unsigned_abs())
}

/// Sleeps until [`now`] has reached `end`.
pub(super) async fn sleep_until(end: Uptime) {
    /// The timers of tokio stop while the machine is suspended, so one long sleep could end much too late.
    const SLICE: Duration = Duration::from_millis(100);
    while let Some(left) = end.checked_sub(now()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(SLICE)).await;
    }
}

/// The program of this process. It has another name, so that `pkill -f 'holdfast lock'` spares the guard, which must
/// end the command then.
pub(super) fn this_program() -> Command {
    let mut command = Command::new(process::program_path());
    command.arg0("holdfast-guard");
    command
}
