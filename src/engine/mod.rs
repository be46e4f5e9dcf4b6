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
//! [`Engine`] has three parts: `replica` contains the data set, which the journal can rebuild; `local` contains the
//! state of this process, such as clients, Lua VMs and statistics; `journal` is the log of effects.
//!
//! # The way of a request
//!
//! 1. `admission.rs` checks whether the request may run, and queues it after MULTI.
//! 2. `call.rs` runs the command, and notifies the other parts of the engine of changed keys. Scripts (`scripting.rs`)
//!    and EXEC (`transaction.rs`) run each of their commands there, too.
//! 3. `finish.rs` appends one entry to the journal, and puts messages into outboxes.
//! 4. `serve_blocked.rs` serves clients that were blocked on a changed key.
//!
//! # Where to find the rest
//!
//! - Commands that the engine itself depends on: `transaction.rs`, `scripting.rs`, `functions.rs`, `subscriptions.rs`,
//!   `blocking.rs`, `blocking_sorted.rs`, `lock/`, and SAVE in `saving/`. All others are in
//!   [`server_commands`](crate::server_commands) and [`command`](crate::command).
//! - Requests during a slow script: `busy_handler.rs`, `busy_replies.rs`, `deferred.rs`. Commands that also run then
//!   use a [`ConnectionContext`].
//! - Data on disk: `durability.rs` (journal), `log_start.rs` (CONFIG SET appendonly yes), `saving/` (snapshots),
//!   `recovery.rs` (lost entries), `directory.rs` (locks on directories), `shutdown.rs`, `backpressure.rs` (clients
//!   that write faster than the disk).
//! - Expiry of keys, timeouts and periodic tasks: `timers.rs`.
//! - Clients: `sessions.rs`, `messages.rs`, `tracking/` (client-side caching), `pause.rs`, `client_eviction.rs`,
//!   `rights.rs`, `handshake.rs`, `lost_messages.rs` (messages that clients which wait for a lock have missed).
//! - Server commands with their own state: `observer.rs` notifies them of events.
//! - Nodes of different versions: `feature_level.rs`.
//! - Clients in planned changes: `handover/` (another node leads), `draining.rs` (their node stops).
//! - In a cluster: `leader_transfer.rs` (planned changes of the leader), `cluster_settings.rs` and
//!   `scripting/replicated.rs` (settings, users and scripts that all nodes share).

mod acknowledgements;
mod admission;
mod backpressure;
mod blocked_clients;
pub(crate) mod blocking;
pub(crate) mod blocking_sorted;
mod busy_handler;
mod busy_replies;
mod call;
mod client_eviction;
mod clock;
mod cluster_settings;
mod commands;
mod connection_command;
mod deferred;
mod directory;
mod draining;
pub(crate) mod durability;
mod environment;
mod error_recorder;
mod feature_level;
mod finish;
mod function_stats;
pub(crate) mod functions;
mod handover;
mod handshake;
mod leader_transfer;
mod local;
pub(crate) mod lock;
mod log_start;
mod messages;
mod observer;
mod pause;
mod quota;
mod recovery;
pub(crate) mod replconf;
mod rights;
pub(crate) mod saving;
pub(crate) mod scripting;
mod serve_blocked;
mod sessions;
mod shared_atomics;
mod shutdown;
mod stats;
pub(crate) mod subscriptions;
mod timers;
mod tracking;
pub(crate) mod transaction;

#[cfg(test)]
mod tests;

pub use busy_handler::BusyHandler;
pub use commands::{Context, Flow, ServerCommand, ServerContext, ServerFunction, ServerResult};
pub use connection_command::ConnectionContext;
pub use directory::{DirectoryGuard, DirectoryLocks};
pub use durability::{EarlierData, open_journal, open_member_log};
pub use environment::{Environment, ListenError, MigrateBatch, MigrateError, MigrateReply, NoEnvironment};
pub use saving::unfinished_image;
pub use shared_atomics::SharedAtomics;
pub use shutdown::ShutdownResult;

pub(crate) use admission::refuse_http;
pub(crate) use blocked_clients::Wait;
#[cfg(test)]
pub(crate) use commands::Commands;
pub(crate) use commands::Row;
pub(crate) use handover::{DETACHED_MS_MAX, Handover};
pub(crate) use handshake::{Handshake, check_name};
pub(crate) use local::{ScriptMemory, random_hex_id};
pub use observer::Family;
pub(crate) use observer::{Call, Observer};
pub(crate) use pause::PauseMode;
pub(crate) use quota::request_bytes;
#[cfg(test)]
pub(crate) use rights::catalog;
pub(crate) use rights::read_acl_file;
pub(crate) use saving::Purpose;
pub(crate) use sessions::redirection;
pub(crate) use stats::Durations;

use crate::config::Config;
use crate::journal::mistake::{Mistake, is_made};
use crate::journal::{Journal, Position, Ticket};
use crate::lock::LockNames;
use crate::replica::Replica;
use crate::reply::Sink;
use crate::request::Argv;
use crate::resp::{Encoder, ProtocolError};
use crate::session::{Client, Registry, Session, SessionFlags};
use crate::time::Clock;
use local::Local;
use std::sync::Arc;

/// The output buffer limit of a client that has not logged in.
pub(crate) const UNAUTHENTICATED_OUTPUT_MAX: usize = 16 * 1024;

/// The maximum length of a reply to a client without an output buffer limit. The engine omits further strings of a
/// longer reply, and closes the connection. Otherwise a short request could fill the memory: `MGET key key ...`, or a
/// script that returns a table many times.
pub(crate) const REPLY_BYTES_MAX: usize = 256 << 20;

/// Between its turns, a client keeps a buffer for replies up to this size.
const IDLE_REPLY_BYTES_MAX: usize = 16 * 1024;

/// The data set and the state of the server. The server keeps it in a mutex.
pub struct Engine {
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
    /// The server is shutting down. No command runs any more, because its changes would be lost.
    halted: bool,
}

impl Engine {
    /// Builds an engine with the data of `journal`.
    ///
    /// # Errors
    /// If an entry of the journal cannot be applied, or a setting is invalid.
    pub fn new(
        config: Config,
        clock: Arc<Clock>,
        journal: Box<dyn Journal>,
        sessions: Arc<Registry>,
        env: Arc<dyn Environment>,
        families: &[Family],
    ) -> Result<Self, String> {
        let limits = local::encoding_limits(&config);
        let mut replica = Replica::new(config.databases, limits, journal.records(), clock);
        replica.set_session_timeout(config.lock_session_timeout_ms);
        let local = Local::new(config, &replica.clock, sessions, env, families)?;
        local.publish_users();
        let read_us = replica.now.0 * 1000;
        let mut engine = Self {
            replica,
            local,
            journal,
            read_us,
            just_read: false,
            turn_start_us: None,
            dirty_before: 0,
            halted: false,
        };
        engine.journal.keep_anchor(engine.replica.clock.anchor());
        engine.rebuild()?;
        engine.apply_config();
        Ok(engine)
    }

    /// Must be called after the settings have changed. Updates all copies of settings.
    pub(crate) fn apply_config(&mut self) {
        let config = &self.local.config;
        self.replica.recorder.events = finish::published_events(config);
        self.replica.recorder.locks.names = LockNames::new(&config.lock_names);
        self.replica.recorder.locks.slow_ms = config.lock_log_slower_than_ms.unwrap_or(i64::MAX);
        self.replica.recorder.shares_tokens = durability::setting(config, b"lock-shared-tokens") == "yes";
        self.replica.set_session_timeout(config.lock_session_timeout_ms);
        self.replica.limits = local::encoding_limits(config);
        if let Some(vm) = &mut self.local.vm {
            vm.set_memory_limit(local::script_memory_limit(config));
        }
        if let Some(functions) = &mut self.local.functions {
            functions.set_memory_limit(local::script_memory_limit(config));
        }
        self.local.atomics.set(config);
        if self.local.atomics.limits_clients() {
            self.account_clients();
        }
        self.local.observers.iter_mut().for_each(|observer| observer.config_changed(config));
        self.local.stats.tracks_latency = config.latency_tracking;
    }

    /// Executes one request, and appends its reply to `client.reply`. The caller must call [`Engine::finish_turn`]
    /// after the last request of the turn.
    pub fn execute(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        let begins_turn = self.turn_start_us.is_none();
        self.read_clock();
        if self.local.blocked_clients.locks.has_calls() && self.leads() {
            self.serve_expired_locks();
        }
        if begins_turn && self.measure_wall_step(self.read_us).is_some() && self.leads() {
            // The request may contain a Unix time.
            self.apply_wall_clock_step();
        }
        self.local.running = client.session.id;
        self.local.has_just_appended = false;
        // The reply does not depend on keys that timers have changed since the last request.
        self.replica.recorder.take_ticket();
        self.dirty_before = self.replica.recorder.dirty;
        self.local.quota.begin_request();
        let mut reply = std::mem::take(&mut client.reply);
        let start = reply.len();
        let reply_bytes_max = match self.local.buffer_limit(&client.session).hard_bytes {
            0 => REPLY_BYTES_MAX,
            bytes => bytes as usize,
        };
        let mut out = Encoder::new(&mut reply, client.resp3).up_to(start.saturating_add(reply_bytes_max));
        let flow = self.admit(client, argv, &mut out);
        if client.is_muted() {
            out.drop_unkept();
        }
        if out.has_overflown() {
            self.local.stats.output_buffer_kills += 1;
            client.session.interrupt();
        }
        if flow != Flow::Paused {
            client.end_request();
        }
        if !self.local.own_messages.is_empty() {
            // As in Redis 7.0.15, a client gets its own message before the reply of the command that sent it.
            reply.splice(start..start, self.local.own_messages.drain(..));
        }
        reply.append(&mut self.local.own_messages_after_reply);
        client.reply = reply;
        if !self.local.tracking.is_empty() {
            self.end_caching(client);
        }
        client.ticket = client.ticket.max(self.replica.recorder.take_ticket());
        flow
    }

    /// Moves the replies of a turn into the outbox of the client. Must be called before the engine is unlocked, so that
    /// no message of a later turn precedes them. Returns the length of the outbox, which the caller must flush.
    pub fn finish_turn(&mut self, client: &mut Client) -> usize {
        self.turn_start_us = None;
        if self.local.pause.is_transferring() && !self.journal.is_lost() {
            // No request has run.
            debug_assert!(client.reply.is_empty(), "the engine was locked between the turns");
            return client.session.outbox.lock().len();
        }
        if self.recover_if_lost() {
            self.local.running = 0;
            client.reply.clear();
            client.session.set_flags(SessionFlags::KILLED);
            return 0;
        }
        if self.local.tracking.has_broadcasts() {
            let ticket = self.broadcast();
            client.reply.append(&mut self.local.own_messages);
            client.ticket = client.ticket.max(ticket);
        }
        self.local.running = 0;
        client.session.activity.set(client.activity(self.replica.now));
        self.throttle_client(client);
        let mut outbox_bytes = 0;
        if !client.reply.is_empty() {
            let ticket = self.pending_ticket(std::mem::take(&mut client.ticket));
            let mut outbox = client.session.outbox.lock();
            if client.session.has(SessionFlags::KILLED) {
                client.reply.clear();
                return 0;
            }
            outbox.push_all(&mut client.reply, ticket);
            outbox_bytes = outbox.len();
            let limit = self.local.buffer_limit(&client.session);
            let must_log_in = !client.authenticated && self.local.rights.users.asks_for_password();
            if (must_log_in && outbox.len() > UNAUTHENTICATED_OUTPUT_MAX)
                || outbox.verdict(limit, self.replica.now) == crate::session::Verdict::Overrun
            {
                self.local.stats.output_buffer_kills += 1;
                client.session.interrupt();
            }
        }
        if client.reply.capacity() > IDLE_REPLY_BYTES_MAX {
            client.reply = Vec::new();
        }
        if self.local.atomics.limits_clients() {
            client.session.account(&self.local.atomics.client_bytes);
            self.evict_clients(Some(client.session.id));
        }
        outbox_bytes
    }

    /// What output must wait for that depends on the entry at `position`; `None` if it can be sent at once.
    ///
    /// The leader of a cluster may have been replaced without knowing it. So output also waits until the other nodes
    /// have confirmed that this one still led after the last command. If that command has written the newest entry, the
    /// other nodes confirm this with the entry.
    pub(crate) fn pending_ticket(&self, position: Position) -> Option<Ticket> {
        if !self.replica.recorder.is_recording() {
            return None;
        }
        let mut ticket = Ticket { position, question: 0 };
        let is_confirmed = || self.local.has_just_appended && position == self.journal.last();
        if self.replica.term() > 0 && !is_confirmed() && !is_made(Mistake::ReadLocally) {
            ticket.question = self.journal.confirm_leadership();
        }
        (!ticket.is_covered_by(self.committed_ticket())).then_some(ticket)
    }

    /// The greatest ticket whose output can be sent.
    pub(crate) fn committed_ticket(&self) -> Ticket {
        let question = if self.replica.term() > 0 { self.journal.confirmed() } else { 0 };
        Ticket { position: self.committed(), question }
    }

    /// The commit position. Replies and messages with a greater ticket must wait.
    pub fn committed(&self) -> Position {
        self.journal.progress().committed()
    }

    /// Whether replies can wait for the journal.
    pub fn delays_replies(&self) -> bool {
        self.journal.records()
    }

    /// Sessions that got a message or were woken since the last call. The caller must flush them once the engine is
    /// unlocked, and clear [`Outbox::flush_scheduled`](crate::session::Outbox::flush_scheduled) before.
    pub fn take_ready(&mut self) -> Vec<Arc<Session>> {
        std::mem::take(&mut self.local.ready)
    }

    /// The number of times that the journal was replaced. After a change, the caller must call
    /// [`Engine::read_committed`] and [`Engine::journal_flush`] again.
    pub fn journals_changed(&self) -> u64 {
        self.local.journals_changed
    }

    /// Removes all state of a closed connection.
    pub fn disconnect(&mut self, client: &mut Client) {
        self.unwatch(client);
        self.remove_client(&client.session, self.replica.clock.now());
        client.session.unaccount(&self.local.atomics.client_bytes);
        if self.local.running == 0 && self.replica.state.sessions.has_ended() && self.leads() {
            self.replica.read_clock();
            self.finish_command();
        }
        // A script may be running that has already recorded effects.
        self.replica.recorder.set_recording(self.wants_entries() || !self.replica.recorder.effects.is_empty());
    }

    /// Whether the recorder must build entries, for the journal or for an observer.
    fn wants_entries(&self) -> bool {
        self.journal.records() || self.local.observers.want_entries()
    }

    /// The index of the newest journal entry. INFO and ROLE show it as the replication offset.
    pub(crate) fn journal_offset(&self) -> u64 {
        self.journal.last().index
    }

    /// The settings.
    pub fn config(&self) -> &Config {
        &self.local.config
    }

    /// The duration of the running turn up to the end of the last command.
    pub fn turn_us(&self) -> i64 {
        self.turn_start_us.map_or(0, |began_us| self.read_us - began_us)
    }

    /// Sets `now` for the next request. Uses the time that was read at the end of the last command of the same turn,
    /// which saves a system call.
    fn read_clock(&mut self) {
        if !std::mem::take(&mut self.just_read) || self.turn_start_us.is_none() {
            self.read_us = self.replica.clock.now_us();
        }
        self.turn_start_us.get_or_insert(self.read_us);
        self.replica.advance_to(self.read_us);
    }

    /// Writes the error for a request that cannot be parsed. Returns [`Flow::Close`], or like
    /// [`Engine::execute`] [`Flow::Paused`] during a transfer of the leadership.
    pub fn protocol_error(&mut self, client: &mut Client, error: &ProtocolError) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        self.local.stats.error(b"ERR");
        if !client.is_muted() {
            Encoder::new(&mut client.reply, client.resp3).error(&error.wire_text());
        }
        Flow::Close
    }

    /// Makes the server exit with this status.
    pub fn shut_down(&mut self, status: i32) {
        self.local.env.shut_down(status);
    }

    /// The handler that replies to requests while a slow script holds the engine.
    pub fn busy_handler(&self) -> Arc<BusyHandler> {
        Arc::clone(&self.local.busy_handler)
    }

    /// Settings that are read without the engine's lock.
    pub fn atomics(&self) -> Arc<SharedAtomics> {
        Arc::clone(&self.local.atomics)
    }

    /// The registry of sessions.
    pub fn sessions(&self) -> Arc<Registry> {
        Arc::clone(&self.local.sessions)
    }

    /// The committed entries, as a restart reads them.
    #[cfg(test)]
    pub(crate) fn recovered(&mut self) -> Vec<crate::journal::Entry> {
        let mut entries = Vec::new();
        let keep = &mut |entry| {
            entries.push(entry);
            Ok(())
        };
        self.journal.recover(keep).expect("a journal of tests can be read");
        entries
    }

    /// The clock of the engine.
    pub fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.replica.clock)
    }
}
