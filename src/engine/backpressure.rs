//! Slows down clients that write faster than the journal. Otherwise a bulk import would queue hundreds of megabytes,
//! and leases would end while their renewals wait after these entries.
//!
//! The *cleanup* counts as one such client: it deletes expired keys and the session locks of closed connections.

use super::Engine;
use crate::journal::Position;
use crate::session::{Client, Session, SessionFlags};
use std::collections::VecDeque;
use std::sync::Arc;

/// The bytes between two entries that the engine marks. Clients that write wait for the mark before the newest one.
const MARK_INTERVAL_BYTES: usize = 2 << 20;
/// A client waits only after it has added this many bytes to a backlog. They are enough to renew thousands of locks.
const BYTES_PER_WAIT: usize = 256 << 10;

/// The last two marks, and who waits for a mark.
#[derive(Default)]
pub(crate) struct Backpressure {
    /// `None` once it is known to be written.
    previous_mark: Option<Position>,
    newest_mark: Position,
    bytes_since_mark: usize,
    /// The sessions with [`SessionFlags::THROTTLED`], each with the entry that it waits for. Oldest first.
    sessions: VecDeque<(Position, Arc<Session>)>,
    /// Like [`Client::backlog_bytes`], for the cleanup.
    cleanup_bytes: usize,
    cleanup_waits_for: Option<Position>,
}

impl Backpressure {
    /// Must be called for each entry that is appended.
    pub(super) fn count_entry(&mut self, at: Position, bytes: usize) {
        self.bytes_since_mark += bytes;
        if self.bytes_since_mark >= MARK_INTERVAL_BYTES {
            (self.previous_mark, self.newest_mark, self.bytes_since_mark) = (Some(self.newest_mark), at, 0);
        }
    }

    /// Whether the cleanup must delete no keys for now.
    pub(super) fn throttles_cleanup(&self) -> bool {
        self.cleanup_waits_for.is_some()
    }
}

impl Engine {
    /// Must be called at the end of a turn of `client`.
    #[inline]
    pub(super) fn throttle_client(&mut self, client: &mut Client) {
        if self.local.appended_bytes > 0
            && let Some(entry) = self.add_to_backlog(&mut client.backlog_bytes, self.local.appended_bytes)
        {
            client.session.set_flags(SessionFlags::THROTTLED);
            self.local.backpressure.sessions.push_back((entry, Arc::clone(&client.session)));
        }
    }

    /// Must be called when the cleanup has caused entries of about `bytes`.
    pub(super) fn throttle_cleanup(&mut self, bytes: usize) {
        let mut own_bytes = self.local.backpressure.cleanup_bytes;
        if let Some(entry) = self.add_to_backlog(&mut own_bytes, bytes) {
            self.local.backpressure.cleanup_waits_for = Some(entry);
        }
        self.local.backpressure.cleanup_bytes = own_bytes;
    }

    /// Continues the clients and the cleanup whose entry the journal has written.
    pub(super) fn resume_throttled(&mut self) {
        while self.local.backpressure.sessions.front().is_some_and(|(entry, _)| self.is_written(*entry))
            && let Some((_, session)) = self.local.backpressure.sessions.pop_front()
        {
            session.clear_flags(SessionFlags::THROTTLED);
            self.wake(&session);
        }
        if self.local.backpressure.cleanup_waits_for.is_some_and(|entry| self.is_written(entry)) {
            self.local.backpressure.cleanup_waits_for = None;
            self.local.request_timer(self.replica.now);
        }
    }

    /// Updates `own_bytes` of a writer that has appended `bytes`. Returns the entry for which it must wait, if any.
    fn add_to_backlog(&mut self, own_bytes: &mut usize, bytes: usize) -> Option<Position> {
        let overdue = self.local.backpressure.previous_mark.filter(|mark| !self.is_written(*mark));
        self.local.backpressure.previous_mark = overdue;
        *own_bytes += bytes;
        if overdue.is_some() && *own_bytes < BYTES_PER_WAIT {
            return None;
        }
        *own_bytes = 0;
        overdue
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
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 0, "there is no backlog yet");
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

    #[test]
    fn release_of_session_locks_waits_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        (0..2000).for_each(|nth| stage.play(&format!("A: LOCK {nth:04000} a SESSION")));
        journal.commit_all();
        // Each command releases some locks.
        let commands = "B: PING\n".repeat(50);
        stage.play(&format!("A.close\n{commands}"));
        let left = stage.engine.replica.state.key_count();
        assert!((700..1700).contains(&left), "{left} locks are left");
        for _ in 0..3 {
            journal.commit_all();
            stage.engine.serve_disk_waits();
            stage.play(&commands);
        }
        assert_eq!(stage.engine.replica.state.key_count(), 0);
    }
}
