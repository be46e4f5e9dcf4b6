//! The subcommands that are clients of a server: `holdfast lock`, `holdfast locks` and `holdfast status`.
//!
//! `arguments` declares their command lines. `client` sends a request to whichever `address` answers, over a
//! `connection`. `lock/` runs a command under a lock, `table` lists locks, and `status` nodes; `columns` aligns both.
//! `system` has the calls that only Linux offers. Nothing here prints or exits: a subcommand returns an [`Outcome`].

mod address;
mod agent;
mod arguments;
mod client;
mod columns;
mod connection;
mod console;
mod entry;
mod lock;
mod outcome;
mod status;
mod system;
mod table;

use arguments::Subcommand;
use outcome::Exit;
pub use outcome::Outcome;
use std::ffi::OsString;

/// Runs the subcommand that `args`, the arguments after the program's name, request. `None` if they are a command line
/// of the server. Call it before the process has a second thread, because it blocks signals.
pub fn run(args: &[OsString]) -> Option<Outcome> {
    let outcome = Subcommand::parse(args)?.and_then(|subcommand| match subcommand {
        Subcommand::Lock(arguments) => block_on(lock::run(arguments)),
        Subcommand::Locks(arguments) => block_on(table::run(arguments)),
        Subcommand::Status(arguments) => block_on(status::run(arguments)),
        Subcommand::Agent(arguments) => block_on(agent::run(arguments)),
        Subcommand::LockGuard(job) => block_on(lock::guard::run(job)),
        Subcommand::LockWitness => Ok(lock::witness::run()),
        Subcommand::LockExec(job) => Err(lock::exec::run(&job)),
    });
    Some(outcome.unwrap_or_else(|failure| failure))
}

fn block_on(subcommand: impl Future<Output = Result<Outcome, Outcome>>) -> Result<Outcome, Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Exit::CannotStart.because(format_args!("cannot start: {error}")))?;
    let outcome = runtime.block_on(subcommand);
    // A lookup of a host name cannot be cancelled, and may take long.
    runtime.shutdown_background();
    outcome
}
