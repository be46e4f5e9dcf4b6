//! What the engine and the log's thread share: the queue of records, and how far they are written.

use super::disk_time::DiskTime;
use super::frame::{BATCH_HEAD, push_record};
use super::queue::{FLUSHED_BYTES, Queue};
use super::reserve::{Space, SpaceStatus};
use super::snapshot::SnapshotWriter;
use super::status::WalStatus;
use super::{FsyncPolicy, NO_SPACE, WalOptions, log_warning};
use crate::base::limits::JOURNAL_QUEUE_BYTES_MAX;
use crate::storage::journal::{Callback, Entry, Position};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::thread::Thread;

/// A Raft node takes no further entries while more bytes than this wait for its own disk.
const UNWRITTEN_BYTES_MAX: u64 = 64 << 20;

/// The state that both sides see.
pub(super) struct WalShared {
    is_cluster: bool,
    queue: Mutex<Queue>,
    /// Wakes the thread.
    pub(super) work: Condvar,
    /// In a cluster, the thread that takes the records. It parks while it has no work.
    pub(super) batcher_thread: OnceLock<Thread>,
    /// In a cluster, the bytes of the batches that Raft has, and the log's thread has not written yet.
    pub(super) unwritten_bytes: AtomicU64,
    pub(super) disk_time: DiskTime,
    /// In a cluster, the round trip to the nearest majority; 0 while it is unknown.
    pub(super) round_trip_us: AtomicU64,
    /// Wakes those that wait until a record is durable.
    progress: Condvar,
    policy: AtomicU8,
    /// The epoch of the queued records. Changes only while the queue is locked.
    epoch: AtomicU32,
    /// The thread has discarded records, and the engine has not recovered yet. Changes only while the queue is locked.
    is_lost: AtomicBool,
    durable: AtomicU64,
    /// Index of the last record that was committed without a sync.
    committed_early: AtomicU64,
    on_progress: Mutex<Option<Callback>>,
    /// The writer has a batch that it can neither write nor discard.
    waits_for_space: AtomicBool,
    /// A file that a restart needs, and that someone has deleted.
    deleted_file: Mutex<Option<String>>,
    /// How often the thread has looked for deleted files.
    checks: AtomicU64,
    /// Why the log ended.
    failure: Mutex<Option<String>>,
    has_failed: AtomicBool,
    pub(super) space: Space,
    /// Whether a restart would use the records. Until it would, no reply waits for them, and no write is refused.
    is_used_at_restart: AtomicBool,
    /// See [`WalOptions::replaces_deleted`].
    pub(super) replaces_deleted: bool,
    syncs: AtomicU64,
    sync_us: AtomicU64,
}

impl WalShared {
    pub(super) fn new(options: &WalOptions, is_cluster: bool, last: Position, log_bytes: u64) -> Self {
        let Position { epoch, index: last } = last;
        Self {
            is_cluster,
            queue: Mutex::new(Queue { batch: vec![0; BATCH_HEAD], last, ..Queue::default() }),
            work: Condvar::new(),
            batcher_thread: OnceLock::new(),
            unwritten_bytes: AtomicU64::new(0),
            disk_time: DiskTime::default(),
            round_trip_us: AtomicU64::new(0),
            progress: Condvar::new(),
            policy: AtomicU8::new(options.fsync as u8),
            epoch: AtomicU32::new(epoch),
            is_lost: AtomicBool::new(false),
            durable: AtomicU64::new(last),
            committed_early: AtomicU64::new(last),
            on_progress: Mutex::new(None),
            waits_for_space: AtomicBool::new(false),
            deleted_file: Mutex::new(None),
            checks: AtomicU64::new(0),
            failure: Mutex::new(None),
            has_failed: AtomicBool::new(false),
            space: Space::new(options.segment_bytes, is_cluster, log_bytes),
            is_used_at_restart: AtomicBool::new(!options.other_data),
            replaces_deleted: options.replaces_deleted,
            syncs: AtomicU64::new(0),
            sync_us: AtomicU64::new(0),
        }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    pub(super) fn policy(&self) -> FsyncPolicy {
        FsyncPolicy::from_number(self.policy.load(Ordering::Relaxed))
    }

    /// Syncs records by this policy from now on. Committed records stay committed.
    pub(super) fn set_policy(&self, policy: FsyncPolicy) {
        self.policy.store(policy as u8, Ordering::Relaxed);
        self.wake_writer();
    }

    pub(super) fn set_on_progress(&self, on_progress: Callback) {
        *self.on_progress.lock() = Some(on_progress);
    }

    fn notify_progress(&self) {
        let on_progress = self.on_progress.lock().clone();
        if let Some(on_progress) = on_progress {
            on_progress();
        }
    }

    /// Queues a record and returns its index. The thread writes it after [`WalShared::flush`], or when much is queued.
    pub(super) fn append(&self, entry: &Entry) -> u64 {
        let mut queue = self.queue.lock();
        queue.last += 1;
        if self.is_lost() {
            return queue.last;
        }
        let before = queue.batch.len();
        push_record(&mut queue.batch, entry);
        queue.records += 1;
        let bytes = (queue.batch.len() - before) as u64;
        self.space.count_record(&mut queue, bytes);
        let (last, wake) = (queue.last, queue.batch.len() > FLUSHED_BYTES && self.take_idle(&mut queue));
        let queued_bytes = queue.batch.len();
        drop(queue);
        if queued_bytes > JOURNAL_QUEUE_BYTES_MAX && !self.space.refuses_writes() {
            // Locks can be renewed and released meanwhile, as on a full disk.
            let free = queued_bytes as u64 + self.space.segment_bytes();
            self.refuse_writes("the disk does not keep up".to_owned(), free);
        }
        if wake {
            self.wake_consumer();
        }
        last
    }

    /// Starts writing the queued records. In a cluster, they may wait for a short time: see [`Queue::ignores_flush`].
    /// Returns whether it has woken the thread that takes them.
    pub(super) fn flush(&self) -> bool {
        let mut queue = self.queue.lock();
        queue.flush_wanted = queue.records > 0 && !queue.ignores_flush;
        let wake = queue.flush_wanted && self.take_idle(&mut queue);
        drop(queue);
        if wake {
            self.wake_consumer();
        }
        wake
    }

    /// Whether the thread that takes the records may be waiting. The caller must wake it then.
    fn take_idle(&self, queue: &mut Queue) -> bool {
        self.is_cluster || std::mem::take(&mut queue.is_idle)
    }

    /// Wakes the thread that takes the records.
    pub(super) fn wake_consumer(&self) {
        match self.batcher_thread.get() {
            Some(thread) => thread.unpark(),
            None => _ = self.work.notify_one(),
        }
    }

    /// Whether a Raft node must take no further entries, because they would fill the memory.
    pub(super) fn is_disk_far_behind(&self) -> bool {
        self.unwritten_bytes.load(Ordering::Relaxed) > UNWRITTEN_BYTES_MAX
    }

    /// The epoch of the next record.
    pub(super) fn epoch(&self) -> u32 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Whether [`WalShared::discard_records`] was called after the last [`WalShared::restart`].
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    /// Discards the queued records, and all that are appended before [`WalShared::restart`]. The log has `free` bytes.
    /// Does nothing and returns false if a record is committed but not durable.
    pub(super) fn discard_records(&self, free: u64) -> bool {
        assert!(!self.is_cluster, "in a cluster, Raft decides which records are lost");
        let mut queue = self.queue.lock();
        let can_discard = self.committed(queue.last) <= self.durable();
        if can_discard {
            queue.batch.truncate(BATCH_HEAD);
            queue.records = 0;
            // Before the loss is reported, because the engine may recover at once and must admit renewals then.
            self.space.note_discarded(&mut queue, free);
            self.is_lost.store(true, Ordering::Release);
        }
        can_discard
    }

    /// Index of the last durable record.
    pub(super) fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// All records up to `index` are durable.
    pub(super) fn set_durable(&self, index: u64) {
        assert!(index >= self.durable(), "a durable record stays durable");
        self.durable.store(index, Ordering::Release);
    }

    /// Commits all records up to `index` without a sync. They must be written, so that they survive SIGKILL.
    pub(super) fn commit_early(&self, index: u64) {
        assert!(!self.is_cluster, "in a cluster, only a quorum commits");
        assert!(!self.is_lost(), "no record is committed after a lost one");
        self.committed_early.fetch_max(index, Ordering::Relaxed);
        self.notify_progress();
    }

    /// Has the thread look for work again.
    pub(super) fn wake_writer(&self) {
        // Under the lock, so that the thread does not miss the change before it waits.
        drop(self.queue.lock());
        self.work.notify_one();
    }

    /// Wakes the threads in [`WalShared::wait_until`].
    pub(super) fn wake_waiting_threads(&self) {
        // Under the lock, so that a thread which looks before it waits does not miss the change.
        drop(self.queue.lock());
        self.progress.notify_all();
    }

    /// Wakes all that wait for records to become durable or committed.
    pub(super) fn report_progress(&self) {
        self.wake_waiting_threads();
        self.notify_progress();
    }

    /// Index of the last committed record, if `last` is the newest.
    pub(super) fn committed(&self, last: u64) -> u64 {
        if self.is_used_at_restart() { self.written() } else { last }
    }

    /// Index of the last record that is written, and synced if the policy demands that.
    pub(super) fn written(&self) -> u64 {
        self.durable().max(self.committed_early.load(Ordering::Relaxed))
    }

    /// Why the log ended.
    pub(super) fn failure(&self) -> Option<String> {
        if self.has_failed.load(Ordering::Acquire) { self.failure.lock().clone() } else { None }
    }

    /// Ends the log: no record is committed any more.
    pub(super) fn fail(&self, error: &io::Error) {
        log_warning(&format!("The journal failed, and the server must end: {error}"));
        *self.failure.lock() = Some(error.to_string());
        self.refuse_writes(error.to_string(), 0);
        self.has_failed.store(true, Ordering::Release);
        self.report_progress();
    }

    /// Waits until all records up to `last` are durable. Fails if the log has discarded records of this epoch.
    pub(super) fn wait_until_durable(&self, last: Position) -> io::Result<()> {
        self.wait_until(|| self.durable() >= last.index || self.has_discarded(last))?;
        if self.has_discarded(last) { Err(io::Error::other(NO_SPACE)) } else { Ok(()) }
    }

    /// See [`Journal::wait_until_durable`](crate::storage::journal::Journal::wait_until_durable).
    pub(super) fn wait_unless_full(&self, last: Position) -> bool {
        let is_done = || self.durable() >= last.index || self.has_discarded(last);
        // `failure` reports an error of the log.
        self.wait_until(|| is_done() || self.waits_for_space.load(Ordering::Relaxed)).is_err() || is_done()
    }

    fn has_discarded(&self, last: Position) -> bool {
        self.is_lost() || self.epoch() != last.epoch
    }

    pub(super) fn set_waits_for_space(&self, waits: bool) {
        if self.waits_for_space.swap(waits, Ordering::Relaxed) != waits {
            self.wake_waiting_threads();
        }
    }

    /// Waits until `is_done`. The writer can change that with each step.
    pub(super) fn wait_until(&self, is_done: impl Fn() -> bool) -> io::Result<()> {
        let mut queue = self.queue.lock();
        while !is_done() {
            if let Some(text) = self.failure() {
                return Err(io::Error::other(text));
            }
            queue.sync_wanted = true;
            self.wake_consumer();
            self.progress.wait(&mut queue);
        }
        Ok(())
    }

    /// Waits until the thread has nothing to do.
    #[cfg(test)]
    pub(super) fn wait_until_idle(&self) {
        while !self.queue.lock().is_idle && self.failure().is_none() {
            std::thread::yield_now();
        }
    }

    /// Has the thread sync when it has written the queued records.
    pub(super) fn sync_soon(&self) {
        self.queue.lock().sync_wanted = true;
        self.wake_consumer();
    }

    /// Whether a snapshot may begin: only one can be under way.
    pub(super) fn begin_snapshot(&self) -> bool {
        !std::mem::replace(&mut self.queue.lock().has_snapshot_under_way, true)
    }

    /// In a cluster, makes the queued records a batch of their own.
    pub(super) fn end_batch(&self) {
        let mut queue = self.queue.lock();
        if queue.records > 0 {
            let batch = queue.take_batch();
            queue.full_batches.push(batch);
        }
    }

    /// Passes a snapshot to the thread, which completes or removes it.
    pub(super) fn queue_snapshot(&self, snapshot: Box<SnapshotWriter>) {
        let mut queue = self.queue.lock();
        // After the thread has ended, it would stay there.
        if !queue.is_closing {
            assert!(queue.has_snapshot_under_way && queue.snapshot.is_none(), "one snapshot is under way");
            queue.snapshot = Some(snapshot);
            self.wake_consumer();
        }
    }

    /// The snapshot under way has ended.
    pub(super) fn end_snapshot(&self) {
        self.queue.lock().has_snapshot_under_way = false;
    }

    pub(super) fn count_sync(&self, took_us: i64) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.sync_us.fetch_add(took_us as u64, Ordering::Relaxed);
    }

    /// Notes that a restart would use the records from now on. Those committed so far stay committed, and are durable
    /// when this returns.
    pub(super) fn begin_use_at_restart(&self) -> io::Result<()> {
        let queue = self.queue.lock();
        let last = queue.last;
        self.committed_early.store(last, Ordering::Relaxed);
        self.is_used_at_restart.store(true, Ordering::Release);
        drop(queue);
        self.wait_until(|| self.durable() >= last)
    }

    /// False for a log that was begun beside other data, until its first snapshot has them.
    pub(super) fn is_used_at_restart(&self) -> bool {
        self.is_used_at_restart.load(Ordering::Acquire)
    }

    /// Returns what the thread has found, and has it look for deleted files again.
    pub(super) fn deleted_file(&self) -> Option<String> {
        self.queue.lock().check_wanted = true;
        self.work.notify_one();
        self.deleted_file.lock().take()
    }

    pub(super) fn set_deleted_file(&self, file: Option<String>) {
        *self.deleted_file.lock() = file;
        self.checks.fetch_add(1, Ordering::Release);
        self.wake_waiting_threads();
    }

    /// Waits until the thread has looked for deleted files.
    pub(super) fn check_files(&self) {
        // The first check that ends may have begun before this call, and so miss a file that was just deleted.
        for _ in 0..2 {
            let before = self.checks.load(Ordering::Acquire);
            self.queue.lock().check_wanted = true;
            // `failure` reports an error of the log.
            let _ = self.wait_until(|| self.checks.load(Ordering::Acquire) > before);
        }
    }

    /// Whether this is the log of a Raft node.
    pub(super) fn is_cluster(&self) -> bool {
        self.is_cluster
    }

    pub(super) fn status(&self) -> WalStatus {
        let queue = self.queue.lock();
        let SpaceStatus { log_bytes, snapshot_bytes, wants_snapshot, write_error } = self.space_status();
        WalStatus {
            log_bytes,
            wants_snapshot,
            snapshot_bytes,
            syncs: self.syncs.load(Ordering::Relaxed),
            sync_us: self.sync_us.load(Ordering::Relaxed),
            durable: self.durable(),
            unsynced: queue.last > self.durable(),
            queued_bytes: queue.record_bytes(),
            write_error,
            has_snapshot_under_way: queue.has_snapshot_under_way,
            peers: Vec::new(),
        }
    }

    /// Continues after `last`, without the queued records: the engine has discarded what it executed, or begins to
    /// lead.
    pub(super) fn restart(&self, last: Position) {
        let mut queue = self.queue.lock();
        assert!(last.epoch >= self.epoch(), "the epoch never falls");
        queue.batch.truncate(BATCH_HEAD);
        queue.full_batches.clear();
        (queue.records, queue.last) = (0, last.index);
        queue.last_before_refusal = queue.last_before_refusal.min(last.index);
        self.epoch.store(last.epoch, Ordering::Release);
        self.is_lost.store(false, Ordering::Release);
    }

    /// Has the thread write and sync all records, and end.
    pub(super) fn close(&self) {
        self.queue.lock().is_closing = true;
        self.wake_consumer();
    }
}
