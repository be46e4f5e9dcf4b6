//! The part of a node that runs on the log's thread: it does each [`Job`], and reports the [`Outcome`]. Only this part
//! waits for the disk. It decides nothing about Raft, and no other thread waits for it.

use super::driver::SharedDriver;
use super::jobs::{Batch, DownloadJob, DownloadOutcome, Job, JobQueue, Outcome};
use super::members::Members;
use super::node::Node;
use crate::base::coverage::RareCase;
use crate::base::mistake::{Mistake, is_made};
use crate::storage::journal::{EntryId, LogDriver, ReceivedSnapshot, Storage, StoredHardState, is_full};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The least time between two looks at the free space, and the time without any job after which the worker looks.
const SPACE_PAUSE_US: i64 = 10_000;
const IDLE_US: i64 = 50_000;
/// If the engine has not had the log check its files for so long, it may be waiting for a disk that hangs.
const ENGINE_SILENCE_US: i64 = 1_500_000;
/// A disk whose syncs take longer is measured again after the pause, also if the node writes nothing.
const SLOW_SYNC_US: i64 = 20_000;
const SLOW_DISK_PAUSE_US: i64 = 2_000_000;

/// A [`Job::Append`] or [`Job::Barrier`].
enum Unwritten {
    Batch(Batch),
    Barrier(u64),
}

pub(super) struct DiskWorker {
    node: Arc<Node>,
    /// The driver takes the last outcomes of a log that closes, after its own thread has ended.
    _driver: SharedDriver,
    queue: Arc<JobQueue>,
    /// Empty after each step, unless the disk is full.
    unwritten: VecDeque<Unwritten>,
    /// The last barrier before which all entries are written, until it is reported.
    barrier: Option<u64>,
    /// They are reported together, after the sync.
    outcomes: Vec<Outcome>,
    download: Option<ReceivedSnapshot>,
    disk_free_bytes: u64,
    measured_space_us: i64,
    measured_sync_us: i64,
    /// When the engine last had the log check its files, or the node probed the disk instead.
    checked_us: i64,
}

impl DiskWorker {
    pub(super) fn new(node: Arc<Node>, driver: SharedDriver, queue: Arc<JobQueue>) -> Self {
        let now_us = node.clock.now_us();
        Self {
            node,
            _driver: driver,
            queue,
            unwritten: VecDeque::new(),
            barrier: None,
            outcomes: Vec::new(),
            download: None,
            disk_free_bytes: u64::MAX,
            measured_space_us: now_us - IDLE_US,
            measured_sync_us: now_us,
            checked_us: now_us,
        }
    }

    fn perform(&mut self, log: &mut Storage<'_>, job: Job) -> io::Result<()> {
        match job {
            Job::Append(batch) => self.unwritten.push_back(Unwritten::Batch(batch)),
            Job::Barrier(number) => self.unwritten.push_back(Unwritten::Barrier(number)),
            Job::SaveHardState(hard_state) => {
                log.save_hard_state(if is_made(Mistake::ForgetVote) {
                    StoredHardState { term: 0, vote: 0, ..hard_state }
                } else {
                    hard_state
                })?;
                self.outcomes.push(Outcome::HardStateSaved(hard_state));
            }
            Job::SaveAnchor(anchor) => log.save_anchor(anchor)?,
            Job::Publish { snapshot, last, members } => match snapshot.publish_in_cluster(last, members) {
                Err(error) if is_full(&error) => tracing::warn!("Cannot compact the journal: {error}"),
                published => self.outcomes.push(Outcome::Published(published?)),
            },
            Job::Discard(snapshot) => drop(snapshot),
            Job::ReadEntries(request) => {
                let entries = log.read_entries(request.run.span, request.run.term, request.run.indices.clone());
                self.outcomes.push(Outcome::EntriesRead(request, entries));
            }
            Job::ReadPart { to, part, index, bytes } => {
                match log.read_snapshot(index, bytes.start, (bytes.end - bytes.start) as usize) {
                    Ok(bytes) => self.outcomes.push(Outcome::PartRead { to, part, bytes: bytes.into() }),
                    Err(error) => tracing::warn!("{error}"),
                }
            }
            Job::Download(job) => {
                let outcome = match self.download(log, job) {
                    Err(error) if is_full(&error) => {
                        RareCase::SnapshotDoesNotFit.reach();
                        tracing::warn!(limited = true, "Cannot store a snapshot of the leader: {error}");
                        self.download = None;
                        log.give_up_received_snapshot();
                        DownloadOutcome::Failed
                    }
                    outcome => outcome?,
                };
                self.outcomes.push(Outcome::Download(outcome));
            }
            Job::RemoveReplacedFiles => log.remove_replaced_files()?,
        }
        Ok(())
    }

    fn download(&mut self, log: &mut Storage<'_>, job: DownloadJob) -> io::Result<DownloadOutcome> {
        match job {
            DownloadJob::Begin(bytes) => self.download = Some(log.receive_snapshot(bytes)?),
            DownloadJob::Write { bytes, offset, syncs } => {
                let file = self.download.as_mut().expect("the download has begun");
                file.write_at(&bytes, offset)?;
                if syncs {
                    file.sync()?;
                }
            }
            DownloadJob::Install { last, hard_state } => return self.install(log, last, hard_state),
        }
        Ok(DownloadOutcome::Continues)
    }

    fn install(
        &mut self,
        log: &mut Storage<'_>,
        last: EntryId,
        hard_state: StoredHardState,
    ) -> io::Result<DownloadOutcome> {
        let mut file = self.download.take().expect("the download has begun");
        let index = log.complete_snapshot(&mut file, last)?;
        if !is_made(Mistake::InstallBeforeSync) {
            file.sync()?;
        }
        let checked = log.check_received_snapshot(index);
        let Some((Ok(members), snapshot)) = checked.map(|snapshot| (Members::of_snapshot(&snapshot), snapshot)) else {
            return Ok(DownloadOutcome::Failed);
        };
        log.install_snapshot(&snapshot, hard_state)?;
        while !self.unwritten.is_empty() {
            self.pop_unwritten();
        }
        Ok(DownloadOutcome::Installed(snapshot, members))
    }

    /// Writes entries until the disk is full.
    fn write(&mut self, log: &mut Storage<'_>) -> io::Result<()> {
        while let Some(next) = self.unwritten.front() {
            if let Unwritten::Batch(Batch { meta, body, records }) = next {
                let progress = || self.node.log.disk_time().begin(self.node.clock.now_us());
                let span = match log.append(*meta, body, *records, &progress) {
                    Err(error) if is_full(&error) => break,
                    written => written?,
                };
                self.outcomes.push(Outcome::Written(EntryId { term: meta.term, index: meta.index }, span));
            }
            self.pop_unwritten();
        }
        self.queue.wants_space.store(self.wants_space(), Ordering::Relaxed);
        Ok(())
    }

    fn pop_unwritten(&mut self) {
        match self.unwritten.pop_front() {
            Some(Unwritten::Batch(batch)) => self.node.log.remove_unwritten(batch.body.len()),
            Some(Unwritten::Barrier(number)) => self.barrier = Some(number),
            None => {}
        }
    }

    /// Writes to a disk that gets no entries: to notice that it hangs while the engine of a leader is silent, or that
    /// it is fast again.
    fn probe_disk(&mut self, log: &Storage<'_>, now_us: i64) -> io::Result<()> {
        let time = self.node.log.disk_time();
        let may_hang = now_us - self.checked_us > ENGINE_SILENCE_US && self.node.state.status().leads;
        if may_hang || now_us - self.measured_sync_us > SLOW_DISK_PAUSE_US && time.sync_us() > SLOW_SYNC_US {
            log.probe_disk()?;
            let end_us = self.node.clock.now_us();
            time.add_sync((end_us - now_us) / 2);
            (self.checked_us, self.measured_sync_us) = (end_us, end_us);
        }
        Ok(())
    }

    /// Must be called when all that was written is durable.
    fn report(&mut self, log: &Storage<'_>) {
        // The log gets space only in large pieces, and may have taken one since the last look.
        let usable_bytes = self.disk_free_bytes.saturating_sub(self.node.log.segment_bytes());
        self.queue.space_bytes.store(log.free_bytes().saturating_add(usable_bytes), Ordering::Relaxed);
        self.outcomes.extend(self.barrier.take().map(Outcome::Durable));
        if !self.outcomes.is_empty() {
            self.node.submit_and_step(|inbox| inbox.outcomes.append(&mut self.outcomes));
        }
    }
}

/// Fails if someone has deleted a file that a restart needs. Writes to such a file succeed, but the node must not count
/// for a majority any more.
fn fail_if_deleted(deleted_file: Option<String>) -> io::Result<()> {
    let Some(file) = deleted_file else { return Ok(()) };
    Err(io::Error::other(format!(
        "{file} was deleted or replaced. If this node does not start again, empty its `dir`, start it, and run the \
         command `holdfast members add` that it logs"
    )))
}

impl LogDriver for DiskWorker {
    fn has_input(&self) -> bool {
        !self.queue.jobs.lock().is_empty()
    }

    fn next_step_us(&self) -> i64 {
        self.measured_space_us + IDLE_US
    }

    fn wants_space(&self) -> bool {
        !self.unwritten.is_empty()
    }

    fn step(&mut self, log: &mut Storage<'_>) -> io::Result<()> {
        let (jobs, now_us) = (std::mem::take(&mut *self.queue.jobs.lock()), self.node.clock.now_us());
        if jobs.is_empty() {
            self.probe_disk(log, now_us)?;
        }
        if now_us - self.measured_space_us >= SPACE_PAUSE_US {
            (self.disk_free_bytes, self.measured_space_us) = (log.disk_free_bytes().unwrap_or(u64::MAX), now_us);
        }
        jobs.into_iter().try_for_each(|job| self.perform(log, job))?;
        self.write(log)?;

        let mut is_durable = !log.wants_sync();
        Mistake::ConfirmBeforeSync.replace(&mut is_durable, true);
        if is_durable {
            self.report(log);
        }
        Ok(())
    }

    fn synced(&mut self, log: &mut Storage<'_>) -> io::Result<()> {
        let (time, now_us) = (self.node.log.disk_time(), self.node.clock.now_us());
        time.add_sync(time.busy_us(now_us));
        self.measured_sync_us = now_us;
        fail_if_deleted(log.deleted_segment())?;
        self.report(log);
        Ok(())
    }

    fn check_files(&mut self, deleted_file: Option<String>) -> io::Result<()> {
        self.checked_us = self.node.clock.now_us();
        fail_if_deleted(deleted_file)
    }
}
