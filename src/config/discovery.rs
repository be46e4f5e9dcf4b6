//! Settings that determine what a node tells clients that look for the leader.

use super::Config;

impl Config {
    /// The name by which clients ask the Sentinel port for the leader.
    pub(crate) fn sentinel_master_name(&self) -> String {
        String::from_utf8_lossy(self.sentinel_master_name.as_slice()).into_owned()
    }

    /// Whether clients of the Sentinel port can find the leader without a login.
    pub(crate) fn is_sentinel_lookup_open(&self) -> bool {
        self.sentinel_open_lookup
    }

    /// Whether the Sentinel port uses TLS. It then names the TLS ports of the nodes, because a client uses TLS either
    /// for both connections or for none.
    pub(crate) fn sentinel_uses_tls(&self) -> bool {
        self.port == 0 || self.tls_sentinel
    }

    /// Whether ROLE, INFO and HELLO say `master` also to the clients of a follower.
    pub(crate) fn always_says_master(&self) -> bool {
        self.cluster_always_master
    }

    /// Whether the server presents itself to clients as a Redis Cluster with one shard.
    pub(crate) fn is_cluster_enabled(&self) -> bool {
        self.cluster_enabled
    }

    /// The mode in INFO and in the log: `cluster` with `cluster-enabled yes`, otherwise `standalone`.
    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster_enabled() { "cluster" } else { "standalone" }
    }
}

/// Checks `sentinel-master-name`. Clients split the messages that contain it at spaces, and INFO at commas.
pub(super) fn master_name(name: &[u8]) -> Result<(), &'static str> {
    let is_valid = !name.is_empty() && name.iter().all(|byte| byte.is_ascii_graphic() && *byte != b',');
    if is_valid { Ok(()) } else { Err("the name must be one word of ASCII characters, without commas") }
}
