//! CLIENT LIST and CLIENT INFO: one line for each connection.

use super::{ClientType, OTHERS, OWN};
use crate::base::number;
use crate::database::command::{CommandError, Group, Spec, args};
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::session::{Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::cell::LazyCell;
use std::sync::Arc;

pub(super) const INFO: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.2.0",
        summary: "Returns this connection's line of CLIENT LIST.",
        tips: &["nondeterministic_output"],
        ..Spec::new("info", 2, Group::Connection, OWN)
    },
    |cx, out| {
        let session = Arc::clone(&cx.client.session);
        out.verbatim(b"txt", &cx.describe(&session));
        Ok(Flow::Next)
    },
);

pub(super) const LIST: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.4.0",
        summary: "Lists all connections, those of one type, or those with the given ids.",
        syntax: "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID id=<client-id [client-id ...]>]",
        tips: &["nondeterministic_output"],
        history: &[
            ("2.8.12", "Returns ids."),
            ("5.0.0", "Accepts `TYPE`."),
            ("6.0.0", "Returns users."),
            ("6.2.0", "Accepts `ID`; returns memory usage, the server's address and the redirection of invalidations."),
            ("7.0.0", "Returns the protocol, and the memory usage of transactions and replies."),
            ("7.0.3", "Returns the number of shard channels."),
        ],
        ..Spec::new("list", -2, Group::Connection, OTHERS)
    },
    list,
);

fn list(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let sessions = match cx.args[2..] {
        [] => cx.engine.open_sessions(),
        [word, client_type] if args::is(word, "TYPE") => {
            let client_type = ClientType::parse(client_type)?;
            let mut sessions = cx.engine.open_sessions();
            sessions.retain(|session| ClientType::of(session) == client_type);
            sessions
        }
        [word, ref ids @ ..] if args::is(word, "ID") && !ids.is_empty() => sessions_by_id(cx.engine, ids)?,
        _ => return Err(CommandError::Syntax),
    };
    // The line of this client counts the bytes of its arguments, and each of these can ask for that line.
    let own = LazyCell::new(|| cx.describe(&cx.client.session));
    let mut text = Vec::new();
    for session in &sessions {
        if text.len() > crate::base::limits::REPLY_BYTES_MAX {
            return Err(CommandError::Text("ERR The list of clients is too long"));
        }
        if session.id == cx.client.session.id {
            text.extend_from_slice(&own);
        } else {
            text.extend_from_slice(&cx.describe(session));
        }
    }
    out.verbatim(b"txt", &text);
    Ok(Flow::Next)
}

/// The connections with these ids, in the order of `ids`. Unknown ids are skipped.
fn sessions_by_id(engine: &Engine, ids: Argv<'_>) -> Result<Vec<Arc<Session>>, CommandError> {
    let mut sessions = Vec::new();
    for id in ids {
        let id = number::parse_int(id).ok_or(CommandError::Text("ERR Invalid client ID"))?;
        let known = engine.clients().sessions().get(&(id as u64)).map(|session| Arc::clone(&session));
        sessions.extend(known.filter(|session| !session.has(SessionFlags::KILLED)));
    }
    Ok(sessions)
}

impl ServerContext<'_> {
    fn describe(&self, session: &Session) -> Vec<u8> {
        self.engine.describe_session(session, Some((self.client, self.args)))
    }
}
