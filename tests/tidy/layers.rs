//! Layers: which module may use which other modules, and which crates and macros only some modules may use.

use crate::source::{File, Tree, line_of, words};
use crate::{Rule, Sample};
use std::collections::{BTreeSet, HashMap};

/// The folders of `src/` in reading order, each with its modules. A folder without any is a module itself. `testing`
/// is missing, because only tests compile it.
const FOLDERS: &[(&str, &[&str])] = &[
    (
        "base",
        &[
            "limits",
            "coverage",
            "mistake",
            "number",
            "event",
            "glob",
            "histogram",
            "shrink",
            "secrets",
            "logins",
            "escape",
            "allocator",
            "platform",
            "time",
            "wheel",
            "hash_index",
        ],
    ),
    ("protocol", &["reply", "request", "resp"]),
    ("config", &[]),
    ("data_types", &["value", "rdb"]),
    ("lock", &[]),
    ("script", &[]),
    ("storage", &["journal", "replication"]),
    ("agent_protocol", &[]),
    ("database", &["quota", "effect", "keyspace", "command", "apply", "dataset", "exchange"]),
    ("execution", &["status", "pubsub", "tracking", "acl", "session", "planned_failover", "engine", "server_commands"]),
    ("node", &["net", "cluster", "server"]),
    ("tools", &["agent", "cli", "dispatch"]),
];

/// The modules in reading order, bottom to top, each with the modules that it may use. The table is exact: it must not
/// allow a module that is not used.
const MODULES: &[(&str, &[&str])] = &[
    ("limits", &[]),
    ("coverage", &[]),
    ("mistake", &[]),
    ("number", &[]),
    ("event", &[]),
    ("glob", &[]),
    ("histogram", &[]),
    ("shrink", &[]),
    ("secrets", &[]),
    ("logins", &[]),
    ("escape", &[]),
    ("allocator", &[]),
    ("platform", &[]),
    ("time", &["platform"]),
    ("wheel", &[]),
    ("hash_index", &[]),
    ("reply", &[]),
    ("request", &[]),
    ("resp", &["number", "reply"]),
    // `resp` splits a line into words: config files have the same quotes as inline requests.
    ("config", &["number", "event", "glob", "logins", "reply", "resp"]),
    ("value", &["number", "shrink", "hash_index"]),
    ("rdb", &["number", "secrets", "value"]),
    ("lock", &["glob", "histogram", "shrink", "secrets", "escape", "time", "request", "value"]),
    // `resp` splits the first line of a library into words, as in an inline request.
    ("script", &["reply", "resp"]),
    ("journal", &["platform", "time"]),
    ("replication", &["allocator", "time", "journal"]),
    ("agent_protocol", &["time", "reply", "request", "resp", "lock"]),
    ("quota", &["shrink"]),
    ("effect", &["number", "time", "request", "lock", "journal", "replication", "agent_protocol"]),
    (
        "keyspace",
        &[
            "event",
            "glob",
            "histogram",
            "shrink",
            "secrets",
            "allocator",
            "time",
            "wheel",
            "hash_index",
            "request",
            "value",
            "lock",
            "journal",
            "replication",
            "agent_protocol",
            "effect",
        ],
    ),
    // `journal` declares `Entry`, which `apply` runs as commands.
    (
        "command",
        &[
            "number",
            "event",
            "glob",
            "time",
            "reply",
            "request",
            "value",
            "rdb",
            "lock",
            "journal",
            "replication",
            "quota",
            "effect",
            "keyspace",
        ],
    ),
    (
        "apply",
        &["number", "time", "reply", "request", "value", "journal", "replication", "effect", "keyspace", "command"],
    ),
    ("dataset", &["time", "value", "lock", "journal", "keyspace", "command", "apply"]),
    (
        "exchange",
        &[
            "number", "secrets", "time", "resp", "value", "rdb", "script", "journal", "effect", "keyspace", "command",
            "apply",
        ],
    ),
    ("status", &["time"]),
    ("pubsub", &["glob", "shrink", "request", "lock"]),
    ("tracking", &["shrink", "reply", "request"]),
    // `resp` splits the rules in a selector into words.
    ("acl", &["glob", "time", "reply", "request", "resp", "command"]),
    ("session", &["allocator", "time", "request", "config", "journal", "agent_protocol"]),
    ("planned_failover", &["time", "resp", "journal", "replication", "session"]),
    (
        "engine",
        &[
            "number",
            "event",
            "glob",
            "shrink",
            "secrets",
            "allocator",
            "platform",
            "time",
            "reply",
            "request",
            "resp",
            "config",
            "value",
            "rdb",
            "lock",
            "script",
            "journal",
            "replication",
            "agent_protocol",
            "quota",
            "effect",
            "keyspace",
            "command",
            "apply",
            "dataset",
            "exchange",
            "status",
            "pubsub",
            "tracking",
            "acl",
            "session",
            "planned_failover",
        ],
    ),
    (
        "server_commands",
        &[
            "number", "glob", "secrets", "platform", "time", "reply", "request", "resp", "config", "value", "rdb",
            "lock", "journal", "effect", "keyspace", "command", "apply", "exchange", "status", "pubsub", "tracking",
            "acl", "session", "engine",
        ],
    ),
    (
        "net",
        &[
            "shrink",
            "allocator",
            "platform",
            "time",
            "request",
            "resp",
            "config",
            "journal",
            "replication",
            "agent_protocol",
            "session",
            "planned_failover",
            "engine",
        ],
    ),
    (
        "cluster",
        &[
            "glob",
            "allocator",
            "platform",
            "time",
            "reply",
            "request",
            "resp",
            "config",
            "journal",
            "replication",
            "agent_protocol",
            "command",
            "status",
            "acl",
            "session",
            "planned_failover",
            "engine",
            "server_commands",
            "net",
        ],
    ),
    (
        "server",
        &[
            "secrets",
            "platform",
            "time",
            "reply",
            "resp",
            "config",
            "lock",
            "journal",
            "agent_protocol",
            "quota",
            "keyspace",
            "command",
            "exchange",
            "status",
            "session",
            "engine",
            "server_commands",
            "net",
            "cluster",
        ],
    ),
    // `server` has the log, and the protocol of systemd.
    ("agent", &["platform", "time", "config", "agent_protocol", "planned_failover", "net", "server"]),
    // `net` reads certificates, and `config` has the texts of system errors. `rdb` and `exchange` check a backup, and
    // `lock` has conventions that clients share with the server. The audit reads the table of commands. The proxy of
    // `migrate` parses requests, compares keyspace events, hides secrets in keys, and has the log of `server`.
    (
        "cli",
        &[
            "number",
            "event",
            "glob",
            "secrets",
            "logins",
            "escape",
            "platform",
            "time",
            "reply",
            "request",
            "resp",
            "config",
            "value",
            "rdb",
            "lock",
            "agent_protocol",
            "command",
            "exchange",
            "status",
            "engine",
            "server_commands",
            "net",
            "server",
            "agent",
        ],
    ),
    ("dispatch", &["config", "server", "cli"]),
];

/// What all modules may use.
const ROOT_ITEMS: &[&str] = &["REDIS_VERSION", "limits", "coverage", "mistake"];

/// A keyword, crate, type or macro that only some files may use.
struct RestrictedWord {
    word: &'static str,
    /// The starts of the paths of these files.
    allowed_in: &'static [&'static str],
    /// The reason, for the error message.
    why: &'static str,
}

const RESTRICTED_WORDS: &[RestrictedWord] = &[
    RestrictedWord { word: "unsafe", allowed_in: &["src/script/"], why: "only the Lua module may contain unsafe code" },
    RestrictedWord { word: "mlua", allowed_in: &["src/script/"], why: "the Lua module hides its VM" },
    RestrictedWord {
        word: "tokio",
        allowed_in: &["src/node/net/", "src/node/cluster/", "src/node/server/", "src/tools/agent/", "src/tools/cli/"],
        why: "all other modules run without an async runtime",
    },
    RestrictedWord {
        word: "raft",
        allowed_in: &["src/storage/replication/"],
        why: "no other module makes a Raft decision",
    },
    RestrictedWord {
        word: "hyper",
        allowed_in: &["src/node/server/http/", "src/tools/agent/http.rs"],
        why: "all other clients speak RESP",
    },
    RestrictedWord {
        word: "rustls",
        allowed_in: &["src/node/net/tls/"],
        why: "the rest of the server reads and writes plain text",
    },
    RestrictedWord {
        word: "Instant",
        allowed_in: &["src/base/time.rs"],
        why: "other modules get the time from `Clock`",
    },
    RestrictedWord {
        word: "SystemTime",
        allowed_in: &["src/base/time.rs"],
        why: "other modules get the time from `Clock`",
    },
    RestrictedWord { word: "jiff", allowed_in: &["src/base/time.rs"], why: "other modules get the time from `Clock`" },
    RestrictedWord { word: "println", allowed_in: &["src/tools/dispatch.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "eprintln", allowed_in: &["src/tools/dispatch.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "print", allowed_in: &["src/tools/dispatch.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "eprint", allowed_in: &["src/tools/dispatch.rs"], why: "other modules use `tracing`" },
];

/// The crates and types through which code reaches a socket.
const SOCKET_WORDS: &[&str] =
    &["socket2", "tokio", "TcpListener", "TcpStream", "UdpSocket", "UnixDatagram", "UnixListener", "UnixStream"];

/// Modules, each with words that not even its tests may use.
const FORBIDDEN_WORDS: &[(&str, &[&str])] = &[
    ("lock", &["Engine", "engine", "net"]),
    ("lock", SOCKET_WORDS),
    ("replication", &["net"]),
    ("replication", SOCKET_WORDS),
    ("agent_protocol", &["Engine", "Clock", "net"]),
    ("agent_protocol", SOCKET_WORDS),
    ("planned_failover", &["Engine", "engine", "Clock"]),
    ("planned_failover", SOCKET_WORDS),
];

/// The starts of the paths of files that treat all clients alike.
const WITHOUT_LIBRARIES: &[&str] =
    &["src/node/net/", "src/execution/session/", "src/node/cluster/forwarding", "src/node/cluster/planned_failover/"];
const LIBRARIES: &[&str] = &["Redisson", "Lettuce", "Jedis", "ioredis", "go-redis", "redis-py", "redis-rs"];

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "A module uses only the modules that the table of tests/tidy/layers.rs allows it",
        why: "a reader who knows the modules below can understand, test and change a module",
        check: imports,
        bad: &[
            &[("src/base/glob.rs", "use crate::execution::engine::ServerContext;")],
            &[("src/base/wheel/level.rs", "use crate::base::{time::Millis, wheel::Timer};")],
            &[("src/base/wheel/level.rs", "use crate::{base::{wheel::Timer, time::Millis}};")],
            &[("src/base/wheel/level.rs", "use crate::base;")],
            &[("src/data_types/value/list.rs", "fn f() { crate::database::keyspace::State::new() }")],
            &[("src/tools/dispatch.rs", "use crate::execution::engine::Engine;")],
            &[("src/attic/mod.rs", "")],
            &[("src/storage/journal/mod.rs", "pub use crate::storage::replication::Members;")],
        ],
        good: &[
            &[(
                "src/protocol/resp/mod.rs",
                "use crate::protocol::reply::Sink; // not crate::node::server\nuse crate::protocol::resp::Parser;",
            )],
            &[("src/base/glob.rs", "#[cfg(test)]\nmod tests {\n use crate::testing::transcript::check;\n}")],
        ],
    },
    Rule {
        name: "A module is in its folder and is imported by that path, and a folder only declares its modules",
        why: "a listing of src/ and each import show the layers",
        check: folders,
        bad: &[
            &[("src/engine/mod.rs", "")],
            &[("src/base/engine.rs", "")],
            &[("src/config/mod.rs", "use crate::glob;")],
            &[("src/base/mod.rs", "pub mod glob;\npub(crate) use crate::execution::engine::Engine;")],
        ],
        good: &[
            &[("src/config/mod.rs", "use crate::base::glob;")],
            &[("src/base/mod.rs", "//! Base.\npub mod glob;\npub(crate) mod limits;"), ("src/base/glob.rs", "")],
        ],
    },
    Rule {
        name: "The table of modules does not allow a module that is not used",
        why: "readers learn from the table which module depends on which",
        check: unused_allowances,
        bad: &[&[("src/config/mod.rs", "use crate::base::glob;")]],
        good: &[&[(
            "src/config/mod.rs",
            "use crate::{base::{event, glob, logins, number}, protocol::reply};\nuse crate::protocol::resp::{a, b};",
        )]],
    },
    Rule {
        name: "`super` does not leave a module of the crate, and there is no `super::super`",
        why: "`crate::module::` shows readers and this test which module an import uses",
        check: supers,
        bad: &[
            &[("src/base/glob.rs", "use super::engine::ServerContext;")],
            &[("src/base/wheel/mod.rs", "use super::time::Millis;")],
            &[("src/data_types/value/list.rs", "use super::super::time::Millis;")],
        ],
        good: &[&[(
            "src/data_types/value/list.rs",
            "use super::scalar::Scalar;\n#[cfg(test)]\nmod tests { use super::*; }",
        )]],
    },
    Rule {
        name: "At most five files import each other in a cycle",
        why: "the files of a cycle can only be understood together",
        check: cycles,
        bad: &[&[
            ("src/a/mod.rs", ""),
            ("src/a/b.rs", "use super::c::C;"),
            ("src/a/c.rs", "use super::d::D;"),
            ("src/a/d.rs", "use super::e::E;"),
            ("src/a/e.rs", "use super::f::F;"),
            ("src/a/f.rs", "use crate::a::g::G;"),
            ("src/a/g.rs", "use super::{b::B, h};"),
        ]],
        good: &[&[("src/a/b.rs", "use super::c::C;"), ("src/a/c.rs", "use super::b::B;")]],
    },
    Rule {
        name: "Some keywords, crates and macros are used only in certain modules",
        why: "readers find all code for the clock, the runtime, the VM and unsafe code in one module each",
        check: restricted_words,
        bad: RESTRICTED_SAMPLES,
        good: &[
            &[("src/base/time.rs", "use std::time::Instant;")],
            &[("src/base/wheel/mod.rs", "// Not an Instant.\nfn print() {}")],
        ],
    },
    Rule {
        name: "`lock`, `planned_failover` and `replication` name no sockets, and the first two no engine",
        why: "their tests and the simulator drive them with plain values",
        check: forbidden_words,
        bad: &[
            &[("src/lock/table.rs", "fn grant(_: &mut Engine) {}")],
            &[("src/lock/table.rs", "#[cfg(test)]\nmod tests {\n use crate::execution::engine::Flow;\n}")],
            &[("src/lock/mod.rs", "use std::os::unix::net::UnixStream;")],
            &[("src/storage/replication/node.rs", "use std::net::SocketAddr;")],
            &[("src/execution/planned_failover/stop.rs", "use crate::base::time::Clock;")],
        ],
        good: &[
            &[("src/lock/table.rs", "// The Engine calls this.\nfn grant() {}")],
            &[("src/node/server/listener.rs", "use std::net::TcpListener;")],
        ],
    },
    Rule {
        name: "The code for connections names no client library",
        why: "all guesses about libraries stand in the table of src/execution/planned_failover/libraries.rs",
        check: library_names,
        bad: &[&[("src/execution/session/mod.rs", "/// Whether the client may be Redisson.")]],
        good: &[&[("src/execution/planned_failover/libraries.rs", "/// Whether the client may be Redisson.")]],
    },
    Rule {
        name: "A SAFETY comment directly before each unsafe block explains why it is sound",
        why: "the compiler does not check unsafe code, so readers must be able to",
        check: safety,
        bad: &[&[("src/script/vm.rs", "fn f() {\n    unsafe { g() }\n}")]],
        good: &[
            &[("src/script/vm.rs", "fn f() {\n    // SAFETY: g is.\n    unsafe { g() }\n}")],
            &[("src/script/vm.rs", "unsafe fn f() {}")],
        ],
    },
];

const RESTRICTED_SAMPLES: &[Sample] = &[
    &[("src/data_types/value/blob.rs", "fn f() { unsafe { g() } }")],
    &[("src/execution/engine/scripting.rs", "use mlua::Lua;")],
    &[("src/execution/session/mod.rs", "use tokio::net::TcpStream;")],
    &[("src/storage/journal/wal/log.rs", "use raft::eraftpb::Entry;")],
    &[("src/node/server/listener.rs", "use hyper::Request;")],
    &[("src/node/server/listener.rs", "use rustls::ServerConfig;")],
    &[("src/base/wheel/mod.rs", "fn f() { std::time::Instant::now() }")],
    &[("src/execution/session/mod.rs", "use std::time::{Duration, SystemTime};")],
    &[("src/node/server/logging.rs", "fn f() { jiff::Zoned::now() }")],
    &[("src/node/server/mod.rs", "fn f() { println!(\"x\") }")],
    &[("src/node/server/mod.rs", "fn f() { eprintln!(\"x\") }")],
    &[("src/node/server/mod.rs", "fn f() { print!(\"x\") }")],
    &[("src/node/server/mod.rs", "fn f() { eprint!(\"x\") }")],
];

/// Whether `name` is a folder that groups several modules.
fn is_group(name: &str) -> bool {
    FOLDERS.iter().any(|(folder, modules)| *folder == name && !modules.is_empty())
}

/// The folder that groups `module` with others.
fn group_of(module: &str) -> Option<&'static str> {
    FOLDERS.iter().find(|(_, modules)| modules.contains(&module)).map(|(folder, _)| *folder)
}

/// Where a module must be: its directory, or its file without `.rs`.
/// The one module that lies inside another: effects are written below the keyspace, and applied above the commands.
const APPLY_PATH: &str = "src/database/effect/apply";

fn module_path(module: &str) -> String {
    if module == "apply" {
        return APPLY_PATH.to_owned();
    }
    group_of(module).map_or(format!("src/{module}"), |folder| format!("src/{folder}/{module}"))
}

/// The module of a file in `src/`; `None` for `lib.rs`, `main.rs` and the `mod.rs` of a group, which have no logic.
fn module(path: &str) -> Option<&str> {
    let mut names = path.strip_prefix("src/")?.trim_end_matches(".rs").split('/');
    match names.next()? {
        "lib" | "main" => None,
        _ if path.starts_with(APPLY_PATH) => Some("apply"),
        folder if is_group(folder) => names.next().filter(|name| *name != "mod"),
        module => Some(module),
    }
}

/// All files of modules, except files that are compiled for tests only.
fn module_files(tree: &Tree) -> impl Iterator<Item = (&str, &File)> {
    tree.rust().filter(|file| !file.test).filter_map(|file| Some((module(&file.path)?, file)))
}

/// The first name of the path at the start of `code`, with the code after it. For a list in braces, that of each
/// element.
fn first_names(code: &str) -> Vec<(&str, &str)> {
    let first_name = |from: usize| {
        let (at, name) = words(&code[from..]).next()?;
        Some((name, &code[from + at + name.len()..]))
    };
    if !code.starts_with('{') {
        return first_name(0).into_iter().collect();
    }
    let (mut found, mut depth, mut is_first) = (Vec::new(), 0, true);
    for (at, c) in code.char_indices().skip(1) {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => is_first = true,
            c if is_first && c.is_alphabetic() => {
                found.extend(first_name(at));
                is_first = false;
            }
            _ => {}
        }
    }
    found
}

/// The [`first_names`] after each `crate::`, each with the position of that word.
fn root_names(code: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    let roots = words(code).filter(|(_, word)| *word == "crate");
    let paths = roots.filter_map(|(at, word)| Some((at, code[at + word.len()..].strip_prefix("::")?)));
    paths.flat_map(|(at, path)| first_names(path).into_iter().map(move |(name, rest)| (at, name, rest)))
}

/// The modules and the items of the crate's root that `code` uses, each with its position.
fn imported(code: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for (at, name, rest) in root_names(code) {
        match rest.strip_prefix("::").filter(|_| is_group(name)) {
            Some(path) => found.extend(first_names(path).into_iter().map(|(module, rest)| {
                (at, if module == "effect" && rest.starts_with("::apply") { "apply" } else { module })
            })),
            None => found.push((at, name)),
        }
    }
    found
}

fn imports(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (module, file) in module_files(tree) {
        let Some((_, allowed)) = MODULES.iter().find(|(name, _)| *name == module) else {
            violations.push(format!("{}: the module `{module}` is not in the table", file.path));
            continue;
        };
        for (at, name) in imported(&file.shipped) {
            if name != module && !allowed.contains(&name) && !ROOT_ITEMS.contains(&name) {
                violations.push(format!(
                    "{}:{}: `{module}` may not use `{name}`",
                    file.path,
                    line_of(&file.shipped, at)
                ));
            }
        }
    }
    violations
}

fn folders(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (module, file) in module_files(tree) {
        if !file.path.starts_with(&module_path(module)) {
            violations.push(format!("{}: must be in {}", file.path, module_path(module)));
        }
        for (at, name, _) in root_names(&file.shipped) {
            if let Some(folder) = group_of(name) {
                violations.push(format!("{}:{}: write `{folder}::{name}`", file.path, line_of(&file.shipped, at)));
            }
        }
    }
    let groups = FOLDERS.iter().filter(|(folder, _)| is_group(folder));
    for file in groups.filter_map(|(folder, _)| tree.file(&format!("src/{folder}/mod.rs"))) {
        let declares_module = |line: &str| line.ends_with(';') && words(line).any(|(_, word)| word == "mod");
        if !file.shipped.lines().all(|line| line.trim().is_empty() || declares_module(line)) {
            violations.push(format!("{}: may only declare modules", file.path));
        }
    }
    violations
}

fn unused_allowances(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (module, allowed) in MODULES {
        let files: Vec<&File> = module_files(tree).filter(|(of, _)| of == module).map(|(_, file)| file).collect();
        let used: Vec<&str> = files.iter().flat_map(|file| imported(&file.shipped)).map(|(_, name)| name).collect();
        let unused = allowed.iter().filter(|name| !files.is_empty() && !used.contains(name));
        violations.extend(unused.map(|name| format!("`{module}` does not use `{name}` any more: remove it")));
    }
    violations
}

fn supers(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (module, file) in module_files(tree) {
        let is_top = [".rs", "/mod.rs"].iter().any(|end| file.path == module_path(module) + end);
        let mut refuse =
            |at, what: &str| violations.push(format!("{}:{}: {what}", file.path, line_of(&file.shipped, at)));
        if is_top && let Some(at) = file.shipped.find("super::") {
            refuse(at, "`super` leaves the module");
        }
        if let Some(at) = file.shipped.find("super::super") {
            refuse(at, "`super::super`");
        }
    }
    violations
}

/// The files that a file imports by name. Imports through a `mod.rs` that re-exports names do not count.
fn imported_files<'a>(tree: &'a Tree, file: &File) -> Vec<&'a str> {
    let dir = file.path.rsplit_once('/').map_or("", |(dir, _)| dir);
    let mut found = Vec::new();
    for line in file.shipped.split(';').filter_map(|item| item.trim_start().strip_prefix("use ")) {
        let (base, rest) = match line.split_once("::") {
            Some(("super", rest)) => (dir.to_owned(), rest),
            Some(("crate", rest)) => ("src".to_owned(), rest),
            _ => continue,
        };
        let names: Vec<&str> = rest.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let mut path = base;
        for name in names {
            let inside = format!("{path}/{name}");
            let source = format!("{inside}.rs");
            found.extend(tree.file(&source).map(|file| file.path.as_str()));
            if tree.has_directory(&inside) {
                path = inside;
            }
        }
    }
    found
}

fn cycles(tree: &Tree) -> Vec<String> {
    const FILES_MAX: usize = 5;
    let files: Vec<&File> = module_files(tree).map(|(_, file)| file).filter(|f| !f.path.ends_with("mod.rs")).collect();
    let imports: HashMap<&str, Vec<&str>> =
        files.iter().map(|file| (file.path.as_str(), imported_files(tree, file))).collect();
    let reachable_from = |start: &str| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![start]);
        while let Some(file) = open.pop() {
            open.extend(imports.get(file).into_iter().flatten().filter(|next| seen.insert(**next)).copied());
        }
        seen.into_iter().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let reachable: HashMap<&str, BTreeSet<String>> =
        files.iter().map(|f| (f.path.as_str(), reachable_from(&f.path))).collect();
    let cycle = |start: &str| -> Vec<&str> {
        reachable
            .iter()
            .filter(|(file, back)| reachable[start].contains(**file) && back.contains(start))
            .map(|(f, _)| *f)
            .collect()
    };
    let mut violations = BTreeSet::new();
    for file in &files {
        let mut cycle = cycle(&file.path);
        cycle.sort_unstable();
        if cycle.len() > FILES_MAX {
            violations.insert(cycle.join(", "));
        }
    }
    violations.into_iter().collect()
}

fn library_names(tree: &Tree) -> Vec<String> {
    let files = tree.rust().filter(|file| WITHOUT_LIBRARIES.iter().any(|start| file.path.starts_with(start)));
    files.filter(|file| LIBRARIES.iter().any(|name| file.text.contains(name))).map(|file| file.path.clone()).collect()
}

fn restricted_words(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust().filter(|file| file.path.starts_with("src/")) {
        for (at, word) in words(&file.code) {
            let Some(rule) = RESTRICTED_WORDS.iter().find(|rule| rule.word == word) else { continue };
            // Functions may be called `print`; only the macro is restricted.
            let is_macro = file.code[at + word.len()..].starts_with('!');
            if (is_macro || !word.contains("print"))
                && !rule.allowed_in.iter().any(|start| file.path.starts_with(start))
            {
                violations.push(format!("{}:{}: `{word}`: {}", file.path, line_of(&file.code, at), rule.why));
            }
        }
    }
    violations
}

fn forbidden_words(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (name, forbidden) in FORBIDDEN_WORDS {
        for file in tree.rust().filter(|file| module(&file.path) == Some(name)) {
            let found = words(&file.code).filter(|(_, word)| forbidden.contains(word));
            violations.extend(found.map(|(at, word)| format!("{}:{}: `{word}`", file.path, line_of(&file.code, at))));
        }
    }
    violations
}

fn safety(tree: &Tree) -> Vec<String> {
    /// The maximum number of code lines between the comment and the block, which may be inside a longer statement.
    const LINES_MAX: usize = 4;
    let mut violations = Vec::new();
    for file in tree.rust() {
        let lines: Vec<&str> = file.prose.lines().collect();
        for (at, line) in file.code.lines().enumerate() {
            if !(line.contains("unsafe {") || line.contains("unsafe impl")) {
                continue;
            }
            let mut code_lines = 0;
            let above = lines[..=at].iter().rev().take_while(|line| {
                code_lines += usize::from(!line.trim_start().starts_with("//"));
                code_lines <= LINES_MAX
            });
            if !above.into_iter().any(|line| line.contains("SAFETY")) {
                violations.push(format!("{}:{}", file.path, at + 1));
            }
        }
    }
    violations
}

#[test]
fn each_module_comes_after_the_modules_that_it_may_use() {
    for (at, (module, allowed)) in MODULES.iter().enumerate() {
        let below: Vec<&str> = MODULES[..at].iter().map(|(name, _)| *name).collect();
        let above: Vec<_> = allowed.iter().filter(|name| !below.contains(name)).collect();
        assert!(above.is_empty(), "{module} uses {above:?}, which come later");
        assert!(
            allowed.iter().map(|name| below.iter().position(|it| it == name)).is_sorted(),
            "{module}: its modules are not in the order of the table"
        );
    }
}

/// A module uses only earlier modules, so with this order a folder uses only earlier folders.
#[test]
fn modules_are_in_the_order_of_their_folders() {
    let mut in_folders: Vec<&str> = Vec::new();
    for (folder, modules) in FOLDERS {
        in_folders.extend(if modules.is_empty() { std::slice::from_ref(folder) } else { modules });
    }
    assert_eq!(MODULES.iter().map(|(module, _)| *module).collect::<Vec<_>>(), in_folders);
}

#[test]
fn every_restricted_word_has_a_bad_sample() {
    let has_sample =
        |word: &str| RESTRICTED_SAMPLES.iter().any(|sample| words(sample[0].1).any(|(_, found)| found == word));
    assert!(RESTRICTED_WORDS.iter().all(|rule| has_sample(rule.word)));
}
