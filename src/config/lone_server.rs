//! Refuses to start a single server that was meant to be one of several, because each would grant the same locks.

use super::ConfigError;
use super::source::Loader;
use super::table::{self, SettingSpec};

/// The error for a command line or a config file of Redis Sentinel.
pub(super) const NO_SENTINEL: &str = "holdfast needs no Sentinel process. Replace the master, its replicas and the \
                                      Sentinels with three servers that have the same `cluster-nodes`. They answer \
                                      Sentinel clients on port 26379";

/// Whether a setting is only for a node of a cluster. That is each `cluster-..`, except those with which a single
/// server serves cluster clients, and the one with which it prepares a rollback.
pub(super) fn needs_nodes(name: &str) -> bool {
    match name.strip_prefix("cluster-") {
        None | Some("nodes" | "enabled" | "preferred-endpoint-type" | "feature-level-max") => false,
        Some(rest) => !rest.starts_with("announce-") || rest == "announce-bus-port",
    }
}

impl Loader<'_> {
    /// Must be called when all sources are loaded.
    pub(super) fn check_lone_server(&mut self) {
        // Templates and generated files of a single Redis state the defaults too.
        let is_chosen = |index: usize, row: &SettingSpec| {
            self.config.is_cluster_enabled() || row.kind.format(&self.config.values[index]) != row.default.as_bytes()
        };
        let chosen = table::rows().filter(|(index, row)| needs_nodes(row.name) && is_chosen(*index, row));
        let given: Vec<_> = chosen.map(|(_, row)| row.name).filter(|name| self.last_line(name).is_some()).collect();
        if self.config.is_clustered() || given.is_empty() {
            return;
        }

        let of_redis = if self.config.is_cluster_enabled() { ", and omit `redis-cli --cluster create`" } else { "" };
        self.refuse(ConfigError::Other(format!(
            "These are the settings of a node of a cluster, but without `cluster-nodes`, each server would grant the \
             same locks as the others. Set `cluster-nodes` to the addresses of all nodes{of_redis}. If this is the \
             only server, remove `{}`",
            given.join("`, `")
        )));
    }
}
