//! Follows what the journal has committed, without the lock of the engine, and sends the replies that wait for it.

use super::{BUSY_RETRY, SharedServer};
use crate::execution::engine::Engine;
use crate::execution::session::Session;
use crate::storage::journal::{Callback, Flush, ReadCommitted, Ticket};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// Access to the journal without the lock of the engine.
struct JournalHandle {
    /// Returns what is committed; `None` if every entry is committed at once.
    read_committed: Option<ReadCommitted>,
    /// Starts writing appended entries; `None` if the journal always does so itself.
    flush: Option<Flush>,
}

impl JournalHandle {
    fn of(engine: &Engine) -> Self {
        Self { read_committed: engine.read_committed(), flush: engine.journal_flush() }
    }
}

/// Decides which output can be sent.
pub(crate) struct CommitWatch {
    /// Whether replies wait for the journal.
    delays_replies: AtomicBool,
    journal: Mutex<JournalHandle>,
    /// The value of [`Engine::journals_changed`] when `journal` was made.
    journals_changed: AtomicU64,
    /// Sessions to flush when the journal has committed more.
    delayed_sessions: Mutex<Vec<Arc<Session>>>,
    /// The journal notifies it when the commit position has changed.
    on_progress: Arc<Notify>,
}

impl CommitWatch {
    pub(super) fn new(engine: &mut Engine) -> Self {
        let on_progress = Arc::new(Notify::new());
        let notify = Arc::clone(&on_progress);
        engine.set_on_progress(Arc::new(move || notify.notify_one()));
        Self {
            delays_replies: AtomicBool::new(engine.delays_replies()),
            journal: Mutex::new(JournalHandle::of(engine)),
            journals_changed: AtomicU64::new(engine.journals_changed()),
            delayed_sessions: Mutex::default(),
            on_progress,
        }
    }

    /// Ready when the commit position has changed since it was last ready. Only one task may wait for it.
    fn progress(&self) -> Notified<'_> {
        self.on_progress.notified()
    }

    /// Starts writing appended entries. With `on_hang`, this thread may write them: see [`Flush`].
    pub(super) fn flush_journal(&self, on_hang: Option<&Callback>) {
        // It may write to sockets, and other threads need the lock for each reply.
        let flush = self.journal.lock().flush.clone();
        if let Some(flush) = flush {
            flush(on_hang);
        }
    }

    /// Uses the new journal if the engine has replaced it.
    pub(super) fn follow_journal_change(&self, engine: &Engine) {
        let changed = engine.journals_changed();
        if self.journals_changed.load(Ordering::Relaxed) != changed {
            self.journals_changed.store(changed, Ordering::Relaxed);
            *self.journal.lock() = JournalHandle::of(engine);
            self.delays_replies.store(engine.delays_replies(), Ordering::Release);
            self.on_progress.notify_one();
        }
    }

    /// The greatest ticket whose output can be sent.
    #[inline]
    pub(crate) fn committed(&self) -> Ticket {
        if !self.delays_replies() {
            return Ticket::MAX;
        }
        self.journal.lock().read_committed.as_ref().map_or(Ticket::MAX, |read_committed| read_committed())
    }

    /// Schedules a flush of `session` when the journal has committed more than `committed`.
    pub(super) fn flush_after_commit(&self, session: &Arc<Session>, committed: Ticket) {
        self.delayed_sessions.lock().push(Arc::clone(session));
        // The notification about a commit since then may have come before the session was in the list.
        if self.committed() != committed {
            self.on_progress.notify_one();
        }
    }

    /// The sessions with delayed output. The caller must pass them to [`SharedServer::send_scheduled`].
    fn take_delayed_sessions(&self) -> Vec<Arc<Session>> {
        std::mem::take(&mut *self.delayed_sessions.lock())
    }

    /// Whether replies wait for the journal.
    fn delays_replies(&self) -> bool {
        self.delays_replies.load(Ordering::Acquire)
    }
}

/// Sends delayed replies and messages when the journal has committed the entries that they depend on. Before that, it
/// calls `follow` with the engine, unless that is busy. It runs as one task on the first I/O thread, and never ends.
pub(crate) async fn send_committed_replies(shared: Arc<SharedServer>, follow: impl Fn(&mut Engine)) {
    /// If the engine has taken longer than this to follow the journal, other tasks run first.
    const SLICE_US: i64 = 1000;
    /// Sending to this many sessions takes about a millisecond. Then other tasks run.
    const SESSIONS_PER_SLICE: usize = 400;
    let mut engine_followed = true;
    loop {
        let progress = shared.commits.progress();
        if engine_followed {
            progress.await;
        } else {
            // After the last entry no further notification comes, so the engine is tried again after a pause.
            let _ = tokio::time::timeout(BUSY_RETRY, progress).await;
        }
        let start_us = shared.clock.now_us();
        engine_followed = shared.follow_journal(!engine_followed, &follow);
        if shared.clock.now_us() - start_us > SLICE_US {
            // On a slow follower the next notification is always there already.
            tokio::task::yield_now().await;
        }
        let delayed = shared.commits.take_delayed_sessions();
        for sessions in delayed.chunks(SESSIONS_PER_SLICE) {
            shared.send_scheduled(sessions);
            if sessions.len() == SESSIONS_PER_SLICE {
                tokio::task::yield_now().await;
            }
        }
        if shared.cluster.is_some() && !delayed.is_empty() {
            shared.event_loop(0).flush_after_next_requests(shared.clock.now_us());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;
    use crate::config::Config;
    use crate::execution::session::ClientInfo;
    use crate::storage::journal::Memory;
    use crate::testing::transcript::Stage;
    use std::pin::pin;
    use std::task::{Context, Waker};

    #[test]
    fn commit_before_a_delayed_session_is_listed_causes_a_notification() {
        let mut engine = Stage::with_journal(Config::default(), Box::new(Memory::new())).engine;
        let commits = CommitWatch::new(&mut engine);
        let session = Session::new(1, 0, Millis(0), ClientInfo::default());
        let is_notified = || {
            let notified = pin!(commits.progress());
            notified.poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        commits.flush_after_commit(&session, commits.committed());
        assert!(!is_notified());
        commits.flush_after_commit(&session, Ticket::default());
        assert!(is_notified());
        assert_eq!(commits.take_delayed_sessions().len(), 2);
    }
}
