//! COMMAND: describes the commands of the server, as derived from their declarations.

mod docs;
mod info;
mod keys;

use crate::base::glob;
use crate::database::command::{Categories, Command, CommandError, Flags, Group, Spec, args};
use crate::execution::engine::{Flow, RegisteredCommand, ServerCommand, ServerContext, ServerFunction, ServerResult};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[ServerCommand] = &[COMMAND];

const FLAGS: Flags = Flags::LOADING.union(Flags::STALE);
const UNORDERED: &[&str] = &["nondeterministic_output_order"];

const COMMAND: ServerCommand = Command {
    spec: Spec {
        since: "2.8.13",
        summary: "Returns arity, flags and key positions of all commands.",
        tips: UNORDERED,
        categories: Categories::CONNECTION,
        ..Spec::new("command", -1, Group::Server, FLAGS)
    },
    run: ServerFunction::Engine(|cx, out| cx.reply_all_infos(out)),
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "2.8.13",
                summary: "Returns the number of commands.",
                categories: Categories::CONNECTION,
                ..Spec::new("count", 2, Group::Server, FLAGS)
            },
            |cx, out| {
                out.int(cx.engine.commands().available().count() as i64);
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "2.8.13",
                summary: "Returns arity, flags and key positions of some commands, or of all.",
                syntax: "[command-name [command-name ...]]",
                tips: UNORDERED,
                categories: Categories::CONNECTION,
                history: &[("7.0.0", "Returns all commands when none is named.")],
                ..Spec::new("info", -2, Group::Server, FLAGS)
            },
            |cx, out| cx.reply_infos(out),
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Returns the documentation of some commands, or of all.",
                syntax: "[command-name [command-name ...]]",
                tips: UNORDERED,
                categories: Categories::CONNECTION,
                ..Spec::new("docs", -2, Group::Server, FLAGS)
            },
            |cx, out| cx.reply_docs(out),
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists the names of all commands, of those in a category, or of those that match a pattern.",
                syntax: "[FILTERBY filterby=<MODULE module-name | ACLCAT category | PATTERN pattern>]",
                tips: UNORDERED,
                categories: Categories::CONNECTION,
                ..Spec::new("list", -2, Group::Server, FLAGS)
            },
            |cx, out| cx.reply_names(out),
        ),
        ServerCommand::engine(
            Spec {
                since: "2.8.13",
                summary: "Returns the keys in a request.",
                syntax: "command [arg [arg ...]]",
                categories: Categories::CONNECTION,
                ..Spec::new("getkeys", -4, Group::Server, FLAGS)
            },
            |cx, out| cx.reply_keys(false, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Returns the keys in a request, and how the command uses each.",
                syntax: "command [arg [arg ...]]",
                categories: Categories::CONNECTION,
                ..Spec::new("getkeysandflags", -4, Group::Server, FLAGS)
            },
            |cx, out| cx.reply_keys(true, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "5.0.0",
                summary: "Lists the subcommands.",
                categories: Categories::CONNECTION,
                ..Spec::new("help", 2, Group::Server, FLAGS)
            },
            |cx, out| cx.help(out),
        ),
    ],
};

/// FILTERBY of COMMAND LIST.
enum Filter<'a> {
    All,
    /// FILTERBY MODULE: no command comes from a module.
    None,
    Category(&'a [u8]),
    Pattern(&'a [u8]),
}

impl Filter<'_> {
    fn matches(&self, row: &RegisteredCommand) -> bool {
        match self {
            Self::All => true,
            Self::None => false,
            Self::Category(name) => Categories::parse_name(name).is_some_and(|one| row.categories().contains(one)),
            Self::Pattern(pattern) => glob::matches_nocase(pattern, row.full_name.as_bytes()),
        }
    }
}

impl ServerContext<'_> {
    fn reply_names(&mut self, out: &mut dyn Sink) -> ServerResult {
        let filter = match self.args[2..] {
            [] => Filter::All,
            [by, what, value] if args::is(by, "FILTERBY") => match what {
                what if args::is(what, "MODULE") => Filter::None,
                what if args::is(what, "ACLCAT") => Filter::Category(value),
                what if args::is(what, "PATTERN") => Filter::Pattern(value),
                _ => return Err(CommandError::Syntax),
            },
            _ => return Err(CommandError::Syntax),
        };
        let mut names = Vec::new();
        for row in self.engine.commands().available() {
            names.push(row);
            names.extend(&row.subcommands);
        }
        names.retain(|row| filter.matches(row));
        out.array(names.len());
        names.iter().for_each(|row| out.bulk(row.full_name.as_bytes()));
        Ok(Flow::Next)
    }
}

#[cfg(test)]
mod tests;
