//! FUNCTION, FCALL, FCALL_RO.
//!
//! State contains the code of the libraries. [`Scripts`] has the VM with the loaded functions. After a
//! restart or any other new State, [`Libraries::reload`] loads the code into a new VM.

use super::{Scripts, script_limits};
use crate::base::glob;
use crate::base::limits::FUNCTION_LOAD_TIMEOUT_US;
use crate::base::number;
use crate::base::time::Clock;
use crate::config::Config;
use crate::data_types::rdb;
use crate::database::command::{Command, CommandError, Flags, Group, Spec};
use crate::database::dataset::Dataset;
use crate::database::keyspace::{LibraryChange, Recorder, State};
use crate::execution::engine::Engine;
use crate::execution::engine::busy::handler::SCRIPT_BUSY;
use crate::execution::engine::commands::connection_context::Runner;
use crate::execution::engine::commands::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::engine::scripts::eval::{KEYS, KEYS_RO, RUNNING, ScriptCall, ScriptName};
use crate::execution::engine::scripts::function_stats::{FunctionCounts, write_stats};
use crate::protocol::reply::{Sink, one_line};
use crate::protocol::request::Argv;
use crate::script::{Function, Functions, Host, Interrupt, Limits, LogLevel, RestorePolicy};
use std::sync::Arc;

pub(crate) const COMMANDS: &[ServerCommand] = &[FUNCTION, FCALL, FCALL_RO];

const FCALL: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS,
        since: "7.0.0",
        summary: "Calls a function.",
        syntax: "function numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("fcall", -3, Group::Scripting, RUNNING.union(Flags::MAY_REPLICATE))
    },
    |cx, out| cx.fcall(false, out),
);

const FCALL_RO: ServerCommand = ServerCommand::engine(
    Spec {
        keys: KEYS_RO,
        since: "7.0.0",
        summary: "Calls a function that must not write.",
        syntax: "function numkeys [key [key ...]] [arg [arg ...]]",
        ..Spec::new("fcall_ro", -3, Group::Scripting, RUNNING.union(Flags::READONLY))
    },
    |cx, out| cx.fcall(true, out),
);

const ON_ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const CHANGES: Flags = Flags::WRITE.union(Flags::NOSCRIPT);

const FUNCTION: ServerCommand = Command {
    spec: Spec {
        since: "7.0.0",
        summary: "A container for commands about functions.",
        ..Spec::new("function", -2, Group::Scripting, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[LOAD, DELETE, FLUSH, LIST, STATS, KILL, DUMP, RESTORE, HELP],
};

const LOAD: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Loads a library, whose code registers functions, and returns its name.",
        syntax: "[REPLACE] function-code",
        tips: ON_ALL_SHARDS,
        ..Spec::new("load", -3, Group::Scripting, CHANGES.union(Flags::DENYOOM))
    },
    load,
);

const DELETE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Deletes a library and its functions.",
        syntax: "library-name",
        tips: ON_ALL_SHARDS,
        ..Spec::new("delete", 3, Group::Scripting, CHANGES)
    },
    delete,
);

const FLUSH: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Deletes all libraries.",
        syntax: "async=[ASYNC | SYNC]",
        tips: ON_ALL_SHARDS,
        ..Spec::new("flush", -2, Group::Scripting, CHANGES)
    },
    flush,
);

const LIST: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Lists libraries and their functions.",
        syntax: "[LIBRARYNAME library-name-pattern] [WITHCODE]",
        tips: &["nondeterministic_output_order"],
        ..Spec::new("list", -2, Group::Scripting, Flags::NOSCRIPT)
    },
    list,
);

const STATS: ServerCommand = ServerCommand::connection(
    Spec {
        since: "7.0.0",
        summary: "Returns the running function, and the numbers of libraries and functions.",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        ..Spec::new("stats", 2, Group::Scripting, Flags::NOSCRIPT)
    },
    |cx, out| {
        match &mut cx.runner {
            Runner::Engine(engine) => {
                engine.dataset.recorder.touch_libraries();
                write_stats(None, engine.local.scripts.function_counts(), out);
            }
            Runner::BusyHandler(_, running) => {
                let function = running.function.as_ref().ok_or(SCRIPT_BUSY)?;
                write_stats(Some(function), function.counts, out);
            }
        }
        Ok(Flow::Next)
    },
);

const KILL: ServerCommand = ServerCommand::connection(
    Spec {
        since: "7.0.0",
        summary: "Ends the running function, unless it has written.",
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        ..Spec::new("kill", 2, Group::Scripting, Flags::NOSCRIPT)
    },
    |cx, out| cx.kill_script(true, out),
);

const DUMP: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Returns all libraries in one payload.",
        ..Spec::new("dump", 2, Group::Scripting, Flags::NOSCRIPT)
    },
    dump,
);

const RESTORE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Loads all libraries of a payload.",
        syntax: "serialized-value policy=[FLUSH | APPEND | REPLACE]",
        tips: ON_ALL_SHARDS,
        ..Spec::new("restore", -3, Group::Scripting, CHANGES.union(Flags::DENYOOM))
    },
    restore,
);

const HELP: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Lists the subcommands.",
        ..Spec::new("help", 2, Group::Scripting, Flags::LOADING.union(Flags::STALE))
    },
    |cx, out| cx.help(out),
);

fn load(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let Some((code, options)) = cx.args[2..].split_last() else { return Err(cx.arity()) };
    if let Some(other) = options.iter().find(|option| !option.eq_ignore_ascii_case(b"REPLACE")) {
        return Err(CommandError::quoting(&[b"ERR Unknown option given: ", other]));
    }
    let replace = !options.is_empty();
    let name = Libraries::of(cx.engine).load(|functions, host| functions.load(code, replace, host))?;
    Libraries::of(cx.engine).change([LibraryChange::Load { name: &name, code }]);
    out.bulk(&name);
    Ok(Flow::Next)
}

fn delete(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let name = cx.args[2];
    if !cx.engine.dataset.state.libraries().contains_key(name) {
        return Err(CommandError::Text("ERR Library not found"));
    }
    if let Some(functions) = &mut cx.engine.local.scripts.functions {
        functions.delete(name);
    }
    Libraries::of(cx.engine).change([LibraryChange::Delete(name)]);
    out.status("OK");
    Ok(Flow::Next)
}

fn flush(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    match cx.args[2..] {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"ASYNC") || mode.eq_ignore_ascii_case(b"SYNC") => {}
        [_] => return Err(CommandError::Text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        _ => return Err(cx.subcommand_syntax()),
    }
    if cx.engine.local.scripts.functions.take().is_some() {
        Libraries::of(cx.engine).change([LibraryChange::Flush]);
    }
    out.status("OK");
    Ok(Flow::Next)
}

/// The two options of FUNCTION LIST: LIBRARYNAME and WITHCODE.
fn list_options<'a>(args: Argv<'a>) -> Result<(Option<&'a [u8]>, bool), CommandError> {
    let (mut pattern, mut with_code) = (None, false);
    let mut args = args.iter();
    while let Some(option) = args.next() {
        if !with_code && option.eq_ignore_ascii_case(b"WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && option.eq_ignore_ascii_case(b"LIBRARYNAME") {
            let given = args.next().ok_or(CommandError::Text("ERR library name argument was not given"))?;
            pattern = Some(*given);
        } else {
            return Err(CommandError::quoting(&[b"ERR Unknown argument ", &one_line(option)]));
        }
    }
    Ok((pattern, with_code))
}

fn list(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (pattern, with_code) = list_options(&cx.args[2..])?;
    cx.engine.dataset.recorder.touch_libraries();
    let Some(functions) = &cx.engine.local.scripts.functions else {
        out.array(0);
        return Ok(Flow::Next);
    };
    let named = |name: &[u8]| pattern.is_none_or(|pattern| glob::matches_nocase(pattern, name));
    let libraries: Vec<_> = functions.libraries().filter(|(name, _)| named(name)).collect();
    out.array(libraries.len());
    for (name, functions) in libraries {
        out.map(3 + usize::from(with_code));
        out.bulk(b"library_name");
        out.bulk(name);
        out.bulk(b"engine");
        out.bulk(b"LUA");
        out.bulk(b"functions");
        out.array(functions.len());
        functions.iter().for_each(|function| write_function(function, out));
        if with_code {
            out.bulk(b"library_code");
            out.bulk(cx.engine.dataset.state.libraries().get(name).map_or(b"", |code| code));
        }
    }
    Ok(Flow::Next)
}

fn write_function(function: &Function, out: &mut dyn Sink) {
    out.map(3);
    out.bulk(b"name");
    out.bulk(&function.name);
    out.bulk(b"description");
    match &function.description {
        Some(description) => out.bulk(description),
        None => out.nil(),
    }
    out.bulk(b"flags");
    out.set(function.flags.names().count());
    function.flags.names().for_each(|flag| out.status(flag));
}

fn dump(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    cx.engine.dataset.recorder.touch_libraries();
    let mut payload = Vec::new();
    for code in cx.engine.dataset.state.libraries().values() {
        payload.push(rdb::FUNCTION);
        rdb::push_string(&mut payload, code, rdb::Strings::Compressed);
    }
    out.bulk(&rdb::seal(payload));
    Ok(Flow::Next)
}

fn policy(cx: &ServerContext<'_>) -> Result<RestorePolicy, CommandError> {
    match cx.args[3..] {
        [] => Ok(RestorePolicy::Append),
        [word] if word.eq_ignore_ascii_case(b"APPEND") => Ok(RestorePolicy::Append),
        [word] if word.eq_ignore_ascii_case(b"REPLACE") => Ok(RestorePolicy::Replace),
        [word] if word.eq_ignore_ascii_case(b"FLUSH") => Ok(RestorePolicy::Flush),
        [_] => {
            Err(CommandError::Text("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."))
        }
        _ => Err(cx.subcommand_syntax()),
    }
}

/// The code of each library in a payload.
fn read_payload(sealed: &[u8]) -> Result<Vec<Vec<u8>>, CommandError> {
    let payload = rdb::unseal(sealed).ok_or(CommandError::Text("ERR DUMP payload version or checksum are wrong"))?;
    rdb::read_libraries(payload).map_err(|error| {
        CommandError::Text(match error {
            rdb::Error::Foreign(_) => "ERR given type is not a function",
            _ => "ERR Failed loading library payload",
        })
    })
}

fn restore(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let policy = policy(cx)?;
    let codes = read_payload(cx.args[2])?;
    // The payload is compressed, and the entry is not.
    cx.engine.check_new_data(codes.iter().map(Vec::len).sum())?;
    let names = Libraries::of(cx.engine).load(|functions, host| functions.restore(&codes, policy, host))?;
    let flush = (policy == RestorePolicy::Flush).then_some(LibraryChange::Flush);
    let loads = names.iter().zip(&codes).map(|(name, code)| LibraryChange::Load { name, code });
    Libraries::of(cx.engine).change(flush.into_iter().chain(loads));
    out.status("OK");
    Ok(Flow::Next)
}

impl ServerContext<'_> {
    fn fcall(&mut self, read_only: bool, out: &mut dyn Sink) -> ServerResult {
        self.engine.dataset.recorder.touch_libraries();
        let found = self.engine.local.scripts.functions.as_ref().and_then(|functions| functions.find(self.args[1]));
        let function = Arc::clone(found.ok_or(CommandError::Text("ERR Function not found"))?);
        if number::parse_int(self.args[2]).is_none() {
            return Err(CommandError::Text("ERR Bad number of keys provided"));
        }
        let (keys, argv) = crate::execution::engine::scripts::eval::split_keys(self.args)?;
        let mut functions = self.engine.local.scripts.functions.take().expect("a function calls no function");
        let call = ScriptCall { flags: function.flags, read_only, name: ScriptName::Function(&function.name) };
        let flow = self.run_as_script(call, out, |host, out| functions.run(&function, keys, argv, host, out));
        self.engine.local.scripts.functions = Some(functions);
        flow
    }
}

/// The libraries of this server: their code in State, and their functions in the VM.
pub(in crate::execution::engine) struct Libraries<'a> {
    scripts: &'a mut Scripts,
    state: &'a mut State,
    recorder: &'a mut Recorder,
    config: &'a Config,
    clock: &'a Clock,
}

impl<'a> Libraries<'a> {
    pub(in crate::execution::engine) fn of(engine: &'a mut Engine) -> Self {
        let Dataset { state, recorder, clock, .. } = &mut engine.dataset;
        Self { scripts: &mut engine.local.scripts, state, recorder, config: &engine.local.config, clock }
    }

    /// Calls `load` with the VM for functions; creates the VM if there is none.
    fn load<T>(
        &mut self,
        load: impl FnOnce(&mut Functions, &mut dyn Host) -> Result<T, Vec<u8>>,
    ) -> Result<T, CommandError> {
        let (functions, config) = (&mut self.scripts.functions, self.config);
        let clock = self.clock;
        let vm = functions.get_or_insert_with(|| Box::new(Functions::new(script_limits(config))));
        load(vm, &mut LoadingHost::new(clock, clock.now_us() + FUNCTION_LOAD_TIMEOUT_US, "FUNCTION LOAD timeout"))
            .map_err(CommandError::from)
    }

    fn change<'c>(&mut self, changes: impl IntoIterator<Item = LibraryChange<'c>>) {
        for change in changes {
            self.state.change_libraries(self.recorder, change);
        }
        self.count();
    }

    fn count(&mut self) {
        let codes = self.state.library_bytes();
        let functions = self.scripts.functions.as_ref();
        self.scripts.function_counts = functions.map_or(FunctionCounts::default(), |functions| FunctionCounts {
            libraries: functions.libraries().len(),
            functions: functions.count(),
            bytes: codes + functions.overhead_bytes(),
            vm_bytes: functions.vm_bytes(),
        });
    }

    /// Loads all libraries of a new State into a new VM. The memory limit is higher: in another order, or with other
    /// settings, the libraries may need more than before. A library that fails stays in State without its functions,
    /// because the server must start.
    pub(in crate::execution::engine) fn reload(&mut self) {
        const TIMEOUT_US: i64 = 20 * FUNCTION_LOAD_TIMEOUT_US;
        const EXTRA_MEMORY_BYTES: usize = if cfg!(test) { 16 << 20 } else { 1 << 30 };
        self.scripts.functions = None;
        let (libraries, clock) = (self.state.libraries(), self.clock);
        if !libraries.is_empty() {
            let limits = script_limits(self.config);
            let memory_bytes = limits.memory_bytes.saturating_add(EXTRA_MEMORY_BYTES);
            let mut functions = Box::new(Functions::new(Limits { memory_bytes, ..limits }));
            let host = || LoadingHost::new(clock, clock.now_us() + TIMEOUT_US, "FUNCTION LOAD timeout");
            // One at a time, many libraries take much longer.
            let codes: Vec<_> = libraries.values().collect();
            if functions.restore(&codes, RestorePolicy::Flush, &mut host()).is_err() {
                for (name, code) in libraries {
                    if let Err(error) = functions.load(code, false, &mut host()) {
                        let (name, error) = (name.escape_ascii(), error.escape_ascii());
                        tracing::error!("The functions of library {name} are missing: {error}. Load it again");
                    }
                }
            }
            functions.set_memory_limit(limits.memory_bytes);
            self.scripts.functions = Some(functions);
        }
        self.count();
    }
}

/// The host for code that is being compiled, and for the code of a library that is being loaded. It can only log, and
/// its time is limited.
pub(in crate::execution::engine) struct LoadingHost<'a> {
    clock: &'a Clock,
    until_us: i64,
    timeout: &'static str,
}

impl<'a> LoadingHost<'a> {
    /// After `until_us` the code fails with the error `timeout`.
    pub(in crate::execution::engine) fn new(clock: &'a Clock, until_us: i64, timeout: &'static str) -> Self {
        Self { clock, until_us, timeout }
    }
}

impl Host for LoadingHost<'_> {
    fn call(&mut self, _: &[&[u8]], sink: &mut dyn Sink) {
        // The VM hides `redis.call` from the code of a library, so this is a second barrier.
        sink.error(b"ERR redis.call can only be called inside a script invocation");
    }

    fn set_resp(&mut self, _: u8) {}

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        crate::execution::engine::scripts::eval::log_script_message(level, message);
    }

    fn acl_check(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn set_repl(&mut self, _: u8) {}

    fn interrupt(&mut self) -> Interrupt {
        if self.clock.now_us() > self.until_us {
            return Interrupt::Kill(self.timeout);
        }
        Interrupt::Continue
    }
}

#[cfg(test)]
mod tests;
