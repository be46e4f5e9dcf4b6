//! Writes the queued records: one write and one sync for all that have arrived meanwhile.
//!
//! A [`Writer`] decides what comes next (`schedule.rs`) and does it ([`Writer::perform`]); its clock is passed in. A
//! thread of its own repeats the two ([`Writer::run`]), and lends the writer to others while it waits (`loan.rs`). A
//! simulator calls them itself, and lets virtual time pass between them.

mod loan;
mod schedule;

pub(super) use loan::Loan;
pub(crate) use schedule::{Next, Task};

use super::disk::{can_succeed_later, unless_full};
use super::frame::{BATCH_HEAD, RaftMeta, count_records};
use super::log::Log;
use super::queue::KEPT_BYTES;
use super::replicated::LogDriver;
use super::reserve::Keeper;
use super::shared::WalShared;
use super::storage::Storage;
use super::{FsyncPolicy, log_warning};
use crate::base::time::Clock;
use std::io;
use std::sync::Arc;

/// What the log's thread owns.
pub(crate) struct Writer {
    shared: Arc<WalShared>,
    log: Log,
    keeper: Keeper,
    clock: Arc<Clock>,
    /// Time of the last sync.
    synced_us: i64,
    /// A moving average of the durations of the syncs.
    typical_sync_us: i64,
    /// The buffer that the queue does not have.
    batch: Vec<u8>,
    /// Records in `batch` that are not written yet.
    unwritten: u32,
    /// An attempt to write `batch` may have changed files of the log.
    has_begun_batch: bool,
    /// In a cluster, the part of the Raft node that decides what is written.
    driver: Option<Box<dyn LogDriver>>,
}

impl Writer {
    pub(super) fn new(shared: Arc<WalShared>, log: Log, clock: Arc<Clock>, driver: Option<Box<dyn LogDriver>>) -> Self {
        let (synced_us, keeper) = (clock.now_us(), Keeper::new(Arc::clone(&shared), Arc::clone(&clock), &log));
        let batch = vec![0; BATCH_HEAD];
        let (typical_sync_us, unwritten, has_begun_batch) = (0, 0, false);
        Self { shared, log, keeper, clock, synced_us, typical_sync_us, batch, unwritten, has_begun_batch, driver }
    }

    #[cfg(test)]
    pub(super) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// Works until the log is closed or fails.
    pub(super) fn run(self, loan: &Loan) {
        let (shared, mut writer) = (Arc::clone(&self.shared), Box::new(self));
        loop {
            let mut queue = shared.queue();
            let task = loop {
                let wait = match writer.next_task(&mut queue) {
                    Next::Perform(task) => break task,
                    Next::Wait(wait) => wait,
                };

                queue.is_idle = true;
                match wait {
                    _ if writer.is_worth_lending() => match loan.offer(writer, &mut queue, wait) {
                        Some(returned) => writer = returned,
                        None => return,
                    },
                    None => shared.work.wait(&mut queue),
                    Some(time) => drop(shared.work.wait_for(&mut queue, time)),
                }
                queue.is_idle = false;
            };
            drop(queue);

            if !writer.perform(task) {
                return;
            }
        }
    }

    /// What to do next, for a caller that is no thread of its own.
    #[cfg(test)]
    pub(crate) fn next(&mut self) -> Next {
        let shared = Arc::clone(&self.shared);
        self.next_task(&mut shared.queue())
    }

    /// Does the next task. Returns false when the log is closed or has failed.
    pub(crate) fn perform(&mut self, task: Task) -> bool {
        self.keeper.prepare_reused_segment(&mut self.log);
        let done = match task {
            Task::Write { sync } => self.write(sync),
            Task::Step => self.step(),
            Task::Sync => self.sync(),
            Task::BeginBackgroundSync => self.begin_background_sync().or_else(|_| self.sync()),
            Task::FinishBackgroundSync => self.log.finish_background_sync().and_then(|()| self.report_durable()),
            Task::Watermark => self.log.write_watermark().or_else(unless_full),
            Task::Prepare => self.prepare(),
            Task::Check => self.check(),
            Task::End => self.end(),
        };
        self.shared.disk_time.end();
        if let Err(error) = &done {
            self.shared.fail(error);
        }
        let continues = done.is_ok() && task != Task::End;
        // A node of a cluster stops, and writes no new log.
        if !continues
            && self.driver.is_none()
            && let Err(error) = self.log.mark_if_moved()
        {
            log_warning(&format!("Cannot mark the moved journal as incomplete: {error}"));
        }
        continues
    }

    fn check(&mut self) -> io::Result<()> {
        self.log.forget_damaged_prepared_file();
        if let Some(driver) = &mut self.driver {
            self.keeper.check(&mut self.log, false);
            return driver.check_files(self.log.deleted_file());
        }
        let deleted_file = self.log.deleted_file().filter(|_| self.shared.is_used_at_restart());
        self.keeper.check(&mut self.log, deleted_file.is_none());
        self.shared.set_deleted_file(deleted_file);
        Ok(())
    }

    fn end(&mut self) -> io::Result<()> {
        self.sync()?;
        self.log.write_watermark()?;
        // This one is for the watermark.
        self.log.sync()?;
        self.log.end()
    }

    /// Discards the batch with all later records if it would leave no space for releases. Returns whether it did.
    fn discard_if_too_large(&mut self) -> io::Result<bool> {
        if self.has_begun_batch || !self.keeper.is_too_large(&mut self.log, self.batch.len())? {
            return Ok(false);
        }
        // Before the loss is reported, so that the engine recovers with all written records.
        self.sync()?;
        if !self.shared.discard_records(self.log.free_bytes()) {
            return Ok(false);
        }
        self.keeper.note_loss();
        log_warning(&format!(
            "The disk has no space for changes of {} bytes. They are discarded; no client has a reply for them",
            self.batch.len() - BATCH_HEAD
        ));
        self.end_batch()?;
        self.shared.report_progress();
        Ok(true)
    }

    /// Writes or discards the batch. If a full disk allows neither, the batch waits, and new writes are refused
    /// meanwhile. The log fails instead if records of the batch are committed, as they are while it is being started.
    fn write(&mut self, sync: bool) -> io::Result<()> {
        debug_assert_eq!(count_records(&self.batch[BATCH_HEAD..]), Some(self.unwritten), "the head fits the body");
        if self.discard_if_too_large()? {
            return Ok(());
        }
        let last = self.log.last();
        let written = self.log.reserve_or_grow(self.batch.len(), 0).and_then(|()| {
            self.has_begun_batch = true;
            self.log.write(&mut self.batch, self.unwritten, RaftMeta::default())
        });
        let can_wait = |error: &io::Error| self.shared.committed(u64::MAX) <= last && can_succeed_later(error);
        match written {
            Err(error) if can_wait(&error) && !self.shared.queue().is_closing => {
                self.keeper.wait_for_space(&self.log, &error);
                self.shared.set_waits_for_space(true);
                return Ok(());
            }
            written => written?,
        }
        assert_eq!(self.log.last(), last + u64::from(self.unwritten), "a batch is written once");

        if !sync || self.shared.policy() != FsyncPolicy::Always {
            self.shared.commit_early(self.log.last());
        }
        if sync {
            self.sync()?;
        }
        self.end_batch()
    }

    /// Empties the buffer, and reserves space for the next batch.
    fn end_batch(&mut self) -> io::Result<()> {
        (self.unwritten, self.has_begun_batch) = (0, false);
        self.shared.set_waits_for_space(false);
        self.batch.truncate(BATCH_HEAD);
        self.batch.shrink_to(KEPT_BYTES);
        self.prepare()?;
        self.keeper.reset_backlog();
        Ok(())
    }

    /// Does the work that the Raft node has for the disk.
    fn step(&mut self) -> io::Result<()> {
        let driver = self.driver.as_mut().expect("only a node of a cluster takes steps");
        driver.step(&mut Storage { log: &mut self.log, shared: &self.shared })?;
        if driver.wants_space() {
            self.keeper.wait_for_space_of_node(&self.log);
        }
        self.end_batch()
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.log.is_dirty() {
            let start_us = self.clock.now_us();
            self.log.sync()?;
            let took_us = self.clock.now_us() - start_us;
            self.shared.count_sync(took_us);
            self.typical_sync_us += (took_us - self.typical_sync_us) / 8;
        }
        self.synced_us = self.clock.now_us();
        if let Some(driver) = &mut self.driver {
            driver.synced(&mut Storage { log: &mut self.log, shared: &self.shared })?;
        }
        self.report_durable()
    }

    /// Syncs on another thread, because replies wait for the writes of this one.
    fn begin_background_sync(&mut self) -> io::Result<()> {
        let (shared, clock, start_us) = (Arc::clone(&self.shared), Arc::clone(&self.clock), self.clock.now_us());
        self.synced_us = start_us;
        self.log.begin_background_sync(move |file| file.sync().map(|()| shared.count_sync(clock.now_us() - start_us)))
    }

    /// Must be called after a sync.
    fn report_durable(&mut self) -> io::Result<()> {
        self.shared.set_durable(self.log.durable());
        if self.driver.is_none() {
            self.shared.report_progress();
        }

        // After the callback, so that another thread can send the replies meanwhile. If an I/O thread has done the sync
        // itself, its replies wait for this.
        self.log.fill().or_else(unless_full)
    }

    /// Reserves space for later records, if little is left. Refuses writes if it gets none. After an error the log must
    /// fail.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        let has_waiting_batch = self.driver.as_ref().is_some_and(|driver| driver.wants_space());
        let Some(error) = self.keeper.prepare(&mut self.log, has_waiting_batch) else { return Ok(()) };
        // Otherwise no task would report the result of a running background sync.
        self.sync()?;
        self.keeper.grow_segment(&mut self.log, error)
    }
}
