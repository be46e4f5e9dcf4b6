//! The subcommands that are clients of a server.
//!
//! - **Command lines:** `arguments` declares them, and `invocation` tells them from those of the server.
//! - **Subcommands:** `lock/` runs a command under a lock. `locks/` shows and releases locks, `status` shows the nodes,
//!   `cluster/` changes them, and `backup` downloads the data. `agent` starts the agent. `audit/` finds unsafe locks.
//!   `migrate/` moves an application from Redis.
//! - **Servers:** `client` sends a request to whichever `address` answers, over a `connection`, with the `password`.
//!   `frames` finds the ends of replies. `survey` asks all addresses for their cluster, and `advice` adds the next step
//!   to a failure.
//! - **Output:** a subcommand returns its result as an [`Outcome`]. Only `console` writes earlier, for progress and
//!   questions, and `backup -` for its data. `entry` and `columns` format replies.

mod address;
mod advice;
mod agent;
mod arguments;
mod audit;
mod backup;
mod client;
mod cluster;
mod columns;
mod connection;
mod console;
mod entry;
mod frames;
mod help;
mod identity;
mod invocation;
mod lock;
mod locks;
mod migrate;
mod operator;
mod outcome;
mod password;
mod quorum_check;
mod signals;
mod status;
mod survey;
mod system;

use arguments::Subcommand;
use outcome::Exit;
pub(crate) use outcome::Outcome;
use std::ffi::OsString;

/// Runs the subcommand that `args`, the arguments after the program's name, request. `None` if they are a command line
/// of the server. Call it before the process has a second thread, because it blocks signals.
pub(crate) fn run(args: &[OsString]) -> Option<Outcome> {
    let outcome = invocation::parse(args)?.and_then(|subcommand| match subcommand {
        Subcommand::Lock(arguments) => block_on(lock::run(arguments)),
        Subcommand::Locks(arguments) => block_on(locks::run(arguments)),
        Subcommand::Unlock(arguments) => block_on(locks::unlock::run(arguments)),
        Subcommand::Members(arguments) => block_on(cluster::members::run(arguments)),
        Subcommand::Failover(arguments) => block_on(cluster::failover::run(arguments)),
        Subcommand::Backup(arguments) => block_on(backup::run(arguments)),
        Subcommand::Audit(arguments) => block_on(audit::run(arguments)),
        Subcommand::Migrate(arguments) => block_on(migrate::run(arguments)),
        Subcommand::Completions { shell } => Ok(invocation::completions(shell)),
        Subcommand::Status(arguments) => block_on(status::run(arguments)),
        Subcommand::Agent(arguments) => block_on(agent::run(arguments)),
        Subcommand::LockGuard(job) => block_on(lock::guard::run(job)),
        Subcommand::LockWitness => Ok(lock::witness::run()),
        Subcommand::LockExec(job) => Err(lock::exec::run(&job)),
    });
    Some(args.iter().fold(outcome.unwrap_or_else(|failure| failure), |outcome, arg| outcome.without_logins_of(arg)))
}

fn block_on(subcommand: impl Future<Output = Result<Outcome, Outcome>>) -> Result<Outcome, Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Exit::CannotStart.because(format_args!("cannot start: {error}")))?;
    let outcome = runtime.block_on(subcommand);
    // A lookup of a host name cannot be cancelled, and may take long.
    runtime.shutdown_background();
    outcome
}
