//! The stored format: one folder spells the effects of the journal.

use crate::Rule;
use crate::source::Tree;

const FOLDER: &str = "src/database/effect/";
/// The names that no command of Redis has. `PLACE` is missing, because a message of a handover has the same word.
const NAMES: &[&str] = &[
    "CACHED",
    "CLOCK",
    "FIELD-DEADLINES",
    "FORGET-RECEIPTS",
    "LIBRARY",
    "MPUT",
    "OVERRIDE-USER",
    "PACKED-KEYS",
    "PUT",
    "RECEIPT",
    "REQUIRE-FEATURE-LEVEL",
    "RESERVE-KEYS",
    "SCRIPTED",
    "SOURCE",
    "TOKEN",
    "XLOAD",
    "XLOADCONSUMERS",
    "XLOADGROUPS",
    "XLOADNODES",
    "XLOADPENDING",
];

pub(crate) const RULES: &[Rule] = &[Rule {
    name: "Only `database/effect/` and tests spell the name of an effect",
    why: "each later version must read the stored format, so it is described in one place",
    check: spelled_names,
    bad: &[&[("src/database/keyspace/state.rs", "fn f() { log(&[b\"CLOCK\", offset]) }")]],
    good: &[&[("src/database/effect/codec.rs", "fn f() { out(&[b\"CLOCK\", offset]) }")]],
}];

fn spelled_names(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    let is_checked = |path: &str| path.starts_with("src/") && !path.starts_with(FOLDER);
    for file in tree.rust().filter(|file| !file.test && is_checked(&file.path)) {
        let shipped = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let spelled = NAMES.iter().filter(|name| shipped.contains(&format!("b\"{name}\"")));
        violations.extend(spelled.map(|name| format!("{}: `{name}`", file.path)));
    }
    violations
}
