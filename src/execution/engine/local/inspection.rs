//! What server commands, the network and the cluster may read of the engine. Nothing here changes anything.

use super::Identity;
use super::environment::Environment;
use super::stats::Stats;
use crate::base::time::Millis;
use crate::database::keyspace::{KeyspaceStats, State};
use crate::execution::acl::{Log, Users};
use crate::execution::engine::clients::Clients;
use crate::execution::engine::following::LinkStatus;
use crate::execution::engine::persistence::Persistence;
use crate::execution::engine::waiters::Waiters;
use crate::execution::engine::{Commands, Engine, RegisteredCommand, ScriptMemory};
use crate::execution::session::Client;
use crate::protocol::request::Argv;
use crate::storage::journal::{Position, WalStatus};
use std::sync::Arc;

/// The data.
impl Engine {
    /// The data set. Its keys may have expired, and a reply that shows them needs [`Engine::depend_on_all_keys`].
    pub(crate) fn state(&self) -> &State {
        &self.dataset.state
    }

    /// The server time of the running request or timer. On a follower, the time of the newest entry.
    pub(crate) fn now(&self) -> Millis {
        self.dataset.now
    }

    /// The newest term in which this server has led; 0 on a single server.
    pub(crate) fn term(&self) -> u64 {
        self.dataset.term()
    }

    /// Whether this server has the role of the leader. Unlike [`Engine::leads`], also while it must rebuild its data.
    pub(crate) fn has_leader_role(&self) -> bool {
        self.dataset.leads()
    }

    pub(crate) fn keyspace_stats(&self) -> &KeyspaceStats {
        &self.dataset.recorder.stats
    }

    /// The number of changes since the start.
    pub(crate) fn change_count(&self) -> u64 {
        self.dataset.recorder.dirty
    }

    /// The number of changes that `dump.rdb` lacks.
    pub(crate) fn unsaved_changes(&self) -> u64 {
        self.local.persistence.saves().unsaved_changes(&self.dataset.recorder)
    }
}

/// Files and memory.
impl Engine {
    pub(crate) fn persistence(&self) -> &Persistence {
        &self.local.persistence
    }

    /// `None` unless the journal is on disk.
    pub(crate) fn journal_status(&self) -> Option<WalStatus> {
        self.journal.status()
    }

    /// The position of the newest entry.
    pub(crate) fn last_position(&self) -> Position {
        self.journal.last()
    }

    /// The memory of the entries that wait for the disk or for other nodes.
    pub(crate) fn journal_memory_bytes(&self) -> u64 {
        self.journal.memory_bytes()
    }

    /// The bytes by which the data may grow until the disk counts as full.
    pub(crate) fn growth_bytes_max(&self) -> usize {
        self.journal.growth_bytes_max()
    }

    /// The used memory at the start and at its peak.
    pub(crate) fn startup_and_peak_bytes(&self) -> (u64, u64) {
        (self.local.quota.memory.startup_bytes, self.local.quota.memory.peak_bytes)
    }

    pub(crate) fn evicted_keys(&self) -> u64 {
        self.local.quota.eviction.evicted_keys
    }

    /// For how long the evicted keys had not been used.
    pub(crate) fn evicted_idle_s(&self) -> u32 {
        self.local.quota.eviction.scan.evicted_idle_s
    }

    pub(crate) fn script_memory(&self) -> ScriptMemory {
        self.local.scripts.memory()
    }
}

/// Clients and their permissions.
impl Engine {
    pub(crate) fn clients(&self) -> &Clients {
        &self.local.clients
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.local.waiters
    }

    /// The number of clients whose next request waits for the end of a pause.
    pub(crate) fn paused_client_count(&self) -> usize {
        self.local.pause.client_count()
    }

    pub(crate) fn users(&self) -> &Arc<Users> {
        &self.local.permissions.users
    }

    pub(crate) fn acl_log(&self) -> &Log {
        &self.local.permissions.log
    }

    /// Whether the user of `client` may send this request. A refusal is not logged.
    pub(crate) fn is_allowed(&self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) -> bool {
        self.local.permissions.is_allowed(client, row, argv)
    }
}

/// The process.
impl Engine {
    pub(crate) fn commands(&self) -> &'static Commands {
        self.local.commands
    }

    pub(crate) fn stats(&self) -> &Stats {
        &self.local.stats
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.local.identity
    }

    pub(crate) fn environment(&self) -> &Arc<dyn Environment> {
        &self.local.env
    }

    /// The state of the link to the source of REPLICAOF.
    pub(crate) fn source_link(&self) -> &LinkStatus {
        self.local.following.status()
    }
}
