//! Opens a log, in three steps: check and repair the directory ([`ClosedLog`]), read the files ([`OpeningLog`]), and
//! begin to write ([`Wal`]). The owner of a replicated log acts between the steps.

use super::batcher::Batcher;
use super::contents::{Contents, check_usable};
use super::disk::{Directory, Disk, is_gone};
use super::files::{BatchStart, End, Files, Span, Tail, drop_cached_tail, segment_name, snapshot_name};
use super::frame::RaftMeta;
use super::log::Log;
use super::manifest::{MANIFEST, Manifest, Parts, StoredHardState};
use super::replicated::{Consensus, LogDriver, LogHandle};
use super::shared::WalShared;
use super::snapshot::{EntryId, SnapshotWriter, SoundSnapshot};
use super::writer::Writer;
use super::{Wal, WalError, WalOptions, repair, reserve};
use crate::base::time::{Clock, LoggedTime};
use crate::storage::journal::{Position, Snapshot};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

impl Wal {
    /// Whether there is a log in the directory `dir`. Also true if `dir` cannot be read: opening the log reports that.
    pub(crate) fn exists(dir: &Path) -> bool {
        let has_log = |disk: Directory| {
            let files = Files::list(&disk)?;
            Ok(!files.segments.is_empty() || !files.snapshots.is_empty() || !matches!(Parts::read(&disk), Ok(None)))
        };
        // `Directory::open` alone would create the directory.
        dir.read_dir().and_then(|_| Directory::open(dir)).and_then(has_log).unwrap_or_else(|error| !is_gone(&error))
    }

    /// Opens the log in the directory `dir`, or makes one. Its positions come after those of all epochs before `epoch`.
    ///
    /// # Errors
    /// [`WalError`]
    pub(crate) fn open(dir: &Path, options: &WalOptions, epoch: u32) -> Result<Self, WalError> {
        let directory = Directory::open_synced(dir).map_err(WalError::Directory)?;
        Self::on_disk(Arc::new(directory), options, epoch)
    }

    pub(super) fn on_disk(disk: Arc<dyn Disk>, options: &WalOptions, epoch: u32) -> Result<Self, WalError> {
        let (wal, writer) = Self::without_thread(disk, options, epoch, Clock::system())?;
        wal.with_thread(writer)
    }

    /// Opens the log of a single server on `disk`, and returns the writer that a thread or a test must run.
    pub(super) fn without_thread(
        disk: Arc<dyn Disk>,
        options: &WalOptions,
        epoch: u32,
        clock: Clock,
    ) -> Result<(Self, Writer), WalError> {
        let (log, ()) = ClosedLog::on_disk(disk, options, false)?.read(epoch, drop, |(), _| Ok(()))?;
        log.finish(Arc::new(clock), None)
    }

    /// Starts the thread that runs the `writer` of this log.
    pub(crate) fn with_thread(mut self, writer: Writer) -> Result<Self, WalError> {
        let loan = Arc::clone(&self.loan);
        let thread = std::thread::Builder::new().name("journal".to_owned()).spawn(move || writer.run(&loan));
        self.threads.push(thread.map_err(WalError::io("the journal's thread"))?);
        Ok(self)
    }

    /// Starts the thread that owns the [`Batcher`]. It calls `step` until that returns `None`. In between it waits for
    /// new work, at most for the returned time.
    pub(crate) fn with_batcher_thread(
        mut self,
        mut step: impl FnMut() -> Option<Duration> + Send + 'static,
    ) -> Result<Self, WalError> {
        let run = move || std::iter::from_fn(&mut step).for_each(std::thread::park_timeout);
        let thread = std::thread::Builder::new().name("replication".to_owned()).spawn(run);
        let thread = thread.map_err(WalError::io("the thread of the replication"))?;
        self.shared.batcher_thread.get_or_init(|| thread.thread().clone());
        self.threads.push(thread);
        Ok(self)
    }
}

/// A log that this server may use, before it is read.
pub(crate) struct ClosedLog {
    disk: Arc<dyn Disk>,
    options: WalOptions,
    is_cluster: bool,
}

/// A batch that a Raft node has stored.
pub(crate) struct StoredBatch<'a> {
    pub(crate) meta: RaftMeta,
    pub(crate) span: Span,
    pub(crate) body: &'a [u8],
    /// Index of the last record up to here.
    pub(crate) last: u64,
}

impl ClosedLog {
    /// The log of a Raft node in the directory `dir`. Makes the directory if it is missing.
    pub(crate) fn of_node(dir: &Path, options: &WalOptions) -> Result<Self, WalError> {
        Self::on_disk(Arc::new(Directory::open_synced(dir).map_err(WalError::Directory)?), options, true)
    }

    /// Checks the log, and repairs it if the options ask for that.
    pub(super) fn on_disk(disk: Arc<dyn Disk>, options: &WalOptions, is_cluster: bool) -> Result<Self, WalError> {
        check_usable(&*disk, options, is_cluster)?;
        repair::undo_unfinished_start(&disk, options.segment_bytes)?;
        drop_cached_tail(&*disk).map_err(WalError::io("the newest segment"))?;
        if options.repair || options.replaces_deleted {
            repair::repair(&disk, options.replaces_deleted)?;
        }
        Ok(Self { disk, options: options.clone(), is_cluster })
    }

    /// The stored hard state; all zero in the log of a single server.
    pub(crate) fn hard_state(&self) -> Result<StoredHardState, WalError> {
        Ok(Parts::read(&*self.disk)?.map_or(StoredHardState::default(), |parts| parts.hard_state))
    }

    /// Replaces the log by a snapshot that counts as the Raft entry `id`, and stores `hard_state` in the same write of
    /// the manifest. `committed` is as for [`Contents::read`]. Does nothing and returns false if the log is empty, and
    /// belongs to no node.
    pub(crate) fn replace_by_snapshot(
        &self,
        committed: Option<u64>,
        id: EntryId,
        hard_state: StoredHardState,
    ) -> Result<bool, WalError> {
        let disk = &self.disk;
        let contents = Contents::find(&**disk, None)?;
        let parts = contents.parts.unwrap_or_else(|| Parts::of(&contents.files));
        let End { last, reached, .. } = contents.read_segments(&**disk, &mut |_, _| Ok(()))?;
        let is_of_node = parts.hard_state != StoredHardState::default();
        if last == 0 && contents.snapshot.is_none() && !is_of_node {
            return Ok(false);
        }
        // The batches of a node must end before the snapshot: their numbers are those of another cluster.
        let index = last + u64::from(is_of_node);
        let io = |error| WalError::Io { file: snapshot_name(index), error };
        let manifest = Arc::new(Manifest::open(Arc::clone(disk), parts)?);
        let shared = Arc::new(WalShared::new(&self.options, true, Position { epoch: 0, index }, 0));
        let mut snapshot = SnapshotWriter::begin(Arc::clone(disk), manifest, shared, index, true, parts.anchor);
        let mut failure = None;
        let read = contents.read(&**disk, committed, &mut |entry| {
            snapshot.push(&entry).map_err(|error| {
                let text = error.to_string();
                failure = Some(error);
                text
            })
        });
        failure.map_or(read, |error| Err(io(error)))?;
        snapshot.complete_file().map_err(io)?;
        snapshot.publish_with(id, None, |parts| (parts.hard_state, parts.last) = (hard_state, reached)).map_err(io)?;
        Ok(true)
    }

    /// Reads the log, whose positions will come after those of all epochs before `epoch`. Passes its snapshot to
    /// `begin`, and each batch of a Raft node to `add`.
    pub(crate) fn read<T>(
        self,
        epoch: u32,
        begin: impl FnOnce(Option<SoundSnapshot>) -> T,
        add: impl Fn(&mut T, StoredBatch<'_>) -> Result<(), String>,
    ) -> Result<(OpeningLog, T), WalError> {
        let (Self { disk, options, is_cluster }, io) = (self, WalError::io);
        let mut contents = Contents::find(&*disk, None)?;
        let mut found = begin(contents.snapshot.clone());
        let (mut log_bytes, after) = (0, contents.snapshot_index());
        let end = contents.read_segments(&*disk, &mut |batch, span| {
            let (meta, last) = (batch.head.meta, batch.next_index() - 1);
            let stored = StoredBatch { meta, span, body: batch.body(), last };
            let newer = stored.last.saturating_sub(after).min(batch.head.records.into());
            log_bytes += if newer > 0 { stored.body.len() as u64 } else { 0 };
            if stored.meta.index > 0 { add(&mut found, stored) } else { Ok(()) }
        })?;
        let logged_time = contents.logged_time(&end);
        let End { mut last, mut tail, last_batches, .. } = end;
        let resumes = tail.is_some() && !options.other_data;
        if tail.is_some() && !options.replaces_deleted && !is_cluster {
            reserve::reuse_unfinished_snapshot(&*disk, &mut contents.files, options.segment_bytes);
        }
        reserve::prepare_files(&*disk, &mut contents.files, resumes, is_cluster)?;
        let initial = Parts { lacks_records: options.replaces_deleted, ..Parts::of(&contents.files) };
        let manifest = Arc::new(Manifest::open(Arc::clone(&disk), initial)?);
        let is_new = last == 0 && contents.snapshot.is_none();
        if options.other_data {
            manifest.begin_other_data(last, options.replaces_deleted).map_err(io(MANIFEST))?;
            // Its snapshot must not take the name of one that the log has.
            (last, tail) = (last + 1, None);
        }
        contents.name_snapshot(&manifest).map_err(io(MANIFEST))?;
        repair::rename_snapshots_after(&*disk, end.last).map_err(io("a damaged snapshot"))?;
        let snapshot = contents.snapshot.as_ref().map(|snapshot| (snapshot.index, snapshot.bytes));
        manifest.expect_snapshot(snapshot);
        let (last, (snapshot_index, snapshot_bytes)) = (Position { epoch, index: last }, snapshot.unwrap_or_default());
        let shared = Arc::new(WalShared::new(&options, is_cluster, last, log_bytes));
        shared.space.note_found_snapshot(snapshot_index, snapshot_bytes);
        let log = OpeningLog { disk, manifest, shared, contents, last, tail, last_batches, logged_time, is_new };
        Ok((log, found))
    }
}

/// A log that was read, and takes no records yet.
pub(crate) struct OpeningLog {
    disk: Arc<dyn Disk>,
    manifest: Arc<Manifest>,
    shared: Arc<WalShared>,
    contents: Contents,
    last: Position,
    /// Where the next record goes; `None` if it needs a new segment.
    tail: Option<Tail>,
    last_batches: Vec<BatchStart>,
    logged_time: LoggedTime,
    is_new: bool,
}

impl OpeningLog {
    /// Whether it has no records and no snapshot.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    pub(crate) fn hard_state(&self) -> StoredHardState {
        self.manifest.parts().hard_state
    }

    /// A Raft node must make exactly one.
    pub(crate) fn batcher(&self) -> Batcher {
        Batcher::new(Arc::clone(&self.shared))
    }

    /// Index of the last record in the files.
    pub(crate) fn last_record(&self) -> u64 {
        self.last.index
    }

    pub(crate) fn handle(&self) -> LogHandle {
        LogHandle(Arc::clone(&self.shared))
    }

    /// Returns the open log, and the writer that a thread or a simulator must run. The log of a Raft node needs both
    /// parts of that `node`.
    pub(crate) fn finish(
        self,
        clock: Arc<Clock>,
        node: Option<(Arc<dyn Consensus>, Box<dyn LogDriver>)>,
    ) -> Result<(Wal, Writer), WalError> {
        let Self { disk, manifest, shared, contents, tail, last_batches, logged_time, .. } = self;
        assert_eq!(node.is_some(), shared.is_cluster(), "only a node writes the log of a node");
        let ((consensus, driver), Position { epoch, index: last }) = (node.unzip(), self.last);
        let (on_disk, named, bytes) = (Arc::clone(&disk), Arc::clone(&manifest), shared.space.segment_bytes());
        let log = match &tail {
            Some(tail) => Log::resume(on_disk, named, bytes, last + 1, tail, last_batches),
            None => Log::begin(on_disk, named, bytes, last + 1),
        };
        let log = log.map_err(WalError::io(&segment_name(tail.as_ref().map_or(last + 1, |tail| tail.first))))?;
        reserve::restore_at_start(&*disk, &shared, &contents.files);
        let mut writer = Writer::new(Arc::clone(&shared), log, clock, driver);
        writer.prepare().map_err(WalError::io("the newest segment"))?;
        let (threads, checked, anchor, lock) = (Vec::new(), contents.snapshot, logged_time.anchor, None);
        // A node of a cluster counts only what is committed.
        let last = consensus.as_ref().map_or(last, |consensus| consensus.committed().position.index);
        let loan = Arc::default();
        let wal =
            Wal { disk, manifest, shared, loan, threads, epoch, last, logged_time, anchor, checked, consensus, lock };
        Ok((wal, writer))
    }
}
