//! [`Persistence`]: all that the server does with files. It appends to the journal, slows down writers, writes
//! snapshots, and locks directories.
//!
//! Its work needs State and the journal, so it runs on a [`Storage`], which borrows those and cannot reach a client or
//! a script. Five files use the whole engine: `load.rs` and `import.rs` replace the data, `journal_control.rs` the
//! journal, `tokens.rs` raises counters, and `follower_saves.rs` blocks clients.

mod backpressure;
pub(crate) mod compaction;
mod directory;
pub(crate) mod follower_saves;
pub(crate) mod image;
mod import;
mod journal_control;
mod leases;
mod lineage;
mod load;
mod omitted_keys;
mod opening;
mod snapshot;
mod stored_data;
mod stream;
mod tokens;

pub(crate) use directory::{DirectoryGuard, DirectoryLocks};
pub(crate) use image::unfinished_image;
pub(crate) use opening::{EarlierData, open_journal, open_member_journal};
pub(super) use snapshot::WriteSnapshot;

pub(super) use snapshot::SLICE_US;
pub(crate) use snapshot::SnapshotKind;
pub(crate) use stored_data::{DataSource, StoredData};
pub(crate) use stream::SnapshotStream;

use super::Environment;
use super::quota::MemoryMeter;
use super::timers::state::Timer;
use crate::base::time::{Clock, Millis};
use crate::config::Config;
use crate::database::command::CommandError;
use crate::database::dataset::Dataset;
use crate::lock::leases::outage::Outage;
use crate::storage::journal::{Callback, Entry, Journal, Position};
use backpressure::Backpressure;
use compaction::Compactions;
use follower_saves::FollowerSaves;
use image::Saves;
use journal_control::JournalStart;
use lineage::Lineage;
use omitted_keys::LastOmission;
use snapshot::RunningSnapshot;
use std::cell::Cell;
use std::sync::Arc;

/// The state of the work with files.
pub(crate) struct Persistence {
    snapshot: Option<RunningSnapshot>,
    saves: Saves,
    follower_saves: FollowerSaves,
    compactions: Compactions,
    last_omission: LastOmission,
    /// The number of started background saves and compactions. Redis counts the processes that it forks for them.
    background_jobs: u64,
    /// The journal that CONFIG SET appendonly yes is starting.
    journal_start: Option<JournalStart>,
    /// Locked by the thread that opens a journal.
    journal_opener: Arc<parking_lot::Mutex<()>>,
    /// Someone has deleted files of the journal, and the server still tries to write a new journal with all data.
    journal_is_deleted: bool,
    /// `None` in a cluster, whose members never load a dump.
    lineage: Option<Lineage>,
    /// See [`Engine::set_token_floor`](super::Engine::set_token_floor).
    token_floor: u64,
    /// Whether the dump that the start is about to load has the tokens of the present owners.
    dump_keeps_tokens: bool,
    /// The recent outages of a single server, each with the entry of its extensions if that was logged.
    outages: Vec<(Outage, Option<Position>)>,
    directory_locks: DirectoryLocks,
    /// Keeps the directories of the settings locked.
    directory_guard: DirectoryGuard,
    /// See [`Engine::set_on_progress`](super::Engine::set_on_progress).
    on_progress: Option<Callback>,
    journals_changed: u64,
    /// See [`Engine::take_appended`](super::Engine::take_appended).
    appended: bool,
    /// See [`Engine::take_read_request`](super::Engine::take_read_request).
    pub(super) has_read_request: Cell<bool>,
    backpressure: Backpressure,
}

/// [`Persistence`] with what its work needs.
pub(crate) struct Storage<'a> {
    own: &'a mut Persistence,
    dataset: &'a mut Dataset,
    journal: &'a mut dyn Journal,
    config: &'a Config,
    env: &'a dyn Environment,
    timer: &'a mut Timer,
    memory: &'a mut MemoryMeter,
}

impl Persistence {
    pub(super) fn new(clock: &Clock) -> Self {
        Self {
            snapshot: None,
            saves: Saves::new(clock),
            follower_saves: FollowerSaves::default(),
            compactions: Compactions::default(),
            last_omission: LastOmission::default(),
            background_jobs: 0,
            journal_start: None,
            journal_opener: Arc::default(),
            journal_is_deleted: false,
            lineage: None,
            token_floor: 0,
            dump_keeps_tokens: false,
            outages: Vec::new(),
            directory_locks: DirectoryLocks::default(),
            directory_guard: DirectoryGuard::default(),
            on_progress: None,
            journals_changed: 0,
            appended: false,
            has_read_request: Cell::new(false),
            backpressure: Backpressure::default(),
        }
    }

    #[inline]
    pub(super) fn with<'a>(
        &'a mut self,
        dataset: &'a mut Dataset,
        journal: &'a mut dyn Journal,
        config: &'a Config,
        env: &'a dyn Environment,
        timer: &'a mut Timer,
        memory: &'a mut MemoryMeter,
    ) -> Storage<'a> {
        Storage { own: self, dataset, journal, config, env, timer, memory }
    }

    pub(crate) fn saves(&self) -> &Saves {
        &self.saves
    }

    pub(crate) fn compactions(&self) -> &Compactions {
        &self.compactions
    }

    /// A compaction starts when no other snapshot is running.
    pub(crate) fn schedule_compaction(&mut self) {
        self.compactions.scheduled = true;
    }

    pub(crate) fn background_jobs(&self) -> u64 {
        self.background_jobs
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset_counters(&mut self) {
        self.background_jobs = 0;
    }

    pub(super) fn journals_changed(&self) -> u64 {
        self.journals_changed
    }

    /// Whether CONFIG SET appendonly yes has not finished.
    pub(crate) fn is_starting_journal(&self) -> bool {
        self.journal_start.is_some()
    }

    /// Whether the server should have a journal with all data, and has none yet.
    pub(in crate::execution::engine) fn is_journal_incomplete(&self) -> bool {
        self.is_starting_journal() || self.journal_is_deleted
    }

    /// Whether expired keys and the locks of ended sessions must wait until the journal has written more.
    pub(super) fn throttles_cleanup(&self) -> bool {
        self.backpressure.throttles_cleanup()
    }

    /// Refuses writes that add data while the server cannot store them as its settings promise.
    #[inline]
    pub(super) fn check_growth(&self, config: &Config) -> Result<(), CommandError> {
        if self.journal_is_deleted {
            return Err(CommandError::Text("MISCONF The journal was deleted, and the new one is not complete yet"));
        }
        self.saves.check_writes(config)
    }

    /// When a snapshot or the start of a journal must continue.
    pub(super) fn next_timer(&self) -> Option<Millis> {
        self.next_slice().into_iter().chain(self.journal_start.as_ref().map(JournalStart::next)).min()
    }
}

impl Storage<'_> {
    /// Appends an entry to the journal, and counts it for all that depends on the size of the journal.
    #[inline]
    pub(super) fn append(&mut self, entry: &Entry) -> Position {
        let (bytes, unlogged_bytes) =
            (entry.effects.as_bytes().len(), std::mem::take(&mut self.dataset.recorder.entry.unlogged_bytes));
        self.journal.count_unlogged(unlogged_bytes);
        let at = self.journal.append(entry);
        self.dataset.newest_entry = entry.at;
        self.own.backpressure.count_entry(at, bytes);
        if self.own.compactions.count_entry(bytes + unlogged_bytes) {
            self.timer.request(self.dataset.now);
        }
        self.own.appended = true;
        at
    }
}
