//! The page of commands, from their declarations.

use super::page::{Page, code_list};
use crate::command::{Categories, Spec};
use crate::engine::{Commands, Family, Row};
use crate::server_commands::FAMILIES;
use std::collections::BTreeMap;

const INTRODUCTION: &str = "\
holdfast has the commands of Redis 7.0 that are [listed at the end](#commands-of-redis-70), and the ones below.
`COMMAND DOCS name` describes each of them. In the syntax, `[..]` is optional, `<..>` is a group, and `|` separates
alternatives. The Sentinel port of a cluster has its own commands, which this page does not list.";

const WITHOUT_FEATURE: &str = "\
On the port for clients, the group `cluster` needs [`cluster-enabled yes`](../operating/cluster-clients.md). `FAILOVER`
works only on the Sentinel port. `REPLICAOF` and `SLAVEOF` are for a [migration](../operating/migration.md).";

#[test]
fn page_is_current() {
    let mut rows: Vec<&Row> = Commands::standard(Family::commands(FAMILIES)).available().collect();
    rows.sort_by_key(|row| row.full_name);
    let all = || rows.iter().flat_map(|row| std::iter::once(*row).chain(&row.subcommands));
    let mut page = Page::new("Commands", "the declarations of the commands");
    page.block(INTRODUCTION);

    page.block("## Commands that Redis 7.0 lacks");
    for row in all().filter(|row| is_new(row) && row.subcommands.is_empty()) {
        page.block(&format!("### {}", name(row)));
        page.block(&format!("```text\n{}\n```", syntax(row)));
        page.block(row.spec.summary);
        let cost = row.spec.complexity.trim_end_matches('.');
        page.block(&format!("ACL categories: {}. Cost: {cost}.", categories(row.spec)));
    }

    page.block("## Options that Redis 7.0 lacks");
    let additions = all().filter(|row| !is_new(row)).flat_map(|row| {
        let changes = row.spec.history.iter().filter(|(version, _)| is_after_7_0(version));
        changes.map(|(_, change)| {
            [code_list([syntax(row)]), row.spec.summary.to_owned(), (*change).to_owned(), categories(row.spec)]
        })
    });
    page.table(["command", "summary", "addition", "ACL categories"], additions);

    page.block("## Feature levels");
    page.block(
        "A cluster runs these commands only from this [feature level](../operating/upgrade.md#feature-levels) on.",
    );
    let mut levels: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for row in all().filter(|row| row.spec.level().0 > 0) {
        levels.entry(row.spec.level().0).or_default().push(name(row));
    }
    page.table(["level", "commands"], levels.into_iter().map(|(level, names)| [level.to_string(), code_list(names)]));

    page.block("## Commands of Redis 7.0");
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for row in rows.iter().filter(|row| !is_new(row)) {
        groups.entry(row.spec.group.name()).or_default().push(name(row));
    }
    page.table(["group", "commands"], groups.into_iter().map(|(group, names)| [group.to_owned(), code_list(names)]));
    page.block(WITHOUT_FEATURE);
    page.assert_current("commands.md");
}

/// Whether Redis 7.0 lacks the command. LOCKS declares the version 7.0.0, although only holdfast has it.
fn is_new(row: &Row) -> bool {
    is_after_7_0(row.spec.since) || row.full_name.split('|').next() == Some("locks")
}

fn is_after_7_0(version: &str) -> bool {
    version.split('.').map(|part| part.parse::<u32>().expect("a number")).ge([7, 1])
}

fn name(row: &Row) -> String {
    row.full_name.replace('|', " ").to_uppercase()
}

/// The name and the arguments, without the names of groups (`lease=<..>`) and the types (`timeout=integer`).
fn syntax(row: &Row) -> String {
    let is_name = |letter: char| letter.is_ascii_lowercase() || "-_".contains(letter);
    let mut text = name(row) + " ";
    for (at, part) in row.spec.syntax.split('=').enumerate() {
        if at > 0 && part.starts_with(['[', '<']) {
            text.truncate(text.trim_end_matches(is_name).len());
        }
        text += if at > 0 { part.trim_start_matches(is_name) } else { part };
    }
    text.trim_end().to_owned()
}

fn categories(spec: &Spec) -> String {
    let own = Categories::NAMES.iter().filter(|(category, _)| spec.all_categories().contains(*category));
    code_list(own.map(|(_, name)| format!("@{name}")))
}
