//! REPLCONF: sets the options of the following SYNC.
//!
//! It also runs while a slow script holds the engine, because replicas send acknowledgements with it, and these must
//! get no reply, not even BUSY.

use super::{Flow, ServerCommand, ServerResult};
use crate::database::command::{CommandError, Flags, Group, Spec, args};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::split_quoted;

pub(crate) const COMMANDS: &[ServerCommand] = &[REPLCONF];

const REPLCONF: ServerCommand = ServerCommand::connection(
    Spec {
        since: "3.0.0",
        summary: "Sets the options of the following SYNC.",
        ..Spec::new(
            "replconf",
            -1,
            Group::Server,
            Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE).union(Flags::INTERNAL),
        )
    },
    |cx, out| replconf(cx.client, cx.args, out),
);

/// Accepts the options of Redis 7.0. Those that describe the replica have no effect. An acknowledgement gets no reply.
fn replconf(client: &mut Client, argv: Argv<'_>, out: &mut dyn Sink) -> ServerResult {
    if argv.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    for &[name, value] in argv[1..].as_chunks().0 {
        let option = String::from_utf8_lossy(name).to_ascii_lowercase();
        let options = &mut client.sync_options;
        match option.as_str() {
            "ack" | "getack" => return Ok(Flow::Next),
            "capa" | "ip-address" => {}
            "listening-port" => drop(args::int(value)?),
            "rdb-only" => options.snapshot_only = args::int(value)? != 0,
            "rdb-filter-only" => {
                let (mut bytes, mut places) = (Vec::new(), Vec::new());
                if !split_quoted(value, &mut bytes, &mut places) {
                    return Err(CommandError::Text("ERR Missing rdb-filter-only values"));
                }
                let mut words = places.iter().map(|place| &bytes[place.clone()]);
                if let Some(other) = words.find(|word| !args::is(word, "functions")) {
                    return Err(CommandError::quoting(&[b"ERR Unsupported rdb-filter-only option: ", other]));
                }
                options.no_keys = true;
                options.no_functions = places.is_empty();
            }
            _ => return Err(CommandError::quoting(&[b"ERR Unrecognized REPLCONF option: ", name])),
        }
    }
    out.status("OK");
    Ok(Flow::Next)
}
