//! The links of the manual and of the README files.

use crate::Rule;
use crate::source::{File, Tree};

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
