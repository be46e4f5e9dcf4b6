//! SAVE, BGSAVE, LASTSAVE and save points: they write all data into an RDB image, the file `dump.rdb`.
//!
//! If the disk of that file hangs, a save point delays no client, but it prevents compactions, because only one
//! snapshot runs at a time. SAVE delays all clients, and so do FLUSHALL and SHUTDOWN if they save.

use super::follower_saves::{SaveCommand, SaveOutcome};
use super::{Persistence, SnapshotKind, SnapshotStream, Storage};
use crate::base::time::{Clock, Millis};
use crate::config::Config;
use crate::data_types::rdb::{ImageOptions, Strings};
use crate::database::command::{Categories, CommandError, Flags, Group, Spec, args};
use crate::database::exchange::{ImageFile, SettingNotes, image_format, keep_foreign_image};
use crate::database::keyspace::Recorder;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) const COMMANDS: &[ServerCommand] = &[SAVE, BGSAVE, LASTSAVE];

/// The pause after a failed background save before the server starts another one by itself.
const RETRY_S: i64 = 5;

const IN_PROGRESS: CommandError = CommandError::Text("ERR Background save already in progress");
const MISCONF: CommandError = CommandError::Text(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may \
     modify the data set are disabled, because this instance is configured to report errors during writes if RDB \
     snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
     error.",
);

const SAVE: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Saves all data to disk. No other command runs during that time.",
        ..Spec::new("save", 1, Group::Server, SAVING.union(Flags::NO_MULTI))
    },
    |cx, out| {
        if cx.pass_to_follower(SaveCommand::Save) {
            return Ok(Flow::Blocked);
        }
        if cx.engine.local.persistence.running_snapshot() == Some(SnapshotKind::Image) {
            return Err(IN_PROGRESS);
        }
        cx.engine.storage().save_image().map_err(refusal)?;
        out.status("OK");
        Ok(Flow::Next)
    },
);

const BGSAVE: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Starts to save the current data to disk, while other commands run.",
        syntax: "[SCHEDULE]",
        history: &[("3.2.2", "Accepts `SCHEDULE`.")],
        ..Spec::new("bgsave", -1, Group::Server, SAVING)
    },
    bgsave,
);

const LASTSAVE: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns the Unix time of the last successful save.",
        categories: Categories::ADMIN.union(Categories::DANGEROUS),
        tips: &["nondeterministic_output"],
        ..Spec::new("lastsave", 1, Group::Server, Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
    },
    |cx, out| {
        if cx.pass_to_follower(SaveCommand::LastSave) {
            return Ok(Flow::Blocked);
        }
        out.int(cx.engine.local.persistence.saves.last_save_s);
        Ok(Flow::Next)
    },
);

const SAVING: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING);

fn bgsave(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let scheduled = match cx.args[1..] {
        [] => false,
        [word] if args::is(word, "SCHEDULE") => true,
        _ => return Err(CommandError::Syntax),
    };
    if cx.pass_to_follower(SaveCommand::BackgroundSave) {
        return Ok(Flow::Blocked);
    }
    match cx.engine.local.persistence.running_snapshot() {
        Some(SnapshotKind::Image) => return Err(IN_PROGRESS),
        running if running.is_some() || cx.context == Context::Exec => {
            if !scheduled && cx.context != Context::Exec {
                return Err(CommandError::Text(
                    "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order \
                     to schedule a BGSAVE whenever possible.",
                ));
            }
            cx.engine.local.persistence.saves.scheduled = true;
            out.status("Background saving scheduled");
        }
        _ => {
            cx.engine.storage().start_background_save().map_err(refusal)?;
            out.status("Background saving started");
        }
    }
    Ok(Flow::Next)
}

/// The reply after a failed save: only `ERR`, as in Redis, because the server's log has the reason. If another server
/// uses the directory, the reply says so.
fn refusal(error: io::Error) -> CommandError {
    match error.kind() {
        io::ErrorKind::ResourceBusy => CommandError::Owned(format!("ERR {error}")),
        _ => CommandError::Text("ERR"),
    }
}

impl Engine {
    /// Begins the background save that the leader has ordered. `None` while the journal of this node is being
    /// compacted.
    pub(crate) fn begin_ordered_save(&mut self) -> Option<SaveOutcome> {
        let began = match self.local.persistence.running_snapshot() {
            Some(SnapshotKind::Image) => Err(IN_PROGRESS),
            Some(_) => return None,
            None => self.storage().start_background_save().map_err(refusal),
        };
        let last_save_s = self.local.persistence.saves.last_save_s;
        Some(began.map(|()| last_save_s).map_err(|error| String::from_utf8_lossy(&error.wire_text()).into_owned()))
    }
}

impl Persistence {
    /// Whether a background save runs, or will start again because a change of the leader has cancelled it.
    pub(crate) fn is_saving(&self) -> bool {
        self.running_snapshot() == Some(SnapshotKind::Image) || self.saves.scheduled && self.saves.was_cancelled()
    }

    /// How the last background save has ended; `None` while it runs. One that was cancelled has failed.
    pub(crate) fn background_save_outcome(&self) -> Option<SaveOutcome> {
        let has_failed = self.saves.failed || self.saves.was_cancelled();
        let outcome = if has_failed { Err("ERR".to_owned()) } else { Ok(self.saves.last_save_s) };
        (!self.is_saving()).then_some(outcome)
    }
}

/// Statistics of saved and loaded images, and whether a save is scheduled.
#[derive(Debug)]
pub(crate) struct Saves {
    /// Unix time of the last successful save, or of the start of the server.
    pub(crate) last_save_s: i64,
    /// The same in server time, so that a step of the wall clock delays no save.
    last_save: Millis,
    /// The value of `Recorder::dirty` at that time.
    pub(crate) saved_dirty: u64,
    /// The value of `Recorder::dirty` when the last background save started.
    dirty_at_start: u64,
    /// When the last background save started.
    last_attempt: Millis,
    /// Whether the last background save failed. A later successful SAVE resets it.
    pub(crate) failed: bool,
    /// The duration of the last background save.
    pub(crate) duration_s: Option<i64>,
    /// The number of started saves.
    pub(crate) count: u64,
    /// A background save must start when no other snapshot is running.
    pub(crate) scheduled: bool,
    /// The number of keys that were loaded from the last image.
    pub(crate) loaded: usize,
    /// The number of keys in that image that had expired.
    pub(crate) expired: usize,
    /// The file into which the running background save writes.
    temporary_file: PathBuf,
    /// Tells the thread of the background save that it must not use that file.
    is_cancelled: Arc<AtomicBool>,
}

impl Saves {
    pub(crate) fn new(clock: &Clock) -> Self {
        Self {
            last_save_s: unix_s(clock),
            last_save: clock.now(),
            saved_dirty: 0,
            dirty_at_start: 0,
            last_attempt: clock.now(),
            failed: false,
            duration_s: None,
            count: 0,
            scheduled: false,
            loaded: 0,
            expired: 0,
            temporary_file: PathBuf::new(),
            is_cancelled: Arc::default(),
        }
    }

    /// Refuses writes with MISCONF if the last background save failed and `stop-writes-on-bgsave-error` is on.
    pub(super) fn check_writes(&self, config: &Config) -> Result<(), CommandError> {
        let refuses = self.failed && config.stop_writes_on_bgsave_error && !config.save.is_empty();
        if refuses { Err(MISCONF) } else { Ok(()) }
    }

    /// The number of changes since the last successful save.
    pub(crate) fn unsaved_changes(&self, recorder: &Recorder) -> u64 {
        recorder.dirty.saturating_sub(self.saved_dirty)
    }

    /// Whether the last background save was cancelled, and no save has succeeded since.
    fn was_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::SeqCst)
    }

    fn note_success(&mut self, saved_dirty: u64, clock: &Clock) {
        // The thread of a cancelled save keeps the old flag.
        self.is_cancelled = Arc::default();
        (self.saved_dirty, self.last_save_s, self.last_save) = (saved_dirty, unix_s(clock), clock.now());
    }
}

fn unix_s(clock: &Clock) -> i64 {
    clock.wall_us().div_euclid(1_000_000)
}

/// Slows down a save, as `rdb-key-save-delay` demands.
struct SaveDelay {
    /// The time to sleep after each key. If negative, the number of keys after which to sleep for one microsecond.
    delay_us: i64,
    keys: i64,
}

impl SaveDelay {
    fn new(config: &Config) -> Self {
        Self { delay_us: config.rdb_key_save_delay_us, keys: 0 }
    }

    fn sleep_after_key(&mut self, clock: &Clock) {
        self.keys += 1;
        if self.delay_us > 0 {
            clock.sleep_us(self.delay_us);
        } else if self.delay_us < 0 && self.keys % self.delay_us == 0 {
            clock.sleep_us(1);
        }
    }
}

fn image_options(config: &Config) -> ImageOptions {
    let strings = if config.rdbcompression { Strings::Compressed } else { Strings::Plain };
    ImageOptions { strings, has_checksum: config.rdbchecksum }
}

/// The name of the file in `dir` into which SAVE writes before it renames the file to `dump.rdb`. redis-server uses the
/// same name.
pub(crate) fn unfinished_image() -> PathBuf {
    PathBuf::from(format!("temp-{}.rdb", std::process::id()))
}

/// The path of `dump.rdb`.
pub(crate) fn image_path(config: &Config) -> PathBuf {
    config.dir.join(&config.dbfilename)
}

impl Storage<'_> {
    /// Saves all data before it returns. Logs an error.
    pub(crate) fn save_image(&mut self) -> io::Result<()> {
        self.cancel_background_save();
        self.own.saves.count += 1;
        let written = self.write_image();
        self.release_unused_directories();
        match written {
            Ok(()) => {
                tracing::info!("DB saved on disk");
                let saves = &mut self.own.saves;
                saves.note_success(self.dataset.recorder.dirty, &self.dataset.clock);
                saves.failed = false;
                Ok(())
            }
            Err(error) => {
                tracing::warn!("Error saving DB on disk as {}: {error}", image_path(self.config).display());
                Err(error)
            }
        }
    }

    /// Cancels a running BGSAVE, whose file could replace a newer one.
    fn cancel_background_save(&mut self) {
        if self.own.running_snapshot() == Some(SnapshotKind::Image) {
            self.cancel_snapshot();
        }
    }

    fn write_image(&mut self) -> io::Result<()> {
        let guard = self.own.directory_locks.lock(&self.config.dir)?;
        guard.lock_files()?;
        let (config, offset_ms) = (self.config, self.dataset.state.wall_offset_ms());
        keep_foreign_image(&image_path(config))?;
        let temporary = config.dir.join(unfinished_image());
        let format = image_format(&self.dataset.state);
        let mut image = ImageFile::create_as(format, &image_path(config), temporary, image_options(config), offset_ms)?;
        image.clock(self.dataset.clock_anchor())?;
        image.lineage(self.own.lineage.as_ref())?;
        image.last_token(self.dataset.state.last_token())?;
        image.settings(&SettingNotes::of(&self.dataset.state.cluster_settings))?;
        self.dataset.state.libraries().values().try_for_each(|code| image.library(code))?;
        let mut delay = SaveDelay::new(self.config);
        for ((db, key, origin), value, deadline, token) in self.dataset.state.all_with_origin_and_token() {
            image.origin(origin)?;
            image.token(token)?;
            image.key(db, key, value, deadline, token)?;
            delay.sleep_after_key(&self.dataset.clock);
        }
        image.finish()
    }

    /// Starts to save the current data in the background. Logs an error. No other snapshot may be running.
    fn start_background_save(&mut self) -> io::Result<()> {
        let saves = &mut self.own.saves;
        saves.count += 1;
        saves.scheduled = false;
        saves.dirty_at_start = self.dataset.recorder.dirty;
        saves.last_attempt = self.dataset.clock.now();
        let config = self.config;
        saves.temporary_file = config.dir.join(format!("temp-{}-{}.rdb", std::process::id(), saves.count));
        saves.is_cancelled = Arc::default();
        let (path, temporary, options) = (image_path(config), saves.temporary_file.clone(), image_options(config));
        let (is_cancelled, offset_ms) = (Arc::clone(&saves.is_cancelled), self.dataset.state.wall_offset_ms());
        let (mut delay, clock, anchor) =
            (SaveDelay::new(self.config), Arc::clone(&self.dataset.clock), self.dataset.clock_anchor());
        let write = move |stream: SnapshotStream| {
            keep_foreign_image(&path)?;
            // Created on this thread, because the disk may hang.
            let mut image = ImageFile::create_as(stream.format, &path, temporary, options, offset_ms)?;
            // After this check, `image_cancelled` removes the file. So the thread cannot rename it over a newer image.
            if is_cancelled.load(Ordering::SeqCst) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            image.clock(anchor)?;
            image.lineage(stream.lineage.as_ref())?;
            image.last_token(stream.last_token)?;
            image.settings(&stream.settings)?;
            stream.libraries.iter().try_for_each(|code| image.library(code))?;
            stream.keys(|key| {
                image.captured_key(&key)?;
                delay.sleep_after_key(&clock);
                Ok(())
            })?;
            image.finish()
        };
        self.own.background_jobs += 1;
        let guard = self.own.directory_locks.lock(&self.config.dir);
        let started = guard.and_then(|guard| {
            guard.begin_locking_files(self.env)?;
            let write_locked = move |stream| guard.lock_files().and_then(|()| write(stream));
            self.begin_snapshot(SnapshotKind::Image, Box::new(write_locked))
        });
        match &started {
            Ok(is_new) => {
                debug_assert!(is_new, "no other snapshot is running");
                tracing::info!("Background saving started");
            }
            Err(error) => {
                tracing::warn!("Can't save in background: {error}");
                self.own.saves.failed = true;
            }
        }
        started.map(drop)
    }

    /// Records the result of the running background save.
    pub(super) fn image_save_ended(&mut self, outcome: &io::Result<()>, took_ms: i64) {
        let saves = &mut self.own.saves;
        saves.failed = outcome.is_err();
        saves.duration_s = Some(took_ms / 1000);
        match outcome {
            Ok(()) => {
                tracing::info!("Background saving terminated with success");
                saves.note_success(saves.dirty_at_start, &self.dataset.clock);
            }
            Err(error) => tracing::warn!("Background saving error: {error}"),
        }
    }

    /// Removes the file of the background save that was cancelled. Its thread ends when it next waits for keys.
    pub(super) fn image_cancelled(&self) {
        tracing::warn!("Background saving was cancelled");
        self.own.saves.is_cancelled.store(true, Ordering::SeqCst);
        // Fails if the thread has not created the file yet, or has renamed or removed it already.
        let _ = std::fs::remove_file(&self.own.saves.temporary_file);
    }

    /// Starts a background save if a save point is reached or a save is scheduled.
    pub(crate) fn save_if_due(&mut self) {
        let (saves, now) = (&self.own.saves, self.dataset.clock.now());
        // The clock can go back when this node becomes the leader, because it takes the previous leader's time.
        let seconds_since = |time: Millis| (now.0 / 1000 - time.0 / 1000).abs();
        if self.own.snapshot.is_some() || (saves.failed && seconds_since(saves.last_attempt) <= RETRY_S) {
            return;
        }
        let changes = saves.unsaved_changes(&self.dataset.recorder);
        let reached =
            |seconds: i64, min_changes: u64| changes >= min_changes && seconds_since(saves.last_save) > seconds;
        let point = self.config.save.iter().find(|point| reached(point.seconds, point.changes));
        if let Some(point) = point {
            tracing::info!("{} changes in {} seconds. Saving...", point.changes, point.seconds);
        }
        if point.is_some() || saves.scheduled {
            // After an error, which is logged, a later tick tries again.
            let _ = self.start_background_save();
        }
    }

    /// A follower ignores save points, but it completes a save that it was asked for while it led.
    pub(crate) fn save_if_scheduled(&mut self) {
        if self.own.saves.scheduled && self.own.snapshot.is_none() {
            // An error is logged, and INFO shows it.
            let _ = self.start_background_save();
        }
    }

    /// FLUSHALL has run. Cancels a running background save, because it saves deleted keys. If there are
    /// save points, saves the empty databases (Redis 7.0).
    pub(crate) fn databases_flushed(&mut self) {
        self.cancel_background_save();
        if !self.config.save.is_empty() {
            // An error is logged, and FLUSHALL still succeeds.
            let _ = self.save_image();
        }
    }
}
