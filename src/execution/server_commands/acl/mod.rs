//! ACL: shows and changes the users and their permissions.

mod connections;
mod file;
mod log;
mod query;
#[cfg(test)]
mod tests;
mod users;

use crate::database::command::{Command, Flags, Group, Spec};
use crate::execution::engine::ServerCommand;

pub(super) const COMMANDS: &[ServerCommand] = &[ACL];

const OPEN: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const ADMIN: Flags = OPEN.union(Flags::ADMIN);

const ACL: ServerCommand = Command {
    spec: Spec {
        since: "6.0.0",
        summary: "A container for commands on users and their permissions.",
        ..Spec::new("acl", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        query::CAT,
        users::DELUSER,
        query::DRYRUN,
        query::GETUSER,
        query::GENPASS,
        query::LIST,
        file::LOAD,
        log::LOG,
        file::SAVE,
        users::SETUSER,
        query::USERS,
        query::WHOAMI,
        HELP,
    ],
};

const HELP: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Lists the subcommands.",
        ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
    },
    |cx, out| cx.help(out),
);
