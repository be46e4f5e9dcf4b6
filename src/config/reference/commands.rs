//! The page of commands, from their declarations.

use super::page::{Page, code_list};
use crate::database::command::{Categories, Spec};
use crate::execution::engine::{Commands, Family, RegisteredCommand};
use crate::execution::server_commands::FAMILIES;
use std::collections::BTreeMap;

const INTRODUCTION: &str = "\
A running server describes each command with `COMMAND DOCS name`: its purpose and its arguments. In the
syntax, `[..]` is optional, `<..>` is a group, and `|` separates alternatives. [Locks](../guides/locks.md) has examples,
and [Replies of LOCKS](locks-replies.md) the fields of those replies.";

const WITHOUT_FEATURE: &str = "\
On the client port, the `cluster` commands require `cluster-enabled yes`. `FAILOVER` is a
[management command](../operating/cluster.md#management-commands) of the Sentinel port.";

/// The commands that the page begins with, in this order.
const LOCK_COMMANDS: [&str; 8] =
    ["lock", "unlock", "mlock", "munlock", "lockcheck", "lockwatch", "lockrevoke", "locks"];

#[test]
fn page_is_current() {
    let mut rows: Vec<&RegisteredCommand> = Commands::standard(Family::commands(FAMILIES)).available().collect();
    rows.sort_by_key(|row| row.full_name);
    let all = || rows.iter().flat_map(|row| std::iter::once(*row).chain(&row.subcommands));
    let mut page = Page::new("Commands", "the declarations of the commands");
    page.block(INTRODUCTION);

    let added = || all().filter(|row| is_new(row) && row.subcommands.is_empty());
    page.block("## Lock commands");
    for command in LOCK_COMMANDS {
        for row in added().filter(|row| parent_name(row) == command && row.spec.name != "help") {
            describe(&mut page, row);
        }
    }

    page.block("## Commands that Redis 7.0 lacks");
    page.block(&code_list(added().filter(|row| !LOCK_COMMANDS.contains(&parent_name(row))).map(name)));

    page.block("## Options that Redis 7.0 lacks");
    let additions = all().filter(|row| !is_new(row)).flat_map(|row| {
        let changes = row.spec.history.iter().filter(|(version, _)| is_after_7_0(version));
        changes.map(|(_, change)| [code_list([name(row)]), (*change).to_owned()])
    });
    page.table(["command", "addition"], additions);

    page.block("## Commands of Redis 7.0");
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for row in rows.iter().filter(|row| !is_new(row)) {
        groups.entry(row.spec.group.name()).or_default().push(name(row));
    }
    page.table(["group", "commands"], groups.into_iter().map(|(group, names)| [group.to_owned(), code_list(names)]));
    page.block(WITHOUT_FEATURE);
    page.assert_current("commands.md");
}

fn describe(page: &mut Page, row: &RegisteredCommand) {
    page.block(&format!("### {}", name(row)));
    page.block(&format!("```text\n{}\n```", syntax(row)));
    if row.spec.level().0 > 0 {
        let level = row.spec.level();
        page.block(&format!("A cluster needs [feature level](../operating/upgrade.md#feature-levels) {level} for it."));
    }
    page.block(&format!("{} ACL categories: {}.", row.spec.summary, categories(row.spec)));
}

/// The name without that of a subcommand.
fn parent_name(row: &RegisteredCommand) -> &'static str {
    row.full_name.split('|').next().unwrap_or_default()
}

/// Whether Redis 7.0 lacks the command. LOCKS declares the version 7.0.0, although only holdfast has it.
fn is_new(row: &RegisteredCommand) -> bool {
    is_after_7_0(row.spec.since) || parent_name(row) == "locks"
}

fn is_after_7_0(version: &str) -> bool {
    version.split('.').map(|part| part.parse::<u32>().expect("a number")).ge([7, 1])
}

fn name(row: &RegisteredCommand) -> String {
    row.full_name.replace('|', " ").to_uppercase()
}

/// The name and the arguments, without the names of groups (`lease=<..>`) and the types (`timeout=integer`).
fn syntax(row: &RegisteredCommand) -> String {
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
