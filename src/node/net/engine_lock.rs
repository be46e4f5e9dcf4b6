//! The lock of the engine. The thread that unlocks it also sends the messages of its batch, sets the timer, and has the
//! journal write the new entries.

use super::SharedServer;
use super::link::{Flushed, Link};
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::session::{Session, SessionFlags};
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::time::Duration;

/// The thread that ran a command sends its messages itself if they have at most this many receivers. Otherwise the
/// thread of each receiver sends them, a few in each round.
const MAX_DIRECT_RECEIVERS: usize = 8;

/// The pause between two attempts to lock the engine while a slow script holds it.
pub(crate) const BUSY_RETRY: Duration = Duration::from_millis(5);

/// What the thread that unlocks the engine must do afterwards.
struct PendingWork {
    /// Sessions that have new output or were woken.
    ready: Vec<Arc<Session>>,
    /// Whether the journal must start writing appended entries.
    appended: bool,
    /// Whether the journal must send a ReadIndex request.
    has_read_request: bool,
}

impl SharedServer {
    /// Locks the engine. `None` if a slow script holds the lock; shorter commands are waited for.
    pub(crate) fn lock(&self) -> Option<MutexGuard<'_, Engine>> {
        if let Some(engine) = self.engine.try_lock() {
            return Some(engine);
        }
        loop {
            if self.busy_handler.is_busy() {
                return None;
            }
            if let Some(engine) = self.engine.try_lock_for(Duration::from_millis(2)) {
                return Some(engine);
            }
        }
    }

    /// Unlocks the engine after a batch of `own`, and sends the messages of that batch to other clients. With `fairly`
    /// a waiting thread gets the lock next.
    pub(crate) fn unlock(&self, mut engine: MutexGuard<'_, Engine>, own: &Session, fairly: bool) {
        let work = self.take_pending_work(&mut engine);
        if fairly {
            MutexGuard::unlock_fair(engine);
        } else {
            drop(engine);
        }
        if work.appended {
            self.event_loop(own.thread).note_append(self.clock.now_us());
        } else if work.has_read_request {
            self.event_loop(own.thread).note_read_request(self.clock.now_us());
        }
        if !work.ready.is_empty() {
            self.flush_ready(work.ready);
        }
    }

    /// Calls `run` with the engine. Returns false, without the call, if a slow script holds the lock.
    pub(crate) fn with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.lock().is_some_and(|engine| self.run_and_flush(engine, run))
    }

    /// Like [`Self::with_engine`], but also returns false if a command holds the lock for longer than most commands do.
    pub(crate) fn try_with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.engine.try_lock_for(Duration::from_millis(10)).is_some_and(|engine| self.run_and_flush(engine, run))
    }

    fn run_and_flush(&self, mut engine: MutexGuard<'_, Engine>, run: impl FnOnce(&mut Engine)) -> bool {
        run(&mut engine);
        self.unlock_and_flush(engine);
        true
    }

    /// Lets the engine react to a new commit position, to a loss or to a failure of the journal. Returns false if the
    /// engine was locked; with `wait`, only if a slow script holds the lock. Calls `follow` once the engine has
    /// all committed entries.
    pub(super) fn follow_journal(&self, wait: bool, follow: impl FnOnce(&mut Engine)) -> bool {
        let engine = if wait { self.lock() } else { self.engine.try_lock() };
        let Some(mut engine) = engine else { return false };
        if let Some(reason) = engine.journal_failure() {
            tracing::error!("The journal cannot be written: {reason}. Exiting...");
            engine.shut_down(1);
        } else {
            engine.recover_if_lost();
            follow(&mut engine);
            engine.serve_disk_waits();
            engine.follow_commit();
            self.unlock_and_flush(engine);
        }
        true
    }

    /// Locks the engine for a crash report. `None` if it stays locked for longer than any command should take.
    pub(crate) fn lock_for_report(&self) -> Option<MutexGuard<'_, Engine>> {
        self.engine.try_lock_for(Duration::from_millis(500))
    }

    /// Takes what must be done after unlocking the engine, and sets the timer.
    fn take_pending_work(&self, engine: &mut Engine) -> PendingWork {
        self.commits.follow_journal_change(engine);
        if let Some(soonest) = engine.take_next_wakeup() {
            self.timer.arm(soonest, &self.clock);
        }
        let has_read_request = engine.take_read_request();
        PendingWork { ready: engine.take_ready(), appended: engine.take_appended(), has_read_request }
    }

    /// Unlocks the engine when no connection was served, and starts writing appended entries at once.
    fn unlock_and_flush(&self, mut engine: MutexGuard<'_, Engine>) {
        let work = self.take_pending_work(&mut engine);
        drop(engine);
        if work.appended || work.has_read_request {
            self.commits.flush_journal(None);
        }
        self.flush_ready(work.ready);
    }

    /// Flushes sessions that got messages or were woken, or lets their threads do it.
    fn flush_ready(&self, mut ready: Vec<Arc<Session>>) {
        if ready.len() <= MAX_DIRECT_RECEIVERS {
            // As in Redis, a message leaves before the reply of the command that published it.
            return self.send_scheduled(&ready);
        }
        for (thread, event_loop) in self.event_loops.iter().enumerate() {
            if ready.iter().any(|session| session.thread == thread) {
                event_loop.queue_messages(ready.extract_if(.., |session| session.thread == thread));
            }
        }
    }

    /// [Sends](Self::send) the output of sessions that were taken out of a list of sessions to flush.
    pub(super) fn send_scheduled(&self, sessions: &[Arc<Session>]) {
        let mut now = None;
        for session in sessions {
            // Cleared first, so that a message which arrives during the flush schedules another one.
            session.outbox.lock().flush_scheduled = false;
            if let Some(link) = self.link(session.id) {
                self.send(&link, *now.get_or_insert_with(|| self.clock.now()));
            }
        }
    }

    /// Sends as much output as the socket accepts. Wakes the connection if it must send the rest, close, or continue
    /// after a wait.
    pub(crate) fn send(&self, link: &Link, now: Millis) {
        let flushed = link.flush(self, now);
        let needs_connection = SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::WOKEN;
        if flushed != Flushed::Done || link.session.has(needs_connection) {
            link.session.clear_flags(SessionFlags::WOKEN);
            link.wake();
        }
    }
}
