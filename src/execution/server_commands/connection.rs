//! The connection's own commands: PING, ECHO, HELLO, AUTH, SELECT, QUIT, RESET.

use super::cluster::status;
use crate::database::command::{CommandError, Flags, Group, Spec, args};
use crate::execution::engine::{
    ConnectionContext, Engine, Flow, Handshake, Runner, ServerCommand, ServerContext, ServerResult,
};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[ServerCommand] = &[PING, ECHO, HELLO, AUTH, SELECT, QUIT, RESET];

const ALWAYS: Flags =
    Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE).union(Flags::FAST).union(Flags::NO_AUTH);

/// Flags of QUIT and RESET.
const ENDS: Flags = ALWAYS.union(Flags::ENDS_TRANSACTION).union(Flags::ALLOW_SUBSCRIBED);

const PING: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns PONG, or the given message.",
        syntax: "[message]",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        ..Spec::new(
            "ping",
            -1,
            Group::Connection,
            Flags::FAST.union(Flags::ALLOW_SUBSCRIBED).union(Flags::CHECKS_JOURNAL),
        )
    },
    ping,
);

fn ping(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.args.len() > 2 {
        return Err(cx.arity());
    }
    let message = cx.args.get(1).copied();
    if cx.client.in_subscribe_mode() {
        out.array(2);
        out.bulk(b"pong");
        out.bulk(message.unwrap_or_default());
    } else {
        match message {
            Some(message) => out.bulk(message),
            None => out.status("PONG"),
        }
    }
    Ok(Flow::Next)
}

const ECHO: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns the given message.",
        syntax: "message",
        ..Spec::new("echo", 2, Group::Connection, Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
    },
    |cx, out| {
        out.bulk(cx.args[1]);
        Ok(Flow::Next)
    },
);

const HELLO: ServerCommand = ServerCommand::connection(
    Spec {
        since: "6.0.0",
        summary: "Sets the protocol version. Can also authenticate and name the connection.",
        syntax: "arguments=[protover [AUTH username password] [SETNAME clientname]]",
        history: &[("6.2.0", "Keeps the protocol when none is named.")],
        ..Spec::new("hello", -1, Group::Connection, ALWAYS)
    },
    hello,
);

fn hello(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let handshake = Handshake::parse_hello(cx.args)?;
    let wants_ids = handshake.wants_ids;
    cx.authenticate(handshake)?;
    let ids = match &mut cx.runner {
        _ if !wants_ids => None,
        Runner::Engine(engine) => Some(ids(engine)),
        Runner::BusyHandler(..) => return Err(cx.busy()),
    };
    let (mode, role) = cx.shown_mode_and_role();
    Handshake::write_hello_reply(cx.client, mode, Some(role), ids.as_deref(), out);
    Ok(Flow::Next)
}

/// The ids of a cluster and its nodes, or the run id of a single server, separated by spaces.
fn ids(engine: &mut Engine) -> String {
    let ids = status(engine).ids();
    if ids.is_empty() { engine.identity().run_id.clone() } else { ids.join(" ") }
}

const AUTH: ServerCommand = ServerCommand::connection(
    Spec {
        summary: "Authenticates the connection.",
        syntax: "[username] password",
        history: &[("6.0.0", "Accepts a `username`.")],
        ..Spec::new("auth", -2, Group::Connection, ALWAYS)
    },
    auth,
);

fn auth(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    cx.authenticate(Handshake::parse_auth(cx.args, &cx.users())?)?;
    out.status("OK");
    Ok(Flow::Next)
}

const SELECT: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Selects the database of this connection.",
        syntax: "index",
        ..Spec::new("select", 2, Group::Connection, Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
    },
    select,
);

fn select(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    cx.client.db = db_index(cx.engine, cx.args[1])?;
    out.status("OK");
    Ok(Flow::Next)
}

const QUIT: ServerCommand = ServerCommand::connection(
    Spec { summary: "Returns OK and closes the connection.", ..Spec::new("quit", -1, Group::Connection, ENDS) },
    |_, out| {
        out.status("OK");
        Ok(Flow::Close)
    },
);

const RESET: ServerCommand = ServerCommand::connection(
    Spec {
        since: "6.2.0",
        summary: "Resets the connection to its initial state.",
        ..Spec::new("reset", 1, Group::Connection, ENDS)
    },
    |cx, out| cx.reset(out),
);

/// The database that `arg` names.
fn db_index(engine: &Engine, arg: &[u8]) -> Result<usize, CommandError> {
    let index = args::int32(arg)?;
    usize::try_from(index)
        .ok()
        .filter(|index| *index < engine.state().databases())
        .ok_or(CommandError::Text("ERR DB index is out of range"))
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::check;

    #[test]
    fn hello_gives_the_ids_on_request_and_only_after_a_login() {
        check(
            r#"
            A: ACL SETUSER app on >secret
            A= +OK
            A: CONFIG SET requirepass other
            A= +OK
            B: HELLO 2 WITHIDS
            B~ -NOAUTH .*
            B: HELLO 2 WITHIDS AUTH app secret
            B~ .*"modules", [], "ids", ".*"]
            B: HELLO 2
            B~ .*"modules", []]
            "#,
        );
    }
}
