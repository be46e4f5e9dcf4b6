//! [`Moment`]: a time from which a lease can be counted.

use std::time::{Duration, Instant, SystemTime};

/// A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment(Instant, SystemTime);

impl Moment {
    pub(crate) fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed().max(self.1.elapsed().unwrap_or_default())
    }

    /// Never more than the true time.
    pub(crate) fn steady_elapsed(self) -> Duration {
        self.0.elapsed()
    }

    pub(crate) fn since(self, earlier: Self) -> Duration {
        self.0.saturating_duration_since(earlier.0)
    }

    /// The part of [`Moment::elapsed`] that timers have not counted.
    pub(crate) fn suspended(self) -> Duration {
        self.elapsed().saturating_sub(self.0.elapsed())
    }
}
