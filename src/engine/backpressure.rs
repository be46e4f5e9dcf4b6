//! Slows down clients that write faster than the journal commits. Otherwise a bulk import would queue hundreds of
//! megabytes, and leases would end while their renewals wait after these entries.

use super::Engine;
use crate::journal::Position;

/// Clients that write wait while more than one or two times this many bytes are not committed.
const STEP_BYTES: usize = 2 << 20;

/// Two recent entries, with about [`STEP_BYTES`] between them.
#[derive(Default)]
pub(crate) struct Backpressure {
    /// `None` once it is known to be committed.
    older: Option<Position>,
    newer: Position,
    bytes_since_newer: usize,
}

impl Backpressure {
    /// Must be called for each entry that is appended.
    pub(super) fn count_entry(&mut self, at: Position, bytes: usize) {
        self.bytes_since_newer += bytes;
        if self.bytes_since_newer >= STEP_BYTES {
            *self = Self { older: Some(self.newer), newer: at, bytes_since_newer: 0 };
        }
    }
}

impl Engine {
    /// The entry that must be committed before a client that has just written runs its next request.
    pub(super) fn overdue_entry(&mut self) -> Option<Position> {
        // The entry may belong to a journal that was replaced.
        let older = self.local.backpressure.older?.min(self.journal.last());
        self.local.backpressure.older = Some(older).filter(|older| *older > self.committed());
        self.local.backpressure.older
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::transcript::Stage;

    #[test]
    fn entry_is_overdue_once_megabytes_follow_it() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        let write = format!("A: EVAL \"redis.call('set', 'k', ('x'):rep({STEP_BYTES}))\" 0");
        stage.play(&write);
        let first = stage.engine.journal.last();
        assert_eq!(stage.engine.overdue_entry(), None);
        stage.play(&write);
        assert_eq!(stage.engine.overdue_entry(), Some(first));
        journal.commit(1);
        assert_eq!(stage.engine.overdue_entry(), None);
    }
}
