//! Lengths of lines and functions, module docs, unused files and functions, and lists that must be complete.

use crate::Rule;
use crate::source::{File, Tree, item_end, line_of, words};
use std::collections::HashSet;

const COLUMNS_MAX: usize = 120;
const FUNCTION_LINES_MAX: usize = 70;
const SLOW_TESTS: &str = "tests/slow.txt";

/// Exceptions: path, name and length.
const LONG_FUNCTIONS: &[(&str, &str, usize)] = &[];

/// All files and directories at the top level.
const TOP: &[&str] = &[
    ".cargo",
    ".ci",
    ".dockerignore",
    ".github",
    ".gitignore",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "Makefile",
    "README.md",
    "benches",
    "clients",
    "docs",
    "lua",
    "redis-tests",
    "rustfmt.toml",
    "src",
    "tests",
];

macro_rules! ten {
    ($text:expr) => {
        concat!($text, $text, $text, $text, $text, $text, $text, $text, $text, $text)
    };
}

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "Each file starts with `//!`",
        why: "a reader first needs to know what the file is for and what it must not do",
        check: openings,
        bad: &[&[("src/a.rs", "use std::io;")], &[("tests/a.rs", "// A comment is no doc.")]],
        good: &[&[("src/a.rs", "//! What a is for.")]],
    },
    Rule {
        name: "Lines have at most 120 columns",
        why: "two files fit next to each other on a screen; only recorded transcripts can be wider",
        check: columns,
        bad: &[&[(
            "src/a.rs",
            "// 23456789 123456789 123456789 123456789 123456789 123456789 123456789 123456789 123456789 123456789 \
             123456789 123456789 1",
        )]],
        good: &[&[("src/a.rs", "// ééééééééé 123456789 123456789 123456789 123456789 123456789 123456789 12345678")]],
    },
    Rule {
        name: "A function has at most 70 lines of code",
        why: "its parts are functions with names; comments and blank lines do not count, because they help the reader",
        check: |tree| function_lengths(tree, FUNCTION_LINES_MAX, LONG_FUNCTIONS),
        bad: &[&[("src/a.rs", concat!("fn f() {\n", ten!(ten!("    g();\n")), "}\n"))]],
        good: &[
            &[("src/a.rs", concat!("fn f() {\n", ten!("    g();\n"), "}\n"))],
            &[("src/a.rs", concat!("fn f() {\n", ten!(ten!("\n    // Why.\n")), "}\n"))],
            &[("src/a.rs", concat!("fn f() {\n    check(r#\"", ten!(ten!("A: PING\n")), "\"#)\n}\n"))],
        ],
    },
    Rule {
        name: "Every file of src/ and tests/ is used",
        why: "a module that is not declared is not compiled",
        check: dead_files,
        bad: &[
            &[("src/lib.rs", "mod a;"), ("src/a.rs", ""), ("src/b.rs", "")],
            &[("src/lib.rs", "mod a;"), ("src/a/mod.rs", "// mod b;"), ("src/a/b.rs", "")],
            &[("src/lib.rs", "// b.csv is no more"), ("src/b.txt", "")],
        ],
        good: &[
            &[("src/lib.rs", "pub mod a;"), ("src/a.rs", "mod b;"), ("src/a/b.rs", "")],
            &[("src/lib.rs", "const B: &str = include_str!(\"b.txt\");"), ("src/b.txt", "")],
            &[
                ("Cargo.toml", "[[test]]\npath = \"tests/x.rs\""),
                ("tests/x.rs", "#[path = \"../src/y.rs\"]\nmod y;"),
                ("src/y.rs", ""),
            ],
        ],
    },
    Rule {
        name: "Each line of tests/slow.txt names a test",
        why: "a slow test that is renamed would return to `make test` unnoticed",
        check: unknown_slow_tests,
        bad: &[&[(SLOW_TESTS, "a::old"), ("tests/a.rs", "fn older() {} // fn old()")]],
        good: &[&[(SLOW_TESTS, "# Why.\n\na::waits"), ("tests/a.rs", "fn waits() {}")]],
    },
    Rule {
        name: "The top level contains only files and directories that tests/tidy/shape.rs lists",
        why: "a newcomer must see the structure of the project at once",
        check: top_level,
        bad: &[&[("notes.txt", "")], &[("tools/run", "")]],
        good: &[&[("Makefile", ""), ("src/lib.rs", "")]],
    },
    Rule {
        name: "Every declared command is in the slice of its family",
        why: "clients cannot use a command that is in no slice",
        check: unlisted_commands,
        bad: &[
            &[("src/database/command/a.rs", "const COMMANDS: &[DataCommand] = &[GET];\nconst SET: DataCommand = x();")],
            &[("src/execution/engine/a.rs", "fn f(words: &[u8]) { g() }\nconst PING: ServerCommand = x();")],
            &[
                ("src/database/command/a/mod.rs", "const COMMANDS: &[DataCommand] = &[b::GETEX];"),
                ("src/database/command/a/b.rs", "const GET: DataCommand = x();"),
            ],
        ],
        good: &[
            &[("src/database/command/a.rs", "const COMMANDS: &[DataCommand] = &[GET];\nconst GET: DataCommand = x();")],
            &[
                ("src/database/command/a/mod.rs", "const COMMANDS: &[DataCommand] = &[b::GET];"),
                ("src/database/command/a/b.rs", "const GET: DataCommand = x();"),
            ],
        ],
    },
];

fn openings(tree: &Tree) -> Vec<String> {
    tree.rust().filter(|file| !file.text.starts_with("//!")).map(|file| file.path.clone()).collect()
}

fn columns(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust() {
        for (at, (line, prose)) in file.text.lines().zip(file.prose.lines()).enumerate() {
            let transcript = prose.trim().is_empty();
            if line.chars().count() > COLUMNS_MAX && !transcript {
                violations.push(format!("{}:{}: {} columns", file.path, at + 1, line.chars().count()));
            }
        }
    }
    violations
}

fn function_lengths(tree: &Tree, most: usize, long: &[(&str, &str, usize)]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut met = 0;
    for file in tree.rust() {
        for (name, at, lines) in functions(file) {
            let place = format!("{}:{at}: {name}", file.path);
            match long.iter().find(|(path, function, _)| *path == file.path && *function == name) {
                Some((.., listed)) => {
                    met += 1;
                    violations.extend(ratchet(&place, lines, most, *listed));
                }
                None if lines > most => violations.push(format!("{place} has {lines} lines")),
                None => {}
            }
        }
    }
    if met != long.len() {
        violations.push("a function with an exception no longer exists: remove the exception".to_owned());
    }
    violations
}

/// Checks an exception: the function must not grow, and when it shrinks, the listed length must shrink too.
fn ratchet(what: &str, lines: usize, most: usize, listed: usize) -> Option<String> {
    let advice = match lines {
        _ if lines <= most => "remove the exception".to_owned(),
        _ if lines < listed => format!("change the exception to {lines} lines"),
        _ if lines > listed => format!("grew from {listed} to {lines} lines: split it"),
        _ => return None,
    };
    Some(format!("{what}: {advice}"))
}

/// The name, line number and length of each function with a body. Only lines with code count.
fn functions(file: &File) -> Vec<(&str, usize, usize)> {
    let mut found = Vec::new();
    let mut names = words(&file.code).peekable();
    while let Some((at, word)) = names.next() {
        let Some(&(name_at, name)) = names.peek() else { break };
        // `fn(` is a type.
        if word != "fn" || name_at != at + "fn ".len() {
            continue;
        }
        let body = at..item_end(&file.code, at);
        let lines = file.code[body].lines().filter(|line| !line.trim().is_empty());
        found.push((name, line_of(&file.code, at), lines.count()));
    }
    found
}

fn unknown_slow_tests(tree: &Tree) -> Vec<String> {
    let signatures = tree.rust().flat_map(|file| file.code.split("fn ").skip(1));
    let functions: HashSet<_> = signatures.map(|signature| signature.split('(').next()).collect();

    let lines = tree.file(SLOW_TESTS).map_or("", |file| &file.text).lines();
    let paths = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    paths.filter(|path| !functions.contains(&path.rsplit("::").next())).map(str::to_owned).collect()
}

fn dead_files(tree: &Tree) -> Vec<String> {
    let inside = |file: &&File| file.path.starts_with("src/") || file.path.starts_with("tests/");

    // The last word before each quotation mark. Only these can name a file, so the search need not read all code.
    let pieces = tree.rust().flat_map(|file| file.text.split_inclusive('"'));
    let endings: HashSet<&str> = pieces.filter_map(|piece| piece.rsplit(' ').next()).collect();
    let endings: String = endings.into_iter().collect();

    // Code names a data file, the directory that it reads, or a tree of recorded files.
    let named = |path: &str| {
        let (dir, name) = path.rsplit_once('/').expect("inside a directory");
        let trees = dir.match_indices('/').map(|(end, _)| &dir[..end]).filter(|tree| tree.starts_with("tests/"));
        let mut literals = [name, dir].into_iter().chain(trees).map(|text| format!("{text}\""));
        literals.any(|literal| endings.contains(&literal))
    };
    let dead = |file: &&File| if file.path.ends_with(".rs") { !file.reached } else { !named(&file.path) };
    tree.files.iter().filter(inside).filter(dead).map(|file| file.path.clone()).collect()
}

fn top_level(tree: &Tree) -> Vec<String> {
    let tops = tree.files.iter().filter_map(|file| file.path.split('/').next());
    tops.filter(|name| !TOP.contains(name)).map(str::to_owned).collect()
}

fn unlisted_commands(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree
        .rust()
        .filter(|file| ["src/database/command/", "src/execution/engine/"].iter().any(|dir| file.path.starts_with(dir)))
    {
        let (dir, _) = file.path.rsplit_once('/').expect("a path with a directory");
        let head = tree.file(&format!("{dir}/mod.rs"));
        let lists: Vec<&str> = [Some(file), head].into_iter().flatten().flat_map(|file| slices(&file.code)).collect();
        for kind in [": DataCommand =", ": ServerCommand ="] {
            for (at, _) in file.code.match_indices(kind) {
                let name = file.code[..at].rsplit(' ').next().unwrap_or_default();
                if !lists.iter().any(|list| words(list).any(|(_, word)| word == name)) {
                    violations.push(format!("{}:{}: {name}", file.path, line_of(&file.code, at)));
                }
            }
        }
    }
    violations
}

/// The contents of each `&[..]`, up to the first closing bracket.
fn slices(code: &str) -> impl Iterator<Item = &str> {
    code.split("&[").skip(1).filter_map(|rest| rest.split(']').next())
}

#[test]
fn exceptions_can_only_shrink() {
    let tree = Tree::of(&[("src/a.rs", "//! a\nfn f(\n) {\n    g(r#\"\n1\n2\n\"#);\n}\n\nfn h() {}\n")]);
    let lines = |most, long: &[_]| function_lengths(&tree, most, long).len();
    assert_eq!((lines(5, &[]), lines(4, &[])), (0, 1), "five lines are code");
    assert_eq!(lines(4, &[("src/a.rs", "f", 5)]), 0);
    assert_eq!(lines(4, &[("src/a.rs", "f", 4)]), 1, "it grew");
    assert_eq!(lines(4, &[("src/a.rs", "f", 6)]), 1, "it shrank");
    assert_eq!(lines(5, &[("src/a.rs", "f", 5)]), 1, "it is short enough");
    assert_eq!(lines(5, &[("src/a.rs", "gone", 9)]), 1);
}
