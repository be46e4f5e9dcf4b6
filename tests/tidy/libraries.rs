//! Client libraries: what the server knows about them belongs into `lock/`.

use crate::Rule;
use crate::source::{File, Tree};

/// In lower case. `registry` alone is too common, so it counts only as a part of the names that `lock/` gives it.
const LIBRARY_WORDS: &[&str] = &[
    "bullmq",
    "celery",
    "django",
    "ioredis",
    "jedis",
    "laravel",
    "lettuce",
    "redis-py",
    "redisson",
    "se.redis",
    "spring",
    "symfony",
    "format::registry",
    "registry_lock",
];
/// Code that tells the variants of these types apart has a special case for a library, under another name.
const LIBRARY_TYPES: &[&str] = &["Awaited"];
const LIBRARY_FOLDERS: &[&str] = &["src/lock/", "src/tools/"];

const EXCEPTIONS_MAX: usize = 10;
/// The other files whose code or strings may name a library, each with its reason.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("src/agent_protocol/relay/late_leases.rs", "extends the lease of a request of Redisson whose reply is late"),
    ("src/agent_protocol/relay/library.rs", "chooses the error after which each version of Redisson retries safely"),
    ("src/config/effective/locks.rs", "the help of two options says which libraries they concern"),
    ("src/database/keyspace/locks/fencing.rs", "keeps Redisson's counter in one order with the tokens of LOCK"),
    ("src/execution/engine/following/takeover.rs", "a warning tells the operator whose locks are at risk"),
    ("src/execution/planned_failover/libraries.rs", "the one table of how clients follow a planned failover"),
    ("src/execution/planned_failover/timeouts.rs", "asserts that the default timeouts suit the least patient library"),
    ("src/execution/server_commands/info/version.rs", "two libraries choose their commands by the version in INFO"),
    ("src/node/server/http/metrics.rs", "the help of a metric says whose leases it counts"),
    ("src/node/server/http/dashboard/kinds.js", "the dashboard has a label for each kind of lock"),
];
const _: () = assert!(EXCEPTIONS.len() <= EXCEPTIONS_MAX);

/// The only files below the engine that import the view. They pass the events on to it.
const VIEW_REPORTERS: &[&str] = &["src/database/keyspace/recorder.rs", "src/database/keyspace/locks/events.rs"];

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "The rules of locks and the keyspace do not import the view",
        why: "the view only receives events, so no grant and no eviction can depend on it",
        check: imports_of_view,
        bad: &[&[("src/lock/format/hold.rs", "use crate::lock::view::history::History;")]],
        good: &[&[("src/lock/view/slow.rs", "use crate::lock::view::history::History;")]],
    },
    Rule {
        name: "Outside of `lock/` and `tools/`, only the listed files name a client library",
        why: "each format of a lock is described once, and the core only stores keys and reports events",
        check: library_names,
        bad: &[
            &[("src/database/keyspace/db.rs", "fn f() { is_redisson_owner(field) }")],
            &[("src/execution/pubsub/mod.rs", "fn f() { name.starts_with(\"redisson_sc\") }")],
            &[("src/execution/pubsub/mod.rs", "fn f() { kind == Awaited::Latch }")],
            &[("src/execution/planned_failover/libraries.rs", "fn f() {}")],
        ],
        good: &[
            &[("src/lock/format/symfony.rs", "fn f() { is_redisson_owner(field) }")],
            &[(
                "src/database/keyspace/db.rs",
                "// As Redisson does.\nfn f() { Awaited::of_subscription(name) } // Spring",
            )],
            &[("src/execution/planned_failover/libraries.rs", "const A: &str = \"Lettuce\";")],
        ],
    },
];

fn imports_of_view(tree: &Tree) -> Vec<String> {
    let is_below = |path: &str| ["src/lock/", "src/database/"].iter().any(|folder| path.starts_with(folder));
    let may_import = |path: &str| path.starts_with("src/lock/view/") || VIEW_REPORTERS.contains(&path);
    let files = tree.files.iter().filter(|file| !file.test && is_below(&file.path) && !may_import(&file.path));
    files.filter(|file| file.shipped.contains("view::")).map(|file| format!("{}: `view::`", file.path)).collect()
}

fn library_names(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    let is_exempt = |file: &File| file.test || LIBRARY_FOLDERS.iter().any(|folder| file.path.starts_with(folder));
    for file in tree.files.iter().filter(|file| !is_exempt(file)) {
        let is_exception = EXCEPTIONS.iter().any(|(path, _)| *path == file.path);
        match first_mention(file) {
            Some((line, word)) if !is_exception => violations.push(format!("{}:{line}: `{word}`", file.path)),
            None if is_exception => violations.push(format!("{}: no longer needs its exception", file.path)),
            _ => {}
        }
    }
    violations
}

/// The number of the first line that names a library, and that name.
fn first_mention(file: &File) -> Option<(usize, &'static str)> {
    let text = if file.path.ends_with(".js") { file.text.clone() } else { code_and_strings(file) };
    (1..).zip(text.lines()).find_map(|(number, line)| {
        let lower_case = line.to_ascii_lowercase();
        let has_variant = |name: &&str| {
            line.split(&format!("{name}::")).skip(1).any(|rest| rest.starts_with(|it: char| it.is_ascii_uppercase()))
        };
        let word = LIBRARY_WORDS.iter().copied().find(|word| lower_case.contains(word));
        Some((number, word.or_else(|| LIBRARY_TYPES.iter().copied().find(has_variant))?))
    })
}

/// The text of a Rust file without its comments and tests. Lines keep their numbers.
fn code_and_strings(file: &File) -> String {
    let mut is_test = false;
    let mut kept = String::new();
    let views = file.code.lines().zip(file.shipped.lines()).zip(file.prose.lines());
    for (text, ((code, shipped), prose)) in file.text.lines().zip(views) {
        // A line within a long string has no code, and belongs to the item of the line before it.
        if !code.trim().is_empty() {
            is_test = shipped.trim().is_empty();
        }
        if !is_test {
            kept += text.get(..prose.find("//").unwrap_or(text.len())).unwrap_or(text);
        }
        kept.push('\n');
    }
    kept
}
