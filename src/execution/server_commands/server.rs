//! TIME, ROLE, FAILOVER, LOLWUT and SHUTDOWN.

use super::replicaof;
use super::sync_stream::SyncStreams;
use crate::REDIS_VERSION;
use crate::config::ShutdownOptions;
use crate::database::command::{Categories, CommandError, Flags, Group, Spec, args};
use crate::execution::engine::{ConnectionContext, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[ServerCommand] = &[TIME, ROLE, FAILOVER, LOLWUT, SHUTDOWN];

const TIME: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.6.0",
        summary: "Returns the Unix time in seconds, and the microseconds of the current second.",
        tips: &["nondeterministic_output"],
        ..Spec::new("time", 1, Group::Server, Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
    },
    time,
);

/// The time advances even inside a script (Redis 7.0).
fn time(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let wall_us = cx.engine.clock().wall_us();
    out.array(2);
    out.bulk(wall_us.div_euclid(1_000_000).to_string().as_bytes());
    out.bulk(wall_us.rem_euclid(1_000_000).to_string().as_bytes());
    Ok(Flow::Next)
}

const ROLE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.8.12",
        summary: "Returns the role of this server, its replication offset and its replicas.",
        categories: Categories::ADMIN.union(Categories::DANGEROUS),
        ..Spec::new(
            "role",
            1,
            Group::Server,
            Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE).union(Flags::FAST),
        )
    },
    role,
);

/// The role of the node that the client is connected to. With a source, all nodes are replicas of that.
fn role(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if let Some(source) = &cx.engine.state().source {
        replicaof::write_role(cx.engine, source, out);
        return Ok(Flow::Next);
    }
    let offset = cx.engine.journal_offset() as i64;
    if let Some(leader) = cx.engine.atomics().shown_master(&cx.client.session) {
        out.array(5);
        out.bulk(b"slave");
        out.bulk(leader.to_string().as_bytes());
        out.int(cx.engine.config().main_port().into());
        out.bulk(b"connected");
        out.int(offset);
        return Ok(Flow::Next);
    }
    out.array(3);
    out.bulk(b"master");
    out.int(offset);
    let sync_streams = SyncStreams::replicas(cx.engine);
    out.array(sync_streams.len());
    for ip in sync_streams {
        out.array(3);
        out.bulk(ip.as_bytes());
        out.bulk(b"0");
        out.bulk(offset.to_string().as_bytes());
    }
    Ok(Flow::Next)
}

const FAILOVER: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.2.0",
        summary: "Makes another node the leader of the cluster. Must be sent to the Sentinel port of a node.",
        syntax: "[TO target=<host port [FORCE]>] [ABORT] [TIMEOUT milliseconds=integer]",
        ..Spec::new("failover", -1, Group::Server, Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE))
    },
    failover,
);

fn failover(cx: &mut ServerContext<'_>, _: &mut dyn Sink) -> ServerResult {
    Err(CommandError::Text(if cx.engine.config().is_clustered() {
        "ERR Send FAILOVER to the Sentinel port of any node"
    } else {
        "ERR FAILOVER requires connected replicas."
    }))
}

const LOLWUT: ServerCommand = ServerCommand::engine(
    Spec {
        since: "5.0.0",
        summary: "Returns the version of the server.",
        syntax: "[VERSION version]",
        ..Spec::new("lolwut", -1, Group::Server, Flags::READONLY.union(Flags::FAST))
    },
    lolwut,
);

fn lolwut(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if let [_, word, version, ..] = cx.args
        && args::is(word, "VERSION")
    {
        args::int(version)?;
    }
    let text = format!("Redis ver. {REDIS_VERSION} (holdfast {})\n", env!("CARGO_PKG_VERSION"));
    out.verbatim(b"txt", text.as_bytes());
    Ok(Flow::Next)
}

const SHUTDOWN: ServerCommand = ServerCommand::connection(
    Spec {
        summary: "Stops the server.",
        syntax: "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
        history: &[("7.0.0", "Accepts `NOW`, `FORCE` and `ABORT`.")],
        ..Spec::new(
            "shutdown",
            -1,
            Group::Server,
            Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE).union(Flags::NO_MULTI),
        )
    },
    shutdown,
);

/// Only ABORT and errors get a reply. Otherwise the connection closes.
fn shutdown(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let options = ShutdownOptions::from_words(&cx.args[1..]).ok_or(CommandError::Syntax)?;
    if options == ShutdownOptions::ABORT {
        if !cx.abort_shutdown() {
            return Err(CommandError::Text("ERR No shutdown in progress."));
        }
        out.status("OK");
        return Ok(Flow::Next);
    }
    if cx.client.session.forwarded_to().is_some() {
        return Err(CommandError::Text(
            "ERR This node forwards your commands to the leader. To stop this node, send SHUTDOWN to its Sentinel port",
        ));
    }
    cx.shut_down(options)
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::check;

    #[test]
    fn time_role_and_version_are_returned() {
        check(
            r#"
            advance 5
            A: TIME
            A= ["1700000000", "5000"]
            A: ROLE
            A= ["master", :0, []]
            A: REPLICAOF no ONE
            A= +OK
            A: SLAVEOF a 99999
            A= -ERR Invalid master port
            A: REPLICAOF a b
            A= -ERR Invalid master port
            A: LOLWUT
            A~ "Redis ver. .*
            A: FAILOVER
            A= -ERR FAILOVER requires connected replicas.
            A: LOLWUT VERSION x
            A= -ERR value is not an integer or out of range
            "#,
        );
    }

    #[test]
    fn shutdown_checks_its_options_first() {
        check(
            r#"
            A: SHUTDOWN ABORT
            A= -ERR No shutdown in progress.
            A: SHUTDOWN FOO
            A= -ERR syntax error
            A: SHUTDOWN SAVE NOSAVE
            A= -ERR syntax error
            A: SHUTDOWN ABORT NOW
            A= -ERR syntax error
            A: MULTI
            A= +OK
            A: SHUTDOWN NOSAVE
            A= -ERR Command not allowed inside a transaction
            A: DISCARD
            A= +OK
            A: SHUTDOWN nosave Now
            A! nothing
            "#,
        );
    }
}
