//! [`Budget`]: limits the time that turns may waste for one lock or one process, whatever the reason is.

use crate::base::time::Millis;

/// A token bucket. It regains one millisecond in each `ratio`.
pub(super) struct Budget {
    size_ms: i64,
    ratio: i64,
    full_at: Millis,
    last_loss: Millis,
}

impl Budget {
    pub(super) fn new(size_ms: i64, ratio: i64) -> Self {
        Self { size_ms, ratio, full_at: Millis::default(), last_loss: Millis::default() }
    }

    /// Spends the last `lost_ms`, except for the part that it has spent already: one pause of a process counts once,
    /// however many turns it misses meanwhile. The budget may become negative, because nobody knows beforehand what a
    /// turn will cost.
    pub(super) fn spend(&mut self, lost_ms: i64, now: Millis) {
        let new_ms = now.since(std::mem::replace(&mut self.last_loss, now)).clamp(0, lost_ms.max(0));
        self.full_at = Millis(self.full_at.max(now).0 + new_ms * self.ratio);
    }

    /// Whether another turn may begin.
    pub(super) fn allows(&self, now: Millis) -> bool {
        self.full_at.since(now) <= self.size_ms * self.ratio
    }

    pub(super) fn is_full(&self, now: Millis) -> bool {
        self.full_at <= now
    }
}
