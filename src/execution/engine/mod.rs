//! The engine: runs all commands, one at a time.
//!
//! An I/O thread locks the engine, passes the requests of one connection to [`Engine::execute`], calls
//! [`Engine::finish_turn`] and unlocks the engine. These requests together are a *turn*. A timer calls
//! [`Engine::run_timers`] when a key or a timeout is due, and [`Engine::tick`] once a second.
//!
//! The engine opens no socket and starts no thread. It puts replies and messages into the outboxes of sessions, and the
//! caller sends them. The caller also provides the clock, the journal and an [`Environment`]. So a test or a simulator
//! can drive the whole server.
//!
//! [`Engine`] has three parts: `replica` contains the data set, which the journal can rebuild; `journal` is the log of
//! effects; `local` contains the state of this process. Most of that is in four structs with private fields, each in
//! its folder: `clients/`, `waiters/`, `scripts/` and `persistence/`. None changes another one. Methods of the
//! engine exist only for work that needs several of them.
//!
//! | folder | job |
//! |---|---|
//! | `request/` | The way of a request: admission, the call, and the entry in the journal. |
//! | `commands/` | The table of all commands, their context, and the commands that the engine itself depends on. |
//! | `lock/` | LOCK and its relatives. |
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
    DirectoryGuard, DirectoryLocks, EarlierData, open_journal, open_member_log, unfinished_image,
};

pub(crate) use clients::redirection;
pub(crate) use commands::handshake::{Handshake, check_name};
pub(crate) use commands::observer::Family;
pub(crate) use commands::observer::{Call, Observer};
pub(crate) use commands::{Commands, RegisteredCommand};
pub(crate) use following::{LinkId, Stored};
pub(crate) use leadership::planned_failover::{CopiedSession, Handover, IdleCopy};
pub(crate) use local::config_check::config_errors;
pub(crate) use local::random_hex_id;
pub(crate) use local::stats::Durations;
pub(crate) use persistence::SnapshotKind;
pub(crate) use quota::{RefusedWrites, request_bytes};
pub(crate) use request::admission::refuse_http;
pub(crate) use request::pause::PauseMode;
#[cfg(test)]
pub(crate) use request::permissions::catalog;
pub(crate) use request::permissions::read_acl_file;
pub(crate) use request::turn::Turn;
pub(crate) use scripts::ScriptMemory;
pub(crate) use waiters::WaitId;

use crate::base::time::Clock;
use crate::config::Config;
use crate::database::replica::Replica;
use crate::execution::session::{Client, Registry, Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::{Encoder, ProtocolError};
use crate::storage::journal::{Journal, Position};
use local::Local;
use persistence::Storage;
use std::sync::Arc;

/// The data set and the state of the server. The server keeps it in a mutex.
pub(crate) struct Engine {
    /// The data set and the clock.
    pub(crate) replica: Replica,
    /// The state of this process.
    pub(crate) local: Local,
    pub(crate) journal: Box<dyn Journal>,
    /// The server time when the clock was last read for a request.
    read_us: i64,
    /// The clock was read at the end of the last command, so the next request of the turn need not read it.
    just_read: bool,
    /// The server time at the start of the running turn.
    turn_start_us: Option<i64>,
    /// The value of `Recorder::dirty` at the start of the running request.
    dirty_before: u64,
    /// No command has run since the newest entry was appended.
    has_just_appended: bool,
    /// The server is shutting down. No command runs any more, because its changes would be lost.
    halted: bool,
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
        let mut replica = Replica::new(config.databases, limits, journal.records(), clock);
        replica.set_session_timeout(config.lock_session_timeout_ms);
        let local = Local::new(config, &replica.clock, sessions, env, families)?;
        let read_us = replica.now.0 * 1000;
        let mut engine = Self {
            replica,
            local,
            journal,
            read_us,
            just_read: false,
            turn_start_us: None,
            dirty_before: 0,
            has_just_appended: false,
            halted: false,
        };
        engine.journal.keep_anchor(engine.replica.clock.anchor());
        engine.local.copy_settings(&mut engine.replica);
        engine.adopt_eviction_setting();
        Ok(engine)
    }

    /// Replaces the settings.
    pub(crate) fn set_config(&mut self, config: Config) {
        let was_durable = self.local.config.is_lock_queue_durable();
        self.local.set_config(config, &mut self.replica);
        self.adopt_eviction_setting();
        if self.local.config.is_lock_queue_durable() != was_durable {
            self.review_places();
        }
    }

    /// The part of the engine that works with files.
    #[inline]
    pub(crate) fn storage(&mut self) -> Storage<'_> {
        let Local { persistence, config, env, timer, quota, .. } = &mut self.local;
        persistence.with(&mut self.replica, &mut *self.journal, config, &**env, timer, &mut quota.memory)
    }

    /// Executes one request, and appends its reply to `client.reply`. The caller must call [`Engine::finish_turn`]
    /// after the last request of the turn.
    pub(crate) fn execute(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        if agent::concerns_agent(client, argv) {
            return self.execute_for_agent(client, argv);
        }
        let reply_bytes_max = self.begin_request(client, argv);
        let mut reply = std::mem::take(&mut client.reply);
        let start = reply.len();
        let (flow, called) = self.run_request(client, argv, &mut reply, reply_bytes_max);
        self.finish_request(client, called.is_some(), reply, start);
        flow
    }

    /// Does what is due before a request. Returns the maximum length of its reply.
    #[inline(always)]
    fn begin_request(&mut self, client: &Client, argv: Argv<'_>) -> usize {
        let begins_turn = self.turn_start_us.is_none();
        self.read_clock();
        if self.local.waiters.locks().has_calls() && self.leads() {
            self.serve_expired_locks();
        }
        if self.local.quota.eviction.due_batches > 0 {
            self.evict_before_request(argv);
        }
        if begins_turn && self.replica.measure_wall_step(self.read_us).is_some() && self.leads() {
            // The request may contain a Unix time.
            self.apply_wall_clock_step();
        }
        self.identify_holder(&client.session);
        let reply_bytes_max = self.local.clients.begin_request(client);
        self.has_just_appended = false;
        // The reply does not depend on keys that timers have changed since the last request.
        self.replica.recorder.take_ticket();
        self.dirty_before = self.replica.recorder.dirty;
        reply_bytes_max
    }

    /// Runs, queues or refuses a request, and appends its reply. Also returns the command, if it has run.
    #[inline(always)]
    fn run_request(
        &mut self,
        client: &mut Client,
        argv: Argv<'_>,
        reply: &mut Vec<u8>,
        reply_bytes_max: usize,
    ) -> (Flow, Option<&'static RegisteredCommand>) {
        let len_max = reply.len().saturating_add(reply_bytes_max);
        let mut out = Encoder::new(reply, client.resp3).up_to(len_max);
        let (flow, called) = self.admit(client, argv, &mut out);
        self.end_request_quota();
        if client.is_muted() {
            out.drop_unkept();
        }
        if out.has_overflown() {
            self.local.clients.count_output_kill();
            client.session.interrupt();
        }
        if flow != Flow::Paused {
            client.end_request();
        }
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.end_caching(client, self.local.commands);
        }
        (flow, called)
    }

    /// Appends the entry of a request, sends its messages, and gives `reply` back to the client. The output of this
    /// request begins at `start`.
    #[inline(always)]
    fn finish_request(&mut self, client: &mut Client, has_run: bool, mut reply: Vec<u8>, start: usize) {
        if has_run {
            self.finish_command();
        }
        self.local.clients.end_request(&mut reply, start);
        client.reply = reply;
        client.ticket = client.ticket.max(self.replica.recorder.take_ticket());
    }

    #[inline]
    fn must_log_in(&self, client: &Client) -> bool {
        !client.authenticated && self.local.permissions.users.asks_for_password()
    }

    /// Moves the replies of a turn into the outbox of the client. The engine must have stayed locked since the first
    /// request, so that no message of a later turn precedes them. Returns the length of the outbox, which the caller
    /// must flush.
    pub(crate) fn finish_turn(&mut self, client: &mut Client) -> usize {
        self.turn_start_us = None;
        if self.local.pause.is_transferring() && !self.journal.is_lost() {
            // No request has run.
            debug_assert!(client.reply.is_empty(), "the engine was locked between the turns");
            return client.session.outbox.lock().len();
        }
        let now = self.replica.now;
        if self.recover_if_lost() {
            client.reply.clear();
            client.session.set_flags(SessionFlags::KILLED);
            return self.local.clients.end_turn(client, None, false, now);
        }
        if self.local.clients.tracking().has_broadcasts() {
            client.ticket = client.ticket.max(self.broadcast());
            let end = client.reply.len();
            self.local.clients.end_request(&mut client.reply, end);
        }
        // The turn may have changed the name, and may be the last one.
        self.identify_holder(&client.session);
        client.session.activity.set(client.activity(now));
        self.storage().throttle_client(client);
        let ticket =
            if client.reply.is_empty() { None } else { self.pending_ticket(std::mem::take(&mut client.ticket)) };
        let must_log_in = self.must_log_in(client);
        let outbox_bytes = self.local.clients.end_turn(client, ticket, must_log_in, now);
        if self.local.atomics.limits_clients() {
            client.session.account(&self.local.atomics.client_bytes);
            self.evict_clients(Some(client.session.id));
        }
        outbox_bytes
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

    /// The duration of the running turn up to the end of the last command.
    #[inline]
    pub(crate) fn turn_us(&self) -> i64 {
        self.turn_start_us.map_or(0, |began_us| self.read_us - began_us)
    }

    /// Sets `now` for the next request. Uses the time that was read at the end of the last command of the same turn,
    /// which saves a system call.
    #[inline(always)]
    fn read_clock(&mut self) {
        if !std::mem::take(&mut self.just_read) || self.turn_start_us.is_none() {
            self.read_us = self.replica.clock.now_us();
        }
        self.turn_start_us.get_or_insert(self.read_us);
        self.replica.advance_to(self.read_us);
    }

    /// Writes the error for a request that cannot be parsed. Returns [`Flow::Close`], or like
    /// [`Engine::execute`] [`Flow::Paused`] during a transfer of the leadership.
    pub(crate) fn protocol_error(&mut self, client: &mut Client, error: &ProtocolError) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        self.local.stats.error(b"ERR");
        agent::write_protocol_error(&client.session, error, client.is_muted(), &mut client.reply);
        Flow::Close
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
        Arc::clone(&self.replica.clock)
    }
}
