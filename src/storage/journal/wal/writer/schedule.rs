//! Decides what the writer does next, and how long it may wait. Never uses the disk.

use super::Writer;
use crate::storage::journal::FsyncPolicy;
use crate::storage::journal::wal::frame::BATCH_HEAD;
use crate::storage::journal::wal::queue::Queue;
use crate::storage::journal::wal::replicated::LogDriver;
use std::time::Duration;

/// Idle time before a watermark is written.
const WATERMARK_AFTER_US: i64 = 5_000;
/// Time between two syncs with `appendfsync everysec`.
const SECOND_US: i64 = 1_000_000;
/// With `appendfsync everysec`, the writer begins a sync early when more bytes than this are unsynced. Replies wait for
/// the last sync of each segment, so that one must be short.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;
/// Time between two checks whether a background sync has ended.
const POLL_US: i64 = 5_000;

/// What the writer does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Perform(Task),
    /// Nothing, until there is new work or this time has passed.
    Wait(Option<Duration>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    Write {
        sync: bool,
    },
    /// The work that the Raft node has for the disk.
    Step,
    Sync,
    BeginBackgroundSync,
    FinishBackgroundSync,
    Watermark,
    Prepare,
    /// Each second: looks for deleted files, measures the disk, and ends the refusal after a loss.
    Check,
    End,
}

impl Writer {
    /// Takes the queued records if the task writes them.
    pub(super) fn next_task(&mut self, queue: &mut Queue) -> Next {
        let next = self.choose_task(queue);
        if self.driver.is_some() && matches!(next, Next::Perform(_)) {
            self.shared.disk_time.begin(self.clock.now_us());
        }
        next
    }

    fn choose_task(&mut self, queue: &mut Queue) -> Next {
        if std::mem::take(&mut queue.check_wanted) {
            return Next::Perform(Task::Check);
        }
        if let Some(driver) = &self.driver {
            return self.next_driver_task(&**driver, queue);
        }
        if self.unwritten > 0 {
            let left_us = self.keeper.retry_in_us();
            return if left_us > 0 && !queue.is_closing {
                wait_us(left_us)
            } else {
                Next::Perform(Task::Write { sync: true })
            };
        }
        let policy = self.shared.policy();
        let is_sync_due =
            || self.left_us(self.synced_us, SECOND_US) <= 0 || self.log.unsynced_bytes() > UNSYNCED_BYTES_MAX;
        match self.log.has_background_sync_ended() {
            Some(true) => return Next::Perform(Task::FinishBackgroundSync),
            None if policy == FsyncPolicy::EverySecond && self.log.is_dirty() && is_sync_due() => {
                return Next::Perform(Task::BeginBackgroundSync);
            }
            _ => {}
        }
        let has_records = queue.is_due() || queue.is_awaited();
        let sync_wanted = std::mem::take(&mut queue.sync_wanted);
        if has_records {
            // If the counts differed, a sync would release the replies of records that are not written.
            assert_eq!(self.log.last() + u64::from(queue.records), queue.last, "engine and log count records alike");
            assert_eq!(self.batch.len(), BATCH_HEAD, "the last batch is written or discarded");
            queue.flush_wanted = false;
            std::mem::swap(&mut queue.batch, &mut self.batch);
            self.unwritten = std::mem::take(&mut queue.records);
            return Next::Perform(Task::Write { sync: policy == FsyncPolicy::Always || sync_wanted });
        }
        if queue.is_closing {
            return Next::Perform(Task::End);
        }
        if sync_wanted || policy == FsyncPolicy::Always && self.log.wants_sync() {
            return Next::Perform(Task::Sync);
        }
        if self.log.has_background_sync_ended().is_some() {
            return wait_us(POLL_US);
        }
        self.next_idle_task(policy, queue.records > 0)
    }

    /// In a cluster, the writer does all work that has arrived, then syncs, and so on.
    fn next_driver_task(&self, driver: &dyn LogDriver, queue: &Queue) -> Next {
        if self.log.wants_sync() {
            return Next::Perform(Task::Sync);
        }
        if driver.has_input() {
            return Next::Perform(Task::Step);
        }
        if queue.has_batcher_ended {
            return Next::Perform(Task::End);
        }
        let wait_us_max = driver.next_step_us() - self.clock.now_us();
        if wait_us_max <= 0 || driver.wants_space() && self.keeper.retry_in_us() <= 0 {
            return Next::Perform(Task::Step);
        }
        match self.next_idle_task(FsyncPolicy::Always, queue.records > 0) {
            Next::Wait(Some(time)) if time.as_micros() < wait_us_max as u128 => Next::Wait(Some(time)),
            Next::Wait(_) => wait_us(wait_us_max),
            next => next,
        }
    }

    /// What to do next when no record is to be written now.
    fn next_idle_task(&self, policy: FsyncPolicy, has_records: bool) -> Next {
        let (refuses, is_always) = (self.shared.space.refuses_writes(), policy == FsyncPolicy::Always);
        let syncs_later = policy == FsyncPolicy::EverySecond && self.log.is_dirty();
        let needs_watermark = is_always && !refuses && !has_records && self.log.wants_watermark();
        let tasks = [
            refuses.then(|| (Task::Prepare, self.keeper.retry_in_us())),
            needs_watermark.then(|| (Task::Watermark, self.left_us(self.synced_us, WATERMARK_AFTER_US))),
            syncs_later.then(|| (Task::BeginBackgroundSync, self.left_us(self.synced_us, SECOND_US))),
        ];
        match tasks.into_iter().flatten().min_by_key(|(_, left_us)| *left_us) {
            None => Next::Wait(None),
            Some((_, left_us)) if left_us > 0 => wait_us(left_us),
            Some((task, _)) => Next::Perform(task),
        }
    }

    /// How much is left of `period_us` after `start_us`.
    fn left_us(&self, start_us: i64, period_us: i64) -> i64 {
        start_us.saturating_add(period_us).saturating_sub(self.clock.now_us())
    }
}

fn wait_us(us: i64) -> Next {
    Next::Wait(Some(Duration::from_micros(us.unsigned_abs())))
}
