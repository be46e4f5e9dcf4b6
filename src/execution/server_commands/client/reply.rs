//! CLIENT REPLY.

use super::OWN;
use crate::database::command::{CommandError, Group, Spec, args};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::session::Muted;
use crate::protocol::reply::Sink;

pub(super) const REPLY: ServerCommand = ServerCommand::engine(
    Spec {
        since: "3.2.0",
        summary: "Chooses whether this connection gets replies; SKIP drops the next one only.",
        syntax: "<ON | OFF | SKIP>",
        ..Spec::new("reply", 3, Group::Connection, OWN)
    },
    reply,
);

fn reply(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let muted = &mut cx.client.muted;
    match cx.args[2] {
        word if args::is(word, "ON") => {
            muted.remove(Muted::ALL | Muted::THIS);
            out.status("OK");
        }
        word if args::is(word, "OFF") => muted.insert(Muted::ALL),
        word if args::is(word, "SKIP") => {
            if !muted.contains(Muted::ALL) {
                muted.insert(Muted::NEXT);
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(Flow::Next)
}

#[cfg(test)]
mod tests;
