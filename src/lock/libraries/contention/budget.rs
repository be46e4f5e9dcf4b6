//! [`Budget`]: limits the time that turns may waste on one lock, whatever the reason is.

use crate::base::limits::TURN_WASTE_RATIO;
use crate::base::time::Millis;

/// A token bucket. It regains one millisecond in each [`TURN_WASTE_RATIO`].
pub(super) struct Budget {
    size_ms: i64,
    full_at: Millis,
}

impl Budget {
    pub(super) fn new(size_ms: i64) -> Self {
        Self { size_ms, full_at: Millis::default() }
    }

    /// The budget may become negative, because nobody knows beforehand what a turn will cost.
    pub(super) fn spend(&mut self, lost_ms: i64, now: Millis) {
        self.full_at = Millis(self.full_at.max(now).0 + lost_ms * TURN_WASTE_RATIO);
    }

    /// Whether another turn may begin.
    pub(super) fn allows(&self, now: Millis) -> bool {
        self.full_at.since(now) <= self.size_ms * TURN_WASTE_RATIO
    }

    pub(super) fn is_full(&self, now: Millis) -> bool {
        self.full_at <= now
    }
}
