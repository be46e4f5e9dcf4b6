//! The clocks of the machine, the identity of its boot, and a timer.

use nix::sys::timerfd::{self, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::time::ClockId;
use std::fs::read_to_string;
use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::time::Duration;

/// A monotonic clock that all processes share. It stops while the machine is suspended.
pub(crate) const WITHOUT_SUSPENSION: ClockId = ClockId::CLOCK_MONOTONIC;
/// A monotonic clock that all processes share. It continues while the machine is suspended.
pub(crate) const WITH_SUSPENSION: ClockId = ClockId::CLOCK_BOOTTIME;

/// Identifies the boot of this machine and the time namespace of this process, because a namespace can have its own
/// monotonic clock. `None` if it is unknown.
pub(crate) fn boot_id() -> Option<u128> {
    let id = read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;
    // Not the number of the namespace: the kernel gives it to a later one again.
    let offsets = read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    Some(id ^ monotonic_offset(&offsets))
}

/// A number for the offset of the monotonic clock in `/proc/self/timens_offsets`: seconds and nanoseconds.
fn monotonic_offset(offsets: &str) -> u128 {
    let parts = offsets.split_whitespace().skip(1).take(2).filter_map(|part| part.parse::<i64>().ok());
    parts.fold(0, |offset, part| offset << 64 | u128::from(part.cast_unsigned()))
}

/// A file descriptor that becomes readable after a time, measured by [`WITHOUT_SUSPENSION`].
pub(crate) struct Alarm(TimerFd);

impl Alarm {
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        Ok(Self(TimerFd::new(timerfd::ClockId::CLOCK_MONOTONIC, flags)?))
    }

    /// Replaces the earlier time. `wait` must not be zero.
    pub(crate) fn set(&self, wait: Duration) -> io::Result<()> {
        Ok(self.0.set(Expiration::OneShot(wait.into()), TimerSetTimeFlags::empty())?)
    }

    /// Ends the readiness of the descriptor. Never waits.
    pub(crate) fn clear(&self) {
        // Fails if the time was set again meanwhile.
        let _ = self.0.wait();
    }
}

impl AsRawFd for Alarm {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_namespace_has_its_own_offset() {
        let offset = |seconds: i64| monotonic_offset(&format!("monotonic {seconds:11} 0\nboottime 0 0\n"));
        assert_eq!((offset(0), offset(1), offset(-1)), (0, 1 << 64, (1 << 64) * u128::from(u64::MAX)));
    }
}
