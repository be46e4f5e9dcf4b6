//! Layers: which module may use which other modules, and which crates and macros only some modules may use.

use crate::source::{File, Tree, line_of, words};
use crate::{Rule, Sample};
use std::collections::{BTreeSet, HashMap};

/// The modules in reading order, bottom to top, each with the modules that it may use. The table is exact: it must not
/// allow a module that is not used.
const MODULES: &[(&str, &[&str])] = &[
    ("limits", &[]),
    ("number", &[]),
    ("event", &[]),
    ("glob", &[]),
    ("shrink", &[]),
    ("platform", &[]),
    ("time", &["platform"]),
    ("reply", &[]),
    ("request", &[]),
    ("resp", &["number", "reply"]),
    // `resp` splits a line into words: config files have the same quotes as inline requests.
    ("config", &["event", "glob", "reply", "resp"]),
    ("wheel", &[]),
    ("value", &["number", "shrink"]),
    ("lock", &["glob", "shrink", "time", "request", "value"]),
    ("quota", &[]),
    ("status", &["time"]),
    ("rdb", &["number", "value"]),
    // `resp` splits the first line of a library into words, as in an inline request.
    ("script", &["reply", "resp"]),
    ("pubsub", &["glob", "shrink", "request", "lock"]),
    ("tracking", &["shrink", "reply", "request"]),
    ("journal", &["platform", "time"]),
    ("replication", &["time", "journal"]),
    // `replication` has the mistakes that the simulator plants.
    ("agent_protocol", &["time", "reply", "request", "resp", "replication"]),
    (
        "keyspace",
        &["event", "shrink", "time", "request", "wheel", "value", "lock", "journal", "replication", "agent_protocol"],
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
            "lock",
            "quota",
            "rdb",
            "journal",
            "replication",
            "keyspace",
        ],
    ),
    ("replica", &["time", "value", "journal", "replication", "keyspace", "command"]),
    ("exchange", &["number", "time", "resp", "value", "rdb", "script", "journal", "keyspace", "command"]),
    // `resp` splits the rules in a selector into words.
    ("acl", &["glob", "time", "reply", "request", "resp", "command"]),
    ("session", &["time", "request", "config", "journal", "agent_protocol"]),
    ("planned_change", &["time", "resp", "journal", "replication", "session"]),
    (
        "engine",
        &[
            "number",
            "event",
            "glob",
            "shrink",
            "platform",
            "time",
            "reply",
            "request",
            "resp",
            "config",
            "value",
            "lock",
            "quota",
            "rdb",
            "script",
            "pubsub",
            "tracking",
            "journal",
            "replication",
            "agent_protocol",
            "keyspace",
            "command",
            "replica",
            "exchange",
            "acl",
            "session",
            "planned_change",
        ],
    ),
    (
        "server_commands",
        &[
            "number", "glob", "platform", "time", "reply", "request", "resp", "config", "value", "lock", "status",
            "rdb", "pubsub", "tracking", "journal", "keyspace", "command", "exchange", "acl", "session", "engine",
        ],
    ),
    (
        "net",
        &[
            "platform",
            "time",
            "request",
            "resp",
            "config",
            "journal",
            "replication",
            "agent_protocol",
            "session",
            "planned_change",
            "engine",
        ],
    ),
    (
        "cluster",
        &[
            "glob",
            "platform",
            "time",
            "reply",
            "request",
            "resp",
            "config",
            "status",
            "journal",
            "replication",
            "command",
            "session",
            "planned_change",
            "engine",
            "server_commands",
            "net",
        ],
    ),
    (
        "server",
        &[
            "platform",
            "time",
            "reply",
            "resp",
            "config",
            "lock",
            "quota",
            "status",
            "journal",
            "keyspace",
            "command",
            "exchange",
            "session",
            "engine",
            "server_commands",
            "net",
            "cluster",
        ],
    ),
    // `server` has the log, and the protocol of systemd.
    ("agent", &["time", "config", "agent_protocol", "planned_change", "net", "server"]),
    // `net` reads certificates, and `config` has the texts of system errors. `rdb` checks a backup, and `lock` has
    // conventions that clients share with the server.
    ("cli", &["platform", "time", "config", "value", "lock", "status", "rdb", "net", "agent"]),
    ("main", &["config", "server", "cli"]),
];

/// Constants that all modules may use.
const ROOT_ITEMS: &[&str] = &["REDIS_VERSION", "limits"];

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
        allowed_in: &["src/net/", "src/cluster/", "src/server/", "src/agent/", "src/cli/"],
        why: "all other modules run without an async runtime",
    },
    RestrictedWord { word: "raft", allowed_in: &["src/replication/"], why: "no other module makes a Raft decision" },
    RestrictedWord {
        word: "hyper",
        allowed_in: &["src/server/http/", "src/agent/http.rs"],
        why: "all other clients speak RESP",
    },
    RestrictedWord {
        word: "rustls",
        allowed_in: &["src/net/tls/"],
        why: "the rest of the server reads and writes plain text",
    },
    RestrictedWord { word: "Instant", allowed_in: &["src/time.rs"], why: "other modules get the time from `Clock`" },
    RestrictedWord { word: "SystemTime", allowed_in: &["src/time.rs"], why: "other modules get the time from `Clock`" },
    RestrictedWord { word: "jiff", allowed_in: &["src/time.rs"], why: "other modules get the time from `Clock`" },
    RestrictedWord { word: "println", allowed_in: &["src/main.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "eprintln", allowed_in: &["src/main.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "print", allowed_in: &["src/main.rs"], why: "other modules use `tracing`" },
    RestrictedWord { word: "eprint", allowed_in: &["src/main.rs"], why: "other modules use `tracing`" },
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
    ("planned_change", &["Engine", "engine", "Clock"]),
    ("planned_change", SOCKET_WORDS),
];

/// The starts of the paths of files that treat all clients alike.
const WITHOUT_LIBRARIES: &[&str] =
    &["src/net/", "src/session/", "src/cluster/forwarding", "src/cluster/planned_change/"];
const LIBRARIES: &[&str] = &["Redisson", "Lettuce", "Jedis", "ioredis", "go-redis", "redis-py", "redis-rs"];

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "A module uses only the modules that the table of tests/tidy/layers.rs allows it",
        why: "a reader who knows the modules below can understand, test and change a module",
        check: imports,
        bad: &[
            &[("src/glob.rs", "use crate::engine::ServerContext;")],
            &[("src/wheel/level.rs", "use crate::{time::Millis, wheel::Timer};")],
            &[("src/value/list.rs", "fn f() { crate::keyspace::State::new() }")],
            &[("src/main.rs", "use holdfast::engine::Engine;")],
            &[("src/attic/mod.rs", "")],
            &[("src/journal/mod.rs", "pub use crate::replication::Members;")],
            &[("src/journal/compat.rs", "pub use crate::replication::Members;\npub fn f() {}")],
        ],
        good: &[
            &[("src/resp/mod.rs", "use crate::reply::Sink; // not crate::server\nuse crate::resp::Parser;")],
            &[("src/glob.rs", "#[cfg(test)]\nmod tests {\n use crate::transcript::check;\n}")],
            &[("src/journal/compat.rs", "//! Old paths.\npub use crate::replication::{\n    Leader, Members,\n};")],
        ],
    },
    Rule {
        name: "The table of modules does not allow a module that is not used",
        why: "readers learn from the table which module depends on which",
        check: unused_allowances,
        bad: &[&[("src/config/mod.rs", "use crate::glob;")]],
        good: &[&[("src/config/mod.rs", "use crate::{event, glob, reply};\nuse crate::resp::{a, b};")]],
    },
    Rule {
        name: "`super` does not leave a module of the crate, and there is no `super::super`",
        why: "`crate::module::` shows readers and this test which module an import uses",
        check: supers,
        bad: &[
            &[("src/glob.rs", "use super::engine::ServerContext;")],
            &[("src/wheel/mod.rs", "use super::time::Millis;")],
            &[("src/value/list.rs", "use super::super::time::Millis;")],
        ],
        good: &[&[("src/value/list.rs", "use super::scalar::Scalar;\n#[cfg(test)]\nmod tests { use super::*; }")]],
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
        name: "Only the engine has methods of the engine",
        why: "a method could be called by the engine, which must not depend on server commands",
        check: engine_methods,
        bad: &[&[("src/server_commands/a.rs", "impl Engine {}")]],
        good: &[&[("src/engine/a.rs", "impl Engine {}"), ("src/server_commands/a.rs", "impl Observer for A {}")]],
    },
    Rule {
        name: "Some keywords, crates and macros are used only in certain modules",
        why: "readers find all code for the clock, the runtime, the VM and unsafe code in one module each",
        check: restricted_words,
        bad: RESTRICTED_SAMPLES,
        good: &[
            &[("src/time.rs", "use std::time::Instant;")],
            &[("src/wheel/mod.rs", "// Not an Instant.\nfn print() {}")],
        ],
    },
    Rule {
        name: "`lock`, `planned_change` and `replication` name no sockets, and the first two no engine",
        why: "their tests and the simulator drive them with plain values",
        check: forbidden_words,
        bad: &[
            &[("src/lock/table.rs", "fn grant(_: &mut Engine) {}")],
            &[("src/lock/table.rs", "#[cfg(test)]\nmod tests {\n use crate::engine::Flow;\n}")],
            &[("src/lock/mod.rs", "use std::os::unix::net::UnixStream;")],
            &[("src/replication/node.rs", "use std::net::SocketAddr;")],
            &[("src/planned_change/stop.rs", "use crate::time::Clock;")],
        ],
        good: &[
            &[("src/lock/table.rs", "// The Engine calls this.\nfn grant() {}")],
            &[("src/server/listener.rs", "use std::net::TcpListener;")],
        ],
    },
    Rule {
        name: "The code for connections names no client library",
        why: "all guesses about libraries stand in the table of src/planned_change/libraries.rs",
        check: library_names,
        bad: &[&[("src/session/mod.rs", "/// Whether the client may be Redisson.")]],
        good: &[&[("src/planned_change/libraries.rs", "/// Whether the client may be Redisson.")]],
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
    &[("src/value/blob.rs", "fn f() { unsafe { g() } }")],
    &[("src/engine/scripting.rs", "use mlua::Lua;")],
    &[("src/session/mod.rs", "use tokio::net::TcpStream;")],
    &[("src/journal/wal/log.rs", "use raft::eraftpb::Entry;")],
    &[("src/server/listener.rs", "use hyper::Request;")],
    &[("src/server/listener.rs", "use rustls::ServerConfig;")],
    &[("src/wheel/mod.rs", "fn f() { std::time::Instant::now() }")],
    &[("src/session/mod.rs", "use std::time::{Duration, SystemTime};")],
    &[("src/server/logging.rs", "fn f() { jiff::Zoned::now() }")],
    &[("src/server/mod.rs", "fn f() { println!(\"x\") }")],
    &[("src/server/mod.rs", "fn f() { eprintln!(\"x\") }")],
    &[("src/server/mod.rs", "fn f() { print!(\"x\") }")],
    &[("src/server/mod.rs", "fn f() { eprint!(\"x\") }")],
];

/// The module of a file in `src/`; `None` for `lib.rs`, which only declares modules.
fn module(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("src/")?;
    let module = rest.split('/').next()?.trim_end_matches(".rs");
    (module != "lib").then_some(module)
}

/// All files of modules, except files that are compiled for tests only.
fn module_files(tree: &Tree) -> impl Iterator<Item = (&str, &File)> {
    tree.rust().filter(|file| !file.test).filter_map(|file| Some((module(&file.path)?, file)))
}

/// The first name after each `crate::` (in `main.rs`, `holdfast::`) with its position in `code`. After `crate::{`, the
/// first name of each element of the list.
fn imported(code: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for (at, word) in words(code).filter(|(_, word)| *word == "crate" || *word == "holdfast") {
        let Some(rest) = code[at + word.len()..].strip_prefix("::") else { continue };
        let start = at + word.len() + "::".len();
        let Some(list) = rest.strip_prefix('{') else {
            found.extend(words(&code[start..]).next().map(|(_, name)| (start, name)));
            continue;
        };
        let mut depth = 0;
        let mut first = true;
        for (offset, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => first = true,
                c if first && c.is_alphabetic() => {
                    found.extend(words(&list[offset..]).next().map(|(_, name)| (start, name)));
                    first = false;
                }
                _ => {}
            }
        }
    }
    found
}

/// Whether the file is a `compat.rs` with nothing but re-exports. These keep old paths valid, and may name any module.
fn only_keeps_old_paths(file: &File) -> bool {
    let is_re_export =
        |item: &str| item.is_empty() || item.starts_with("pub use ") || item.starts_with("pub(crate) use ");
    file.path.ends_with("/compat.rs") && file.shipped.split(';').map(str::trim).all(is_re_export)
}

fn imports(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for (module, file) in module_files(tree).filter(|(_, file)| !only_keeps_old_paths(file)) {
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
        let is_top = file.path == format!("src/{module}.rs") || file.path == format!("src/{module}/mod.rs");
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
            if tree.files.iter().any(|file| file.path.starts_with(&format!("{inside}/"))) {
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

fn engine_methods(tree: &Tree) -> Vec<String> {
    let outside = module_files(tree).filter(|(module, _)| *module != "engine");
    outside.filter(|(_, file)| file.shipped.contains("impl Engine {")).map(|(_, file)| file.path.clone()).collect()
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

#[test]
fn every_restricted_word_has_a_bad_sample() {
    let has_sample =
        |word: &str| RESTRICTED_SAMPLES.iter().any(|sample| words(sample[0].1).any(|(_, found)| found == word));
    assert!(RESTRICTED_WORDS.iter().all(|rule| has_sample(rule.word)));
}
