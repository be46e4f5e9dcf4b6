//! Lua 5.1 as Redis 7.0 offers it to EVAL and to functions, with the names that Valkey 9.1 adds.
//!
//! [`Vm`] compiles, caches and runs scripts. A script reaches the server only through [`Host`]. This module uses no
//! other module but [`crate::protocol::reply`] and the parser of quoted words. Only here is `unsafe` allowed.
//!
//! Reading order: `vm.rs` (one run from start to end), `compile.rs`, `call.rs` and `sink.rs` (`redis.call` and its
//! reply), `return_value.rs` (from the script's return value to the client's reply), `sandbox.rs` (the globals that
//! scripts see), `string_library.rs` and `pattern.rs` (pattern matching), `environment.rs` (fewer lookups and copies
//! for short scripts), `string_table.rs` (each string once), `layout.rs` (Lua's structures), `lib/` (cjson, cmsgpack,
//! struct, bit, os); then `functions.rs` and `library.rs` (libraries of functions, which have a VM of their own).
//!
//! Invariant: a Lua error leaves a C function by `longjmp`, which runs no destructors. So no frame between the raise
//! and the `lua_pcall` that catches it may own memory. While Rust code with destructors runs (the host, the sinks), the
//! allocator is *infallible*: it ignores the memory limit, so Lua raises no error. A panic of the host is caught before
//! it reaches a C frame, and resumed after the run.
#![allow(unsafe_code, reason = "Lua's stack is reached through its C API")]

mod brackets;
mod bytecode;
mod cache;
mod call;
mod compile;
mod deprecated;
mod environment;
mod error;
mod functions;
mod layout;
mod lib;
mod library;
mod memory;
mod number;
mod pattern;
mod proxy;
mod random;
mod redis;
mod return_value;
mod sandbox;
mod shebang;
mod sink;
mod stack;
mod state;
mod string_library;
mod string_table;
mod variadic;
mod vm;

#[cfg(test)]
mod tests;

use crate::base::limits::EVAL_SCRIPTS_MAX;
use crate::protocol::reply::Sink;

pub(crate) use functions::{Function, Functions, RestorePolicy};
pub(crate) use shebang::{Flags, library_name};
pub(crate) use vm::{RunStatus, Script, Sha, Vm};

/// The server, as a running script sees it.
pub(crate) trait Host {
    /// Runs one command and writes exactly one reply to `sink`. The text of an error starts with its code.
    fn call(&mut self, argv: &[&[u8]], sink: &mut dyn Sink);
    /// The reply to the last command has contained strings of this total length. Not called if it had none.
    fn note_reply(&mut self, _string_bytes: usize) {}
    /// `redis.setresp`: later commands of this script reply in RESP `version` (2 or 3), which [`Sink::resp3`] reports
    /// too.
    fn set_resp(&mut self, version: u8);
    /// `redis.log`: one line for the server's log.
    fn log(&mut self, level: LogLevel, message: &[u8]);
    /// `redis.acl_check_cmd`: whether the caller may run this command; `None` if the command does not exist.
    fn acl_check(&mut self, argv: &[&[u8]]) -> Option<bool>;
    /// `redis.set_repl`: bit 0 is the log, bit 1 the replicas.
    fn set_repl(&mut self, targets: u8);
    /// The VM calls this at least every 10,000 instructions, during long library functions, and after each failed
    /// command. After `Kill` the script ends, even if it catches the error.
    fn interrupt(&mut self) -> Interrupt;
}

/// The host's decision about a script that still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interrupt {
    /// The script continues.
    Continue,
    /// The script ends with this error text, which lacks the code `ERR`.
    Kill(&'static str),
}

/// Severity of a line that a script logs; the numbers are those of `redis.LOG_DEBUG` to `redis.LOG_WARNING`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the configuration")]
pub(crate) enum LogLevel {
    Debug = 0,
    Verbose = 1,
    Notice = 2,
    Warning = 3,
}

/// Bounds of one [`Vm`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Bytes that Lua may allocate. An allocation beyond this limit fails the script, not the server.
    pub(crate) memory_bytes: usize,
    /// Maximum number of cached scripts that came with EVAL; scripts of SCRIPT LOAD are not counted.
    pub(crate) cached_scripts: usize,
    /// Whether scripts have `getfenv`, `setfenv` and `newproxy`.
    pub(crate) deprecated_api: bool,
    /// `redis.REDIS_VERSION`, three numbers.
    pub(crate) version: (u8, u8, u8),
}

impl Default for Limits {
    fn default() -> Self {
        let numbers: Vec<u8> = crate::REDIS_VERSION.split('.').flat_map(str::parse).collect();
        let version = (numbers[0], numbers[1], numbers[2]);
        Self { memory_bytes: 512 << 20, cached_scripts: EVAL_SCRIPTS_MAX, deprecated_api: false, version }
    }
}
