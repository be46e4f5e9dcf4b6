//! The page of options, from the declarations of the settings.

use super::page::{Page, code_list};
use crate::config::cluster::FIXED;
use crate::config::effective::EFFECTIVE;
use crate::config::table::{I32, SettingSpec};
use crate::config::value::Kind;

const INTRODUCTION: &str = "\
holdfast uses the option names and the file format of `redis.conf`.
[Configuration](../operating/install.md#configuration) shows how to set them. A size is a number of bytes, or has a unit
such as `mb`, `gb` or `Gi`. Redis 7.0 lacks the options that are marked with †. In a cluster, give all nodes the same
options, apart from their addresses, files and priority.

The column `CONFIG SET` says where a change on a running server applies:";

const CHANGES: [[&str; 2]; 5] = [
    ["no", "Changing the option requires a restart."],
    ["all nodes", "A cluster replicates the change. It overrides the config files, even after a restart."],
    ["one node", "In a cluster, the change applies only to the leader, so also edit the config file of each node."],
    ["single server", "A cluster node rejects the change."],
    ["protected", "Like *one node*, but only if `enable-protected-configs` allows it."],
];

const WITHOUT_EFFECT: &str = "\
holdfast accepts most other options of Redis and Valkey, so that an existing config file works.
`holdfast FILE --check-config` names those that have no effect. An option that asks for protection, such as
`tls-ciphers`, is never ignored: the server refuses it, and says why.";

/// Each line has the name of an option, and its default unless that is empty.
const OPTIONS_OF_REDIS: &str = include_str!("../tests/redis_7_0_15.txt");

#[test]
fn page_is_current() {
    let mut page = Page::new("Options", "src/config/");
    page.block(INTRODUCTION);
    page.table(["`CONFIG SET`", "meaning"], CHANGES.map(|row| row.map(str::to_owned)));

    for (topic, rows) in EFFECTIVE {
        let described = rows.iter().filter(|row| !row.about.is_empty());
        page.block(&format!("## {topic}"));
        page.table(["option", "default", "values", "`CONFIG SET`", "meaning"], described.map(describe));
    }

    let all = EFFECTIVE.iter().flat_map(|(_, rows)| *rows);
    let plain: Vec<_> = all.filter(|row| row.about.is_empty() && !row.hidden).collect();
    for row in &plain {
        assert!(default_in_redis(row) == Some(row.default), "`{}` is not as in Redis: call `about`", row.name);
    }
    let names = |word| code_list(plain.iter().filter(|row| change(row) == word).map(|row| row.name));
    let groups = CHANGES.map(|[word, _]| [word.to_owned(), names(word)]);
    page.block("## Options that work as in Redis");
    page.table(["`CONFIG SET`", "options"], groups.into_iter().filter(|[_, names]| !names.is_empty()));

    page.block("## Options without effect");
    page.block(WITHOUT_EFFECT);
    page.assert_current("options.md");
}

fn default_in_redis(row: &SettingSpec) -> Option<&'static str> {
    let mut options = OPTIONS_OF_REDIS.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
    options.find(|(name, _)| *name == row.name).map(|(_, default)| default)
}

fn describe(row: &SettingSpec) -> [String; 5] {
    let mark = if default_in_redis(row).is_none() && !row.hidden { "†" } else { "" };
    let mut about = row.about.to_owned();
    if row.level > 0 {
        about += &format!(" In a cluster, `CONFIG SET` needs feature level {}.", row.level);
    }
    [code_list(row.names()) + mark, default(row), values(row.kind), change(row).to_owned(), about]
}

fn default(row: &SettingSpec) -> String {
    match (row.kind, row.default) {
        (Kind::Dir, _) => "current directory".to_owned(),
        (_, "") => "none".to_owned(),
        (Kind::Memory { .. }, bytes) => code_list([size(bytes.parse().expect("a number"))]),
        (_, text) => code_list([text]),
    }
}

/// A size as a config file can have it.
fn size(bytes: u64) -> String {
    let unit = [(30, "gb"), (20, "mb")].into_iter().find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    unit.map_or(bytes.to_string(), |(bits, unit)| format!("{}{unit}", bytes >> bits))
}

/// Omits bounds that are only those of an integer type.
fn values(kind: Kind) -> String {
    let text = match kind {
        Kind::Int { min, max } if max >= I32 => &format!("{min} or more"),
        Kind::Int { min, max } => &format!("{min} to {max}"),
        Kind::Seconds => "seconds, such as `10` or `10s`",
        Kind::Memory { min: 0, .. } => "size",
        Kind::Memory { min, .. } => &format!("size, `{}` or more", size(min)),
        Kind::MemoryOrPercent => "size, or a part of `maxmemory` such as `10%`",
        Kind::YesNo => "`yes`, `no`",
        Kind::OneOf(choices) => &code_list(choices),
        Kind::Text(_) | Kind::Names => "text",
        Kind::Patterns => "`pattern ...`",
        Kind::Dir => "path",
        Kind::Bind => "addresses",
        Kind::Nodes => "`host[:port][@cluster-port],...`",
        Kind::Watchdog => "`pattern time [connection] ...`, or `off`",
        Kind::MaxHold => "`pattern time ...`, or `off`",
        Kind::Save => "`seconds changes ...`",
        Kind::OutputLimits => "`class hard soft seconds ...`",
        _ => unreachable!("no setting of this kind has a description"),
    };
    text.to_owned()
}

/// A word of [`CHANGES`].
fn change(row: &SettingSpec) -> &'static str {
    match row.name {
        _ if row.immutable => "no",
        _ if row.protected => "protected",
        _ if row.replicated => "all nodes",
        // A cluster replicates it as the password of a user.
        "requirepass" => "all nodes",
        name if FIXED.contains(&name) => "single server",
        _ => "one node",
    }
}
