//! The parts of the binary that are clients of a server: `holdfast agent`, `holdfast lock` and the subcommands for
//! operators.
//!
//! - `agent`: the process `holdfast agent`. It moves bytes, and `agent_protocol` decides.
//! - `cli`: the other subcommands. They know a server only by its replies; `holdfast audit` and `holdfast migrate` also
//!   read the table of commands.
//! - `dispatch`: from the command line to a server or a subcommand. Only it prints results.

pub(crate) mod agent;
pub(crate) mod cli;
pub(crate) mod dispatch;
