//! Lends the writer to a thread that has appended a small batch, so that it can write and sync the batch itself.
//!
//! Otherwise that thread wakes the log's thread, which wakes it again after the sync. On a fast disk, these two
//! switches take a large part of the time of a request. The borrower runs the same [`Writer::perform`], but only for a
//! batch that needs no other work than a write and a sync.
//!
//! A disk can hang at any time, and the borrower has clients to serve. So the log's thread, which has nothing else to
//! do meanwhile, watches each loan. It reports a hanging one to a function of the borrower, which has another thread
//! serve these clients. The writer is not lent again until the syncs are fast.

use super::{Next, Writer};
use crate::storage::journal::wal::queue::Queue;
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::{Callback, FsyncPolicy};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// A larger batch is left to the log's thread, so that the engine can run further requests while the disk works.
const RECORDS_MAX: u32 = 64;
const BYTES_MAX: usize = 64 << 10;
/// With slower syncs the two switches hardly count, and reads would wait for the disk.
const SYNC_US_MAX: i64 = 500;
/// The time between two looks at a loan. A loan of this age hangs, so it is reported within twice this time.
const WATCH_US: i64 = 10_000;
const WATCH: Duration = Duration::from_micros(WATCH_US as u64);

/// Where the writer is while the log's thread waits for work. It changes only while the queue is locked too, so that
/// the thread misses no change before it waits.
#[derive(Default)]
pub(in crate::storage::journal::wal) struct Loan(Mutex<State>);

#[derive(Default)]
enum State {
    /// The log's thread has the writer, or the log has ended.
    #[default]
    None,
    Offered(Box<Writer>),
    Taken {
        since_us: i64,
        /// `None` after its call.
        on_hang: Option<Callback>,
    },
}

impl Writer {
    /// Whether the log's thread should offer the writer while it waits. It does so only shortly after a sync, because
    /// an idle server must not wake up to watch for loans.
    pub(super) fn is_worth_lending(&self) -> bool {
        self.driver.is_none() && self.has_fast_disk() && self.clock.now_us() - self.synced_us < WATCH_US
    }

    fn has_fast_disk(&self) -> bool {
        self.shared.policy() == FsyncPolicy::Always && self.typical_sync_us < SYNC_US_MAX
    }

    /// Whether a batch of `bytes` needs no more than one write and one fast sync.
    fn only_writes_and_syncs(&self, bytes: usize) -> bool {
        self.has_fast_disk() && self.unwritten == 0 && !self.keeper.has_work(&self.log, bytes)
    }
}

impl Loan {
    /// Waits for work for at most `time`, and offers `writer` meanwhile. Returns it when no borrower has it, or `None`
    /// if the log has failed during a loan.
    pub(super) fn offer(
        &self,
        writer: Box<Writer>,
        queue: &mut MutexGuard<'_, Queue>,
        time: Option<Duration>,
    ) -> Option<Box<Writer>> {
        let (shared, clock) = (Arc::clone(&writer.shared), Arc::clone(&writer.clock));
        *self.0.lock() = State::Offered(writer);
        shared.work.wait_for(queue, time.map_or(WATCH, |time| time.min(WATCH)));

        while self.is_taken() {
            match self.take_hang_report(clock.now_us()) {
                // The loan may end during the call, so it is looked at again before the next wait.
                Some(on_hang) => MutexGuard::unlocked(queue, || on_hang()),
                None => _ = shared.work.wait_for(queue, WATCH),
            }
        }
        self.take_offer(|_| true)
    }

    /// Writes and syncs the queued records on the calling thread. Returns false, and does nothing, unless the writer is
    /// on offer and they are a small batch. The log's thread calls `on_hang` if the disk hangs meanwhile.
    pub(in crate::storage::journal::wal) fn write(&self, shared: &WalShared, on_hang: &Callback) -> bool {
        let mut queue = shared.queue();
        let bytes = queue.batch.len();
        let is_small = (1..=RECORDS_MAX).contains(&queue.records) && bytes <= BYTES_MAX && !queue.needs_thread();
        let Some(mut writer) = self.take_offer(|writer| is_small && writer.only_writes_and_syncs(bytes)) else {
            return false;
        };
        *self.0.lock() = State::Taken { since_us: writer.clock.now_us(), on_hang: Some(Arc::clone(on_hang)) };
        queue.flush_wanted = true;
        let Next::Perform(task) = writer.next_task(&mut queue) else { unreachable!("the records are due") };
        drop(queue);

        let continues = writer.perform(task);

        // Others may have woken the log's thread for work that it could not begin without the writer.
        let queue = shared.queue();
        if !continues || queue.needs_thread() || shared.space.refuses_writes() {
            shared.work.notify_one();
        }
        *self.0.lock() = if continues { State::Offered(writer) } else { State::None };
        true
    }

    pub(in crate::storage::journal::wal) fn is_taken(&self) -> bool {
        matches!(*self.0.lock(), State::Taken { .. })
    }

    /// The function that must be told of a loan that has begun to hang.
    fn take_hang_report(&self, now_us: i64) -> Option<Callback> {
        let State::Taken { since_us, on_hang } = &mut *self.0.lock() else { return None };
        on_hang.take_if(|_| now_us - *since_us >= WATCH_US)
    }

    /// Takes the writer if it is on offer and `suits`.
    fn take_offer(&self, suits: impl FnOnce(&Writer) -> bool) -> Option<Box<Writer>> {
        let mut state = self.0.lock();
        match std::mem::take(&mut *state) {
            State::Offered(writer) if suits(&writer) => Some(writer),
            other => {
                *state = other;
                None
            }
        }
    }
}
