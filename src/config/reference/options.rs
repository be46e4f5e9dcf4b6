//! The page of options, from the declarations of the settings.

use super::page::{Page, code_list};
use crate::config::cluster::FIXED;
use crate::config::effective::EFFECTIVE;
use crate::config::inert::INERT;
use crate::config::other_versions::{IGNORED, ONLY_OFF, RENAMED};
use crate::config::table::{I32, SettingSpec};
use crate::config::value::{Kind, SHUTDOWN_OPTIONS};

const INTRODUCTION: &str = "\
holdfast uses the option names and the file format of `redis.conf`, including `include`, `rename-command` and `user`.
[Configuration](../operating/config.md) shows how to set them, and how to read secrets from files. A size is a number of
bytes, or a number with a unit: `kb`, `mb` or `gb`. The Kubernetes units `Ki`, `Mi` and `Gi` work too.

In the tables below, the `CONFIG SET` column says where a change on a running server applies:";

const CHANGES: [[&str; 2]; 5] = [
    ["no", "Changing the option requires a restart."],
    ["all nodes", "A cluster replicates the change. It overrides the config files, even after a restart."],
    ["one node", "In a cluster, the change applies only to the leader, so also edit the config file of each node."],
    ["single server", "A cluster node rejects the change."],
    ["protected", "Like *one node*, but only if `enable-protected-configs` allows it."],
];

const WITHOUT_EFFECT: &str = "\
holdfast accepts these options so that an existing `redis.conf` works unchanged, and `CONFIG GET` returns them. At
startup, it logs those that differ from their defaults. An option that asks for protection is never ignored: it
has its effect, or the server refuses it.";

const OF_OTHER_VERSIONS: &str = "\
Config files and the command line may also contain the following options of Valkey and of other Redis versions. holdfast
logs each one that it finds and ignores it. `CONFIG GET` and `CONFIG SET` do not know them.";

#[test]
fn page_is_current() {
    let mut page = Page::new("Options", "src/config/");
    page.block(INTRODUCTION);
    page.table(["`CONFIG SET`", "meaning"], CHANGES.map(|row| row.map(str::to_owned)));
    for (topic, rows) in EFFECTIVE {
        page.block(&format!("## {topic}"));
        page.table(["option", "default", "values", "`CONFIG SET`", "meaning"], rows.iter().map(describe));
    }
    page.block("## Options with only one value");
    let only = INERT.iter().filter_map(|row| Some((row, row.only?.1)));
    let only = only.map(|(row, error)| [code_list(row.names()), default(row), error.to_owned()]);
    let off = |value: &str| if value.is_empty() { "none".to_owned() } else { code_list([value]) };
    let only_off = ONLY_OFF.iter().map(|(name, value, error)| [code_list([name]), off(value), (*error).to_owned()]);
    page.table(["option", "value", "error for other values"], only.chain(only_off));
    page.block("## Names in Valkey");
    page.table(["name", "option"], RENAMED.iter().map(|(new, old)| [code_list([new]), code_list([old])]));
    page.block("## Options without effect");
    page.block(WITHOUT_EFFECT);
    let mut inert: Vec<_> = INERT.iter().filter(|row| row.only.is_none()).flat_map(SettingSpec::names).collect();
    inert.sort_unstable();
    page.block(&code_list(inert));
    page.block(OF_OTHER_VERSIONS);
    let mut ignored = IGNORED.to_vec();
    ignored.sort_unstable();
    page.block(&code_list(ignored));
    page.assert_current("options.md");
}

fn describe(row: &SettingSpec) -> [String; 5] {
    assert!(!row.about.is_empty(), "`{}` needs a description: call `about`", row.name);
    let mut about = row.about.to_owned();
    if row.level > 0 {
        about += &format!(" In a cluster, `CONFIG SET` needs feature level {}.", row.level);
    }
    [code_list(row.names()), default(row), values(row.kind), change(row).to_owned(), about]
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
        Kind::Int { min, .. } if min < -I32 => "integer",
        Kind::Int { min, max } if max >= I32 => &format!("{min} or more"),
        Kind::Int { min, max } => &format!("{min} to {max}"),
        Kind::Seconds => "seconds, such as `10` or `10s`",
        Kind::Octal { max } => &format!("octal, up to {max:o}"),
        Kind::Memory { min: 0, .. } => "size",
        Kind::Memory { min, .. } => &format!("size, `{}` or more", size(min)),
        Kind::MemoryOrPercent => "size, or a part of `maxmemory` such as `10%`",
        Kind::YesNo => "`yes`, `no`",
        Kind::OneOf(choices) => &code_list(choices),
        Kind::ShutdownOptions => &format!("some of {}", code_list(SHUTDOWN_OPTIONS)),
        Kind::Text(_) => "text",
        Kind::Dir => "path",
        Kind::Bind => "addresses",
        Kind::Nodes => "`host[:port][@cluster-port],...`",
        Kind::Watchdog => "`pattern time [connection] ...`, or `off`",
        Kind::Save => "`seconds changes ...`",
        Kind::OutputLimits => "`class hard soft seconds ...`",
        Kind::Events => "letters, as in Redis",
        Kind::Percentiles => "numbers from 0 to 100",
        Kind::Hz | Kind::ReplicaOf | Kind::OomScores => unreachable!("no setting of this kind has an effect"),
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
