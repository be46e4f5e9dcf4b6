//! The parts of the binary that are clients of a server: `holdfast agent`, `holdfast lock` and the subcommands for
//! operators.

pub(crate) mod agent;
pub(crate) mod cli;
pub(crate) mod dispatch;
