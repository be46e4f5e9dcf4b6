//! Slows down clients that write faster than the journal commits. Otherwise a bulk import would queue hundreds of
//! megabytes, and leases would end while their renewals wait after these entries.

use super::Engine;
use crate::journal::Position;

/// The bytes between two entries that the engine marks. Clients that write wait for the mark before the newest one.
const MARK_INTERVAL_BYTES: usize = 2 << 20;

/// The last two marks.
#[derive(Default)]
pub(crate) struct Backpressure {
    /// `None` once it is known to be committed.
    previous_mark: Option<Position>,
    newest_mark: Position,
    bytes_since_mark: usize,
}

impl Backpressure {
    /// Must be called for each entry that is appended.
    pub(super) fn count_entry(&mut self, at: Position, bytes: usize) {
        self.bytes_since_mark += bytes;
        if self.bytes_since_mark >= MARK_INTERVAL_BYTES {
            *self = Self { previous_mark: Some(self.newest_mark), newest_mark: at, bytes_since_mark: 0 };
        }
    }
}

impl Engine {
    /// The entry that must be committed before a client that has just written runs its next request.
    pub(super) fn overdue_entry(&mut self) -> Option<Position> {
        // The entry may belong to a journal that was replaced.
        let mark = self.local.backpressure.previous_mark?.min(self.journal.last());
        self.local.backpressure.previous_mark = Some(mark).filter(|mark| *mark > self.committed());
        self.local.backpressure.previous_mark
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
        let write = format!("A: EVAL \"redis.call('set', 'k', ('x'):rep({MARK_INTERVAL_BYTES}))\" 0");
        stage.play(&write);
        let first = stage.engine.journal.last();
        assert_eq!(stage.engine.overdue_entry(), None);
        stage.play(&write);
        assert_eq!(stage.engine.overdue_entry(), Some(first));
        journal.commit(1);
        assert_eq!(stage.engine.overdue_entry(), None);
    }
}
