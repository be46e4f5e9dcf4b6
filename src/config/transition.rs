//! Settings for the time in which the nodes of a cluster differ: in their version, their secret, or their use of TLS.

use super::{Config, table};
use crate::base::number::parse_int;

/// The value of `cluster-feature-level-max`; `None` for no limit.
pub(super) fn parse_level_max(text: &[u8]) -> Result<Option<u16>, &'static str> {
    match parse_int(text) {
        Some(-1) => Ok(None),
        Some(0..12) => Err("the lowest level is 12, because a rollback goes back only to version 0.12.0. Remove the \
                           option, or set it to 12"),
        level => level.and_then(|level| level.try_into().ok()).map(Some).ok_or("expected a feature level, or -1"),
    }
}

impl Config {
    /// The feature level that a cluster needs for CONFIG SET of this setting; 0 for an unknown name.
    pub(crate) fn level_of(name: &[u8]) -> u16 {
        table::find(name).map_or(0, |(_, row, _)| row.level)
    }

    /// The highest feature level to which this node lets its cluster rise; `None` without a limit.
    pub(crate) fn feature_level_max(&self) -> Option<u16> {
        self.feature_level_max
    }

    /// Whether the journal gets the places of long waits.
    pub(crate) fn is_lock_queue_durable(&self) -> bool {
        self.lock_queue_durable
    }

    /// The secrets that this node accepts from other nodes. It uses the first one itself. An empty one stands for nodes
    /// without `masterauth`.
    pub(crate) fn cluster_secrets(&self) -> Vec<Vec<u8>> {
        let alternate = match self.alternate_secret.as_slice() {
            b"" => None,
            b"nopass" => Some(Vec::new()),
            secret => Some(secret.to_vec()),
        };
        std::iter::once(self.cluster.secret.clone()).chain(alternate).collect()
    }

    /// Whether other nodes may connect with and without TLS. `tls-cluster` decides how this node connects.
    pub(crate) fn is_cluster_tls_optional(&self) -> bool {
        self.tls_cluster_optional
    }
}
