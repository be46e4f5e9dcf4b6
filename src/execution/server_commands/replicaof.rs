//! REPLICAOF and SLAVEOF, and what INFO and ROLE say while this server follows a source. The engine does the work
//! (`execution/engine/following/`).

use super::info::Page;
use crate::base::number;
use crate::database::command::{Command, CommandError, Flags, Group, Spec, args};
use crate::database::keyspace::{Source, SourceProgress};
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::status::SourceStatus;
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[ServerCommand] = &[REPLICAOF, SLAVEOF];

const REPLICAOF: ServerCommand = replicaof_command("replicaof", "5.0.0");
const SLAVEOF: ServerCommand = {
    let Command { spec, .. } = replicaof_command("slaveof", "1.0.0");
    ServerCommand::engine(Spec { replaced_by: Some(("5.0.0", "`REPLICAOF`")), ..spec }, replicaof)
};

const fn replicaof_command(name: &'static str, since: &'static str) -> ServerCommand {
    ServerCommand::engine(
        Spec {
            since,
            summary: "Makes an empty server follow a Redis server, or with NO ONE take over from it.",
            syntax: "args=<host-port=<host port> | no-one=<NO ONE [FORCE]>>",
            ..Spec::new(
                name,
                -3,
                Group::Server,
                Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE).union(Flags::NO_ASYNC_LOADING),
            )
        },
        replicaof,
    )
}

fn replicaof(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let is_no_one = args::is(cx.args[1], "NO") && args::is(cx.args[2], "ONE");
    match cx.args[3..] {
        [] if is_no_one => cx.engine.take_over(false)?,
        [option] if is_no_one && args::is(option, "FORCE") => cx.engine.take_over(true)?,
        [] => return follow(cx, out),
        _ => return Err(cx.arity()),
    }
    out.status("OK");
    Ok(Flow::Next)
}

fn follow(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    /// The longest name that DNS allows.
    const HOST_BYTES_MAX: usize = 255;
    let (host, port) = (cx.args[1], number::parse_int(cx.args[2]).and_then(|port| u16::try_from(port).ok()));
    let port = port.filter(|port| *port > 0).ok_or(CommandError::Text("ERR Invalid master port"))?;
    if !(1..=HOST_BYTES_MAX).contains(&host.len()) || !host.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::Text("ERR Invalid master host"));
    }
    let is_new = cx.engine.follow_source(String::from_utf8_lossy(host).into_owned(), port)?;
    out.status(if is_new { "OK" } else { "OK Already connected to specified master" });
    Ok(Flow::Next)
}

/// The committed offset; -1 while the data are incomplete.
pub(super) fn shown_offset(engine: &Engine) -> i64 {
    engine.committed_source_offset().map_or(-1, |offset| offset as i64)
}

/// Writes the reply of ROLE, with the words of Redis for the state of the link.
pub(super) fn write_role(engine: &Engine, source: &Source, out: &mut dyn Sink) {
    out.array(5);
    out.bulk(b"slave");
    out.bulk(source.host.as_bytes());
    out.int(source.port.into());
    out.bulk(match (engine.source_link().last_batch, engine.committed_source_offset()) {
        (None, _) => b"connect",
        (Some(_), None) => b"sync",
        (Some(_), Some(_)) => b"connected",
    });
    out.int(shown_offset(engine));
}

/// `None` unless this server follows a source. Only the leader knows the lag and the errors of the link.
pub(super) fn source_status(engine: &Engine) -> Option<SourceStatus> {
    let Source { host, port, progress } = engine.state().source.as_ref()?;
    let link = engine.leads().then(|| engine.source_link());
    let state = match progress {
        SourceProgress::Stopped { .. } => "stopped",
        _ if link.is_some_and(|link| link.error.is_some()) => "interrupted",
        SourceProgress::At(_) => "following",
        SourceProgress::Loading | SourceProgress::Outdated => "loading",
    };
    Some(SourceStatus {
        address: if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
        state: state.to_owned(),
        lag_ms: link.and_then(|link| link.last_stored).map(|at| engine.clock().now().since(at).max(0)),
    })
}

/// Writes the first lines of INFO replication.
pub(super) fn write_info(engine: &Engine, source: &Source, page: &mut Page) {
    let (status, is_complete) = (engine.source_link(), engine.committed_source_offset().is_some());
    let (state, error) = match &source.progress {
        SourceProgress::Stopped { why } => ("stopped", Some(why)),
        _ if is_complete => ("following", status.error.as_ref()),
        _ => ("loading", status.error.as_ref()),
    };
    page.line("role", "slave");
    page.line("master_host", &source.host);
    page.line("master_port", source.port);
    page.line("master_link_status", if status.last_batch.is_some() && is_complete { "up" } else { "down" });
    page.line("master_last_io_seconds_ago", status.last_batch.map_or(-1, |at| engine.now().since(at) / 1000));
    page.line("master_sync_in_progress", u8::from(state == "loading"));
    page.line("slave_repl_offset", shown_offset(engine));
    // Sentinels that watch the source neither promote this server nor name it to clients that read from replicas.
    page.constants(&[("slave_priority", "0"), ("slave_read_only", "1"), ("replica_announced", "0")]);
    page.line("source_state", state);
    if let Some(error) = error {
        page.line("source_error", error.replace(": ", " - ").replace([':', '\r', '\n'], "_"));
    }
}
