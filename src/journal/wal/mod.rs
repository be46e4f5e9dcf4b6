//! The write-ahead log: each reply waits until the entries that it depends on are on disk.
//!
//! A directory holds *segments*, *snapshots* and the *manifest*. Segments are preallocated files of records in order. A
//! snapshot is a file of entries that replaces all records up to one. The manifest names the newest of both. One thread
//! ([`writer`]) waits for the disk; the engine never does. `frame.rs` describes the records, `contents.rs` and
//! `files.rs` read a log, `log.rs` writes it, and `disk.rs` is the interface to the disk. With `appendfsync everysec`
//! a second thread syncs.
//!
//! A crash may leave an unfinished write at the end of the newest segment. The next start removes it and logs that: no
//! reply depended on it. Damage is something else. Each batch notes what was durable when it was written. If a later
//! batch calls a record durable that is missing, the server does not start. Older segments are complete, because a
//! segment begins only when the one before it is durable. A missing or empty file is damage, too, and so is an older
//! copy of a file, as far as the manifest shows it. (After a crash no other file knows of the newest records.)
//! `--repair` (`repair.rs`) continues with what is left.
//!
//! The log keeps two snapshots, and the segments after the older one. So a damaged snapshot only costs a longer start.
//! On a small or full disk the log removes the older snapshot, after it has checked the newer one.
//!
//! The log reserves space ahead: when less than half a segment is left, it prepares the next one. If the disk has no
//! space for it, that half is the reserve, which only releases and renewals of locks may use ([`WriteClass`]), and the
//! writer asks for space every 50 ms. Compaction has a reserve of its own, so it can free space on a full disk. A start
//! continues in the newest segment, whose space is reserved already. The log takes no more data than it can compact
//! (`data_size.rs`). On a nearly full disk, a single server reuses its old files (`reuse.rs`).
//!
//! The engine refuses a request whose entry would not fit, but it can only estimate the size. If a batch does not fit,
//! the log discards it and all later records, and reports [`Progress::Lost`]: no reply has depended on them, and
//! renewals must not wait for space. If the reserve is used up anyway, the batch waits for space instead.
//!
//! In a cluster (`member.rs`) each node compacts its log by itself, leader or follower. It also keeps the entries since
//! the newest snapshot in memory, and some before them, for followers that lag. A follower that lags more gets the
//! snapshot (`member/transfer.rs`). The log of a single server becomes that of the first node (`founding.rs`).
//!
//! After a failed sync the server ends: the state of the written pages is unknown, and a second sync would report
//! success.

mod cluster;
mod contents;
mod data_size;
mod disk;
mod error;
mod files;
mod founding;
mod frame;
mod handle;
mod log;
mod majority;
mod manifest;
mod member;
mod queue;
mod reader;
mod repair;
mod reserve;
mod reuse;
mod shared;
mod snapshot;
mod writer;

#[cfg(test)]
mod simulated;
#[cfg(test)]
mod stepper;
#[cfg(test)]
mod tests;

pub use cluster::PeerStatus;
pub use error::WalError;
pub use handle::NodeHandle;
pub use member::{Membership, SendMessage};
pub use reader::WalReader;
pub use shared::WalStatus;

#[cfg(test)]
pub(crate) use {
    simulated::Simulated,
    stepper::Stepper,
    writer::{Next, Task},
};

use super::mistake::{Mistake, is_made};
use super::raft::{NodeId, Options as RaftOptions};
use super::{Callback, Entry, Full, Journal, Position, Progress, ReadCommitted, Snapshot, Ticket, WriteClass};
use crate::time::{Clock, ClockAnchor, LoggedTime};
use cluster::Cluster;
use contents::{Contents, check_usable};
use disk::{Directory, Disk, is_gone};
use files::{End, Files, drop_cached_tail, segment_name};
use log::Log;
use manifest::{MANIFEST, Manifest, Parts};
use member::{FoundEntries, Member};
use shared::Shared;
use snapshot::{SnapshotWriter, SoundSnapshot, restore_reserve};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use writer::Writer;

pub(super) const NO_SPACE: &str = "No space left on device";

/// When records are synced. With each policy, replies wait until the operating system has their records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FsyncPolicy {
    /// Before any reply that depends on them.
    #[default]
    Always,
    /// Each second; a crash of the machine can lose the records since the last sync.
    EverySecond,
    /// When the operating system writes them.
    Never,
}

impl FsyncPolicy {
    fn from_number(number: u8) -> Self {
        [Self::Always, Self::EverySecond, Self::Never][usize::from(number)]
    }
}

/// Options for opening a log.
#[derive(Debug, Clone)]
pub struct WalOptions {
    /// When records are synced.
    pub fsync: FsyncPolicy,
    /// Space that is reserved for records at once.
    pub segment_bytes: u64,
    /// Remove everything after the first damage, instead of refusing the log.
    pub repair: bool,
    /// The server has other data than the log: appended records count once a snapshot of these data is finished. Until
    /// then a restart uses the earlier contents of the log, and no reply waits for the appended records.
    pub other_data: bool,
    /// With `other_data`: files of the log were deleted or damaged. The server repairs the rest, and marks it as
    /// incomplete.
    pub replaces_deleted: bool,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            fsync: FsyncPolicy::Always,
            segment_bytes: 32 << 20,
            repair: false,
            other_data: false,
            replaces_deleted: false,
        }
    }
}

/// A log on a disk.
pub struct Wal {
    disk: Arc<dyn Disk>,
    manifest: Arc<Manifest>,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// The term of new positions.
    term: u32,
    /// Index of the newest record.
    last: u64,
    logged_time: LoggedTime,
    /// How server time runs.
    anchor: Option<ClockAnchor>,
    /// A snapshot that was found sound when the log was opened.
    checked: Option<SoundSnapshot>,
    records: u64,
    /// `None` on a single server.
    cluster: Option<Arc<Cluster>>,
    /// Dropped last.
    lock: Option<Arc<dyn Send + Sync>>,
}

impl Wal {
    /// Whether there is a log in the directory `dir`. Also true if `dir` cannot be read: opening the log reports that.
    pub fn exists(dir: &Path) -> bool {
        let has_log = |disk: Directory| {
            let files = Files::list(&disk)?;
            Ok(!files.segments.is_empty() || !files.snapshots.is_empty() || !matches!(Parts::read(&disk), Ok(None)))
        };
        // `Directory::open` alone would create the directory.
        dir.read_dir().and_then(|_| Directory::open(dir)).and_then(has_log).unwrap_or_else(|error| !is_gone(&error))
    }

    /// Opens the log in the directory `dir`, or makes one. Its positions come after those of all terms before `term`.
    ///
    /// # Errors
    /// [`WalError`]
    pub fn open(dir: &Path, options: &WalOptions, term: u32) -> Result<Self, WalError> {
        let directory = Directory::open_synced(dir).map_err(WalError::Directory)?;
        Self::on_disk(Arc::new(directory), options, term, None)
    }

    /// Opens the log of a Raft node in the directory `dir`, or makes one.
    ///
    /// # Errors
    /// [`WalError`]
    pub fn open_member(dir: &Path, options: &WalOptions, membership: Membership) -> Result<Self, WalError> {
        let directory = Directory::open_synced(dir).map_err(WalError::Directory)?;
        Self::on_disk(Arc::new(directory), options, 0, Some(membership))
    }

    fn on_disk(
        disk: Arc<dyn Disk>,
        options: &WalOptions,
        term: u32,
        membership: Option<Membership>,
    ) -> Result<Self, WalError> {
        let (mut wal, writer) = Self::without_thread(disk, options, term, Clock::system(), membership)?;
        let thread = std::thread::Builder::new().name("log".to_owned()).spawn(move || writer.run());
        wal.thread = Some(thread.map_err(WalError::io("the log's thread"))?);
        Ok(wal)
    }

    /// Opens the log on `disk`, and returns the writer that a thread or a simulator must run.
    fn without_thread(
        disk: Arc<dyn Disk>,
        options: &WalOptions,
        term: u32,
        clock: Clock,
        membership: Option<Membership>,
    ) -> Result<(Self, Writer), WalError> {
        let io = WalError::io;
        prepare_directory(&disk, options, membership.as_ref())?;
        let (mut contents, clock) = (Contents::find(&*disk, None)?, Arc::new(clock));
        let mut found = FoundEntries::after(contents.snapshot.clone());
        let (mut records, mut log_bytes, after) = (0, 0, contents.snapshot_index());
        let end = contents.read_segments(&*disk, &mut |batch| {
            let newer = (batch.next_index() - 1).saturating_sub(after).min(batch.head.records.into());
            records += newer;
            log_bytes += if newer > 0 { batch.body().len() as u64 } else { 0 };
            if membership.is_some() && batch.head.place.number > 0 { found.add(batch) } else { Ok(()) }
        })?;
        let logged_time = contents.logged_time(&end);
        let End { mut last, mut tail, last_batches, .. } = end;
        let resumes = tail.is_some() && !options.other_data;
        if tail.is_some() && !options.replaces_deleted && membership.is_none() {
            reserve::reuse_unfinished_snapshot(&*disk, &mut contents.files, options.segment_bytes);
        }
        contents.prepare_files(&*disk, resumes, membership.is_some())?;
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
        let snapshot = contents.snapshot;
        manifest.expect_snapshot(snapshot.as_ref().map(|snapshot| (snapshot.index, snapshot.bytes)));
        let (snapshot_index, snapshot_bytes) = snapshot.as_ref().map_or((0, 0), |found| (found.index, found.bytes));
        let shared = Arc::new(Shared::new(options, membership.is_some(), Position { term, index: last }, log_bytes));
        shared.data_size.set_snapshot(snapshot_index, snapshot_bytes, Default::default());
        let open_member = |membership| {
            Member::open(membership, Arc::clone(&shared), Arc::clone(&manifest), found, is_new, Arc::clone(&clock))
        };
        let member = membership.map(open_member).transpose().map_err(WalError::Membership)?;
        let (on_disk, named, bytes) = (Arc::clone(&disk), Arc::clone(&manifest), options.segment_bytes);
        let log = match &tail {
            Some(tail) => Log::resume(on_disk, named, bytes, last + 1, tail, last_batches),
            None => Log::begin(on_disk, named, bytes, last + 1),
        };
        let log = log.map_err(io(&segment_name(tail.as_ref().map_or(last + 1, |tail| tail.first))))?;
        shared.set_has_spare_files(!contents.files.snapshots.is_empty());
        let cluster = member.as_ref().map(Member::cluster);
        reserve::remove_unwritable_reserves(&*disk);
        restore_reserve(&*disk, &shared, &shared.reserve.lock(&*disk));
        let mut writer = Writer::new(Arc::clone(&shared), log, clock, member);
        writer.prepare().map_err(io("the newest segment"))?;
        let (thread, checked, anchor, lock) = (None, snapshot, logged_time.anchor, None);
        // A node of a cluster counts only what is committed.
        let last = cluster.as_ref().map_or(last, |cluster| cluster.revealed().index);
        let wal =
            Self { disk, manifest, shared, thread, term, last, logged_time, anchor, checked, records, cluster, lock };
        Ok((wal, writer))
    }

    /// Keeps `lock` until the log is closed and no thread uses its files.
    pub fn keep(&mut self, lock: impl Send + Sync + 'static) {
        self.lock = Some(Arc::new(lock));
    }

    /// The Raft node of this log, for other threads; `None` on a single server.
    pub fn node(&self) -> Option<NodeHandle> {
        let cluster = self.cluster.clone()?;
        Some(NodeHandle { shared: Arc::clone(&self.shared), cluster })
    }

    /// The server time that was logged when the log was opened.
    pub fn logged_time(&self) -> LoggedTime {
        self.logged_time
    }

    /// How many records come after the snapshot that a recovery begins with.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Asks the operating system whether the disk has `needed` free bytes.
    fn check_disk(&self, needed: u64) -> Result<(), Full> {
        let is_full = self.shared.counts() && self.disk.free_bytes().is_some_and(|free| free < needed);
        if is_full { Err(Full::no_space()) } else { self.check_unknown_size() }
    }
}

impl Journal for Wal {
    fn records(&self) -> bool {
        true
    }

    fn check_space(&self, class: WriteClass) -> Result<(), Full> {
        let follows = self.cluster.as_ref().is_some_and(|cluster| cluster.leads_in().is_none());
        if follows && !is_made(Mistake::ExecuteUnasked) {
            return Err(Full("this node does not lead its cluster".to_owned()));
        }
        self.shared.check_space(class)?;
        // The writer notices a full disk only after each batch. Many writes meanwhile must not take the reserve,
        // or so much of it that the writer discards them.
        let (backlog, segment) = (self.shared.backlog_bytes(), self.shared.segment_bytes());
        if class < WriteClass::Release {
            return if backlog < segment / 4 { Ok(()) } else { self.check_disk(backlog + segment) };
        }
        // The writer has reserved the space for the batch that it is writing. And releases need no further segment.
        if backlog < segment / 3 {
            return Ok(());
        }
        let queued_bytes = self.shared.queue().record_bytes() as u64;
        self.check_disk(queued_bytes + segment / 4)
    }

    fn check_size(&self, bytes: usize) -> Result<(), Full> {
        let (entries, space) = (bytes as u64 + self.shared.backlog_bytes(), self.shared.space());
        self.shared.majority.check(self.shared.segment_bytes() / 4, entries)?;
        if entries < self.shared.segment_bytes().min(space) / 4 {
            return Ok(());
        }
        // The log may get no space although the disk has some: there are quotas, and limits for the number of files.
        if space < u64::MAX {
            return Err(Full::no_space());
        }
        // After large entries the log reserves another segment, which needs space, too.
        self.check_disk(entries + self.shared.segment_bytes())
    }

    fn check_growth(&self, bytes: usize) -> Result<(), Full> {
        let fits = self.shared.data_size.admit_entry(bytes as u64 + self.shared.uncounted_bytes());
        if fits { Ok(()) } else { Err(Full::no_space()) }
    }

    fn growth_bytes_max(&self) -> usize {
        self.shared.data_size.growth_bytes_max().saturating_sub(self.shared.uncounted_bytes()) as usize
    }

    fn count_unlogged(&mut self, bytes: usize) {
        self.shared.data_size.add_unlogged_bytes(bytes as u64);
    }

    fn note_used_memory(&self, bytes: u64) {
        self.shared.data_size.set_memory_bytes(bytes);
    }

    fn check_unknown_size(&self) -> Result<(), Full> {
        if self.shared.refuses_large_entries() { Err(Full::no_space()) } else { Ok(()) }
    }

    fn append(&mut self, entry: &Entry) -> Position {
        assert!(
            self.cluster.as_ref().is_none_or(|cluster| cluster.leads_in().is_some() || cluster.is_lost()),
            "a follower decides"
        );
        self.last = self.shared.append(entry);
        self.last()
    }

    fn last(&self) -> Position {
        Position { term: self.term, index: self.last }
    }

    fn progress(&self) -> Progress {
        if let Some(cluster) = &self.cluster {
            let committed = cluster.revealed().min(self.last());
            let good = Progress::Good { committed, durable: committed };
            return if cluster.is_lost() { Progress::Lost { after: committed } } else { good };
        }
        let at = |index| Position { term: self.term, index };
        if self.shared.is_lost() {
            return Progress::Lost { after: at(self.shared.durable()) };
        }
        let durable = if self.shared.counts() { at(self.shared.durable()) } else { Position::default() };
        Progress::Good { committed: at(self.shared.committed(self.last)), durable }
    }

    fn written(&self) -> Position {
        let written = || Position { term: self.term, index: self.shared.written() };
        if self.shared.counts() { self.progress().committed() } else { written() }
    }

    fn is_lost(&self) -> bool {
        self.cluster.as_ref().map_or_else(|| self.shared.is_lost(), |cluster| cluster.is_lost())
    }

    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        let committed = if let Some(cluster) = &self.cluster {
            let last = self.last();
            let is_done = || cluster.is_lost() || cluster.leads_in().is_none() || cluster.revealed() >= last;
            self.shared.wait_until(is_done).map_err(|error| error.to_string())?;
            let (number, last) = cluster.recover();
            (self.term, self.last) = (last.term, last.index);
            self.shared.restart(last);
            Some(number)
        } else {
            if self.shared.is_lost() {
                (self.term, self.last) = (self.term + 1, self.shared.durable());
                self.shared.restart(self.last());
            }
            self.shared.wait_until_durable(self.last()).map_err(|error| error.to_string())?;
            None
        };
        let mut read = || Contents::find(&*self.disk, self.checked.take())?.read(&*self.disk, committed, take);
        let last = if let Some(cluster) = &self.cluster { cluster.while_reading(read) } else { read() };
        let last = last.map_err(|error| error.to_string())?;
        if committed.is_none() && last != self.last {
            return Err(format!("someone has changed the log: it ends with record {last}, not {}", self.last));
        }
        Ok(())
    }

    fn take_committed(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        cluster.take_committed(&mut |position, entry| {
            self.last = position.index;
            take(entry)
        })
    }

    fn try_lead(&mut self) -> Option<u64> {
        let Some(cluster) = &self.cluster else { return Some(0) };
        if let Some(last) = cluster.try_lead() {
            self.last = last.index;
            self.shared.restart(last);
        }
        cluster.leads_in()
    }

    fn transfer_leadership(&mut self, to: NodeId) -> bool {
        let is_started = self.cluster.as_ref().is_some_and(|cluster| cluster.resign(self.last()));
        if is_started {
            self.shared.transfer_leadership(to);
        }
        is_started
    }

    fn confirm_leadership(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| {
            let question = cluster.ask();
            self.shared.ask(question);
            question
        })
    }

    fn confirmed(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.confirmed())
    }

    fn read_committed(&self) -> Option<ReadCommitted> {
        if let Some(cluster) = self.cluster.clone() {
            return Some(Arc::new(move || cluster.ticket()));
        }
        let shared = Arc::clone(&self.shared);
        let position = move || Position { term: shared.term(), index: shared.committed(u64::MAX) };
        Some(Arc::new(move || Ticket { position: position(), question: 0 }))
    }

    fn flush(&self) -> Option<Callback> {
        let shared = Arc::clone(&self.shared);
        Some(Arc::new(move || shared.flush()))
    }

    fn set_on_progress(&mut self, on_progress: Callback) {
        self.shared.set_on_progress(on_progress);
    }

    fn deleted_file(&self) -> Option<String> {
        self.shared.deleted_file()
    }

    fn check_files(&self) {
        if self.cluster.is_none() {
            self.shared.check_files();
        }
    }

    fn begin_snapshot(&mut self) -> Option<Box<dyn Snapshot>> {
        if !self.shared.begin_snapshot() {
            return None;
        }
        let mut last = self.last;
        if let Some(cluster) = &self.cluster {
            self.shared.end_batch();
            let Some(index) = cluster.begin_snapshot(last) else {
                self.shared.end_snapshot();
                return None;
            };
            last = index;
        }
        // Data that are not in the log so far: no earlier file can replace this snapshot.
        let is_base = last == 0 || !self.shared.counts();
        let (disk, manifest, shared) = (Arc::clone(&self.disk), Arc::clone(&self.manifest), Arc::clone(&self.shared));
        let mut snapshot = SnapshotWriter::begin(disk, manifest, shared, last, is_base, self.anchor);
        snapshot.lock = self.lock.clone();
        Some(Box::new(snapshot))
    }

    fn keep_anchor(&mut self, anchor: ClockAnchor) -> bool {
        let changed = self.anchor.replace(anchor) != Some(anchor);
        // Else it is written with the first snapshot.
        if changed
            && self.shared.counts()
            && let Err(error) = self.manifest.update(|parts| parts.anchor = Some(anchor))
        {
            log_warning(&format!("Cannot write {MANIFEST}: {error}. Leases may last longer after the next start"));
            return false;
        }
        true
    }

    fn failure(&self) -> Option<String> {
        self.shared.failure()
    }

    fn close(&mut self) -> Result<(), String> {
        self.shared.close();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was reported when it happened.
            let _ = thread.join();
        }
        self.failure().or_else(|| self.shared.is_lost().then(|| NO_SPACE.to_owned())).map_or(Ok(()), Err)
    }

    fn memory_bytes(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.status().memory_bytes)
    }

    fn sync_soon(&mut self) {
        self.shared.sync_soon();
    }

    fn wait_until_durable(&self) -> bool {
        self.cluster.is_some() || self.shared.wait_unless_full(self.last())
    }

    fn set_fsync(&mut self, policy: FsyncPolicy) {
        self.shared.set_policy(policy);
    }

    fn followers_with(&self, position: Position) -> usize {
        self.cluster.as_ref().map_or(0, |cluster| cluster.followers_with(position.index))
    }

    fn status(&self) -> Option<WalStatus> {
        let peers = self.cluster.as_ref().map_or(Vec::new(), |cluster| cluster.peers());
        Some(WalStatus { peers, ..self.shared.status() })
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        // The thread has logged an error.
        let _ = self.close();
    }
}

/// The steps of a start before the log is read: checks, repairs, and the founding of a cluster.
fn prepare_directory(
    disk: &Arc<dyn Disk>,
    options: &WalOptions,
    membership: Option<&Membership>,
) -> Result<(), WalError> {
    check_usable(&**disk, options, membership.is_some())?;
    repair::undo_unfinished_start(disk, options.segment_bytes)?;
    drop_cached_tail(&**disk).map_err(WalError::io("the newest segment"))?;
    if options.repair || options.replaces_deleted {
        repair::repair(disk, options.replaces_deleted)?;
    }
    if let Some(Membership { options: RaftOptions { node, is_founder: true, former, .. }, .. }) = membership {
        founding::found_cluster(disk, options, *node, *former)?;
    }
    Ok(())
}

/// Writes a line to the server's log.
fn log_warning(text: &str) {
    tracing::warn!("{text}");
}

/// The text of an error, as C programs print it.
fn error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}
