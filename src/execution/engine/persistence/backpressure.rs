//! Slows down clients that write faster than the journal. Otherwise a bulk import would queue hundreds of megabytes,
//! and leases would end while their renewals wait after these entries.
//!
//! The *cleanup* deletes expired keys and the session locks of closed connections. The engine slows it down, too. But
//! it may write as much as all clients together, because it must delete what they create.

use super::Storage;
use crate::execution::session::{Client, Session, SessionFlags};
use crate::storage::journal::Position;
use std::collections::VecDeque;
use std::sync::Arc;

/// The engine remembers the position of an entry, a *milestone*, at intervals of this size. A throttled writer waits
/// until the journal has written the second newest of these entries.
const MILESTONE_INTERVAL_BYTES: usize = 2 << 20;
/// A writer waits only after it has added this many bytes to a backlog. That is enough for thousands of renewals.
const BYTES_PER_WAIT: usize = 256 << 10;
/// With a backlog of more milestones, [`BYTES_PER_WAIT`] shrinks in proportion, because hundreds of clients may write.
const SHORT_BACKLOG_MILESTONES: usize = 4;

/// The size of the journal's backlog, and the writers that wait for it. A *writer* is a client or the cleanup.
#[derive(Default)]
pub(super) struct Backpressure {
    backlog: Backlog,
    /// The bytes that were appended since the last batch of a client.
    batch_bytes: usize,
    /// The sessions with [`SessionFlags::THROTTLED`], each with the entry that it waits for. Oldest first.
    sessions: VecDeque<(Position, Arc<Session>)>,
    cleanup: Cleanup,
}

/// The entries that the journal has not written yet.
#[derive(Default)]
struct Backlog {
    /// The milestones that are not known to be written, oldest first.
    milestones: VecDeque<Position>,
    bytes_since_milestone: usize,
}

#[derive(Default)]
struct Cleanup {
    /// The cleanup's part of [`Backpressure::batch_bytes`].
    batch_bytes: usize,
    /// Like [`Client::backlog_bytes`].
    backlog_bytes: usize,
    /// The bytes that clients have appended, minus those that the cleanup has appended since. The cleanup can use at
    /// most twice the size of the backlog.
    credit_bytes: usize,
    waits_for: Option<Position>,
}

impl Backlog {
    /// Updates `own_bytes` of a writer that has appended `bytes`. Returns the entry for which it must wait, if any.
    fn charge(&self, own_bytes: &mut usize, bytes: usize) -> Option<Position> {
        let overdue = self.milestones.iter().rfind(|milestone| Some(*milestone) != self.milestones.back()).copied();
        let allowed_bytes =
            BYTES_PER_WAIT * SHORT_BACKLOG_MILESTONES / self.milestones.len().max(SHORT_BACKLOG_MILESTONES);
        *own_bytes += bytes;
        if overdue.is_some() && *own_bytes < allowed_bytes {
            return None;
        }
        *own_bytes = 0;
        overdue
    }
}

impl Backpressure {
    /// Counts an entry that was appended.
    pub(super) fn count_entry(&mut self, at: Position, bytes: usize) {
        self.batch_bytes += bytes;
        let Backlog { milestones, bytes_since_milestone } = &mut self.backlog;
        *bytes_since_milestone += bytes;
        // A long entry gets several milestones, so that the number of milestones measures the backlog.
        while *bytes_since_milestone >= MILESTONE_INTERVAL_BYTES {
            *bytes_since_milestone -= MILESTONE_INTERVAL_BYTES;
            milestones.push_back(at);
        }
    }

    /// Whether the cleanup must delete no keys for now.
    pub(super) fn throttles_cleanup(&self) -> bool {
        self.cleanup.waits_for.is_some()
    }
}

impl Storage<'_> {
    /// Charges `client`, whose batch ends, with the entries since the last batch.
    #[inline]
    pub(in crate::execution::engine) fn throttle_client(&mut self, client: &mut Client) {
        let Backpressure { batch_bytes, cleanup, .. } = &mut self.own.backpressure;
        let bytes = std::mem::take(batch_bytes).saturating_sub(std::mem::take(&mut cleanup.batch_bytes));
        if bytes == 0 {
            return;
        }
        self.forget_written_milestones();
        let Backpressure { backlog, sessions, cleanup, .. } = &mut self.own.backpressure;
        if let Some(entry) = backlog.charge(&mut client.backlog_bytes, bytes) {
            client.session.set_flags(SessionFlags::THROTTLED);
            sessions.push_back((entry, Arc::clone(&client.session)));
        }
        cleanup.credit_bytes += bytes;
    }

    /// Charges the cleanup with the effects that it has recorded.
    pub(in crate::execution::engine) fn throttle_cleanup(&mut self, bytes: usize) {
        self.forget_written_milestones();
        let Backpressure { backlog, cleanup, .. } = &mut self.own.backpressure;
        cleanup.batch_bytes += bytes;
        let credit_bytes = cleanup.credit_bytes.min(2 * backlog.milestones.len() * MILESTONE_INTERVAL_BYTES);
        cleanup.credit_bytes = credit_bytes.saturating_sub(bytes);
        if let Some(entry) = backlog.charge(&mut cleanup.backlog_bytes, bytes.saturating_sub(credit_bytes)) {
            cleanup.waits_for = Some(entry);
        }
    }

    /// Resumes each writer that waits for an entry which the journal has written. Returns the sessions to wake.
    pub(in crate::execution::engine) fn resume_throttled(&mut self) -> Vec<Arc<Session>> {
        let mut resumed = Vec::new();
        while self.own.backpressure.sessions.front().is_some_and(|(entry, _)| self.is_written(*entry))
            && let Some((_, session)) = self.own.backpressure.sessions.pop_front()
        {
            session.clear_flags(SessionFlags::THROTTLED);
            resumed.push(session);
        }
        if self.own.backpressure.cleanup.waits_for.is_some_and(|entry| self.is_written(entry)) {
            self.own.backpressure.cleanup.waits_for = None;
            self.timer.request(self.dataset.now);
        }
        resumed
    }

    fn forget_written_milestones(&mut self) {
        while self.own.backpressure.backlog.milestones.front().is_some_and(|milestone| self.is_written(*milestone)) {
            self.own.backpressure.backlog.milestones.pop_front();
        }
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
    use crate::testing::transcript::Stage;

    impl Stage {
        /// Appends an entry of `bytes` for `client`. Returns how many clients are throttled then.
        fn write_bytes(&mut self, client: &str, bytes: usize) -> usize {
            self.play(&format!("{client}: EVAL \"redis.call('set', 'k', ('x'):rep({bytes}))\" 0"));
            self.count_throttled()
        }

        fn count_throttled(&self) -> usize {
            self.engine.open_sessions().iter().filter(|session| session.has(SessionFlags::THROTTLED)).count()
        }
    }

    #[test]
    fn only_clients_that_write_much_wait_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        assert_eq!(stage.write_bytes("A", MILESTONE_INTERVAL_BYTES), 0);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 0, "there is no backlog yet");
        assert_eq!(stage.write_bytes("A", MILESTONE_INTERVAL_BYTES), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 2), 2);
        stage.engine.serve_disk_waits();
        assert_eq!(stage.count_throttled(), 2);
        journal.commit(1);
        stage.engine.serve_disk_waits();
        assert_eq!(stage.count_throttled(), 0);
    }

    #[test]
    fn clients_wait_sooner_while_the_backlog_is_long() {
        let (mut stage, _journal) = Stage::with_flaky_journal(Config::default());
        assert_eq!(stage.write_bytes("A", MILESTONE_INTERVAL_BYTES), 0);
        assert_eq!(stage.write_bytes("A", 4 * SHORT_BACKLOG_MILESTONES * MILESTONE_INTERVAL_BYTES), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 8), 1);
        assert_eq!(stage.write_bytes("B", BYTES_PER_WAIT / 8), 2);
    }

    #[test]
    fn expiry_deletes_as_much_as_clients_create() {
        let (mut stage, _journal) = Stage::with_flaky_journal(Config::default());
        for nth in 0..100 {
            stage.play(&format!("C{nth}: EVAL \"redis.call('set', ('x'):rep(1e5) .. {nth}, 1, 'px', 10)\" 0"));
        }
        stage.advance(100);
        assert!(stage.engine.dataset.state.key_count() < 25);
    }

    #[test]
    fn expiry_waits_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        stage.play("A: EVAL \"for n = 1, 100 do redis.call('set', ('x'):rep(1e5) .. n, 1, 'px', 10) end\" 0");
        journal.commit_all();
        stage.advance(100);
        let left = stage.engine.dataset.state.key_count();
        assert!((50..80).contains(&left), "{left} keys are left");
        for _ in 0..3 {
            journal.commit_all();
            stage.engine.serve_disk_waits();
            stage.run_due_timers();
        }
        assert_eq!(stage.engine.dataset.state.key_count(), 0);
    }

    #[test]
    fn release_of_session_locks_waits_for_the_journal() {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        (0..2000).for_each(|nth| stage.play(&format!("A: LOCK {nth:04000} a SESSION")));
        journal.commit_all();
        // Each run of the timer releases some locks.
        let runs = "advance 1\n".repeat(50);
        stage.play(&format!("A.close\n{runs}"));
        let left = stage.engine.dataset.state.key_count();
        assert!((700..1700).contains(&left), "{left} locks are left");
        for _ in 0..3 {
            journal.commit_all();
            stage.engine.serve_disk_waits();
            stage.play(&runs);
        }
        assert_eq!(stage.engine.dataset.state.key_count(), 0);
    }
}
