//! Settings that have an effect. Ranges, defaults and flags are those of Redis 7.0.15, except the defaults of `save`
//! (never), `appendfsync` (`always`) and `supervised` (`auto`). `make reference` copies the descriptions to
//! `docs/reference/options.md`.

mod access;
mod cluster;
mod data;
mod locks;
mod network;
mod persistence;
mod process;

pub(super) use access::PERMISSIONS;

use super::table::SettingSpec;
use super::value::Value;

/// The settings by topic.
pub(super) static EFFECTIVE: &[(&str, &[SettingSpec])] = &[
    ("Network", network::NETWORK),
    ("TLS", network::TLS),
    ("Process", process::PROCESS),
    ("Saving to dump.rdb", persistence::SAVING),
    ("Replicas", cluster::REPLICAS),
    ("Access control", access::ACCESS),
    ("Memory and data", data::DATA),
    ("Journal", persistence::JOURNAL),
    ("Cluster", cluster::CLUSTER),
    ("Following a Redis server", super::following::SOURCE),
    ("Locks", locks::LOCKS),
    ("Scripts", data::SCRIPTS),
    ("Observation", locks::OBSERVATION),
];

fn addresses(value: &Value) -> Vec<String> {
    match value {
        Value::Words(words) => words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect(),
        _ => Vec::new(),
    }
}
