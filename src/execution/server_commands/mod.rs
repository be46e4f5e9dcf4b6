//! Server commands: they inspect and control the server itself. Each family keeps its state next to its commands.
//!
//! Data commands are in [`command`](crate::database::command). Commands that control a part of the engine
//! (transactions, blocked clients, scripts, subscriptions, saving) are declared next to that part.

mod acl;
mod client;
mod cluster;
mod command_info;
mod config;
mod connection;
mod debug;
mod info;
mod latency;
mod locks;
mod memory;
mod migrate;
mod module;
mod monitor;
mod redaction;
mod replicaof;
mod server;
mod slowlog;
mod sync_stream;

pub(crate) use cluster::{Shard, ShardNode, describe_nodes_with, describe_shard_with, own_status};
pub(crate) use debug::digest_of_node;
pub(crate) use info::report;
pub(crate) use locks::{DeadlockCounts, deadlock_counts, lock_totals};
pub(crate) use locks::{LockMetrics, lock_metrics};

use crate::database::command::Flags;
use crate::execution::engine::{self, Commands, Family};
use crate::protocol::request::Argv;

/// All families. The engine gets them when it starts.
pub(crate) const FAMILIES: &[Family] = &[
    Family::new(engine::commands::transaction::COMMANDS),
    Family::new(engine::commands::subscriptions::COMMANDS),
    Family::new(engine::commands::blocking::COMMANDS),
    Family::new(engine::commands::blocking_sorted::COMMANDS),
    Family::new(engine::commands::blocking_stream::COMMANDS),
    Family::new(engine::lock::COMMANDS),
    Family::new(engine::scripts::eval::COMMANDS),
    Family::new(engine::scripts::functions::COMMANDS),
    Family::new(engine::persistence::image::COMMANDS),
    Family::new(engine::persistence::compaction::COMMANDS),
    Family::new(engine::commands::replconf::COMMANDS),
    Family::new(connection::COMMANDS),
    Family::new(client::COMMANDS),
    Family::new(acl::COMMANDS),
    Family::new(server::COMMANDS),
    Family::new(replicaof::COMMANDS),
    Family::observing(migrate::COMMANDS, || Box::new(migrate::Migration::default())),
    Family::observing(cluster::COMMANDS, || Box::new(cluster::ClusterMode::default())),
    Family::new(config::COMMANDS),
    Family::new(command_info::COMMANDS),
    Family::new(debug::COMMANDS),
    Family::new(info::COMMANDS),
    Family::observing(latency::COMMANDS, || Box::new(latency::LatencyMonitor::default())),
    Family::new(memory::COMMANDS),
    Family::new(module::COMMANDS),
    Family::observing(slowlog::COMMANDS, || Box::new(slowlog::SlowLog::default())),
    Family::observing(locks::COMMANDS, || Box::new(locks::ListRequests::default())),
    Family::observing(monitor::COMMANDS, || Box::new(monitor::Monitors::default())),
    Family::observing(sync_stream::COMMANDS, || Box::new(sync_stream::SyncStreams::default())),
];

/// Whether the request is a write or a script, unless `rename-command` has changed its meaning.
pub(crate) fn may_write(argv: Argv<'_>) -> bool {
    let row = Commands::standard(Family::commands(FAMILIES)).resolve(argv);
    row.is_some_and(|row| row.is(Flags::WRITE | Flags::MAY_REPLICATE))
}

/// The commands and categories that ACL rules can name.
#[cfg(test)]
pub(crate) fn catalog_of_commands() -> crate::execution::acl::Catalog {
    crate::execution::engine::catalog(Commands::standard(Family::commands(FAMILIES)))
}
