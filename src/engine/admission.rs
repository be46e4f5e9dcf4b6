//! Admission: checks whether a request may run now, must be queued for EXEC, or is refused.
//!
//! The order of the checks and the error texts are those of `processCommand` in Redis 7.0.15.

use super::commands::{Commands, Context, Flow, Row};
use super::connection_command::{ConnectionContext, Runner};
use super::draining::NODE_STOPS;
use super::quota::{EXPIRE_COMMANDS, split_zadd_options};
use super::quota::{OUT_OF_MEMORY, request_bytes};
use super::rights;
use super::transaction::{queue, queued_requests};
use super::{Engine, ServerContext};
use crate::acl::{Origin, Users};
use crate::command::args::has_option;
use crate::command::{CLIPPED_MAX, CommandError, Flags, Group, args, clip_word, keys_with_access};
use crate::journal::{Effects, WriteClass};
use crate::reply::{Sink, quoting};
use crate::request::{Argv, Owned};
use crate::script::Sha;
use crate::session::{Client, SessionFlags};
use crate::value::{IntBuffer, Set, Value};

const NO_KEYSPACE: CommandError = CommandError::Text("ERR Replica can't interact with the keyspace");

/// The reason why a request does not run.
enum Refusal {
    Error(CommandError),
    /// A pause delays the request.
    Paused,
}

impl From<CommandError> for Refusal {
    fn from(error: CommandError) -> Self {
        Self::Error(error)
    }
}

/// The journal has reserved space for smaller entries.
const LARGE_ENTRY_BYTES: usize = 1 << 20;

impl Engine {
    /// Runs or queues the request if it is allowed; otherwise writes the error to `out`.
    pub(crate) fn admit(&mut self, client: &mut Client, argv: Argv<'_>, out: &mut dyn Sink) -> Flow {
        if let Some(closed) = refuse_http(client, argv) {
            return closed;
        }
        let admitted = self.lookup(argv).map_err(Refusal::from).and_then(|row| {
            client.command = Some(row.id as u32);
            self.check(client, row, argv)?;
            Ok(row)
        });
        let row = match admitted {
            Ok(row) => row,
            Err(Refusal::Paused) => return Flow::Paused,
            Err(Refusal::Error(error)) => {
                let row = self.local.commands.resolve(argv);
                client.command = row.map(|row| row.id as u32);
                self.count_refusal(argv, &error);
                ConnectionContext { client, args: argv, context: Context::Direct, runner: Runner::Engine(self) }
                    .refuse(row, &error, out);
                return Flow::Next;
            }
        };
        if !self.local.tracking.is_empty() {
            self.limit_tracking_table();
        }
        if queue(client, row, argv, out) {
            return Flow::Next;
        }
        let flow = self.call(client, row, argv, Context::Direct, out);
        self.finish_command();
        flow
    }

    /// Counts a refused request in the statistics of errors and of its command.
    #[cold]
    pub(crate) fn count_refusal(&mut self, argv: Argv<'_>, error: &CommandError) {
        self.local.stats.error(&error.wire_text());
        let Some(row) = argv.first().and_then(|name| self.local.commands.find(name)) else {
            return;
        };
        match argv.get(1).filter(|_| !row.subcommands.is_empty()) {
            None => self.local.stats.rejected(row.id),
            // Redis 7.0 counts a request with an unknown subcommand for no command.
            Some(word) => row.subcommand(word).into_iter().for_each(|sub| self.local.stats.rejected(sub.id)),
        }
    }

    /// See [`Commands::lookup`].
    #[inline(always)]
    pub(crate) fn lookup(&self, argv: Argv<'_>) -> Result<&'static Row, CommandError> {
        self.local.commands.lookup(argv)
    }

    /// Checks whether the request may run now.
    fn check(&mut self, client: &Client, row: &'static Row, argv: Argv<'_>) -> Result<(), Refusal> {
        self.local.busy_handler.check_protected(client, row)?;
        check_connection(client, row, &self.local.rights.users)?;
        let origin = if client.transaction.is_some() { Origin::Multi } else { Origin::TopLevel };
        self.check_rights(client, row, argv, origin).map_err(|denied| rights::client_refusal(denied, row))?;
        self.check_command_level(row)?;
        let all = row.flags | self.queued_flags(client, row);
        if self.out_of_memory() && self.needs_memory(client, row, argv) {
            return Err(OUT_OF_MEMORY.into());
        }
        if all.contains(Flags::WRITE) {
            self.check_write(|engine| engine.write_class(client, row, argv))?;
            let queued: usize = queued_requests(client, row).map(Owned::memory_usage).sum();
            self.check_size(client.db, row, all, argv, queued + self.entry_bytes_with(argv))?;
        }
        if self.local.config.maxmemory_bytes > 0 {
            self.check_kept_arguments(client, row, argv)?;
        }
        // Finding the flags that a script declares is slow, so it is done only if they matter.
        if self.local.config.requires_replicas() && self.declared_flags(client, row, argv).contains(Flags::WRITE) {
            self.check_replicas()?;
        }
        if row.is(Flags::CHECKS_JOURNAL) {
            // As in Redis 7.0, PING fails while the server refuses writes. But Redisson closes a connection whose PING
            // fails, and then it cannot renew or release its locks. So PING fails only if releases are refused, too.
            self.check_journal(WriteClass::Release)?;
        }
        check_subscribed(client, row)?;
        let uses_keys = all.intersects(Flags::READONLY | Flags::WRITE | Flags::MAY_REPLICATE);
        let session = client.session.flags();
        if session.intersects(SessionFlags::MONITOR | SessionFlags::SYNC_STREAM) {
            // Redis treats clients that monitor as replicas: they cannot use keys, and CLIENT PAUSE does not apply.
            return if uses_keys { Err(NO_KEYSPACE.into()) } else { Ok(()) };
        }
        // No client tries again after EXECABORT.
        if session.contains(SessionFlags::REFUSED) && uses_keys && client.transaction.is_none() {
            return Err(NODE_STOPS.into());
        }
        if self.local.pause.may_delay() {
            let flags = self.declared_flags(client, row, argv);
            if self.local.pause.delay_if_paused(flags, self.replica.now, client) {
                return Err(Refusal::Paused);
            }
        }
        Ok(())
    }

    /// If the request is EXEC, the flags of all queued requests.
    fn queued_flags(&self, client: &Client, row: &Row) -> Flags {
        queued_requests(client, row)
            .filter_map(|request| self.lookup(&request.argv()).ok())
            .fold(Flags::empty(), |all, row| all | row.spec.flags)
    }

    /// The class of the request. For EXEC, the class among its requests that a full disk refuses first.
    #[cold]
    fn write_class(&mut self, client: &Client, row: &Row, argv: Argv<'_>) -> WriteClass {
        let mut class = WriteClass::Deletion;
        self.for_each_request(client, row, argv, |engine, db, row, argv| {
            // LOCK renews or waits for a lock that exists.
            let takes_lock = row.spec.name == "lock" && !has_option(&argv[3..], &["xx"]);
            if row.spec.may_grow(argv) || (takes_lock && !engine.all_keys_exist(db, row, argv)) {
                class = WriteClass::Growth;
            } else if !["del", "unlink", "flushdb", "flushall"].contains(&row.spec.name) {
                class = class.min(engine.script_write_class(db, row, argv, None));
            }
        });
        class
    }

    /// The class of a script whose first write is this request. `first_key` is `KEYS[1]` of the script. If that is a
    /// held lock, the script may create a key: python-redis-lock notifies its waiters that way before it releases.
    pub(super) fn script_write_class(
        &mut self,
        db: usize,
        row: &Row,
        argv: Argv<'_>,
        first_key: Option<&[u8]>,
    ) -> WriteClass {
        // Many scripts that release no lock begin with these commands. The counter of a semaphore is the first key.
        let is_counter = row.spec.counts_holds && row.spec.group == Group::String && first_key != Some(argv[1]);
        let is_common = is_counter || ["hset", "hmset", "zadd", "zincrby"].contains(&row.spec.name);
        if row.spec.logs_data || self.is_data_margin_used_up() && self.adds_data(db, row, argv) {
            WriteClass::Growth
        } else if !row.is(Flags::DENYOOM) || !is_common && self.changes_lock(db, row, argv) {
            WriteClass::Release
        } else if self.all_keys_exist(db, row, argv)
            || first_key.is_some_and(|key| self.is_held_lock(db, key))
            || self.changes_lock(db, row, argv)
        {
            WriteClass::Update
        } else {
            WriteClass::Growth
        }
    }

    fn is_held_lock(&mut self, db: usize, key: &[u8]) -> bool {
        self.replica.state.lock(db, key).is_some() && self.replica.db_handle(db).peek(key).is_some()
    }

    /// The flags of the request, and if it is EXEC those of all queued requests. A script has the flags that it
    /// declares.
    fn declared_flags(&mut self, client: &Client, row: &'static Row, argv: Argv<'_>) -> Flags {
        let mut flags = Flags::empty();
        self.for_each_request(client, row, argv, |engine, _, row, argv| flags |= engine.request_flags(row, argv));
        flags
    }

    /// Whether the engine refuses the request while `maxmemory` is exceeded.
    #[cold]
    fn needs_memory(&mut self, client: &Client, row: &Row, argv: Argv<'_>) -> bool {
        const SHORT_BYTES: usize = 4096;
        const LONG_BYTES: usize = 4 << 20;
        if let Some(transaction) = client.transaction.as_ref().filter(|_| !row.is(Flags::ENDS_TRANSACTION)) {
            // Queueing any request takes memory. But some clients renew and release a lock with a short transaction,
            // which may read after its first request. Others renew many locks with one transaction.
            let bytes = transaction.bytes + request_bytes(argv);
            let is_short = bytes <= SHORT_BYTES;
            let is_allowed = match row.is(Flags::WRITE | Flags::MAY_REPLICATE) {
                true => is_short || bytes <= LONG_BYTES && !self.is_far_above_maxmemory(0),
                false => is_short && (!transaction.queue.is_empty() || row.spec.name == "select"),
            };
            if !is_allowed {
                return true;
            }
        }
        let mut adds_data = false;
        self.for_each_request(client, row, argv, |engine, db, row, argv| {
            adds_data = adds_data
                || engine.request_flags(row, argv).contains(Flags::DENYOOM) && !engine.changes_lock(db, row, argv);
        });
        adds_data
    }

    /// Whether the request renews a lock, or changes how often an owner holds it or how many permits a semaphore has.
    /// `maxmemory` does not apply to it: otherwise a full server would end leases early, and reentrant locks could not
    /// be released.
    pub(super) fn changes_lock(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> bool {
        const TOKEN_BYTES_MAX: usize = 1024;
        const NUMBER_BYTES_MAX: usize = 32;
        let Some(key) = argv.get(1) else { return false };
        let is_set = !row.spec.replaces_with.is_empty();
        if is_set && !row.spec.may_grow(argv) {
            // SET with IFEQ or XX. Without a limit, it could make each of a million small values long.
            let is_limited = self.is_far_above_maxmemory(0);
            let database = self.replica.db_handle(db);
            let grows = || database.peek(key).is_some_and(|held| held.len() < argv[2].len());
            return argv[2].len() <= TOKEN_BYTES_MAX && !(is_limited && grows());
        }
        let database = self.replica.db_handle(db);
        match (database.peek(key), row.spec.name, &argv[2..]) {
            (Some(Value::Hash(hash)), _, [owner, ..]) if row.spec.counts_holds => hash.contains(owner),
            (Some(Value::String(_)), ..) if row.spec.counts_holds => true,
            (Some(Value::Hash(hash)), "hset" | "hmset", [owner, number]) => {
                number.len() <= NUMBER_BYTES_MAX && hash.contains(owner)
            }
            // The score is the end of the lease. A script that renews several locks may have lost the first one.
            (None, "zadd", words) => has_option(split_zadd_options(words).0, &["xx"]),
            (Some(Value::SortedSet(set)), "zadd" | "zincrby", words @ [.., owner]) => {
                let (options, pairs) = split_zadd_options(words);
                has_option(options, &["xx"]) || pairs.len() == 2 && set.score(owner).is_some()
            }
            (Some(Value::String(held)), "set", [token, ..])
            | (Some(Value::String(held)), "setex" | "psetex", [_, token]) => {
                token.len() <= TOKEN_BYTES_MAX
                    && held.scalar() == **token
                    && self.replica.db_handle(db).deadline(key) != Some(None)
            }
            _ => false,
        }
    }

    /// Whether the running script or transaction has changed data. If so, the engine refuses none of its later writes,
    /// so that it does not end after half of its changes (Redis 7.0). The exceptions are
    /// [`Engine::check_hard_memory_limit`] and the checks for the size of its entry and of the data.
    pub(super) fn has_changed_data(&self) -> bool {
        self.replica.recorder.dirty != self.dirty_before
    }

    /// Whether a write may run. Calls `classify` only if the journal refuses new data: other classes of writes can use
    /// disk space that is reserved for them.
    pub(super) fn check_write(&mut self, classify: impl FnOnce(&mut Self) -> WriteClass) -> Result<(), CommandError> {
        if self.has_changed_data() || self.check_journal(WriteClass::Growth).is_ok() {
            return Ok(());
        }
        let class = classify(self);
        self.check_journal(class)
    }

    /// Refuses a request if the disk has no space for its entry of `bytes`. Otherwise the journal would discard the
    /// entry, and the server would close all connections. A long request may not use the space for releases.
    #[inline]
    fn check_size(
        &mut self,
        db: usize,
        row: &Row,
        flags: Flags,
        argv: Argv<'_>,
        bytes: usize,
    ) -> Result<(), CommandError> {
        const LONG_BYTES: usize = 4096;
        if bytes <= LONG_BYTES {
            return Ok(());
        }
        if request_bytes(argv) > LONG_BYTES {
            self.check_journal(WriteClass::Update)?;
        }
        self.check_entry_limits(db, row, flags, argv, bytes)
    }

    /// Whether the format of the journal and its disk can take an entry of `bytes`, from a request with `flags`.
    fn check_entry_limits(
        &mut self,
        db: usize,
        row: &Row,
        flags: Flags,
        argv: Argv<'_>,
        bytes: usize,
    ) -> Result<(), CommandError> {
        /// The journal stores lengths in 32 bits.
        const ENTRY_BYTES_MAX: usize = 2 << 30;
        if bytes < LARGE_ENTRY_BYTES || !self.replica.recorder.is_recording() {
            return Ok(());
        }
        if bytes > ENTRY_BYTES_MAX {
            return Err(CommandError::Text("ERR The changes exceed 2 GB, the limit of the journal"));
        }
        if flags.contains(Flags::DENYOOM) || self.adds_data(db, row, argv) {
            // A snapshot repeats a key for its deadline.
            let key_bytes = keys_with_access(row.spec, argv).iter().map(|(at, _)| argv[*at].len()).max();
            self.journal.check_growth(bytes + key_bytes.unwrap_or(0) + self.replica.recorder.unlogged_bytes)?;
        }
        self.check_entry_size(bytes)
    }

    /// [`Engine::check_size`] for a command of a running transaction. The check of EXEC knows only the size of the
    /// requests, and their effects can be a hundred times larger.
    pub(super) fn check_transaction_size(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> Result<(), CommandError> {
        if !row.is(Flags::WRITE) {
            return Ok(());
        }
        // An earlier command of the transaction may have deleted the key that this one was admitted for.
        if self.is_data_margin_used_up() && self.adds_data(db, row, argv) {
            let first_write = self.describe_first_write(Sha::of(b"EXEC"), db, row, argv);
            self.admit_growth_at_limit(first_write, db, row, argv)?;
        }
        let checked = self.check_entry_limits(db, row, row.spec.flags, argv, self.counted_entry_bytes(row, argv));
        checked.or_else(|error| self.allow_lock_deadline(db, row, argv, error))
    }

    /// [`Engine::check_size`] for a command that logs stored data: SPOP a part of its value, and SWAPDB the keys of
    /// session locks. O(size of these data) if the disk has less free space than all data need. SORT logs the expired
    /// keys that its patterns find, which this does not measure. After a loss it refuses all three for some time.
    pub(super) fn check_data_size(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> Result<(), CommandError> {
        const TOKEN_BYTES: usize = 64;
        /// The set is measured only if it has at most this many members for each one that SPOP removes.
        const MEMBERS_PER_POP_MAX: usize = 16;
        self.journal.check_unknown_size()?;
        let all_bytes = self.used_memory() as usize;
        self.check_entry_size(all_bytes).or_else(|_| {
            let data_bytes = match (row.spec.name, &argv[1..]) {
                ("swapdb", _) => {
                    self.replica.state.session_locks().iter().map(|(_, key, _)| key.len() + TOKEN_BYTES).sum()
                }
                ("spop", [key, count @ ..]) => {
                    let count = count.first().map_or(1, |count| args::count(count).unwrap_or(0));
                    let database = self.replica.db_handle(db);
                    let set = database.peek_as::<Set>(key).ok().flatten();
                    let members =
                        set.filter(|set| set.len() / MEMBERS_PER_POP_MAX <= count).into_iter().flat_map(Set::iter);
                    members.map(|member| Effects::bytes_of(&[member.bytes(&mut IntBuffer::new())])).sum()
                }
                _ => 0,
            };
            self.check_entry_size(self.entry_bytes_with(&[]) + data_bytes)
        })
    }

    /// Whether the journal can take and compact `bytes` of new data, besides the changes that its next entry has.
    pub(super) fn check_new_data(&self, bytes: usize) -> Result<(), CommandError> {
        let bytes = bytes + self.entry_bytes_with(&[]);
        if bytes >= LARGE_ENTRY_BYTES {
            self.journal.check_growth(bytes + self.replica.recorder.unlogged_bytes)?;
        }
        self.check_entry_size(bytes)
    }

    /// Whether the disk has space for an entry of `bytes`.
    #[inline]
    pub(super) fn check_entry_size(&self, bytes: usize) -> Result<(), CommandError> {
        if bytes < LARGE_ENTRY_BYTES {
            return Ok(());
        }
        Ok(self.journal.check_size(bytes)?)
    }

    /// [`Engine::check_size`] for a write of a script. A script may also write no more than a client may send.
    pub(super) fn check_script_size(&mut self, db: usize, row: &Row, argv: Argv<'_>) -> Result<(), CommandError> {
        const HUGE_BYTES: usize = 64 << 20;
        let bytes = self.counted_entry_bytes(row, argv);
        let checked = if bytes as u64 > self.local.config.client_query_buffer_limit_bytes {
            Err(CommandError::Text("ERR The changes of this script exceed client-query-buffer-limit"))
        } else if bytes > HUGE_BYTES && self.is_far_above_maxmemory(bytes) {
            // The journal copies the entry.
            Err(OUT_OF_MEMORY)
        } else {
            self.check_size(db, row, row.spec.flags, argv, bytes)
        };
        checked.or_else(|error| self.allow_lock_deadline(db, row, argv, error))
    }

    /// Must be called when a limit has refused a request with `error`. Allows the request if it may give a deadline to
    /// a lock that the running script or transaction has taken, because that lock would never expire. Allows only
    /// 256 kB of such requests, because a script may give a deadline to a million keys.
    pub(super) fn allow_lock_deadline(
        &mut self,
        db: usize,
        row: &Row,
        argv: Argv<'_>,
        error: CommandError,
    ) -> Result<(), CommandError> {
        const EXCEPTION_BYTES_MAX: usize = 256 << 10;
        let is_allowed = EXPIRE_COMMANDS.contains(&row.spec.name)
            && self.has_changed_data()
            && self.local.quota.exception_bytes < EXCEPTION_BYTES_MAX
            && self.replica.db_handle(db).deadline(argv[1]) == Some(None);
        if !is_allowed {
            return Err(error);
        }
        self.local.quota.exception_bytes += request_bytes(argv);
        Ok(())
    }

    /// [`Engine::entry_bytes_with`] for a write of a script or transaction. A write that adds no data gets a margin, so
    /// that a script or transaction which has changed a lock can still delete it or renew it.
    fn counted_entry_bytes(&self, row: &Row, argv: Argv<'_>) -> usize {
        const MARGIN_BYTES: usize = 64 << 10;
        let margin = if self.has_changed_data() && !row.is(Flags::DENYOOM) { MARGIN_BYTES } else { 0 };
        self.entry_bytes_with(argv).saturating_sub(margin)
    }

    /// The approximate size of the next journal entry after this request.
    fn entry_bytes_with(&self, argv: Argv<'_>) -> usize {
        self.replica.recorder.effects.as_bytes().len() + Effects::bytes_of(argv)
    }

    /// The number of other nodes that vote and answer. Clients of SYNC do not count, because they do not acknowledge
    /// what they get.
    pub(crate) fn good_replicas(&self) -> usize {
        let peers = self.journal.status().map_or(Vec::new(), |status| status.peers);
        peers.iter().filter(|peer| peer.votes && peer.is_online()).count()
    }

    /// Refuses writes if `min-replicas-to-write` requires more replicas.
    pub(crate) fn check_replicas(&self) -> Result<(), CommandError> {
        let config = &self.local.config;
        if config.requires_replicas() && self.good_replicas() < config.min_replicas_to_write as usize {
            return Err(CommandError::Text("NOREPLICAS Not enough good replicas to write."));
        }
        Ok(())
    }

    /// Whether the journal accepts a write of this class. While background saves fail (`stop-writes-on-bgsave-error`),
    /// this refuses writes that add data. Redis also refuses releases then, but that protects no data.
    #[inline(always)]
    pub(super) fn check_journal(&self, class: WriteClass) -> Result<(), CommandError> {
        self.journal.check_space(class)?;
        if class != WriteClass::Growth {
            return Ok(());
        }
        if self.local.log_is_deleted {
            return Err(CommandError::Text("MISCONF The log was deleted, and the new one is not complete yet"));
        }
        self.check_saves()
    }
}

impl Commands {
    /// The command or subcommand of a request.
    ///
    /// # Errors
    /// If the command is unknown or the number of arguments is wrong.
    #[inline(always)]
    pub(crate) fn lookup(&'static self, argv: Argv<'_>) -> Result<&'static Row, CommandError> {
        let name = argv.first().copied().unwrap_or_default();
        let row = self.find(name).ok_or_else(|| unknown_command(argv))?;
        let Some(word) = argv.get(1).filter(|_| !row.subcommands.is_empty()) else {
            return check_arity(row, argv);
        };
        let sub =
            row.subcommand(word).ok_or_else(|| CommandError::unknown_subcommand(word, row.spec.name.as_bytes()))?;
        check_arity(sub, argv)
    }

    /// Like [`Commands::lookup`], but accepts any number of arguments. Used for requests that were refused.
    pub(crate) fn resolve(&'static self, argv: Argv<'_>) -> Option<&'static Row> {
        let row = self.find(argv.first()?)?;
        match argv.get(1) {
            Some(word) if !row.subcommands.is_empty() => row.subcommand(word),
            _ => Some(row),
        }
    }
}

impl ServerContext<'_> {
    /// The error for a wrong number of arguments.
    pub(crate) fn arity(&self) -> CommandError {
        let row = self.engine.local.commands.resolve(self.args).expect("this command was found by that name");
        CommandError::Arity(row.full_name)
    }
}

/// Closes the connection without a reply if the request is a line of HTTP, and logs that, as Redis 7.0.15 does. A web
/// page can make a browser send an HTTP request to any address. The page chooses the body, and the server would run
/// each line of it as a command.
#[inline(always)]
pub(crate) fn refuse_http(client: &Client, argv: Argv<'_>) -> Option<Flow> {
    let is_http = argv[0].eq_ignore_ascii_case(b"POST") || argv[0].eq_ignore_ascii_case(b"Host:");
    is_http.then(|| close_http_client(client))
}

#[cold]
fn close_http_client(client: &Client) -> Flow {
    tracing::warn!(
        limited = true,
        "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to Redis. This is \
         likely due to an attacker attempting to use Cross Protocol Scripting to compromise your Redis instance. \
         Connection from {} aborted.",
        client.session.info.lock().addr
    );
    client.session.interrupt();
    Flow::Close
}

fn check_arity(row: &'static Row, argv: Argv<'_>) -> Result<&'static Row, CommandError> {
    if row.spec.accepts(argv.len()) { Ok(row) } else { Err(CommandError::Arity(row.full_name)) }
}

/// Refuses clients that must log in first, and commands that are not allowed inside a transaction.
pub(super) fn check_connection(client: &Client, row: &Row, users: &Users) -> Result<(), CommandError> {
    if !client.authenticated && !row.is(Flags::NO_AUTH) && users.asks_for_password() {
        return Err(CommandError::Text("NOAUTH Authentication required."));
    }
    if client.transaction.is_some() && row.is(Flags::NO_MULTI) {
        return Err(CommandError::Text("ERR Command not allowed inside a transaction"));
    }
    Ok(())
}

/// Refuses most commands while a RESP2 connection has subscriptions.
pub(super) fn check_subscribed(client: &Client, row: &Row) -> Result<(), CommandError> {
    if !client.in_subscribe_mode() || row.is(Flags::ALLOW_SUBSCRIBED) {
        return Ok(());
    }
    Err(CommandError::Owned(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context",
        row.full_name
    )))
}

/// The error for an unknown command. As in Redis 7.0.15, it quotes up to 128 bytes of the arguments.
#[cold]
fn unknown_command(argv: Argv<'_>) -> CommandError {
    let mut args = Vec::new();
    for arg in argv.iter().skip(1) {
        if args.len() >= CLIPPED_MAX {
            break;
        }
        args.extend(quoting(&[b"'", &arg[..arg.len().min(CLIPPED_MAX - args.len())], b"' "]));
    }
    let name = clip_word(argv.first().copied().unwrap_or_default());
    CommandError::quoting(&[b"ERR unknown command '", name, b"', with args beginning with: ", &args])
}

#[cfg(test)]
mod tests;
