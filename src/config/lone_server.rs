//! Refuses to start a single server that was meant to be one of several, because each would grant the same locks.

use super::source::Loader;
use super::variables::is_setting;
use super::{ConfigError, Variable};

/// The error for a command line or a config file of Redis Sentinel.
pub(super) const NO_SENTINEL: &str = "holdfast needs no Sentinel process. Replace the master, its replicas and the \
                                      Sentinels with three servers that have the same `cluster-nodes`. They answer \
                                      Sentinel clients on port 26379";
const NODES_VARIABLE: &str = "HOLDFAST_CLUSTER_NODES";
const DANGER: &str = "without `cluster-nodes`, each server would grant the same locks as the others";

/// The settings of Redis Cluster that only matter between nodes. Those that clients see, such as
/// `cluster-announce-ip`, also suit one server for tests.
const BUS_SETTINGS: [&str; 9] = [
    "cluster-config-file",
    "cluster-node-timeout",
    "cluster-port",
    "cluster-announce-bus-port",
    "cluster-allow-replica-migration",
    "cluster-migration-barrier",
    "cluster-replica-no-failover",
    "cluster-replica-validity-factor",
    "cluster-require-full-coverage",
];

impl Loader<'_> {
    /// Must be called when all sources are loaded.
    pub(super) fn check_lone_server(&mut self, variables: &[Variable]) {
        if self.config.is_clustered() {
            return;
        }

        let of_bus: Vec<_> = BUS_SETTINGS.into_iter().filter(|name| self.last_line(name).is_some()).collect();
        if self.config.is_cluster_enabled() && !of_bus.is_empty() {
            self.refuse(ConfigError::Other(format!(
                "These are the settings of a node of Redis Cluster, but {DANGER}. Set `cluster-nodes` to the addresses \
                 of all nodes, and omit `redis-cli --cluster create`. If this is the only server, remove `{}`",
                of_bus.join("`, `")
            )));
        }

        for (name, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            if is_misspelt_node_list(&name, &value) || self.config.image.is_some() && is_of_bitnami_node(&name, &value)
            {
                self.refuse(ConfigError::Other(format!(
                    "The server does not read {name}, and {DANGER}. Set {NODES_VARIABLE} to the addresses of all \
                     nodes, or unset {name}"
                )));
            }
        }
    }
}

/// Whether the name is almost [`NODES_VARIABLE`], or says the same about a list. URLs are for clients.
fn is_misspelt_node_list(name: &str, value: &str) -> bool {
    const MISTAKES_MAX: usize = 2;
    const SYNONYMS: [&str; 5] = ["_CLUSTER", "_HOSTS", "_MEMBERS", "_NODES", "_PEERS"];
    let upper = name.to_ascii_uppercase();

    let is_similar =
        upper.starts_with(NODES_VARIABLE) || strsim::damerau_levenshtein(&upper, NODES_VARIABLE) <= MISTAKES_MAX;
    let is_synonym = upper.starts_with("HOLDFAST_") && SYNONYMS.iter().any(|end| upper.ends_with(end));
    let is_list = value.trim().contains([',', ' ']) && !value.contains("://");
    (is_similar || is_synonym && is_list) && !is_setting(name)
}

/// Whether Bitnami's images start a replica, a Sentinel or a node of Redis Cluster with this variable.
fn is_of_bitnami_node(name: &str, value: &str) -> bool {
    match name.strip_prefix("REDIS_").or_else(|| name.strip_prefix("VALKEY_")) {
        Some("REPLICATION_MODE") => matches!(value, "slave" | "replica"),
        Some("NODES" | "SENTINEL_QUORUM") => true,
        _ => false,
    }
}
