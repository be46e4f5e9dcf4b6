//! Opens, compacts, replaces and closes the journal, and loads the data at the start of the server.
//!
//! The journal is the log on disk with `appendonly yes`, and otherwise [`Memory`], which keeps nothing.

use super::Engine;
use super::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use super::directory::{DirectoryGuard, FILE as LOCK_FILE};
use super::saving::{LastOmission, Purpose};
use crate::command::{CommandError, Flags, Group, Spec, args};
use crate::config::{Config, Fsync};
use crate::journal::{
    Callback, FsyncPolicy, Journal, Membership, Memory, Wal, WalError, WalOptions, WalReader, WriteClass,
};
use crate::reply::Sink;
use crate::time::{Deadline, LoggedTime, Millis};
use std::fs::DirEntry;
use std::io::{self, ErrorKind::NotADirectory};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(crate) const COMMANDS: &[ServerCommand] = &[BGREWRITEAOF];

/// The pause after a failed compaction before the server starts another one by itself.
const RETRY_S: i64 = 60;
/// The shortest such pause while the disk is full.
const FULL_RETRY_S: i64 = 3;
/// The shortest pause between compactions on a full disk if little was logged since the last one.
const FULL_INTERVAL_S: i64 = 10;

/// The engine checks whether a compaction is due each time it has appended this many bytes. Clients can fill a small
/// disk between two ticks.
const CHECK_INTERVAL_BYTES: usize = 256 << 10;

const BGREWRITEAOF: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Starts to compact the log: replaces its entries by a snapshot of the current data.",
        complexity: "O(1); the compaction runs in the background.",
        ..Spec::new(
            "bgrewriteaof",
            1,
            Group::Server,
            Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING),
        )
    },
    bgrewriteaof,
);

fn bgrewriteaof(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    match cx.engine.running_snapshot() {
        running if running == Some(Purpose::Journal) || cx.engine.local.log_start.is_some() => {
            return Err(CommandError::Text("ERR Background append only file rewriting already in progress"));
        }
        // Not inside a transaction or a script: its changes are already in State, but not in the log.
        running if running.is_some() || cx.context != Context::Direct => {
            cx.engine.local.compactions.scheduled = true;
            out.status("Background append only file rewriting scheduled");
        }
        _ => {
            cx.engine.compact().map_err(|_| {
                CommandError::Text(
                    "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.",
                )
            })?;
            out.status("Background append only file rewriting started");
        }
    }
    Ok(Flow::Next)
}

/// Statistics of compactions, and whether one is scheduled.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    /// The number of started compactions.
    pub(crate) count: u64,
    /// The number of failed compactions since the last successful one.
    pub(crate) failures: u64,
    /// The duration of the last one.
    pub(crate) duration_s: Option<i64>,
    /// A compaction must start when no other snapshot is running.
    pub(crate) scheduled: bool,
    /// The time when the last one started.
    last_start: Option<Millis>,
    /// The greatest number of keys since then.
    most_keys: usize,
    /// The bytes that were appended since the engine last checked whether a compaction is due.
    unchecked_bytes: usize,
    pub(super) last_omission: LastOmission,
}

impl Compactions {
    /// Whether the timer must call [`Engine::compact_if_due`].
    pub(super) fn is_check_due(&self) -> bool {
        self.unchecked_bytes >= CHECK_INTERVAL_BYTES
    }
}

/// The policy of the journal for a value of `appendfsync`.
pub(super) fn fsync_policy(fsync: Fsync) -> FsyncPolicy {
    match fsync {
        Fsync::Always => FsyncPolicy::Always,
        Fsync::EverySecond => FsyncPolicy::EverySecond,
        Fsync::Never => FsyncPolicy::Never,
    }
}

/// Warns if replies do not wait for the disk. Many users copy `appendfsync everysec` from the default `redis.conf`.
fn warn_of_early_replies(config: &Config) {
    if config.appendfsync != Fsync::Always {
        tracing::warn!(
            "Clients can lose locks if the machine crashes: replies do not wait for the disk. `appendfsync always` \
             prevents that"
        );
    }
}

/// Opens the journal of the settings, and returns it with the server time that the clock must
/// [continue](crate::time::Clock::resume). `guard` holds the locks on the directories of the settings; a log keeps it
/// until it is closed.
///
/// # Errors
/// The path of the log, and what is wrong with it.
pub fn open_journal(config: &Config, guard: &DirectoryGuard) -> Result<(Box<dyn Journal>, LoggedTime), String> {
    if !config.appendonly {
        return Ok((Box::new(Memory::new()), LoggedTime::default()));
    }
    let log = open_log(config, guard, 0, false)?;
    let time = log.logged_time();
    Ok((Box::new(log), time))
}

/// Opens the log of a node of a cluster. `guard` is as for [`open_journal`].
///
/// # Errors
/// The path of the log, and what is wrong with it.
pub fn open_member_log(config: &Config, guard: &DirectoryGuard, membership: Membership) -> Result<Wal, String> {
    let options = WalOptions { repair: config.repair, ..WalOptions::default() };
    let (dir, access) = (config.log_dir(), guard.log.lock_arc());
    let mut log =
        Wal::open_member(&dir, &options, membership).map_err(|error| format!("{}: {error}", dir.display()))?;
    log.keep((access, guard.clone()));
    Ok(log)
}

/// The data of an earlier server that a server finds in its directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlierData {
    /// There are none.
    Absent,
    /// The log of holdfast.
    Log,
    /// Files of redis-server, or `dump.rdb` without a log or with an older one.
    Other,
}

impl EarlierData {
    /// Looks for the data of a server with these settings.
    pub fn find(config: &Config) -> Self {
        let may_exist = |file: &PathBuf| file.try_exists().unwrap_or_else(|error| error.kind() != NotADirectory);
        let (log_dir, has_aof) = (config.log_dir(), aof_files(config).iter().any(may_exist));
        if Wal::exists(&log_dir) && !(has_aof && is_log_empty(&log_dir)) && !is_image_newer(config) {
            Self::Log
        } else if has_aof || has_log_files(config) || may_exist(&config.dir.join(&config.dbfilename)) {
            Self::Other
        } else {
            Self::Absent
        }
    }

    /// Whether the only data are an append-only file, or `dump.rdb`. With both, it is unknown which one is current.
    pub(crate) fn is_backup(config: &Config) -> bool {
        let (log_dir, has_aof) = (config.log_dir(), aof_files(config).iter().any(|file| file.exists()));
        has_aof != config.dir.join(&config.dbfilename).exists()
            && if Wal::exists(&log_dir) { is_log_empty(&log_dir) } else { has_aof || !has_log_files(config) }
    }
}

/// A failed import leaves an empty log.
fn is_log_empty(dir: &Path) -> bool {
    WalReader::open(dir).and_then(|log| log.logged_time()).is_ok_and(|time| time.is_none())
}

/// The value of a setting as CONFIG GET returns it.
pub(super) fn setting(config: &Config, name: &[u8]) -> String {
    let found = config.query(&[name]);
    found.first().map_or(String::new(), |(_, value)| String::from_utf8_lossy(value).into_owned())
}

/// The append-only file of Redis 6, and the manifest of Redis 7.
fn aof_files(config: &Config) -> [PathBuf; 2] {
    let name = setting(config, b"appendfilename");
    [config.dir.join(&name), config.log_dir().join(name + ".manifest")]
}

/// Whether the directory of the log has files of holdfast or redis-server.
fn has_log_files(config: &Config) -> bool {
    let is_log = |file: io::Result<DirEntry>| file.is_ok_and(|file| file.file_name() != LOCK_FILE);
    std::fs::read_dir(config.log_dir()).is_ok_and(|mut files| files.any(is_log))
}

/// Whether `dump.rdb` is newer than all files of the log. Then the server has probably continued without the log.
fn is_image_newer(config: &Config) -> bool {
    let Ok(image) = config.dir.join(&config.dbfilename).metadata() else { return false };
    let files = std::fs::read_dir(config.log_dir()).into_iter().flatten().flatten();
    let log_times = files.filter(|file| file.file_name() != LOCK_FILE).filter_map(|file| file.metadata().ok());
    // In a copy of the directory, `dump.rdb` can have a slightly later time.
    log_times.map(|file| file.mtime()).max().is_some_and(|log_s| image.mtime() > log_s + 1)
}

/// Warns that the server starts without the data in `file`.
fn warn_if_exists(file: &Path, reason: &str) {
    if file.exists() {
        tracing::warn!("{} is not loaded, because {reason}", file.display());
    }
}

/// The most expired keys that the server deletes at its start. The timer deletes the others, because leases run while
/// clients cannot connect.
const EXPIRIES_AT_START_MAX: usize = 10_000;

/// Opens the log. `term` is 0 at the start of the server. It is greater if the server has been running without a log:
/// then the data in the log are not those of the server. For `replaces_deleted` see [`WalOptions`]. Waits until no
/// thread of this process uses the log.
pub(super) fn open_log(
    config: &Config,
    guard: &DirectoryGuard,
    term: u32,
    replaces_deleted: bool,
) -> Result<Wal, String> {
    warn_of_early_replies(config);
    let (fsync, repair, other_data) = (fsync_policy(config.appendfsync), config.repair, term > 0);
    let options = WalOptions { fsync, repair, other_data, replaces_deleted, ..Default::default() };
    let (dir, access) = (config.log_dir(), guard.log.lock_arc());
    guard.lock_files().map_err(|error| error.to_string())?;
    let opened = match Wal::open(&dir, &options, term) {
        // The server needs no data of the old log, because its first snapshot replaces them.
        Err(WalError::Corrupt { .. } | WalError::Missing { .. }) if other_data => {
            tracing::warn!("The old log in {} is damaged. The server replaces it", dir.display());
            Wal::open(&dir, &WalOptions { replaces_deleted: true, ..options }, term)
        }
        opened => opened,
    };
    let mut log = opened.map_err(|error| format!("{}: {error}", dir.display()))?;
    log.keep((access, guard.clone()));
    Ok(log)
}

impl Engine {
    /// Must be called once at the start, after the journal has been replayed. Loads `dump.rdb` or imports the log of
    /// redis-server if the settings say so, extends leases by `restart-lease-grace`, and deletes expired keys.
    /// `replay_us` is the duration of the replay.
    ///
    /// # Errors
    /// The file that cannot be loaded, and the reason. The server must not start without these data.
    pub fn finish_startup(&mut self, replay_us: i64) -> Result<(), String> {
        if self.local.config.is_clustered() {
            // The leader decides about the data, and it has no other source than the log.
            return Ok(());
        }
        if !self.local.config.appendonly {
            if has_log_files(&self.local.config) {
                let log_dir = self.local.config.log_dir();
                tracing::warn!("The log in {} is not loaded, because appendonly is no", log_dir.display());
            }
            self.load_image().map_err(|error| format!("Cannot load the data: {error}"))?;
            self.keep_image_current();
        } else if self.journal.last().index > 0 || self.journal.status().is_some_and(|log| log.snapshot_bytes > 0) {
            tracing::info!("DB loaded from append only file: {:.3} seconds", replay_us as f64 / 1e6);
            self.count_loaded_data();
            for file in aof_files(&self.local.config) {
                warn_if_exists(&file, "holdfast has its own log. Any later changes by redis-server are missing");
            }
        } else if self.import_aof()?.is_none() {
            warn_if_exists(&self.local.config.dir.join(&self.local.config.dbfilename), "appendonly is yes");
        }
        self.replica.read_clock();
        self.apply_wall_clock_step();
        // The owners of session locks could not connect while the data were loaded.
        let start = self.replica.clock.now();
        self.replica.restart_session_locks();
        self.rewind_clock(start);
        let grace_ms = self.local.config.restart_lease_grace_ms;
        if grace_ms > 0 {
            self.extend_leases(grace_ms);
            // Otherwise the first renewals would wait until the disk has these entries.
            let start = self.replica.clock.now();
            self.journal.wait_until_durable();
            self.rewind_clock(start);
        }
        for _ in 0..EXPIRIES_AT_START_MAX {
            if self.defers_expiry() || !self.replica.expire_one() {
                break;
            }
            self.notify_of_changes(None);
            self.finish_command();
        }
        self.local.request_timer(self.replica.now);
        Ok(())
    }

    /// Moves the deadline of each key to `grace_ms` after the old deadline, but at most to `grace_ms` after now. Never
    /// shortens a lease. Then sets the clock back by the duration of this call: a million leases take seconds.
    pub(super) fn extend_leases(&mut self, grace_ms: i64) {
        self.extend_leases_at(self.replica.now, grace_ms);
    }

    /// Repeats the last [`Engine::extend_leases`] unless its time has ended. Must be called after a loss, because the
    /// journal may lack the extensions.
    pub(super) fn repeat_lease_extension(&mut self) {
        if let Some((at, grace_ms)) = self.local.lease_extension.filter(|(at, ms)| self.replica.now.since(*at) < *ms) {
            self.extend_leases_at(at, grace_ms);
        }
    }

    fn extend_leases_at(&mut self, now: Millis, grace_ms: i64) {
        let start = self.replica.clock.now();
        self.local.lease_extension = Some((now, grace_ms));
        let extended = |deadline: Deadline| {
            let at = Millis(deadline.at.0.min(now.0).saturating_add(grace_ms));
            (at > deadline.at).then_some(Deadline { at, ..deadline })
        };
        let extended = self.replica.state.map_deadlines(extended);
        let count = extended.len();
        for (db, key, deadline) in extended {
            // With this time, the handle also finds keys whose deadline has passed.
            let mut keys = self.replica.state.db_handle(&mut self.replica.recorder, db, Millis(i64::MIN));
            keys.set_deadline(&key, deadline);
            keys.changed_by(&key, None, 1);
            if self.journal.check_space(WriteClass::Update).is_ok() && self.check_entry_size(key.len()).is_ok() {
                // If this is not logged, the next start extends the lease again.
                args::log_words(&[b"PEXPIREAT", &key], deadline, |words| self.replica.recorder.log(db, words));
            }
            self.notify_of_changes(None);
            // Not `finish_command`: serving blocked clients would advance the time.
            self.finish_changes();
        }
        if count > 0 {
            tracing::info!("Extended {count} leases by up to {grace_ms} ms");
        }
        self.rewind_clock(start);
    }

    /// Calls `on_progress` after each advance of the commit position, also if the journal is replaced. The callback
    /// runs on a thread of the journal and must not lock the engine.
    pub fn set_on_progress(&mut self, on_progress: Callback) {
        self.journal.set_on_progress(Callback::clone(&on_progress));
        self.local.on_progress = Some(on_progress);
    }

    /// A function that reads the greatest ticket whose output can be sent, without the engine; `None` if the journal
    /// commits every entry at once.
    pub fn read_committed(&self) -> Option<crate::journal::ReadCommitted> {
        self.journal.read_committed()
    }

    /// A function that makes the journal write appended entries, without the engine; `None` if the journal always does
    /// so itself.
    pub fn journal_flush(&self) -> Option<Callback> {
        self.journal.flush()
    }

    /// Whether the engine has appended entries since the last call. If so, the caller must call
    /// [`Engine::journal_flush`] soon; it may collect more entries before.
    pub fn take_appended(&mut self) -> bool {
        std::mem::take(&mut self.local.appended)
    }

    /// Replaces the journal, and returns the old one.
    pub(crate) fn replace_journal(&mut self, mut journal: Box<dyn Journal>) -> Box<dyn Journal> {
        if let Some(on_progress) = &self.local.on_progress {
            journal.set_on_progress(Callback::clone(on_progress));
        }
        journal.keep_anchor(self.replica.clock.anchor());
        let before = std::mem::replace(&mut self.journal, journal);
        self.local.journals_changed += 1;
        self.replica.recorder.set_recording(self.wants_entries());
        debug_assert!(!self.journal.records() || self.replica.recorder.is_recording(), "the journal gets all changes");
        before
    }

    /// This server has become a node of a cluster: uses the log that `open` returns from now on.
    ///
    /// # Errors
    /// The error of `open`, or the log cannot be read.
    pub fn join_cluster(
        &mut self,
        open: impl FnOnce(&Config, &DirectoryGuard) -> Result<Wal, String>,
    ) -> Result<(), String> {
        let log = open(&self.local.config, &self.local.directory_guard)?;
        drop(self.replace_journal(Box::new(log)));
        self.rebuild()
    }

    /// CONFIG SET appendfsync.
    pub(crate) fn apply_fsync(&mut self) {
        if self.journal.status().is_some() {
            warn_of_early_replies(&self.local.config);
        }
        self.journal.set_fsync(fsync_policy(self.local.config.appendfsync));
    }

    /// Starts to compact the log. Does nothing if there is no log; Redis would write one.
    pub(super) fn compact(&mut self) -> io::Result<()> {
        self.report_used_memory();
        let compactions = &mut self.local.compactions;
        compactions.count += 1;
        compactions.scheduled = false;
        compactions.last_start = Some(self.replica.clock.now());
        compactions.most_keys = self.replica.state.key_count();
        self.local.stats.background_jobs += 1;
        match self.snapshot_journal() {
            Ok(true) => {
                tracing::info!("Background append only file rewriting started");
                Ok(())
            }
            Ok(false) if self.journal.status().is_none() => Ok(()),
            Ok(false) => self.compaction_failed(io::Error::other("the log cannot begin a snapshot")),
            Err(error) => self.compaction_failed(error),
        }
    }

    fn compaction_failed(&mut self, error: io::Error) -> io::Result<()> {
        self.local.compactions.failures += 1;
        tracing::warn!("Can't rewrite append only file in background: {error}");
        Err(error)
    }

    /// Records the result of the running compaction.
    pub(crate) fn compaction_ended(&mut self, outcome: &io::Result<()>, took_ms: i64) {
        let compactions = &mut self.local.compactions;
        compactions.duration_s = Some(took_ms / 1000);
        match outcome {
            Ok(()) => {
                compactions.failures = 0;
                tracing::info!("Background AOF rewrite finished successfully");
            }
            Err(error) => {
                compactions.failures += 1;
                tracing::warn!("Background AOF rewrite terminated with error: {error}");
            }
        }
        self.first_snapshot_ended(outcome);
    }

    /// Must be called for each entry that is appended.
    pub(super) fn count_for_compaction(&mut self, bytes: usize) {
        let compactions = &mut self.local.compactions;
        let was_due = compactions.is_check_due();
        compactions.unchecked_bytes += bytes;
        if compactions.is_check_due() && !was_due {
            self.local.request_timer(self.replica.now);
        }
    }

    /// Starts to compact the log if it has grown by `auto-aof-rewrite-percentage`, if the disk is full, or if a
    /// compaction is scheduled.
    pub(crate) fn compact_if_due(&mut self) {
        self.report_used_memory();
        // Only a single server omits expired keys from its snapshots.
        let (omits_keys, leads) = (self.has_expired_keys() && self.replica.term() == 0, self.replica.leads());
        let (config, compactions) = (&self.local.config, &mut self.local.compactions);
        let keys = self.replica.state.key_count();
        compactions.most_keys = compactions.most_keys.max(keys);
        if self.local.snapshot.is_some() {
            return;
        }
        compactions.unchecked_bytes = 0;
        let status = self.journal.status();
        if status.as_ref().is_some_and(|status| status.has_snapshot_under_way) {
            return;
        }
        if status.as_ref().is_none_or(|status| status.write_error.is_none()) {
            self.local.quota.refill();
        }
        // After FLUSHALL, for example. A snapshot then takes less space than the last one, and the disk may have it.
        let has_shrunk = keys < compactions.most_keys / 2;
        let is_full =
            status.as_ref().is_some_and(|status| status.wants_snapshot || has_shrunk && status.write_error.is_some());
        // Even a short entry can delete a large value or begin a new segment.
        let may_free_space =
            leads && status.as_ref().is_some_and(|it| it.write_error.is_some() && (it.log_bytes > 0 || omits_keys));
        let duration_s = compactions.duration_s.unwrap_or(0);
        let pause_s = match (compactions.failures, is_full) {
            (_, false) if may_free_space => (2 * duration_s).clamp(FULL_INTERVAL_S, RETRY_S),
            // Someone may have deleted large values or other files, and the space for renewals does not last long.
            (1.., true) if !has_shrunk => (2 * duration_s).clamp(FULL_RETRY_S, RETRY_S),
            (1.., false) if !has_shrunk => RETRY_S,
            // The server refuses writes until the compaction has freed space.
            (_, true) => 0,
            (_, false) => config.auto_aof_rewrite_min_interval_s,
        };
        // The clock can go back when this node becomes the leader, because it takes the previous leader's time.
        let passed_ms = compactions.last_start.map(|start| self.replica.clock.now().since(start));
        let pause_ended = passed_ms.is_none_or(|passed_ms| passed_ms < 0 || passed_ms >= pause_s * 1000);
        let has_grown = status.is_some_and(|status| {
            let percentage = config.auto_aof_rewrite_percentage;
            let base = status.snapshot_bytes.max(1);
            percentage > 0
                && status.log_bytes >= config.auto_aof_rewrite_min_bytes
                && status.log_bytes / base >= percentage / 100
                && status.log_bytes * 100 / base >= percentage
        });
        if compactions.scheduled || ((has_grown || is_full || may_free_space) && pause_ended) {
            // After an error, which is logged, the next tick tries again.
            let _ = self.compact();
        }
    }

    /// DEBUG LOADAOF: rebuilds State from the log, as a restart does. Sends no notifications about changed keys. In
    /// a cluster, or if the log lacks changes, copies State instead.
    ///
    /// # Errors
    /// The reason why the log cannot be read. The server then ends, as in Redis, because State is incomplete.
    pub(crate) fn reload_log(&mut self) -> Result<(), String> {
        self.finish_snapshot_scan();
        // The log lacks the changes of the running transaction.
        let is_incomplete = self.local.log_start.is_some() || !self.replica.recorder.effects.is_empty();
        // A leader could lose its leadership while it reads the log, and would not notice that.
        let reads_log = self.journal.status().is_some() && self.replica.term() == 0;
        if !reads_log || is_incomplete || !self.journal.wait_until_durable() {
            let mut copy = self.replica.copy_state()?;
            copy.attach_sessions(self.replica.state.detach_sessions());
            self.replica.state = copy;
            self.reload_functions();
        } else if !self.journal.is_lost() {
            // After a loss the end of the turn rebuilds State, when it has closed all connections.
            self.rebuild().inspect_err(|error| self.end_without_data(error))?;
        }
        self.local.request_timer(self.replica.now);
        Ok(())
    }

    /// Writes and syncs all entries, closes the journal and releases the locks on the directories. No command runs
    /// after that. Must be called at the end of the server.
    ///
    /// # Errors
    /// Why the newest entries may not be on the disk. Replies that wait for them are not sent, and the
    /// directories stay locked.
    pub fn close_journal(&mut self) -> Result<(), String> {
        self.halted = true;
        self.replica.read_clock();
        self.log_time();
        self.local.log_start = None;
        self.journal.close()?;
        self.journal = Box::new(Memory::refusing(self.journal.last().term, "the server ends".to_owned()));
        self.local.directory_guard = DirectoryGuard::default();
        self.release_unused_directories();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transcript::{Scratch, config_of};
    use std::time::Duration;

    #[test]
    fn file_of_redis_counts_as_data_until_it_is_imported() {
        let dir = Scratch::new();
        let config = config_of(&["--dir", dir.text()]);
        assert_eq!(EarlierData::find(&config), EarlierData::Absent);
        std::fs::write(config.dir.join("appendonly.aof"), "").expect("a file");
        assert_eq!(EarlierData::find(&config), EarlierData::Other);
        let mut log = Wal::open(&config.log_dir(), &WalOptions::default(), 0).expect("a directory");
        assert_eq!(EarlierData::find(&config), EarlierData::Other);
        log.append(&crate::journal::Entry { at: Millis(1), effects: Default::default() });
        log.close().expect("a sound disk");
        assert_eq!(EarlierData::find(&config), EarlierData::Log);
    }

    #[test]
    fn log_does_not_count_if_the_image_is_newer() {
        let dir = Scratch::new();
        let config = config_of(&["--dir", dir.text()]);
        Wal::open(&config.log_dir(), &WalOptions::default(), 0).expect("a directory").close().expect("a sound disk");
        let image = std::fs::File::create(config.dir.join("dump.rdb")).expect("a file");
        let (now, minute) = (image.metadata().and_then(|it| it.modified()).expect("a time"), Duration::from_secs(60));
        for (time, expected) in [(now - minute, EarlierData::Log), (now + minute, EarlierData::Other)] {
            image.set_modified(time).expect("a file");
            assert_eq!(EarlierData::find(&config), expected);
        }
    }
}
