//! Writes the queued records: one write and one sync for all that have arrived meanwhile.
//!
//! A [`Writer`] decides what comes next and does it ([`Writer::perform`]); its clock is passed in. A thread of its own
//! repeats the two ([`Writer::run`]). A simulator calls them itself, and lets virtual time pass between them.

use super::disk::{is_full, is_gone, lacks_space, refuses_new_files, unless_full};
use super::frame::{BATCH_HEAD, Place};
use super::log::Log;
use super::queue::Queue;
use super::replicated::{Appended, LogDriver};
use super::reserve::LockedReserve;
use super::shared::Shared;
use super::storage::Storage;
use super::{FsyncPolicy, error_text, log_warning};
use crate::time::Clock;
use bytes::Bytes;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Idle time before a mark is written.
const MARK_AFTER_US: i64 = 5_000;
/// Time between two attempts to get space on a full disk.
const RETRY_US: i64 = 50_000;
/// Time after a loss in which the log refuses large entries.
const AFTER_LOSS_US: i64 = 60_000_000;
/// Time between two syncs with `appendfsync everysec`.
const SECOND_US: i64 = 1_000_000;
/// With `appendfsync everysec`, the writer begins a sync early when more bytes than this are unsynced. Replies wait for
/// the last sync of each segment, so that one must be short.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;
/// Time between two checks whether a background sync or a compaction has ended.
const POLL_US: i64 = 5_000;
/// Larger buffers are freed after use.
const KEPT_BYTES: usize = 4 << 20;

/// What the log's thread owns.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    log: Log,
    clock: Arc<Clock>,
    /// Time of the last sync.
    synced_us: i64,
    /// When the disk last had no space; [`i64::MIN`] if it has space.
    last_full_us: i64,
    /// When the writer last discarded a batch.
    last_loss_us: i64,
    /// Whether the data had reached their limit at the last measurement of the disk.
    is_at_limit: bool,
    /// The estimated size of the data when the writer last adapted the reserve to it; at first `u64::MAX`.
    last_estimate_bytes: u64,
    /// The buffer that the queue does not have.
    batch: Vec<u8>,
    /// Records in `batch` that are not written yet.
    unwritten: u32,
    /// An attempt to write `batch` may have changed files of the log.
    has_begun_batch: bool,
    /// In a cluster, the Raft node that decides what is written.
    driver: Option<Box<dyn LogDriver>>,
}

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
    /// The Raft node takes all input.
    Step,
    Sync,
    BeginBackgroundSync,
    FinishBackgroundSync,
    Mark,
    Prepare,
    /// Each second: looks for deleted files, measures the disk, and ends the refusal after a loss.
    Check,
    End,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, log: Log, clock: Arc<Clock>, driver: Option<Box<dyn LogDriver>>) -> Self {
        let (synced_us, last_full_us, last_loss_us) = (clock.now_us(), i64::MIN, i64::MIN);
        shared.data_size.set_newest_segment(log.newest_segment(), log.prepared_bytes());
        let mut writer = Self {
            shared,
            log,
            clock,
            synced_us,
            last_full_us,
            last_loss_us,
            is_at_limit: false,
            last_estimate_bytes: u64::MAX,
            batch: vec![0; BATCH_HEAD],
            unwritten: 0,
            has_begun_batch: false,
            driver,
        };
        writer.measure_disk();
        writer
    }

    #[cfg(test)]
    pub(super) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// Works until the log is closed or fails.
    pub(super) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        loop {
            let mut queue = shared.queue();
            let task = loop {
                let wait = match self.next_task(&mut queue) {
                    Next::Perform(task) => break task,
                    Next::Wait(wait) => wait,
                };
                queue.is_idle = true;
                match wait {
                    None => shared.work.wait(&mut queue),
                    Some(time) => drop(shared.work.wait_for(&mut queue, time)),
                }
                queue.is_idle = false;
            };
            drop(queue);
            if !self.perform(task) {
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

    fn next_task(&mut self, queue: &mut Queue) -> Next {
        if std::mem::take(&mut queue.check_wanted) {
            return Next::Perform(Task::Check);
        }
        if let Some(driver) = &self.driver {
            return self.next_driver_task(&**driver, queue);
        }
        if self.unwritten > 0 {
            let left_us = self.left_us(self.last_full_us, RETRY_US);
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
        let sync_wanted = std::mem::take(&mut queue.sync_wanted);
        if queue.is_due() || queue.records > 0 && (sync_wanted || queue.is_closing) {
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

    /// What the Raft node does next. It takes all input that has arrived, then syncs, and so on.
    fn next_driver_task(&self, driver: &dyn LogDriver, queue: &Queue) -> Next {
        if self.log.wants_sync() {
            return Next::Perform(Task::Sync);
        }
        let has_records = queue.is_due() || queue.records > 0 && (queue.sync_wanted || queue.is_closing);
        // Before the messages and the ticks, because on a slow disk there are always new ones.
        if queue.is_closing && !has_records && queue.snapshot.is_none() {
            return Next::Perform(Task::End);
        }
        let has_input = has_records || queue.snapshot.is_some() || driver.has_input();
        let wants_space = driver.wants_space() && self.left_us(self.last_full_us, RETRY_US) <= 0;
        let tick_us = driver.next_tick_us() - self.clock.now_us();
        if has_input || wants_space || tick_us <= 0 {
            return Next::Perform(Task::Step);
        }
        match self.next_idle_task(FsyncPolicy::Always, queue.records > 0) {
            Next::Wait(Some(time)) if time.as_micros() < tick_us as u128 => Next::Wait(Some(time)),
            Next::Wait(_) => wait_us(tick_us),
            next => next,
        }
    }

    /// What to do next when no record is to be written now.
    fn next_idle_task(&self, policy: FsyncPolicy, has_records: bool) -> Next {
        let (refuses, is_always) = (self.shared.refuses_writes(), policy == FsyncPolicy::Always);
        let syncs_later = policy == FsyncPolicy::EverySecond && self.log.is_dirty();
        let tasks = [
            (Task::Prepare, refuses, self.last_full_us, RETRY_US),
            (Task::Mark, is_always && !refuses && !has_records && self.log.wants_mark(), self.synced_us, MARK_AFTER_US),
            (Task::BeginBackgroundSync, syncs_later, self.synced_us, SECOND_US),
        ];
        let wanted = tasks.into_iter().filter(|(_, is_wanted, ..)| *is_wanted);
        let next = wanted.map(|(task, _, start_us, period_us)| (task, self.left_us(start_us, period_us)));
        match next.min_by_key(|(_, left_us)| *left_us) {
            None => Next::Wait(None),
            Some((_, left_us)) if left_us > 0 => wait_us(left_us),
            Some((task, _)) => Next::Perform(task),
        }
    }

    /// How much is left of `period_us` after `start_us`.
    fn left_us(&self, start_us: i64, period_us: i64) -> i64 {
        start_us.saturating_add(period_us).saturating_sub(self.clock.now_us())
    }

    /// Does the next task. Returns false when the log is closed or has failed.
    pub(crate) fn perform(&mut self, task: Task) -> bool {
        self.log.prepare_reused_segment(&self.shared.reserve.reused_segment);
        let done = match task {
            Task::Write { sync } => self.write(sync),
            Task::Step => self.step(),
            Task::Sync => self.sync(),
            Task::BeginBackgroundSync => self.begin_background_sync().or_else(|_| self.sync()),
            Task::FinishBackgroundSync => self.log.finish_background_sync().and_then(|()| self.report_durable()),
            Task::Mark => self.log.mark().or_else(unless_full),
            Task::Prepare => self.prepare(),
            Task::Check => self.check(),
            Task::End => self.end(),
        };
        if let Err(error) = &done {
            self.shared.fail(error);
        }
        let continues = done.is_ok() && task != Task::End;
        // A node of a cluster stops, and writes no new log.
        if !continues
            && self.driver.is_none()
            && let Err(error) = self.log.mark_if_moved()
        {
            log_warning(&format!("Cannot mark the moved log as incomplete: {error}"));
        }
        continues
    }

    fn check(&mut self) -> io::Result<()> {
        self.log.forget_damaged_prepared_file();
        if self.driver.is_some() {
            self.measure_disk();
        }
        if let Some(driver) = &mut self.driver {
            return driver.check_files(self.log.deleted_file());
        }
        if self.left_us(self.last_loss_us, AFTER_LOSS_US) <= 0 {
            self.shared.admit_large_entries();
        }
        let deleted_file = self.log.deleted_file().filter(|_| self.shared.counts());
        if deleted_file.is_none() {
            self.grow_reserves();
        }
        self.measure_disk();
        self.shared.set_deleted_file(deleted_file);
        Ok(())
    }

    /// Adapts the reserves to the data. Returns false while the thread of a snapshot changes them.
    fn grow_reserves(&mut self) -> bool {
        let disk = self.log.shared_disk();
        let Some(reserve) = self.shared.reserve.try_lock(&*disk) else { return false };
        reserve.restore_or_grow();
        self.log.prepare_second_segment_early(&reserve);
        true
    }

    /// Updates the limit for the size of the data, and logs when the data reach it.
    fn measure_disk(&mut self) {
        // Before its first snapshot, a new log does not know the size of the data.
        if !self.shared.counts() {
            return;
        }
        let (disk, size) = (self.log.disk(), &self.shared.data_size);
        // Otherwise the thread of a snapshot could create the reserve during the measurement.
        let Some(_reserve) = self.shared.reserve.try_lock(disk) else { return };
        size.measure_limit(disk);
        let was_at_limit = std::mem::replace(&mut self.is_at_limit, size.has_reached_limit());
        match (was_at_limit, self.is_at_limit) {
            (false, true) => log_warning(&format!(
                "The data take {} MB, and the disk has space to compact at most {} MB. This server refuses new data, \
                 unless it is a follower. Add space, or delete keys",
                size.snapshot_bytes() >> 20,
                size.limit_bytes() >> 20
            )),
            (true, false) => log_warning("The disk has space to compact more data again"),
            _ => {}
        }
    }

    fn end(&mut self) -> io::Result<()> {
        self.sync()?;
        self.log.mark()?;
        // This one is for the mark.
        self.log.sync()?;
        self.log.end()
    }

    /// Reserves space for the batch and for `spare_bytes` after it.
    fn reserve(&mut self, spare_bytes: u64) -> io::Result<()> {
        let bytes = self.batch.len();
        self.log.reserve(bytes, spare_bytes).or_else(|error| self.log.grow_segment(bytes, error))
    }

    /// Discards the batch with all later records if it would leave no space for releases. Returns whether it did.
    fn discard_if_too_large(&mut self) -> io::Result<bool> {
        if self.has_begun_batch || self.log.free_bytes() < self.shared.release_bytes_min() {
            return Ok(false);
        }
        let may_use_reserve = self.shared.is_admitted_for_reserve(self.log.last() + 1);
        let spare_bytes = if may_use_reserve { 0 } else { self.shared.segment_bytes() / 8 };
        match self.reserve(spare_bytes) {
            // After a loss the engine loads the log. If files were deleted, it writes its data to a new log instead.
            Err(error) if (lacks_space(&error) || refuses_new_files(&error)) && self.log.can_be_loaded() => {}
            Err(error) if !can_succeed_later(&error) => return Err(error),
            _ => return Ok(false),
        }
        // Before the loss is reported, so that the engine recovers with all written records.
        self.sync()?;
        if !self.shared.discard_records(self.log.free_bytes()) {
            return Ok(false);
        }
        self.last_loss_us = self.clock.now_us();
        log_warning(&format!(
            "The disk has no space for changes of {} bytes. They are discarded; no client has a reply for them",
            self.batch.len() - BATCH_HEAD
        ));
        self.end_batch()?;
        self.report_progress();
        Ok(true)
    }

    /// Writes or discards the batch. If a full disk allows neither, the batch waits, and new writes are refused
    /// meanwhile. The log fails instead if records of the batch are committed, as they are while it is being started.
    fn write(&mut self, sync: bool) -> io::Result<()> {
        if self.discard_if_too_large()? {
            return Ok(());
        }
        let last = self.log.last();
        let written = self.reserve(0).and_then(|()| {
            self.has_begun_batch = true;
            self.log.write(&mut self.batch, self.unwritten, Place::default())
        });
        let can_wait = |error: &io::Error| self.shared.committed(u64::MAX) <= last && can_succeed_later(error);
        match written {
            Err(error) if can_wait(&error) && !self.shared.queue().is_closing => {
                // At its quota, btrfs refuses even writes into reserved space.
                if let Some(reserve) = self.try_lock_reserve() {
                    reserve.shrink_under_quota(&error);
                }
                self.last_full_us = self.clock.now_us();
                self.shared.refuse_writes(error_text(&error), 0);
                self.shared.set_waits_for_space(true);
                return Ok(());
            }
            written => written?,
        }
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
        self.shared.reset_backlog();
        Ok(())
    }

    /// Passes all input to the Raft node.
    fn step(&mut self) -> io::Result<()> {
        let appended = self.take_appended();
        let driver = self.driver.as_mut().expect("only a node of a cluster takes steps");
        driver.step(&mut Storage { log: &mut self.log, shared: &self.shared }, appended)?;
        if driver.wants_space() {
            self.last_full_us = self.clock.now_us();
            self.shared.refuse_writes(super::NO_SPACE.to_owned(), 0);
            // Without the reserve, the next attempt would begin no segment.
            self.try_lock_reserve().inspect(LockedReserve::restore);
        }
        self.report_progress();
        self.end_batch()
    }

    fn take_appended(&mut self) -> Appended {
        let mut queue = self.shared.queue();
        (queue.flush_wanted, queue.sync_wanted) = (false, false);
        let mut batches = std::mem::take(&mut queue.full_batches);
        if queue.records > 0 {
            queue.records = 0;
            std::mem::swap(&mut queue.batch, &mut self.batch);
            batches.push(if self.batch.len() > KEPT_BYTES {
                // Spare capacity would count for `maxmemory`.
                self.batch.shrink_to_fit();
                Bytes::from(std::mem::replace(&mut self.batch, vec![0; BATCH_HEAD])).slice(BATCH_HEAD..)
            } else {
                Bytes::copy_from_slice(&self.batch[BATCH_HEAD..])
            });
        }
        Appended { batches, term: self.shared.term(), last: queue.last, snapshot: queue.snapshot.take() }
    }

    /// Wakes all that wait for what the last task has changed.
    fn report_progress(&self) {
        if self.driver.as_ref().is_none_or(|driver| driver.take_progress()) {
            self.shared.report_progress();
        } else {
            self.shared.wake_waiting_threads();
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.log.is_dirty() {
            let start_us = self.clock.now_us();
            self.log.sync()?;
            self.shared.count_sync(self.clock.now_us() - start_us);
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
        self.report_progress();
        // After the callback, so that no reply waits for it.
        self.log.fill().or_else(unless_full)
    }

    /// Reserves space for later records, if little is left. Refuses writes if it gets none. After an error the log must
    /// fail.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        self.shared.data_size.set_newest_segment(self.log.newest_segment(), self.log.prepared_bytes());
        self.enlarge_reserve();
        let refuses = self.shared.refuses_writes();
        if !refuses && !self.log.runs_low() {
            return Ok(());
        }
        if refuses && self.left_us(self.last_full_us, RETRY_US) > 0 {
            self.shared.set_free(self.free_bytes());
            return Ok(());
        }
        // The log also refuses writes while the disk is only slow.
        let was_full = std::mem::replace(&mut self.last_full_us, self.clock.now_us()) != i64::MIN;
        // The disk may have freed the space of old files only after the last compaction. If a compaction is freeing
        // space now, the reserve gets that space first.
        let (shared, disk) = (Arc::clone(&self.shared), self.log.shared_disk());
        let reserve = shared.reserve.try_lock(&*disk).inspect(LockedReserve::restore);
        if reserve.is_none() && refuses && was_full {
            // On a slow disk, the writer can find the reserve locked each time. The second segment needs half the usual
            // length, and the reserve needs a quarter of that length more than the data.
            let needed_bytes = shared.segment_bytes() / 4 * 3 + shared.data_size.likely_bytes();
            if self.driver.is_none() && disk.free_bytes() > Some(needed_bytes) {
                let _ = self.log.prepare_second_segment();
            }
            // The next attempt comes sooner, because another compaction may follow at once.
            self.last_full_us -= RETRY_US - POLL_US;
            self.shared.set_free(self.free_bytes());
            return Ok(());
        }
        let prepared = if self.may_take_reserve_space(reserve.as_ref()) {
            Err(nix::errno::Errno::ENOSPC.into())
        } else {
            self.log.prepare().or_else(|error| {
                let has_freed = reserve.as_ref().is_some_and(|reserve| reserve.shrink_under_quota(&error));
                if has_freed { self.log.prepare() } else { Err(error) }
            })
        };
        drop(reserve);
        let prepared = match prepared {
            Err(error) if self.driver.is_none() && refuses_new_files(&error) => {
                // Otherwise no task would report the result of a running background sync.
                self.sync()?;
                match self.log.grow_segment(self.shared.segment_bytes() as usize, error) {
                    Err(error) if !can_succeed_later(&error) => return Err(error),
                    grown => grown,
                }
            }
            Err(error) if self.driver.is_none() && lacks_space(&error) => {
                self.log.prepare_short_segment(&self.shared.reserve);
                Err(error)
            }
            prepared => prepared,
        };
        match prepared {
            Ok(()) => {
                self.last_full_us = i64::MIN;
                // The new segment may have taken space that the limit for data has counted on.
                self.measure_disk();
                self.shared.admit_writes();
            }
            Err(error) => self.shared.refuse_writes(error_text(&error), self.free_bytes()),
        }
        Ok(())
    }

    /// Whether another segment could take space that the reserve needs after the running compaction. `reserve` is
    /// `None` while that compaction frees space.
    fn may_take_reserve_space(&self, reserve: Option<&LockedReserve<'_>>) -> bool {
        let segment_bytes = self.shared.segment_bytes();
        let needed_bytes = match reserve {
            Some(reserve) if !reserve.is_taken() || self.log.lacks_second_segment() => return false,
            // The old snapshot will free most of the space.
            Some(_) => segment_bytes / 4 * 3,
            None => 2 * segment_bytes + self.shared.data_size.likely_bytes(),
        };
        self.driver.is_none() && self.log.disk().free_bytes().is_some_and(|free| free < needed_bytes)
    }

    /// On a single server, adapts the reserve to data that have grown.
    fn enlarge_reserve(&mut self) {
        let bytes = self.shared.data_size.estimated_bytes();
        let is_due =
            self.driver.is_none() && bytes.abs_diff(self.last_estimate_bytes) >= self.shared.segment_bytes() / 32;
        if is_due && self.grow_reserves() {
            self.last_estimate_bytes = bytes;
            // If another program has filled the disk, the data must not outgrow the reserve before the next check.
            self.measure_disk();
        }
    }

    /// `None` while the thread of a snapshot changes the reserve.
    fn try_lock_reserve(&self) -> Option<LockedReserve<'_>> {
        self.shared.reserve.try_lock(self.log.disk())
    }

    /// Bytes that the log can take without more space on the disk; 0 if an entry waits for that.
    fn free_bytes(&self) -> u64 {
        if self.driver.as_ref().is_some_and(|driver| driver.wants_space()) { 0 } else { self.log.free_bytes() }
    }
}

/// Whether the log stays usable after this error of an attempt to get space.
fn can_succeed_later(error: &io::Error) -> bool {
    is_full(error) || is_gone(error) || refuses_new_files(error)
}

fn wait_us(us: i64) -> Next {
    Next::Wait(Some(Duration::from_micros(us.unsigned_abs())))
}
