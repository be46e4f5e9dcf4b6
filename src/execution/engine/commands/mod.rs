//! The table of all commands, and the context in which server commands run.
//!
//! The other files here have the commands that the engine itself depends on. All other server commands learn of events
//! through `observer.rs`, and act through `operations.rs`. `connection_context.rs` is the
//! context of those that also run during a slow script.

pub(crate) mod blocking;
pub(crate) mod blocking_sorted;
pub(crate) mod blocking_stream;
pub(super) mod connection_context;
pub(super) mod handshake;
pub(super) mod observer;
pub(crate) mod operations;
pub(crate) mod replconf;
pub(super) mod shutdown;
pub(crate) mod subscriptions;
pub(crate) mod transaction;

use super::Engine;
use super::commands::connection_context::ConnectionFunction;
use crate::config::Rename;
use crate::database::command::{self, Categories, Command, CommandError, Flags, Run, Spec, clip_word};
use crate::execution::acl::{Origin, is_foreign_command};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use ahash::AHashMap;
use std::sync::OnceLock;

/// What the connection must do after a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Execute its next request.
    Next,
    /// Execute no request until the engine wakes the connection. The engine puts the reply into the outbox.
    Blocked,
    /// The request did not run because of CLIENT PAUSE. Execute the same request again when the engine wakes the
    /// connection.
    Paused,
    /// Send the replies and close.
    Close,
}

/// Where a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Context {
    /// Sent by the client itself.
    Direct,
    /// Inside EXEC.
    Exec,
    /// Called by a script.
    Script,
}

/// The context in which a server command runs.
pub(crate) struct ServerContext<'a> {
    /// The whole server.
    pub(crate) engine: &'a mut Engine,
    /// The client that sent the request.
    pub(crate) client: &'a mut Client,
    /// The request, name first.
    pub(crate) args: Argv<'a>,
    /// Where the command runs. It may block the client only in [`Context::Direct`].
    pub(crate) context: Context,
}

/// The result of a server command. The caller writes an error as the reply.
pub(crate) type ServerResult = Result<Flow, CommandError>;

/// The function of a command that needs the engine.
pub(crate) type EngineFunction = fn(&mut ServerContext<'_>, &mut dyn Sink) -> ServerResult;

/// The function of a server command.
#[derive(Clone, Copy)]
pub(crate) enum ServerFunction {
    /// Needs the engine.
    Engine(EngineFunction),
    /// Also runs while a slow script holds the engine.
    Connection(ConnectionFunction),
}

/// A declared server command.
pub(crate) type ServerCommand = Command<ServerFunction>;

impl ServerCommand {
    /// The function of a command that only has subcommands.
    pub(crate) const CONTAINER: ServerFunction = ServerFunction::Engine(|cx, _| Err(cx.unknown_subcommand()));

    /// A command that needs the engine.
    pub(crate) const fn engine(spec: Spec, run: EngineFunction) -> Self {
        Self::new(spec, ServerFunction::Engine(run))
    }

    /// A command that also runs while a slow script holds the engine.
    pub(crate) const fn connection(spec: Spec, run: ConnectionFunction) -> Self {
        let spec = Spec { flags: spec.flags.union(Flags::ALLOW_BUSY), ..spec };
        Self::new(spec, ServerFunction::Connection(run))
    }
}

impl Context {
    /// The context as ACL LOG shows it.
    pub(crate) fn origin(self, client: &Client) -> Origin {
        match self {
            Self::Script => Origin::Lua,
            Self::Exec => Origin::Multi,
            Self::Direct if client.transaction.is_some() => Origin::Multi,
            Self::Direct => Origin::TopLevel,
        }
    }
}

/// The function of a data command or a server command.
#[derive(Clone, Copy)]
pub(crate) enum Function {
    Data(Run),
    Server(ServerFunction),
}

/// One command or subcommand in the table.
pub(crate) struct RegisteredCommand {
    pub(crate) spec: &'static Spec,
    /// Copies of parts of `spec`, which each call checks.
    pub(super) flags: command::Flags,
    pub(super) arity: i32,
    pub(crate) function: Function,
    /// The index of the command in statistics and in the ACL catalog.
    pub(crate) id: usize,
    /// For a subcommand with the name of its container: `config|get`.
    pub(crate) full_name: &'static str,
    /// Whether `rename-command` has given the command another name than the declared one.
    pub(crate) is_renamed: bool,
    pub(crate) subcommands: Vec<RegisteredCommand>,
}

/// The table of all commands.
pub(crate) struct Commands {
    rows: Vec<RegisteredCommand>,
    /// Top-level commands by name, after `rename-command`: indexes into `rows`.
    index: AHashMap<Box<[u8]>, usize>,
    /// A faster copy of `index` for [`Commands::find`]: a hash table with linear probing that starts at [`bucket_of`].
    buckets: Box<[Bucket]>,
    /// The full names of all commands and subcommands, by id.
    names: Vec<&'static str>,
}

/// One bucket of the hash table; empty if `row` is `None`.
#[derive(Clone, Default)]
struct Bucket {
    name: Box<[u8]>,
    /// The [`prefix`] of the name, if that contains the complete name: up to eight letters.
    prefix: Option<u64>,
    row: Option<usize>,
}

impl Bucket {
    /// Not inlined, so that the search for a short name needs few registers.
    #[inline(never)]
    fn has_name(&self, name: &[u8]) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }
}

/// Several times the number of commands, so that there are few collisions.
const BUCKETS: usize = 1024;

/// The first eight bytes of a name, in lower case if they are letters.
#[inline]
fn prefix(name: &[u8]) -> u64 {
    let four = |at: usize| u64::from(u32::from_le_bytes([name[at], name[at + 1], name[at + 2], name[at + 3]]));
    let prefix = match name.len() {
        0 => 0,
        // Reads a byte twice if the name is shorter than three.
        len @ 1..=3 => u64::from(name[0]) | u64::from(name[len / 2]) << 8 | u64::from(name[len - 1]) << 16,
        len => four(0) | four(len.min(8) - 4) << 32,
    };
    prefix | 0x2020_2020_2020_2020
}

/// The first bucket to search for a name with this [`prefix`] and length.
#[inline]
fn bucket_of(prefix: u64, len: usize) -> usize {
    (prefix.wrapping_add(len as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54) as usize
}

impl Commands {
    /// The table without renames. It is built once for each process and never dropped. All engines of a process must
    /// have the same families.
    pub(crate) fn standard(server: impl Iterator<Item = &'static ServerCommand>) -> &'static Self {
        static STANDARD: OnceLock<Commands> = OnceLock::new();
        STANDARD.get_or_init(|| Self::new(server))
    }

    /// The table with `rename-command` applied.
    ///
    /// # Errors
    /// Each `rename-command` line with an unknown command, or with a new name that another command has.
    pub(crate) fn renamed(
        server: impl Iterator<Item = &'static ServerCommand>,
        renames: &[Rename],
    ) -> Result<&'static Self, String> {
        if renames.is_empty() {
            return Ok(Self::standard(server));
        }
        let mut commands = Self::new(server);
        let refusal = |rename: &Rename| Some(rename.line.refused(commands.rename(&rename.from, &rename.to).err()?));
        let errors: Vec<_> = renames.iter().filter_map(refusal).map(|error| error.to_string()).collect();
        if !errors.is_empty() {
            return Err(errors.join("\n"));
        }
        commands.build_buckets();
        Ok(Box::leak(Box::new(commands)))
    }

    fn new(server: impl Iterator<Item = &'static ServerCommand>) -> Self {
        let mut commands =
            Self { rows: Vec::new(), index: AHashMap::new(), buckets: Box::default(), names: Vec::new() };
        for command in command::FAMILIES.iter().copied().flatten() {
            commands.add(command, Function::Data);
        }
        for command in server {
            commands.add(command, Function::Server);
        }
        commands.build_buckets();
        commands
    }

    fn add<F: Copy>(&mut self, command: &'static Command<F>, kind: fn(F) -> Function) {
        let row = self.row(command, None, kind);
        let before = self.index.insert(command.spec.name.as_bytes().into(), self.rows.len());
        assert!(before.is_none(), "command {} is declared twice", command.spec.name);
        self.rows.push(row);
    }

    fn row<F: Copy>(
        &mut self,
        command: &'static Command<F>,
        parent: Option<&str>,
        kind: fn(F) -> Function,
    ) -> RegisteredCommand {
        let name = command.spec.name;
        let full_name = parent.map_or(name, |parent| Box::leak(format!("{parent}|{name}").into_boxed_str()));
        let id = self.names.len();
        self.names.push(full_name);
        let subcommands = command.subcommands.iter().map(|sub| self.row(sub, Some(name), kind)).collect();
        let (spec, function) = (&command.spec, kind(command.run));
        RegisteredCommand {
            spec,
            flags: spec.flags,
            arity: spec.arity,
            function,
            id,
            full_name,
            is_renamed: false,
            subcommands,
        }
    }

    /// The top-level command with this name, in upper or lower case.
    #[inline(always)]
    pub(crate) fn find(&self, name: &[u8]) -> Option<&RegisteredCommand> {
        let prefix = prefix(name);
        let mut at = bucket_of(prefix, name.len());
        loop {
            let bucket = &self.buckets[at % BUCKETS];
            let row = bucket.row?;
            let same = match bucket.prefix {
                Some(known) => known == prefix && bucket.name.len() == name.len(),
                None => bucket.has_name(name),
            };
            if same {
                return Some(&self.rows[row]);
            }
            at += 1;
        }
    }

    /// Fills `buckets` from `index`.
    fn build_buckets(&mut self) {
        assert!(self.index.len() < BUCKETS, "a search ends at an empty bucket");
        self.buckets = vec![Bucket::default(); BUCKETS].into();
        for (name, &row) in &self.index {
            let prefix = prefix(name);
            let mut at = bucket_of(prefix, name.len());
            while self.buckets[at % BUCKETS].row.is_some() {
                at += 1;
            }
            let is_complete = name.len() <= 8 && name.iter().all(u8::is_ascii_lowercase);
            self.buckets[at % BUCKETS] =
                Bucket { name: name.clone(), prefix: is_complete.then_some(prefix), row: Some(row) };
        }
    }

    /// All top-level commands in the order of declaration, with those that `rename-command` has removed.
    pub(crate) fn rows(&self) -> &[RegisteredCommand] {
        &self.rows
    }

    /// The top-level commands that clients can call, in the order of declaration.
    pub(crate) fn available(&self) -> impl Iterator<Item = &RegisteredCommand> {
        let mut rows: Vec<usize> = self.index.values().copied().collect();
        rows.sort_unstable();
        rows.into_iter().map(|at| &self.rows[at])
    }

    /// The command or subcommand with this name; subcommands are written as `config|get`.
    pub(crate) fn by_full_name(&self, name: &[u8]) -> Option<&RegisteredCommand> {
        match name.iter().position(|byte| *byte == b'|') {
            None => self.find(name),
            Some(at) => self.find(&name[..at])?.subcommand(&name[at + 1..]),
        }
    }

    /// The number of all commands and subcommands.
    pub(crate) fn count(&self) -> usize {
        self.names.len()
    }

    /// The full name of the command with this id.
    pub(crate) fn name(&self, id: usize) -> &'static str {
        self.names[id]
    }

    /// Applies `rename-command`. An empty new name removes the command. A command that only Redis has stays unknown.
    fn rename(&mut self, from: &[u8], to: &[u8]) -> Result<(), &'static str> {
        let from = from.to_ascii_lowercase();
        let to = to.to_ascii_lowercase();
        if !to.is_empty() && self.index.contains_key(&*to) {
            return Err(Rename::NAME_TAKEN);
        }
        let Some(at) = self.index.remove(&*from) else {
            let is_declared = self.rows.iter().any(|row| row.spec.name.as_bytes() == from);
            return if is_foreign_command(&from) && !is_declared { Ok(()) } else { Err(Rename::NO_SUCH_COMMAND) };
        };
        if !to.is_empty() {
            self.index.insert(to.into(), at);
            self.rows[at].is_renamed = true;
        }
        Ok(())
    }
}

impl RegisteredCommand {
    /// The subcommand with this name, in upper or lower case.
    pub(crate) fn subcommand(&self, word: &[u8]) -> Option<&RegisteredCommand> {
        self.subcommands.iter().find(|sub| word.eq_ignore_ascii_case(sub.spec.name.as_bytes()))
    }

    pub(crate) fn is(&self, flags: command::Flags) -> bool {
        self.flags.intersects(flags)
    }

    /// All ACL categories. A command that only has subcommands is not in the category of its group (Redis 7.0).
    pub(crate) fn categories(&self) -> Categories {
        if self.spec.flags.difference(Flags::ANY_LEVEL).is_empty() && !self.subcommands.is_empty() {
            return self.spec.categories | Categories::SLOW;
        }
        self.spec.all_categories()
    }
}

impl ServerContext<'_> {
    /// The error for an unknown subcommand.
    pub(crate) fn unknown_subcommand(&self) -> CommandError {
        CommandError::unknown_subcommand(self.args.get(1).copied().unwrap_or_default(), self.args[0])
    }

    /// The error for a subcommand with a wrong number of arguments.
    pub(crate) fn subcommand_syntax(&self) -> CommandError {
        let (word, container) = (clip_word(self.args[1]), self.args[0].to_ascii_uppercase());
        CommandError::quoting(&[
            b"ERR unknown subcommand or wrong number of arguments for '",
            word,
            b"'. Try ",
            &container,
            b" HELP.",
        ])
    }

    /// Writes the reply of HELP from the declarations of the subcommands, in the format of Redis 7.0.
    pub(crate) fn help(&self, out: &mut dyn Sink) -> ServerResult {
        let row = self.engine.local.commands.find(self.args[0]).expect("this command was found by that name");
        command::help(row.spec.name, row.subcommands.iter().map(|sub| sub.spec), out);
        Ok(Flow::Next)
    }
}
