//! Words and names that must not be used.

use crate::Rule;
use crate::source::{Tree, line_of, words};

/// Words in code or comments, and what to do instead.
const BANNED: &[(&str, &str)] = &[
    ("TODO", "do it, or describe in the comment what is missing and why"),
    ("FIXME", "fix it, or describe in the comment what is wrong and why"),
    ("XXX", "describe in the comment what is unusual and why"),
    ("todo!", "implement or remove it"),
    ("unimplemented!", "implement or remove it"),
    ("dbg!", "remove it, or use `tracing`"),
    ("#[ignore", "a test that does not run proves nothing: repair or remove it"),
    ("#[should_panic", "any panic passes this test: catch the panic and check its message"),
    ("allow(dead_code)", "remove the dead code, or give a reason"),
];

/// Words that readers of the manual do not know or search for, and the usual terms.
const PRIVATE_WORDS: &[(&[&str], &str)] = &[
    (&["connect again", "connects again", "connected again", "connecting again"], "reconnect"),
    (&["planned change", "planned changes"], "planned failover"),
    (&["the page shows", "the page lists", "the page and"], "the dashboard"),
    (&["the right to", "rights"], "permission"),
    (&["an authority", "its authority", "the authority", "the authorities"], "certificate authority"),
    (&["founds", "founded", "founding"], "bootstrap"),
];

/// File names that do not describe the content.
const EMPTY_NAMES: &[&str] = &["util", "utils", "common", "helper", "helpers", "manager", "misc"];

/// Directories of a developer's machine.
const MACHINE_PATHS: &[&str] = &["/work", "/root", "/home", "/tmp", "/var/tmp"];

/// Exceptions: the start of a file's path, and the text that it can contain.
const ALLOWED_PATHS: &[(&str, &str)] = &[
    // The socket and the log in examples.
    ("", "/tmp/holdfast"),
    // A value of `dir`.
    ("src/config/tests/config_set.rs", "/tmp\")"),
];

/// Settings of a private package registry.
const REGISTRIES: &[&str] = &["artifactory", "index-url", "replace-with", "nexus", "registry-mirror"];

/// The source of all packages in Cargo.lock.
const CRATES: &str = "source = \"registry+https://github.com/rust-lang/crates.io-index\"";

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "Committed code has no markers of unfinished work",
        why: "a comment that describes a limit is useful to readers; a marker is not",
        check: banned,
        bad: &[
            &[("src/a.rs", "// TODO: more")],
            &[("src/a.rs", "/// FIXME")],
            &[("src/a.rs", "// XXX odd")],
            &[("src/a.rs", "fn f() { todo!() }")],
            &[("src/a.rs", "fn f() { unimplemented!() }")],
            &[("tests/a.rs", "fn f() { dbg!(1) }")],
            &[("src/a.rs", "#[ignore]\nfn f() {}")],
            &[("src/a.rs", "#[should_panic(expected = \"x\")]\nfn f() {}")],
            &[("src/a.rs", "#[allow(dead_code)]\nfn f() {}")],
        ],
        good: &[&[("src/a.rs", "const WORD: &str = \"TODO\"; // todo is Spanish for all")]],
    },
    Rule {
        name: "The manual uses the usual terms of its field",
        why: "readers search for the words that they know",
        check: private_words,
        bad: &[&[("README.md", "Connect\nagain.")], &[("docs/guides/a.md", "in a planned change")]],
        good: &[&[("docs/a.md", "copyrights, a planned changeover"), ("lua/README.md", "a planned change")]],
    },
    Rule {
        name: "No log line and no error contains the debug output of Rust",
        why: "operators read these texts, and do not know the types of the code",
        check: debug_output,
        bad: &[
            &[("src/lib.rs", "fn f() { warn!(\"after {after:?}\") }")],
            &[("src/lib.rs", "fn f() {\n    format!(\n\"ERR {:#?}\",\n x)\n}")],
            &[("src/lib.rs", "fn f() { warn!(?after, \"lost\") }")],
            &[("src/lib.rs", "fn f() { warn!(at = ?after, \"lost\") }")],
        ],
        good: &[&[(
            "src/lib.rs",
            "fn f() { unreachable!(\"{x:?}\"); g(h()?, i) }\n#[cfg(test)]\nfn t() {\n    format!(\"{x:?}\");\n}",
        )]],
    },
    Rule {
        name: "A function is named by its verb and noun, without `get_` or `do_`",
        why: "`value()` reads better than `get_value()`, and `do_` adds nothing",
        check: empty_verbs,
        bad: &[&[("src/a.rs", "fn get_value() {}")], &[("tests/a.rs", "pub fn do_it() {}")]],
        good: &[&[("src/a.rs", "fn get(&self) {}\nfn get_mut(&mut self) {}\nfn done() {}")]],
    },
    Rule {
        name: "A file is named by its main type or its group of commands",
        why: "a reader who searches for a function does not look into `util`",
        check: empty_names,
        bad: &[&[("src/util.rs", "")], &[("src/node/server/helpers/mod.rs", "")], &[("lua/common.lua", "")]],
        good: &[&[("src/database/command/args.rs", "")]],
    },
    Rule {
        name: "No file contains a path of a developer's machine",
        why: "the repository must work in any directory",
        check: places,
        bad: &[
            &[("Makefile", concat!("run:\n\tcd /wo", "rk/main"))],
            &[("README.md", concat!("see `/ro", "ot/x`"))],
            &[("src/a.rs", concat!("// in /ho", "me/me/x"))],
            &[("benches/run", concat!("out=/t", "mp/out"))],
        ],
        good: &[&[("README.md", "--unixsocket /tmp/holdfast.sock, src/work/root, https://x.org/work")]],
    },
    Rule {
        name: "Packages come from the public registries",
        why: "other developers cannot use a private mirror",
        check: registries,
        bad: &[
            &[("Cargo.lock", concat!("source = \"registry+https://", "mirror.example/index\""))],
            &[("redis-tests/pip.conf", concat!("index", "-url = x"))],
        ],
        good: &[&[("Cargo.lock", "name = \"x\"\nsource = \"registry+https://github.com/rust-lang/crates.io-index\"")]],
    },
];

fn banned(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust() {
        for (word, instead) in BANNED {
            let hits = file.prose.match_indices(word);
            violations
                .extend(hits.map(|(at, _)| format!("{}:{}: {word}: {instead}", file.path, line_of(&file.prose, at))));
        }
    }
    violations
}

fn private_words(tree: &Tree) -> Vec<String> {
    let is_for_users = |path: &str| path == "README.md" || path.starts_with("docs/");
    let mut violations = Vec::new();
    for page in tree.files.iter().filter(|file| file.path.ends_with(".md") && is_for_users(&file.path)) {
        let text = page.text.to_ascii_lowercase().replace('\n', " ");
        for (phrases, instead) in PRIVATE_WORDS {
            for (at, phrase) in phrases.iter().flat_map(|phrase| text.match_indices(phrase)) {
                let (before, after) = (&text[..at], &text[at + phrase.len()..]);
                if !before.ends_with(char::is_alphabetic) && !after.starts_with(char::is_alphabetic) {
                    violations.push(format!("{}:{}: {phrase}: write {instead}", page.path, line_of(&page.text, at)));
                }
            }
        }
    }
    violations
}

fn debug_output(tree: &Tree) -> Vec<String> {
    // `tracing` passes the finished message to the first file as a `Debug`. The second one implements that trait.
    const EXCEPTIONS: [&str; 2] = ["src/node/server/logging.rs", "src/database/keyspace/state.rs"];
    let mut violations = Vec::new();
    for file in tree.rust().filter(|file| !file.test && !EXCEPTIONS.contains(&&*file.path)) {
        let shipped: Vec<&str> = file.shipped.lines().collect();
        let formats = [":?}", ":#?}"].map(|sign| file.text.match_indices(sign));
        let fields = ["(?", ", ?", "= ?"].map(|sign| file.code.match_indices(sign));
        for (at, _) in formats.into_iter().chain(fields).flatten() {
            let statement = file.code[..at].rsplit([';', '{']).next().unwrap_or_default();
            let is_panic = ["panic!", "unreachable!", "assert"].iter().any(|word| statement.contains(word));
            let is_comment = file.prose[at..].starts_with(':');
            // The lines of tests are empty there.
            let line = line_of(&file.text, at);
            if !is_panic && !is_comment && shipped.get(line - 1).is_some_and(|code| !code.is_empty()) {
                violations.push(format!("{}:{line}", file.path));
            }
        }
    }
    violations
}

fn empty_verbs(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust() {
        let mut last = "";
        for (at, word) in words(&file.code) {
            // The standard library uses this name.
            let empty = (word.starts_with("get_") || word.starts_with("do_")) && word != "get_mut";
            if last == "fn" && empty {
                violations.push(format!("{}:{}: `{word}`", file.path, line_of(&file.code, at)));
            }
            last = word;
        }
    }
    violations
}

fn empty_names(tree: &Tree) -> Vec<String> {
    let is_empty = |part: &str| EMPTY_NAMES.contains(&part.split('.').next().unwrap_or(part));
    tree.files.iter().map(|file| &file.path).filter(|path| path.split('/').any(is_empty)).cloned().collect()
}

fn places(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    // This file contains the words themselves.
    for file in tree.files.iter().filter(|file| file.path != "tests/tidy/words.rs") {
        for place in MACHINE_PATHS {
            for (at, _) in file.text.match_indices(place) {
                let before = file.text[..at].chars().next_back().unwrap_or(' ');
                let after = file.text[at + place.len()..].chars().next().unwrap_or(' ');
                let begins = !(before.is_alphanumeric() || "_-./})*~".contains(before));
                let ends = !(after.is_alphanumeric() || "_-.".contains(after));
                let rest = &file.text[at..];
                let allowed = |(path, text): &(&str, &str)| file.path.starts_with(path) && rest.starts_with(text);
                if begins && ends && !ALLOWED_PATHS.iter().any(allowed) {
                    violations.push(format!("{}:{}: {place}", file.path, line_of(&file.text, at)));
                }
            }
        }
    }
    violations
}

fn registries(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.files.iter().filter(|file| file.path != "tests/tidy/words.rs") {
        for (at, line) in file.text.lines().enumerate() {
            let elsewhere = file.path == "Cargo.lock" && line.starts_with("source = ") && line != CRATES;
            if elsewhere || REGISTRIES.iter().any(|sign| line.contains(sign)) {
                violations.push(format!("{}:{}: {}", file.path, at + 1, line.trim()));
            }
        }
    }
    violations
}
