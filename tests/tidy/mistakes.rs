//! The planted mistakes of `src/base/mistake.rs` stand apart from the rules that they break.

use crate::Rule;
use crate::source::{Tree, line_of};

pub(crate) const RULES: &[Rule] = &[Rule {
    name: "No planted mistake is part of a compound condition",
    why: "the right rule can then be read without it. Use an `if` of its own, or `Mistake::replace`",
    check: compound_conditions,
    bad: &[
        &[("src/node/a.rs", "fn f() { if is_due && !is_made(Mistake::A) {} }")],
        &[("src/node/a.rs", "fn f() { let is_due = is_made(Mistake::A)\n || is_late; }")],
        &[("src/node/a.rs", "fn f() { if is_due && (is_made(Mistake::A)) {} }")],
    ],
    good: &[
        &[("src/node/a.rs", "fn f() { if !is_made(Mistake::A) { g(a && b) } }")],
        &[("src/node/a.rs", "fn f() { let a = b || c; Mistake::A.replace(&mut a, false); }")],
    ],
}];

fn compound_conditions(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust() {
        for (at, _) in file.shipped.match_indices("is_made(Mistake::") {
            let before = file.shipped[..at].trim_end_matches(['!', '(', ' ', '\n']);
            let (_, after) = file.shipped[at..].split_once(')').unwrap_or_default();
            let after = after.trim_start_matches([')', ' ', '\n']);
            if ["&&", "||"].iter().any(|operator| before.ends_with(operator) || after.starts_with(operator)) {
                violations.push(format!("{}:{}", file.path, line_of(&file.shipped, at)));
            }
        }
    }
    violations
}
