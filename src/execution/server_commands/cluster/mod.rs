//! CLUSTER, READONLY, READWRITE and ASKING, for clients of Redis Cluster.
//!
//! With `cluster-enabled yes` they present a server or a cluster as one shard with all slots: `shard` describes its
//! nodes, and `slot_scan` finds the keys of a slot. No client is redirected, because followers forward connections.
//! Without that setting every call fails, as in Redis. The Sentinel port has its own CLUSTER.

mod shard;
mod slot_scan;
#[cfg(test)]
mod tests;

pub(crate) use shard::{Shard, ShardNode};

use crate::base::time::Millis;
use crate::database::command::{Categories, Command, CommandError, Flags, Group, Spec};
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult, WaitId};
use crate::execution::server_commands::replicaof::source_status;
use crate::execution::status::{CertificateExpiry, ClusterStatus, OwnStatus};
use crate::protocol::reply::Sink;
use slot_scan::SlotScan;
use std::collections::VecDeque;

/// The state of these commands.
#[derive(Default)]
pub(super) struct ClusterMode {
    /// `None` on a single server.
    describe: Option<Box<dyn Fn() -> Option<Shard> + Send>>,
    /// For `INFO nodes`; `None` on a single server.
    status: Option<Box<dyn Fn() -> ClusterStatus + Send>>,
    /// The scans that have not finished, oldest first, each with the wait of its client.
    scans: VecDeque<(WaitId, SlotScan)>,
    next_slice: Millis,
}

/// Makes CLUSTER describe the shard that `describe` returns, instead of a single server.
pub(crate) fn describe_shard_with(engine: &mut Engine, describe: impl Fn() -> Option<Shard> + Send + 'static) {
    engine.observer::<ClusterMode>().describe = Some(Box::new(describe));
}

/// Makes `INFO nodes` describe the cluster that `status` returns, instead of a single server.
pub(crate) fn describe_nodes_with(engine: &mut Engine, status: impl Fn() -> ClusterStatus + Send + 'static) {
    engine.observer::<ClusterMode>().status = Some(Box::new(status));
}

pub(super) fn status(engine: &mut Engine) -> ClusterStatus {
    let of_cluster = engine.observer::<ClusterMode>().status.as_ref().map(|status| status());
    of_cluster.unwrap_or_else(ClusterStatus::of_single_server).with_own(own_status(engine))
}

pub(crate) fn own_status(engine: &mut Engine) -> OwnStatus {
    let certificate = engine.atomics().certificate_expiry_s().map(|unix_s| CertificateExpiry { unix_s });
    let mut warnings = engine.quota_warnings();
    warnings.extend(engine.password_warning().map(str::to_owned));
    let disk = engine.disk_watch();
    warnings.extend(disk.and_then(|disk| disk.warning()));
    OwnStatus { certificate, source: source_status(engine), warnings, disk }
}

/// The function of a command that works only with `cluster-enabled yes`.
macro_rules! if_enabled {
    ($run:expr) => {
        |cx, out| check_enabled(cx).and_then(|()| $run(cx, out))
    };
}

pub(super) const COMMANDS: &[ServerCommand] = &[CLUSTER, READONLY, READWRITE, ASKING];

/// Clients and tools probe for a cluster, and compare the whole text of this error.
const DISABLED: &str = "ERR This instance has cluster support disabled";

const READING: Flags = Flags::STALE;
const CHANGING: Flags = Flags::ADMIN.union(Flags::STALE).union(Flags::NO_ASYNC_LOADING);
const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

const CLUSTER: ServerCommand = Command {
    spec: Spec {
        since: "3.0.0",
        summary: "A container for the commands of Redis Cluster. They need `cluster-enabled yes`.",
        ..Spec::new("cluster", -2, Group::Cluster, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        refused("addslots", -3, CHANGING, "slot [slot ...]"),
        since("7.0.0", refused("addslotsrange", -4, CHANGING, "start-slot end-slot [start-slot end-slot ...]")),
        nondeterministic(refused("bumpepoch", 2, CHANGING, "")),
        nondeterministic(refused("count-failure-reports", 3, READING.union(Flags::ADMIN), "node-id")),
        COUNTKEYSINSLOT,
        refused("delslots", -3, CHANGING, "slot [slot ...]"),
        since("7.0.0", refused("delslotsrange", -4, CHANGING, "start-slot end-slot [start-slot end-slot ...]")),
        refused("failover", -2, CHANGING, "options=[FORCE | TAKEOVER]"),
        refused("flushslots", 2, CHANGING, ""),
        refused("forget", 3, CHANGING, "node-id"),
        nondeterministic(GETKEYSINSLOT),
        since("5.0.0", HELP),
        nondeterministic(INFO),
        KEYSLOT,
        since("7.0.0", nondeterministic(refused("links", 2, READING, ""))),
        changed(
            &[("4.0.0", "Accepts a `cluster_bus_port`.")],
            refused("meet", -4, CHANGING, "ip port [cluster_bus_port]"),
        ),
        MYID,
        nondeterministic(MYSHARDID),
        nondeterministic(NODES),
        since("5.0.0", nondeterministic(replicas("replicas"))),
        refused("replicate", 3, CHANGING, "node-id"),
        refused("reset", -2, READING.union(Flags::ADMIN).union(Flags::NOSCRIPT), "[HARD | SOFT]"),
        refused("saveconfig", 2, CHANGING, ""),
        refused("set-config-epoch", 3, CHANGING, "config-epoch"),
        refused(
            "setslot",
            -4,
            CHANGING,
            "slot subcommand=<IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE>",
        ),
        since("7.0.0", nondeterministic(SHARDS)),
        deprecated("5.0.0", "`CLUSTER REPLICAS`", nondeterministic(replicas("slaves"))),
        deprecated(
            "7.0.0",
            "`CLUSTER SHARDS`",
            changed(&[("4.0.0", "Returns node ids."), ("7.0.0", "Returns more host names.")], nondeterministic(SLOTS)),
        ),
    ],
};

const COUNTKEYSINSLOT: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns the number of keys in a slot.",
        syntax: "slot",
        ..subcommand("countkeysinslot", 3, READING)
    },
    if_enabled!(slot_scan::countkeysinslot),
);

const GETKEYSINSLOT: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns keys of a slot.", syntax: "slot count", ..subcommand("getkeysinslot", 4, READING) },
    if_enabled!(slot_scan::getkeysinslot),
);

const KEYSLOT: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns the slot of a key.", syntax: "key", ..subcommand("keyslot", 3, READING) },
    if_enabled!(slot_scan::keyslot),
);

const INFO: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns the state of the cluster.", ..subcommand("info", 2, READING) },
    if_enabled!(shard::info),
);

const MYID: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns the id of the node to which the client is connected.", ..subcommand("myid", 2, READING) },
    if_enabled!(shard::myid),
);

const MYSHARDID: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns the id of the only shard. It needs `cluster-enabled yes`.",
        since: "7.2.0",
        ..subcommand("myshardid", 2, READING)
    },
    if_enabled!(shard::myshardid),
);

const NODES: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns a line for each node.", ..subcommand("nodes", 2, READING) },
    if_enabled!(shard::nodes),
);

const SHARDS: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns the only shard, with its slots and nodes.", ..subcommand("shards", 2, READING) },
    if_enabled!(shard::shards),
);

const SLOTS: ServerCommand = ServerCommand::engine(
    Spec { summary: "Returns the range of all slots, and the nodes that answer.", ..subcommand("slots", 2, READING) },
    if_enabled!(shard::slots),
);

const HELP: ServerCommand = ServerCommand::engine(
    Spec { summary: "Lists the subcommands.", ..subcommand("help", 2, Flags::LOADING.union(Flags::STALE)) },
    if_enabled!(ServerContext::help),
);

const fn replicas(name: &'static str) -> ServerCommand {
    let spec = subcommand(name, 3, READING.union(Flags::ADMIN));
    ServerCommand::engine(
        Spec { summary: "Returns a line for each follower of the leader.", syntax: "node-id", ..spec },
        if_enabled!(shard::replicas),
    )
}

/// A subcommand that changes or inspects what one shard does not have.
const fn refused(name: &'static str, arity: i32, flags: Flags, syntax: &'static str) -> ServerCommand {
    ServerCommand::engine(
        Spec { summary: "Always fails: one shard has all slots.", syntax, ..subcommand(name, arity, flags) },
        refuse,
    )
}

const fn subcommand(name: &'static str, arity: i32, flags: Flags) -> Spec {
    Spec { since: "3.0.0", ..Spec::new(name, arity, Group::Cluster, flags) }
}

const fn since(version: &'static str, command: ServerCommand) -> ServerCommand {
    Command { spec: Spec { since: version, ..command.spec }, ..command }
}

const fn changed(history: &'static [(&'static str, &'static str)], command: ServerCommand) -> ServerCommand {
    Command { spec: Spec { history, ..command.spec }, ..command }
}

const fn deprecated(version: &'static str, by: &'static str, command: ServerCommand) -> ServerCommand {
    Command { spec: Spec { replaced_by: Some((version, by)), ..command.spec }, ..command }
}

const fn nondeterministic(command: ServerCommand) -> ServerCommand {
    Command { spec: Spec { tips: NONDETERMINISTIC, ..command.spec }, ..command }
}

const READONLY: ServerCommand = mode("readonly", Flags::LOADING.union(Flags::STALE).union(Flags::FAST));
const READWRITE: ServerCommand = mode("readwrite", Flags::LOADING.union(Flags::STALE).union(Flags::FAST));
const ASKING: ServerCommand = mode("asking", Flags::FAST);

const fn mode(name: &'static str, flags: Flags) -> ServerCommand {
    ServerCommand::engine(
        Spec {
            summary: "Has no effect, because the leader runs all commands. It needs `cluster-enabled yes`.",
            categories: Categories::CONNECTION,
            ..subcommand(name, 1, flags)
        },
        if_enabled!(accept),
    )
}

fn accept(_: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    out.status("OK");
    Ok(Flow::Next)
}

/// Only administrators send these subcommands, so the error can name the port on which CLUSTER manages the members.
fn refuse(cx: &mut ServerContext<'_>, _: &mut dyn Sink) -> ServerResult {
    let why = match cx.engine.atomics().is_cluster_enabled() {
        true if cx.engine.config().is_clustered() => {
            "ERR holdfast has one shard with all slots, and does not support this command"
        }
        true => {
            "ERR holdfast has one shard with all slots, and does not support this command. Servers share their locks \
             only if they have the same `cluster-nodes`"
        }
        false => DISABLED,
    };
    Err(match cx.engine.config().sentinel_port() {
        0 => CommandError::Text(why),
        port => CommandError::Owned(format!("{why}. Administrators send CLUSTER to the Sentinel port, {port}")),
    })
}

fn check_enabled(cx: &ServerContext<'_>) -> Result<(), CommandError> {
    if cx.engine.atomics().is_cluster_enabled() { Ok(()) } else { Err(CommandError::Text(DISABLED)) }
}
