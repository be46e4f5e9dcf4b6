//! ACL LOG.

use super::ADMIN;
use crate::database::command::{Group, Spec, args};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

/// How many records ACL LOG lists without a count.
const DEFAULT_COUNT: usize = 10;

pub(super) const LOG: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Lists refused logins and commands, newest first; RESET empties the log.",
        syntax: "operation=[count | RESET]",
        ..Spec::new("log", -2, Group::Server, ADMIN)
    },
    log,
);

fn log(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let count = match cx.args[2..] {
        [] => DEFAULT_COUNT,
        [word] if args::is(word, "RESET") => {
            cx.engine.clear_acl_log();
            out.status("OK");
            return Ok(Flow::Next);
        }
        [count] => usize::try_from(args::int(count)?).unwrap_or(0),
        _ => return Err(cx.subcommand_syntax()),
    };
    let now = cx.engine.now();
    let wall_offset_ms = cx.engine.state().wall_offset_ms();
    let entries = cx.engine.acl_log().newest_entries(count);
    out.array(entries.len());
    for entry in entries {
        let record = &entry.record;
        out.map(10);
        out.bulk(b"count");
        out.int(record.count as i64);
        for (name, text) in [
            ("reason", record.reason.name().as_bytes()),
            ("context", record.origin.name().as_bytes()),
            ("object", &record.object),
            ("username", &record.username),
        ] {
            out.bulk(name.as_bytes());
            out.bulk(text);
        }
        out.bulk(b"age-seconds");
        out.double(now.since(record.at) as f64 / 1000.0);
        out.bulk(b"client-info");
        out.bulk(&record.client_info);
        for (name, number) in [
            ("entry-id", entry.id as i64),
            ("timestamp-created", entry.created.0 + wall_offset_ms),
            ("timestamp-last-updated", record.at.0 + wall_offset_ms),
        ] {
            out.bulk(name.as_bytes());
            out.int(number);
        }
    }
    Ok(Flow::Next)
}
