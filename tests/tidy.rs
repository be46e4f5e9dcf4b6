//! Checks the files of the repository against rules of architecture and style.
//!
//! A rule consists of a name, a reason, a function that finds violations, and samples. A test runs each rule on its
//! samples, to prove that it can fail. Exceptions are lists next to the rule. An exception that is no longer needed is
//! a violation too, so the lists can only shrink.

#[path = "tidy/effects.rs"]
mod effects;
#[path = "tidy/guides.rs"]
mod guides;
#[path = "tidy/layers.rs"]
mod layers;
#[path = "tidy/libraries.rs"]
mod libraries;
#[path = "tidy/mistakes.rs"]
mod mistakes;
#[path = "tidy/platform.rs"]
mod platform;
#[path = "tidy/shape.rs"]
mod shape;
#[path = "tidy/source.rs"]
mod source;
#[path = "tidy/words.rs"]
mod words;

use source::Tree;

/// The path and the text of each file in a small tree.
type Sample = &'static [(&'static str, &'static str)];

struct Rule {
    /// The rule as a sentence.
    name: &'static str,
    /// The reason for the rule.
    why: &'static str,
    /// Returns the violations.
    check: fn(&Tree) -> Vec<String>,
    /// Trees that violate the rule.
    bad: &'static [Sample],
    /// Trees that do not violate it, but look similar.
    good: &'static [Sample],
}

fn rules() -> impl Iterator<Item = &'static Rule> {
    [
        layers::RULES,
        effects::RULES,
        libraries::RULES,
        mistakes::RULES,
        platform::RULES,
        words::RULES,
        shape::RULES,
        guides::RULES,
    ]
    .into_iter()
    .flatten()
}

#[test]
fn tree_follows_every_rule() {
    let tree = Tree::read(env!("CARGO_MANIFEST_DIR").as_ref());
    let mut report = String::new();
    for rule in rules() {
        let violations = (rule.check)(&tree);
        if !violations.is_empty() {
            report += &format!("\n{}. Why: {}\n  {}\n", rule.name, rule.why, violations.join("\n  "));
        }
    }
    assert!(report.is_empty(), "{report}");
}

#[test]
fn every_rule_refuses_its_bad_samples_and_accepts_its_good_ones() {
    for rule in rules() {
        assert!(!rule.bad.is_empty(), "{}: a rule needs a bad sample, to prove that it can fail", rule.name);
        for sample in rule.bad {
            assert!(!(rule.check)(&Tree::of(sample)).is_empty(), "{}: accepted {sample:?}", rule.name);
        }
        for sample in rule.good {
            assert_eq!((rule.check)(&Tree::of(sample)), Vec::<String>::new(), "{}: refused {sample:?}", rule.name);
        }
    }
}
