//! The typed fields of the settings that are no part of the public interface. Each new setting gets its field here,
//! because a new field in [`Settings`](super::Settings) would break programs that construct that struct.

use super::eviction::EvictionPolicy;
use super::following::SourceTls;
use super::leadership::MoveLeader;
use super::watchdog::WatchdogRule;

/// The rows in `effective/` set these fields, and describe them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct PrivateSettings {
    pub(crate) alternate_password: Vec<u8>,
    pub(crate) stream_node_max_bytes: usize,
    pub(crate) stream_node_max_entries: usize,
    pub(crate) hll_sparse_max_bytes: usize,
    pub(crate) import_skip_unsupported: bool,
    pub(crate) cluster_bootstrap: bool,
    pub(crate) cluster_rejoin: bool,
    pub(crate) cluster_enabled: bool,
    pub(crate) sentinel_master_name: Vec<u8>,
    pub(crate) sentinel_open_lookup: bool,
    pub(crate) tls_sentinel: bool,
    pub(crate) cluster_always_master: bool,
    pub(crate) election_timeout_ms: i64,
    pub(crate) move_leader: MoveLeader,
    pub(crate) replica_priority: u32,
    pub(crate) alternate_secret: Vec<u8>,
    pub(crate) tls_cluster_optional: bool,
    pub(crate) feature_level_max: Option<u16>,
    pub(crate) source_user: Vec<u8>,
    pub(crate) source_password: Vec<u8>,
    pub(crate) source_tls: SourceTls,
    pub(crate) tls_replication: bool,
    pub(crate) hide_user_data_from_log: bool,
    pub(crate) lock_queue_durable: bool,
    pub(crate) lock_shared_tokens: bool,
    pub(crate) lock_memory_reserve: bool,
    pub(crate) eviction_policy: EvictionPolicy,
    pub(crate) cache_names: Vec<Vec<u8>>,
    pub(crate) lock_watchdog: Vec<WatchdogRule>,
    pub(crate) lock_names_exclude: Vec<u8>,
}
