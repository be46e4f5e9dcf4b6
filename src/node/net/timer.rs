//! The timer for the next expiry or time-out. Not the timer of tokio, which rounds up to whole milliseconds.

use crate::base::platform::clock::Alarm;
use crate::base::time::{Clock, Millis};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// All threads can arm it. One task waits for it.
pub(crate) struct Timer {
    alarm: Arc<Alarm>,
    /// When it fires; `None` if it is not armed.
    armed: Mutex<Option<Millis>>,
}

impl Timer {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { alarm: Arc::new(Alarm::new()?), armed: Mutex::new(None) })
    }

    /// Makes the timer fire at `at` or earlier.
    pub(crate) fn arm(&self, at: Millis, clock: &Clock) {
        let mut armed = self.armed.lock();
        if armed.is_some_and(|armed| armed <= at) {
            return;
        }
        *armed = Some(at);
        let wait_us = (at.0.saturating_mul(1000) - clock.now_us()).clamp(1, i64::from(i32::MAX) * 1_000_000);
        if let Err(error) = self.alarm.set(Duration::from_micros(wait_us.unsigned_abs())) {
            tracing::error!("Cannot set the expiry timer: {error}");
        }
    }

    /// Registers the timer with the current tokio runtime. Called once.
    #[expect(
        deprecated,
        reason = "its replacement is unsafe, and requires only that Alarm owns its descriptor, which it does"
    )]
    pub(crate) fn watch(&self) -> io::Result<AsyncFd<Arc<Alarm>>> {
        AsyncFd::new(Arc::clone(&self.alarm))
    }

    /// Called after the timer has fired. Returns the time for which it was armed.
    pub(crate) fn clear(&self) -> Option<Millis> {
        // Locked during both steps. Otherwise a timer armed between them would never fire, but still count as armed.
        let mut armed = self.armed.lock();
        self.alarm.clear();
        armed.take()
    }
}
