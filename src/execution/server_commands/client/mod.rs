//! CLIENT: shows and controls connections.
//!
//! **Invariant:** a thread holds at most one lock (`info` or `outbox`) of at most one session at a time.

mod kill;
mod list;
mod pause;
mod reply;
mod tracking;

use crate::database::command::{Command, CommandError, Flags, Group, Spec, args};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult, check_name};
use crate::execution::session::{Session, SessionFlags};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[ServerCommand] = &[CLIENT];

const OWN: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const OTHERS: Flags = OWN.union(Flags::ADMIN);

const CLIENT: ServerCommand = Command {
    spec: Spec {
        since: "2.4.0",
        summary: "A container for commands on connections.",
        ..Spec::new("client", -2, Group::Connection, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ID,
        list::INFO,
        list::LIST,
        kill::KILL,
        pause::PAUSE,
        pause::UNPAUSE,
        reply::REPLY,
        SETNAME,
        GETNAME,
        SETINFO,
        CAPA,
        NO_EVICT,
        NO_TOUCH,
        UNBLOCK,
        tracking::TRACKING,
        tracking::CACHING,
        tracking::TRACKINGINFO,
        tracking::GETREDIR,
        HELP,
    ],
};

const ID: ServerCommand = ServerCommand::engine(
    Spec {
        since: "5.0.0",
        summary: "Returns the id of this connection.",
        ..Spec::new("id", 2, Group::Connection, OWN)
    },
    |cx, out| {
        out.int(cx.client.session.id as i64);
        Ok(Flow::Next)
    },
);

const SETNAME: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.6.9",
        summary: "Names this connection; an empty name removes the name.",
        syntax: "connection-name",
        ..Spec::new("setname", 3, Group::Connection, OWN)
    },
    |cx, out| {
        check_name(cx.args[2], "Client names")?;
        cx.client.session.set_name(cx.args[2]);
        out.status("OK");
        Ok(Flow::Next)
    },
);

const GETNAME: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.6.9",
        summary: "Returns the name of this connection.",
        ..Spec::new("getname", 2, Group::Connection, OWN)
    },
    |cx, out| {
        let name = cx.client.session.info.lock().name.clone();
        if name.is_empty() {
            out.nil()
        } else {
            out.bulk(&name)
        }
        Ok(Flow::Next)
    },
);

const SETINFO: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.2.0",
        summary: "Sets the name or the version of the client library that uses this connection.",
        syntax: "<LIB-NAME libname | LIB-VER libver>",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        ..Spec::new("setinfo", 4, Group::Connection, OWN)
    },
    setinfo,
);

fn setinfo(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (option, value) = (cx.args[2], cx.args[3]);
    let is_name = args::is(option, "lib-name");
    if !is_name && !args::is(option, "lib-ver") {
        return Err(CommandError::quoting(&[b"ERR Unrecognized option '", option, b"'"]));
    }
    check_name(value, &String::from_utf8_lossy(option))?;
    let mut info = cx.client.session.info.lock();
    *(if is_name { &mut info.lib_name } else { &mut info.lib_ver }) = value.to_vec();
    out.status("OK");
    Ok(Flow::Next)
}

/// A follower forwards its clients, so it never needs Valkey's only capability, `redirect`. The command logs nothing,
/// and needs the level from which all nodes accept its name in an ACL rule.
const CAPA: ServerCommand = ServerCommand::engine(
    Spec {
        since: "8.0.0",
        summary: "Accepts the capabilities of a Valkey client, and ignores them.",
        syntax: "capability [capability ...]",
        ..Spec::new("capa", -3, Group::Connection, OWN)
    },
    |_, out| {
        out.status("OK");
        Ok(Flow::Next)
    },
);

const NO_EVICT: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Protects this connection from being closed to free memory.",
        syntax: "enabled=<ON | OFF>",
        ..Spec::new("no-evict", 3, Group::Connection, OTHERS)
    },
    |cx, out| cx.set_flag(SessionFlags::NO_EVICT, out).map(|_| Flow::Next),
);

const NO_TOUCH: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.2.0",
        summary: "Chooses whether the commands of this connection reset the idle time of keys.",
        syntax: "enabled=<ON | OFF>",
        ..Spec::new("no-touch", 3, Group::Connection, OWN)
    },
    |cx, out| {
        cx.client.no_touch = cx.set_flag(SessionFlags::NO_TOUCH, out)?;
        Ok(Flow::Next)
    },
);

const UNBLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        since: "5.0.0",
        summary: "Ends the blocking command of another connection.",
        syntax: "client-id [TIMEOUT | ERROR]",
        ..Spec::new("unblock", -3, Group::Connection, OTHERS)
    },
    unblock,
);

fn unblock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let with_error = match cx.args[3..] {
        [] => false,
        [word] if args::is(word, "TIMEOUT") => false,
        [word] if args::is(word, "ERROR") => true,
        [_] => return Err(CommandError::Text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
        _ => return Err(cx.subcommand_syntax()),
    };
    let id = args::int(cx.args[2])?;
    // A client paused by CLIENT PAUSE does not count as blocked. Redis 7.0.15 crashes here.
    let unblocked = u64::try_from(id).is_ok_and(|id| cx.engine.unblock(id, with_error));
    out.int(i64::from(unblocked));
    Ok(Flow::Next)
}

const HELP: ServerCommand = ServerCommand::engine(
    Spec {
        since: "5.0.0",
        summary: "Lists the subcommands.",
        ..Spec::new("help", 2, Group::Connection, Flags::LOADING.union(Flags::STALE))
    },
    |cx, out| cx.help(out),
);

impl ServerContext<'_> {
    /// Sets a flag of this connection to the ON or OFF in the request, and returns its new state.
    fn set_flag(&mut self, flag: SessionFlags, out: &mut dyn Sink) -> Result<bool, CommandError> {
        let on = match self.args[2] {
            word if args::is(word, "ON") => true,
            word if args::is(word, "OFF") => false,
            _ => return Err(CommandError::Syntax),
        };
        self.client.session.assign_flags(flag, on);
        out.status("OK");
        Ok(on)
    }
}

/// The types of clients in CLIENT LIST and CLIENT KILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientType {
    Normal,
    PubSub,
    /// No connection has this type.
    Master,
    /// Clients that have sent SYNC.
    Replica,
}

impl ClientType {
    fn parse(name: &[u8]) -> Result<Self, CommandError> {
        match &*name.to_ascii_lowercase() {
            b"normal" => Ok(Self::Normal),
            b"pubsub" => Ok(Self::PubSub),
            b"master" => Ok(Self::Master),
            b"slave" | b"replica" => Ok(Self::Replica),
            _ => Err(CommandError::quoting(&[b"ERR Unknown client type '", name, b"'"])),
        }
    }

    fn of(session: &Session) -> Self {
        if session.has(SessionFlags::SYNC_STREAM) {
            Self::Replica
        } else if session.has(SessionFlags::SUBSCRIBED) {
            Self::PubSub
        } else {
            Self::Normal
        }
    }
}

#[cfg(test)]
mod tests;
