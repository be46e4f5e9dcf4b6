//! Runs transcripts on a bare engine with a manual clock. A transcript lists the requests of clients and the expected
//! replies, in the notation of the shared cases:
//!
//! ```text
//! # a comment
//! A: SET k v PX 100        connection A sends a command (quotes and "\r\x00" escapes as in a shell)
//! A= +OK                   the next reply on A must be equal to this one
//! A~ -ERR .*               the next reply on A must start with this text (`.*` matches anything)
//! A! nothing               connection A must have no unread reply
//! A.close                  connection A closes
//! advance 100              the clock advances by 100 ms, and timers run
//! | B: SCRIPT KILL         this line runs while the script of the line above still runs
//! ```
//!
//! Replies: `+status -error :int "bulk" nil *nil [a, b] >[push] {k: v} ~[set] ,1.5 #t #f`.

mod agent;
mod busy;
mod connections;
mod handover;
mod memory;
mod reentrant;
mod scratch;
mod text;

pub(crate) use agent::{AgentClient, AgentLink, request_bytes};
pub(crate) use busy::WhenSlow;
pub(crate) use handover::{IdleClients, MovingConnection};
pub(crate) use reentrant::LockCall;
pub(crate) use scratch::Scratch;
pub(crate) use text::split;

use crate::base::time::{Clock, Millis};
use crate::config::{Config, Invocation};
use crate::data_types::value::EncodingLimits;
use crate::database::keyspace::State;
use crate::execution::engine::{Engine, Environment, Flow, NoEnvironment};
use crate::execution::server_commands::FAMILIES;
use crate::execution::session::{Registry, SessionFlags};
use crate::storage::journal::{Entry, Flaky, Journal, Memory};
use connections::{Connection, Connections, request_of};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The server time at the start of each transcript.
pub(crate) const BEGINNING: Millis = Millis(1_700_000_000_000);

/// Runs `text` on a new server; panics at the first line that differs.
pub(crate) fn check(text: &str) {
    Stage::new().play(text);
}

/// Runs `text` on a new server with these options.
pub(crate) fn check_with(options: &[&str], text: &str) {
    Stage::with_options(options).play(text);
}

/// Runs `text` on a server whose journal keeps its entries, then applies them to an empty State: both states must be
/// equal.
pub(crate) fn replay(text: &str) {
    replay_with(&[], text);
}

/// Like [`replay`], on a server with these options.
pub(crate) fn replay_with(options: &[&str], text: &str) {
    let mut stage = Stage::with_journal(config_of(options), Box::new(Memory::keeping()));
    stage.play(text);
    stage.assert_replays();
}

/// The messages in each line of this kind that was recorded between nodes of 3058a88.
pub(crate) fn recorded_messages(kind: &str) -> Vec<Vec<Vec<u8>>> {
    let lines =
        include_str!("../../tests/old-cluster/protocol-1.txt").lines().filter_map(|line| line.strip_prefix(kind));
    let byte = |hex: &str| u8::from_str_radix(hex, 16).expect("two hex digits");
    let bytes = |hex: &str| (0..hex.len()).step_by(2).map(|at| byte(&hex[at..at + 2])).collect();
    lines.map(|line| line.split_whitespace().map(bytes).collect()).collect()
}

/// The settings of a server with these options. Unless they say otherwise, it keeps its data in memory.
pub(crate) fn config_of(options: &[&str]) -> Config {
    let options: Vec<std::ffi::OsString> = ["--save", ""].iter().chain(options).map(Into::into).collect();
    match Invocation::parse(&options, &mut std::io::empty()) {
        Ok(Invocation::Serve(config)) => *config,
        other => panic!("{options:?}: {other:?}"),
    }
}

/// The State that `entries` create from an empty one with the default number of databases.
pub(crate) fn state_of(entries: &[Entry]) -> State {
    let mut state = State::new(Config::default().databases, BEGINNING);
    for entry in entries {
        crate::database::effect::apply::apply(&mut state, entry, &EncodingLimits::default())
            .unwrap_or_else(|error| panic!("{error} in {entry:?}"));
    }
    state
}

/// A server without sockets, and its connections.
pub(crate) struct Stage {
    pub(crate) engine: Engine,
    pub(crate) clock: Arc<Clock>,
    connections: Connections,
}

impl Stage {
    pub(crate) fn new() -> Self {
        Self::with_options(&[])
    }

    pub(crate) fn with_options(options: &[&str]) -> Self {
        Self::with_journal(config_of(options), Box::new(Memory::new()))
    }

    pub(crate) fn with_journal(config: Config, journal: Box<dyn Journal>) -> Self {
        Self::with_clock(config, journal, Clock::manual(BEGINNING))
    }

    /// A server whose journal commits and fails when the test requests it.
    pub(crate) fn with_flaky_journal(config: Config) -> (Self, Flaky) {
        let journal = Flaky::new();
        (Self::with_journal(config, Box::new(journal.clone())), journal)
    }

    pub(crate) fn with_clock(config: Config, journal: Box<dyn Journal>, clock: Clock) -> Self {
        Self::with_environment(config, journal, clock, Arc::new(NoEnvironment))
    }

    pub(crate) fn with_environment(
        config: Config,
        journal: Box<dyn Journal>,
        clock: Clock,
        env: Arc<dyn Environment>,
    ) -> Self {
        let (clock, registry) = (Arc::new(clock), Arc::new(Registry::default()));
        let engine = Engine::new(config, Arc::clone(&clock), journal, Arc::clone(&registry), env, FAMILIES)
            .expect("a sound journal recovers");
        Self { engine, connections: Connections::new(Arc::clone(&clock), registry), clock }
    }

    pub(crate) fn play(&mut self, text: &str) {
        let lines = text.lines().map(str::trim).enumerate().map(|(at, line)| (at + 1, line));
        let mut lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).peekable();
        while let Some((number, line)) = lines.next() {
            let mut meanwhile = Vec::new();
            while let Some(line) = lines.peek().and_then(|(number, line)| Some((*number, line.strip_prefix("| ")?))) {
                meanwhile.push(line);
                lines.next();
            }
            if meanwhile.is_empty() {
                self.play_line(number, line);
            } else {
                self.play_busy((number, line), &meanwhile);
            }
        }
    }

    /// Makes the server behave as a new leader of a cluster that has no other nodes.
    pub(crate) fn lead_cluster(&mut self) {
        self.engine.lead_cluster();
    }

    /// Applies the journal's entries to an empty State and compares.
    pub(crate) fn assert_replays(&mut self) {
        let entries = self.engine.recovered();
        let replayed = state_of(&entries);
        assert_eq!(replayed, *self.engine.state(), "replaying {entries:?}");
        self.assert_origins(&replayed);
    }

    /// Asserts that the snapshot of the server's State rebuilds an equal one, in both formats of keys.
    pub(crate) fn assert_reloads(&mut self) {
        for copy in [self.copy_of_state(), self.engine.copy_state()] {
            assert_eq!(copy, *self.engine.state());
            self.assert_origins(&copy);
        }
    }

    /// States are equal whatever the origins of their keys, because files of Redis have none.
    fn assert_origins(&self, copy: &State) {
        for (db, key, ..) in copy.all() {
            assert_eq!(copy.origin(db, key), self.engine.state().origin(db, key), "{}", key.escape_ascii());
        }
    }

    /// The State that the snapshot of the server's State rebuilds.
    pub(crate) fn copy_of_state(&self) -> State {
        let mut entries = Vec::new();
        crate::database::command::snapshot(self.engine.state(), BEGINNING, |entry| entries.push(entry));
        state_of(&entries)
    }

    fn play_line(&mut self, number: usize, line: &str) {
        if let Some(ms) = line.strip_prefix("advance ") {
            return self.advance(ms.trim().parse().expect("milliseconds"));
        }
        if let Some(name) = line.strip_suffix(".close") {
            return self.close(name);
        }
        match request_of(line) {
            Some((name, request)) => self.send(name, split(request)),
            None => self.connections.check(number, line, self.engine.committed_ticket()),
        }
    }

    /// Sends one request, or queues it while the client is blocked.
    pub(crate) fn send(&mut self, name: &str, argv: Vec<Vec<u8>>) {
        self.open(name).pending.push_back(argv);
        self.run_pending();
    }

    /// Sends requests that arrive together, so that the engine runs them in one batch.
    pub(crate) fn pipeline(&mut self, name: &str, requests: &[&str]) {
        self.open(name);
        let client = &mut self.connections.open(name, true).client;
        for request in requests {
            let argv = split(request);
            let slices: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
            self.engine.execute(client, &slices);
        }
        self.engine.finish_batch(client);
    }

    fn open(&mut self, name: &str) -> &mut Connection {
        let authenticated = !self.engine.atomics().auth_required.load(Ordering::Relaxed);
        self.connections.open(name, authenticated)
    }

    pub(crate) fn close(&mut self, name: &str) {
        if let Some(mut closed) = self.connections.close(name) {
            self.engine.disconnect(&mut closed.client);
        }
    }

    pub(crate) fn run_pending(&mut self) {
        let mut progress = true;
        while progress {
            progress = false;
            for line in self.connections.by_name.values_mut() {
                while !line.client.session.has(SessionFlags::BLOCKED | SessionFlags::PAUSED | SessionFlags::KILLED)
                    && let Some(argv) = line.pending.pop_front()
                {
                    let slices: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
                    let flow = self.engine.execute(&mut line.client, &slices);
                    self.engine.finish_batch(&mut line.client);
                    if flow == Flow::Paused {
                        line.pending.push_front(argv);
                        break;
                    }
                    progress = true;
                }
            }
        }
    }

    /// Advances the clock in steps of one millisecond and runs the timers.
    pub(crate) fn advance(&mut self, ms: i64) {
        let end_us = self.clock.now_us() + ms * 1000;
        loop {
            self.run_due_timers();
            self.run_pending();
            let now_us = self.clock.now_us();
            if now_us >= end_us {
                break;
            }
            let next_us = self.engine.next_timer().map_or(end_us, |at| (at.0 * 1000).clamp(now_us + 1, end_us));
            self.clock.advance_us(next_us - now_us);
        }
    }

    /// Runs all timers that are due.
    pub(crate) fn run_due_timers(&mut self) {
        while self.engine.run_timers(i64::MAX).is_some_and(|at| at <= self.clock.now()) {}
    }

    /// The bytes that a connection has received since the last call.
    pub(crate) fn take_bytes(&mut self, name: &str) -> Vec<u8> {
        self.connections.received(name, self.engine.committed_ticket()).map(std::mem::take).unwrap_or_default()
    }

    /// The next reply or message on a connection, as text.
    pub(crate) fn next_reply(&mut self, name: &str) -> Option<String> {
        self.connections.next_reply(name, self.engine.committed_ticket())
    }
}

mod tests {
    use super::*;

    #[test]
    fn check_runs_a_transcript() {
        check(
            r#"
            A: PING
            A= +PONG
            A: ECHO "a\r\n\x00"
            A= "a\r\n\x00"
            A! nothing
            A: HELLO 3
            A~ {"server": "redis", "version": .*, "proto": :3.*}
            A: NOSUCH a b
            A~ -ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b'.*
            A: MULTI
            A= +OK
            A: PING
            A= +QUEUED
            A: EXEC
            A= [+PONG]
            B: SUBSCRIBE c
            B= ["subscribe", "c", :1]
            A: PUBLISH c m
            A= :1
            B= ["message", "c", "m"]
            "#,
        );
    }
}
