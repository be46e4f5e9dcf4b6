//! MODULE. Tools ask for the list of modules when they connect; holdfast has none, and cannot load one.

use crate::database::command::{Command, Flags, Group, Spec};
use crate::execution::engine::{Flow, ServerCommand};

pub(super) const COMMANDS: &[ServerCommand] = &[MODULE];

const MODULE: ServerCommand = Command {
    spec: Spec {
        since: "4.0.0",
        summary: "Lists the modules. holdfast cannot load one.",
        ..Spec::new("module", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "4.0.0",
                summary: "Returns an empty list.",
                tips: &["nondeterministic_output_order"],
                ..Spec::new("list", 2, Group::Server, Flags::ADMIN.union(Flags::NOSCRIPT))
            },
            |_, out| {
                out.array(0);
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "5.0.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_is_loaded() {
        crate::testing::transcript::check(
            r#"
            A: MODULE LIST
            A= []
            A: MODULE LOAD search.so
            A= -ERR unknown subcommand 'LOAD'. Try MODULE HELP.
            A: ACL SETUSER tool on nopass +module -module|load
            A= +OK
            A: ACL DRYRUN tool MODULE LIST
            A= +OK
            "#,
        );
    }
}
