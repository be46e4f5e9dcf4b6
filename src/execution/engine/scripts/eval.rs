//! EVAL, EVALSHA and SCRIPT, and the host that runs the commands of scripts and functions.
//!
//! A script or function runs as one command: the journal gets all its effects as one entry, and the engine sends
//! messages and serves blocked clients after it has ended. If it fails, the changes that it has made stay.

use crate::base::limits::SCRIPT_LOG_BYTES_MAX;
use crate::base::number;
use crate::database::command::{Access, Command, CommandError, Flags, Group, KeySpec, Spec};
use crate::database::keyspace::ScriptSource;
use crate::execution::acl::Origin;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::{
    Context, Flow, RegisteredCommand, ServerCommand, ServerContext, ServerResult,
};
use crate::execution::engine::quota::{Request, ScriptQuota};
use crate::execution::engine::request::call::JOURNAL_LOST;
use crate::execution::engine::request::permissions;
use crate::execution::engine::scripts::error_recorder::ErrorRecorder;
use crate::execution::engine::scripts::function_stats::RunningFunction;
use crate::execution::session::Client;
use crate::lock::recognition::acquisition::ScriptInput;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::script::{self, Host, Interrupt, LogLevel, RunStatus, Script, Sha};
use std::sync::Arc;

use super::ScriptCache;

pub(crate) const COMMANDS: &[ServerCommand] = &[EVAL, EVALSHA, EVAL_RO, EVALSHA_RO, SCRIPT];

pub(crate) const RUNNING: Flags = Flags::NOSCRIPT
    .union(Flags::STALE)
    .union(Flags::SKIP_MONITOR)
    .union(Flags::NO_MANDATORY_KEYS)
    .union(Flags::MOVABLEKEYS);

pub(crate) const KEYS: &[KeySpec] = &[KeySpec::counted(2, Access::RW.union(Access::ACCESS).union(Access::UPDATE))];
pub(crate) const KEYS_RO: &[KeySpec] = &[KeySpec::counted(2, Access::RO.union(Access::ACCESS))];

const EVAL: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS,
        since: "2.6.0",
        summary: "Runs a Lua script.",
        syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("eval", -3, Group::Scripting, RUNNING.union(Flags::MAY_REPLICATE))
    },
    |cx, out| cx.eval(false, out),
);

const EVALSHA: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS,
        since: "2.6.0",
        summary: "Runs a cached Lua script, given its SHA1.",
        syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("evalsha", -3, Group::Scripting, RUNNING.union(Flags::MAY_REPLICATE))
    },
    |cx, out| cx.evalsha(false, out),
);

const EVAL_RO: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS_RO,
        since: "7.0.0",
        summary: "Runs a Lua script that must not write.",
        syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("eval_ro", -3, Group::Scripting, RUNNING.union(Flags::READONLY))
    },
    |cx, out| cx.eval(true, out),
);

const EVALSHA_RO: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS_RO,
        since: "7.0.0",
        summary: "Runs a cached Lua script that must not write, given its SHA1.",
        syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("evalsha_ro", -3, Group::Scripting, RUNNING.union(Flags::READONLY))
    },
    |cx, out| cx.evalsha(true, out),
);

const ON_ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const SCRIPT: ServerCommand = Command {
    spec: Spec {
        since: "2.6.0",
        summary: "A container for commands about scripts.",
        ..Spec::new("script", -2, Group::Scripting, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "2.6.0",
                summary: "Adds a script to the cache, and returns its SHA1.",
                syntax: "script",
                tips: ON_ALL_NODES,
                ..Spec::new("load", 3, Group::Scripting, Flags::NOSCRIPT.union(Flags::STALE))
            },
            load,
        ),
        ServerCommand::engine(
            Spec {
                since: "2.6.0",
                summary: "Returns for each SHA1 whether the cache contains the script.",
                syntax: "sha1 [sha1 ...]",
                tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
                ..Spec::new("exists", -3, Group::Scripting, Flags::NOSCRIPT)
            },
            exists,
        ),
        ServerCommand::engine(
            Spec {
                since: "2.6.0",
                summary: "Removes all scripts from the cache.",
                syntax: "async=[ASYNC | SYNC]",
                tips: ON_ALL_NODES,
                history: &[("6.2.0", "Accepts `async`: ASYNC or SYNC.")],
                ..Spec::new("flush", -2, Group::Scripting, Flags::NOSCRIPT)
            },
            flush,
        ),
        ServerCommand::connection(
            Spec {
                since: "2.6.0",
                summary: "Ends the running script, unless it has written.",
                tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
                ..Spec::new("kill", 2, Group::Scripting, Flags::NOSCRIPT)
            },
            |cx, out| cx.kill_script(false, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "3.2.0",
                summary: "Accepts only `NO`, because holdfast has no script debugger.",
                syntax: "mode=<YES | SYNC | NO>",
                ..Spec::new("debug", 3, Group::Scripting, Flags::NOSCRIPT)
            },
            debug,
        ),
        ServerCommand::engine(
            Spec {
                since: "5.0.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Scripting, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

fn load(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let script = ScriptCache::of(cx.engine).load(cx.args[2], true)?;
    cx.replicate_script(&script.sha, cx.args[2], ScriptSource::Load);
    out.bulk(&script.sha.0);
    Ok(Flow::Next)
}

fn exists(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let shas = &cx.args[2..];
    out.array(shas.len());
    for sha in shas {
        let known = Sha::parse(sha).is_some_and(|sha| ScriptCache::of(cx.engine).contains(&sha));
        out.int(i64::from(known));
    }
    Ok(Flow::Next)
}

fn flush(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    match cx.args[2..] {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"ASYNC") || mode.eq_ignore_ascii_case(b"SYNC") => {}
        _ => return Err(CommandError::Text("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
    }
    ScriptCache::of(cx.engine).flush();
    out.status("OK");
    Ok(Flow::Next)
}

const NO_DEBUGGER: CommandError = CommandError::Text("ERR holdfast has no Lua debugger");

/// SCRIPT DEBUG. Redis undoes the changes of a script that runs in the debugger. `redis-cli --ldb` ignores the error
/// here and then sends EVAL. So the server runs no scripts for this connection until it sends SCRIPT DEBUG NO: their
/// changes would stay.
fn debug(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mode = cx.args[2];
    if mode.eq_ignore_ascii_case(b"NO") {
        cx.client.wants_debugger = false;
        out.status("OK");
        return Ok(Flow::Next);
    }
    if mode.eq_ignore_ascii_case(b"YES") || mode.eq_ignore_ascii_case(b"SYNC") {
        cx.client.wants_debugger = true;
        return Err(NO_DEBUGGER);
    }
    Err(CommandError::Text("ERR Use SCRIPT DEBUG YES/SYNC/NO"))
}

const NO_SCRIPT: CommandError = CommandError::Text("NOSCRIPT No matching script. Please use EVAL.");

/// The keys and the other arguments after `numkeys`.
pub(crate) fn split_keys(args: Argv<'_>) -> Result<(Argv<'_>, Argv<'_>), CommandError> {
    let count = number::parse_int(args[2]).ok_or(CommandError::NotInteger)?;
    let rest = &args[3..];
    if count > rest.len() as i64 {
        return Err(CommandError::Text("ERR Number of keys can't be greater than number of args"));
    }
    if count < 0 {
        return Err(CommandError::Text("ERR Number of keys can't be negative"));
    }
    // Lua could not put more into a table, and that error would abort the process.
    if rest.len() > 1 << 26 {
        return Err(CommandError::Text("ERR Too many arguments for a script"));
    }
    Ok(rest.split_at(count as usize))
}

impl ServerContext<'_> {
    fn eval(&mut self, read_only: bool, out: &mut dyn Sink) -> ServerResult {
        if self.client.wants_debugger {
            if self.context == Context::Direct {
                // `redis-cli --ldb` ends its session at this reply, and then shows the error that follows.
                out.array(1);
                out.status("<endsession>");
            }
            return Err(NO_DEBUGGER);
        }
        let (keys, argv) = split_keys(self.args)?;
        let script = ScriptCache::of(self.engine).load(self.args[1], false)?;
        self.replicate_script(&script.sha, self.args[1], ScriptSource::Eval);
        self.run_script(&script, keys, argv, read_only, out)
    }

    fn evalsha(&mut self, read_only: bool, out: &mut dyn Sink) -> ServerResult {
        let sha = Sha::parse(self.args[1]).ok_or(NO_SCRIPT)?;
        if self.client.wants_debugger {
            return Err(CommandError::Text("ERR Please use EVAL instead of EVALSHA for debugging"));
        }
        let (keys, argv) = split_keys(self.args)?;
        let script = ScriptCache::of(self.engine).find(&sha).ok_or(NO_SCRIPT)?;
        self.run_script(&script, keys, argv, read_only, out)
    }

    fn run_script(
        &mut self,
        script: &Script,
        keys: Argv<'_>,
        argv: Argv<'_>,
        read_only: bool,
        out: &mut dyn Sink,
    ) -> ServerResult {
        let mut vm = self.engine.local.scripts.vm.take().expect("a script calls no script");
        let caller = ScriptCall { flags: script.flags, read_only, name: ScriptName::Sha(&script.sha) };
        let flow = self.run_as_script(caller, out, |host, out| vm.run(script, keys, argv, host, out));
        self.engine.local.scripts.vm = Some(vm);
        flow
    }

    /// Calls `run` to run a script or function, if its flags allow that now.
    pub(crate) fn run_as_script(
        &mut self,
        caller: ScriptCall<'_>,
        out: &mut dyn Sink,
        run: impl FnOnce(&mut dyn Host, &mut dyn Sink) -> RunStatus,
    ) -> ServerResult {
        let ScriptCall { flags, read_only, name } = caller;
        let compat = flags.contains(script::Flags::COMPAT);
        let no_writes = flags.contains(script::Flags::NO_WRITES);
        if read_only && !compat && !no_writes {
            return Err(CommandError::Text("ERR Can not execute a script with write flag using *_ro command."));
        }
        if !compat && !no_writes {
            self.engine.check_writable()?;
        }
        // A transaction that was admitted must not lose one of its scripts.
        let began_above_maxmemory = self.engine.out_of_memory(self.args) && !self.engine.is_admitted();
        let allows_oom = flags.contains(script::Flags::ALLOW_OOM);
        if began_above_maxmemory && !compat && !no_writes && !allows_oom {
            return Err(CommandError::Text(
                "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
            ));
        }
        let (db, no_touch) = (self.client.db, self.client.no_touch);
        let (keys, args) = split_keys(self.args)?;
        let dirty = self.engine.dataset.recorder.dirty;
        self.engine.dataset.db_handle(db).begin_script();
        self.engine.local.busy_handler.start_script(self.context == Context::Exec);
        let input = ScriptInput { keys, args };
        let mut host = ScriptHost {
            started_us: self.engine.batch.now_us(),
            read_only: read_only || no_writes,
            quota: ScriptQuota { name: name.as_bytes(), input, began_above_maxmemory, allows_oom, read_bytes: 0 },
            wrote: false,
            slow: false,
            function: if let ScriptName::Function(name) = name { Some((name, self.args)) } else { None },
            engine: self.engine,
            client: self.client,
        };
        let mut error_recorder = ErrorRecorder::new(out);
        let status = run(&mut host, &mut error_recorder);
        let slow = host.slow;
        if slow {
            let deferred = self.engine.local.busy_handler.end_script();
            deferred.into_iter().for_each(|change| self.engine.apply_deferred(change));
        }
        // SELECT inside a script does not affect the client.
        (self.client.db, self.client.no_touch) = (db, no_touch);
        let has_written = self.engine.dataset.recorder.dirty != dirty;
        self.engine.dataset.db_handle(db).end_script(name.as_bytes(), keys, args, has_written);
        if !has_written && let Some(key) = keys.first() {
            let dataset = &self.engine.dataset;
            self.engine.local.sleepers.script_changed_nothing(&dataset.state, db, key, dataset.now);
        }
        let stats = &mut self.engine.local.stats;
        stats.fails = !error_recorder.errors.is_empty();
        if status.uncounted_error {
            error_recorder.errors.iter().for_each(|text| stats.error(text));
        }
        Ok(Flow::Next)
    }
}

/// A script or function to run.
pub(crate) struct ScriptCall<'a> {
    pub(crate) flags: script::Flags,
    /// The command that runs it is EVAL_RO, EVALSHA_RO or FCALL_RO.
    pub(crate) read_only: bool,
    pub(crate) name: ScriptName<'a>,
}

pub(crate) enum ScriptName<'a> {
    Sha(&'a Sha),
    Function(&'a [u8]),
}

impl ScriptName<'_> {
    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Sha(sha) => &sha.0,
            Self::Function(name) => name,
        }
    }
}

/// Logs a message of `redis.log`.
pub(crate) fn log_script_message(level: LogLevel, message: &[u8]) {
    let message = String::from_utf8_lossy(&message[..message.len().min(SCRIPT_LOG_BYTES_MAX)]);
    match level {
        LogLevel::Debug => tracing::trace!("{message}"),
        LogLevel::Verbose => tracing::debug!("{message}"),
        LogLevel::Notice => tracing::info!("{message}"),
        LogLevel::Warning => tracing::warn!("{message}"),
    }
}

/// The error of a killed script or function. Redis 7.0 names SCRIPT KILL for both.
const KILLED: &str = "Script killed by user with SCRIPT KILL...";

/// Runs the commands that a script or function calls.
struct ScriptHost<'a> {
    engine: &'a mut Engine,
    client: &'a mut Client,
    started_us: i64,
    /// The name of the running function, and the request that called it; `None` for a script.
    function: Option<(&'a [u8], Argv<'a>)>,
    read_only: bool,
    quota: ScriptQuota<'a>,
    /// The script has called a write command, so it cannot be killed any more.
    wrote: bool,
    /// The script has run longer than `busy-reply-threshold`: the busy handler replies to other clients.
    slow: bool,
}

impl ScriptHost<'_> {
    /// The running function, for FUNCTION STATS.
    fn running_function(&self) -> Option<RunningFunction> {
        let local = &self.engine.local;
        self.function.map(|(name, argv)| RunningFunction {
            name: name.to_vec(),
            command: argv.iter().map(|word| word.to_vec()).collect(),
            started_us: self.started_us,
            clock: Arc::clone(&self.engine.dataset.clock),
            counts: local.scripts.function_counts(),
        })
    }

    /// Checks whether the script may call this command now. The error texts are those of Redis 7.0.15.
    fn check_request(&mut self, argv: Argv<'_>) -> Result<&'static RegisteredCommand, CommandError> {
        let row = self.engine.lookup(argv).map_err(|error| match error {
            CommandError::Arity(_) => CommandError::Text("ERR Wrong number of args calling Redis command from script"),
            _ => CommandError::Text("ERR Unknown Redis command called from script"),
        })?;
        self.check_call(row, argv)?;
        Ok(row)
    }

    /// Checks flags, permissions, disk space and memory.
    fn check_call(&mut self, row: &'static RegisteredCommand, argv: Argv<'_>) -> Result<(), CommandError> {
        // Even with this DEBUG option, a script cannot call a script.
        let ignores_flag = self.engine.local.debug.scripts_call_all && row.spec.group != Group::Scripting;
        if row.is(Flags::NOSCRIPT) && !ignores_flag {
            return Err(CommandError::Text("ERR This Redis command is not allowed from script"));
        }
        self.engine.check_permissions(self.client, row, argv, Origin::Lua).map_err(permissions::script_refusal)?;
        self.engine.levels().check_command(row)?;
        if self.read_only && row.is(Flags::WRITE | Flags::MAY_REPLICATE) {
            return Err(CommandError::Text("ERR Write commands are not allowed from read-only scripts."));
        }
        if !row.is(Flags::WRITE) {
            return Ok(());
        }
        if !self.wrote {
            self.engine.check_writable()?;
        }
        let request = Request { db: self.client.db, row, argv, script: Some(&self.quota) };
        self.engine.check_script_quota(request, !self.wrote)
    }

    /// Whether the script was killed before this command. If not, and the command writes, the script cannot be killed
    /// any more.
    fn is_killed_before(&mut self, row: &RegisteredCommand) -> bool {
        let busy_handler = &self.engine.local.busy_handler;
        if self.wrote || !row.is(Flags::WRITE) {
            return busy_handler.is_killed();
        }
        self.wrote = busy_handler.begin_write();
        !self.wrote
    }

    /// Lets the busy handler reply to other clients once the script has run longer than `busy-reply-threshold`.
    fn detect_slow_script(&mut self) {
        let threshold_ms = self.engine.local.config.busy_reply_threshold_ms as i64;
        let elapsed_us = self.engine.batch.now_us() - self.started_us;
        if self.slow || threshold_ms == 0 || elapsed_us <= threshold_ms.saturating_mul(1000) {
            return;
        }
        self.slow = true;
        self.engine.local.busy_handler.set_busy(self.running_function());
        tracing::warn!(
            "Slow script detected: still in execution after {} milliseconds. You can try killing the script using the \
             SCRIPT KILL command.",
            elapsed_us / 1000
        );
        self.engine.local.env.hand_over_connections();
    }

    fn run(&mut self, checked: Result<&'static RegisteredCommand, CommandError>, argv: Argv<'_>, sink: &mut dyn Sink) {
        match checked {
            // After a failed command, Lua calls `interrupt`, which ends the script.
            Ok(row) if self.is_killed_before(row) => sink.error(KILLED.as_bytes()),
            Ok(row) => {
                if self.slow {
                    self.engine.apply_deferred_changes();
                }
                self.engine.call(self.client, row, argv, Context::Script, sink);
                self.detect_slow_script();
                if row.is(Flags::READONLY) && !self.engine.local.clients.tracking().is_empty() {
                    // Redis 7.0 tracks only the keys of the request, and 7.2 only those that the script reads. A client
                    // can rely on either rule.
                    self.engine.local.clients.track_keys(self.client, self.quota.input.keys);
                }
            }
            Err(error) => {
                self.engine.count_refusal(argv, &error);
                sink.error(&error.wire_text());
            }
        }
    }
}

impl Host for ScriptHost<'_> {
    fn call(&mut self, argv: &[&[u8]], sink: &mut dyn Sink) {
        let checked = self.check_request(argv);
        self.run(checked, argv, sink);
    }

    fn note_reply(&mut self, string_bytes: usize) {
        self.quota.read_bytes += string_bytes;
    }

    fn set_resp(&mut self, _: u8) {
        // The VM converts replies to the version that the script has chosen.
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        log_script_message(level, message);
    }

    fn acl_check(&mut self, argv: &[&[u8]]) -> Option<bool> {
        let row = self.engine.local.commands.resolve(argv)?;
        Some(self.engine.local.permissions.is_allowed(self.client, row, argv))
    }

    fn set_repl(&mut self, _: u8) {
        // Ignored: the journal must contain all changes, or a restart would lose locks.
    }

    fn interrupt(&mut self) -> Interrupt {
        let busy_handler = &self.engine.local.busy_handler;
        if busy_handler.is_killed() {
            tracing::warn!("Lua script killed by user with SCRIPT KILL.");
            return Interrupt::Kill(KILLED);
        }
        if self.engine.is_stale() {
            return Interrupt::Kill(JOURNAL_LOST);
        }
        // The time that Lua has used so far does not count for the next command. What it uses until then does: it is
        // short, and reading the clock once more for each command would take as long.
        self.engine.batch.read_clock(&self.engine.dataset.clock);
        if self.slow {
            self.engine.apply_deferred_changes();
        }
        self.detect_slow_script();
        Interrupt::Continue
    }
}

#[cfg(test)]
mod tests;
