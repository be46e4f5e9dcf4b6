//! MIGRATE: moves keys to another server.
//!
//! Redis runs no other command until the target server has replied. holdfast sends the keys on a thread, and meanwhile
//! delays only commands that may write, so that no key changes during its transfer. The thread starts to send when the
//! journal has committed the keys: if the journal loses a key, no other server may have it. A transaction or a script
//! would have to block the whole server meanwhile, so MIGRATE is refused there.

use crate::base::number;
use crate::base::time::Millis;
use crate::data_types::rdb;
use crate::database::command::args::{self, is};
use crate::database::command::{Access, Categories, CommandError, Flags, Group, KeySpec, Spec};
use crate::database::keyspace::DbHandle;
use crate::execution::engine::{
    Context, Engine, Flow, MigrateBatch, MigrateError, MigrateReply, Observer, ServerCommand, ServerContext,
    ServerResult, request_bytes,
};
use crate::execution::session::Session;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use crate::storage::journal::Position;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

pub(super) const COMMANDS: &[ServerCommand] = &[MIGRATE];

/// How often the timer checks whether the target server has replied.
const POLL_INTERVAL_MS: i64 = 1;
const DEFAULT_TIMEOUT_MS: u64 = 1000;

const MIGRATE: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(3, MOVED), KeySpec::after("KEYS", -2, MOVED.union(Access::INCOMPLETE))],
        categories: Categories::DANGEROUS,
        since: "2.6.0",
        summary: "Moves or copies keys to another server. Commands that write wait until it has finished.",
        // With KEYS the first key is empty.
        syntax: "host port key_or_empty_string=<key | \"\"> destination-db timeout=integer [COPY] [REPLACE] \
                 authentication=[<[AUTH password] | [AUTH2 username password]>] [KEYS key [key ...]]",
        tips: &["nondeterministic_output"],
        history: &[
            ("3.0.0", "Accepts `COPY` and `REPLACE`."),
            ("3.0.6", "Accepts several keys, after `KEYS`."),
            ("4.0.7", "Accepts `AUTH`."),
            ("6.0.0", "Accepts `AUTH2`."),
        ],
        ..Spec::new("migrate", -6, Group::Generic, Flags::WRITE.union(Flags::MOVABLEKEYS))
    },
    migrate,
);

const MOVED: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);

/// The options after the timeout.
#[derive(Default)]
struct Options<'a> {
    copy: bool,
    replace: bool,
    /// The arguments of AUTH on the target server.
    credentials: Vec<&'a [u8]>,
    keys: Vec<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(argv: &[&'a [u8]]) -> Result<Self, CommandError> {
        const TWO_FORMS: CommandError =
            CommandError::Text("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");
        let mut options = Self { keys: vec![argv[3]], ..Self::default() };
        let mut rest = &argv[6..];
        while let [word, more @ ..] = rest {
            rest = more;
            match more {
                _ if is(word, "copy") => options.copy = true,
                _ if is(word, "replace") => options.replace = true,
                [password, more @ ..] if is(word, "auth") => {
                    options.credentials = vec![password];
                    rest = more;
                }
                [user, password, more @ ..] if is(word, "auth2") => {
                    options.credentials = vec![user, password];
                    rest = more;
                }
                _ if is(word, "keys") && !argv[3].is_empty() => return Err(TWO_FORMS),
                keys if is(word, "keys") => {
                    options.keys = keys.to_vec();
                    break;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }
}

fn migrate(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.engine.config().is_clustered() {
        // The key would be deleted here before a majority knows that the target has it, or not at all.
        return Err(CommandError::Text("ERR MIGRATE is not supported on a node of a cluster"));
    }
    if cx.context != Context::Direct {
        return Err(CommandError::Text("ERR MIGRATE is not allowed in a transaction or a script"));
    }
    let options = Options::parse(cx.args)?;
    let timeout = args::int(cx.args[5])?;
    let db = args::int(cx.args[4])?;
    let mut requests = Requests::default();
    if !options.credentials.is_empty() {
        requests.push(&[&[&b"AUTH"[..]], options.credentials.as_slice()].concat());
    }
    requests.push(&[b"SELECT", db.to_string().as_bytes()]);
    let setup_requests = requests.count;
    // A short request could otherwise copy a large value thousands of times.
    let mut seen = ahash::AHashSet::new();
    let keys: Vec<Box<[u8]>> = options
        .keys
        .iter()
        .filter(|key| seen.insert(**key) && cx.add_restore(key, options.replace, &mut requests))
        .map(|key| Box::from(*key))
        .collect();
    if keys.is_empty() {
        out.status("NOKEY");
        return Ok(Flow::Next);
    }
    let batch = MigrateBatch {
        host: String::from_utf8_lossy(cx.args[1]).into_owned(),
        // Connecting to port 0 fails, which is the error that Redis gives for an invalid port.
        port: number::parse_int(cx.args[2]).and_then(|port| u16::try_from(port).ok()).unwrap_or(0),
        timeout_ms: u64::try_from(timeout)
            .ok()
            .filter(|ms| *ms > 0)
            .unwrap_or(DEFAULT_TIMEOUT_MS)
            .min(MigrateBatch::DURATION_MS_MAX),
        requests: requests.bytes,
        replies: requests.count,
    };
    let transfer = Transfer { db: cx.client.db, keys, copy: options.copy, setup_requests };
    cx.send_in_background(batch, transfer)
}

/// The result of a transfer that takes too long.
const TIMED_OUT: MigrateReply = MigrateReply { replies: Vec::new(), error: Some(MigrateError::Reading) };

/// Encoded requests.
#[derive(Default)]
struct Requests {
    bytes: Vec<u8>,
    count: usize,
}

impl Requests {
    fn push(&mut self, argv: &[&[u8]]) {
        Encoder::new(&mut self.bytes, false).request(argv);
        self.count += 1;
    }
}

/// The keys in a batch.
struct Transfer {
    db: usize,
    keys: Vec<Box<[u8]>>,
    /// This server keeps the keys.
    copy: bool,
    /// How many requests (AUTH and SELECT) precede those of the keys.
    setup_requests: usize,
}

/// The running MIGRATE, if any. There is at most one, because MIGRATE is a command that writes, and these wait for it.
#[derive(Default)]
pub(super) struct Migration(Option<PendingMigrate>);

/// A batch that a thread sends, and the client that has sent MIGRATE.
struct PendingMigrate {
    transfer: Transfer,
    /// Starts the thread when the journal has committed this position, the newest that the batch depends on. If the
    /// journal loses it, the sender is dropped, and the thread ends without sending.
    start: Option<(Sender<()>, Position)>,
    reply: Receiver<MigrateReply>,
    /// When to check for the reply.
    next_poll: Millis,
    deadline: Millis,
    session: Arc<Session>,
    resp3: bool,
    /// CLIENT REPLY OFF or SKIP.
    muted: bool,
    /// The row of MIGRATE, for its statistics.
    row: usize,
}

impl ServerContext<'_> {
    /// Adds the RESTORE request for a key; false if the key does not exist.
    fn add_restore(&mut self, key: &[u8], replace: bool, requests: &mut Requests) -> bool {
        let (now, offset_ms) = (self.engine.now(), self.engine.state().wall_offset_ms());
        let mut keys = self.keys();
        let Some((value, deadline)) = keys.inspect(key) else { return false };
        let ttl_ms = deadline.map_or(0, |deadline| deadline.at.since(now).max(1)).to_string();
        let payload = rdb::dump(value, offset_ms);
        let words: [&[u8]; 5] = [b"RESTORE", key, ttl_ms.as_bytes(), &payload, b"REPLACE"];
        requests.push(if replace { &words } else { &words[..4] });
        true
    }

    /// Sends the batch on a thread. Meanwhile other clients run commands that do not write.
    fn send_in_background(&mut self, batch: MigrateBatch, transfer: Transfer) -> ServerResult {
        debug_assert!(self.engine.observer::<Migration>().0.is_none(), "commands that write wait for MIGRATE");
        let (start, started) = channel();
        let (finish, reply) = channel();
        let ticket = self.engine.read_position();
        let env = Arc::clone(self.engine.environment());
        let spawned = self.engine.environment().run_in_background(Box::new(move || {
            if started.recv().is_ok() {
                // An error means that the engine has dropped the MIGRATE, so no client waits for the reply.
                let _ = finish.send(env.send_migrate(&batch));
            }
        }));
        spawned.map_err(|error| CommandError::Owned(format!("ERR Can't start a thread for MIGRATE: {error}")))?;
        self.engine.begin_migration();
        let row = self.engine.commands().find(self.args[0]).map_or(0, |row| row.id);
        self.engine.observer::<Migration>().0 = Some(PendingMigrate {
            transfer,
            start: Some((start, ticket)),
            reply,
            next_poll: self.engine.now(),
            deadline: Millis(self.engine.now().0 + MigrateBatch::DURATION_MS_MAX as i64),
            session: Arc::clone(&self.client.session),
            resp3: self.client.resp3,
            muted: self.client.is_muted(),
            row,
        });
        self.client.session.set_blocked(request_bytes(self.args), &[]);
        self.engine.request_timer(self.engine.now());
        Ok(Flow::Blocked)
    }
}

/// Deletes the keys that the target server has stored.
fn delete_migrated(mut keys: DbHandle<'_>, stored: Vec<&[u8]>) {
    let mut effect: Vec<&[u8]> = vec![b"DEL"];
    effect.extend(stored.into_iter().filter(|key| keys.delete(key)));
    if effect.len() > 1 {
        keys.log(&effect);
    }
}

impl Observer for Migration {
    /// Starts the thread of the running MIGRATE, or finishes MIGRATE when the thread has the reply or an error.
    fn timers_run(&mut self, engine: &mut Engine) {
        let Some(mut pending) = self.0.take() else { return };
        if let Some((start, _)) = pending.start.take_if(|(_, ticket)| engine.pending_ticket(*ticket).is_none()) {
            // An error means that the thread has died, which `try_recv` reports.
            let _ = start.send(());
        }
        let reply = match pending.reply.try_recv() {
            Ok(reply) => reply,
            Err(TryRecvError::Empty) if engine.now() < pending.deadline => {
                pending.next_poll = Millis(engine.now().0 + POLL_INTERVAL_MS);
                self.0 = Some(pending);
                return;
            }
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => TIMED_OUT,
        };
        let (stored, result) = pending.transfer.result(&reply);
        let mut text = Vec::new();
        let mut out = Encoder::new(&mut text, pending.resp3);
        match result {
            Ok(()) => out.status("OK"),
            Err(error) => {
                let error = error.wire_text();
                engine.count_late_error(pending.row, &error);
                out.error(&error);
            }
        }
        engine.complete_command(&pending.session, pending.transfer.db, |keys| {
            if !pending.transfer.copy {
                delete_migrated(keys, stored);
            }
            if pending.muted { Vec::new() } else { text }
        });
        let mut paused = engine.end_migration();
        // Other clients first, because the next MIGRATE delays them again.
        paused.sort_by_key(|session| session.activity.activity().command == Some(pending.row as u32));
        paused.iter().for_each(|session| engine.wake(session));
        // Last, because its next request may be another MIGRATE.
        engine.wake(&pending.session);
    }

    /// Drops the running MIGRATE, because its reply must not delete keys of the rebuilt State.
    fn journal_lost(&mut self, engine: &mut Engine) {
        if self.0.take().is_some() {
            engine.end_migration();
        }
    }

    fn next_timer(&self) -> Option<Millis> {
        self.0.as_ref().map(|pending| pending.next_poll)
    }
}

impl Transfer {
    /// The keys that the target server has stored, and the result of MIGRATE.
    fn result(&self, reply: &MigrateReply) -> (Vec<&[u8]>, Result<(), CommandError>) {
        // Another service may listen on the port of the target. Redis 7.0 takes a reply of HTTP for a success.
        let is_error = |line: &&Vec<u8>| !line.starts_with(b"+");
        let (setup_replies, restore_replies) = reply.replies.split_at(self.setup_requests.min(reply.replies.len()));
        // After a failed AUTH or SELECT the keys were not stored, or are in the wrong database.
        let setup_error = setup_replies.iter().find(is_error);
        let mut first_error = None;
        let mut stored = Vec::new();
        for (key, line) in self.keys.iter().zip(restore_replies) {
            match setup_error.or(Some(line).filter(is_error)) {
                None => stored.push(&**key),
                Some(error) => first_error = first_error.or(Some(error)),
            }
        }
        let result = match (first_error, reply.error) {
            (Some(text), _) => Err(CommandError::quoting(&[
                b"ERR Target instance replied with error: ",
                text.strip_prefix(b"-").unwrap_or(text),
            ])),
            (None, Some(error)) => Err(CommandError::Text(match error {
                MigrateError::Connecting => "IOERR error or timeout connecting to the client",
                MigrateError::Writing => "IOERR error or timeout writing to target instance",
                MigrateError::Reading => "IOERR error or timeout reading to target instance",
            })),
            (None, None) => Ok(()),
        };
        (stored, result)
    }
}

#[cfg(test)]
mod tests;
