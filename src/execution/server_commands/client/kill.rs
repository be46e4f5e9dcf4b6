//! CLIENT KILL.

use super::{ClientType, OTHERS};
use crate::base::number;
use crate::base::time::Millis;
use crate::database::command::{CommandError, Group, Spec, args};
use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::session::Session;
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, ClientId};

pub(super) const KILL: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.4.0",
        summary: "Closes the connection with an address, or all that match the filters; returns their number.",
        syntax: "filter=<ip:port | \
                 new-format=<[ID client-id] | [TYPE normal_master_slave_pubsub=<NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | \
                 [ADDR ip:port] | [LADDR ip:port] | [SKIPME yes/no] | [MAXAGE maxage=integer]> \
                 [new-format=<[ID client-id] | [TYPE normal_master_slave_pubsub=<NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | \
                 [ADDR ip:port] | [LADDR ip:port] | [SKIPME yes/no] | [MAXAGE maxage=integer]> ...]>",
        history: &[
            ("2.8.12", "Accepts filters, `ID` and `TYPE` among them."),
            ("3.2.0", "Accepts the type `MASTER`."),
            ("5.0.0", "Accepts the type `REPLICA`, formerly SLAVE."),
            ("6.2.0", "Accepts `LADDR`."),
            ("7.4.0", "Accepts `MAXAGE`."),
        ],
        ..Spec::new("kill", -3, Group::Connection, OTHERS)
    },
    kill,
);

/// Which connections to close. `None` matches all connections.
#[derive(Debug, Default)]
struct Filter<'a> {
    id: Option<ClientId>,
    client_type: Option<ClientType>,
    addr: Option<&'a [u8]>,
    laddr: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    /// MAXAGE: only connections that are at least so old.
    age_s: Option<i64>,
    /// SKIPME no: closes this connection too if it matches.
    own: bool,
}

impl<'a> Filter<'a> {
    fn parse(words: Argv<'a>, users: &Users) -> Result<Self, CommandError> {
        let mut filter = Self::default();
        for pair in words.chunks(2) {
            let [option, value] = pair else {
                return Err(CommandError::Syntax);
            };
            match &*option.to_ascii_lowercase() {
                b"id" => filter.id = Some(parse_id(value)?),
                b"type" => filter.client_type = Some(ClientType::parse(value)?),
                b"addr" => filter.addr = Some(value),
                b"laddr" => filter.laddr = Some(value),
                b"user" if users.find(value).is_some() => filter.user = Some(value),
                b"user" => return Err(CommandError::quoting(&[b"ERR No such user '", value, b"'"])),
                b"maxage" => filter.age_s = Some(parse_age(value)?),
                b"skipme" if args::is(value, "yes") => filter.own = false,
                b"skipme" if args::is(value, "no") => filter.own = true,
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(filter)
    }

    fn matches(&self, session: &Session, own: ClientId, now: Millis) -> bool {
        let info = session.info.lock();
        let same = |wanted: Option<&[u8]>, text: &str| wanted.is_none_or(|wanted| wanted == text.as_bytes());
        self.id.is_none_or(|id| id == session.id)
            && self.client_type.is_none_or(|client_type| client_type == ClientType::of(session))
            && same(self.addr, &info.addr)
            && same(self.laddr, &info.laddr)
            && self.user.is_none_or(|user| user == info.user.as_deref().unwrap_or(DEFAULT))
            && self.age_s.is_none_or(|age_s| now.since(session.created) / 1000 >= age_s)
            && (self.own || session.id != own)
    }
}

fn parse_id(value: &[u8]) -> Result<ClientId, CommandError> {
    let id = number::parse_int(value).filter(|id| *id > 0);
    id.map(|id| id as ClientId).ok_or(CommandError::Text("ERR client-id should be greater than 0"))
}

fn parse_age(value: &[u8]) -> Result<i64, CommandError> {
    match number::parse_int(value) {
        Some(age_s @ 1..) => Ok(age_s),
        Some(_) => Err(CommandError::Text("ERR maxage should be greater than 0")),
        None => Err(CommandError::Text("ERR maxage is not an integer or out of range")),
    }
}

fn kill(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let by_address = cx.args.len() == 3;
    let filter = match cx.args[2..] {
        [addr] => Filter { addr: Some(addr), own: true, ..Filter::default() },
        ref words => Filter::parse(words, cx.engine.users())?,
    };
    let own = cx.client.session.id;
    let mut sessions = cx.engine.open_sessions();
    sessions.retain(|session| filter.matches(session, own, cx.engine.now()));
    if by_address && sessions.is_empty() {
        return Err(CommandError::Text("ERR No such client"));
    }
    let mut flow = Flow::Next;
    for session in &sessions {
        if session.id == own {
            flow = Flow::Close;
        } else {
            cx.engine.kill(session);
        }
    }
    if by_address {
        out.status("OK")
    } else {
        out.int(sessions.len() as i64)
    }
    Ok(flow)
}
