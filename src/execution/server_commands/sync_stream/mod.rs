//! SYNC: sends all data as an RDB image, and after it every effect and message, as to a replica of Redis 7.0.
//!
//! It is for tools that read a replication stream (`redis-cli --rdb`, `redis-cli --replica`, change data capture), and
//! for a move back to Redis. There is no PSYNC, so a replica falls back to SYNC: it has no offsets, and loads all data
//! again after each cut. REPLCONF only chooses what SYNC leaves out.
//!
//! The stream has the format of Redis: SELECT where the database changes, MULTI and EXEC around several effects of one
//! command, script or transaction, but not around deletions of expired keys. Deadlines are Unix times.

mod spool;

use crate::base::limits::{SYNC_COMMAND_BYTES_MAX, SYNC_UNREAD_BYTES_MAX};
use crate::base::time::Millis;
use crate::database::command::{CommandError, Flags, Group, Spec};
use crate::database::effect::apply::redis::{may_be_split, requests};
use crate::database::exchange::ImageFile;
use crate::execution::engine::persistence::SnapshotStream;
use crate::execution::engine::{
    Context, Engine, Flow, Observer, ServerCommand, ServerContext, ServerResult, request_bytes,
};
use crate::execution::session::{Download, Session, SessionFlags, SyncOptions};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::storage::journal::{Entry, RawEffect, Ticket};
use spool::{Image, Spool};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

pub(super) const COMMANDS: &[ServerCommand] = &[SYNC];

const SYNC: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Sends all data as an RDB image, and then every change.",
        ..Spec::new(
            "sync",
            1,
            Group::Server,
            Flags::ADMIN.union(Flags::NO_ASYNC_LOADING).union(Flags::NO_MULTI).union(Flags::NOSCRIPT),
        )
    },
    sync,
);

/// The time between two checks whether an image is complete.
const POLL_INTERVAL_MS: i64 = 1;
/// The time between two empty lines to a client that waits for its image, as in Redis. Otherwise it would time out.
const NEWLINE_INTERVAL_MS: i64 = 1000;
/// The time between two PINGs in a stream, as in Redis. After a silent minute, a replica would load all data again.
const PING_INTERVAL_MS: i64 = 10_000;

/// The connections that have sent SYNC.
#[derive(Default)]
pub(super) struct SyncStreams {
    /// Those that wait for an image, which begins when no other snapshot is running.
    waiting: Vec<(Arc<Session>, Content)>,
    /// The image that a thread writes now.
    started: Option<StartedImage>,
    next_poll: Option<Millis>,
    /// When the waiting connections last got an empty line, or the first of them began to wait.
    silent_since: Option<Millis>,
    /// Those that get every change.
    sessions: Vec<Arc<Session>>,
    /// When they get the next PING.
    next_ping: Option<Millis>,
    /// The database that the streams have selected; `None` if the next effect needs a SELECT.
    db: Option<usize>,
    /// Messages that clients have published since the last entry, each with the number of effects before it.
    messages: Vec<(usize, RawEffect)>,
    /// The memory that these messages need.
    message_bytes: usize,
}

/// What a connection gets.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Content {
    options: SyncOptions,
    /// Whether the image contains the users of the cluster, with the hashes of their passwords.
    has_users: bool,
}

/// An image that a thread writes while commands run.
struct StartedImage {
    /// Who gets it.
    sessions: Vec<Arc<Session>>,
    content: Content,
    image: Receiver<Image>,
    /// The requests that follow the image: all changes since it began.
    changes: Vec<u8>,
}

impl SyncStreams {
    /// The IP address of each connection. They count as replicas on a single server only: Redisson waits for the
    /// replicas of a cluster with WAIT, which is not necessary here.
    pub(super) fn replicas(engine: &mut Engine) -> Vec<String> {
        if engine.term() > 0 { Vec::new() } else { engine.observer::<Self>().addresses() }
    }

    fn addresses(&self) -> Vec<String> {
        let address = |session: &Arc<Session>| {
            let info = session.info.lock();
            info.addr.rsplit_once(':').map_or_else(String::new, |(ip, _)| ip.trim_matches(['[', ']']).to_owned())
        };
        self.sessions.iter().map(address).collect()
    }
}

fn sync(cx: &mut ServerContext<'_>, _: &mut dyn Sink) -> ServerResult {
    if cx.context != Context::Direct {
        return Err(CommandError::Text("ERR Command not allowed inside a transaction"));
    }
    let session = &cx.client.session;
    // Redis sends no reply to a second SYNC.
    if session.has(SessionFlags::SYNC_STREAM) {
        return Ok(Flow::Next);
    }
    if cx.engine.state().is_loading_source() {
        return Err(CommandError::Text("ERR The full sync from the source is not complete. Send SYNC after it"));
    }
    session.set_flags(SessionFlags::SYNC_STREAM);
    let may_run = |name| cx.engine.busy_handler().check_permission(cx.client, name).is_ok();
    let has_users = cx.engine.term() > 0 && may_run("acl|list") && may_run("config|get");
    let now = cx.engine.now();
    let streams = cx.engine.observer::<SyncStreams>();
    streams.waiting.push((Arc::clone(session), Content { options: cx.client.sync_options, has_users }));
    streams.next_poll = Some(now);
    cx.engine.request_timer(now);
    Ok(Flow::Next)
}

/// All data in the RDB format. Keys past their deadline are included; a server that loads the image drops them.
fn write_image(stream: &SnapshotStream, Content { options, has_users }: Content, spool: Spool) -> io::Result<Image> {
    let mut image = ImageFile::with_writer(stream.format, spool, stream.wall_offset_ms)?;
    image.lineage(stream.lineage.as_ref())?;
    if stream.last_token > 0 {
        image.last_token(stream.last_token)?;
    }
    if !options.no_keys {
        let public = (!has_users).then(|| stream.settings.without_users());
        image.settings(public.as_ref().unwrap_or(&stream.settings))?;
    }
    if !options.no_functions {
        stream.libraries.iter().try_for_each(|code| image.library(code))?;
    }
    stream.keys(|key| if options.no_keys { Ok(()) } else { image.captured_key(&key) })?;
    image.into_writer()?.finish()
}

impl SyncStreams {
    /// Starts an image for the first connection that waits, and for all others with the same content.
    fn start_image(&mut self, engine: &mut Engine) {
        let Some(&(_, content)) = self.waiting.first() else { return };
        // Only one snapshot runs at a time. The first one of a log is more urgent.
        if engine.persistence().is_starting_journal() || engine.persistence().running_snapshot().is_some() {
            return;
        }
        let (sender, image) = channel();
        let spool = Spool::new(engine);
        let write = move |stream: SnapshotStream| {
            // This fails if the engine ends.
            let _ = sender.send(write_image(&stream, content, spool)?);
            Ok(())
        };
        // If no thread can be started, the next poll tries again.
        if matches!(engine.begin_sync_snapshot(Box::new(write)), Ok(true)) {
            let sessions = self.waiting.extract_if(.., |(_, other)| *other == content).map(|(session, _)| session);
            self.started = Some(StartedImage { sessions: sessions.collect(), content, image, changes: Vec::new() });
            self.db = None;
            if !content.options.snapshot_only {
                engine.start_recording();
            }
        }
    }

    /// Closes the connections that get every change.
    fn close_streams(&mut self, engine: &mut Engine) {
        if let Some(started) = self.started.as_mut().filter(|started| !started.content.options.snapshot_only) {
            self.sessions.append(&mut started.sessions);
        }
        self.sessions.drain(..).for_each(|session| engine.close_for_output(&session));
    }

    /// During a full sync of REPLICAOF, closes all connections that need more than an image that has begun: its
    /// effects are those of a snapshot, which Redis does not know.
    fn close_during_full_sync(&mut self, engine: &mut Engine) {
        if !engine.state().is_loading_source() {
            return;
        }
        if let Some(started) = self.started.as_mut().filter(|started| !started.content.options.snapshot_only) {
            self.sessions.append(&mut started.sessions);
        }
        for session in self.sessions.drain(..).chain(self.waiting.drain(..).map(|(session, _)| session)) {
            tracing::warn!(limited = true, "Closing SYNC client {}: a full sync replaces all data", session.id);
            session.interrupt();
            engine.wake(&session);
        }
    }

    /// Applies [`SYNC_UNREAD_BYTES_MAX`]: each stream has its own copy of the changes. Keeps the oldest streams.
    fn close_lagging_streams(&mut self, engine: &mut Engine) {
        const LAG_BYTES_MAX: usize = SYNC_UNREAD_BYTES_MAX / 512;
        let mut unsent_bytes = 0;
        self.sessions.retain(|session| {
            let bytes = session.outbox.lock().buffered_len();
            let must_close = unsent_bytes > SYNC_UNREAD_BYTES_MAX && bytes > LAG_BYTES_MAX;
            if must_close {
                engine.close_for_output(session);
            }
            unsent_bytes += bytes;
            !must_close
        });
    }

    /// Sends an empty line to each connection that waits for its image, if that is due.
    fn send_newlines(&mut self, engine: &mut Engine) {
        let now = engine.now();
        // The clock can go back.
        if now.since(*self.silent_since.get_or_insert(now)).abs() < NEWLINE_INTERVAL_MS {
            return;
        }
        self.silent_since = Some(now);

        let started = self.started.iter().flat_map(|started| &started.sessions);
        for session in self.waiting.iter().map(|(session, _)| session).chain(started) {
            session.outbox.lock().push(b"\n", None);
            engine.wake(session);
        }
    }

    /// Adds a PING to each stream, if that is due.
    fn send_pings(&mut self, engine: &mut Engine) {
        let now = engine.now();
        if self.next_ping.take_if(|due| *due <= now).is_some() {
            for session in &self.sessions {
                session.outbox.lock().push(b"*1\r\n$4\r\nPING\r\n", None);
                engine.wake(session);
            }
        }

        // The minimum matters if the clock has gone back.
        let latest = Millis(now.0 + PING_INTERVAL_MS);
        self.next_ping = (!self.sessions.is_empty()).then(|| self.next_ping.unwrap_or(latest).min(latest));
    }

    /// Sends the image, and the changes since it began.
    fn send_image(&mut self, engine: &mut Engine, started: StartedImage, mut image: Image) {
        let ticket = engine.ticket_for_all_keys();
        let streams = engine.open_sessions().into_iter().filter(|session| session.has(SessionFlags::SYNC_STREAM));
        let mut unsent_bytes: usize = streams.map(|session| session.outbox.lock().buffered_len()).sum();

        let mut sessions = started.sessions.into_iter().peekable();
        while let Some(session) = sessions.next() {
            if unsent_bytes > SYNC_UNREAD_BYTES_MAX {
                engine.close_for_output(&session);
                continue;
            }
            unsent_bytes += image.memory_bytes() + started.changes.len();

            let is_last = sessions.peek().is_none() || unsent_bytes > SYNC_UNREAD_BYTES_MAX;
            let own_image =
                if is_last { std::mem::replace(&mut image, Image::Memory(Vec::new())) } else { image.clone() };
            push_image(engine, &session, own_image, ticket);
            session.outbox.lock().push(&started.changes, ticket);

            engine.wake(&session);
            if !started.content.options.snapshot_only {
                self.sessions.push(session);
            }
        }
    }
}

/// Adds the image to the output of `session`. For a file, starts the thread that reads it.
fn push_image(engine: &Engine, session: &Arc<Session>, image: Image, ticket: Option<Ticket>) {
    match image {
        Image::Memory(pieces) => session.outbox.lock().push_image(pieces, ticket),
        Image::File(spooled) => {
            let (download, reader) = Download::new(session, spooled.len);
            session.outbox.lock().push_spooled_image(download, ticket);
            if let Err(error) = engine.environment().run_in_background(Box::new(move || reader.read(spooled.file()))) {
                tracing::warn!(limited = true, "Closing SYNC client {}: cannot start a thread: {error}", session.id);
                session.interrupt();
            }
        }
    }
}

impl Observer for SyncStreams {
    fn wants_entries(&self) -> bool {
        !self.sessions.is_empty() || self.started.as_ref().is_some_and(|started| !started.content.options.snapshot_only)
    }

    fn timers_run(&mut self, engine: &mut Engine) {
        if let Some(started) = self.started.take() {
            match started.image.try_recv() {
                Ok(image) => self.send_image(engine, started, image),
                // Nobody wants the image any more, and it would delay other snapshots.
                Err(TryRecvError::Empty) if started.sessions.is_empty() => engine.cancel_sync_snapshot(),
                Err(TryRecvError::Empty) => self.started = Some(started),
                // The snapshot was cancelled.
                Err(TryRecvError::Disconnected) => {
                    self.waiting.extend(started.sessions.into_iter().map(|session| (session, started.content)));
                }
            }
        }
        self.close_during_full_sync(engine);
        if self.started.is_none() {
            self.start_image(engine);
        }

        let is_busy = self.started.is_some() || !self.waiting.is_empty();
        if is_busy {
            self.send_newlines(engine);
        } else {
            self.silent_since = None;
        }
        self.next_poll = is_busy.then(|| Millis(engine.now().0 + POLL_INTERVAL_MS));
        self.send_pings(engine);
    }

    fn next_timer(&self) -> Option<Millis> {
        self.next_poll.into_iter().chain(self.next_ping).min()
    }

    /// Messages are not in the journal, but replicas get them too, in order with the effects.
    fn message_published(&mut self, effects_before: usize, db: usize, argv: Argv<'_>) {
        if self.wants_entries() && self.message_bytes <= SYNC_COMMAND_BYTES_MAX {
            self.message_bytes += request_bytes(argv);
            let argv = argv.iter().map(|arg| arg.to_vec()).collect();
            self.messages.push((effects_before, RawEffect { db, argv }));
        }
    }

    /// Sends the effects of an entry, and the messages that the same command published, to all streams. Several of them
    /// become one transaction.
    fn entry_appended(&mut self, engine: &mut Engine, entry: Option<&Entry>, transaction: bool) {
        self.close_during_full_sync(engine);
        let mut messages = std::mem::take(&mut self.messages).into_iter().peekable();
        let effect_bytes = entry.map_or(0, |entry| entry.effects.as_bytes().len());
        if std::mem::take(&mut self.message_bytes) + effect_bytes > SYNC_COMMAND_BYTES_MAX {
            return self.close_streams(engine);
        }
        if !self.wants_entries() {
            return;
        }
        let is_split = entry.is_some_and(|entry| entry.effects.borrowed().any(|(_, words)| may_be_split(&words)));
        let transaction = transaction || is_split || messages.peek().is_some();
        let mut logged = entry.iter().flat_map(|entry| entry.effects.borrowed()).enumerate().peekable();
        let text = engine.send_after_commit(&self.sessions, |state, out| {
            // One at a time, because they take several times as much memory as in the entry.
            let next_requests = || {
                let at = logged.peek().map_or(usize::MAX, |(at, _)| *at);
                match messages.next_if(|(before, _)| *before <= at) {
                    Some((_, message)) => Some((message.db, vec![message.argv])),
                    None => logged.next().map(|(_, (db, words))| (db, requests(db, &words, state))),
                }
            };
            let as_effects =
                |(db, requests): (usize, Vec<_>)| requests.into_iter().map(move |argv| RawEffect { db, argv });
            let mut effects = std::iter::from_fn(next_requests).flat_map(as_effects).peekable();
            let Some(first) = effects.next() else { return };
            let transaction = transaction && effects.peek().is_some();
            for (nth, effect) in std::iter::once(first).chain(effects).enumerate() {
                if self.db != Some(effect.db) {
                    self.db = Some(effect.db);
                    out.request(&[b"SELECT", effect.db.to_string().as_bytes()]);
                }
                if nth == 0 && transaction {
                    out.request(&[b"MULTI"]);
                }
                out.request(&effect.argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
            }
            if transaction {
                out.request(&[b"EXEC"]);
            }
        });
        if let Some(started) = self.started.as_mut().filter(|started| !started.content.options.snapshot_only) {
            started.changes.extend_from_slice(text);
            if started.changes.len() > SYNC_UNREAD_BYTES_MAX {
                started.changes = Vec::new();
                started.sessions.drain(..).for_each(|session| engine.close_for_output(&session));
            }
        }
        self.close_lagging_streams(engine);
    }

    fn client_left(&mut self, session: &Session) {
        self.sessions.retain(|stream| stream.id != session.id);
        self.waiting.retain(|(stream, _)| stream.id != session.id);
        if let Some(started) = &mut self.started {
            started.sessions.retain(|stream| stream.id != session.id);
        }
        if !self.wants_entries() {
            // The last connection has ended during a slow script.
            (self.messages, self.message_bytes) = (Vec::new(), 0);
        }
    }
}

#[cfg(test)]
mod tests;
