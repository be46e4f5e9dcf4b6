//! The timer for the next expiry or time-out. It is a timerfd, because tokio's timer rounds up to whole milliseconds.

use crate::time::{Clock, Millis};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use parking_lot::Mutex;
use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::Arc;
use tokio::io::unix::AsyncFd;

/// All threads can arm it. One task waits for it.
pub(crate) struct Timer {
    fd: Arc<TimerFd>,
    /// When it fires; `None` if it is not armed.
    armed: Mutex<Option<Millis>>,
}

/// Keeps the file descriptor open while it is registered with tokio.
pub(crate) struct Watched(Arc<TimerFd>);

impl AsRawFd for Watched {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl Timer {
    pub(crate) fn new() -> io::Result<Self> {
        let fd = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        Ok(Self { fd: Arc::new(fd), armed: Mutex::new(None) })
    }

    /// Makes the timer fire at `at` or earlier.
    pub(crate) fn arm(&self, at: Millis, clock: &Clock) {
        let mut armed = self.armed.lock();
        if armed.is_some_and(|armed| armed <= at) {
            return;
        }
        *armed = Some(at);
        // At least one microsecond, because zero disarms a timerfd.
        let wait_us = (at.0.saturating_mul(1000) - clock.now_us()).clamp(1, i64::from(i32::MAX) * 1_000_000);
        let wait = TimeSpec::new(wait_us / 1_000_000, (wait_us % 1_000_000) * 1000);
        if let Err(error) = self.fd.set(Expiration::OneShot(wait), TimerSetTimeFlags::empty()) {
            tracing::error!("Cannot set the expiry timer: {error}");
        }
    }

    /// Registers the timer with the current tokio runtime. Called once.
    #[expect(
        deprecated,
        reason = "its replacement is unsafe, and requires only that Watched owns its descriptor, which it does"
    )]
    pub(crate) fn watch(&self) -> io::Result<AsyncFd<Watched>> {
        AsyncFd::new(Watched(Arc::clone(&self.fd)))
    }

    /// Called after the timer has fired. Returns the time for which it was armed.
    pub(crate) fn clear(&self) -> Option<Millis> {
        // Locked during both steps. Otherwise a timer armed between them would never fire, but still count as armed.
        let mut armed = self.armed.lock();
        // Clears the readiness of the descriptor. Fails if the timer was armed again meanwhile.
        let _ = self.fd.wait();
        armed.take()
    }
}
