//! Slows down clients that write faster than the journal. Otherwise a bulk import would queue hundreds of megabytes,
//! and leases would end while their renewals wait after these entries. The expiry of keys counts as one such client.

use super::Engine;
use crate::journal::Position;
use crate::session::{Client, Session, SessionFlags};
use std::collections::VecDeque;
use std::sync::Arc;

/// The bytes between two entries that the engine marks. Clients that write wait for the mark before the newest one.
const MARK_INTERVAL_BYTES: usize = 2 << 20;
/// A client waits at most once for this many bytes of its own entries. They are enough to renew thousands of locks.
const BYTES_PER_WAIT: usize = 256 << 10;

/// The last two marks, and who waits for a mark.
#[derive(Default)]
pub(crate) struct Backpressure {
    previous_mark: Position,
    newest_mark: Position,
    bytes_since_mark: usize,
    /// The sessions with [`SessionFlags::THROTTLED`], each with the entry that it waits for. Oldest first.
    sessions: VecDeque<(Position, Arc<Session>)>,
    /// Like [`Client::appended_bytes`], for the expiry of keys.
    expiry_bytes: usize,
    /// The entry that the expiry of keys waits for.
    expiry_waits_for: Option<Position>,
}

impl Backpressure {
    /// Must be called for each entry that is appended.
    pub(super) fn count_entry(&mut self, at: Position, bytes: usize) {
        self.bytes_since_mark += bytes;
        if self.bytes_since_mark >= MARK_INTERVAL_BYTES {
            (self.previous_mark, self.newest_mark, self.bytes_since_mark) = (self.newest_mark, at, 0);
        }
    }

    /// Whether the timer must delete no expired keys for now.
    pub(super) fn throttles_expiry(&self) -> bool {
        self.expiry_waits_for.is_some()
    }
}

impl Engine {
    /// Must be called at the end of a turn of `client`.
    #[inline]
    pub(super) fn throttle_client(&mut self, client: &mut Client) {
        client.appended_bytes += self.local.appended_bytes;
        if client.appended_bytes >= BYTES_PER_WAIT {
            client.appended_bytes = 0;
            if let Some(entry) = self.overdue_entry() {
                client.session.set_flags(SessionFlags::THROTTLED);
                self.local.backpressure.sessions.push_back((entry, Arc::clone(&client.session)));
            }
        }
    }

    /// Must be called when the deletion of an expired key has appended `bytes`.
    pub(super) fn throttle_expiry(&mut self, bytes: usize) {
        self.local.backpressure.expiry_bytes += bytes;
        if self.local.backpressure.expiry_bytes >= BYTES_PER_WAIT {
            self.local.backpressure.expiry_bytes = 0;
            self.local.backpressure.expiry_waits_for = self.overdue_entry();
        }
    }

    /// Continues the clients and the expiry whose entry the journal has written.
    pub(super) fn resume_throttled(&mut self) {
        while self.local.backpressure.sessions.front().is_some_and(|(entry, _)| self.is_written(*entry))
            && let Some((_, session)) = self.local.backpressure.sessions.pop_front()
        {
            session.clear_flags(SessionFlags::THROTTLED);
            self.wake(&session);
        }
        if self.local.backpressure.expiry_waits_for.is_some_and(|entry| self.is_written(entry)) {
            self.local.backpressure.expiry_waits_for = None;
            self.local.request_timer(self.replica.now);
        }
    }

    /// An entry that the journal has not written, although megabytes follow it.
    fn overdue_entry(&self) -> Option<Position> {
        Some(self.local.backpressure.previous_mark).filter(|mark| !self.is_written(*mark))
    }

    fn is_written(&self, entry: Position) -> bool {
        // The entry may belong to a journal that was replaced.
        entry.min(self.journal.last()) <= self.journal.written()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::transcript::Stage;

    impl Stage {
        /// Appends an entry of `bytes` for `client`. Returns how many clients are throttled then.
        fn write_bytes(&mut self, client: &str, bytes: usize) -> usize {
            self.play(&format!("{client}: EVAL \"redis.call('set', 'k', ('x'):rep({bytes}))\" 0"));
            assert!(self.engine.take_appended());
            self.count_throttled()
        }

        fn count_throttled(&self) -> usize {
            self.engine.open_sessions().iter().filter(|session| session.has(SessionFlags::THROTTLED)).count()
        }
    }

    #[test]
    fn only_clients_that_write_much_wait_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        assert_eq!(stage.write_bytes("A", MARK_INTERVAL_BYTES), 0);
        assert_eq!(stage.write_bytes("A", MARK_INTERVAL_BYTES), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 2);
        stage.engine.serve_disk_waits();
        assert_eq!(stage.count_throttled(), 2);
        journal.commit(1);
        stage.engine.serve_disk_waits();
        assert_eq!(stage.count_throttled(), 0);
    }

    #[test]
    fn expiry_waits_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        stage.play("A: EVAL \"for n = 1, 100 do redis.call('set', ('x'):rep(1e5) .. n, 1, 'px', 10) end\" 0");
        journal.commit_all();
        stage.advance(100);
        let left = stage.engine.replica.state.key_count();
        assert!((50..80).contains(&left), "{left} keys are left");
        for _ in 0..3 {
            journal.commit_all();
            stage.engine.serve_disk_waits();
            stage.run_due_timers();
        }
        assert_eq!(stage.engine.replica.state.key_count(), 0);
    }
}
