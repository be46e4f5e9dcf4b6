//! [`Timer`]: how the parts of the engine ask for the next run of its timer.

use crate::base::time::Millis;
use crate::storage::journal::Position;

/// What the engine remembers between two runs of its timer.
#[derive(Default)]
pub(crate) struct Timer {
    /// The earliest requested time since the timer was last set.
    next_wakeup: Option<Millis>,
    /// The last attempt to delete all expired keys has run out of time.
    pub(in crate::execution::engine) is_expiry_unfinished: bool,
    /// See [`Engine::watch_for_stalls`](crate::execution::engine::Engine::watch_for_stalls).
    pub(super) is_punctual: bool,
    /// The newest entry at the last tick, and the time since when it is the newest.
    pub(in crate::execution::engine) newest_entry: (Position, Millis),
}

impl Timer {
    /// Requests a call of [`Engine::run_timers`](crate::execution::engine::Engine::run_timers) at `at` or earlier.
    pub(crate) fn request(&mut self, at: Millis) {
        self.next_wakeup = Some(self.next_wakeup.map_or(at, |next_wakeup| next_wakeup.min(at)));
    }

    /// [`Timer::request`], if there is a time.
    pub(in crate::execution::engine) fn request_any(&mut self, at: Option<Millis>) {
        at.into_iter().for_each(|at| self.request(at));
    }

    pub(in crate::execution::engine) fn take_request(&mut self) -> Option<Millis> {
        self.next_wakeup.take()
    }
}
