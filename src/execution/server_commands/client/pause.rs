//! CLIENT PAUSE and CLIENT UNPAUSE. `execution/engine/request/pause.rs` decides which commands wait.

use super::OTHERS;
use crate::base::number;
use crate::database::command::{CommandError, Group, Spec, args};
use crate::execution::engine::{Flow, PauseMode, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

pub(super) const PAUSE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.9.50",
        summary: "Delays the commands of all clients, or only those that write, for some milliseconds.",
        syntax: "timeout=integer mode=[WRITE | ALL]",
        history: &[("6.2.0", "Accepts a `mode`.")],
        ..Spec::new("pause", -3, Group::Connection, OTHERS)
    },
    pause,
);

/// As in Redis 7.0.15, CLIENT PAUSE ALL also delays CLIENT itself, so CLIENT UNPAUSE cannot end such a pause. No key is
/// deleted during a pause, but a key past its deadline reads as missing.
fn pause(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mode = match cx.args[3..] {
        [] => PauseMode::All,
        [word] if args::is(word, "ALL") => PauseMode::All,
        [word] if args::is(word, "WRITE") => PauseMode::Writes,
        [_] => return Err(CommandError::Text("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(cx.subcommand_syntax()),
    };
    let ttl_ms =
        number::parse_int(cx.args[2]).ok_or(CommandError::Text("ERR timeout is not an integer or out of range"))?;
    if ttl_ms < 0 {
        return Err(CommandError::Text("ERR timeout is negative"));
    }
    // A timeout that overflows starts no pause (Redis 7.0.15).
    if let Some(until) = cx.engine.now().checked_add(ttl_ms) {
        cx.engine.pause_clients(mode, until);
    }
    out.status("OK");
    Ok(Flow::Next)
}

pub(super) const UNPAUSE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.2.0",
        summary: "Ends CLIENT PAUSE: the delayed commands run.",
        ..Spec::new("unpause", 2, Group::Connection, OTHERS)
    },
    |cx, out| {
        cx.engine.end_pause();
        out.status("OK");
        Ok(Flow::Next)
    },
);
