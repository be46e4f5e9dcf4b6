//! MEMORY, and the memory figures that INFO also shows.
//!
//! `used` counts the bytes that the allocator has given out. `overhead` is the part that the server used after its
//! start, the tables of the databases and the buffers of clients. The data set takes the rest.

use super::info::client_buffers;
use crate::base::platform::process::resident_bytes;
use crate::database::command::{Access, Command, CommandError, Flags, Group, KeySpec, Spec, args};
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

pub(crate) const COMMANDS: &[ServerCommand] = &[MEMORY];

const PER_SHARD: &[&str] = &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];

const MEMORY: ServerCommand = Command {
    spec: Spec {
        since: "4.0.0",
        summary: "A container for commands on memory usage.",
        ..Spec::new("memory", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Returns a report on memory problems.",
                tips: PER_SHARD,
                ..Spec::new("doctor", 2, Group::Server, Flags::empty())
            },
            doctor,
        ),
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Not supported: the allocator has no statistics.",
                tips: PER_SHARD,
                ..Spec::new("malloc-stats", 2, Group::Server, Flags::empty())
            },
            |_, out| {
                out.verbatim(b"txt", b"Stats not supported for the current allocator");
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Accepted without effect: the allocator returns freed memory to the system by itself.",
                tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
                ..Spec::new("purge", 2, Group::Server, Flags::empty())
            },
            |_, out| {
                out.status("OK");
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Returns the memory usage of each part of the server.",
                tips: PER_SHARD,
                ..Spec::new("stats", 2, Group::Server, Flags::empty())
            },
            |cx, out| {
                reply_memory_stats(cx.engine, out);
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                keys: &[KeySpec::one(2, Access::RO)],
                since: "4.0.0",
                summary: "Returns the memory usage of a key and its value in bytes.",
                syntax: "key [SAMPLES count]",
                ..Spec::new("usage", -3, Group::Server, Flags::READONLY)
            },
            usage,
        ),
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

/// SAMPLES is checked, but has no effect: the server measures up to a thousand elements.
fn usage(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mut rest = &cx.args[3..];
    while let [word, more @ ..] = rest {
        let [count, more @ ..] = more else { return Err(CommandError::Syntax) };
        if !args::is(word, "SAMPLES") {
            return Err(CommandError::Syntax);
        }
        if args::int(count)? < 0 {
            return Err(CommandError::Syntax);
        }
        rest = more;
    }
    let key = cx.args[2];
    match cx.keys().memory_usage(key) {
        Some(bytes) => out.int(bytes as i64),
        None => out.nil(),
    }
    Ok(Flow::Next)
}

fn doctor(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let limit = cx.engine.config().effective_maxmemory_bytes();
    let figures = memory_figures(cx.engine);
    let mut findings = Vec::new();
    if limit > 0 && figures.used.saturating_sub(cx.engine.journal_memory_bytes()) > limit / 10 * 9 {
        findings.push("more than 90 % of maxmemory is used; above maxmemory the server refuses writes");
    }
    if figures.peak > figures.used / 2 * 3 {
        findings.push("peak memory was more than 50 % above current memory; the allocator may not have returned it");
    }
    if figures.clients > figures.used / 4 {
        findings.push("client buffers take more than 25 % of all memory");
    }
    let report = match findings[..] {
        [] => "No memory problems found.\n".to_owned(),
        _ => format!("Memory problems: {}.\n", findings.join("; ")),
    };
    out.verbatim(b"txt", report.as_bytes());
    Ok(Flow::Next)
}

/// Memory usage of the process, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Figures {
    /// What the allocator has given out.
    pub(super) used: u64,
    /// In RAM.
    pub(super) resident: u64,
    pub(super) peak: u64,
    pub(super) startup: u64,
    pub(super) clients: u64,
    /// Everything but keys and values.
    pub(super) overhead: u64,
    pub(super) dataset: u64,
}

impl Figures {
    /// Bytes in RAM that the allocator has not given out.
    pub(super) fn unused(&self) -> u64 {
        self.resident.saturating_sub(self.used)
    }

    pub(super) fn fragmentation(&self) -> f64 {
        self.resident as f64 / self.used as f64
    }
}

/// O(databases + clients).
pub(super) fn memory_figures(engine: &mut Engine) -> Figures {
    let used = engine.used_memory();
    let clients = client_buffers(engine).total as u64;
    let tables: usize = (0..engine.state().databases()).map(|index| engine.state().db(index).overhead()).sum();
    let (startup, peak) = engine.startup_and_peak_bytes();
    let startup = startup.min(used);
    let overhead = (startup + clients + tables as u64).min(used);
    Figures { used, resident: resident_bytes(), peak, startup, clients, overhead, dataset: used - overhead }
}

fn reply_memory_stats(engine: &mut Engine, out: &mut dyn Sink) {
    let figures = memory_figures(engine);
    let databases: Vec<(String, usize)> = (0..engine.state().databases())
        .filter(|index| !engine.state().db(*index).is_empty())
        .map(|index| (format!("db.{index}"), engine.state().db(index).overhead()))
        .collect();
    let keys = engine.state().key_count();
    let net = figures.used - figures.startup;
    let per_key = if keys == 0 { 0 } else { net / keys as u64 };
    let scripts = engine.script_memory();
    let before: [(&str, u64); 10] = [
        ("peak.allocated", figures.peak),
        ("total.allocated", figures.used),
        ("startup.allocated", figures.startup),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("clients.normal", figures.clients),
        ("cluster.links", 0),
        ("aof.buffer", 0),
        ("lua.caches", scripts.cached_bytes),
        ("functions.caches", scripts.functions_bytes),
    ];
    let after: [(&str, Figure); 15] = [
        ("overhead.total", Figure::Bytes(figures.overhead)),
        ("keys.count", Figure::Bytes(keys as u64)),
        ("keys.bytes-per-key", Figure::Bytes(per_key)),
        ("dataset.bytes", Figure::Bytes(figures.dataset)),
        ("dataset.percentage", Figure::percent(figures.dataset, net)),
        ("peak.percentage", Figure::percent(figures.used, figures.peak)),
        ("allocator.allocated", Figure::Bytes(figures.used)),
        ("allocator.active", Figure::Bytes(figures.resident)),
        ("allocator.resident", Figure::Bytes(figures.resident)),
        ("allocator-fragmentation.ratio", Figure::Ratio(figures.fragmentation())),
        ("allocator-fragmentation.bytes", Figure::Bytes(figures.unused())),
        ("allocator-rss.ratio", Figure::Ratio(1.0)),
        ("allocator-rss.bytes", Figure::Bytes(0)),
        ("fragmentation", Figure::Ratio(figures.fragmentation())),
        ("fragmentation.bytes", Figure::Bytes(figures.unused())),
    ];
    out.map(before.len() + databases.len() + after.len());
    for (name, bytes) in before {
        out.bulk(name.as_bytes());
        out.int(bytes as i64);
    }
    for (name, bytes) in databases {
        out.bulk(name.as_bytes());
        out.map(3);
        for (part, bytes) in [("main", bytes), ("expires", 0), ("slot-to-keys", 0)] {
            out.bulk(format!("overhead.hashtable.{part}").as_bytes());
            out.int(bytes as i64);
        }
    }
    for (name, figure) in after {
        out.bulk(name.as_bytes());
        match figure {
            Figure::Bytes(bytes) => out.int(bytes as i64),
            Figure::Ratio(ratio) => out.double(ratio),
        }
    }
}

enum Figure {
    Bytes(u64),
    Ratio(f64),
}

impl Figure {
    fn percent(part: u64, whole: u64) -> Self {
        Self::Ratio(if whole == 0 { 0.0 } else { part as f64 * 100.0 / whole as f64 })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn usage_checks_the_key_and_the_options() {
        crate::testing::transcript::check_with(
            &["--enable-debug-command", "local"],
            r#"
            A: DEBUG POPULATE 1
            A= +OK
            A: MEMORY USAGE key:0
            A~ :.*
            A: MEMORY USAGE nokey
            A= nil
            A: MEMORY USAGE key:0 SAMPLES 0
            A~ :.*
            A: MEMORY USAGE key:0 SAMPLES -1
            A= -ERR syntax error
            A: MEMORY USAGE key:0 SAMPLES x
            A= -ERR value is not an integer or out of range
            A: MEMORY USAGE key:0 SAMPLES
            A= -ERR syntax error
            A: MEMORY USAGE key:0 FOO 1
            A= -ERR syntax error
            A: MEMORY PURGE
            A= +OK
            A: MEMORY STATS
            A~ ["peak.allocated", :.*"keys.count", :1, .*
            A: MEMORY FOO
            A= -ERR unknown subcommand 'FOO'. Try MEMORY HELP.
            A: MEMORY
            A= -ERR wrong number of arguments for 'memory' command
            "#,
        );
    }
}
