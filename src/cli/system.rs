//! All calls of the subcommands that only Linux offers. Another system needs its own version of this file.

use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::time::ClockId;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// A point in time: the time since the machine booted. All its processes agree on it.
pub(super) type Uptime = Duration;

/// Includes the time in which the machine was suspended, because a lease on another machine runs meanwhile.
pub(super) fn now() -> Uptime {
    Duration::from_micros(crate::time::read_us(ClockId::CLOCK_BOOTTIME).unsigned_abs())
}

/// Sleeps until [`now`] has reached `end`.
pub(super) async fn sleep_until(end: Uptime) {
    /// The timers of tokio stop while the machine is suspended, so one long sleep could end much too late.
    const SLICE: Duration = Duration::from_millis(100);
    while let Some(left) = end.checked_sub(now()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(SLICE)).await;
    }
}

pub(super) fn host_name() -> Option<String> {
    Some(std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?.trim().to_owned())
}

/// The program of this process, even if an upgrade has replaced its file. It has another name, so that
/// `pkill -f 'holdfast lock'` spares the guard, which must end the command then.
pub(super) fn this_program() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("holdfast-guard");
    command
}

/// Whether this process ignores the signal, for example because nohup(1) has started it.
pub(super) fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}

/// Makes this process the parent of its descendants whose parent ends. Otherwise they stay in their process group until
/// process 1 has waited for them, which some containers never do.
pub(super) fn adopt_orphans() {
    // Without it, the guard only waits longer.
    let _ = prctl::set_child_subreaper(true);
}

/// Makes the system kill this process when its parent ends.
pub(super) fn end_with_parent() {
    // It matters only if the wrapper and the guard are killed together.
    let _ = prctl::set_pdeathsig(Signal::SIGKILL);
}
