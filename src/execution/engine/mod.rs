//! The engine: runs all commands, one at a time.
//!
//! An I/O thread locks the engine, passes the requests of one connection to [`Engine::execute`], calls
//! [`Engine::finish_batch`] and unlocks the engine. These requests together are a *batch*. A timer calls
//! [`Engine::run_timers`] when a key or a timeout is due, and [`Engine::tick`] once a second.
//!
//! The engine opens no socket and starts no thread, and it waits for the disk only where Redis does too (SAVE, CONFIG
//! REWRITE). It puts replies and messages into the outboxes of sessions, and the caller sends them. The caller also
//! provides the clock, the journal and an [`Environment`]. So a test or a simulator can drive the whole server.
//!
//! [`Engine`] has three private parts: `dataset` contains the data set, which the journal can rebuild; `journal` is the
//! log of effects; `local` contains the state of this process. Most of that is in four structs with private fields,
//! each in its folder: `clients/`, `waiters/`, `scripts/` and `persistence/`. None changes another one.
//!
//! The methods of the engine are of four kinds:
//!
//! - **Events**, which the network and the cluster report: a request, a timer, a closed connection, a new leader.
//! - **Inspection**, which changes nothing (`local/inspection.rs`).
//! - **Operations** for server commands, each named after what it does (`commands/operations.rs`).
//! - **Steps** of all these, which are private. Commands change keys only inside [`Engine::change_data`].
//!
//! | folder | job |
//! |---|---|
//! | `request/` | The way of a request: admission, the call, and the entry in the journal. |
//! | `commands/` | The table of all commands, their context, and the commands that the engine itself depends on. |
//! | `lock/` | LOCK and its relatives. |
//! | `view/` | Who holds which lock and who waits, for LOCKS and the metrics. It only reads. |
//! | `scripts/` | The Lua VMs, EVAL and FUNCTION. |
//! | `busy/` | Requests that arrive during a slow script. |
//! | `agent/` | Requests that come through `holdfast agent`. |
//! | `clients/` | The connections, with their channels, watched keys and cached keys. |
//! | `waiters/` | The clients that are blocked in a command. |
//! | `timers/` | Work that time triggers. |
//! | `quota/` | The limits of memory and disk space, and eviction. |
//! | `persistence/` | The journal and the snapshots. |
//! | `leadership/` | Changes of the leader, and what applies to all nodes of a cluster. |
//! | `following/` | Following a Redis server after REPLICAOF. |
//! | `local/` | The state of this process, its settings and its statistics. |
//!
//! All other commands are in [`server_commands`](crate::execution::server_commands) and
//! [`command`](crate::database::command).

pub(crate) mod agent;
mod busy;
mod clients;
pub(crate) mod commands;
mod following;
mod leadership;
mod local;
pub(crate) mod lock;
pub(crate) mod persistence;
mod quota;
mod request;
pub(crate) mod scripts;
mod timers;
mod view;
mod waiters;

#[cfg(test)]
mod tests;

pub(crate) use busy::handler::BusyHandler;
pub(crate) use commands::connection_context::ConnectionContext;
pub(crate) use commands::connection_context::Runner;
pub(crate) use commands::shutdown::ShutdownResult;
pub(crate) use commands::{Context, Flow, ServerCommand, ServerContext, ServerFunction, ServerResult};
pub(crate) use local::environment::{
    Environment, ListenError, MigrateBatch, MigrateError, MigrateReply, NoEnvironment,
};
pub(crate) use local::shared_atomics::SharedAtomics;
pub(crate) use persistence::{
    DataSource, DirectoryGuard, DirectoryLocks, EarlierData, StoredData, open_journal, open_member_journal,
    unfinished_image,
};

pub(crate) use clients::redirection;
pub(crate) use commands::handshake::{Handshake, check_name};
pub(crate) use commands::observer::Family;
pub(crate) use commands::observer::{Call, Observer};
pub(crate) use commands::{Commands, RegisteredCommand};
pub(crate) use following::{LinkId, Stored};
pub(crate) use leadership::planned_failover::{CopiedSession, Handover, IdleCopy};
pub(crate) use local::config_check::{config_errors, lacks_password};
pub(crate) use local::stats::Durations;
pub(crate) use persistence::SnapshotKind;
pub(crate) use quota::{RefusedWrites, request_bytes};
pub(crate) use request::admission::refuse_http;
pub(crate) use request::batch::Batch;
pub(crate) use request::pause::PauseMode;
#[cfg(test)]
pub(crate) use request::permissions::catalog;
pub(crate) use request::permissions::read_acl_file;
pub(crate) use scripts::ScriptMemory;
pub(crate) use view::{Confidence, LockView, PAGE_CLIENT_NAME, Waiter};
pub(crate) use waiters::WaitId;

use crate::base::time::Clock;
use crate::base::time::ClockOrigin;
use crate::config::Config;
use crate::database::dataset::Dataset;
use crate::execution::session::{Registry, Session};
use crate::storage::journal::{Journal, Position};
use local::Local;
use persistence::Storage;
use request::batch::BatchClock;
use std::sync::Arc;

/// The data set and the state of the server. The server keeps it in a mutex.
pub(crate) struct Engine {
    /// The data set, the role and the clock.
    dataset: Dataset,
    /// The state of this process.
    local: Local,
    journal: Box<dyn Journal>,
    batch: BatchClock,
    /// The value of `Recorder::dirty` at the start of the running request.
    dirty_before_request: u64,
    /// No command has run since the newest entry was appended.
    has_just_appended: bool,
}

impl Engine {
    /// Builds an engine with the data of `journal`.
    ///
    /// # Errors
    /// If an entry of the journal cannot be applied, or a setting is invalid.
    pub(crate) fn new(
        config: Config,
        clock: Arc<Clock>,
        journal: Box<dyn Journal>,
        sessions: Arc<Registry>,
        env: Arc<dyn Environment>,
        families: &[Family],
    ) -> Result<Self, String> {
        let mut engine = Self::without_data(config, clock, journal, sessions, env, families)?;
        engine.load().map(|()| engine)
    }

    /// Like [`Engine::new`], but the caller must call [`Engine::load`] before a request or a timer runs.
    pub(crate) fn without_data(
        config: Config,
        clock: Arc<Clock>,
        journal: Box<dyn Journal>,
        sessions: Arc<Registry>,
        env: Arc<dyn Environment>,
        families: &[Family],
    ) -> Result<Self, String> {
        let limits = local::settings::encoding_limits(&config);
        let mut dataset = Dataset::new(config.databases, limits, journal.records(), clock);
        dataset.set_session_timeout(config.lock_session_timeout_ms);
        let local = Local::new(config, &dataset.clock, sessions, env, families)?;
        let mut engine = Self {
            dataset,
            local,
            journal,
            batch: BatchClock::default(),
            dirty_before_request: 0,
            has_just_appended: false,
        };
        // After a reboot, the clock is right only when the outage has passed.
        if engine.dataset.clock.origin() != ClockOrigin::NewestEntry {
            engine.journal.keep_anchor(engine.dataset.clock.anchor());
        }
        engine.local.copy_settings(&mut engine.dataset);
        engine.adopt_eviction_setting();
        Ok(engine)
    }

    /// Replaces the settings.
    pub(crate) fn set_config(&mut self, config: Config) {
        let was_durable = self.local.config.is_lock_queue_durable();
        self.local.set_config(config, &mut self.dataset);
        self.adopt_eviction_setting();
        if self.local.config.is_lock_queue_durable() != was_durable {
            self.review_places();
        }
    }

    /// The part of the engine that works with files.
    #[inline]
    fn storage(&mut self) -> Storage<'_> {
        let Local { persistence, config, env, timer, quota, .. } = &mut self.local;
        persistence.with(&mut self.dataset, &mut *self.journal, config, &**env, timer, &mut quota.memory)
    }

    /// The commit position. Replies and messages with a greater ticket must wait.
    pub(crate) fn committed(&self) -> Position {
        self.journal.progress().committed()
    }

    /// Whether replies can wait for the journal.
    pub(crate) fn delays_replies(&self) -> bool {
        self.journal.records()
    }

    /// Sessions that got a message or were woken since the last call. The caller must flush them once the engine is
    /// unlocked, and clear [`Outbox::flush_scheduled`](crate::execution::session::Outbox::flush_scheduled) before.
    pub(crate) fn take_ready(&mut self) -> Vec<Arc<Session>> {
        self.local.clients.take_ready()
    }

    /// The number of times that the journal was replaced. After a change, the caller must call
    /// [`Engine::read_committed`] and [`Engine::journal_flush`] again.
    pub(crate) fn journals_changed(&self) -> u64 {
        self.local.persistence.journals_changed()
    }

    /// Whether the recorder must build entries, for the journal or for an observer.
    fn wants_entries(&self) -> bool {
        self.journal.records() || self.local.observers.want_entries()
    }

    /// The replication offset that clients see: the index of the newest journal entry. In a cluster it is the number of
    /// the last committed Raft entry, which each new leader continues.
    pub(crate) fn journal_offset(&self) -> u64 {
        self.journal.current_entries().map_or(self.journal.last().index, |entries| *entries.end())
    }

    /// The settings.
    pub(crate) fn config(&self) -> &Config {
        &self.local.config
    }

    /// Makes the server exit with this status.
    pub(crate) fn shut_down(&mut self, status: i32) {
        self.local.env.shut_down(status);
    }

    /// The handler that replies to requests while a slow script holds the engine.
    pub(crate) fn busy_handler(&self) -> Arc<BusyHandler> {
        Arc::clone(&self.local.busy_handler)
    }

    /// Settings that are read without the engine's lock.
    pub(crate) fn atomics(&self) -> Arc<SharedAtomics> {
        Arc::clone(&self.local.atomics)
    }

    /// The registry of sessions.
    pub(crate) fn sessions(&self) -> Arc<Registry> {
        Arc::clone(self.local.clients.sessions())
    }

    /// The committed entries, as a restart reads them.
    #[cfg(test)]
    pub(crate) fn recovered(&mut self) -> Vec<crate::storage::journal::Entry> {
        let mut entries = Vec::new();
        let keep = &mut |entry| {
            entries.push(entry);
            Ok(())
        };
        self.journal.recover(keep).expect("a journal of tests can be read");
        entries
    }

    /// The clock of the engine.
    pub(crate) fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.dataset.clock)
    }
}
