//! Admission: checks whether a request may run now, must be queued for EXEC, or is refused.
//!
//! The order of the checks and the error texts are those of `processCommand` in Redis 7.0.15. `quota/` checks memory
//! and disk space.

use super::permissions::{self, Denial};
use crate::base::secrets::hash_unless_host_name;
use crate::database::command::spec::matches_arity;
use crate::database::command::{CLIPPED_MAX, CommandError, Flags, clip_word};
use crate::execution::acl::{DEFAULT, Denied, Origin, Reason, Record, Users};
use crate::execution::engine::commands::connection_context::{ConnectionContext, Runner};
use crate::execution::engine::commands::transaction::{for_each_request, queue, queued_requests};
use crate::execution::engine::commands::{Commands, Context, Flow, RegisteredCommand};
use crate::execution::engine::leadership::feature_level::LevelCheck;
use crate::execution::engine::leadership::planned_failover::NODE_STOPS;
use crate::execution::engine::scripts::ScriptCache;
use crate::execution::engine::{Engine, ServerContext};
use crate::execution::session::{Client, SessionFlags};
use crate::lock::quoted;
use crate::protocol::reply::{Sink, quoting};
use crate::protocol::request::Argv;
use crate::storage::journal::WriteClass;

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

impl Engine {
    /// Runs or queues the request if it is allowed; otherwise writes the error to `out`. Also returns the command if
    /// it has run: then the caller must finish it.
    #[inline(always)]
    pub(in crate::execution::engine) fn admit(
        &mut self,
        client: &mut Client,
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) -> (Flow, Option<&'static RegisteredCommand>) {
        if let Some(closed) = refuse_http(client, argv) {
            return (closed, None);
        }
        let admitted = self.lookup(argv).map_err(Refusal::from).and_then(|row| {
            client.command = Some(row.id as u32);
            self.check(client, row, argv)?;
            Ok(row)
        });
        let row = match admitted {
            Ok(row) => row,
            Err(Refusal::Paused) => return (Flow::Paused, None),
            Err(Refusal::Error(error)) => {
                let row = self.local.commands.resolve(argv);
                client.command = row.map(|row| row.id as u32);
                self.count_refusal(argv, &error);
                ConnectionContext { client, args: argv, context: Context::Direct, runner: Runner::Engine(self) }
                    .refuse(row, &error, out);
                return (Flow::Next, None);
            }
        };
        if !self.local.clients.tracking().is_empty() {
            self.limit_tracking_table();
        }
        if queue(client, row, argv, out) {
            return (Flow::Next, None);
        }
        if self.local.atomics.is_cluster_enabled() {
            self.count_cross_slot(client, row, argv);
        }
        if self.may_concern_turns(row) {
            let flow = self.call_in_turn(client, row, argv, out);
            return (flow, (flow != Flow::Paused).then_some(row));
        }
        (self.call(client, row, argv, Context::Direct, out), Some(row))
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
    pub(crate) fn lookup(&self, argv: Argv<'_>) -> Result<&'static RegisteredCommand, CommandError> {
        self.local.commands.lookup(argv)
    }

    /// Checks whether the request may run now.
    #[inline(always)]
    fn check(&mut self, client: &Client, row: &'static RegisteredCommand, argv: Argv<'_>) -> Result<(), Refusal> {
        self.local.busy_handler.check_protected(client, row)?;
        check_connection(client, row, &self.local.permissions.users)?;
        let origin = if client.transaction.is_some() { Origin::Multi } else { Origin::TopLevel };
        self.check_permissions(client, row, argv, origin).map_err(|denied| permissions::client_refusal(denied, row))?;
        self.levels().check_command(row)?;
        let all = row.flags | self.queued_flags(client, row);
        if all.contains(Flags::ADMIN) {
            self.check_queued_replicaof(client, row)?;
        }
        self.check_request_quota(client, row, all, argv)?;
        // Finding the flags that a script declares is slow, so it is done only if they matter.
        if self.local.restricts_writes && self.declared_flags(client, row, argv).contains(Flags::WRITE) {
            self.check_writable()?;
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
        let delays_writes = self.local.drains.delays_writes_of(&client.session);
        if delays_writes || self.local.pause.may_delay() {
            if uses_keys && !row.is(Flags::PUBSUB) && self.local.pause.delay_if_stalled(client) {
                return Err(Refusal::Paused);
            }
            let flags = self.declared_flags(client, row, argv);
            if self.local.pause.delay_if_paused(flags, delays_writes, self.running_time(), client) {
                return Err(Refusal::Paused);
            }
        }
        Ok(())
    }

    /// If the request is EXEC, the flags of all queued requests.
    fn queued_flags(&self, client: &Client, row: &RegisteredCommand) -> Flags {
        queued_requests(client, row)
            .filter_map(|request| self.lookup(&request.argv()).ok())
            .fold(Flags::empty(), |all, row| all | row.spec.flags)
    }

    /// The flags of the request, and if it is EXEC those of all queued requests. A script has the flags that it
    /// declares.
    fn declared_flags(&mut self, client: &Client, row: &'static RegisteredCommand, argv: Argv<'_>) -> Flags {
        let mut flags = Flags::empty();
        for_each_request(self.local.commands, self.dataset.state.databases(), client, row, argv, |_, row, argv| {
            flags |= ScriptCache::of(self).request_flags(row, argv);
        });
        flags
    }

    /// The number of other nodes that vote and answer. Clients of SYNC do not count, because they do not acknowledge
    /// what they get.
    pub(crate) fn good_replicas(&self) -> usize {
        let peers = self.journal.status().map_or(Vec::new(), |status| status.peers);
        peers.iter().filter(|peer| peer.votes && peer.is_online()).count()
    }

    /// Refuses writes while this server follows a source, and if `min-replicas-to-write` requires more replicas.
    pub(crate) fn check_writable(&self) -> Result<(), CommandError> {
        let (config, has_source) = (&self.local.config, self.dataset.state.has_source());
        debug_assert_eq!(self.local.restricts_writes, has_source || config.requires_replicas());
        if !self.local.restricts_writes {
            return Ok(());
        }
        if has_source {
            return Err(CommandError::Text("READONLY You can't write against a read only replica."));
        }
        if self.good_replicas() < config.min_replicas_to_write as usize {
            return Err(CommandError::Text("NOREPLICAS Not enough good replicas to write."));
        }
        Ok(())
    }

    /// Whether `client` may run this request. Logs a refusal.
    #[inline(always)]
    pub(crate) fn check_permissions(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
        origin: Origin,
    ) -> Result<(), Denied> {
        if self.local.permissions.is_unrestricted(client) {
            Ok(())
        } else {
            self.check_rules(client, row, argv, origin)
        }
    }

    /// [`Engine::check_permissions`] for a user with restrictions.
    #[inline(never)]
    fn check_rules(
        &mut self,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
        origin: Origin,
    ) -> Result<(), Denied> {
        let allowed = permissions::check(&self.local.permissions.users, client, row, argv);
        allowed.and_then(|()| self.check_permissions_for_hold_keys(client, row, argv)).inspect_err(|denied| {
            let denial = Denial::new(*denied, origin, client, row, argv);
            self.log_denial(denial, Some((client, argv)));
        })
    }

    /// A change of a hold key changes its shared lock, so a request needs the same permissions on the key of that lock.
    fn check_permissions_for_hold_keys(
        &self,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
    ) -> Result<(), Denied> {
        let lock_of = |arg| self.dataset.state.lock_of_hold_key(client.db, arg);
        if !self.dataset.state.locks.has_shared_holds() || argv.iter().all(|arg| lock_of(arg).is_none()) {
            return Ok(());
        }
        let argv: Vec<_> = argv.iter().map(|arg| lock_of(arg).unwrap_or(arg)).collect();
        permissions::check(&self.local.permissions.users, client, row, &argv)
    }

    /// Records a refused request in ACL LOG and counts it. `own` is the client whose request runs, and that request.
    pub(crate) fn log_denial(&mut self, denial: Denial, own: Option<(&Client, Argv<'_>)>) {
        let Denial { reason, origin, object, user, session } = denial;
        let username = user.as_deref().unwrap_or(DEFAULT).to_vec();
        if reason == Reason::Auth {
            // Any other name may be a password, for example if the client has swapped the two.
            let name = match self.local.permissions.users.find(&username) {
                Some(_) => quoted(&hash_unless_host_name(&username)),
                None => "an unknown user".to_owned(),
            };
            tracing::warn!(limited = true, "Failed login as {name} from {}", session.info.lock().addr);
        }
        let mut client_info = self.describe_session(&session, own);
        client_info.pop();
        self.local.stats.denied[reason as usize] += 1;
        let record = Record { count: 1, reason, origin, object, username, at: self.dataset.now, client_info };
        self.local.permissions.log.add(record, self.local.config.acllog_max_len);
    }

    /// What the feature level of the cluster allows.
    #[inline]
    pub(crate) fn levels(&self) -> LevelCheck<'_> {
        LevelCheck::new(&self.dataset, &self.local.node_settings.level_obstacle)
    }
}

impl Commands {
    /// The command or subcommand of a request.
    ///
    /// # Errors
    /// If the command is unknown or the number of arguments is wrong.
    #[inline(always)]
    pub(crate) fn lookup(&'static self, argv: Argv<'_>) -> Result<&'static RegisteredCommand, CommandError> {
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
    pub(crate) fn resolve(&'static self, argv: Argv<'_>) -> Option<&'static RegisteredCommand> {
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

fn check_arity(row: &'static RegisteredCommand, argv: Argv<'_>) -> Result<&'static RegisteredCommand, CommandError> {
    if matches_arity(row.arity, argv.len()) { Ok(row) } else { Err(CommandError::Arity(row.full_name)) }
}

/// Refuses clients that must log in first, and commands that are not allowed inside a transaction.
pub(in crate::execution::engine) fn check_connection(
    client: &Client,
    row: &RegisteredCommand,
    users: &Users,
) -> Result<(), CommandError> {
    if !client.authenticated && !row.is(Flags::NO_AUTH) && users.asks_for_password() {
        return Err(CommandError::Text("NOAUTH Authentication required."));
    }
    if client.transaction.is_some() && row.is(Flags::NO_MULTI) {
        return Err(CommandError::Text("ERR Command not allowed inside a transaction"));
    }
    Ok(())
}

/// Refuses most commands while a RESP2 connection has subscriptions.
pub(in crate::execution::engine) fn check_subscribed(
    client: &Client,
    row: &RegisteredCommand,
) -> Result<(), CommandError> {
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
