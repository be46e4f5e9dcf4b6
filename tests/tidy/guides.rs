//! The links of the manual and of the README files.

use crate::Rule;
use crate::source::{File, Tree, line_of};

const INDEX: &str = "docs/README.md";

pub(crate) const RULES: &[Rule] = &[
    Rule {
        name: "A link in a guide points to an existing file and heading",
        why: "files move, and a reader cannot follow a broken link",
        check: broken_links,
        bad: &[
            &[("README.md", "[a](lua/README.md)")],
            &[("README.md", "[a](lua/README.md#two)"), ("lua/README.md", "# One")],
            &[("README.md", "[a](#two)\n\n## One")],
            &[("src/a/README.md", "[a](../lib.rs)"), ("lib.rs", "")],
        ],
        good: &[
            &[("README.md", "[a](lua/README.md#one-of-2) [b](https://x.org/c)"), ("lua/README.md", "# One, of 2")],
            &[("src/a/README.md", "[a](b.conf) [b](../../lib.rs)"), ("src/a/b.conf", ""), ("lib.rs", "")],
        ],
    },
    Rule {
        name: "A page of the manual that a file names exists",
        why: "messages, alerts and comments name pages by their path, and pages move",
        check: missing_pages,
        bad: &[
            &[("src/a.rs", "//! See `docs/guides/a.md`."), ("docs/a.md", "")],
            &[("redis-tests/a.sh", "cat $root/docs/a.md")],
            &[("src/a.rs", "// See docs/a.md.")],
        ],
        good: &[
            &[("src/a.rs", "// See docs/guides/a.md."), ("docs/guides/a.md", "")],
            &[("README.md", "https://x.org/docs/a.md, docs/*.md, docs/guides")],
        ],
    },
    Rule {
        name: "docs/README.md lists each page of the manual",
        why: "it is the only list of the pages, and the site takes its navigation from it",
        check: unlisted_pages,
        bad: &[&[(INDEX, "- [a](a.md)"), ("docs/a.md", "[b](b/c.md)"), ("docs/b/c.md", "")]],
        good: &[&[(INDEX, "- [a](a.md)"), ("docs/a.md", "# One"), ("docs/a.png", "")]],
    },
];

fn broken_links(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for guide in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for link in relative_links(guide) {
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let path = if path.is_empty() { guide.path.clone() } else { resolve(&guide.path, path) };
            let has_heading = |text: &str| heading.is_empty() || text.lines().any(|line| anchor(line) == heading);
            if !tree.file(&path).is_some_and(|file| has_heading(&file.text)) {
                violations.push(format!("{}: {link}", guide.path));
            }
        }
    }
    violations
}

fn missing_pages(tree: &Tree) -> Vec<String> {
    let is_in_path = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    let mut violations = Vec::new();
    // The samples of the rules name pages that do not exist.
    for file in tree.files.iter().filter(|file| !file.path.starts_with("tests/tidy/")) {
        for (at, _) in file.text.match_indices("docs/") {
            let (before, rest) = file.text.split_at(at);
            let is_url = before.rsplit(char::is_whitespace).next().is_some_and(|word| word.contains("://"));
            let path = rest.split(|letter| !is_in_path(letter)).next().unwrap_or(rest).trim_end_matches('.');
            if path.ends_with(".md") && !is_url && tree.file(path).is_none() {
                violations.push(format!("{}:{}: {path}", file.path, line_of(&file.text, at)));
            }
        }
    }
    violations
}

fn unlisted_pages(tree: &Tree) -> Vec<String> {
    let links = tree.file(INDEX).into_iter().flat_map(relative_links);
    let listed: Vec<String> = links.map(|link| resolve(INDEX, link)).collect();
    let pages = tree.files.iter().map(|file| &file.path).filter(|path| path.starts_with("docs/") && *path != INDEX);
    pages.filter(|page| page.ends_with(".md") && !listed.contains(page)).cloned().collect()
}

fn relative_links(guide: &File) -> impl Iterator<Item = &str> {
    let links = guide.text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://"))
}

/// The path of a link in the file `from`, relative to the top of the tree.
fn resolve(from: &str, link: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// The anchor that GitHub gives to a heading; empty for other lines.
fn anchor(line: &str) -> String {
    let title = line.trim_start_matches('#').trim();
    let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    if line.starts_with('#') { kept.collect::<String>().to_lowercase().replace(' ', "-") } else { String::new() }
}
